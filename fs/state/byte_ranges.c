/*
 * The lock table: ranges of bytes. A claim is a list of pieces. Each piece is in the tree of its
 * resource, which finds conflicts. Pieces of fcntl claims are also in a tree of all that their
 * owner holds on the file, which finds what a request replaces.
 *
 * Room. A piece is cut only where a request or an unlock begins or ends. A grant gets one piece for
 * each stretch of bytes that its owner held in the same way before, so there is an edge of an older
 * piece between two of them. Therefore an owner never has more pieces on a file than there are
 * edges, and no command adds more than two edges. `table->edges` counts them, including two for
 * each waiter, which it may need when it is granted. There is room for three edges for each
 * possible claim and waiter. Grants and waits may use two of these, which is always enough while
 * only whole files are locked; otherwise they may be refused. The third is for unlocks that leave a
 * hole. Such an unlock is refused only when others have used up all of these.
 */
#include <assert.h>

#include "fs/base/mutants.h"
#include "lock_table_internal.h"

static const size_t in_claim = offsetof(struct piece, in_claim);

/* Holdings */

uint32_t lock_table__holding(const struct lock_table *table, uint32_t session, uint64_t owner,
                             uint32_t file)
{
    uint32_t slot =
        index_first(&table->holdings_by_owner, lock_table__fcntl_hash(session, owner, file));
    for (; slot; slot = index_next(&table->holdings_by_owner, slot)) {
        const struct holding *holding = holding_at(table, slot);
        if (holding->session == session && holding->owner == owner && holding->file == file)
            return slot;
    }
    return 0;
}

uint32_t lock_table__enter_holding(struct lock_table *table, const struct claim *claim,
                                   uint64_t since)
{
    uint32_t slot = lock_table__holding(table, claim->session, claim->owner, claim->file);
    if (!slot) {
        slot = slab_take(&table->holdings);
        assert(slot); /* as many as claims */
        struct holding *holding = holding_at(table, slot);
        holding->owner = claim->owner;
        holding->since = since;
        holding->session = claim->session;
        holding->file = claim->file;
        index_add(&table->holdings_by_owner,
                  lock_table__fcntl_hash(claim->session, claim->owner, claim->file), slot);
    }
    holding_at(table, slot)->claims_count++;
    return slot;
}

void lock_table__leave_holding(struct lock_table *table, uint32_t slot)
{
    struct holding *holding = holding_at(table, slot);
    if (--holding->claims_count)
        return;
    assert(!holding->pieces);
    index_remove(&table->holdings_by_owner,
                 lock_table__fcntl_hash(holding->session, holding->owner, holding->file), slot);
    slab_give(&table->holdings, slot);
}

/* The next piece of a holding that overlaps `start` to `end`. */
static uint32_t next_piece(const struct lock_table *table, uint32_t holding, uint32_t slot,
                           uint64_t start, uint64_t end)
{
    if (!holding)
        return 0;
    return ranges_next(&table->pieces, RANGE_OF_OWNER, holding_at(table, holding)->pieces, slot,
                       start, end, false);
}

bool lock_table_next_held(const struct lock_table *table, uint64_t node, uint64_t owner,
                          uint64_t lock, struct span name, uint64_t start, uint64_t end,
                          struct claim_view *ret_view, uint64_t *ret_last)
{
    const uint32_t session = lock_table__session(table, node);
    const uint32_t parent = lock_table__lock(table, lock);
    const uint32_t file = parent ? lock_table__file(table, parent, name) : 0;
    const uint32_t holding = file ? lock_table__holding(table, session, owner, file) : 0;
    const uint32_t slot = next_piece(table, holding, 0, start, end);
    if (!slot)
        return false;
    lock_table__view_claim(table, claim_at(table, piece_at(table, slot)->claim), false, ret_view);
    *ret_last = piece_at(table, slot)->range.end;
    return true;
}

bool lock_table__holds_some(const struct lock_table *table, uint32_t holding, uint64_t start,
                            uint64_t end)
{
    return next_piece(table, holding, 0, start, end) != 0;
}

/* Edges and room */

/* Whether a piece begins or ends between a byte and the one before it. */
static bool is_edge(const struct lock_table *table, uint32_t holding, uint64_t byte)
{
    uint32_t slot = 0;
    while ((slot = next_piece(table, holding, slot, byte ? byte - 1 : 0, byte))) {
        const struct range *range = &piece_at(table, slot)->range;
        if (range->start == byte || (byte && range->end == byte - 1))
            return true;
    }
    return false;
}

/* The edges of a holding between the byte before `start` and the one after `end`. */
static uint64_t edges_within(const struct lock_table *table, uint32_t holding, uint64_t start,
                             uint64_t end)
{
    uint64_t from = start ? start - 1 : 0;
    uint64_t to = end < UINT64_MAX ? end + 1 : end;
    uint64_t count = 0;
    uint64_t last_end = 0;
    uint32_t slot = 0;
    bool any = false;
    while ((slot = next_piece(table, holding, slot, from, to))) {
        const struct range *range = &piece_at(table, slot)->range;
        bool touches = any && range->start == last_end + 1;
        count += !touches && range->start >= start;
        count += range->end <= end;
        last_end = range->end;
        any = true;
    }
    return count;
}

static bool has_room(const struct lock_table *table, uint64_t edges, bool is_release)
{
    uint64_t places = (uint64_t)table->claims.capacity * (is_release ? 3 : 2);
    return !edges || table->edges + 2 * (uint64_t)table->waiters.used + edges <= places;
}

uint64_t lock_table__new_edges(const struct lock_table *table, uint32_t holding, uint64_t start,
                               uint64_t end)
{
    uint64_t edges = !is_edge(table, holding, start);
    edges += end == UINT64_MAX ? !next_piece(table, holding, 0, end, end)
                               : !is_edge(table, holding, end + 1);
    return edges;
}

bool lock_table__can_cut(const struct lock_table *table, uint32_t holding, uint64_t start,
                         uint64_t end, bool is_release)
{
    return has_room(table, lock_table__new_edges(table, holding, start, end), is_release);
}

bool lock_table__leaves_hole(const struct lock_table *table, uint32_t holding, uint64_t start,
                             uint64_t end)
{
    const uint32_t slot = next_piece(table, holding, 0, start, end);
    return slot && piece_at(table, slot)->range.start < start &&
           piece_at(table, slot)->range.end > end;
}

bool lock_table__can_wait_for_range(const struct lock_table *table)
{
    return has_room(table, 2, false);
}

/* Pieces */

static uint8_t mode_of(const struct piece *piece)
{
    return piece->range.exclusive ? CLAIM_EXCLUSIVE : CLAIM_SHARED;
}

static void enter_trees(struct lock_table *table, uint32_t slot)
{
    const struct piece *piece = piece_at(table, slot);
    const struct claim *claim = claim_at(table, piece->claim);
    struct queue *queue = lock_table__queue_of(table, claim->file, claim->kind);
    queue->partial += !is_whole(piece->range.start, piece->range.end);
    lock_table__charge(table, claim->account, POOL_CLAIMS, 1);
    ranges_insert(&table->pieces, RANGE_OF_QUEUE, &queue->pieces, slot);
    if (claim->holding)
        ranges_insert(&table->pieces, RANGE_OF_OWNER, &holding_at(table, claim->holding)->pieces,
                      slot);
}

static void leave_trees(struct lock_table *table, uint32_t slot)
{
    const struct piece *piece = piece_at(table, slot);
    const struct claim *claim = claim_at(table, piece->claim);
    struct queue *queue = lock_table__queue_of(table, claim->file, claim->kind);
    queue->partial -= !is_whole(piece->range.start, piece->range.end);
    lock_table__refund(table, claim->account, POOL_CLAIMS, 1);
    ranges_remove(&table->pieces, RANGE_OF_QUEUE, &queue->pieces, slot);
    if (claim->holding)
        ranges_remove(&table->pieces, RANGE_OF_OWNER, &holding_at(table, claim->holding)->pieces,
                      slot);
}

static void remove_piece(struct lock_table *table, uint32_t slot)
{
    leave_trees(table, slot);
    list_remove(&table->pieces, in_claim, &claim_at(table, piece_at(table, slot)->claim)->pieces,
                slot);
    slab_give(&table->pieces, slot);
}

static uint32_t new_piece(struct lock_table *table, const struct piece *like)
{
    uint32_t slot = slab_take(&table->pieces);
    assert(slot); /* see above */
    *piece_at(table, slot) = *like;
    return slot;
}

void lock_table__add_piece(struct lock_table *table, uint32_t claim, const struct piece *like)
{
    uint32_t holding = claim_at(table, claim)->holding;
    uint64_t start = like->range.start;
    uint64_t end = like->range.end;
    uint64_t edges = edges_within(table, holding, start, end);
    uint32_t slot = new_piece(table, like);
    piece_at(table, slot)->claim = claim;
    list_append(&table->pieces, in_claim, &claim_at(table, claim)->pieces, slot);
    enter_trees(table, slot);
    table->edges += holding ? edges_within(table, holding, start, end) - edges : 2;
}

void lock_table__add_waiting_piece(struct lock_table *table, uint32_t waiter)
{
    struct claim *claim = waiter_at(table, waiter);
    uint32_t slot =
        new_piece(table, &(struct piece){.range = {.start = claim->start,
                                                   .end = claim->end,
                                                   .exclusive = claim->mode == CLAIM_EXCLUSIVE},
                                         .claim = waiter});
    list_append(&table->pieces, in_claim, &claim->pieces, slot);
    lock_table__queue_of(table, claim->file, claim->kind)->partial +=
        !is_whole(claim->start, claim->end);
}

void lock_table__remove_waiting_piece(struct lock_table *table, struct claim *waiter)
{
    uint32_t slot = waiter->pieces.head;
    lock_table__queue_of(table, waiter->file, waiter->kind)->partial -=
        !is_whole(waiter->start, waiter->end);
    list_remove(&table->pieces, in_claim, &waiter->pieces, slot);
    slab_give(&table->pieces, slot);
}

void lock_table__remove_pieces(struct lock_table *table, struct claim *claim)
{
    if (!claim->pieces.head)
        return;
    uint64_t start = piece_at(table, claim->pieces.head)->range.start;
    uint64_t end = piece_at(table, claim->pieces.tail)->range.end;
    uint64_t edges = claim->holding ? edges_within(table, claim->holding, start, end) : 2;
    while (claim->pieces.head)
        remove_piece(table, claim->pieces.head);
    table->edges -= edges - edges_within(table, claim->holding, start, end);
}

void lock_table__share_piece(struct lock_table *table, uint32_t slot)
{
    leave_trees(table, slot);
    piece_at(table, slot)->range.exclusive = false;
    enter_trees(table, slot);
}

void lock_table__judge_mode(struct lock_table *table, struct claim *claim)
{
    bool modes[CLAIM_EXCLUSIVE + 1] = {false};
    for (uint32_t slot = claim->pieces.head; slot; slot = piece_at(table, slot)->in_claim.next)
        modes[mode_of(piece_at(table, slot))] = true;
    claim->mode = modes[CLAIM_EXCLUSIVE] ? CLAIM_EXCLUSIVE : CLAIM_SHARED;
    claim->mixed = modes[CLAIM_EXCLUSIVE] && modes[CLAIM_SHARED];
}

/* Divides a piece before a byte, and returns the second part. */
static uint32_t part(struct lock_table *table, uint32_t slot, uint64_t byte)
{
    struct piece *piece = piece_at(table, slot);
    uint32_t right = new_piece(table, piece);
    leave_trees(table, slot);
    piece->range.end = byte - 1;
    piece_at(table, right)->range.start = byte;
    list_insert(&table->pieces, in_claim, &claim_at(table, piece->claim)->pieces, slot, right);
    enter_trees(table, slot);
    enter_trees(table, right);
    return right;
}

/* Divides a piece so that one part has exactly these bytes, and returns that part. */
static uint32_t isolate(struct lock_table *table, uint32_t slot, uint64_t start, uint64_t end)
{
    if (piece_at(table, slot)->range.end > end)
        part(table, slot, end + 1);
    return piece_at(table, slot)->range.start < start ? part(table, slot, start) : slot;
}

/* Joins adjacent pieces that do not differ. */
static void join_pieces(struct lock_table *table, const struct claim *claim)
{
    uint32_t slot = claim->pieces.head;
    while (slot) {
        struct piece *piece = piece_at(table, slot);
        uint32_t next = piece->in_claim.next;
        const struct piece *other = piece_at(table, next);
        if (!next || other->range.start != piece->range.end + 1 ||
            other->range.exclusive != piece->range.exclusive || other->before != piece->before ||
            other->open != piece->open) {
            slot = next;
            continue;
        }
        uint64_t end = other->range.end;
        remove_piece(table, next);
        leave_trees(table, slot);
        piece->range.end = end;
        enter_trees(table, slot);
    }
}

/* Granting, unlocking, giving up */

uint32_t lock_table__held_by_one(const struct lock_table *table, uint32_t holding,
                                 const struct claim *request)
{
    uint64_t start = request->start;
    uint32_t claim = 0;
    uint32_t slot;
    do {
        slot = next_piece(table, holding, 0, start, request->end);
        const struct piece *piece = piece_at(table, slot);
        if (!slot || piece->range.start > start || mode_of(piece) != request->mode ||
            (claim && piece->claim != claim))
            return 0;
        claim = piece->claim;
        start = piece->range.end + 1;
    } while (piece_at(table, slot)->range.end < request->end);
    return claim;
}

bool lock_table__frees_a_claim(const struct lock_table *table, uint32_t holding, uint64_t start,
                               uint64_t end)
{
    uint32_t slot = 0;
    while ((slot = next_piece(table, holding, slot, start, end))) {
        const struct claim *claim = claim_at(table, piece_at(table, slot)->claim);
        if (piece_at(table, claim->pieces.head)->range.start >= start &&
            piece_at(table, claim->pieces.tail)->range.end <= end)
            return true;
    }
    return false;
}

uint32_t lock_table__ttl_within(const struct lock_table *table, uint32_t holding, uint64_t start,
                                uint64_t end)
{
    uint32_t slot = 0;
    uint32_t ttl_ms = 0;
    while ((slot = next_piece(table, holding, slot, start, end))) {
        const struct claim *claim = claim_at(table, piece_at(table, slot)->claim);
        if (claim->ttl_ms > ttl_ms)
            ttl_ms = claim->ttl_ms;
    }
    return ttl_ms;
}

uint32_t lock_table__first_within(const struct lock_table *table, uint32_t holding, uint64_t start,
                                  uint64_t end)
{
    uint32_t slot = next_piece(table, holding, 0, start, end);
    return slot ? piece_at(table, slot)->claim : 0;
}

void lock_table__confirm(struct lock_table *table, uint32_t holding, uint64_t start, uint64_t end)
{
    uint32_t slot = next_piece(table, holding, 0, start, end);
    uint32_t claim = piece_at(table, slot)->claim;
    uint64_t edges = edges_within(table, holding, start, end);
    for (; slot; slot = next_piece(table, holding, slot, start, end)) {
        if (!piece_at(table, slot)->open)
            continue;
        slot = isolate(table, slot, start, end);
        piece_at(table, slot)->open = false;
        piece_at(table, slot)->before = 0;
    }
    join_pieces(table, claim_at(table, claim));
    table->edges += edges_within(table, holding, start, end) - edges;
}

/* Removes some bytes from a piece that has all of them. A claim ends with its last piece. */
static void cut(struct applying *applying, uint32_t slot, uint64_t start, uint64_t end,
                enum effect_cause cause)
{
    struct lock_table *table = applying->table;
    slot = isolate(table, slot, start, end);
    uint32_t claim_slot = piece_at(table, slot)->claim;
    struct claim *claim = claim_at(table, claim_slot);
    remove_piece(table, slot);
    lock_table__unsettle(applying, claim->file);
    if (!claim->pieces.head)
        lock_table__end_claim(applying, claim_slot, cause);
    else if (claim->mixed)
        lock_table__judge_mode(table, claim);
}

/* Collects the pieces of a grant, which are in no tree yet. */
static void collect(struct lock_table *table, struct list *pieces, uint64_t start, uint64_t end,
                    uint8_t before)
{
    struct piece *last = pieces->tail ? piece_at(table, pieces->tail) : NULL;
    if (last && last->before == before) {
        last->range.end = end;
        return;
    }
    uint32_t slot = new_piece(
        table,
        &(struct piece){.range = {.start = start, .end = end}, .before = before, .open = true});
    list_append(&table->pieces, in_claim, pieces, slot);
}

/* Ends what a holding has of a range. With `ret_pieces`, all of it becomes pieces of a new grant.
 */
static void replace(struct applying *applying, uint32_t holding, uint64_t start, uint64_t end,
                    enum effect_cause cause, struct list *ret_pieces)
{
    struct lock_table *table = applying->table;
    uint32_t slot;
    while ((slot = next_piece(table, holding, 0, start, end))) {
        const struct piece *piece = piece_at(table, slot);
        uint8_t mode = mode_of(piece);
        uint64_t from = piece->range.start > start ? piece->range.start : start;
        uint64_t to = piece->range.end < end ? piece->range.end : end;
        cut(applying, slot, from, to, cause);
        if (ret_pieces && from > start)
            collect(table, ret_pieces, start, from - 1, 0);
        if (ret_pieces)
            collect(table, ret_pieces, from, to, mode);
        if (to == end)
            return;
        start = to + 1;
    }
    if (ret_pieces)
        collect(table, ret_pieces, start, end, 0);
}

bool lock_table__replace(struct applying *applying, uint32_t holding, const struct claim *request,
                         struct list *ret_pieces)
{
    bool replaces = lock_table__holds_some(applying->table, holding, request->start, request->end);
    uint64_t edges = edges_within(applying->table, holding, request->start, request->end);
    *ret_pieces = (struct list){0, 0};
    replace(applying, holding, request->start, request->end, CAUSE_CONVERTED, ret_pieces);
    applying->table->edges +=
        edges_within(applying->table, holding, request->start, request->end) - edges;
    return replaces;
}

void lock_table__give_pieces(struct lock_table *table, uint32_t claim_slot, struct list pieces)
{
    struct claim *claim = claim_at(table, claim_slot);
    uint64_t edges = edges_within(table, claim->holding, claim->start, claim->end);
    claim->pieces = pieces;
    for (uint32_t slot = pieces.head; slot; slot = piece_at(table, slot)->in_claim.next) {
        piece_at(table, slot)->claim = claim_slot;
        piece_at(table, slot)->range.exclusive = claim->mode == CLAIM_EXCLUSIVE;
        enter_trees(table, slot);
    }
    table->edges += edges_within(table, claim->holding, claim->start, claim->end) - edges;
}

void lock_table__cut_out(struct applying *applying, uint32_t holding, uint64_t start, uint64_t end)
{
    struct lock_table *table = applying->table;
    holding_at(table, holding)->claims_count++; /* the holding is needed once more */
    uint64_t edges = edges_within(table, holding, start, end);
    replace(applying, holding, start, end, CAUSE_RELEASED, NULL);
    table->edges += edges_within(table, holding, start, end) - edges;
    lock_table__leave_holding(table, holding);
}

/* The mode to which a byte returns when the request to which it was granted is cancelled. */
static uint8_t mode_after_cancel(const struct piece *piece)
{
    uint8_t mode = mode_of(piece);
    if (!piece->open)
        return mode;
    if (FS_MUTANT(CANCEL_TAKES_OLDER))
        return 0;
    return piece->before < mode || FS_MUTANT(CANCEL_RESTORES_STRONGER) ? piece->before : mode;
}

/* Whether nothing would be left of a claim. False if the claim keeps any byte. */
static bool gives_up_all(const struct lock_table *table, const struct claim *claim)
{
    for (uint32_t slot = claim->pieces.head; slot; slot = piece_at(table, slot)->in_claim.next)
        if (mode_after_cancel(piece_at(table, slot)))
            return false;
    return true;
}

void lock_table__give_up(struct applying *applying, uint32_t claim_slot)
{
    struct lock_table *table = applying->table;
    struct claim *claim = claim_at(table, claim_slot);
    if (gives_up_all(table, claim)) {
        lock_table__end_claim(applying, claim_slot, CAUSE_CANCELLED);
        return;
    }

    struct queue *queue = lock_table__queue_of(table, claim->file, claim->kind);
    uint8_t counted = lock_table__counted(table, claim, claim->file);
    uint64_t start = piece_at(table, claim->pieces.head)->range.start;
    uint64_t end = piece_at(table, claim->pieces.tail)->range.end;
    uint64_t edges = edges_within(table, claim->holding, start, end);
    uint32_t next;
    for (uint32_t slot = claim->pieces.head; slot; slot = next) {
        struct piece *piece = piece_at(table, slot);
        uint8_t mode = mode_after_cancel(piece);
        next = piece->in_claim.next;
        if (!mode) {
            remove_piece(table, slot);
            continue;
        }
        leave_trees(table, slot);
        piece->range.exclusive = mode == CLAIM_EXCLUSIVE;
        piece->before = 0;
        piece->open = false;
        enter_trees(table, slot);
    }
    join_pieces(table, claim);
    table->edges += edges_within(table, claim->holding, start, end) - edges;
    lock_table__judge_mode(table, claim);
    lock_table__count_owner(queue, counted, lock_table__counted(table, claim, claim->file));
    lock_table__unsettle(applying, claim->file);
}

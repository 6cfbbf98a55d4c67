/*
 * Splits and merges the byte ranges of fcntl claims when bytes are locked again or unlocked, or
 * when a request is cancelled. A *range set* is all that one owner holds on one file. The callers
 * have checked that there are enough free records (fs/state/locks/pieces.c).
 */
#include "fs/state/lock_table_internal.h"

static const size_t in_claim = offsetof(struct piece, in_claim);

/* Splits a range just before `byte`, and returns the second part. */
static uint32_t part(struct lock_table *table, uint32_t slot, uint64_t byte)
{
    struct piece *piece = piece_at(table, slot);
    uint32_t right = lock_table__new_piece(table, piece);
    lock_table__unlink_piece(table, slot);
    piece->range.end = byte - 1;
    piece_at(table, right)->range.start = byte;
    list_insert(&table->pieces, in_claim, &claim_at(table, piece->claim)->pieces, slot, right);
    lock_table__link_piece(table, slot);
    lock_table__link_piece(table, right);
    return right;
}

/* Splits a range so that one part lies entirely within `start` to `end`, and returns that part. */
static uint32_t isolate(struct lock_table *table, uint32_t slot, uint64_t start, uint64_t end)
{
    if (piece_at(table, slot)->range.end > end)
        part(table, slot, end + 1);
    return piece_at(table, slot)->range.start < start ? part(table, slot, start) : slot;
}

/* Merges adjacent ranges of a claim that have the same mode and the same state for CANCEL. */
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
        lock_table__remove_piece(table, next);
        lock_table__unlink_piece(table, slot);
        piece->range.end = end;
        lock_table__link_piece(table, slot);
    }
}

/* Granting, unlocking and cancelling */

void lock_table__confirm_range(struct lock_table *table, uint32_t holding, uint64_t start,
                               uint64_t end)
{
    uint32_t slot = lock_table__next_piece(table, holding, 0, start, end);
    uint32_t claim = piece_at(table, slot)->claim;
    uint64_t edges = lock_table__edges_within(table, holding, start, end);
    for (; slot; slot = lock_table__next_piece(table, holding, slot, start, end)) {
        if (!piece_at(table, slot)->open)
            continue;
        slot = isolate(table, slot, start, end);
        piece_at(table, slot)->open = false;
        piece_at(table, slot)->before = 0;
    }
    join_pieces(table, claim_at(table, claim));
    table->edges += lock_table__edges_within(table, holding, start, end) - edges;
}

/* Removes the bytes from `start` to `end` from a range that contains them. The claim ends if this
 * was its last range. */
static void cut(struct applying *applying, uint32_t slot, uint64_t start, uint64_t end,
                enum effect_cause cause)
{
    struct lock_table *table = applying->table;
    slot = isolate(table, slot, start, end);
    uint32_t claim_slot = piece_at(table, slot)->claim;
    struct claim *claim = claim_at(table, claim_slot);
    lock_table__remove_piece(table, slot);
    lock_table__unsettle(applying, claim->file);
    if (!claim->pieces.head)
        lock_table__end_claim(applying, claim_slot, cause);
    else
        lock_table__update_mode(claim);
}

/* Appends bytes to the list of ranges for a new grant, which are not in any tree yet. `before` is
 * the mode in which the owner held these bytes, or 0. */
static void collect(struct lock_table *table, struct list *pieces, uint64_t start, uint64_t end,
                    uint8_t before)
{
    struct piece *last = pieces->tail ? piece_at(table, pieces->tail) : NULL;
    if (last && last->before == before) {
        last->range.end = end;
        return;
    }
    uint32_t slot = lock_table__new_piece(
        table,
        &(struct piece){.range = {.start = start, .end = end}, .before = before, .open = true});
    list_append(&table->pieces, in_claim, pieces, slot);
}

/* Removes the bytes from `start` to `end` from a range set. If `ret_pieces` is not NULL, it
 * receives the ranges for a new grant of those bytes. */
static void replace(struct applying *applying, uint32_t holding, uint64_t start, uint64_t end,
                    enum effect_cause cause, struct list *ret_pieces)
{
    struct lock_table *table = applying->table;
    uint32_t slot;
    while ((slot = lock_table__next_piece(table, holding, 0, start, end))) {
        const struct piece *piece = piece_at(table, slot);
        const uint8_t mode = (uint8_t)range_mode(&piece->range);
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

bool lock_table__replace_range(struct applying *applying, uint32_t holding,
                               const struct claim *request, struct list *ret_pieces)
{
    bool replaces = lock_table__holds_some(applying->table, holding, request->start, request->end);
    uint64_t edges =
        lock_table__edges_within(applying->table, holding, request->start, request->end);
    *ret_pieces = (struct list){0, 0};
    replace(applying, holding, request->start, request->end, CAUSE_CONVERTED, ret_pieces);
    applying->table->edges +=
        lock_table__edges_within(applying->table, holding, request->start, request->end) - edges;
    return replaces;
}

void lock_table__give_pieces(struct lock_table *table, uint32_t claim_slot, struct list pieces)
{
    struct claim *claim = claim_at(table, claim_slot);
    uint64_t edges = lock_table__edges_within(table, claim->holding, claim->start, claim->end);
    claim->pieces = pieces;
    for (uint32_t slot = pieces.head; slot; slot = piece_at(table, slot)->in_claim.next) {
        piece_at(table, slot)->claim = claim_slot;
        piece_at(table, slot)->range.exclusive = claim->mode == CLAIM_EXCLUSIVE;
        lock_table__link_piece(table, slot);
    }
    table->edges +=
        lock_table__edges_within(table, claim->holding, claim->start, claim->end) - edges;
}

void lock_table__cut_out(struct applying *applying, uint32_t holding, uint64_t start, uint64_t end)
{
    struct lock_table *table = applying->table;
    holding_at(table, holding)->claims_count++; /* keep the set alive if its last claim ends */
    uint64_t edges = lock_table__edges_within(table, holding, start, end);
    replace(applying, holding, start, end, CAUSE_RELEASED, NULL);
    table->edges += lock_table__edges_within(table, holding, start, end) - edges;
    lock_table__leave_holding(table, holding);
}

/* Returns the mode that a range has after its request is cancelled, or 0 if it is then unlocked. */
static uint8_t mode_after_cancel(const struct piece *piece)
{
    const uint8_t mode = (uint8_t)range_mode(&piece->range);
    if (!piece->open)
        return mode;
    return piece->before < mode ? piece->before : mode;
}

/* Whether a CANCEL would take back all bytes of a claim. */
static bool gives_up_all(const struct lock_table *table, const struct claim *claim)
{
    for (uint32_t slot = claim->pieces.head; slot; slot = piece_at(table, slot)->in_claim.next)
        if (mode_after_cancel(piece_at(table, slot)))
            return false;
    return true;
}

void lock_table__cancel_range(struct applying *applying, uint32_t claim_slot)
{
    struct lock_table *table = applying->table;
    struct claim *claim = claim_at(table, claim_slot);
    if (gives_up_all(table, claim)) {
        lock_table__end_claim(applying, claim_slot, CAUSE_CANCELLED);
        return;
    }

    struct queue *queue = lock_table__queue_of(table, claim->file, claim->kind);
    uint8_t counted = lock_table__counted_mode(table, claim, claim->file);
    uint64_t start = piece_at(table, claim->pieces.head)->range.start;
    uint64_t end = piece_at(table, claim->pieces.tail)->range.end;
    uint64_t edges = lock_table__edges_within(table, claim->holding, start, end);
    uint32_t next;
    for (uint32_t slot = claim->pieces.head; slot; slot = next) {
        struct piece *piece = piece_at(table, slot);
        uint8_t mode = mode_after_cancel(piece);
        next = piece->in_claim.next;
        if (!mode) {
            lock_table__remove_piece(table, slot);
            continue;
        }
        lock_table__unlink_piece(table, slot);
        piece->range.exclusive = mode == CLAIM_EXCLUSIVE;
        piece->before = 0;
        piece->open = false;
        lock_table__link_piece(table, slot);
    }
    join_pieces(table, claim);
    table->edges += lock_table__edges_within(table, claim->holding, start, end) - edges;
    lock_table__update_mode(claim);
    lock_table__count_owner(queue, counted, lock_table__counted_mode(table, claim, claim->file));
    lock_table__unsettle(applying, claim->file);
}

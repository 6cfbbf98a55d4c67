/*
 * Stores the byte ranges of claims. Each claim has a list of ranges. Every range is also in the
 * interval tree of its lock or file, which is used to find conflicts. The ranges of fcntl claims
 * are in a second tree with all that their owner holds on the file, which is used to find what a
 * request replaces.
 *
 * Memory is accounted for by counting *boundaries* (`edges` in the code), the positions where a
 * range begins or ends. A range is split only where a request or an unlock begins or ends. A grant
 * gets one range for each stretch of bytes that its owner previously held in the same mode, so any
 * two of them meet at an existing boundary. An owner therefore never has more ranges on a file than
 * boundaries, and no command adds more than two boundaries.
 *
 * The table counts the boundaries, and reserves two more for each waiter, which it may need when it
 * is granted. There is room for three boundaries per possible claim and waiter. Grants and waits
 * may use two of the three, which is always enough while only whole files are locked; otherwise
 * they may be refused. The third is reserved for unlocks that split a range. Such an unlock is
 * refused only when other unlocks have used up that reserve.
 */
#include <assert.h>

#include "fs/state/lock_table_internal.h"

static const size_t in_claim = offsetof(struct piece, in_claim);

/* Whether one of the owner's ranges begins at `byte` or ends just before it. */
static bool is_edge(const struct lock_table *table, uint32_t holding, uint64_t byte)
{
    uint32_t slot = 0;
    while ((slot = lock_table__next_piece(table, holding, slot, byte ? byte - 1 : 0, byte))) {
        const struct range *range = &piece_at(table, slot)->range;
        if (range->start == byte || (byte && range->end == byte - 1))
            return true;
    }
    return false;
}

uint64_t lock_table__edges_within(const struct lock_table *table, uint32_t holding, uint64_t start,
                                  uint64_t end)
{
    uint64_t from = start ? start - 1 : 0;
    uint64_t to = end < UINT64_MAX ? end + 1 : end;
    uint64_t count = 0;
    uint64_t last_end = 0;
    uint32_t slot = 0;
    bool any = false;
    while ((slot = lock_table__next_piece(table, holding, slot, from, to))) {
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
    edges += end == UINT64_MAX ? !lock_table__next_piece(table, holding, 0, end, end)
                               : !is_edge(table, holding, end + 1);
    return edges;
}

bool lock_table__can_cut(const struct lock_table *table, uint32_t holding, uint64_t start,
                         uint64_t end, bool is_release)
{
    return has_room(table, lock_table__new_edges(table, holding, start, end), is_release);
}

bool lock_table__file_has_room(const struct lock_table *table, uint32_t file, uint32_t ranges)
{
    return file_at(table, file)->ranges + ranges <= LIMIT_FILE_RANGES;
}

bool lock_table__can_wait_for_range(const struct lock_table *table)
{
    return has_room(table, 2, false);
}

bool lock_table__can_restore_waiter(const struct lock_table *table)
{
    return has_room(table, 2, true);
}

void lock_table__link_piece(struct lock_table *table, uint32_t slot)
{
    const struct piece *piece = piece_at(table, slot);
    struct claim *claim = claim_at(table, piece->claim);
    struct queue *queue = lock_table__queue_of(table, claim->file, claim->kind);
    queue->partial += !is_whole(piece->range.start, piece->range.end);
    file_at(table, claim->file)->ranges += claim->kind == CLAIM_FCNTL;
    claim->pieces_count++;
    claim->exclusive_count += piece->range.exclusive;
    lock_table__charge(table, claim->payer, POOL_CLAIMS, 1);
    ranges_insert(&table->pieces, RANGE_OF_QUEUE, &queue->pieces, slot);
    if (claim->holding)
        ranges_insert(&table->pieces, RANGE_OF_OWNER, &holding_at(table, claim->holding)->pieces,
                      slot);
}

void lock_table__unlink_piece(struct lock_table *table, uint32_t slot)
{
    const struct piece *piece = piece_at(table, slot);
    struct claim *claim = claim_at(table, piece->claim);
    struct queue *queue = lock_table__queue_of(table, claim->file, claim->kind);
    queue->partial -= !is_whole(piece->range.start, piece->range.end);
    file_at(table, claim->file)->ranges -= claim->kind == CLAIM_FCNTL;
    claim->pieces_count--;
    claim->exclusive_count -= piece->range.exclusive;
    lock_table__refund(table, claim->payer, POOL_CLAIMS, 1);
    ranges_remove(&table->pieces, RANGE_OF_QUEUE, &queue->pieces, slot);
    if (claim->holding)
        ranges_remove(&table->pieces, RANGE_OF_OWNER, &holding_at(table, claim->holding)->pieces,
                      slot);
}

void lock_table__remove_piece(struct lock_table *table, uint32_t slot)
{
    lock_table__unlink_piece(table, slot);
    list_remove(&table->pieces, in_claim, &claim_at(table, piece_at(table, slot)->claim)->pieces,
                slot);
    slab_give(&table->pieces, slot);
}

uint32_t lock_table__new_piece(struct lock_table *table, const struct piece *like)
{
    uint32_t slot = slab_take(&table->pieces);
    assert(slot); /* the limit on boundaries guarantees a free record */
    *piece_at(table, slot) = *like;
    return slot;
}

void lock_table__add_piece(struct lock_table *table, uint32_t claim, const struct piece *like)
{
    uint32_t holding = claim_at(table, claim)->holding;
    uint64_t start = like->range.start;
    uint64_t end = like->range.end;
    uint64_t edges = lock_table__edges_within(table, holding, start, end);
    uint32_t slot = lock_table__new_piece(table, like);
    piece_at(table, slot)->claim = claim;
    list_append(&table->pieces, in_claim, &claim_at(table, claim)->pieces, slot);
    lock_table__link_piece(table, slot);
    table->edges += holding ? lock_table__edges_within(table, holding, start, end) - edges : 2;
}

void lock_table__add_waiting_piece(struct lock_table *table, uint32_t waiter)
{
    struct claim *claim = waiter_at(table, waiter);
    uint32_t slot = lock_table__new_piece(
        table, &(struct piece){.range = {.start = claim->start,
                                         .end = claim->end,
                                         .exclusive = claim->mode == CLAIM_EXCLUSIVE},
                               .claim = waiter});
    list_append(&table->pieces, in_claim, &claim->pieces, slot);
    file_at(table, claim->file)->ranges += claim->kind == CLAIM_FCNTL;
    lock_table__queue_of(table, claim->file, claim->kind)->partial +=
        !is_whole(claim->start, claim->end);
}

void lock_table__remove_waiting_piece(struct lock_table *table, struct claim *waiter)
{
    uint32_t slot = waiter->pieces.head;
    file_at(table, waiter->file)->ranges -= waiter->kind == CLAIM_FCNTL;
    lock_table__queue_of(table, waiter->file, waiter->kind)->partial -=
        !is_whole(waiter->start, waiter->end);
    list_remove(&table->pieces, in_claim, &waiter->pieces, slot);
    slab_give(&table->pieces, slot);
}

void lock_table__remove_pieces(struct lock_table *table, struct claim *claim)
{
    while (claim->pieces.head) {
        const uint64_t start = piece_at(table, claim->pieces.head)->range.start;
        const uint64_t end = piece_at(table, claim->pieces.head)->range.end;
        const uint64_t edges =
            claim->holding ? lock_table__edges_within(table, claim->holding, start, end) : 2;
        lock_table__remove_piece(table, claim->pieces.head);
        table->edges -= edges - lock_table__edges_within(table, claim->holding, start, end);
    }
}

void lock_table__share_piece(struct lock_table *table, uint32_t slot)
{
    lock_table__unlink_piece(table, slot);
    piece_at(table, slot)->range.exclusive = false;
    lock_table__link_piece(table, slot);
}

void lock_table__update_mode(struct claim *claim)
{
    claim->mode = claim->exclusive_count ? CLAIM_EXCLUSIVE : CLAIM_SHARED;
}

/*
 * Stores the byte ranges of claims. Each claim has a list of ranges. Every range is also in the
 * interval tree of its lock or file, which is used to find conflicts. The ranges of fcntl claims
 * are in a second tree with all that their owner holds on the file, which is used to find what a
 * request replaces.
 *
 * Memory is accounted for by counting *boundaries* (`bounds` in the code), the positions where a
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

static const size_t in_claim = offsetof(struct byte_range, in_claim);

/* Whether one of the owner's ranges begins at `byte` or ends just before it. */
static bool is_boundary(const struct lock_table *table, uint32_t range_set, uint64_t byte)
{
    uint32_t slot = 0;
    while ((slot = lock_table__next_range(table, range_set, slot, byte ? byte - 1 : 0, byte))) {
        const struct range *range = &range_at(table, slot)->range;
        if (range->start == byte || (byte && range->end == byte - 1))
            return true;
    }
    return false;
}

uint64_t lock_table__bounds_within(const struct lock_table *table, uint32_t range_set,
                                   uint64_t start, uint64_t end)
{
    uint64_t from = start ? start - 1 : 0;
    uint64_t to = end < UINT64_MAX ? end + 1 : end;
    uint64_t count = 0;
    uint64_t last_end = 0;
    uint32_t slot = 0;
    bool any = false;
    while ((slot = lock_table__next_range(table, range_set, slot, from, to))) {
        const struct range *range = &range_at(table, slot)->range;
        bool touches = any && range->start == last_end + 1;
        count += !touches && range->start >= start;
        count += range->end <= end;
        last_end = range->end;
        any = true;
    }
    return count;
}

static bool has_room(const struct lock_table *table, uint64_t bounds, bool is_release)
{
    uint64_t places = (uint64_t)table->claims.capacity * (is_release ? 3 : 2);
    return !bounds || table->bounds + 2 * (uint64_t)table->waiters.used + bounds <= places;
}

uint64_t lock_table__new_bounds(const struct lock_table *table, uint32_t range_set, uint64_t start,
                                uint64_t end)
{
    uint64_t bounds = !is_boundary(table, range_set, start);
    bounds += end == UINT64_MAX ? !lock_table__next_range(table, range_set, 0, end, end)
                                : !is_boundary(table, range_set, end + 1);
    return bounds;
}

bool lock_table__can_cut(const struct lock_table *table, uint32_t range_set, uint64_t start,
                         uint64_t end, bool is_release)
{
    return has_room(table, lock_table__new_bounds(table, range_set, start, end), is_release);
}

bool lock_table__file_has_room(const struct lock_table *table, uint32_t file, uint32_t fcntl_ranges)
{
    return file_at(table, file)->fcntl_ranges + fcntl_ranges <= LIMIT_FILE_RANGES;
}

bool lock_table__can_wait_for_range(const struct lock_table *table)
{
    return has_room(table, 2, false);
}

bool lock_table__can_restore_waiter(const struct lock_table *table)
{
    return has_room(table, 2, true);
}

void lock_table__link_range(struct lock_table *table, uint32_t slot)
{
    const struct byte_range *byte_range = range_at(table, slot);
    struct claim *claim = claim_at(table, byte_range->claim);
    struct queue *queue = lock_table__queue_of(table, claim->file, claim->kind);
    queue->partial += !is_whole(byte_range->range.start, byte_range->range.end);
    file_at(table, claim->file)->fcntl_ranges += claim->kind == CLAIM_FCNTL;
    claim->ranges_count++;
    claim->exclusive_count += byte_range->range.exclusive;
    lock_table__charge(table, claim->charged_user, POOL_CLAIMS, 1);
    ranges_insert(&table->ranges, RANGE_OF_QUEUE, &queue->ranges, slot);
    if (claim->range_set)
        ranges_insert(&table->ranges, RANGE_OF_OWNER,
                      &range_set_at(table, claim->range_set)->ranges, slot);
}

void lock_table__unlink_range(struct lock_table *table, uint32_t slot)
{
    const struct byte_range *byte_range = range_at(table, slot);
    struct claim *claim = claim_at(table, byte_range->claim);
    struct queue *queue = lock_table__queue_of(table, claim->file, claim->kind);
    queue->partial -= !is_whole(byte_range->range.start, byte_range->range.end);
    file_at(table, claim->file)->fcntl_ranges -= claim->kind == CLAIM_FCNTL;
    claim->ranges_count--;
    claim->exclusive_count -= byte_range->range.exclusive;
    lock_table__refund(table, claim->charged_user, POOL_CLAIMS, 1);
    ranges_remove(&table->ranges, RANGE_OF_QUEUE, &queue->ranges, slot);
    if (claim->range_set)
        ranges_remove(&table->ranges, RANGE_OF_OWNER,
                      &range_set_at(table, claim->range_set)->ranges, slot);
}

void lock_table__remove_range(struct lock_table *table, uint32_t slot)
{
    lock_table__unlink_range(table, slot);
    list_remove(&table->ranges, in_claim, &claim_at(table, range_at(table, slot)->claim)->ranges,
                slot);
    slab_give(&table->ranges, slot);
}

uint32_t lock_table__new_range(struct lock_table *table, const struct byte_range *like)
{
    uint32_t slot = slab_take(&table->ranges);
    assert(slot); /* the limit on boundaries guarantees a free record */
    *range_at(table, slot) = *like;
    return slot;
}

void lock_table__add_range(struct lock_table *table, uint32_t claim, const struct byte_range *like)
{
    uint32_t range_set = claim_at(table, claim)->range_set;
    uint64_t start = like->range.start;
    uint64_t end = like->range.end;
    uint64_t bounds = lock_table__bounds_within(table, range_set, start, end);
    uint32_t slot = lock_table__new_range(table, like);
    range_at(table, slot)->claim = claim;
    list_append(&table->ranges, in_claim, &claim_at(table, claim)->ranges, slot);
    lock_table__link_range(table, slot);
    table->bounds +=
        range_set ? lock_table__bounds_within(table, range_set, start, end) - bounds : 2;
}

void lock_table__add_waiting_range(struct lock_table *table, uint32_t waiter)
{
    struct claim *claim = waiter_at(table, waiter);
    uint32_t slot = lock_table__new_range(
        table, &(struct byte_range){.range = {.start = claim->start,
                                              .end = claim->end,
                                              .exclusive = claim->mode == CLAIM_EXCLUSIVE},
                                    .claim = waiter});
    list_append(&table->ranges, in_claim, &claim->ranges, slot);
    file_at(table, claim->file)->fcntl_ranges += claim->kind == CLAIM_FCNTL;
    lock_table__queue_of(table, claim->file, claim->kind)->partial +=
        !is_whole(claim->start, claim->end);
}

void lock_table__remove_waiting_range(struct lock_table *table, struct claim *waiter)
{
    uint32_t slot = waiter->ranges.head;
    file_at(table, waiter->file)->fcntl_ranges -= waiter->kind == CLAIM_FCNTL;
    lock_table__queue_of(table, waiter->file, waiter->kind)->partial -=
        !is_whole(waiter->start, waiter->end);
    list_remove(&table->ranges, in_claim, &waiter->ranges, slot);
    slab_give(&table->ranges, slot);
}

void lock_table__remove_ranges(struct lock_table *table, struct claim *claim)
{
    while (claim->ranges.head) {
        const uint64_t start = range_at(table, claim->ranges.head)->range.start;
        const uint64_t end = range_at(table, claim->ranges.head)->range.end;
        const uint64_t bounds =
            claim->range_set ? lock_table__bounds_within(table, claim->range_set, start, end) : 2;
        lock_table__remove_range(table, claim->ranges.head);
        table->bounds -= bounds - lock_table__bounds_within(table, claim->range_set, start, end);
    }
}

void lock_table__share_range(struct lock_table *table, uint32_t slot)
{
    lock_table__unlink_range(table, slot);
    range_at(table, slot)->range.exclusive = false;
    lock_table__link_range(table, slot);
}

void lock_table__update_mode(struct claim *claim)
{
    claim->mode = claim->exclusive_count ? CLAIM_EXCLUSIVE : CLAIM_SHARED;
}

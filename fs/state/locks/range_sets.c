/*
 * Range sets. A range set is all the byte ranges that one fcntl owner holds on one file, under any
 * number of claims. It shows what a new request or an unlock by that owner replaces.
 */
#include <assert.h>

#include "fs/state/lock_table_internal.h"

uint64_t lock_table__owner_hash(const struct lock_table *table, uint32_t session,
                                uint64_t handle_or_owner)
{
    return hash_number(secret_hash(table, handle_or_owner) + session);
}

uint64_t lock_table__fcntl_hash(const struct lock_table *table, uint32_t session, uint64_t owner,
                                uint32_t file)
{
    return hash_number(lock_table__owner_hash(table, session, owner) ^ hash_number(file));
}

uint32_t lock_table__range_set(const struct lock_table *table, uint32_t session, uint64_t owner,
                               uint32_t file)
{
    uint32_t slot = index_first(&table->range_sets_by_owner,
                                lock_table__fcntl_hash(table, session, owner, file));
    for (; slot; slot = index_next(&table->range_sets_by_owner, slot)) {
        const struct range_set *range_set = range_set_at(table, slot);
        if (range_set->session == session && range_set->owner == owner && range_set->file == file)
            return slot;
    }
    return 0;
}

uint32_t lock_table__ref_range_set(struct lock_table *table, const struct claim *claim,
                                   uint64_t since)
{
    uint32_t slot = lock_table__range_set(table, claim->session, claim->owner, claim->file);
    if (!slot) {
        slot = slab_take(&table->range_sets);
        assert(slot); /* there is room for one range set for each claim */
        struct range_set *range_set = range_set_at(table, slot);
        range_set->owner = claim->owner;
        range_set->since = since;
        range_set->lost_at = 0;
        range_set->session = claim->session;
        range_set->file = claim->file;
        index_add(&table->range_sets_by_owner,
                  lock_table__fcntl_hash(table, claim->session, claim->owner, claim->file), slot);
    }
    range_set_at(table, slot)->claims_count++;
    range_set_at(table, slot)->handles = HANDLES_UNKNOWN;
    return slot;
}

void lock_table__unref_range_set(struct lock_table *table, uint32_t slot)
{
    struct range_set *range_set = range_set_at(table, slot);
    range_set->handles = HANDLES_UNKNOWN;
    if (--range_set->claims_count)
        return;
    assert(!range_set->ranges);
    index_remove(
        &table->range_sets_by_owner,
        lock_table__fcntl_hash(table, range_set->session, range_set->owner, range_set->file), slot);
    slab_give(&table->range_sets, slot);
}

uint32_t lock_table__next_range(const struct lock_table *table, uint32_t range_set, uint32_t slot,
                                uint64_t start, uint64_t end)
{
    if (!range_set)
        return 0;
    return ranges_next(&table->ranges, RANGE_OF_OWNER, range_set_at(table, range_set)->ranges, slot,
                       start, end, false);
}

bool lock_table__holds_some(const struct lock_table *table, uint32_t range_set, uint64_t start,
                            uint64_t end)
{
    return lock_table__next_range(table, range_set, 0, start, end) != 0;
}

bool lock_table__leaves_hole(const struct lock_table *table, uint32_t range_set, uint64_t start,
                             uint64_t end)
{
    const uint32_t slot = lock_table__next_range(table, range_set, 0, start, end);
    return slot && range_at(table, slot)->range.start < start &&
           range_at(table, slot)->range.end > end;
}

bool lock_table__cuts_range(const struct lock_table *table, uint32_t range_set, uint64_t start,
                            uint64_t end)
{
    const uint32_t first = lock_table__next_range(table, range_set, 0, start, start);
    const uint32_t last = lock_table__next_range(table, range_set, 0, end, end);
    return (first && range_at(table, first)->range.start < start) ||
           (last && range_at(table, last)->range.end > end);
}

uint32_t lock_table__held_by_one(const struct lock_table *table, uint32_t range_set,
                                 const struct claim *request)
{
    uint64_t start = request->start;
    uint32_t claim = 0;
    uint32_t slot;
    do {
        slot = lock_table__next_range(table, range_set, 0, start, request->end);
        const struct byte_range *byte_range = range_at(table, slot);
        if (!slot || byte_range->range.start > start ||
            range_mode(&byte_range->range) != request->mode ||
            (claim && byte_range->claim != claim))
            return 0;
        claim = byte_range->claim;
        start = byte_range->range.end + 1;
    } while (range_at(table, slot)->range.end < request->end);
    return claim;
}

bool lock_table__frees_a_claim(const struct lock_table *table, uint32_t range_set, uint64_t start,
                               uint64_t end)
{
    uint32_t slot = 0;
    while ((slot = lock_table__next_range(table, range_set, slot, start, end))) {
        const struct claim *claim = claim_at(table, range_at(table, slot)->claim);
        if (range_at(table, claim->ranges.head)->range.start >= start &&
            range_at(table, claim->ranges.tail)->range.end <= end)
            return true;
    }
    return false;
}

uint32_t lock_table__ttl_within(const struct lock_table *table, uint32_t range_set, uint64_t start,
                                uint64_t end)
{
    uint32_t slot = 0;
    uint32_t ttl_ms = 0;
    while ((slot = lock_table__next_range(table, range_set, slot, start, end))) {
        const struct claim *claim = claim_at(table, range_at(table, slot)->claim);
        if (claim->ttl_ms > ttl_ms)
            ttl_ms = claim->ttl_ms;
    }
    return ttl_ms;
}

uint32_t lock_table__first_within(const struct lock_table *table, uint32_t range_set,
                                  uint64_t start, uint64_t end)
{
    uint32_t slot = lock_table__next_range(table, range_set, 0, start, end);
    return slot ? range_at(table, slot)->claim : 0;
}

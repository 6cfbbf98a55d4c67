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

uint32_t lock_table__holding(const struct lock_table *table, uint32_t session, uint64_t owner,
                             uint32_t file)
{
    uint32_t slot =
        index_first(&table->holdings_by_owner, lock_table__fcntl_hash(table, session, owner, file));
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
        assert(slot); /* there is room for one range set for each claim */
        struct holding *holding = holding_at(table, slot);
        holding->owner = claim->owner;
        holding->since = since;
        holding->lost_at = 0;
        holding->session = claim->session;
        holding->file = claim->file;
        index_add(&table->holdings_by_owner,
                  lock_table__fcntl_hash(table, claim->session, claim->owner, claim->file), slot);
    }
    holding_at(table, slot)->claims_count++;
    holding_at(table, slot)->handles = HANDLES_UNKNOWN;
    return slot;
}

void lock_table__leave_holding(struct lock_table *table, uint32_t slot)
{
    struct holding *holding = holding_at(table, slot);
    holding->handles = HANDLES_UNKNOWN;
    if (--holding->claims_count)
        return;
    assert(!holding->pieces);
    index_remove(&table->holdings_by_owner,
                 lock_table__fcntl_hash(table, holding->session, holding->owner, holding->file),
                 slot);
    slab_give(&table->holdings, slot);
}

uint32_t lock_table__next_piece(const struct lock_table *table, uint32_t holding, uint32_t slot,
                                uint64_t start, uint64_t end)
{
    if (!holding)
        return 0;
    return ranges_next(&table->pieces, RANGE_OF_OWNER, holding_at(table, holding)->pieces, slot,
                       start, end, false);
}

bool lock_table__holds_some(const struct lock_table *table, uint32_t holding, uint64_t start,
                            uint64_t end)
{
    return lock_table__next_piece(table, holding, 0, start, end) != 0;
}

bool lock_table__leaves_hole(const struct lock_table *table, uint32_t holding, uint64_t start,
                             uint64_t end)
{
    const uint32_t slot = lock_table__next_piece(table, holding, 0, start, end);
    return slot && piece_at(table, slot)->range.start < start &&
           piece_at(table, slot)->range.end > end;
}

bool lock_table__cuts_piece(const struct lock_table *table, uint32_t holding, uint64_t start,
                            uint64_t end)
{
    const uint32_t first = lock_table__next_piece(table, holding, 0, start, start);
    const uint32_t last = lock_table__next_piece(table, holding, 0, end, end);
    return (first && piece_at(table, first)->range.start < start) ||
           (last && piece_at(table, last)->range.end > end);
}

uint32_t lock_table__held_by_one(const struct lock_table *table, uint32_t holding,
                                 const struct claim *request)
{
    uint64_t start = request->start;
    uint32_t claim = 0;
    uint32_t slot;
    do {
        slot = lock_table__next_piece(table, holding, 0, start, request->end);
        const struct piece *piece = piece_at(table, slot);
        if (!slot || piece->range.start > start || range_mode(&piece->range) != request->mode ||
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
    while ((slot = lock_table__next_piece(table, holding, slot, start, end))) {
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
    while ((slot = lock_table__next_piece(table, holding, slot, start, end))) {
        const struct claim *claim = claim_at(table, piece_at(table, slot)->claim);
        if (claim->ttl_ms > ttl_ms)
            ttl_ms = claim->ttl_ms;
    }
    return ttl_ms;
}

uint32_t lock_table__first_within(const struct lock_table *table, uint32_t holding, uint64_t start,
                                  uint64_t end)
{
    uint32_t slot = lock_table__next_piece(table, holding, 0, start, end);
    return slot ? piece_at(table, slot)->claim : 0;
}

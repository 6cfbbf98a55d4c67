/*
 * The lock table: how much of each pool each user has, and who may have more (rule C17).
 *
 * Each lock, claim, waiter, name and content records the account for which it counts. The sums here
 * follow from these records, so they are in no snapshot.
 */
#include <assert.h>

#include "fs/base/quota.h"
#include "lock_table_internal.h"

static const struct pool_names pools[TABLE_POOLS] = {
    [POOL_LOCKS] = {"locks", "locks"},
    [POOL_CLAIMS] = {"claims", "claims"},
    [POOL_WAITERS] = {"waiters", "waiting requests"},
    [POOL_NAMES] = {"names_bytes", "bytes of names"},
    [POOL_CONTENTS] = {"contents_bytes", "bytes of contents of claims"},
    [POOL_FILES] = {"files", "ordinary files"},
    [POOL_FILE_BYTES] = {"file_bytes", "bytes of ordinary files"},
    [POOL_LABELS] = {"labels", "labels of claims and waits"},
    [POOL_JOBS] = {"jobs", "jobs"},
    [POOL_RUNS] = {"runs", "runs of jobs"},
    [POOL_MANUAL_CLAIMS] = {"manual_claims", "manual claims"},
};

const struct pool_names *lock_table_pool_names(enum table_pool pool)
{
    return &pools[pool];
}

uint64_t lock_table_capacity(const struct lock_table *table, enum table_pool pool)
{
    switch (pool) {
    case POOL_LOCKS:
        return table->limits.locks - 1; /* without the root */
    case POOL_CLAIMS:
        return table->limits.claims;
    case POOL_WAITERS:
        return table->limits.waiters;
    case POOL_NAMES:
        return table->limits.names_bytes;
    case POOL_CONTENTS:
        return table->limits.contents_bytes;
    case POOL_FILES:
        return table->limits.files;
    case POOL_FILE_BYTES:
        return table->limits.file_bytes;
    case POOL_LABELS:
        return table->limits.labels;
    case POOL_JOBS:
        return table->limits.jobs;
    case POOL_RUNS:
        return runs_under_way_max(&table->limits);
    case POOL_MANUAL_CLAIMS:
        return table->manuals.capacity;
    case TABLE_POOLS:
        break;
    }
    return 0;
}

static struct usage *usage_at(const struct lock_table *table, uint32_t slot)
{
    return SLAB_ITEM(struct usage, &table->usages, slot);
}

static uint32_t find(const struct lock_table *table, uint32_t account)
{
    uint32_t slot = index_first(&table->usages_by_account, hash_number(account));
    while (slot && usage_at(table, slot)->account != account)
        slot = index_next(&table->usages_by_account, slot);
    return slot;
}

struct usage *lock_table__usage(const struct lock_table *table, uint32_t account)
{
    return usage_at(table, find(table, account));
}

uint64_t lock_table_used(const struct lock_table *table, enum table_pool pool)
{
    return table->used[pool];
}

uint32_t lock_table_used_by(const struct lock_table *table, uint32_t account, enum table_pool pool)
{
    const uint32_t slot = find(table, account);
    return slot ? usage_at(table, slot)->used[pool] : 0;
}

bool lock_table_walk_accounts(const struct lock_table *table, uint32_t *cursor,
                              uint32_t *ret_account)
{
    while (*cursor < table->usages.touched)
        if (usage_at(table, ++*cursor)->total) {
            *ret_account = usage_at(table, *cursor)->account;
            return true;
        }
    return false;
}

bool lock_table__admit(struct applying *applying, enum table_pool pool, uint64_t count)
{
    return lock_table__admit_for(applying, applying->command->account, pool, count);
}

bool lock_table__admit_for(struct applying *applying, uint32_t account, enum table_pool pool,
                           uint64_t count)
{
    const struct lock_table *table = applying->table;
    const uint64_t capacity = lock_table_capacity(table, pool);
    if (!count || (lock_table__leaves_room(applying, pool, capacity, count) &&
                   (!account || quota_is_share(capacity, table->used[pool],
                                               lock_table_used_by(table, account, pool) + count))))
        return true;
    applying->over_quota = 1 + pool;
    return false;
}

void lock_table__charge(struct lock_table *table, uint32_t account, enum table_pool pool,
                        uint64_t count)
{
    if (!count)
        return;
    uint32_t slot = find(table, account);
    if (!slot) {
        slot = slab_take(&table->usages);
        assert(slot); /* there are as many as records that name an account */
        usage_at(table, slot)->account = account;
        index_add(&table->usages_by_account, hash_number(account), slot);
    }
    usage_at(table, slot)->used[pool] += (uint32_t)count;
    usage_at(table, slot)->total += (uint32_t)count;
    table->used[pool] += count;
}

void lock_table__refund(struct lock_table *table, uint32_t account, enum table_pool pool,
                        uint64_t count)
{
    if (!count)
        return;
    const uint32_t slot = find(table, account);
    struct usage *usage = usage_at(table, slot);
    assert(slot && usage->used[pool] >= count);
    usage->used[pool] -= (uint32_t)count;
    usage->total -= (uint32_t)count;
    table->used[pool] -= count;
    if (usage->total)
        return;
    index_remove(&table->usages_by_account, hash_number(account), slot);
    slab_give(&table->usages, slot);
}

uint64_t lock_table__usage_digest(const struct lock_table *table)
{
    uint64_t sum = 0; /* a sum does not depend on the order of the slots */
    for (uint32_t slot = 1; slot <= table->usages.touched; slot++) {
        const struct usage *usage = usage_at(table, slot);
        for (uint64_t pool = 0; usage->total && pool < TABLE_POOLS; pool++)
            sum += hash_number((pool + 1) << 32 | usage->account) * usage->used[pool];
    }
    return sum;
}

bool lock_table__leaves_room(const struct applying *applying, enum table_pool pool,
                             uint64_t capacity, uint64_t count)
{
    const struct lock_table *table = applying->table;
    const struct table_session *session = session_at(table, applying->session);
    const uint64_t open = capacity - capacity / LIMIT_TRUSTED_PART;
    if (!applying->learner)
        return true;
    /* The table records the node of each claim and waiter, so each learner has its own share of
     * these. */
    const uint64_t own = pool == POOL_CLAIMS    ? lock_table_held_by(table, session->node).claims
                         : pool == POOL_WAITERS ? session->waiters_count
                                                : 0;
    return table->used[pool] + own + count <= open;
}

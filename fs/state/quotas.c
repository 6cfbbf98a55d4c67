/*
 * Quotas. The lock table's records come from pools of fixed size. This file tracks how much of each
 * pool every user, learner and join token uses, and decides who may take more (rules C17 and C24).
 *
 * Each lock, claim, waiter, name and content records who is charged for it. The sums can be
 * recomputed from those records, so snapshots do not store them.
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
    [POOL_HOLDERS] = {"lockfile_holders", "holders of lockfiles"},
};

const struct pool_names *lock_table_pool_names(enum table_pool pool)
{
    return &pools[pool];
}

uint64_t lock_table_capacity(const struct lock_table *table, enum table_pool pool)
{
    const uint64_t capacities[TABLE_POOLS] = {
        [POOL_LOCKS] = table->limits.locks - 1, /* the root is not counted */
        [POOL_CLAIMS] = table->limits.claims,
        [POOL_WAITERS] = table->limits.waiters,
        [POOL_NAMES] = table->limits.names_bytes,
        [POOL_CONTENTS] = table->limits.contents_bytes,
        [POOL_FILES] = table->limits.files,
        [POOL_FILE_BYTES] = table->limits.file_bytes,
        [POOL_LABELS] = table->limits.labels,
        [POOL_JOBS] = table->limits.jobs,
        [POOL_RUNS] = runs_in_progress_max(&table->limits),
        [POOL_MANUAL_CLAIMS] = table->manuals.capacity,
        [POOL_HOLDERS] = table->holders.capacity,
    };
    assert(pool < TABLE_POOLS);
    return capacities[pool];
}

static struct usage *usage_at(const struct lock_table *table, uint32_t slot)
{
    return SLAB_ITEM(struct usage, &table->usages, slot);
}

static uint64_t hash_of(const struct lock_table *table, enum usage_kind kind, uint32_t who)
{
    return secret_hash(table, (uint64_t)kind << 32 | who);
}

static uint32_t find(const struct lock_table *table, enum usage_kind kind, uint32_t who)
{
    uint32_t slot = index_first(&table->usages_by_account, hash_of(table, kind, who));
    while (slot && (usage_at(table, slot)->kind != kind || usage_at(table, slot)->who != who))
        slot = index_next(&table->usages_by_account, slot);
    return slot;
}

static uint32_t used_by(const struct lock_table *table, enum usage_kind kind, uint32_t who,
                        enum table_pool pool)
{
    const uint32_t slot = find(table, kind, who);
    return slot ? usage_at(table, slot)->used[pool] : 0;
}

static bool is_of_account(const struct usage *usage)
{
    return usage->total && usage->kind == USAGE_OF_ACCOUNT;
}

struct usage *lock_table__usage(const struct lock_table *table, uint32_t account)
{
    return usage_at(table, find(table, USAGE_OF_ACCOUNT, account));
}

uint64_t lock_table_used(const struct lock_table *table, enum table_pool pool)
{
    return table->used[pool];
}

uint32_t lock_table_used_by(const struct lock_table *table, uint32_t account, enum table_pool pool)
{
    return used_by(table, USAGE_OF_ACCOUNT, account, pool);
}

bool lock_table_walk_accounts(const struct lock_table *table, uint32_t *cursor,
                              uint32_t *ret_account)
{
    while (slab_advance(&table->usages, cursor))
        if (is_of_account(usage_at(table, *cursor))) {
            *ret_account = usage_at(table, *cursor)->who;
            return true;
        }
    return false;
}

struct charged_user lock_table__sender_as(const struct applying *applying, uint32_t account)
{
    const struct member_view *learner = applying->learner;
    if (!learner)
        return (struct charged_user){.account = account};
    return (struct charged_user){
        .account = account,
        .learner = (uint16_t)(1 + learner->id % LIMIT_LEARNER_QUOTAS),
        .join_token = (uint16_t)(1 + member_charged_join_token(learner) % LIMIT_LEARNER_QUOTAS)};
}

struct charged_user lock_table__sender(const struct applying *applying)
{
    return lock_table__sender_as(applying, applying->command->account);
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
    if (!count || (lock_table__leaves_room(applying, account, pool, count) &&
                   (!account || quota_fits(capacity, table->used[pool],
                                           lock_table_used_by(table, account, pool) + count))))
        return true;
    applying->over_quota = 1 + pool;
    return false;
}

bool lock_table__admit_chown(struct applying *applying, uint32_t account, enum table_pool pool,
                             uint64_t count)
{
    return !lock_table__sender(applying).learner ||
           lock_table__admit_for(applying, account, pool, count);
}

static void add(struct lock_table *table, enum usage_kind kind, uint32_t who, enum table_pool pool,
                uint64_t count)
{
    uint32_t slot = find(table, kind, who);
    if (!slot) {
        slot = slab_take(&table->usages);
        assert(slot); /* the slab suffices even if every record is charged to a different user */
        usage_at(table, slot)->kind = kind;
        usage_at(table, slot)->who = who;
        index_add(&table->usages_by_account, hash_of(table, kind, who), slot);
    }
    usage_at(table, slot)->used[pool] += (uint32_t)count;
    usage_at(table, slot)->total += (uint32_t)count;
}

static void subtract(struct lock_table *table, enum usage_kind kind, uint32_t who,
                     enum table_pool pool, uint64_t count)
{
    const uint32_t slot = find(table, kind, who);
    struct usage *usage = usage_at(table, slot);
    assert(slot && usage->used[pool] >= count);
    usage->used[pool] -= (uint32_t)count;
    usage->total -= (uint32_t)count;
    if (usage->total)
        return;
    index_remove(&table->usages_by_account, hash_of(table, kind, who), slot);
    slab_give(&table->usages, slot);
}

void lock_table__charge(struct lock_table *table, struct charged_user charged_user,
                        enum table_pool pool, uint64_t count)
{
    if (!count)
        return;
    table->used[pool] += count;
    add(table, USAGE_OF_ACCOUNT, charged_user.account, pool, count);
    if (charged_user.learner) {
        add(table, USAGE_OF_LEARNER, charged_user.learner, pool, count);
        add(table, USAGE_OF_JOIN_TOKEN, charged_user.join_token, pool, count);
    }
}

void lock_table__refund(struct lock_table *table, struct charged_user charged_user,
                        enum table_pool pool, uint64_t count)
{
    if (!count)
        return;
    table->used[pool] -= count;
    subtract(table, USAGE_OF_ACCOUNT, charged_user.account, pool, count);
    if (charged_user.learner) {
        subtract(table, USAGE_OF_LEARNER, charged_user.learner, pool, count);
        subtract(table, USAGE_OF_JOIN_TOKEN, charged_user.join_token, pool, count);
    }
}

uint64_t lock_table__usage_digest(const struct lock_table *table)
{
    uint64_t sum = 0; /* a sum does not depend on the order of the slots */
    EACH_SLOT (slot, &table->usages) {
        const struct usage *usage = usage_at(table, slot);
        for (uint64_t pool = 0; is_of_account(usage) && pool < TABLE_POOLS; pool++)
            sum += hash_number((pool + 1) << 32 | usage->who) * usage->used[pool];
    }
    return sum;
}

/* Returns how much of a pool the sending learner must leave free. The quotas are nested: a join
 * token gets a part of the pool, a learner a part of its token's quota, and a user a part of the
 * learner's. So the three terms leave room for other join tokens, for other learners with the same
 * token, and for other users on the same learner. The account's usage counts only half, because
 * another learner may have falsely acted in its name. */
static uint64_t room_to_leave(const struct applying *applying, uint32_t account,
                              enum table_pool pool)
{
    const struct lock_table *table = applying->table;
    const struct charged_user charged_user = lock_table__sender(applying);
    return (uint64_t)used_by(table, USAGE_OF_JOIN_TOKEN, charged_user.join_token, pool) +
           used_by(table, USAGE_OF_LEARNER, charged_user.learner, pool) +
           (account ? used_by(table, USAGE_OF_ACCOUNT, account, pool) / 2 : 0);
}

bool lock_table__leaves_room(const struct applying *applying, uint32_t account,
                             enum table_pool pool, uint64_t count)
{
    if (!applying->learner)
        return true;
    const uint64_t capacity = lock_table_capacity(applying->table, pool);
    return applying->table->used[pool] + count + room_to_leave(applying, account, pool) <=
           capacity - capacity / LIMIT_TRUSTED_PART;
}

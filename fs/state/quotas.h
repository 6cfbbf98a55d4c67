/* The lock table takes its records from pools of fixed size, and quotas keep one user from
 * exhausting a pool. These queries report the capacity of each pool and how much of it is in use,
 * in total and for each account. */
#ifndef FS_STATE_QUOTAS_H
#define FS_STATE_QUOTAS_H

#include "lock_table.h"

/* What the users of the whole cluster share (rule C17). A command that would take more than the
 * share of its account fails: with ENOLCK for claims and waiters, else with EDQUOT. */
enum table_pool {
    POOL_LOCKS,
    /* A claim by fcntl counts once for each of its ranges of bytes. A delayed name counts, too. */
    POOL_CLAIMS,
    POOL_WAITERS,
    POOL_NAMES,    /* bytes; they count for the user who made the name */
    POOL_CONTENTS, /* bytes; a content counts for the user who last made it longer */
    POOL_FILES, /* ordinary ones, see files/inodes.h; they and their bytes count for their owner */
    POOL_FILE_BYTES,
    POOL_LABELS,
    POOL_JOBS,
    POOL_RUNS, /* that are under way */
    POOL_MANUAL_CLAIMS,
    POOL_HOLDERS, /* of lockfiles */
    TABLE_POOLS,
};

struct pool_names {
    const char *label; /* in control files and metrics */
    const char *words; /* in messages */
};

const struct pool_names *lock_table_pool_names(enum table_pool pool);
uint64_t lock_table_capacity(const struct lock_table *table, enum table_pool pool);
uint64_t lock_table_used(const struct lock_table *table, enum table_pool pool);
uint32_t lock_table_used_by(const struct lock_table *table, uint32_t account, enum table_pool pool);
/* All accounts that have anything, in no particular order. `cursor` is 0 at first. False at the
 * end. */
bool lock_table_walk_accounts(const struct lock_table *table, uint32_t *cursor,
                              uint32_t *ret_account);

#endif

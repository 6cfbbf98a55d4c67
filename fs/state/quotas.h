/* The lock table takes its records from pools of fixed size, and quotas keep one user from
 * exhausting a pool. These queries report the capacity of each pool and how much of it is in use,
 * in total and for each account. */
#ifndef FS_STATE_QUOTAS_H
#define FS_STATE_QUOTAS_H

#include "lock_table.h"

/* The fixed-size pools that all users of the cluster draw from. A command that would exceed its
 * user's quota of a pool fails with ENOLCK for claims and waiters, and otherwise with EDQUOT (rule
 * C17). */
enum table_pool {
    POOL_LOCKS,
    /* An fcntl claim counts once for each of its byte ranges. A file with a delay in force also
     * counts as one. */
    POOL_CLAIMS,
    POOL_WAITERS,
    POOL_NAMES,    /* bytes of names, charged to the user who created the name */
    POOL_CONTENTS, /* bytes in claimed files, charged to whoever last extended the file */
    POOL_FILES,    /* ordinary files; these and their bytes are charged to their owner */
    POOL_FILE_BYTES,
    POOL_LABELS,
    POOL_JOBS,
    POOL_RUNS, /* runs of jobs that are in progress */
    POOL_MANUAL_CLAIMS,
    POOL_HOLDERS, /* records of the processes that hold lockfiles */
    TABLE_POOLS,
};

struct pool_names {
    const char *label; /* the pool's name in control files and metrics */
    const char *words; /* the pool's name in messages */
};

const struct pool_names *lock_table_pool_names(enum table_pool pool);
uint64_t lock_table_capacity(const struct lock_table *table, enum table_pool pool);
uint64_t lock_table_used(const struct lock_table *table, enum table_pool pool);
uint32_t lock_table_used_by(const struct lock_table *table, uint32_t account, enum table_pool pool);
/* Iterates over all users who are charged for anything, in no particular order. Start with
 * `*cursor` set to 0. Returns false at the end. */
bool lock_table_walk_accounts(const struct lock_table *table, uint32_t *cursor,
                              uint32_t *ret_account);

#endif

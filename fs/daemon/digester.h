/*
 * Computes the digest with which nodes check that their lock tables are identical (rule C16). For a
 * large table that can take seconds, so it is done in a forked child.
 */
#ifndef FS_DAEMON_DIGESTER_H
#define FS_DAEMON_DIGESTER_H

#include <sys/types.h>

#include "fs/state/lock_table.h"

struct digester {
    pid_t pid; /* 0 if no child is running */
    int pipe;
    uint64_t index; /* last log entry applied to the child's copy of the table */
};

/* Starts computing a digest. Does nothing if a child is already running or the fork fails, in which
 * case the node just misses one comparison. */
void digester_start(struct digester *digester, const struct lock_table *table, uint64_t index);
/* Collects the digest without blocking. Returns true exactly once, after the child has exited with
 * a result. */
bool digester_take(struct digester *digester, uint64_t *ret_digest);
void digester_cancel(struct digester *digester);

#endif

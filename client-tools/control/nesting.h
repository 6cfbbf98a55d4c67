/*
 * Detects that a process is waiting for a lock held by one of its own ancestors, as in `lockfs run
 * L -- lockfs run L -- cmd`.
 *
 * lockfsd knows which ancestors hold the lock (LOCKFS_IOC_NESTING), so no environment variable is
 * needed. This module estimates from /proc which ancestors are in turn waiting for the process: all
 * of them, up to one that started it in the background. A wrong guess can abort a wait or mark it
 * as a deadlock, but never grants a lock.
 */
#ifndef NESTING_H
#define NESTING_H

#include <stdint.h>
#include <sys/types.h>

#define NESTING_HELD                                                                               \
    "already held by a process that started this command, so waiting would deadlock; do not take " \
    "the same lock twice"

/* How long to wait before each call of nesting_check(). */
#define NESTING_CHECK_MS 200

enum nesting_verdict {
    NESTING_NONE,    /* no ancestor blocks the lock, or lockfsd cannot tell; stop checking */
    NESTING_BLOCKED, /* an ancestor blocks the lock, but may release it; check again */
    NESTING_ENDLESS, /* an ancestor blocks the lock and waits for the process: a deadlock */
};

/* A lock request that is checked for a deadlock with an ancestor process. The caller fills in the
 * first three fields. */
struct nesting {
    int fd;               /* the file to be locked, or the lock's `holders` file */
    uint32_t flags;       /* LOCKFS_NESTING_SHARED or LOCKFS_NESTING_ALONE */
    pid_t process;        /* this process, or its parent if we wait on the parent's behalf */
    uint32_t generations; /* this and `idle_sum` are results of the previous check */
    uint64_t idle_sum;
};

/* Tells lockfsd which ancestors will be waiting for this process while it is blocked in flock(2) on
 * `fd`. The deadlock detector can then take the locks of those ancestors into account. */
void nesting_declare(const struct nesting *nesting);
/* Checks whether an ancestor process holds the requested lock, and whether waiting for the lock
 * would deadlock. Call this repeatedly while waiting, because an ancestor counts as waiting for the
 * process only if two checks in a row agree. */
enum nesting_verdict nesting_check(struct nesting *nesting);

#endif

/*
 * Whether a process that waits for a lock waits for its own caller. lockfsd knows which ancestors
 * hold the lock (LOCKFS_IOC_NESTING), so the environment plays no part. This file finds out which
 * of them are waiting for the process in turn: all, up to one that has started it in the
 * background. A wrong guess can end a wait or mark it as a deadlock, but never grants a lock.
 */
#ifndef NESTING_H
#define NESTING_H

#include <stdint.h>
#include <sys/types.h>

#define NESTING_HELD                                                                               \
    "already held by a process that started this command, so waiting would deadlock; do not take " \
    "the same lock twice"

/* The pause before each nesting_check(). */
#define NESTING_CHECK_MS 200

enum nesting_verdict {
    NESTING_NONE,   /* its callers leave room, or lockfsd cannot tell: no further check is needed */
    NESTING_BEHIND, /* a caller is in the way, but may end by itself */
    NESTING_ENDLESS, /* a caller is in the way, and waits for the process */
};

/* The caller fills in the first three members. */
struct nesting {
    int fd;         /* the file that is to be locked, or `holders` of its lock */
    uint32_t flags; /* LOCKFS_NESTING_SHARED or LOCKFS_NESTING_ALONE */
    pid_t process;  /* the calling process, or its parent if that has forked it to do the waiting */
    uint32_t generations; /* this and the next are what the last check has found */
    uint64_t idle_sum;
};

/* Lets the search for deadlocks know which claims wait for a flock(2) on the file. */
void nesting_declare(const struct nesting *nesting);
enum nesting_verdict nesting_check(struct nesting *nesting);

#endif

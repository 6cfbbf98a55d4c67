/*
 * Keeps the fencer process running, wakes it when lock holders need to be paused or killed, and
 * kills a fencer that hangs. Both the worker and the supervisor do this, because either of them may
 * be hung or dead.
 */
#ifndef FS_DAEMON_FENCER_FENCER_WATCH_H
#define FS_DAEMON_FENCER_FENCER_WATCH_H

#include <sys/types.h>

#include "shared_table.h"

struct fencer_watch {
    struct fence_table *table; /* NULL if fencing is unavailable */
    int file;                  /* descriptor of the file that contains the table */
    pid_t child;               /* the fencer that this process has started and not reaped */
    pid_t older_child;         /* the one before, if it had not exited by then */
    uint64_t start_at_ms;      /* the earliest time for the next attempt to start one */
    pid_t watched;
    uint32_t rounds; /* the fencer's round counter at the last check */
    uint64_t checked_ms;
    uint64_t stalled_ms; /* how long the round counter has not advanced */
};

/* Starts a fencer even if one is running. That one exits as soon as it has no work. */
void fencer_watch_start(struct fencer_watch *watch);

/* Returns the PID of the fencer. If there is none, starts one. Returns 0 if that fails. */
pid_t fencer_watch_ensure(struct fencer_watch *watch);

/* Whether the fencer is waiting for work, or does not exist. It is then not dealing with any
 * fence. */
bool fencer_watch_is_idle(struct fencer_watch *watch);

/* Starts, wakes or kills the fencer if necessary. Returns true if the caller should check again
 * within LIMIT_FENCER_TICK_MS. */
bool fencer_watch_check(struct fencer_watch *watch);

/* Tells the fencer that the mount is ending, so that it kills the holders of all claims that are
 * subject to fencing. Waits up to LIMIT_FENCER_END_MS for that. */
void fencer_watch_end_mount(struct fencer_watch *watch, enum fence_cause cause);

#endif

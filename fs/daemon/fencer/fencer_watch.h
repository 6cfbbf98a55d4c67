/*
 * Starts the fencer process when lock holders need to be paused or killed, and kills a fencer that
 * hangs. Both the worker and the supervisor do this, because either of them may be hung or dead.
 */
#ifndef FS_DAEMON_FENCER_FENCER_WATCH_H
#define FS_DAEMON_FENCER_FENCER_WATCH_H

#include <sys/types.h>

#include "fence_table.h"

struct fencer_watch {
    struct fence_table *table; /* NULL if fencing is unavailable */
    int file;                  /* descriptor of the file that contains the table */
    pid_t child;               /* the fencer that this process has started and not reaped */
    pid_t watched;
    uint32_t rounds; /* the fencer's round counter at the last check */
    uint64_t checked_ms;
    uint64_t stalled_ms; /* how long the round counter has not advanced */
};

/* Starts or kills the fencer if necessary. Returns true if the caller should check again within
 * LIMIT_FENCER_TICK_MS. */
bool fencer_watch_check(struct fencer_watch *watch);

/* Tells the fencer that the mount is ending, so that it kills the holders of all claims that are
 * subject to fencing. Waits up to LIMIT_FENCER_END_MS for that. */
void fencer_watch_end_mount(struct fencer_watch *watch, enum fence_cause cause);

#endif

/* Starts the fencer when it has work, and kills one that hangs. The server and the supervisor both
 * do that, since either may hang or be dead. */
#ifndef FS_FENCER_FENCER_WATCH_H
#define FS_FENCER_FENCER_WATCH_H

#include <sys/types.h>

#include "fence_table.h"

struct fencer_watch {
    struct fence_table *table; /* NULL: there is no fencing */
    int file;                  /* of the table */
    pid_t child;               /* the fencer that this process has started and not reaped */
    pid_t watched;
    uint32_t rounds; /* of the table, at the last check */
    uint64_t checked_ms;
    uint64_t silent_ms; /* for how long this process has seen no new round */
};

/* Returns whether the next check is due within LIMIT_FENCER_TICK_MS. */
bool fencer_watch_check(struct fencer_watch *watch);

/* Has the jobs of all claims killed, and waits for that for at most LIMIT_FENCER_END_MS. */
void fencer_watch_end_mount(struct fencer_watch *watch, enum fence_cause cause);

#endif

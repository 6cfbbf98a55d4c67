/*
 * Acquires a lock for `lockfs run` and `lockfs lock`. The caller starts the keeper (a child process
 * that requests and holds the lock), opens the file for it, and waits for the grant. Meanwhile it
 * handles signals and timeouts, even if the mount hangs, and prints who holds the lock.
 */
#ifndef ACQUIRE_H
#define ACQUIRE_H

#include "client-tools/control/lock_path.h"
#include "job_start.h"
#include "keeper.h"
#include "run_options.h"
#include "signals.h"

/* Why the last attempt did not get the lock, which decides whether there is another one. */
enum miss {
    MISS_FAILED,
    MISS_DECIDED,  /* the rules of --once-per say to sleep or to give up */
    MISS_ENDLESS,  /* an ancestor of this process holds the lock, so waiting would deadlock */
    MISS_OUTDATED, /* the file was removed or the period is over, so a new keeper tries again */
};

/* The locks of --also, in the order of the command line. */
struct also_claims {
    struct lock_path lock_paths[KEEPER_ALSO_MAX];
    uint64_t tokens[KEEPER_ALSO_MAX];
};

/* The state of acquiring the main lock and any --also locks. The caller fills in the first four
 * members. */
struct acquisition {
    struct options options;
    const struct signals *signals;
    const struct launch *launch; /* the command to run; NULL for `lockfs lock` */
    struct job_start *job;       /* NULL without --once-per */

    struct keeper keeper;
    struct lock_path lock_path;
    uint64_t token;
    uint32_t slot;
    int64_t lease_ms;
    struct also_claims also;

    pid_t reporter;               /* the child that prints who holds the lock, or 0 */
    int64_t report_ms;            /* when to print the next message about who holds the lock */
    int64_t end_ms;               /* deadline for acquiring the lock */
    time_t period_end;            /* when the job's period ends, as a Unix time, or 0 */
    struct lock_summary new_lock; /* set if we created the lock directory for --slots */
    size_t awaited;               /* the lock requested last: 0 is the main one, N the Nth --also */
    enum miss miss;
    bool renewed;  /* the holder had the manual claim already */
    bool may_hold; /* a manual claim was requested, and the outcome is unknown */
};

/* Returns -1 once the keeper holds the lock. Otherwise prints why not, and returns the exit code. A
 * signal may terminate the process during the wait. */
int acquire_or_retry(struct acquisition *acquisition);

#endif

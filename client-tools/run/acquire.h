/*
 * How a subcommand gets a lock. It starts a keeper, opens the file for it, and waits for the grant.
 * Meanwhile it obeys signals and timeouts, also if the mount hangs, and prints who holds the lock.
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
    MISS_DECIDED,  /* once_per_decide() has decided not to proceed */
    MISS_ENDLESS,  /* a caller of this process holds the lock */
    MISS_OUTDATED, /* the file was removed or the period is over, so a new keeper tries again */
};

/* The locks of --also, in the order of the command line. */
struct also_claims {
    struct lock_path lock_paths[KEEPER_ALSO_MAX];
    uint64_t tokens[KEEPER_ALSO_MAX];
};

/* The caller fills in the first four members. */
struct acquisition {
    struct options options;
    const struct signals *signals;
    const struct launch *launch; /* NULL for `lockfs lock` */
    struct job_start *job;       /* NULL without a period */

    struct keeper keeper;
    struct lock_path lock_path;
    uint64_t token;
    uint32_t slot;
    int64_t lease_ms;
    struct also_claims also;

    pid_t reporter;               /* the process that prints who holds the lock; 0: none */
    int64_t report_ms;            /* when the holders are printed next */
    int64_t end_ms;               /* deadline for acquiring the lock */
    time_t period_end;            /* on the wall clock; 0: there is no period */
    struct lock_summary new_lock; /* see struct keeper_message */
    size_t awaited;               /* the lock that was requested last, as in keeper_message */
    enum miss miss;
    bool renewed;  /* the holder had the manual claim already */
    bool may_hold; /* a manual claim was asked for, and the outcome is not known */
};

/* Returns -1 if the keeper has got the lock. Otherwise prints why not, and returns the exit code. A
 * signal may end the process. */
int acquire_or_retry(struct acquisition *acquisition);

#endif

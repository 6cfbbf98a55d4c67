/*
 * Whether a job of `lockfs run` is due, and the recording of its run. The cluster decides, by
 * LOCKFS_IOC_BEGIN_RUN. The cluster has no calendar, so the tool computes the period and passes it.
 *
 * The keeper calls these functions, since they use the mount and change TZ.
 */
#ifndef SCHEDULE_H
#define SCHEDULE_H

#include "client-tools/base/period.h"
#include "client-tools/control/place.h"
#include "fs/lockfs.h"

struct schedule_request {
    bool records;
    bool has_period; /* only with `records` */
    struct period period;
    uint32_t attempts;
    const char *zone; /* NULL: the one that the job remembers, else that of the machine */
    time_t started;   /* when `lockfs run` was started */
};

struct schedule {
    const struct schedule_request *request;
    const char *path;    /* for messages */
    const char *command; /* as in the label */
    const struct place *place;
    bool any_owner;
    struct lockfs_run run; /* schedule_plan() fills it in */
};

/* Each verdict but SCHEDULE_DUE comes with a failure. For SCHEDULE_NOT_NEEDED its code is
 * EXIT_NOT_DONE if the success belongs to another command or kind of period, which the user must be
 * told. */
enum schedule_verdict {
    SCHEDULE_DUE,
    SCHEDULE_NOT_NEEDED, /* the period is done, or is over and has had its attempt */
    SCHEDULE_BUSY,       /* an attempt is under way, although the lock was granted */
    SCHEDULE_REFUSED,
};

/* Finds the period, and whether it is worth waiting for the lock. */
enum schedule_verdict schedule_plan(struct schedule *schedule, struct failure *ret_failure);
/* Begins the run under the claim of `fd`, if it is due. */
enum schedule_verdict schedule_begin(struct schedule *schedule, int fd,
                                     struct failure *ret_failure);
/* Whether the cluster has recorded a success in the planned period. */
bool schedule_is_done(const struct schedule *schedule);

#endif

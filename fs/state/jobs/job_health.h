/*
 * Whether a job is well (rule C25). `.lockfs/jobs` and the metrics show the result, so that
 * `lockfs jobs` and the alert only compare a deadline with the time.
 *
 * The deadline belongs to the first period after the last success. It has passed if
 * - no run has begun in that period, a little after it was expected;
 * - the attempts of the period have all failed, one was broken, or none has followed the pause; or
 * - a run of the period hangs: it has lasted for the whole period, or for half of it and twice as
 *   long as any kept run that has succeeded.
 * So an overdue job stays so through all later periods, until it succeeds.
 *
 * A crontab's job is expected when its period begins. Any other is expected as late in the period
 * as it has recently begun, and an hour later for summer time.
 *
 * A job whose lock has a manual claim is *paused*, and has no deadline. If the deadline passes
 * during a pause, the job is expected within its longest period after the pause.
 */
#ifndef FS_STATE_JOBS_JOB_HEALTH_H
#define FS_STATE_JOBS_JOB_HEALTH_H

#include "jobs.h"

struct job_health {
    bool is_paused;
    int64_t deadline_s; /* the job is overdue from this time on; 0: no run is expected */
};

/* `now_s` only serves to ignore periods that a wrong clock has recorded in advance. */
struct job_health lock_table_job_health(const struct lock_table *table, const struct job *job,
                                        int64_t now_s);

/* The longest that the job's periods last, apart from summer time. */
int64_t job_longest_period_s(const struct job *job);

#endif

/*
 * Computes the deadline after which a periodic job is overdue (rule C25). `.lockfs/jobs` and the
 * metrics show that deadline, so `lockfs jobs` and the alert only have to compare it with the
 * current time.
 *
 * The deadline refers to the first period after the last success. It has passed if
 * - no run has begun in that period, shortly after one was expected;
 * - all attempts of the period have failed, one was stopped by `lockfs break`, or no retry has
 *   followed the retry pause; or
 * - a run of the period hangs: it has lasted for the whole period, or for half the period and twice
 *   as long as any recorded successful run.
 * An overdue job therefore stays overdue through all later periods, until it succeeds.
 *
 * A job with a crontab expression is expected at the start of its period. Any other job is expected
 * as late in the period as it has recently started, plus an hour for daylight saving time.
 *
 * A job whose lock has a manual claim is *paused*, and has no deadline. If the deadline passes
 * during a pause, the job is expected within its longest period after the pause ends.
 */
#ifndef FS_STATE_JOBS_JOB_HEALTH_H
#define FS_STATE_JOBS_JOB_HEALTH_H

#include "jobs.h"

struct job_health {
    bool is_paused;
    int64_t deadline_s; /* the job is overdue from this time on; 0: no run is expected */
};

/* Computes the health of a job. `now_s` is used only to ignore future periods that were recorded
 * under a wrong clock. */
struct job_health lock_table_job_health(const struct lock_table *table, const struct job *job,
                                        int64_t now_s);

/* Whether root has only tried out a user's job, so that no further run is expected. Any user can
 * record a job beside root's, and that must not end an alarm. So root's job is no trial if it has
 * failed or hangs, or if it was already overdue when the user's job first ran. */
bool lock_table_job_is_trial(const struct lock_table *table, const struct job *job, int64_t now_s);

/* Returns the length of the job's longest period, ignoring daylight saving time. */
int64_t job_longest_period_s(const struct job *job);

#endif

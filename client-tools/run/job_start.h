/*
 * Connects the pure decisions of once_per.h to this machine's clocks, and prints the messages about
 * them. A "start" is one invocation of `lockfs run --once-per`, which may make several attempts to
 * run the job.
 */
#ifndef JOB_START_H
#define JOB_START_H

#include "run_options.h"

/* The state that is kept across all attempts of one invocation. */
struct job_start {
    struct once_per state;
    struct job_report report; /* what the cluster last reported about the job */
    struct decision decision; /* the latest result of once_per_decide() */
    struct moment decided;
    int status; /* the exit status of our latest attempt */
};

/* Returns the initial state for an invocation with these options. */
struct job_start job_start_begin(const struct options *options);
/* Passes an event to once_per_decide(), and returns whether the decision is `action`. */
bool job_start_decides(struct job_start *job, enum once_per_event event,
                       enum once_per_action action);

/* Prints a notice if the run counts for a different period than the user may expect. Does nothing
 * once a decision has been made on `job->report`, so the notice appears only once. */
void job_start_explain_period(const struct job_start *job, const struct options *options);
bool job_start_may_queue(const struct job_start *job);
/* Whether a failure is temporary, as opposed to a wrong path or a machine without a cluster. */
bool job_start_is_outage(const struct job_start *job, const struct options *options,
                         const struct failure *failure);
/* Prints why the job is giving up, and returns the exit status. A decision that is marked as silent
 * is printed only with --verbose. `path` is the lock that was requested last. `failure` is the
 * error to print if the reason is an outage. */
int job_start_give_up(const struct job_start *job, const struct options *options, const char *path,
                      const struct failure *failure);
/* Records in `job->status` that an attempt on this node has failed with the exit status
 * `status`. */
void job_start_note_failure(struct job_start *job, const struct options *options, int status);
/* Sets the environment variables LOCKFS_DUE, LOCKFS_ATTEMPT and, if the job has succeeded before,
 * LOCKFS_LAST_SUCCESS. Returns false on failure. */
bool job_start_export(const struct job_start *job);

#endif

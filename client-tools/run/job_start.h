/* One start of a job with a period: its decisions by this machine's clocks, and what it says. */
#ifndef JOB_START_H
#define JOB_START_H

#include "run_options.h"

/* It outlasts the acquisition of each attempt. */
struct job_start {
    struct once_per state;
    struct job_report report; /* the latest one */
    struct decision decision; /* the latest one */
    struct moment decided;
    int status; /* of this start's latest attempt */
};

/* The state of a start that has just begun. */
struct job_start job_start_begin(const struct options *options);
/* Passes an event to once_per_decide(), and returns whether the decision is `action`. */
bool job_start_decides(struct job_start *job, enum once_per_event event,
                       enum once_per_action action);

/* After the first report, says if the start counts for another period than the user may expect. */
void job_start_explain_period(const struct job_start *job, const struct options *options);
bool job_start_may_queue(const struct job_start *job);
/* Whether a failure may pass by itself, as opposed to a wrong path or a machine without a
 * cluster. */
bool job_start_is_outage(const struct job_start *job, const struct options *options,
                         const struct failure *failure);
/* Prints why the latest decision was to give up, unless it is silent, and returns the exit status.
 * `path` is the lock that was requested last, and `failure` describes an outage. */
int job_start_give_up(const struct job_start *job, const struct options *options, const char *path,
                      const struct failure *failure);
/* Sets `status` after an attempt has failed here with this one. */
void job_start_note_failure(struct job_start *job, const struct options *options, int status);
/* Puts the due time, the attempt and the last success into the environment. */
bool job_start_export(const struct job_start *job);

#endif

/*
 * What the cluster knows of a job of `lockfs run`, and the recording of its run. The cluster has no
 * calendar, so the tool computes the period and passes it. once_per.h decides what is done.
 *
 * The keeper calls these functions, since they use the mount and change TZ.
 */
#ifndef SCHEDULE_H
#define SCHEDULE_H

#include "client-tools/base/period.h"
#include "client-tools/control/lock_path.h"
#include "fs/lockfs.h"
#include "once_per.h"

struct schedule_request {
    bool records;
    bool has_period;   /* only with `records` */
    bool takes_period; /* `period` is that of the job's record */
    bool is_by_hand;
    bool is_beside_job; /* the lock is one of --also, and the main lock has a period */
    struct period period;
    uint32_t attempts;
    int64_t pause_ms;      /* or PAUSE_NOT_GIVEN */
    char **arguments;      /* what tells this job from others; NULL: the label */
    const char *time_zone; /* NULL: the one that the job remembers, else that of the machine */
    time_t started;        /* when `lockfs run` was started */
};

struct schedule {
    const struct schedule_request *request;
    const char *path;    /* for messages */
    const char *command; /* as in the label */
    const struct lock_path *lock_path;
    bool any_owner;
    /* schedule_plan() fills these in. */
    struct period period;
    struct lockfs_run run;
};

/* The facts for once_per_decide(), and the words that its messages need. */
struct job_report {
    struct job_facts facts; /* its period is 0 in an empty report */
    char period_words[80];  /* such as "the period from 2026-12-23 00:00:00 CET" */
    char recorded_length[LIMIT_EXPRESSION_BYTES + 1];
    char done_by[sizeof((struct lockfs_label *)NULL)->command]; /* empty if it is not known */
    bool shares_directory;          /* the path names a file in a lock that is a directory */
    bool is_due_in_other_time_zone; /* this machine's, and not the job's; only from schedule_plan()
                                     */
};

enum schedule_verdict {
    SCHEDULE_BEGUN,
    SCHEDULE_DONE,
    SCHEDULE_USED_UP,
    SCHEDULE_REPLANNED, /* the job has got another time zone meanwhile */
    SCHEDULE_REFUSED,   /* with a failure, whose code is 75 if an attempt is under way */
};

enum lock_state {
    LOCK_NOT_REQUESTED,
    LOCK_REFUSED,
    LOCK_GRANTED,
};

/* Finds the period, and reports on the job. Returns 0 or an exit code. */
int schedule_plan(struct schedule *schedule, struct job_report *ret_job,
                  struct failure *ret_failure);
/* Reports on the job again. The report is empty if there is no period, apart from the holder
 * of a lock beside a job. Returns 0, or an exit code if the record cannot be read. */
int schedule_report(const struct schedule *schedule, enum lock_state lock,
                    struct job_report *ret_job, struct failure *ret_failure);
/* Asks the cluster to begin the run under the claim of `fd`. */
enum schedule_verdict schedule_begin(struct schedule *schedule, int fd,
                                     struct failure *ret_failure);
/* Whether the cluster has recorded a success in the planned period. */
bool schedule_is_done(const struct schedule *schedule);

#endif

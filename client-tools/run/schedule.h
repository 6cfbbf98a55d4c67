/*
 * Reads the cluster's record of a job of `lockfs run`, and records the start of a run. The cluster
 * knows no calendar, so the tool computes the period and passes it along. once_per.h decides
 * whether the job should run.
 *
 * These functions may block in the mount and they change TZ, so only the keeper (the child process
 * that holds the lock) calls them.
 */
#ifndef SCHEDULE_H
#define SCHEDULE_H

#include "client-tools/base/period.h"
#include "client-tools/control/lock_path.h"
#include "fs/lockfs.h"
#include "once_per.h"

struct schedule_request {
    bool records;
    bool has_period;   /* the job runs once per period; implies `records` */
    bool takes_period; /* use the period from the job's record instead of `period` */
    bool is_by_hand;
    /* The lock is an additional lock (--also) of a periodic job, not the job's main lock. */
    bool is_beside_job;
    struct period period;
    uint32_t attempts;
    int64_t pause_ms; /* the delay between attempts, or PAUSE_NOT_GIVEN */
    char **arguments; /* the command line that identifies the job; NULL to use the label */
    /* The time zone in which periods are computed; if NULL, the job's recorded zone is used, or
     * else this machine's. */
    const char *time_zone;
    time_t started; /* when `lockfs run` was started */
};

struct schedule {
    const struct schedule_request *request;
    const char *path;    /* the lock's path, for messages */
    const char *command; /* the command name in the claim's label */
    const struct lock_path *lock_path;
    bool any_owner;
    /* schedule_plan() fills these in. */
    struct period period;
    struct lockfs_run run;
};

/* The facts for once_per_decide(), and the strings for messages about its decisions. */
struct job_report {
    /* Input for once_per_decide(); `facts.period` is zero in an empty report. */
    struct job_facts facts;
    /* The period in words, such as "the period from 2026-12-23 00:00:00 CET". */
    char period_words[80];
    char recorded_length[LIMIT_EXPRESSION_BYTES + 1];
    /* The label of the period's successful run, or "" if unknown. */
    char done_by[sizeof((struct lockfs_label *)NULL)->command];
    /* The path names a file inside a lock directory, so the directory is the lock. */
    bool shares_directory;
    /* The job is due now in this machine's time zone, but not in the job's time zone. Only
     * schedule_plan() sets this. */
    bool is_due_in_other_time_zone;
};

enum schedule_verdict {
    SCHEDULE_BEGUN,
    SCHEDULE_DONE,
    SCHEDULE_USED_UP,
    SCHEDULE_REPLANNED, /* the job's time zone has changed meanwhile, so start over */
    /* The run has not begun, and `*ret_failure` says why; its code is 75 if another attempt is in
     * progress. */
    SCHEDULE_REFUSED,
};

enum lock_state {
    LOCK_NOT_REQUESTED,
    LOCK_REFUSED,
    LOCK_GRANTED,
};

/* Determines the period that this run belongs to, and reads the job's record into `ret_job`.
 * Returns 0 or an exit code. */
int schedule_plan(struct schedule *schedule, struct job_report *ret_job,
                  struct failure *ret_failure);
/* Reads the job's record again, into `ret_job`. For a lock without a period the report stays empty,
 * with one exception: if a job's --also lock was refused, `facts.holder` says who holds it. Returns
 * 0, or an exit code if the record cannot be read. */
int schedule_report(const struct schedule *schedule, enum lock_state lock,
                    struct job_report *ret_job, struct failure *ret_failure);
/* Asks the cluster to permit the run and to record its start. `fd` is the descriptor through which
 * the job's lock is held. */
enum schedule_verdict schedule_begin(struct schedule *schedule, int fd,
                                     struct failure *ret_failure);
/* Whether the cluster has recorded a success in the planned period. */
bool schedule_is_done(const struct schedule *schedule);

#endif

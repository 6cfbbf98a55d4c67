/*
 * The records of jobs, by which `lockfs run --once-per` runs a command once in each period across
 * the cluster (rule C25).
 *
 * A *job* is identified by the path of a lock or file, but is stored separately, so it survives if
 * that name is removed and created again. A *run* is one execution under a claim. An *attempt* is a
 * run that was due in a period.
 *
 * The table knows nothing about calendars or time zones: each BEGIN_RUN states when its period
 * begins and ends. A period is *done* if a run that was due within it has succeeded.
 */
#ifndef FS_STATE_JOBS_JOBS_H
#define FS_STATE_JOBS_JOBS_H

#include "fs/base/memory.h"
#include "fs/state/charged_user.h"
#include "fs/state/lock_table.h"

/* A summary of the attempts in one period. Times are Unix times in seconds. */
struct job_tally {
    int64_t begin_s;
    int64_t end_s;
    int64_t first_due_s;
    int64_t last_due_s;
    int64_t success_due_s; /* when the successful run was due; valid if `is_done` */
    uint32_t attempts;     /* a count, or TALLY_MERGED if several old periods were merged */
    bool is_done;
    bool by_others; /* a user other than root and the job's owner made an attempt */
    /* The period was recorded while the clock was wrong: at some point after the last attempt, the
     * cluster's time showed that the period had not begun yet. */
    bool is_early;
};

#define TALLY_MERGED UINT32_MAX

struct job {
    uint64_t id; /* increases in the order in which jobs were created */
    /* The id of the lock under which the job last ran. Its permissions decide who may see the job.
     * The lock may since have been removed. */
    uint64_t lock;
    uint64_t learner; /* the only node that has run the job, if that is a learner; else 0 */
    uint32_t uid;
    struct charged_user charged_user;
    /* Other users may run the job, because the owner's latest run had RUN_ANY_OWNER. */
    bool is_shared;
    int64_t first_ms;
    int64_t last_success_ms; /* when the last successful run ended; 0: there was none */
    uint64_t runs;           /* runs and failures are counted since `first_ms` */
    uint64_t failures;
    /* Nothing is known about periods before this time, because an earlier job with this path may
     * have been dropped to make room. */
    int64_t known_from_s;
    /* The period of the latest attempt. These members are 0 or empty if there was none. */
    int64_t period_begin_s;
    int64_t period_end_s;
    char period[LIMIT_EXPRESSION_BYTES + 1]; /* a name such as "day", or a crontab expression */
    uint32_t longest_gap_s; /* longest time between two due times of the crontab; 0: unknown */
    char zone[LIMIT_TIME_ZONE_BYTES + 1];
    uint32_t attempts_max; /* attempts allowed in each period; 0: unknown */
    uint32_t retry_pause_s;
    /* When the job was last paused by a manual claim on its lock, and when that pause ended. 0 if
     * it was never paused. */
    int64_t paused_ms;
    int64_t resumed_ms;
    uint32_t tallies_count;
    struct job_tally tallies[LIMIT_JOB_PERIODS]; /* ordered by their latest attempt */
    struct list kept_runs;                       /* the recent runs, oldest first */
    struct list ended_runs; /* those of `kept_runs` that have ended, in the same order */
    uint32_t kept_count;
    struct link in_order;
    struct chain by_id;
    struct chain by_path;
    uint32_t path_len;
    char path[LIMIT_JOB_PATH_BYTES]; /* relative to the mount point, with a leading slash */
};

struct run {
    uint64_t id; /* increases in the order in which runs began */
    uint64_t token;
    /* With `incarnation`: the session that may still report the run's outcome; 0: none. */
    uint64_t node;
    uint64_t incarnation;
    uint64_t begin_seq; /* `seq` of the BEGIN_RUN, by which END_RUN identifies the run */
    uint32_t uid;
    struct charged_user charged_user;
    int64_t due_s;
    int64_t period_begin_s; /* the period's bounds; both 0 for a run without a period */
    int64_t period_end_s;
    int64_t start_ms;
    int64_t stop_ms;
    enum run_end end;
    uint8_t code; /* the exit status, or the signal number */
    bool is_overtime;
    bool is_by_hand;                             /* a manual run, which uses up no attempt */
    bool is_broken;                              /* its claim was revoked during the run */
    uint32_t identity;                           /* distinguishes different jobs on one lock */
    char node_name[LIMIT_MEMBER_NAME_BYTES + 1]; /* the node's name at the time of the run */
    char command[LIMIT_LABEL_COMMAND_BYTES + 1];
    char reason[LIMIT_REASON_BYTES + 1];
    uint32_t job;
    struct link in_job;
    struct link in_ended;
    struct chain by_id;
    struct chain by_token; /* indexed only while `node` is set */
};

/* These queries return NULL if the item does not exist. Their results are valid until the next
 * command. */

/* The first job with an id above `after`. This is fast if `after` still exists. */
const struct job *lock_table_next_job(const struct lock_table *table, uint64_t after);
const struct job *lock_table_get_job(const struct lock_table *table, uint64_t id);
/* Finds the job for `name` in a lock or ordinary directory, or for the lock itself if `name` is
 * empty. Root and a user can each have a job there; this returns the one to which a run by `uid`
 * would belong, with or without RUN_ANY_OWNER. */
const struct job *lock_table_find_job(const struct lock_table *table, uint64_t directory,
                                      struct span name, uint32_t uid, bool any_owner);
/* The first run of a job with an id above `after`. */
const struct run *lock_table_next_run(const struct lock_table *table, const struct job *job,
                                      uint64_t after);
/* Returns the run of a job that precedes `run`, or the job's last run if `run` is NULL. */
const struct run *lock_table_previous_run(const struct lock_table *table, const struct job *job,
                                          const struct run *run);

/* Returns the other job with the same path, or NULL. A path can have two jobs, one owned by root
 * and one by an ordinary user. */
const struct job *lock_table_job_namesake(const struct lock_table *table, const struct job *job);
/* Whether this is root's job, has run in only one period, and has the same path as a user's job.
 * Root may then have just tried out the user's command line (see lock_table_job_is_trial()). */
bool lock_table_job_may_be_trial(const struct lock_table *table, const struct job *job);
/* Whether the job's latest run was under a lock that a group shares, and that lock still exists. */
bool lock_table_job_is_of_group(const struct lock_table *table, const struct job *job);

/* These return, for the period of the job's latest attempt, whether a run has succeeded, whether a
 * user other than root and the job's owner has made an attempt, and the number of attempts. */
bool job_is_done(const struct job *job);
bool job_is_by_others(const struct job *job);
uint64_t job_attempts(const struct job *job);

/* The state of the job's latest period, from which `lockfs run` decides whether to wait, pause or
 * give up. */
struct job_progress {
    uint64_t attempts; /* not counting manual runs */
    bool is_broken;
    /* The successful attempt, or else the latest one. NULL if that run is no longer stored. */
    const struct run *run;
};

struct job_progress lock_table_job_progress(const struct lock_table *table, const struct job *job);

/* Whether the period that contains `at_s` was recorded as done before it began, because of a wrong
 * clock. */
bool job_was_done_early(const struct job *job, int64_t at_s);

bool run_has_succeeded(const struct run *run);
/* Returns the name of a run's outcome, as `.lockfs/jobs` shows it. */
const char *run_end_name(enum run_end end);

#endif

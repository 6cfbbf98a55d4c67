/*
 * Jobs in the lock table (rule C25). A *job* has the path of a lock or of a file, and is kept apart
 * from that name, which may be removed and made again. A *run* is one execution under a claim. An
 * *attempt* is a run that was due in a period.
 *
 * The table knows no calendar and no time zone: each BEGIN_RUN brings the bounds of its period. A
 * period is *done* if a run that was due within these bounds has succeeded.
 */
#ifndef FS_STATE_JOBS_JOBS_H
#define FS_STATE_JOBS_JOBS_H

#include "fs/base/memory.h"
#include "fs/state/lock_table.h"
#include "fs/state/payer.h"

/* The attempts that were made with the same bounds. Times are Unix seconds. */
struct job_tally {
    int64_t begin_s;
    int64_t end_s;
    int64_t first_due_s;
    int64_t last_due_s;
    int64_t success_due_s; /* if it is done */
    uint32_t attempts;     /* TALLY_MERGED: it stands for several old periods */
    bool is_done;
    bool by_others; /* a user other than root and the job's owner made an attempt */
    bool is_early;  /* after its last attempt, the cluster's date was before its beginning */
};

#define TALLY_MERGED UINT32_MAX

struct job {
    uint64_t id; /* increases in the order in which jobs were made */
    /* The lock of the last run, whose permissions decide who sees the job. It may be gone. */
    uint64_t lock;
    uint64_t learner; /* the only node that has run it, if that is a learner; else 0 */
    uint32_t uid;
    struct payer payer;
    bool is_shared; /* its owner's latest run accepted other users */
    int64_t first_ms;
    int64_t last_success_ms; /* when that run ended; 0: there was none */
    uint64_t runs;           /* these two count since `first_ms` */
    uint64_t failures;
    /* Periods before this time are unknown: an earlier job with this path may have been dropped for
     * room. */
    int64_t known_from_s;
    /* Of the latest attempt; 0 and empty if there was none. */
    int64_t period_begin_s;
    int64_t period_end_s;
    char period[LIMIT_EXPRESSION_BYTES + 1]; /* its name, or the expression of a crontab */
    uint32_t longest_gap_s; /* between two due times of a crontab; 0: none is known */
    char zone[LIMIT_TIME_ZONE_BYTES + 1];
    uint32_t attempts_max; /* 0: it is not known */
    uint32_t retry_pause_s;
    /* When the latest pause by manual claims began and ended (job_health.h); 0: there was none. */
    int64_t paused_ms;
    int64_t resumed_ms;
    uint32_t tallies_count;
    struct job_tally tallies[LIMIT_JOB_PERIODS]; /* the one with the latest attempt last */
    struct list kept_runs;                       /* oldest first */
    struct list ended_runs; /* those of `kept_runs` that have ended, in the same order */
    uint32_t kept_count;
    struct link in_order;
    struct chain by_id;
    struct chain by_path;
    uint32_t path_len;
    char path[LIMIT_JOB_PATH_BYTES]; /* from the mount point on, with a slash before each name */
};

struct run {
    uint64_t id; /* increases in the order in which runs began */
    uint64_t token;
    uint64_t node; /* the session that may still report its end; 0: none */
    uint64_t incarnation;
    uint64_t begin_seq; /* of its BEGIN_RUN, by which that session names it */
    uint32_t uid;
    struct payer payer;
    int64_t due_s;
    int64_t period_begin_s; /* both are 0 if it is no attempt */
    int64_t period_end_s;
    int64_t start_ms;
    int64_t stop_ms;
    enum run_end end;
    uint8_t code; /* the exit status, or the signal */
    bool is_overtime;
    bool is_by_hand;                             /* see LOCKFS_RUN_BY_HAND */
    bool is_broken;                              /* its claim was revoked while it was under way */
    uint32_t identity;                           /* see LOCKFS_RUN_IDENTITY_SHIFT */
    char node_name[LIMIT_MEMBER_NAME_BYTES + 1]; /* as it was then */
    char command[LIMIT_LABEL_COMMAND_BYTES + 1];
    char reason[LIMIT_REASON_BYTES + 1];
    uint32_t job;
    struct link in_job;
    struct link in_ended;
    struct chain by_id;
    struct chain by_token; /* while it has a `node` */
};

/* These return NULL if there is no such thing. Their results are valid until the next command. */

/* The first job with an id above `after`. This is fast if `after` still exists. */
const struct job *lock_table_next_job(const struct lock_table *table, uint64_t after);
const struct job *lock_table_get_job(const struct lock_table *table, uint64_t id);
/* The job of a name in a lock, or in an ordinary directory. An empty name is the lock itself. It is
 * the one for which the runs of `uid` count, with or without RUN_ANY_OWNER. */
const struct job *lock_table_find_job(const struct lock_table *table, uint64_t directory,
                                      struct span name, uint32_t uid, bool any_owner);
/* The first run of a job with an id above `after`. */
const struct run *lock_table_next_run(const struct lock_table *table, const struct job *job,
                                      uint64_t after);
/* The run of a job before `run`; its last one if that is NULL. */
const struct run *lock_table_previous_run(const struct lock_table *table, const struct job *job,
                                          const struct run *run);

/* Whether root has run the job in one period only, and a user has a job with its path. Root has
 * then presumably tried the user's command line, and no further run is expected. */
bool lock_table_job_is_trial(const struct lock_table *table, const struct job *job);
/* Whether its latest run was under a lock that a group shares, and that still exists. */
bool lock_table_job_is_of_group(const struct lock_table *table, const struct job *job);
/* Whether this is a user's job, and root has one with its path that is no trial. */
bool lock_table_job_is_beside_roots(const struct lock_table *table, const struct job *job);

/* These describe the period of the job's latest attempt. */
bool job_is_done(const struct job *job);
bool job_is_by_others(const struct job *job);
uint64_t job_attempts(const struct job *job);

/* What the tool must know of the period of the job's latest attempt to wait, pause or give up. */
struct job_progress {
    uint64_t attempts; /* without the runs by hand */
    bool is_broken;
    /* The attempt that has succeeded, or else the latest one. NULL: it is no longer kept. */
    const struct run *run;
};

struct job_progress lock_table_job_progress(const struct lock_table *table, const struct job *job);

/* Whether a wrong clock has used up the period around this time before it began. */
bool job_was_done_early(const struct job *job, int64_t at_s);

bool run_has_succeeded(const struct run *run);
/* The name of an end, as `.lockfs/jobs` shows it. */
const char *run_end_name(enum run_end end);

#endif

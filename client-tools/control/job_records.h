/* Parses the jobs and their runs from `.lockfs/jobs`, and computes the outcome of each period. */
#ifndef JOB_RECORDS_H
#define JOB_RECORDS_H

#include "client-tools/base/period.h"
#include "record_lines.h"

struct job {
    struct fields line;
    const char *path;    /* "/?" collects runs whose job is unknown because of a damaged line */
    struct fields *runs; /* oldest first */
    size_t runs_count;
    size_t running;
    bool is_damaged; /* one of the job's lines is damaged, so runs may be missing */
};

struct jobs {
    struct job *jobs; /* sorted by path */
    size_t count;
    struct record_lines lines;
};

/* Parses `text` in place; the result points into it. The jobs at `path` and `other_path` keep all
 * their runs, and the others only their last one. If `path` is NULL, all jobs keep all runs.
 * Returns false if out of memory. The caller must call jobs_free() in either case. */
bool jobs_parse(char *text, const char *path, const char *other_path, struct jobs *ret_jobs);
void jobs_free(struct jobs *jobs);
const struct job *jobs_find(const struct jobs *jobs, const char *path);
/* Whether the job is only a trial: root has tried out a command that another user normally runs. A
 * trial is not expected to run again. */
bool job_is_trial(const struct job *job);

enum job_state {
    JOB_OK,
    JOB_PAUSED,  /* a manual lock (`lockfs lock`) keeps the job from running */
    JOB_OVERDUE, /* the deadline reported by the daemon has passed */
    JOB_FAILED,  /* the job has no period, and its last run failed */
};

enum job_state job_state_at(const struct job *job, int64_t now_ms);
/* Whether the job is overdue or has failed. */
bool job_is_failing(const struct job *job, int64_t now_ms);

/* The outcome of one period, or of one run. */
enum mark {
    MARK_SUCCESS,
    MARK_LATER_SUCCESS,
    MARK_FAILURE,
    MARK_RUNNING,
    MARK_GAP,
    MARK_NOT_YET, /* the present period, in which nothing has run so far */
    MARK_UNKNOWN, /* no run was found, but the record is damaged */
    MARK_COUNT,
};

enum { STRIP_MAX = 120 };

/* A job's timeline: one mark for each of its latest periods, oldest first. A job without periods
 * has one mark per run. */
struct strip {
    bool has_periods;
    int64_t next_due; /* the Unix time of the next scheduled run; 0 without a crontab expression */
    size_t count;
    struct strip_cell {
        int64_t begin, end; /* Unix seconds; without periods, both are the start of the run */
        enum mark mark;
    } cells[STRIP_MAX];
};

/* Builds the timeline of a job, with periods in this process's time zone. If `period` is NULL, each
 * run gets a mark. */
void job_strip(const struct job *job, const struct period *period, int64_t now_ms,
               struct strip *ret_strip);

#endif

/*
 * The per-job metrics, for the jobs that `lockfs run` records. There can be too many for one
 * buffer, so they are rendered line by line.
 */
#include <assert.h>

#include "control.h"
#include "fs/state/jobs/job_health.h"

enum family {
    LAST_START,
    LAST_SUCCESS,
    LAST_DURATION,
    RUNNING,
    RUNS,
    FAILURES,
    PERIOD,
    DEADLINE,
    PAUSED,
    FAMILIES
};

static const struct {
    const char *type;
    const char *name;
    const char *help;
} families[FAMILIES] = {
    [LAST_START] = {"gauge", "lockfs_job_last_start_time_seconds",
                    "When the last run began, Unix time. A path that not everybody may see is "
                    "given as # and the id that .lockfs/jobs shows."},
    [LAST_SUCCESS] = {"gauge", "lockfs_job_last_success_time_seconds",
                      "When the last successful run ended, Unix time; 0: never."},
    [LAST_DURATION] = {"gauge", "lockfs_job_last_duration_seconds",
                       "Duration of the last finished run."},
    [RUNNING] = {"gauge", "lockfs_job_running", "1: a run is in progress."},
    [RUNS] = {"counter", "lockfs_job_runs_total", "Runs that began, in the whole cluster."},
    [FAILURES] = {"counter", "lockfs_job_failures_total", "Runs that failed."},
    [PERIOD] = {"gauge", "lockfs_job_period_seconds",
                "The longest period of --once-per; a day counts as 24 hours."},
    [DEADLINE] = {"gauge", "lockfs_job_deadline_time_seconds",
                  "Unix time at which the job becomes overdue. A paused job has none."},
    [PAUSED] = {"gauge", "lockfs_job_paused", "1: the job's lock is held manually."},
};

static_assert((int)FAMILIES == (int)NODE_METRICS_OF_JOB, "the buffer has room for each family");

static const struct run *last_ended_run(const struct lock_table *table, const struct job *job)
{
    const struct run *run = lock_table_previous_run(table, job, NULL);
    while (run && run->end == RUN_IN_PROGRESS)
        run = lock_table_previous_run(table, job, run);
    return run;
}

/* Gets a job's value in a metric family, multiplied by 1000. Returns false if the job has no such
 * value. */
static bool find_value(const struct requests *requests, const struct job *job, enum family family,
                       uint64_t *ret_value)
{
    const struct lock_table *table = requests->table;
    const int64_t now_s = requests->step->wall_ms / 1000;
    const struct run *run;
    switch (family) {
    case LAST_START:
        run = lock_table_previous_run(table, job, NULL);
        *ret_value = (uint64_t)(run ? run->start_ms : job->first_ms);
        return true;
    case LAST_SUCCESS:
        *ret_value = (uint64_t)job->last_success_ms;
        return true;
    case LAST_DURATION:
        run = last_ended_run(table, job);
        *ret_value =
            run && run->stop_ms > run->start_ms ? (uint64_t)(run->stop_ms - run->start_ms) : 0;
        return run != NULL;
    case RUNNING:
        run = lock_table_previous_run(table, job, NULL);
        while (run && (run->end != RUN_IN_PROGRESS || control__run_is_expired(requests, run)))
            run = lock_table_previous_run(table, job, run);
        *ret_value = run ? 1000 : 0;
        return true;
    case RUNS:
    case FAILURES:
        *ret_value = (family == RUNS ? job->runs : job->failures) * 1000;
        return true;
    case DEADLINE:
        *ret_value = (uint64_t)lock_table_job_health(table, job, now_s).deadline_s * 1000;
        return *ret_value != 0;
    case PAUSED:
        *ret_value = lock_table_job_health(table, job, now_s).is_paused ? 1000 : 0;
        return true;
    default:
        *ret_value = (uint64_t)job_longest_period_s(job) * 1000;
        return job->period_end_s != 0;
    }
}

static bool is_trial(const struct requests *requests, const struct job *job)
{
    return lock_table_job_is_trial(requests->table, job, requests->step->wall_ms / 1000);
}

/* Adds the label "path". Everybody can read the metrics, so it shows only paths that every user may
 * see. The job's id is added to distinguish jobs whose paths are hidden or truncated, and a user's
 * job from root's job with the same path. */
static void add_path(const struct requests *requests, const struct job *job, struct text *labels)
{
    static const struct node_request any_user = {.uid = UINT32_MAX, .gid = UINT32_MAX};
    const struct span path = {job->path, job->path_len};
    const bool is_public = control__may_see(requests, &any_user, job->uid, job->lock);
    const struct job *roots = job->uid ? lock_table_job_namesake(requests->table, job) : NULL;
    text_string(labels, "path=\"");
    if (!is_public || !control__add_label_value(labels, path, LIMIT_METRICS_PATH_BYTES)) {
        text_string(labels, is_public ? "\\\\...#" : "#");
        text_number(labels, job->id);
    } else if (roots && !is_trial(requests, roots)) {
        text_string(labels, "#");
        text_number(labels, job->id);
    }
    text_string(labels, "\"");
}

bool control__next_job_metric(const struct requests *requests, struct job_metrics_cursor *cursor,
                              struct text *line)
{
    while (cursor->family < FAMILIES) {
        const struct job *job = cursor->jobs < LIMIT_METRICS_JOBS
                                    ? lock_table_next_job(requests->table, cursor->job)
                                    : NULL;
        if (!job) {
            *cursor = (struct job_metrics_cursor){.family = cursor->family + 1};
            continue;
        }
        cursor->job = job->id;
        cursor->jobs++;
        uint64_t value;
        if (is_trial(requests, job) ||
            !find_value(requests, job, (enum family)cursor->family, &value))
            continue;
        char buffer[NODE_METRICS_LINE_BYTES] = "";
        add_path(requests, job, &(struct text){.data = buffer, .size = sizeof buffer - 1});
        control__begin_sample(line, families[cursor->family].type, families[cursor->family].name,
                              cursor->has_help ? NULL : families[cursor->family].help, buffer);
        text_seconds(line, value);
        text_string(line, "\n");
        cursor->has_help = true;
        return true;
    }
    return false;
}

/*
 * Parses `.lockfs/jobs`, and builds each job's timeline ("strip"), which has one mark for the
 * outcome of each period.
 */
#include "job_records.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "client-tools/base/display.h"
#include "fs/io/os/array.h"

static const char unknown_path[] = "/?";

static bool add_job(struct jobs *jobs, const struct fields *line)
{
    struct job *more = array_grow(jobs->jobs, jobs->count, sizeof *more);

    if (more == NULL)
        return false;
    jobs->jobs = more;
    more[jobs->count++] =
        (struct job){.line = *line, .path = fields_text(line, "path", unknown_path)};
    return true;
}

static bool add_run(struct job *job, const struct fields *run, bool keeps_all)
{
    if (!keeps_all)
        job->runs_count = 0;
    struct fields *more = array_grow(job->runs, job->runs_count, sizeof *more);
    if (more == NULL)
        return false;
    job->runs = more;
    more[job->runs_count++] = *run;
    job->running += fields_has(run, "end", "running");
    return true;
}

bool job_is_trial(const struct job *job)
{
    return fields_has(&job->line, "trial", "1");
}

/* Returns the sort key for jobs with the same path, which root and a user may both have. The
 * caller's own job comes first, and root's trial run (see job_is_trial()) comes last. */
static int rank_of(const struct job *job)
{
    return job_is_trial(job) ? 2 : record_number(&job->line, "uid", -1) != geteuid();
}

static int compare_jobs(const void *a, const void *b)
{
    const int order = strcmp(((const struct job *)a)->path, ((const struct job *)b)->path);

    return order != 0 ? order : rank_of(a) - rank_of(b);
}

bool jobs_parse(char *text, const char *path, const char *other_path, struct jobs *ret_jobs)
{
    static const struct record_kind kinds[] = {
        {"job", {"path"}}, {"run", {"start", "end"}}, {.name = NULL}};
    static const struct fields no_line = {.count = 0};
    struct record_lines *lines = &ret_jobs->lines;
    struct fields fields;

    *ret_jobs = (struct jobs){.lines = {.rest = text, .kinds = kinds}};
    for (;;) {
        const size_t damaged = lines->damaged;
        const size_t damaged_others = lines->damaged_others;
        const bool has_line = record_lines_next(lines, &fields);
        if (lines->damaged > damaged && ret_jobs->count > 0)
            ret_jobs->jobs[ret_jobs->count - 1].is_damaged = true;
        if (!has_line)
            break;
        const bool is_job = fields_has(&fields, "kind", "job");
        /* A run belongs to the last job line before it. If there is none, or a damaged line may
         * have been a job line, collect the run under a placeholder job with an unknown path. */
        const bool is_orphan = ret_jobs->count == 0 || lines->damaged_others > damaged_others;
        if ((is_job || is_orphan) && !add_job(ret_jobs, is_job ? &fields : &no_line))
            return false;
        struct job *job = &ret_jobs->jobs[ret_jobs->count - 1];
        const bool keeps_all =
            path == NULL || strcmp(job->path, path) == 0 || strcmp(job->path, other_path) == 0;
        if (!is_job && !add_run(job, &fields, keeps_all))
            return false;
    }
    if (ret_jobs->count > 0)
        qsort(ret_jobs->jobs, ret_jobs->count, sizeof *ret_jobs->jobs, compare_jobs);
    return true;
}

void jobs_free(struct jobs *jobs)
{
    for (size_t i = 0; i < jobs->count; i++)
        free(jobs->jobs[i].runs);
    free(jobs->jobs);
}

const struct job *jobs_find(const struct jobs *jobs, const char *path)
{
    for (size_t i = 0; i < jobs->count; i++) {
        if (strcmp(jobs->jobs[i].path, path) == 0)
            return &jobs->jobs[i];
    }
    return NULL;
}

static enum mark mark_of(const struct fields *run)
{
    if (fields_has(run, "end", "running"))
        return MARK_RUNNING;
    return run_is_ok(run) ? MARK_SUCCESS : MARK_FAILURE;
}

enum job_state job_state_at(const struct job *job, int64_t now_ms)
{
    uint64_t deadline;

    if (fields_has(&job->line, "paused", "1"))
        return JOB_PAUSED;
    if (fields_number(&job->line, "deadline", &deadline))
        return (uint64_t)now_ms / 1000 >= deadline ? JOB_OVERDUE : JOB_OK;
    return job->runs_count > 0 && mark_of(&job->runs[job->runs_count - 1]) == MARK_FAILURE
               ? JOB_FAILED
               : JOB_OK;
}

bool job_is_failing(const struct job *job, int64_t now_ms)
{
    const enum job_state state = job_state_at(job, now_ms);

    return state == JOB_OVERDUE || state == JOB_FAILED;
}

static enum mark mark_of_period(const struct job *job, int64_t begin)
{
    enum mark mark = MARK_GAP;

    for (size_t i = 0; i < job->runs_count; i++) {
        if (record_number(&job->runs[i], "period_begin", -1) != begin)
            continue;
        const enum mark own = mark_of(&job->runs[i]);
        if (own == MARK_SUCCESS)
            return mark == MARK_GAP ? MARK_SUCCESS : MARK_LATER_SUCCESS;
        mark = own;
    }
    return mark;
}

/* Finds where the oldest and the newest period with an attempt begin. Attempts from before a change
 * of the period or the zone do not count. Returns false if there are none. */
static bool find_range(const struct job *job, const struct period *period, int64_t *ret_oldest,
                       int64_t *ret_newest)
{
    *ret_oldest = INT64_MAX;
    *ret_newest = -1;
    for (size_t i = job->runs_count; i-- > 0;) {
        const int64_t begin = record_number(&job->runs[i], "period_begin", 0);
        const int64_t end = record_number(&job->runs[i], "period_end", 0);
        if (end == 0)
            continue;
        const struct interval counted = period_around(period, (time_t)begin);
        if (counted.begin != begin || counted.end != end)
            break;
        *ret_oldest = begin < *ret_oldest ? begin : *ret_oldest;
        *ret_newest = begin > *ret_newest ? begin : *ret_newest;
    }
    return *ret_newest >= 0;
}

void job_strip(const struct job *job, const struct period *period, int64_t now_ms,
               struct strip *ret_strip)
{
    struct strip_cell *const end = ret_strip->cells + STRIP_MAX;
    struct strip_cell *cell = end;
    int64_t oldest;
    int64_t newest;

    ret_strip->has_periods = period != NULL && find_range(job, period, &oldest, &newest);
    ret_strip->next_due = 0;
    if (ret_strip->has_periods) {
        /* The timeline normally ends now. It is extended to a run that started a little early, but
         * not to one far in the future, which would push out all real periods. */
        int64_t at = now_ms / 1000;
        const struct interval present = period_around(period, (time_t)at);
        /* If a job with a crontab expression is overdue, the current period also counts as
         * missed. */
        const bool is_missed =
            period_has_expression(period) && job_state_at(job, now_ms) == JOB_OVERDUE;
        ret_strip->next_due = period_has_expression(period) ? present.end : 0;
        if (newest > at &&
            (oldest > at || (newest - at) / (present.end - present.begin) < STRIP_MAX / 2))
            at = newest;
        /* If old runs were dropped from the record, skip the oldest period, which may be
         * incomplete. */
        if (record_number(&job->line, "runs", 0) > (int64_t)job->runs_count && !job->is_damaged &&
            oldest < newest)
            oldest = period_around(period, (time_t)oldest).end;
        for (; at >= oldest && cell > ret_strip->cells; at = cell->begin - 1) {
            const struct interval around = period_around(period, (time_t)at);
            enum mark mark = mark_of_period(job, around.begin);
            if (mark == MARK_GAP && (job->is_damaged || (cell == end && !is_missed)))
                mark = job->is_damaged ? MARK_UNKNOWN : MARK_NOT_YET;
            *--cell = (struct strip_cell){around.begin, around.end, mark};
        }
    } else {
        for (size_t i = job->runs_count; i-- > 0 && cell > ret_strip->cells;) {
            const int64_t start = record_number(&job->runs[i], "start", 0) / 1000;
            *--cell = (struct strip_cell){start, start, mark_of(&job->runs[i])};
        }
    }
    ret_strip->count = (size_t)(end - cell);
    memmove(ret_strip->cells, cell, ret_strip->count * sizeof *cell);
}

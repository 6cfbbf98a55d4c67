/*
 * Serves `.lockfs/jobs`, which has one line of JSON for each job that `lockfs run` has recorded,
 * followed by one for each of its runs.
 */
#include <errno.h>
#include <string.h>

#include "control.h"
#include "fs/state/jobs/job_health.h"

static void add_period(struct json *json, int64_t begin_s, int64_t end_s)
{
    if (!end_s)
        return;
    json_number(json, "period_begin", (uint64_t)begin_s);
    json_number(json, "period_end", (uint64_t)end_s);
}

/* Returns the command of the job's last successful attempt, or "" if there is none or the command
 * is not plain text. The latter can happen because a run without a label records its process name
 * as the command, and a process name may contain any bytes. */
static const char *done_by(const struct lock_table *table, const struct job *job)
{
    const struct run *run = lock_table_previous_run(table, job, NULL);
    while (run && !(run->period_end_s && run_has_succeeded(run)))
        run = lock_table_previous_run(table, job, run);
    return run && text_is_plain((struct span){run->command, strlen(run->command)}) ? run->command
                                                                                   : "";
}

static void add_job(const struct requests *requests, const struct job *job, struct json *json)
{
    json_name(json, "path", (struct span){job->path, job->path_len});
    json_number(json, "uid", job->uid);
    json_word(json, "period", job->period);
    json_word(json, "zone", job->zone);
    add_period(json, job->period_begin_s, job->period_end_s);
    if (job->period_end_s)
        json_number(json, "attempts", job_attempts(job));
    if (job_is_done(job)) {
        json_number(json, "done", 1);
        json_word(json, "done_by", done_by(requests->table, job));
    }
    json_positive(json, "done_early", job_was_done_early(job, requests->step->wall_ms / 1000));
    json_positive(json, "by_others", job_is_by_others(job));
    json_positive(json, "trial",
                  lock_table_job_is_trial(requests->table, job, requests->step->wall_ms / 1000));
    const struct job_health health =
        lock_table_job_health(requests->table, job, requests->step->wall_ms / 1000);
    json_positive(json, "paused", health.is_paused);
    json_positive(json, "deadline", health.deadline_s);
    json_number(json, "first", (uint64_t)job->first_ms);
    json_positive(json, "last_success", job->last_success_ms);
    json_number(json, "runs", job->runs);
    json_number(json, "failures", job->failures);
    json_number(json, "id", job->id);
}

/* A run's "identity" is a hash of its command's arguments, and could be used to guess those
 * arguments. Unless the job is shared or belongs to a group, the hash is therefore shown only to
 * root, the job's owner and the user of the run. */
void control__add_job_progress(const struct requests *requests, const struct node_request *request,
                               const struct job *job, struct text *line)
{
    const struct job_progress progress = lock_table_job_progress(requests->table, job);
    const struct run *run = progress.run;
    const bool is_of_group = request->uid && lock_table_job_is_of_group(requests->table, job);
    struct json json = control__begin_json(line, "job");
    add_job(requests, job, &json);
    json_positive(&json, "of_group", is_of_group);
    json_number(&json, "attempts_used", progress.attempts);
    json_positive(&json, "broken", progress.is_broken);
    json_positive(&json, "running", run && run->end == RUN_IN_PROGRESS);
    if (run && run->end != RUN_IN_PROGRESS)
        json_number(&json, "last_stop", (uint64_t)run->stop_ms);
    if (run && run->identity &&
        (!request->uid || request->uid == job->uid || request->uid == run->uid || job->is_shared ||
         is_of_group))
        json_number(&json, "identity", run->identity);
    control__end_json(&json, line);
}

bool control__run_is_expired(const struct requests *requests, const struct run *run)
{
    struct claim_view claim;
    return run->end == RUN_IN_PROGRESS &&
           lock_table_find_token(requests->table, run->token, &claim) && claim.is_expired;
}

static void add_run(const struct requests *requests, const struct run *run, struct text *line)
{
    struct json json = control__begin_json(line, "run");
    json_number(&json, "token", run->token);
    json_word(&json, "node", run->node_name);
    json_number(&json, "uid", run->uid);
    json_number(&json, "due", (uint64_t)run->due_s);
    add_period(&json, run->period_begin_s, run->period_end_s);
    json_number(&json, "start", (uint64_t)run->start_ms);
    if (run->end != RUN_IN_PROGRESS)
        json_number(&json, "stop", (uint64_t)run->stop_ms);
    json_word(&json, "end",
              control__run_is_expired(requests, run) ? "expired" : run_end_name(run->end));
    if (run->end == RUN_EXITED || run->end == RUN_SIGNALLED)
        json_number(&json, "code", run->code);
    json_positive(&json, "overtime", run->is_overtime);
    json_word(&json, "command", run->command);
    json_word(&json, "reason", run->reason);
    control__end_json(&json, line);
}

bool control__next_of_jobs(const struct rendering *file, struct text *line)
{
    const struct requests *requests = file->requests;
    struct reader *reader = file->reader;
    const struct job *job = lock_table_get_job(requests->table, reader->key);
    const struct run *run = job && control__may_see(requests, file->request, job->uid, job->lock)
                                ? lock_table_next_run(requests->table, job, reader->run)
                                : NULL;
    if (run) {
        reader->run = run->id;
        add_run(requests, run, line);
        return true;
    }
    do {
        if (!(job = lock_table_next_job(requests->table, reader->key)))
            return false;
        reader->key = job->id;
    } while (!control__may_see(requests, file->request, job->uid, job->lock));
    reader->run = 0;
    struct json json = control__begin_json(line, "job");
    add_job(requests, job, &json);
    control__end_json(&json, line);
    return true;
}

int control__write_jobs(struct requests *requests, const struct node_request *request,
                        const struct handle *handle)
{
    (void)handle;
    static const char verb[] = "forget /";
    const size_t len = sizeof verb - 2; /* the slash belongs to the path */
    const struct span line = text_trim(request->write.data);
    char buffer[LIMIT_JOB_PATH_BYTES];
    struct text path = {.data = buffer, .size = sizeof buffer};
    if (line.len <= len || memcmp(line.data, verb, len + 1) != 0 ||
        !text_parse_field((struct span){line.data + len, line.len - len}, &path) ||
        memchr(path.data, '\0', path.len))
        return -EINVAL;
    struct command command = {.type = COMMAND_FORGET_JOB,
                              .forget.path = {buffer, path.len},
                              .uid = request->uid,
                              .process = request->process};
    return inflight__submit(requests, request, &command, 0, false);
}

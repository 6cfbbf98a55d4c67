/* lockfs jobs: shows when and where each job ran, and how it ended. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "client-tools/base/time_zone.h"
#include "client-tools/control/cluster_time.h"
#include "client-tools/control/mount_path.h"
#include "client-tools/control/rows.h"
#include "client-tools/subcommands.h"
#include "job_report.h"

struct options {
    const char *mount;
    bool forgets;
    bool as_json;
    bool for_web;
};

static const struct option_row option_rows[] = {
    {"json", 0, NULL, "print JSON: an array of jobs, or an object for NAME",
     SETS_FLAG(struct options, as_json)},
    {"forget", 0, NULL, "delete the record of NAME, so that it can run again in this period",
     SETS_FLAG(struct options, forgets)},
    {"for-web", 0, NULL, NULL, SETS_FLAG(struct options, for_web)},
    {MOUNT_OPTION, SETS_STRING(struct options, mount)},
    {0},
};

const struct syntax jobs_syntax = {
    .usage = "Usage: lockfs jobs [--json] [--mount DIR] [NAME]\n"
             "       lockfs jobs --forget NAME\n"
             "Show the last run of each job in the cluster. A job is a command that is started\n"
             "by 'lockfs run' with --once-per or --record. With NAME (a path, or a name from\n"
             "the list), show that job's recent runs and a mark for each period, in the job's\n"
             "time zone.\n",
    .options = option_rows,
    .notes = "The column END shows running, ok, exit N, signal NAME, timed out (--max-time),\n"
             "lock lost, node lost, killed ('lockfs run' itself was killed), or expired (its\n"
             "node is down, but the run may still resume). A job is OVERDUE if a due run has\n"
             "not succeeded, and paused while a manual lock holds its lock.\n"
             "\n"
             "Example: lockfs jobs /locks/nightly.lock\n"
             "\n"
             "Exit status: 0 shown, 1 a job is overdue or has failed, 64 usage error,\n"
             "65 damaged record, 66 no such job, 69 lockfs unavailable or no quorum (the\n"
             "output may be out of date), 75 cannot forget a running job, 77 permission\n"
             "denied.\n",
    .argument = "job",
    .argument_is_optional = true,
};

static int no_such_job(const struct mount_path *where)
{
    return print_fatal(EXIT_NO_LOCK,
                       "%s%s: no such job is recorded; 'lockfs jobs' lists those that you may see",
                       where->mount, where->path);
}

static int forget(const struct mount_path *where)
{
    const struct control_path file = control_file_path(where->mount, "jobs");
    char request[4 * PATH_MAX + sizeof "forget \n"] = "";
    struct text text = {.data = request, .size = sizeof request - 1};

    text_string(&text, "forget ");
    text_field(&text, (struct span){where->path, strlen(where->path)});
    text_string(&text, "\n");
    if (access(file.text, F_OK) != 0)
        return record_file_fail(where->mount, "jobs", -errno);
    const int error = -write_file(file.text, request);
    if (error == 0)
        return 0;
    if (error == ENOENT || error == ENODATA)
        return no_such_job(where);
    const char *why = explain_change(error);
    if (error == EBUSY)
        why = "cannot forget a job while it is running; wait, or end the run with 'lockfs break'";
    else if (error == EACCES || (error == EPERM && geteuid() != 0))
        why = "permission denied: only the owner of the job or root may forget it";
    return print_fatal(exit_code_of(error), "%s%s: %s", where->mount, where->path, why);
}

static void show_all(const struct jobs *jobs, int64_t now, bool as_json)
{
    struct json json = json_to_stdout();

    if (as_json) {
        json_open(&json, NULL, '[');
        for (size_t i = 0; i < jobs->count; i++)
            job_print_json(&json, &jobs->jobs[i], NULL, now);
        json_close(&json, ']');
    } else if (jobs->count > 0) {
        jobs_print(stdout, jobs, now);
    } else if (jobs->lines.damaged == 0) {
        printf("No job%s is recorded yet. To record one, start it in one of these ways:\n"
               "  lockfs run --once-per day LOCK -- COMMAND\n"
               "  lockfs run --record LOCK -- COMMAND\n",
               geteuid() == 0 ? "" : " that you may see");
    }
}

/* Builds the job's timeline. As a side effect, this process switches to the job's time zone. */
static void make_strip(const struct job *job, int64_t now, struct strip *ret_strip)
{
    const char *time_zone = fields_text(&job->line, "zone", NULL);
    struct period period;
    bool has_period = period_parse(fields_text(&job->line, "period", ""), &period);

    if (time_zone != NULL && !time_zone_use(time_zone)) {
        print_message("this machine does not know the time zone of the job; install tzdata");
        has_period = false;
    }
    job_strip(job, has_period ? &period : NULL, now, ret_strip);
}

static void show_for_web(const struct jobs *jobs, int64_t now)
{
    struct json json = json_to_stdout();
    struct strip strip = {.count = 0};

    json.indents = false;
    json_open(&json, NULL, '[');
    for (size_t i = 0; i < jobs->count; i++) {
        make_strip(&jobs->jobs[i], now, &strip);
        job_print_brief_json(&json, &jobs->jobs[i], &strip, now);
    }
    json_close(&json, ']');
}

static void show_one(const struct job *job, int64_t now, bool as_json)
{
    struct json json = json_to_stdout();
    struct strip strip = {.count = 0};

    make_strip(job, now, &strip);
    if (as_json)
        job_print_json(&json, job, &strip, now);
    else
        job_print(stdout, job, &strip, now);
}

/* Returns the exit code for all jobs or, unless `shown` is NULL, for those with its path. Root and
 * a user may each have a job there, and the one that is shown must not hide a failure of the other.
 */
static int verdict_of(const struct jobs *jobs, const struct job *shown, int64_t now)
{
    int verdict = 0;

    for (size_t i = 0; i < jobs->count; i++) {
        const struct job *job = &jobs->jobs[i];
        if (!job_is_failing(job, now) || (shown != NULL && strcmp(job->path, shown->path) != 0))
            continue;
        verdict = EXIT_JOB_FAILED;
        if (shown != NULL && job != shown)
            print_message(
                "%s also has a job of this name, which is overdue or has failed; see 'lockfs jobs'",
                user_name((uid_t)record_number(&job->line, "uid", 0)));
    }
    return verdict;
}

static int show(const struct mount_path *where, const struct options *options)
{
    const bool is_named = strcmp(where->path, "/") != 0;
    struct jobs jobs;
    char *text;
    const int error = control_file_read(where->mount, "jobs", &text);
    const int64_t now = clock_wall_ms() - cluster_time_ahead_ms(where->mount);
    int code = 0;
    int verdict = 0;

    have_answers();
    if (error != 0)
        return record_file_fail(where->mount, "jobs", error);
    if (!jobs_parse(text, options->for_web ? NULL : where->path, where->listed, &jobs)) {
        code = record_file_fail(where->mount, "jobs", -ENOMEM);
    } else if (options->for_web) {
        show_for_web(&jobs, now);
    } else if (!is_named) {
        show_all(&jobs, now, options->as_json);
        verdict = verdict_of(&jobs, NULL, now);
    } else {
        const struct job *job = jobs_find(&jobs, where->path);
        if (job != NULL || (job = jobs_find(&jobs, where->listed)) != NULL) {
            show_one(job, now, options->as_json);
            verdict = verdict_of(&jobs, job, now);
        } else {
            code = no_such_job(where);
        }
    }
    code = code != 0 ? code : finish_output();
    /* Damaged or stale data take precedence in the exit code, since they may explain a missing
     * job. */
    const int flaw = record_lines_print(&jobs.lines, "jobs");
    jobs_free(&jobs);
    free(text);
    code = code != 0 ? code : verdict;
    return flaw != 0 ? flaw : code;
}

int jobs_main(int argc, char *argv[])
{
    struct failure failure = {.code = 0};
    struct mount_path where;
    struct options options = {.mount = NULL};
    const int code = syntax_parse(&jobs_syntax, argc, argv, &options);

    if (code >= 0)
        return code;
    const char *problem = !options.forgets  ? NULL
                          : optind == argc  ? "--forget needs the name of a job"
                          : options.as_json ? "--forget cannot be combined with --json"
                                            : NULL;
    if (problem != NULL)
        return refuse_usage(argv[0], "%s", problem);
    if (mount_path_find(options.mount, argv[optind], &where, &failure) != 0)
        return failure_print(&failure);
    return options.forgets ? forget(&where) : show(&where, &options);
}

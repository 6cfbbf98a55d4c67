/*
 * Feeds this machine's clocks into the decisions of `lockfs run --once-per`, and turns the results
 * into messages, exit codes and environment variables.
 */
#include "job_start.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "client-tools/base/display.h"

#define BY_HAND_ADVICE "use 'lockfs run --by-hand' to run it anyway"

static struct moment now(void)
{
    return (struct moment){.wall_ms = clock_wall_ms(), .steady_ms = now_ms()};
}

struct job_start job_start_begin(const struct options *options)
{
    const struct schedule_request *request = &options->schedule;
    const struct once_per_rules rules = {.attempts = request->attempts,
                                         .pause_ms = request->pause_ms,
                                         .wait_ms = options->wait_ms,
                                         .retry_ms = options->retry_ms,
                                         .is_by_hand = request->is_by_hand};
    const struct period day = {.seconds = 24 * 3600};
    const time_t latest_end =
        period_latest_end(request->takes_period ? &day : &request->period, request->started);

    return (struct job_start){.state = once_per_begin(&rules, latest_end, now())};
}

bool job_start_decides(struct job_start *job, enum once_per_event event,
                       enum once_per_action action)
{
    job->decided = now();
    job->decision = once_per_decide(&job->state, event, &job->report.facts, job->decided);
    return job->decision.action == action;
}

void job_start_explain_period(const struct job_start *job, const struct options *options)
{
    if (options->schedule.is_by_hand && job->state.period.end == 0 &&
        (options->verbose || job->report.facts.period.end <= options->schedule.started))
        print_message("%s: this run counts for %s", options->lock, job->report.period_words);
    if (job->report.is_due_in_other_time_zone && job->state.period.end == 0)
        print_message("%s: '%s' is due now in this machine's time zone, but not in the job's, so "
                      "this run counts for %s. Use the same --time-zone on all nodes, and set "
                      "their clocks to that zone",
                      options->lock, options->schedule.period.expression, job->report.period_words);
}

bool job_start_may_queue(const struct job_start *job)
{
    return once_per_may_queue(&job->state, now());
}

bool job_start_is_outage(const struct job_start *job, const struct options *options,
                         const struct failure *failure)
{
    switch (failure->error) {
    case ENOTCONN:
    case ECONNABORTED:
    case EROFS: /* from the guard; the keeper has refused a read-only lockfs before */
    case ETIMEDOUT:
    case ENOLCK:
    case ESTALE:
        return true;
    case ENOTTY: /* not a lockfs, perhaps only because a daemon with --unguarded has stopped */
        return job->state.period.end != 0 || options->retry_ms != 0;
    default:
        return failure_is_outage(failure) && options->retry_ms != 0;
    }
}

/* `lockfs run` exits with 75 or 80 to say that the job was skipped and nothing is wrong. If the
 * command itself fails with 75 or 80, report 76 instead, unless -E has chosen another status for
 * skipped jobs. */
void job_start_note_failure(struct job_start *job, const struct options *options, int status)
{
    const bool is_ambiguous = options->held_code == EXIT_NOT_ACQUIRED &&
                              (status == EXIT_NOT_ACQUIRED || status == EXIT_FROZEN);

    job->status = is_ambiguous ? EXIT_NOT_DONE : status;
    if (is_ambiguous)
        print_message("%s: the command failed with status %d, which is reported as %d",
                      options->lock, status, job->status);
    else if (options->verbose)
        print_message("%s: attempt %u failed with status %d", options->lock, job->state.attempt,
                      status);
}

static bool export_number(const char *name, int64_t number)
{
    char text[24];

    snprintf(text, sizeof text, "%lld", (long long)number);
    return setenv(name, text, 1) == 0;
}

bool job_start_export(const struct job_start *job)
{
    const int64_t success_ms = job->report.facts.record.last_success_ms;

    return export_number("LOCKFS_DUE", job->state.period.begin) &&
           export_number("LOCKFS_ATTEMPT", job->state.attempt) &&
           (success_ms != 0 ? export_number("LOCKFS_LAST_SUCCESS", success_ms / 1000)
                            : unsetenv("LOCKFS_LAST_SUCCESS") == 0);
}

static void warn_of_other_job(const char *path, const struct job_report *job,
                              enum once_per_reason reason)
{
    const bool is_done = job->facts.record.is_done;
    const char *outcome = is_done ? "has succeeded in this period" : "is running";

    if (reason == REASON_OTHER_LENGTH)
        print_message("%s: not run: a job that runs once per %s %s under this lock; if that is a "
                      "different job, give each its own lock",
                      path, job->recorded_length, outcome);
    else
        print_message("%s: not run: a different command%s%s%s %s under this lock. Give each job "
                      "its own lock%s; if both are the same job, give them the same --label",
                      path, job->done_by[0] != '\0' ? ", '" : "", job->done_by,
                      job->done_by[0] != '\0' ? "'," : "", outcome,
                      job->shares_directory ? " (all names in this directory are one lock)" : "");
}

static void print_why_not(const char *path, const struct job_report *job,
                          const struct once_per *start, enum once_per_reason reason)
{
    const char *period = job->period_words;

    switch (reason) {
    case REASON_DONE:
        print_message("%s: not run: already done for %s", path, period);
        break;
    case REASON_RUNNING:
        print_message("%s: not run: the job is running elsewhere", path);
        break;
    case REASON_SUPERSEDED:
        print_message("%s: not run: %s is over, and the job has been started for a later one", path,
                      period);
        break;
    case REASON_FROZEN:
        print_message("%s: not run: the job is paused by a manual lock; 'lockfs status' shows who "
                      "took it, and 'lockfs unlock' resumes the job",
                      path);
        break;
    case REASON_OTHER_JOB:
    case REASON_OTHER_LENGTH:
        warn_of_other_job(path, job, reason);
        break;
    case REASON_DONE_EARLY:
        print_message("%s: not run: %s is recorded as done, but a clock was wrong, so that run may "
                      "have come too early; check it with 'lockfs jobs', and use --forget there to "
                      "let the job run again",
                      path, period);
        break;
    case REASON_USED_UP:
        print_message("%s: not run: all attempts have failed for %s (--attempts %u); see 'lockfs "
                      "jobs' for how they ended, and " BY_HAND_ADVICE,
                      path, period, start->rules.attempts);
        break;
    case REASON_BROKEN:
        print_message("%s: not run: the run for %s was ended by 'lockfs break'; " BY_HAND_ADVICE,
                      path, period);
        break;
    case REASON_PAUSE:
        print_message(
            "%s: not run: the last attempt failed less than %s ago (--pause), and this run cannot "
            "wait that long",
            path, display_duration(once_per_pause_ms(start->rules.pause_ms, start->period)).text);
        break;
    case REASON_HELD:
        print_message("%s: not run: the lock is held, but not by a run of this job; 'lockfs "
                      "status' shows the holder",
                      path);
        break;
    case REASON_TOO_LATE:
        print_message("%s: not run: %s was over before the lock was free or the cluster answered; "
                      "'lockfs status' shows the holder",
                      path, period);
        break;
    case REASON_NONE:
    case REASON_OUTAGE:
        break;
    }
}

int job_start_give_up(const struct job_start *job, const struct options *options, const char *path,
                      const struct failure *failure)
{
    const struct decision *decision = &job->decision;
    const bool is_about_holder =
        decision->reason == REASON_HELD || decision->reason == REASON_FROZEN;

    if (decision->reason == REASON_OUTAGE && (!decision->is_silent || options->verbose))
        failure_print(failure);
    else if (!decision->is_silent || options->verbose)
        print_why_not(is_about_holder ? path : options->lock, &job->report, &job->state,
                      decision->reason);
    if (decision->status == STATUS_OF_ATTEMPT)
        return job->status;
    const bool is_replaced =
        decision->status == EXIT_NOT_ACQUIRED ||
        (decision->status == EXIT_FROZEN && options->held_code != EXIT_NOT_ACQUIRED);
    return is_replaced ? options->held_code : decision->status;
}

/*
 * Acquires a lock for `lockfs run` and `lockfs lock`, with timeouts and retries. The calls that may
 * block in the mount are made by the keeper, a child process that requests and then holds the lock.
 * This file is the parent's side: it starts the keeper, follows its messages, and handles signals.
 */
#include "acquire.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/ioctl.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "client-tools/base/display.h"
#include "client-tools/base/processes.h"
#include "client-tools/control/rows.h"
#include "client-tools/control/who.h"
#include "fs/io/os/compat.h"
#include "timeouts.h"

static const char no_answer[] =
    "no answer from the cluster (possible causes: " NO_ANSWER_CAUSES "); run 'lockfs doctor'";
static const char busy[] =
    "timed out because lockfsd is busy with other requests; try again, or allow more time";

/* A short --timeout also shortens the wait for a reply from the daemon (ANSWER_MS), but not below
 * this, so that a busy machine is not mistaken for a hung daemon. */
#define ANSWER_MS_MIN 2000
/* With --try, how long our calls may be queued behind those of other processes while the node is
 * responsive. */
#define IN_LINE_MS (5 * 60 * 1000)
/* After --timeout has passed, how long to wait for an unresponsive node to report who holds the
 * lock. */
#define REPORT_MS 2000
/* How often a waiting job checks whether its period is over. A single long sleep would not do,
 * because the wall clock may jump. */
#define PERIOD_POLL_MS 1000
/* How often a job that was started early checks whether its period has begun. */
#define EARLY_POLL_MS 50

static int warn_of_doubt(const struct acquisition *acquisition)
{
    return print_fatal(EXIT_UNAVAILABLE,
                       "%s: the lock may have been taken anyway; check with 'lockfs status', and "
                       "release it with 'lockfs unlock'",
                       acquisition->options.lock);
}

/* Removes the lock directory that we created for --slots, unless somebody has used or changed it
 * since. A child process does that, because the mount may hang. */
static void remove_new_lock(struct acquisition *acquisition)
{
    if (acquisition->new_lock.text[0] == '\0')
        return;
    const pid_t child = fork();
    if (child == 0) {
        close_from(0);
        const char *path = acquisition->options.lock;
        _exit(strcmp(lock_summarize(path).text, acquisition->new_lock.text) != 0 ||
              rmdir(path) != 0);
    }
    if (child > 0 && !await_exit(child, now_ms() + ANSWER_MS_MIN))
        kill(child, SIGKILL);
    acquisition->new_lock.text[0] = '\0';
}

static void obey_signals(struct acquisition *acquisition)
{
    int number;

    while ((number = signals_take(acquisition->signals, NULL)) != 0) {
        if (signal_ends_wait(number, acquisition->options.standby)) {
            keeper_stop(&acquisition->keeper);
            if (acquisition->may_hold)
                warn_of_doubt(acquisition);
            remove_new_lock(acquisition);
            end_by_signal(number);
        }
    }
}

static const char *awaited_path(const struct acquisition *acquisition)
{
    const size_t number = acquisition->awaited;

    return number == 0 ? acquisition->options.lock : acquisition->options.also.paths[number - 1];
}

static const struct lock_path *awaited_lock_path(const struct acquisition *acquisition)
{
    const size_t number = acquisition->awaited;

    return number == 0 ? &acquisition->lock_path : &acquisition->also.lock_paths[number - 1];
}

/* Prints who holds the lock that this process waits for. With `verbose`, also schedules the next
 * such message. Without it, only a holder that may last for days is printed. */
static void warn_of_waiting(struct acquisition *acquisition, bool verbose)
{
    char words[PATH_MAX + 32];

    child_discard(&acquisition->reporter);
    snprintf(words, sizeof words, "waiting for %s", awaited_path(acquisition));
    acquisition->reporter = who_print_in_child(words, awaited_lock_path(acquisition),
                                               verbose ? WHO_ALL : WHO_LASTING_LATER);
    acquisition->report_ms = verbose ? now_ms() + REPORT_AGAIN_MS : INT64_MAX;
}

/* Sleeps until a message or a signal comes, or until `end_ms` or until it is time to print the
 * holders. */
static void await_event(struct acquisition *acquisition, int64_t end_ms)
{
    struct pollfd waits[] = {
        {.fd = acquisition->keeper.socket, .events = POLLIN},
        {.fd = acquisition->signals->fd, .events = POLLIN},
    };

    if (now_ms() >= acquisition->report_ms)
        warn_of_waiting(acquisition, acquisition->options.verbose);
    poll(waits, 2, timeout_until(MIN(end_ms, acquisition->report_ms)));
}

static bool is_period_over(const struct acquisition *acquisition)
{
    return acquisition->period_end != 0 && period_now() >= acquisition->period_end;
}

/* Waits for the keeper's next message. Returns false at `end_ms`, at the end of the job's period,
 * or if the keeper has exited. */
static bool next_message(struct acquisition *acquisition, int64_t end_ms,
                         struct keeper_message *ret_message)
{
    for (;;) {
        obey_signals(acquisition);
        int got = keeper_receive(&acquisition->keeper, ret_message);
        if (got != 0)
            return got > 0;
        if (is_period_over(acquisition))
            acquisition->miss = MISS_OUTDATED;
        if (now_ms() >= end_ms || acquisition->miss == MISS_OUTDATED)
            return false;
        const int64_t look_ms = now_ms() + PERIOD_POLL_MS;
        await_event(acquisition,
                    acquisition->period_end != 0 && look_ms < end_ms ? look_ms : end_ms);
    }
}

static int fail_for_lateness(const struct acquisition *acquisition, enum timeouts_verdict verdict,
                             struct failure *ret_failure)
{
    fail(ret_failure, EXIT_UNAVAILABLE, "%s: %s", acquisition->options.lock,
         verdict == TIMEOUTS_BUSY ? busy : no_answer);
    ret_failure->error = ETIMEDOUT;
    return ret_failure->code;
}

/* Like next_message(), for a message that should come promptly because the keeper is not waiting
 * for a lock. Returns 0 or an exit code. */
static int next_answer(struct acquisition *acquisition, struct timeouts *timeouts,
                       struct keeper_message *ret_message, struct failure *ret_failure)
{
    enum timeouts_verdict verdict = TIMEOUTS_NOT_REACHED;
    int64_t next_ms = 0;
    int got;

    timeouts_renew(timeouts);
    for (;;) {
        obey_signals(acquisition);
        got = keeper_receive(&acquisition->keeper, ret_message);
        if (got != 0 || (verdict = timeouts_check(timeouts, &next_ms)) != TIMEOUTS_NOT_REACHED)
            break;
        await_event(acquisition, next_ms);
    }
    timeouts_end(timeouts);
    return got > 0 ? 0 : fail_for_lateness(acquisition, verdict, ret_failure);
}

/* Passes a message from the keeper process to the --once-per logic. Returns false if that decides
 * not to proceed. Always returns true without --once-per. */
static bool proceeds(struct acquisition *acquisition, enum once_per_event event,
                     const struct keeper_message *message)
{
    if (acquisition->job == NULL)
        return true;
    acquisition->job->report = message->job;
    job_start_explain_period(acquisition->job, &acquisition->options);
    if (job_start_decides(acquisition->job, event, ACTION_PROCEED))
        return true;
    acquisition->miss = MISS_DECIDED;
    return false;
}

static struct timeouts timeouts_to_acquire(const struct acquisition *acquisition)
{
    const struct options *options = &acquisition->options;

    if (options->wait_ms == WAIT_NOT)
        return timeouts_begin(options->lock, ANSWER_MS, now_ms() + IN_LINE_MS);
    if (options->wait_ms == WAIT_FOREVER)
        return timeouts_begin(options->lock, ANSWER_MS, INT64_MAX);
    const int64_t timeout_ms = MIN(MAX(options->wait_ms, ANSWER_MS_MIN), ANSWER_MS);
    const int64_t least_ms = now_ms() + timeout_ms;
    return timeouts_begin(options->lock, timeout_ms, MAX(acquisition->end_ms, least_ms));
}

/* Handles the final message of a keeper that did not get the lock, and returns the exit code. */
static int take_miss(struct acquisition *acquisition, const struct keeper_message *message,
                     struct failure *ret_failure)
{
    *ret_failure = message->failure;
    acquisition->miss = message->type == KEEPER_REPLACED  ? MISS_OUTDATED
                        : message->type == KEEPER_ENDLESS ? MISS_ENDLESS
                                                          : MISS_FAILED;
    if (message->type == KEEPER_DONE || message->type == KEEPER_USED_UP)
        proceeds(acquisition, message->type == KEEPER_DONE ? ONCE_PER_DONE : ONCE_PER_USED_UP,
                 message);
    else if (message->job.facts.period.end != 0)
        acquisition->job->report = message->job;
    else if (acquisition->job != NULL)
        acquisition->job->report.facts.holder = message->job.facts.holder;
    return ret_failure->code;
}

/* Tells the keeper to record the run or to create the manual claim. The lock is held by now, so
 * --timeout no longer applies. Returns 0 or an exit code. */
static int begin(struct acquisition *acquisition, struct keeper_message *ret_message,
                 struct failure *ret_failure)
{
    struct timeouts timeouts = timeouts_begin(acquisition->options.lock, ANSWER_MS, INT64_MAX);

    if (!proceeds(acquisition, ONCE_PER_GRANTED, ret_message) ||
        !keeper_begin(&acquisition->keeper))
        return fail_for_lateness(acquisition, TIMEOUTS_NO_ANSWER, ret_failure);
    const bool may_have_held = acquisition->may_hold;
    acquisition->may_hold = acquisition->options.manual != NULL;
    /* Remember the token, so that a retry recognizes this manual claim if the reply is lost. */
    if (acquisition->may_hold && acquisition->options.renewal == RENEWAL_NEVER)
        acquisition->options.manual->token = ret_message->token;
    const int code = next_answer(acquisition, &timeouts, ret_message, ret_failure);
    if (code == 0 && ret_message->type != KEEPER_UNSURE)
        acquisition->may_hold = may_have_held;
    return code;
}

/* If the job was started just before the period that it counts for, waits for that period to begin.
 * A command that ran earlier would repeat the work of the previous date. Returns whether it
 * waited. */
static bool await_period(struct acquisition *acquisition, time_t begin)
{
    const int64_t from_ms = now_ms();
    const int64_t most_ms = (int64_t)(begin - acquisition->options.schedule.started) * 1000;

    if (most_ms <= 0)
        return false;
    while (period_now() < begin && now_ms() - from_ms < most_ms) {
        signals_await(acquisition->signals, now_ms() + EARLY_POLL_MS);
        obey_signals(acquisition);
    }
    if (acquisition->end_ms != INT64_MAX && acquisition->options.wait_ms != WAIT_NOT)
        acquisition->job->state.timeout_ms = acquisition->end_ms += now_ms() - from_ms;
    return true;
}

/* Opens `path` for reading and writing or, if permission is denied, for reading only. Another
 * user's file may be read-only, which is enough for flock(2). */
static int open_as_allowed(const char *path, int flags, mode_t mode)
{
    flags |= O_CLOEXEC | O_NOCTTY | O_NOFOLLOW;
    const int fd = open(path, flags | O_RDWR, mode);

    return fd < 0 && errno == EACCES ? open(path, flags | O_RDONLY, mode) : fd;
}

/* Opens the file, and creates it if necessary. Opening is also tried without O_CREAT, because with
 * fs.protected_regular the kernel refuses that flag on another user's file, even to root. */
static int open_or_create(const char *path, bool may_exist, mode_t mode)
{
    int fd = may_exist ? open_as_allowed(path, 0, 0) : -1;

    if (fd >= 0 || (may_exist && errno != ENOENT))
        return fd;
    /* In the top directory of the mount, LOCKFS_O_UNNAMED keeps the new file out of the directory
     * until we have the lock. Otherwise a failed attempt would leave a file behind, and block
     * programs that use the same name for a lockfile. */
    fd = may_exist ? open(path, LOCKFS_O_UNNAMED | O_CLOEXEC | O_NOCTTY | O_NOFOLLOW, mode)
                   : open_as_allowed(path, O_CREAT, mode);
    if (fd >= 0 || errno != EACCES)
        return fd;
    fd = open_as_allowed(path, 0, 0); /* somebody may have created it meanwhile */
    if (fd < 0 && errno == ENOENT)
        errno = EACCES;
    return fd;
}

/* Whether open(2) of `path` failed with `error` because a lockfile was in the way. The lockfile may
 * have been removed since. */
static bool was_lockfile(const struct lock_path *lock_path, const char *path, int error)
{
    struct rows holders = {.text = NULL};
    struct stat before;
    struct stat after;

    if (lstat(path, &before) != 0 || (error != EACCES && S_ISREG(before.st_mode)))
        return error != EACCES;
    const bool is_listed = rows_read(lock_path, "holders", &holders) == 0 && holders.count > 0 &&
                           row_is_lockfile(holders.rows);
    rows_free(&holders);
    return is_listed || lstat(path, &after) != 0 || after.st_ino != before.st_ino;
}

static int fail_to_open(const struct acquisition *acquisition, const char *path, int error,
                        struct failure *ret_failure)
{
    if (error != EACCES && error != EISDIR && error != ELOOP)
        return fail_by_errno(ret_failure, path, error);
    if (was_lockfile(&acquisition->lock_path, path, error))
        return fail(ret_failure, EXIT_NOT_ACQUIRED, "%s: " KEEPER_HELD_BY_LOCKFILE, path);
    if (error != EACCES)
        return fail(ret_failure, EXIT_NO_LOCK,
                    "%s: this %s cannot be locked; give the path of a file", path,
                    error == EISDIR ? "directory" : "symbolic link");
    return fail(ret_failure, EXIT_NO_PERMISSION,
                "%s: permission denied: you need %s, which its owner can grant with chmod",
                acquisition->options.lock,
                access(path, F_OK) == 0 ? "read permission on the file"
                                        : "write permission on the lock's directory");
}

static int open_claim(struct acquisition *acquisition, int *ret_fd, struct failure *ret_failure)
{
    struct lock_path *lock_path = &acquisition->lock_path;
    char path[PATH_MAX];
    char host[HOST_NAME_MAX + 1] = "host";

    if (lock_path->file[0] != '\0' && acquisition->options.name != NULL)
        return fail(ret_failure, EXIT_USAGE, "--name needs a lock directory, and %s is not one",
                    acquisition->options.lock);
    if (acquisition->options.name != NULL) {
        strcpy(lock_path->file, acquisition->options.name);
    } else if (lock_path->file[0] == '\0') {
        gethostname(host, sizeof host - 1);
        for (char *c = host; *c != '\0'; c++)
            *c = *c == '/' ? '_' : *c;
        snprintf(lock_path->file, sizeof lock_path->file, "%.64s.%d",
                 host[0] == '.' ? "host" : host, (int)getpid());
    }
    if (lock_path_is_reserved(lock_path))
        return fail(ret_failure, acquisition->options.name != NULL ? EXIT_USAGE : EXIT_NO_LOCK,
                    "%s: the name '%s' is reserved; choose another name", acquisition->options.lock,
                    lock_path->file);
    if (!lock_path_join(lock_path, lock_path->file, path, sizeof path))
        return fail(ret_failure, EXIT_NO_LOCK, "%s: %s", acquisition->options.lock,
                    explain(ENAMETOOLONG));
    /* The sticky bit tells lockfsd to remove a new file when its manual claim ends (rule C27). */
    const bool is_sticky = lock_path->unlimited && acquisition->options.manual != NULL;
    *ret_fd = open_or_create(path, lock_path->unlimited, is_sticky ? S_ISVTX | 0666 : 0666);
    return *ret_fd >= 0 ? 0 : fail_to_open(acquisition, path, errno, ret_failure);
}

/* Opens the next --also lock, which the keeper has resolved to `lock_path`, and sends the
 * descriptor to the keeper. Returns false on failure. */
static bool pass_also(struct acquisition *acquisition, const struct lock_path *lock_path,
                      struct failure *ret_failure)
{
    struct acquisition other = {.lock_path = *lock_path};
    int fd = -1;

    acquisition->also.lock_paths[acquisition->awaited++] = *lock_path;
    other.options.lock = awaited_path(acquisition);
    if (open_claim(&other, &fd, ret_failure) != 0)
        return false;
    ioctl(fd, LOCKFS_IOC_LABEL, &acquisition->options.label);
    const bool sent = keeper_lock(&acquisition->keeper, fd);
    close(fd);
    return sent;
}

/* Makes one attempt to acquire the locks: starts a keeper, opens the files for it, and follows its
 * messages. Returns -1 on success. Otherwise fills in the failure and returns its exit code. */
static int acquire_by_keeper(struct acquisition *acquisition, struct failure *ret_failure)
{
    const struct options *options = &acquisition->options;
    int how = options->shared ? LOCK_SH : LOCK_EX;
    const struct keeper_request request = {
        .options = options,
        .launch = acquisition->launch,
        .flock_operation = options->wait_ms == 0 ? how | LOCK_NB : how,
        .path = options->lock,
        .slots = options->slots,
        .schedule = &options->schedule,
    };
    struct timeouts timeouts = timeouts_to_acquire(acquisition);
    struct keeper_message message;
    int fd = -1;

    acquisition->report_ms = INT64_MAX;
    acquisition->miss = MISS_FAILED;
    acquisition->awaited = 0;
    int error = keeper_start(&acquisition->keeper, &request);
    if (error != 0)
        return fail(ret_failure, EXIT_SYSTEM, "cannot start a process: %s", strerror(-error));
    fail_for_lateness(acquisition, TIMEOUTS_NO_ANSWER, ret_failure);

    if (next_answer(acquisition, &timeouts, &message, ret_failure) != 0)
        return ret_failure->code;
    acquisition->lock_path = message.lock_path;
    if (message.new_lock.text[0] != '\0')
        acquisition->new_lock = message.new_lock;
    if (message.type != KEEPER_FOUND)
        return take_miss(acquisition, &message, ret_failure);
    if (!proceeds(acquisition, ONCE_PER_FOUND, &message))
        return ret_failure->code;
    acquisition->period_end = options->schedule.is_by_hand ? 0 : message.job.facts.period.end;
    if (await_period(acquisition, message.job.facts.period.begin))
        timeouts = timeouts_to_acquire(acquisition);
    /* Open the file here rather than in the keeper, so that the command is a descendant of the
     * opener and can read its own token from the `token` file (rule A4). The mount has just
     * answered, so a hang is unlikely. */
    if (open_claim(acquisition, &fd, ret_failure) != 0)
        return ret_failure->code;
    ioctl(fd, LOCKFS_IOC_LABEL, &options->label); /* on an error, flock(2) will fail too */
    bool sent = keeper_lock(&acquisition->keeper, fd);
    close(fd);
    if (!sent || next_answer(acquisition, &timeouts, &message, ret_failure) != 0)
        return ret_failure->code;
    while (message.type == KEEPER_FOUND) {
        if (!pass_also(acquisition, &message.lock_path, ret_failure) ||
            next_answer(acquisition, &timeouts, &message, ret_failure) != 0)
            return ret_failure->code;
    }
    while (message.type == KEEPER_WAITS) {
        acquisition->awaited = message.lock;
        if (message.failure.code != 0)
            failure_print(&message.failure);
        if (options->wait_ms > 0)
            fail(ret_failure, EXIT_NOT_ACQUIRED, "%s: timed out waiting for the lock",
                 awaited_path(acquisition));
        if (options->verbose || (options->wait_ms != WAIT_NOT && acquisition->job == NULL))
            acquisition->report_ms = now_ms() + REPORT_FIRST_MS;
        bool came = options->wait_ms == WAIT_NOT
                        ? next_answer(acquisition, &timeouts, &message, ret_failure) == 0
                        : next_message(acquisition, acquisition->end_ms, &message);
        child_discard(&acquisition->reporter);
        acquisition->report_ms = INT64_MAX;
        if (!came)
            return ret_failure->code;
    }
    if (message.type == KEEPER_HOLDS && begin(acquisition, &message, ret_failure) != 0)
        return ret_failure->code;
    acquisition->renewed = message.type == KEEPER_RENEWED;
    if (message.type != KEEPER_GRANTED && !acquisition->renewed)
        return take_miss(acquisition, &message, ret_failure);
    acquisition->token = message.token;
    acquisition->slot = message.slot;
    memcpy(acquisition->also.tokens, message.also_tokens, sizeof message.also_tokens);
    acquisition->lease_ms = message.lease_ms;
    return -1;
}

/* Like acquire_by_keeper(), but requests a retry if another process had created the lock directory
 * for --slots and has removed it again. */
static int acquire(struct acquisition *acquisition, struct failure *ret_failure)
{
    const int code = acquire_by_keeper(acquisition, ret_failure);

    if (code >= 0 && acquisition->options.slots != 0 &&
        (ret_failure->error == ENOENT || ret_failure->error == ESTALE) &&
        lock_is_gone(&acquisition->lock_path))
        acquisition->miss = MISS_OUTDATED;
    return code;
}

/* Waits for the child that prints the holders, and returns its exit status. On a timeout, prints a
 * message and returns EXIT_UNAVAILABLE. */
static int reporter_ended(struct acquisition *acquisition)
{
    const int64_t timeout_ms = acquisition->options.wait_ms == WAIT_NOT ? ANSWER_MS : REPORT_MS;
    const int64_t limit_ms = acquisition->options.wait_ms == WAIT_NOT ? IN_LINE_MS : ANSWER_MS;
    struct timeouts timeouts =
        timeouts_begin(acquisition->options.lock, timeout_ms, now_ms() + limit_ms);
    enum timeouts_verdict verdict = TIMEOUTS_NOT_REACHED;
    struct failure failure;
    int64_t next_ms = 0;
    int status = 0;

    for (;;) {
        obey_signals(acquisition);
        if (waitpid(acquisition->reporter, &status, WNOHANG) != 0 ||
            (verdict = timeouts_check(&timeouts, &next_ms)) != TIMEOUTS_NOT_REACHED)
            break;
        signals_await(acquisition->signals, next_ms);
    }
    timeouts_end(&timeouts);
    if (verdict == TIMEOUTS_NOT_REACHED)
        acquisition->reporter = 0;
    if (verdict == TIMEOUTS_NOT_REACHED && WIFEXITED(status))
        return WEXITSTATUS(status);
    fail_for_lateness(acquisition, verdict, &failure);
    return failure_print(&failure);
}

/* Prints the holders from a child process, and returns that child's exit status. */
static int print_who(struct acquisition *acquisition, enum who_detail detail)
{
    acquisition->reporter =
        who_print_in_child(awaited_path(acquisition), awaited_lock_path(acquisition), detail);
    const int code = acquisition->reporter > 0 ? reporter_ended(acquisition) : EXIT_NOT_ACQUIRED;
    child_discard(&acquisition->reporter);
    return code;
}

/* Reports why the lock was not acquired, and returns the exit code. With --try or --timeout a held
 * lock is normal, and cron would mail every message, so the holder is named only on a terminal or
 * with --verbose. Obstacles that may last for days, such as a manual claim, are always reported. */
static int give_up(struct acquisition *acquisition, const struct failure *failure)
{
    const struct options *options = &acquisition->options;

    if (acquisition->may_hold) {
        failure_print(failure);
        return warn_of_doubt(acquisition);
    }
    if (acquisition->miss == MISS_ENDLESS) {
        failure_print(failure);
        return options->wait_ms == WAIT_FOREVER ? failure->code : options->held_code;
    }
    /* Two errors may be caused by a long-lived holder, so print that holder first:
     * - Permission was denied: the file may exist only for another user's manual claim.
     * - A wait without a timeout was refused: a lockfile is in the way, and its holder may have
     *   exited. */
    if (awaited_lock_path(acquisition)->unlimited &&
        (failure->code == EXIT_NO_PERMISSION ||
         (failure->code == EXIT_NOT_ACQUIRED && options->wait_ms == WAIT_FOREVER)))
        print_who(acquisition, WHO_LASTING);
    if (failure->code != EXIT_NOT_ACQUIRED || options->wait_ms == WAIT_FOREVER)
        return failure_print(failure);
    const int code = print_who(acquisition, options->verbose ? WHO_ALL : WHO_LASTING);
    return code == EXIT_NOT_ACQUIRED ? options->held_code : code;
}

/* Sleeps for the time that once_per_decide() has chosen. The pause between attempts is measured on
 * the wall clock, so it also ends if that jumps forward. */
static void sleep_as_decided(struct acquisition *acquisition)
{
    const struct job_start *job = acquisition->job;
    const int64_t end_ms = job->decided.steady_ms + job->decision.sleep_ms;
    const int64_t wall_end_ms = job->decided.wall_ms + job->decision.sleep_ms;

    obey_signals(acquisition);
    while (now_ms() < end_ms && clock_wall_ms() < wall_end_ms) {
        signals_await(acquisition->signals, MIN(end_ms, now_ms() + PERIOD_POLL_MS));
        obey_signals(acquisition);
    }
}

/* Prints why a job is going to sleep, unless the reason is the same as `before`. */
static void warn_of_sleep(struct acquisition *acquisition, enum once_per_reason before,
                          const struct failure *failure)
{
    const struct decision *decision = &acquisition->job->decision;
    const bool verbose = acquisition->options.verbose;

    if (decision->reason == before)
        return;
    if (verbose && decision->reason == REASON_OUTAGE)
        print_message("%s; retrying", failure->text);
    else if (verbose && decision->reason == REASON_PAUSE)
        print_message(
            "%s: attempt %u of %u begins in %s, on this node unless another one starts it first",
            acquisition->options.lock, acquisition->job->state.attempt,
            acquisition->job->state.rules.attempts,
            display_duration(decision->sleep_ms + 500).text);
    /* If a lockfile is in the way, watch it even without --verbose, and warn if its holder has
     * exited. The lockfile would then stay forever. */
    else if (decision->reason != REASON_NONE &&
             (verbose || acquisition->job->report.facts.holder == HOLDER_LOCKFILE))
        warn_of_waiting(acquisition, verbose);
}

/* Like acquire_or_retry(), for a job with a period. It follows the steps in once_per.h. */
static int acquire_for_job(struct acquisition *acquisition)
{
    struct options *options = &acquisition->options;
    struct job_start *job = acquisition->job;
    const int64_t wait_ms = options->wait_ms;
    enum once_per_reason slept_for = REASON_NONE;

    acquisition->end_ms = job->state.timeout_ms;
    for (;;) {
        struct failure failure = {.code = 0};
        options->wait_ms = job_start_may_queue(job) ? wait_ms : WAIT_NOT;
        const int code = acquire(acquisition, &failure);
        if (code < 0)
            return code;
        keeper_stop(&acquisition->keeper);
        if (acquisition->miss == MISS_ENDLESS) {
            failure_print(&failure);
            return code == EXIT_NOT_ACQUIRED ? EXIT_NOT_DONE : code;
        }
        const bool has_timed_out =
            code == EXIT_NOT_ACQUIRED && options->wait_ms != WAIT_NOT && !job_start_may_queue(job);
        if (acquisition->miss == MISS_OUTDATED ||
            (acquisition->miss == MISS_FAILED && has_timed_out))
            continue;
        if (acquisition->miss == MISS_FAILED) {
            const bool is_held = code == EXIT_NOT_ACQUIRED && job->state.period.end != 0;
            if (!is_held && !job_start_is_outage(job, options, &failure))
                return give_up(acquisition, &failure);
            job_start_decides(job, is_held ? ONCE_PER_HELD : ONCE_PER_OUTAGE, ACTION_SLEEP);
        }
        if (job->decision.action == ACTION_GIVE_UP)
            return job_start_give_up(job, options, awaited_path(acquisition), &failure);
        warn_of_sleep(acquisition, slept_for, &failure);
        slept_for = job->decision.reason;
        sleep_as_decided(acquisition);
    }
}

static int acquire_with_retries(struct acquisition *acquisition)
{
    struct options *options = &acquisition->options;
    char printed[sizeof((struct failure *)NULL)->text] = "";

    if (acquisition->job != NULL) {
        const int code = acquire_for_job(acquisition);
        child_discard(&acquisition->reporter);
        if (code >= 0)
            remove_new_lock(acquisition);
        return code;
    }
    acquisition->end_ms = options->wait_ms < 0 ? INT64_MAX : now_ms() + options->wait_ms;
    for (;;) {
        struct failure failure = {.code = 0};
        int code = acquire(acquisition, &failure);
        /* --retry-every applies if the daemon is not running, there is no quorum, or a lockfile is
         * in the way. */
        const int64_t pause_ms =
            failure_is_outage(&failure) || code == EXIT_NOT_ACQUIRED ? options->retry_ms : 0;
        const int64_t next_ms = now_ms() + pause_ms;
        if (code < 0) {
            child_discard(&acquisition->reporter);
            return code;
        }
        keeper_stop(&acquisition->keeper);
        if (acquisition->miss == MISS_OUTDATED)
            continue;
        /* Try once more without waiting: another `lockfs lock` with the same holder name may have
         * got the lock since the keeper last checked. */
        if (options->manual != NULL && options->wait_ms > 0 && code == EXIT_NOT_ACQUIRED &&
            now_ms() >= acquisition->end_ms) {
            options->wait_ms = WAIT_NOT;
            continue;
        }
        if (pause_ms == 0 || next_ms >= acquisition->end_ms) {
            child_discard(&acquisition->reporter);
            code = give_up(acquisition, &failure);
            remove_new_lock(acquisition);
            return code;
        }
        if (options->verbose && strcmp(printed, failure.text) != 0)
            print_message("%s; retrying", failure.text);
        strcpy(printed, failure.text);
        /* A lockfile is in the way. Start a child that warns if the holder exits, because the
         * lockfile would then stay forever. */
        if (code == EXIT_NOT_ACQUIRED && acquisition->miss == MISS_FAILED &&
            acquisition->reporter == 0)
            warn_of_waiting(acquisition, false);
        while (now_ms() < next_ms) {
            signals_await(acquisition->signals, next_ms);
            obey_signals(acquisition);
        }
    }
}

/* Relaxes root's umask while acquiring, so that a newly created file is readable by all. Root may
 * be trying out a user's command line, and that user must later be able to lock the file that root
 * leaves behind. This applies to recorded jobs, manual locks and runs from a terminal, but never
 * with --slots. */
int acquire_or_retry(struct acquisition *acquisition)
{
    const struct options *options = &acquisition->options;
    const bool may_be_trial =
        geteuid() == 0 && options->slots == 0 &&
        (options->schedule.records || options->manual != NULL || isatty(STDIN_FILENO));
    const mode_t mask = umask(0777);

    umask(may_be_trial ? mask & ~(mode_t)(S_IRGRP | S_IROTH) : mask);
    const int code = acquire_with_retries(acquisition);
    umask(mask);
    return code;
}

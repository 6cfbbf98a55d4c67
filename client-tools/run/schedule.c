/*
 * Reads the cluster's record of a job, computes the period that this `lockfs run` belongs to, and
 * asks the cluster to record the start of the run.
 */
#include "schedule.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/param.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "client-tools/base/time_zone.h"
#include "client-tools/control/cluster_time.h"
#include "client-tools/control/record_lines.h"
#include "client-tools/control/rows.h"
#include "fs/base/hash.h"
#include "fs/base/reserved_names.h"
#include "schedule_record.h"

/* The cluster's record of a job. All zero if there is none that the caller may see. */
struct record {
    char time_zone[sizeof((struct lockfs_run *)NULL)->zone];
    char period[LIMIT_EXPRESSION_BYTES + 1];
    /* The label of the period's successful run, or "" if unknown. */
    char done_by[sizeof((struct lockfs_label *)NULL)->command];
    struct job_record job;
    uid_t owner;
    bool is_trial;
    bool is_own; /* all attempts in the period were made by this user, or by the lock's group */
};

static bool parse_record(char *line, struct record *ret_record)
{
    struct fields fields;
    uint64_t uid;

    if (!record_parse(line, &fields) || !fields_number(&fields, "uid", &uid))
        return false;
    snprintf(ret_record->time_zone, sizeof ret_record->time_zone, "%s",
             fields_text(&fields, "zone", ""));
    snprintf(ret_record->period, sizeof ret_record->period, "%s",
             fields_text(&fields, "period", ""));
    snprintf(ret_record->done_by, sizeof ret_record->done_by, "%s",
             fields_text(&fields, "done_by", ""));
    ret_record->is_own = (uid == geteuid() && !fields_has(&fields, "by_others", "1")) ||
                         fields_has(&fields, "of_group", "1");
    ret_record->owner = (uid_t)uid;
    ret_record->is_trial = fields_has(&fields, "trial", "1");
    ret_record->job = (struct job_record){
        .period = {(time_t)fields_value(&fields, "period_begin"),
                   (time_t)fields_value(&fields, "period_end")},
        .attempts = (uint32_t)fields_value(&fields, "attempts"),
        .attempts_used = (uint32_t)fields_value(&fields, "attempts_used"),
        .identity = (uint32_t)fields_value(&fields, "identity"),
        .last_stop_ms = (int64_t)fields_value(&fields, "last_stop"),
        .last_success_ms = (int64_t)fields_value(&fields, "last_success"),
        .is_running = fields_has(&fields, "running", "1"),
        .is_broken = fields_has(&fields, "broken", "1"),
        .is_done = fields_has(&fields, "done", "1"),
        .is_done_early = fields_has(&fields, "done_early", "1"),
    };
    return true;
}

bool schedule_parse_record(char *line, struct job_record *ret_record)
{
    struct record record = {.is_own = false};
    const bool is_parsed = parse_record(line, &record);

    *ret_record = record.job;
    return is_parsed;
}

/* Reads the job's record from an extended attribute of its directory. Returns 0 or a positive
 * errno. */
static int read_record(const struct schedule *schedule, struct record *ret_record)
{
    const struct lock_path *lock_path = schedule->lock_path;
    char path[PATH_MAX];
    char attribute[sizeof NAMES_XATTR_JOB + NAME_MAX];
    char line[LIMIT_CONTROL_LINE_BYTES];

    *ret_record = (struct record){.is_own = false};
    /* If the lock is a directory, read the attribute from that directory and not from its parent.
     * The parent is unreachable if only the lock is bind-mounted. */
    if (!lock_path_join(lock_path, lock_path->unlimited ? lock_path->file : ".", path, sizeof path))
        return ENAMETOOLONG;
    char *name = strrchr(path, '/') + 1;
    snprintf(attribute, sizeof attribute, "%s%s",
             schedule->any_owner ? NAMES_XATTR_JOB : NAMES_XATTR_OWN_JOB, name);
    *name = '\0';
    const ssize_t length = getxattr(path, attribute, line, sizeof line - 1);
    /* Treat a missing or unreadable attribute as an empty record. The same goes for ERANGE, which
     * means that the file name is too long to be part of an attribute name. */
    if (length < 0)
        return errno == ENODATA || errno == EACCES || errno == ERANGE ? 0 : errno;
    line[length] = '\0';
    return parse_record(line, ret_record) ? 0 : EBADMSG;
}

/* Switches to the zone of --time-zone, or else the job's recorded zone, or else this machine's.
 * Returns 0 or an exit code. */
static int choose_time_zone(struct schedule *schedule, const struct record *record,
                            struct failure *ret_failure)
{
    const struct schedule_request *request = schedule->request;
    const bool is_remembered = request->time_zone == NULL && record->time_zone[0] != '\0';
    char *time_zone = schedule->run.zone;

    if (request->time_zone != NULL || is_remembered)
        snprintf(time_zone, sizeof record->time_zone, "%s",
                 is_remembered ? record->time_zone : request->time_zone);
    else if (!time_zone_of_machine("/etc", time_zone, sizeof record->time_zone))
        return fail_with_errno(
            ret_failure, EOPNOTSUPP,
            "%s: cannot find the time zone in TZ or /etc/localtime; give --time-zone",
            schedule->path);
    if (time_zone_use(time_zone) ||
        (is_remembered && period_ignores_time_zone(&schedule->period) && time_zone_use("UTC")))
        return 0;
    return fail_with_errno(
        ret_failure, EOPNOTSUPP,
        "%s: the time zone of %s is '%s', which is not known here; install tzdata, or give "
        "--time-zone on all nodes",
        schedule->path, is_remembered ? "the job" : "this machine", time_zone);
}

static bool has_just_become_due(const struct schedule *schedule)
{
    enum { LATE_S = 300 };
    const time_t due = period_due(&schedule->period, schedule->request->started);

    return period_around(&schedule->period, due).begin > due - LATE_S;
}

/* Whether cron seems to have evaluated the expression in a different time zone than the job's. cron
 * uses /etc/localtime, even if the crontab sets TZ. */
static bool is_due_in_other_time_zone(const struct schedule *schedule)
{
    if (!period_has_expression(&schedule->period) || schedule->request->time_zone != NULL ||
        schedule->request->is_by_hand || has_just_become_due(schedule))
        return false;
    unsetenv("TZ");
    tzset();
    const bool is_due = has_just_become_due(schedule);
    time_zone_use(schedule->run.zone);
    return is_due;
}

/* Returns a phrase such as "the period from 2026-12-23 00:00:00 CET", which is valid until the next
 * call. */
static const char *period_words(const struct schedule *schedule)
{
    static char words[80];
    const time_t begin = (time_t)schedule->run.period_begin;
    struct tm fields;

    strftime(words, sizeof words, "the period from %F %T %Z", localtime_r(&begin, &fields));
    return words;
}

static uint64_t mix(uint64_t digest, const char *text)
{
    return hash_bytes(digest, text, strlen(text));
}

/* Returns a hash that distinguishes different jobs that use the same lock. If the request has no
 * `arguments`, the hash covers only the label. Otherwise it covers the command line and, in a lock
 * directory, the file name. The rest of the path is omitted, since nodes may mount the lockfs in
 * different places. */
static uint32_t identity_of(const struct schedule *schedule)
{
    const uint32_t most = UINT32_MAX >> LOCKFS_RUN_IDENTITY_SHIFT;
    char **argument = schedule->request->arguments;

    if (argument == NULL)
        return 1 + (uint32_t)(mix(0, schedule->command) % most);
    uint64_t digest = mix(0, schedule->lock_path->unlimited ? "" : schedule->lock_path->file);
    while (*argument != NULL)
        digest = mix(digest, *argument++);
    return 1 + (uint32_t)(digest % most);
}

static bool is_same_job(const struct schedule *schedule, const struct row *row)
{
    return strcmp(row->command, schedule->command) == 0;
}

static enum job_holder find_holder(const struct schedule *schedule)
{
    enum job_holder holder = HOLDER_UNKNOWN;
    struct rows holders;

    if (rows_read_holders(schedule->lock_path, &holders) != 0)
        return holder;
    if (rows_find_manual(&holders) != NULL)
        holder = HOLDER_MANUAL;
    else if (holders.count > 0)
        holder = row_is_lockfile(holders.rows)         ? HOLDER_LOCKFILE
                 : is_same_job(schedule, holders.rows) ? HOLDER_SAME_JOB
                                                       : HOLDER_OTHER;
    rows_free(&holders);
    return holder;
}

static bool same_job_waits(const struct schedule *schedule)
{
    struct lock_path lock = *schedule->lock_path;
    struct rows waiters;
    bool waits = false;

    if (!lock.unlimited)
        lock.file[0] = '\0';
    if (rows_read(&lock, "waiters", &waiters) != 0)
        return false;
    for (size_t i = 0; i < waiters.count && !waits; i++)
        waits = is_same_job(schedule, &waiters.rows[i]);
    rows_free(&waiters);
    return waits;
}

/* Fills in the failure "PATH: WHAT: ERROR", and returns its exit code. */
static int fail_to(const struct schedule *schedule, const char *what, int error,
                   struct failure *ret_failure)
{
    return fail_with_errno(ret_failure, error, "%s: %s: %s", schedule->path, what, explain(error));
}

/* Like read_record(), but returns 0 or an exit code. */
static int load_record(const struct schedule *schedule, struct record *ret_record,
                       struct failure *ret_failure)
{
    const int error = read_record(schedule, ret_record);

    return error != 0 ? fail_to(schedule, "the job's record cannot be read", error, ret_failure)
                      : 0;
}

static void report_record(const struct schedule *schedule, const struct record *record,
                          struct job_report *job)
{
    const struct lockfs_run *run = &schedule->run;
    struct job_facts *facts = &job->facts;

    facts->period = (struct interval){(time_t)run->period_begin, (time_t)run->period_end};
    facts->identity = run->flags >> LOCKFS_RUN_IDENTITY_SHIFT;
    facts->record = record->job;
    facts->record.is_foreign = !record->is_own && !schedule->any_owner;
    facts->record.has_other_length =
        record->period[0] != '\0' && !period_is(&schedule->period, record->period);
    snprintf(job->period_words, sizeof job->period_words, "%s", period_words(schedule));
    snprintf(job->recorded_length, sizeof job->recorded_length, "%s", record->period);
    snprintf(job->done_by, sizeof job->done_by, "%s", record->done_by);
    job->shares_directory = !schedule->lock_path->unlimited && schedule->lock_path->file[0] != '\0';
}

static bool is_over(const struct schedule *schedule)
{
    return period_now() >= schedule->run.period_end;
}

/* Rereads the job's record. The list of the lock's holders is read only if a decision depends on
 * it, because that costs a round trip. Reading the list also brings this node's copy of the record
 * up to date. */
int schedule_report(const struct schedule *schedule, enum lock_state lock,
                    struct job_report *ret_job, struct failure *ret_failure)
{
    struct job_facts *facts = &ret_job->facts;
    struct record record;

    *ret_job = (struct job_report){.facts.holder = HOLDER_UNKNOWN};
    if (schedule->request->is_beside_job && lock == LOCK_REFUSED)
        facts->holder = find_holder(schedule);
    if (schedule->run.period_end == 0)
        return 0;
    const bool is_late = is_over(schedule);
    if (lock == LOCK_REFUSED || (is_late && lock != LOCK_GRANTED))
        facts->holder = find_holder(schedule);
    facts->same_job_waits = is_late && same_job_waits(schedule);
    if (load_record(schedule, &record, ret_failure) != 0)
        return ret_failure->code;
    report_record(schedule, &record, ret_job);
    return 0;
}

/* Refuses --by-hand from root if the job belongs to another user. Root's run would not count for
 * that user's job. If root has tried the command out before, the record of that trial would also
 * become a second job, which would soon be overdue. Returns 0 or an exit code. */
static int refuse_users_job(const struct schedule *schedule, const struct record *own,
                            struct failure *ret_failure)
{
    struct schedule shared = *schedule;
    struct record record;

    if (!schedule->request->is_by_hand || schedule->any_owner || geteuid() != 0 ||
        (own->period[0] != '\0' && !own->is_trial))
        return 0;
    shared.any_owner = true;
    if (read_record(&shared, &record) != 0 || record.owner == 0)
        return 0;
    return fail(ret_failure, EXIT_NO_PERMISSION,
                "%s: not run: this job belongs to the user %s; run it as that user, or pass "
                "--any-owner to make root's run count for it",
                schedule->path, user_name(record.owner));
}

/* Chooses the period that this run is credited to, and returns a time within it. Normally that is
 * the current period. A run with --by-hand is instead credited to the latest past period if that
 * period failed or was missed. Crediting it to the current period would cause the current period's
 * regular run to be skipped. */
static time_t due_time(const struct schedule *schedule, const struct record *record)
{
    const time_t due = period_due(&schedule->period, schedule->request->started);
    const struct interval recorded = record->job.period;

    if (!schedule->request->is_by_hand || !(record->is_own || schedule->any_owner) ||
        !period_is(&schedule->period, record->period) || recorded.end == 0 || recorded.end > due)
        return due;
    if (!record->job.is_done)
        return recorded.begin;
    const time_t begin = period_around(&schedule->period, due).begin;
    return recorded.end < begin ? period_around(&schedule->period, begin - 1).begin : due;
}

int schedule_plan(struct schedule *schedule, struct job_report *ret_job,
                  struct failure *ret_failure)
{
    const struct schedule_request *request = schedule->request;
    struct lockfs_run *run = &schedule->run;
    struct record record;

    *run = (struct lockfs_run){.due = request->started,
                               .flags = (schedule->any_owner ? LOCKFS_RUN_ANY_OWNER : 0) |
                                        (request->time_zone != NULL ? LOCKFS_RUN_SETS_ZONE : 0)};
    if (!request->has_period)
        return 0;
    if (!cluster_time_check(schedule->lock_path, schedule->path, ret_failure))
        return ret_failure->code;
    if (load_record(schedule, &record, ret_failure) != 0 ||
        refuse_users_job(schedule, &record, ret_failure) != 0)
        return ret_failure->code;
    schedule->period = request->period;
    if (request->takes_period && !period_parse(record.period, &schedule->period))
        return fail(ret_failure, EXIT_NO_LOCK,
                    "%s: you have no periodic job under this lock; run it as the user whose "
                    "crontab starts it, and add its --once-per if it has never run",
                    schedule->path);
    if (choose_time_zone(schedule, &record, ret_failure) != 0)
        return ret_failure->code;
    run->due = due_time(schedule, &record);
    const struct interval period = period_around(&schedule->period, (time_t)run->due);
    if (period.end == PERIOD_NEVER)
        return fail(
            ret_failure, EXIT_USAGE,
            "%s: '%s' is never due, because daylight saving time in %s always skips that hour",
            schedule->path, schedule->period.expression, run->zone);
    run->period_begin = period.begin;
    run->period_end = period.end;
    run->attempts = request->attempts;
    run->flags |= identity_of(schedule) << LOCKFS_RUN_IDENTITY_SHIFT |
                  (request->is_by_hand ? LOCKFS_RUN_BY_HAND : 0);
    period_write(&schedule->period, run->period, sizeof run->period);
    *ret_job = (struct job_report){.facts.holder = HOLDER_UNKNOWN};
    /* If the period is already over, once_per_decide() also needs to know the lock's holders.
     * schedule_report() reads them, and then reads the record again. */
    if (!is_over(schedule))
        report_record(schedule, &record, ret_job);
    else if (schedule_report(schedule, LOCK_NOT_REQUESTED, ret_job, ret_failure) != 0)
        return ret_failure->code;
    ret_job->is_due_in_other_time_zone = is_due_in_other_time_zone(schedule);
    return 0;
}

static void explain_refusal(const struct schedule *schedule, int error, struct failure *ret_failure)
{
    const char *path = schedule->path;

    switch (error) {
    case ETIME:
        fail(ret_failure, EXIT_NOT_DONE,
             "%s: not run: the voters do not confirm the time, or the cluster no longer knows "
             "whether %s was done; check this machine's clock",
             path, period_words(schedule));
        if (cluster_time_may_be_unknown(schedule->lock_path))
            ret_failure->error = ETIMEDOUT;
        break;
    case EXDEV:
        fail_with_errno(ret_failure, EXDEV,
                        "%s: the job's time zone is not %s, and cannot be read; give --time-zone",
                        path, schedule->run.zone);
        break;
    case EPERM:
        fail(ret_failure, EXIT_NO_PERMISSION,
             "%s: the job's record belongs to another user, or this learner may not change it; "
             "remove it with 'lockfs jobs --forget', or share it with 'lockfs create --group' or "
             "with --any-owner for both users",
             path);
        break;
    case EMLINK:
        fail(ret_failure, EXIT_NO_LOCK,
             "%s: not run: the file has a hard link, so it is not clear which job this is; remove "
             "one of its names",
             path);
        break;
    case EACCES:
        fail(ret_failure, EXIT_NO_PERMISSION,
             "%s: permission denied: to record a run you need write permission on the file", path);
        break;
    case ENOSPC:
    case EDQUOT:
        fail(ret_failure, EXIT_UNAVAILABLE,
             "%s: not run: there is no room to record the run; remove old jobs with 'lockfs jobs "
             "--forget', and check 'lockfs top' for full disks",
             path);
        break;
    default:
        fail_to(schedule, "the run cannot be recorded", error, ret_failure);
    }
}

static int ask_to_begin(const struct schedule *schedule, int fd)
{
    if (!schedule->request->has_period)
        return ioctl(fd, LOCKFS_IOC_BEGIN_RUN, &schedule->run) == 0 ? 0 : errno;
    const struct interval bounds = {(time_t)schedule->run.period_begin,
                                    (time_t)schedule->run.period_end};
    const int64_t pause_s = (once_per_pause_ms(schedule->request->pause_ms, bounds) + 999) / 1000;
    struct lockfs_cron_run asked = {.run = schedule->run,
                                    .retry_pause = (uint32_t)MIN(pause_s, INT32_MAX),
                                    .longest_gap =
                                        (uint32_t)schedule->period.crontab.longest_gap_s};
    snprintf(asked.expression, sizeof asked.expression, "%s", schedule->period.expression);
    return ioctl(fd, LOCKFS_IOC_BEGIN_CRON_RUN, &asked) == 0 ? 0 : errno;
}

/* Asks the cluster to begin the run, and returns 0 or a positive errno. A request that fails with
 * ETIME is retried for a while, because after startup or a live restart, a node may grant a lock
 * before it has confirmed the time with the voters (rule C29). */
static int ask_until_time_is_known(const struct schedule *schedule, int fd)
{
    enum { PAUSE_MS = 200 };
    const int64_t end_ms = now_ms() + LIMIT_SILENT_MS + 2 * LIMIT_PING_MS;
    int error;

    while ((error = ask_to_begin(schedule, fd)) == ETIME && now_ms() < end_ms &&
           cluster_time_may_be_unknown(schedule->lock_path))
        usleep(PAUSE_MS * 1000);
    return error;
}

enum schedule_verdict schedule_begin(struct schedule *schedule, int fd, struct failure *ret_failure)
{
    int error = ask_until_time_is_known(schedule, fd);

    if (error == ETIME) {
        if (!cluster_time_check(schedule->lock_path, schedule->path, ret_failure))
            return SCHEDULE_REFUSED;
        error = ask_to_begin(schedule, fd);
    }
    if (error == EXDEV) {
        const struct lockfs_run before = schedule->run;
        struct job_report job;
        if (schedule_plan(schedule, &job, ret_failure) != 0)
            return SCHEDULE_REFUSED;
        if (strcmp(before.zone, schedule->run.zone) != 0)
            return SCHEDULE_REPLANNED;
    }
    if (error == 0)
        return SCHEDULE_BEGUN;
    if (error == EALREADY || error == ECANCELED)
        return error == EALREADY ? SCHEDULE_DONE : SCHEDULE_USED_UP;
    explain_refusal(schedule, error, ret_failure);
    return SCHEDULE_REFUSED;
}

bool schedule_is_done(const struct schedule *schedule)
{
    struct record record;

    return read_record(schedule, &record) == 0 && record.job.is_done &&
           record.job.period.begin == schedule->run.period_begin &&
           record.job.period.end == schedule->run.period_end;
}

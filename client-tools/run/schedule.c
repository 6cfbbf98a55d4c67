/* Whether a job of `lockfs run` is due. See schedule.h. */
#include "schedule.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "client-tools/base/fields.h"
#include "client-tools/base/zone.h"
#include "client-tools/control/cluster_date.h"
#include "fs/base/limits.h"
#include "fs/base/reserved_names.h"

/* What the cluster remembers of a job. All is zero if it has none that the caller may see. */
struct record {
    char zone[sizeof((struct lockfs_run *)NULL)->zone];
    char period[LIMIT_EXPRESSION_BYTES + 1];
    char done_by[sizeof((struct lockfs_label *)NULL)->command]; /* empty if it is not known */
    uint64_t period_begin;                                      /* of the latest attempt */
    uint64_t period_end;
    bool is_done;
    bool is_done_early; /* the present period was done before it began */
    bool is_own;        /* no other user has made an attempt in that period */
};

/* Returns 0 or a positive errno. */
static int read_record(const struct schedule *schedule, struct record *ret_record)
{
    const struct place *place = schedule->place;
    char path[PATH_MAX];
    char attribute[sizeof NAMES_XATTR_JOB + NAME_MAX];
    char line[8192];
    struct fields fields;
    uint64_t uid;

    *ret_record = (struct record){.is_done = false};
    /* A lock is asked itself, since its parent is out of reach where only the lock is mounted. */
    if (!place_join(place, place->unlimited ? place->file : ".", path, sizeof path))
        return ENAMETOOLONG;
    char *name = strrchr(path, '/') + 1;
    snprintf(attribute, sizeof attribute, "%s%s",
             schedule->any_owner ? NAMES_XATTR_JOB : NAMES_XATTR_OWN_JOB, name);
    *name = '\0';
    ssize_t length = getxattr(path, attribute, line, sizeof line - 1);
    if (length < 0 && errno == ENODATA && !schedule->any_owner) { /* lockfsd has version 0.9.0 */
        memcpy(attribute, NAMES_XATTR_JOB, sizeof NAMES_XATTR_JOB - 1);
        length = getxattr(path, attribute, line, sizeof line - 1);
    }
    if (length == 0)
        return 0;
    /* ERANGE: the name is too long for that of an attribute. */
    if (length < 0)
        return errno == ENODATA || errno == EACCES || errno == ERANGE ? 0 : errno;
    line[length] = '\0';
    if (!fields_parse(line, &fields) || !fields_number(&fields, "uid", &uid))
        return EBADMSG;
    snprintf(ret_record->zone, sizeof ret_record->zone, "%s", fields_text(&fields, "zone", ""));
    snprintf(ret_record->period, sizeof ret_record->period, "%s",
             fields_text(&fields, "period", ""));
    snprintf(ret_record->done_by, sizeof ret_record->done_by, "%s",
             fields_text(&fields, "done_by", ""));
    fields_number(&fields, "period_begin", &ret_record->period_begin);
    fields_number(&fields, "period_end", &ret_record->period_end);
    ret_record->is_done = fields_has(&fields, "done", "1");
    ret_record->is_done_early = fields_has(&fields, "done_early", "1");
    ret_record->is_own = uid == geteuid() && !fields_has(&fields, "by_others", "1");
    return 0;
}

static bool is_of_period(const struct record *record, const struct lockfs_run *run)
{
    return record->period_begin == (uint64_t)run->period_begin &&
           record->period_end == (uint64_t)run->period_end;
}

/* Returns 0 or an exit code. */
static int choose_zone(struct schedule *schedule, const struct record *record,
                       struct failure *ret_failure)
{
    const struct schedule_request *request = schedule->request;
    const bool is_remembered = request->zone == NULL && record->zone[0] != '\0';
    char *zone = schedule->run.zone;

    if (request->zone != NULL || is_remembered)
        snprintf(zone, sizeof record->zone, "%s", is_remembered ? record->zone : request->zone);
    else if (!zone_of_machine("/etc", zone, sizeof record->zone))
        return fail(ret_failure, EXIT_UNAVAILABLE,
                    "%s: neither TZ nor /etc/localtime tells the time zone: give --time-zone",
                    schedule->path);
    if (zone_use(zone) ||
        (is_remembered && period_ignores_zone(&request->period) && zone_use("UTC")))
        return 0;
    return fail(ret_failure, EXIT_UNAVAILABLE,
                "%s: the time zone of %s is '%s', which is not known here: install tzdata, or give "
                "--time-zone on all machines",
                schedule->path, is_remembered ? "the job" : "this machine", zone);
}

/* Such as "the period from 2026-12-23 00:00:00 CET". It is valid until the next call. */
static const char *period_words(const struct schedule *schedule)
{
    static char words[80];
    const time_t begin = (time_t)schedule->run.period_begin;
    struct tm fields;

    strftime(words, sizeof words, "the period from %F %T %Z", localtime_r(&begin, &fields));
    return words;
}

/* If two different jobs share a lock, one of them never runs. That is reported as an error. */
static enum schedule_verdict explain_done(const struct schedule *schedule,
                                          const struct record *record, struct failure *ret_failure)
{
    static const char advice[] = "if that is another job, give each a lock of its own";

    if (record->is_done_early) {
        fail(
            ret_failure, EXIT_NOT_DONE,
            "%s: not run: %s is recorded as done, but a clock was wrong, so that run may have come "
            "too early ('lockfs jobs' shows its machine, and --forget lets the job run again)",
            schedule->path, period_words(schedule));
        return SCHEDULE_REFUSED;
    }
    if (record->period[0] != '\0' && !period_is(&schedule->request->period, record->period))
        fail(ret_failure, EXIT_NOT_DONE, "%s: not run: what runs once per %s has succeeded; %s",
             schedule->path, record->period, advice);
    else if (record->done_by[0] != '\0' && strcmp(record->done_by, schedule->command) != 0)
        fail(ret_failure, EXIT_NOT_DONE, "%s: not run: '%s' has succeeded in this period; %s",
             schedule->path, record->done_by, advice);
    else
        fail(ret_failure, EXIT_NOT_ACQUIRED, "%s: done already for %s", schedule->path,
             period_words(schedule));
    return SCHEDULE_NOT_NEEDED;
}

/* The end of a period that had an attempt is no error, since that run may just outlast the period,
 * and reports its own outcome. */
static enum schedule_verdict explain_period_over(const struct schedule *schedule,
                                                 const struct record *record,
                                                 struct failure *ret_failure)
{
    if (record->period_end > (uint64_t)schedule->run.period_begin) {
        fail(ret_failure, EXIT_NOT_ACQUIRED, "%s: %s is over, and the job was started elsewhere",
             schedule->path, period_words(schedule));
        return SCHEDULE_NOT_NEEDED;
    }
    fail(ret_failure, EXIT_NOT_DONE,
         "%s: not run: %s was over before the lock was free ('lockfs status' tells who has it)",
         schedule->path, period_words(schedule));
    return SCHEDULE_REFUSED;
}

enum schedule_verdict schedule_plan(struct schedule *schedule, struct failure *ret_failure)
{
    const struct schedule_request *request = schedule->request;
    struct lockfs_run *run = &schedule->run;
    struct record record;

    *run = (struct lockfs_run){.due = request->started,
                               .flags = (schedule->any_owner ? LOCKFS_RUN_ANY_OWNER : 0) |
                                        (request->zone != NULL ? LOCKFS_RUN_SETS_ZONE : 0)};
    if (!request->has_period)
        return SCHEDULE_DUE;
    if (!cluster_date_check(schedule->place, schedule->path, ret_failure))
        return SCHEDULE_REFUSED;
    const int error = read_record(schedule, &record);
    if (error != 0)
        fail(ret_failure, exit_code_of(error), "%s: the job's record cannot be read: %s",
             schedule->path, explain(error));
    if (error != 0 || choose_zone(schedule, &record, ret_failure) != 0)
        return SCHEDULE_REFUSED;
    run->due = period_due(&request->period, request->started);
    const struct interval period = period_around(&request->period, (time_t)run->due);
    if (period.end == PERIOD_NEVER) {
        fail(ret_failure, EXIT_USAGE,
             "%s: '%s' is never due, since summer time in %s always skips its hour", schedule->path,
             request->period.expression, run->zone);
        return SCHEDULE_REFUSED;
    }
    run->period_begin = period.begin;
    run->period_end = period.end;
    run->attempts = request->attempts;
    period_write(&request->period, run->period, sizeof run->period);
    if (record.is_done && is_of_period(&record, run) && (record.is_own || schedule->any_owner))
        return explain_done(schedule, &record, ret_failure);
    return period_now() >= period.end ? explain_period_over(schedule, &record, ret_failure)
                                      : SCHEDULE_DUE;
}

static void explain_refusal(const struct schedule *schedule, int error, struct failure *ret_failure)
{
    const char *path = schedule->path;

    switch (error) {
    case ECANCELED:
        fail(ret_failure, EXIT_NOT_DONE,
             "%s: not run: the attempts for %s are used up (--attempts %u), and none has succeeded "
             "('lockfs jobs' tells how they ended)",
             path, period_words(schedule), schedule->run.attempts);
        break;
    case ETIME:
        fail(ret_failure, EXIT_NOT_DONE,
             "%s: not run: the voters do not confirm the date, or the cluster no longer knows "
             "whether %s was done; is this machine's clock right?",
             path, period_words(schedule));
        break;
    case EXDEV:
        fail(ret_failure, EXIT_UNAVAILABLE,
             "%s: the job has another time zone than %s, which cannot be read: give --time-zone",
             path, schedule->run.zone);
        break;
    case EPERM:
        fail(
            ret_failure, EXIT_NO_PERMISSION,
            "%s: the job's record belongs to another user, or to a learner that may not change "
            "it: remove it by 'lockfs jobs --forget', or share it by 'lockfs create --group' or by "
            "--any-owner on both sides",
            path);
        break;
    case EMLINK:
        fail(ret_failure, EXIT_NO_LOCK,
             "%s: not run: the file has a hard link, so it is not clear which job this is: remove "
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
             "%s: not run: there is no room to record it ('lockfs jobs --forget' removes old "
             "jobs, and 'lockfs top' tells of full disks)",
             path);
        break;
    default:
        fail(ret_failure, exit_code_of(error), "%s: the run cannot be recorded: %s", path,
             explain(error));
    }
}

static int ask_to_begin(const struct schedule *schedule, int fd)
{
    const struct period *period = &schedule->request->period;

    if (schedule->request->has_period) {
        struct lockfs_cron_run asked = {.run = schedule->run,
                                        .longest_gap = (uint32_t)period->crontab.longest_gap_s};
        snprintf(asked.expression, sizeof asked.expression, "%s", period->expression);
        if (ioctl(fd, LOCKFS_IOC_BEGIN_CRON_RUN, &asked) == 0)
            return 0;
        if (errno != ENOTTY) /* which is the answer of a daemon of version 0.9.0 */
            return errno;
    }
    return ioctl(fd, LOCKFS_IOC_BEGIN_RUN, &schedule->run) == 0 ? 0 : errno;
}

/* After a start or a takeover, a node may grant a lock before it knows the date (rule C29). */
static int ask_until_date_is_known(const struct schedule *schedule, int fd)
{
    enum { PAUSE_MS = 200 };
    const int64_t end_ms = now_ms() + LIMIT_SILENT_MS + 2 * LIMIT_PING_MS;
    int error;

    while ((error = ask_to_begin(schedule, fd)) == ETIME && now_ms() < end_ms &&
           cluster_date_may_be_unknown(schedule->place))
        usleep(PAUSE_MS * 1000);
    return error;
}

enum schedule_verdict schedule_begin(struct schedule *schedule, int fd, struct failure *ret_failure)
{
    int error = ask_until_date_is_known(schedule, fd);

    if (error == ETIME) {
        if (!cluster_date_check(schedule->place, schedule->path, ret_failure))
            return SCHEDULE_REFUSED;
        error = ask_to_begin(schedule, fd);
    }
    /* The job has got its zone while this process waited for the lock. */
    if (error == EXDEV) {
        const enum schedule_verdict verdict = schedule_plan(schedule, ret_failure);
        if (verdict != SCHEDULE_DUE)
            return verdict;
        error = ask_to_begin(schedule, fd);
    }
    if (error == 0)
        return SCHEDULE_DUE;
    if (error == EALREADY) {
        struct record record;
        read_record(schedule, &record); /* a failure leaves it empty */
        return explain_done(schedule, &record, ret_failure);
    }
    if (error == EBUSY) {
        fail(ret_failure, EXIT_NOT_ACQUIRED, "%s: the job is running", schedule->path);
        return SCHEDULE_BUSY;
    }
    explain_refusal(schedule, error, ret_failure);
    return SCHEDULE_REFUSED;
}

bool schedule_is_done(const struct schedule *schedule)
{
    struct record record;

    return read_record(schedule, &record) == 0 && record.is_done &&
           is_of_period(&record, &schedule->run);
}

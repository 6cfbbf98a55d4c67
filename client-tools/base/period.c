/*
 * Parses the periods of `lockfs run --once-per`, and computes their bounds in local time, including
 * across changes to and from daylight saving time.
 */
#include "period.h"

#include <stdio.h>
#include <string.h>

#include "fs/base/text.h"

enum {
    HOUR_S = 3600,
    DAY_S = 24 * HOUR_S,
    FIRST_MONDAY_S = 4 * DAY_S, /* 5 January 1970, from which weeks are counted */
    /* A job that starts just before a period counts for that period if it is early by at most
     * EARLY_S seconds, and by at most 1/EARLY_PARTS of a period. */
    EARLY_S = 5,
    EARLY_PARTS = 20,
};

/* How far to search for a matching date. The rarest one is a 29 February that falls on a given
 * weekday. */
#define SEARCH_S ((int64_t)41 * 366 * DAY_S)

static const struct {
    const char *name;
    const char *synonym; /* accepted but never stored, since 0.11.0 could not read it */
    int months;
    time_t seconds;
} words[] = {{"minute", NULL, 0, 60},
             {"hour", "hourly", 0, HOUR_S},
             {"day", "daily", 0, DAY_S},
             {"week", "weekly", 0, 7 * DAY_S},
             {"month", "monthly", 1, 0}};

/* The placeholder for a crontab expression that is too long for the `period` field of a run. A job
 * restored from the backup of an earlier release may have only this word. */
static const char any_expression[] = "crontab";

/* Copies the words of a text with one space between them. Returns false if they do not fit. */
static bool copy_words(const char *text, char *ret_words, size_t size)
{
    size_t used = 0;

    for (size_t length; *(text += strspn(text, " \t")) != '\0' && used < size; text += length) {
        length = strcspn(text, " \t");
        used += (size_t)snprintf(ret_words + used, size - used, "%s%.*s", used > 0 ? " " : "",
                                 (int)length, text);
    }
    return used < size;
}

/* Parses `text` as a period. Returns NULL on success, or else a description of what is wrong with
 * the text. */
static const char *parse(const char *text, struct period *ret_period)
{
    static char problem[256];
    char reason[200];
    uint64_t ms;

    *ret_period = (struct period){.months = 0};
    for (size_t i = 0; i < sizeof words / sizeof *words; i++) {
        if (strcmp(text, words[i].name) == 0 ||
            (words[i].synonym != NULL && strcmp(text, words[i].synonym) == 0)) {
            *ret_period = (struct period){.months = words[i].months, .seconds = words[i].seconds};
            return NULL;
        }
    }
    if (text_parse_duration((struct span){text, strlen(text)}, &ms) && ms != 0 && ms % 1000 == 0) {
        ret_period->seconds = (time_t)(ms / 1000);
        return NULL;
    }
    if (text[0] != '@' && strpbrk(text, " \t") == NULL)
        return "is not minute, hour, day, week, month, a time such as 15m, or the five fields of a "
               "crontab in quotes, such as '0 3 * * 1-5'";
    if (!copy_words(text, ret_period->expression, sizeof ret_period->expression))
        snprintf(reason, sizeof reason, "it is longer than %d bytes", LIMIT_EXPRESSION_BYTES);
    else if (crontab_parse(ret_period->expression, &ret_period->crontab, reason, sizeof reason))
        return NULL;
    snprintf(problem, sizeof problem, "is not a valid schedule: %s", reason);
    return problem;
}

bool period_parse(const char *text, struct period *ret_period)
{
    return parse(text, ret_period) == NULL;
}

const char *period_problem(const char *text)
{
    struct period period;

    return parse(text, &period);
}

bool period_is(const struct period *period, const char *text)
{
    struct period other;

    if (strcmp(text, any_expression) == 0)
        return period_has_expression(period);
    return period_parse(text, &other) && other.months == period->months &&
           other.seconds == period->seconds && crontab_equals(&other.crontab, &period->crontab);
}

bool period_has_expression(const struct period *period)
{
    return period->expression[0] != '\0';
}

void period_write(const struct period *period, char *ret_text, size_t size)
{
    static const struct {
        char name;
        time_t seconds;
    } units[] = {{'d', DAY_S}, {'h', HOUR_S}, {'m', 60}, {'s', 1}};
    size_t unit = 0;

    if (period_has_expression(period)) {
        snprintf(ret_text, size, "%s",
                 strlen(period->expression) < size ? period->expression : any_expression);
        return;
    }
    while (period->seconds % units[unit].seconds != 0)
        unit++;
    snprintf(ret_text, size, "%lld%c", (long long)(period->seconds / units[unit].seconds),
             units[unit].name);
    for (size_t i = 0; i < sizeof words / sizeof *words; i++) {
        if (words[i].months == period->months && words[i].seconds == period->seconds)
            snprintf(ret_text, size, "%s", words[i].name);
    }
}

/* Rounds `at` down to `origin` plus a multiple of `length`. */
static time_t begin_of(time_t at, time_t length, time_t origin)
{
    time_t past = (at - origin) % length;

    return at - (past < 0 ? past + length : past);
}

/* Converts a Unix time to a reading of the local clock, by adding the UTC offset at that time. */
static time_t local_of(time_t at)
{
    struct tm fields = {.tm_gmtoff = 0};

    localtime_r(&at, &fields);
    return at + fields.tm_gmtoff;
}

static time_t offset_at(time_t at)
{
    return local_of(at) - at;
}

/* Returns the first Unix time at which the local clock shows `local` or later. mktime(3) is
 * unsuitable, because its result is unspecified for times that the clock repeats or skips. */
static time_t first_time_at(time_t local)
{
    const time_t offset_before = offset_at(local - DAY_S);
    const time_t offset_after = offset_at(local + DAY_S);
    time_t at = local - (offset_before > offset_after ? offset_before : offset_after);
    time_t latest = local - (offset_before > offset_after ? offset_after : offset_before);

    while (local_of(at) < local && at < latest) {
        const time_t middle = at + (latest - at) / 2;
        if (local_of(middle) < local)
            at = middle + 1;
        else
            latest = middle;
    }
    return at;
}

/* Returns the period that contains `local`. Both argument and result are readings of the local
 * clock, not Unix times. */
static struct interval on_local_clock(const struct period *period, time_t local)
{
    struct tm fields;

    if (period->months == 0) {
        const time_t begin = begin_of(local, period->seconds, FIRST_MONDAY_S);
        return (struct interval){begin, begin + period->seconds};
    }
    gmtime_r(&local, &fields);
    struct tm first = {.tm_year = fields.tm_year, .tm_mon = fields.tm_mon, .tm_mday = 1};
    struct tm next = first;
    next.tm_mon += period->months;
    return (struct interval){timegm(&first), timegm(&next)};
}

static bool begins_at(const struct period *period, time_t at)
{
    const time_t local = local_of(at);

    return on_local_clock(period, local).begin == local;
}

/* Returns the period that contains `at`, for a crontab expression with a fixed hour and minute.
 * Such a job is due when the local clock first shows that time or a later one. */
static struct interval around_fixed_time(const struct crontab *crontab, time_t at)
{
    /* If the clock was set back within the last day, it may already have shown a later time than it
     * does now. So search backwards from the time that it would show without that change. */
    const time_t unchanged = at + offset_at(at - DAY_S);
    time_t last =
        crontab_seek(crontab, unchanged > local_of(at) ? unchanged : local_of(at), BACKWARD);

    while (first_time_at(last) > at)
        last = crontab_seek(crontab, last - 1, BACKWARD);
    return (struct interval){first_time_at(last),
                             first_time_at(crontab_seek(crontab, last + 1, FORWARD))};
}

/* Searches from `from` for the nearest time at which the local clock matches the crontab, or
 * returns PERIOD_NEVER. The search restarts at each change of the UTC offset. */
static time_t seek_shown(const struct crontab *crontab, time_t from, enum direction direction)
{
    for (time_t at = from; ((int64_t)at - from) * direction < SEARCH_S;) {
        const time_t offset = offset_at(at);
        const time_t due = crontab_seek(crontab, at + offset, direction) - offset;
        time_t stride_s = DAY_S;
        while (at != due && stride_s > 0) {
            const time_t next = (due - at) * direction < stride_s ? due : at + stride_s * direction;
            if (offset_at(next) == offset)
                at = next;
            else
                stride_s /= 2;
        }
        if (at == due)
            return due;
        at += direction;
    }
    return PERIOD_NEVER;
}

static struct interval around_wildcard(const struct crontab *crontab, time_t at)
{
    const time_t begin = seek_shown(crontab, at, BACKWARD);

    return (struct interval){begin > 0 ? begin : 0, seek_shown(crontab, at + 1, FORWARD)};
}

struct interval period_around(const struct period *period, time_t at)
{
    if (period_has_expression(period))
        return period->crontab.has_fixed_time ? around_fixed_time(&period->crontab, at)
                                              : around_wildcard(&period->crontab, at);
    if (period->months == 0 && period->seconds <= HOUR_S) {
        struct interval found = {at, at + 1};
        while (!begins_at(period, found.begin))
            found.begin--;
        while (!begins_at(period, found.end))
            found.end++;
        return found;
    }
    struct interval local = on_local_clock(period, local_of(at));
    /* Skip periods that have already ended. The local clock can show a time in such a period after
     * it was set back. */
    while (first_time_at(local.end) <= at)
        local = on_local_clock(period, local.end);
    return (struct interval){first_time_at(local.begin), first_time_at(local.end)};
}

time_t period_due(const struct period *period, time_t now)
{
    const struct interval around = period_around(period, now);
    const time_t left = around.end - now;

    return left > 0 && left <= EARLY_S && left * EARLY_PARTS <= around.end - around.begin
               ? around.end
               : now;
}

bool period_ignores_time_zone(const struct period *period)
{
    /* All UTC offsets are multiples of 15 minutes, so a period that divides 15 minutes has the same
     * bounds everywhere. */
    return period->seconds != 0 && HOUR_S / 4 % period->seconds == 0;
}

time_t period_longest_s(const struct period *period)
{
    if (period_has_expression(period))
        return period->crontab.longest_gap_s;
    return period->months > 0 ? (time_t)period->months * 31 * DAY_S : period->seconds;
}

time_t period_latest_end(const struct period *period, time_t now)
{
    return now + EARLY_S + period_longest_s(period) +
           (period_ignores_time_zone(period) ? 0 : HOUR_S);
}

time_t period_now(void)
{
    struct timespec now;

    clock_gettime(CLOCK_REALTIME, &now);
    return now.tv_sec;
}

/* The periods of `lockfs run --once-per`. See period.h. */
#include "period.h"

#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include "fs/base/text.h"

enum {
    HOUR_S = 3600,
    DAY_S = 24 * HOUR_S,
    FIRST_MONDAY_S = 4 * DAY_S, /* of 1970 */
    /* A job may be early by so many seconds, and by 1/EARLY_PARTS of its period. */
    EARLY_S = 5,
    EARLY_PARTS = 20,
};

static const struct {
    const char *name;
    struct period period;
} words[] = {{"minute", {0, 60}},
             {"hour", {0, HOUR_S}},
             {"day", {0, DAY_S}},
             {"week", {0, 7 * DAY_S}},
             {"month", {1, 0}}};

bool period_parse(const char *text, struct period *ret_period)
{
    uint64_t ms;

    for (size_t i = 0; i < sizeof words / sizeof *words; i++) {
        if (strcmp(text, words[i].name) == 0) {
            *ret_period = words[i].period;
            return true;
        }
    }
    if (!text_parse_duration((struct span){text, strlen(text)}, &ms) || ms == 0 || ms % 1000 != 0)
        return false;
    *ret_period = (struct period){.seconds = (time_t)(ms / 1000)};
    return true;
}

void period_write(const struct period *period, char *ret_text, size_t size)
{
    static const struct {
        char name;
        time_t seconds;
    } units[] = {{'d', DAY_S}, {'h', HOUR_S}, {'m', 60}, {'s', 1}};
    size_t unit = 0;

    while (period->seconds % units[unit].seconds != 0)
        unit++;
    snprintf(ret_text, size, "%lld%c", (long long)(period->seconds / units[unit].seconds),
             units[unit].name);
    for (size_t i = 0; i < sizeof words / sizeof *words; i++) {
        if (words[i].period.months == period->months && words[i].period.seconds == period->seconds)
            snprintf(ret_text, size, "%s", words[i].name);
    }
}

/* Rounds `at` down to `origin` plus a multiple of `length`. */
static time_t begin_of(time_t at, time_t length, time_t origin)
{
    time_t past = (at - origin) % length;

    return at - (past < 0 ? past + length : past);
}

/* What the local clock shows at a time, in seconds since it showed the beginning of 1970. */
static time_t local_of(time_t at)
{
    struct tm fields = {.tm_gmtoff = 0};

    localtime_r(&at, &fields);
    return at + fields.tm_gmtoff;
}

/* The first time at which the local clock shows `local` or more. mktime(3) would be free to choose
 * where that is shown twice or never. */
static time_t first_time_at(time_t local)
{
    const time_t offset_before = local_of(local - DAY_S) - (local - DAY_S);
    const time_t offset_after = local_of(local + DAY_S) - (local + DAY_S);
    time_t at = local - (offset_before > offset_after ? offset_before : offset_after);

    while (local_of(at) < local)
        at++;
    return at;
}

/* The period around a reading of the local clock, as two such readings. */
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

struct interval period_around(const struct period *period, time_t at)
{
    if (period->months == 0 && period->seconds <= HOUR_S) {
        struct interval found = {at, at + 1};
        while (!begins_at(period, found.begin))
            found.begin--;
        while (!begins_at(period, found.end))
            found.end++;
        return found;
    }
    struct interval local = on_local_clock(period, local_of(at));
    /* The clock may have been set back into a period that had ended. */
    while (first_time_at(local.end) <= at)
        local = on_local_clock(period, local.end);
    return (struct interval){first_time_at(local.begin), first_time_at(local.end)};
}

time_t period_due(const struct period *period, time_t now)
{
    const struct interval around = period_around(period, now);
    const time_t left = around.end - now;

    return left <= EARLY_S && left * EARLY_PARTS <= around.end - around.begin ? around.end : now;
}

bool period_ignores_zone(const struct period *period)
{
    /* All zones differ by multiples of a quarter of an hour. */
    return period->months == 0 && HOUR_S / 4 % period->seconds == 0;
}

time_t period_latest_end(const struct period *period, time_t now)
{
    const time_t length =
        period->months > 0 ? (time_t)period->months * 31 * DAY_S : period->seconds;

    return now + EARLY_S + length + (period_ignores_zone(period) ? 0 : HOUR_S);
}

time_t period_now(void)
{
    struct timespec now;

    clock_gettime(CLOCK_REALTIME, &now);
    return now.tv_sec;
}

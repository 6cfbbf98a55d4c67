/*
 * Tests where the periods of `lockfs run --once-per` begin, including across daylight saving
 * changes.
 */
#include <stdlib.h>
#include <string.h>

#include "client-tools/base/period.h"
#include "tests/lib/tap.h"

enum { HOUR = 3600, DAY = 24 * HOUR };

static const char london[] = "GMT0BST,M3.5.0/1,M10.5.0";
/* Its clocks skip midnight on 2026-03-08, and show it twice on 2026-11-01. */
static const char havana[] = "CST5CDT,M3.2.0/0,M11.1.0/1";
/* Its summer time is half an hour, until 2026-04-05 and from 2026-10-04. */
static const char lord_howe[] = "<+1030>-10:30<+11>-11,M10.1.0,M4.1.0";

static time_t utc(const char *text)
{
    struct tm fields = {.tm_sec = 0};

    strptime(text, "%Y-%m-%d %H:%M:%S", &fields);
    return timegm(&fields);
}

static struct period period_in(const char *text, const char *zone)
{
    struct period period;

    setenv("TZ", zone, 1);
    tzset();
    if (!period_parse(text, &period))
        abort();
    return period;
}

/* Both times are in UTC. */
static void is_in(const char *text, const char *zone, const char *at, const char *begin, int length)
{
    const struct period period = period_in(text, zone);
    const struct interval found = period_around(&period, utc(at));

    tap_ok(found.begin == utc(begin) && found.end - found.begin == length,
           "%s in %s: %s belongs to the %d seconds from %s", text, zone, at, length, begin);
}

/* Machines that start at different seconds of a period must find the same one. */
static void agrees(const char *text, const char *zone, const char *day)
{
    const struct period period = period_in(text, zone);
    struct interval last = period_around(&period, utc(day) - DAY);
    bool is_partition = true;

    for (time_t at = last.begin; at < utc(day) + DAY; at += 599) {
        while (at >= last.end && is_partition) {
            const struct interval next = period_around(&period, last.end);
            is_partition = next.begin == last.end && next.end > next.begin;
            last = next;
        }
        const struct interval found = period_around(&period, at);
        is_partition = is_partition && found.begin == last.begin && found.end == last.end;
    }
    tap_ok(is_partition, "%s in %s: periods around %s have no gap or overlap", text, zone, day);
}

static void is_due(const char *text, const char *now, const char *due)
{
    const struct period period = period_in(text, "UTC0");

    tap_ok(period_due(&period, utc(now)) == utc(due), "%s: a start at %s is due at %s", text, now,
           due);
}

static void is_refused(const char *text, const char *words)
{
    struct period period;

    tap_ok(!period_parse(text, &period) && strstr(period_problem(text), words) != NULL,
           "'%.30s' is refused with the words \"%s\"", text, words);
}

static void check_wrong_expressions(void)
{
    char too_long[2 * LIMIT_EXPRESSION_BYTES];

    is_refused("60 3 * * *", "in the minute, '60' is not a number from 0 to 59");
    is_refused("0 24 * * *", "in the hour, '24'");
    is_refused("0 3 0 * *", "in the day of the month, '0'");
    is_refused("0 3 ? * mon", "in the day of the month, '?'");
    is_refused("0 3 * 13 *", "in the month, '13'");
    is_refused("0 3 * * monday", "in the day of the week, 'monday' is not a number from 0 to 7 or");
    is_refused("0 3 * * 1%", "in the day of the week, '1%'");
    is_refused("0 3 * * sat-sun", "runs backwards (Sunday is also 7)");
    is_refused("5/10 * * * *", "in the minute, a step needs a star or a range");
    is_refused("*/0 * * * *", "in the minute, the step");
    is_refused("*5 * * * *", "in the minute, '5' is not expected");
    is_refused("4294967296 * * * *", "in the minute, '4294967296'");
    is_refused("1, * * * *", "in the minute, a number is missing");
    is_refused("0 0 30 2 *", "never due");
    is_refused("0 0 3 * * *", "not 6: no seconds");
    is_refused("0 3 * *", "not 4");
    is_refused("@reboot", "schedules are @hourly");
    is_refused("0", "in quotes");
    snprintf(too_long, sizeof too_long, "%0*d 3 * * *", LIMIT_EXPRESSION_BYTES - 7, 0);
    is_refused(too_long, "longer than");
    tap_ok(period_problem(too_long + 1) == NULL, "the longest expression is accepted");
}

/* tests/cluster/cron_times.t compares many more with Debian's cron. */
static void check_expressions(void)
{
    is_in("0 3 * * 1-5", "UTC0", "2026-12-28 02:59:59", "2026-12-25 03:00:00", 3 * DAY);
    is_in("0 3 * * 1-5", "UTC0", "2026-12-28 03:00:00", "2026-12-28 03:00:00", DAY);
    is_in("0 0 29 2 *", london, "2026-12-28 03:00:00", "2024-02-29 00:00:00", 1461 * DAY);
    is_in("* 0 29 2 *", london, "2026-12-28 03:00:00", "2024-02-29 00:59:00", 1461 * DAY - 59 * 60);
    is_in("0 0 13 * 5", "UTC0", "2026-12-12 00:00:00", "2026-12-11 00:00:00", 2 * DAY);
    is_in("0 0 */2 * 5", "UTC0", "2026-12-12 00:00:00", "2026-12-11 00:00:00", 14 * DAY);
    is_in("30 1 * * *", london, "2026-03-29 01:00:00", "2026-03-29 01:00:00", 23 * HOUR + 1800);
    is_in("*/30 1 * * *", london, "2026-03-29 01:00:00", "2026-03-28 01:30:00", 46 * HOUR + 1800);
    is_in("30 1 * * *", london, "2026-10-25 01:10:00", "2026-10-25 00:30:00", 25 * HOUR);
    is_in("30 * * * *", london, "2026-10-25 01:10:00", "2026-10-25 00:30:00", HOUR);
    is_due("0 3 * * *", "2026-12-23 02:59:57", "2026-12-23 03:00:00");

    const struct period skipped = period_in("* 1 25-31 3 */7", london);
    tap_ok(period_around(&skipped, utc("2026-12-23 00:00:00")).end == PERIOD_NEVER,
           "an hour that summer time always skips is never due");
    const struct period weekend = period_in("0  3 * *\t6,0", "UTC0");
    tap_ok(period_is(&weekend, "00 3 * jan-DEC Sat-7") && !period_is(&weekend, "0 3 * * 6") &&
               !period_is(&weekend, "0 3 1-31 * 6,0") && !period_is(&weekend, "day"),
           "expressions are compared by their meaning");
    tap_ok(period_longest_s(&weekend) == 6 * DAY, "the longest period of a weekend job has 6 days");
}

int main(void)
{
    static const char *const wrong[] = {"", "0", "days", "500ms", "1.5", "-1h", "month "};
    static const char *const periods[] = {
        "7m", "hour", "90m", "2h", "day", "15,45 0-2 * * *", "*/20 0-2 * * *"};
    static const char *const changes[][2] = {
        {london, "2026-03-29 01:00:00"},    {london, "2026-10-25 01:00:00"},
        {havana, "2026-03-08 05:00:00"},    {havana, "2026-11-01 05:00:00"},
        {lord_howe, "2026-04-04 15:00:00"}, {lord_howe, "2026-10-03 15:00:00"}};
    struct period period;

    is_in("1d", "UTC0", "2026-12-23 22:59:59", "2026-12-23 00:00:00", DAY);
    is_in("day", "CET-1", "2026-12-23 22:59:59", "2026-12-22 23:00:00", DAY);
    is_in("day", "CET-1", "2026-12-23 23:00:00", "2026-12-23 23:00:00", DAY);
    is_in("week", "UTC0", "2026-12-27 23:59:59", "2026-12-21 00:00:00", 7 * DAY);
    is_in("week", "UTC0", "2026-12-28 00:00:00", "2026-12-28 00:00:00", 7 * DAY);
    is_in("month", "CET-1", "2026-12-23 22:59:59", "2026-11-30 23:00:00", 31 * DAY);
    is_in("month", london, "2026-03-01 00:00:00", "2026-03-01 00:00:00", 31 * DAY - HOUR);
    is_in("15m", "UTC0", "2026-12-23 22:59:59", "2026-12-23 22:45:00", 900);
    is_in("minute", "UTC0", "2026-12-23 22:10:30", "2026-12-23 22:10:00", 60);
    is_in("hour", "IST-5:30", "2026-12-23 22:10:00", "2026-12-23 21:30:00", HOUR);
    is_in("day", london, "2026-03-29 00:30:00", "2026-03-29 00:00:00", 23 * HOUR);
    is_in("6h", london, "2026-03-29 05:00:00", "2026-03-29 05:00:00", 6 * HOUR);
    is_in("hour", london, "2026-10-25 00:30:00", "2026-10-25 00:00:00", HOUR);
    is_in("hour", london, "2026-10-25 01:30:00", "2026-10-25 01:00:00", HOUR);
    is_in("day", havana, "2026-03-08 12:00:00", "2026-03-08 05:00:00", 23 * HOUR);
    is_in("day", havana, "2026-11-01 05:30:00", "2026-11-01 04:00:00", 25 * HOUR);
    for (size_t i = 0; i < sizeof periods / sizeof *periods; i++)
        for (size_t k = 0; k < sizeof changes / sizeof *changes; k++)
            agrees(periods[i], changes[k][0], changes[k][1]);
    is_due("day", "2026-12-23 23:59:57", "2026-12-24 00:00:00");
    is_due("day", "2026-12-23 23:59:02", "2026-12-23 23:59:02");
    is_due("2s", "2026-12-23 23:59:59", "2026-12-23 23:59:59");
    for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++)
        tap_ok(!period_parse(wrong[i], &period), "'%s' is no period", wrong[i]);
    check_expressions();
    check_wrong_expressions();
    return tap_done();
}

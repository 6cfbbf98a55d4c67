/* The periods of `lockfs run --once-per`: where they begin, also when clocks change for summer. */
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

int main(void)
{
    static const char *const wrong[] = {"", "0", "days", "500ms", "1.5", "-1h", "month "};
    static const char *const periods[] = {"7m", "hour", "90m", "2h", "day"};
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
    return tap_done();
}

/*
 * Tests, with fake clocks, which jumps of the hardware clock count as a pause of the machine, and
 * how often that clock is read.
 */
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "fs/io/os/clock.h"
#include "tests/lib/tap.h"

static struct {
    int64_t clock_ms;
    int64_t wall_ahead_ms;
    int64_t rtc_ahead_ms;
    int64_t cost_ms;
    unsigned readings;
} fake;

static ssize_t read_rtc(char *text, size_t size)
{
    fake.readings++;
    fake.clock_ms += fake.cost_ms;
    return snprintf(text, size, "%lld\n", (long long)(fake.clock_ms + fake.rtc_ahead_ms) / 1000);
}

#define clock_ns()             ((uint64_t)fake.clock_ms * 1000000)
#define clock_ms()             ((uint64_t)fake.clock_ms)
#define clock_wall_ms()        (fake.clock_ms + fake.wall_ahead_ms)
#define open(path, flags)      0
#define read(file, text, size) read_rtc(text, size)
#define close(file)            ((void)(file))
#define rtc_check_pause        check_fake_pause
#include "fs/io/os/rtc.c" /* NOLINT(bugprone-suspicious-include) */

#define EPOCH_MS INT64_C(1800000000000)

static struct rtc_watch watch;

static uint64_t after(int64_t ms)
{
    fake.clock_ms += ms;
    return rtc_check_pause(&watch, clock_ms());
}

/* `phase_ms` is the part of a second that the RTC does not show. */
static void begin(int64_t phase_ms, int64_t rtc_behind_ms)
{
    memset(&watch, 0, sizeof watch);
    memset(&fake, 0, sizeof fake);
    fake.wall_ahead_ms = EPOCH_MS + phase_ms;
    fake.rtc_ahead_ms = fake.wall_ahead_ms - rtc_behind_ms;
    after(5000);
}

static uint64_t after_leap(int64_t rtc_ms, int64_t wall_ms)
{
    fake.rtc_ahead_ms += rtc_ms;
    fake.wall_ahead_ms += wall_ms;
    return after(100);
}

int main(void)
{
    bool is_quiet = true;
    bool is_covered = true;
    bool ignores_setting = true;
    bool sees_behind_agent = true;

    for (int64_t phase_ms = 0; phase_ms < 1000; phase_ms += 7) {
        begin(phase_ms, 0);
        for (int i = 0; i < 100; i++)
            is_quiet = is_quiet && !after(37) && !after_leap(i % 2 ? -500 : 500, 0);
        for (int64_t pause_ms = 3000; pause_ms < 15000; pause_ms += 1234) {
            begin(phase_ms, 0);
            const int64_t seen_ms = (int64_t)after_leap(pause_ms, 0);
            is_covered =
                is_covered && seen_ms >= pause_ms && seen_ms <= pause_ms + 2000 && !after(100);
        }
        for (int64_t error_ms = -500; error_ms <= 500; error_ms += 500) {
            begin(phase_ms, 3600000);
            ignores_setting = ignores_setting && !after_leap(3600000 + error_ms, 0);
        }
        begin(phase_ms, 0);
        sees_behind_agent = sees_behind_agent && after_leap(13000, 13000) >= 13000;
    }
    tap_ok(is_quiet, "whole seconds, and the kernel's corrections of half a second, are no pause");
    tap_ok(is_covered, "a pause of three seconds or more is reported once, and never too short");
    tap_ok(ignores_setting, "an RTC that is set to the system time is no pause");
    tap_ok(sees_behind_agent, "a pause is noticed although the system time was corrected at once");

    begin(0, 0);
    tap_ok(!after_leap(0, 3600000) && !after_leap(3600000, 0),
           "a step of the system time, which the RTC follows later, is no pause");

    begin(0, 0);
    for (int i = 0; i < 1000; i++)
        after(1);
    tap_equal(fake.readings, 1 + 1000 / INTERVAL_MS,
              "a busy node reads the RTC only once in each interval");

    begin(0, 0);
    fake.cost_ms = 3000;
    is_quiet = true;
    for (int i = 0; i < 1000; i++)
        is_quiet = is_quiet && !after(100);
    tap_ok(is_quiet && fake.readings == 3, "a slow RTC is no pause, and is seldom read");
    return tap_done();
}

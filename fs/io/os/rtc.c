/*
 * Detects pauses of a virtual machine by comparing the hardware clock (RTC), which keeps running
 * during a pause, with the daemon's monotonic clock, which does not.
 */
#include "rtc.h"

#include <fcntl.h>
#include <stdbool.h>
#include <stdlib.h>
#include <sys/param.h>
#include <unistd.h>

#include "clock.h"
#include "fs/base/defaults.h"

/* The interval between RTC readings is at least INTERVAL_MS, and at least COST_FACTOR times the
 * duration of one reading. */
enum { INTERVAL_MS = 20, COST_FACTOR = 200 };

/* The RTC counts whole seconds, so a reading lags by up to TICK_MS. The kernel and hwclock set an
 * RTC with an error of up to SETTING_MS. */
enum { TICK_MS = 1000, SETTING_MS = 600 };

/* Returns the RTC's time, or 0 if there is no RTC or it cannot be read. */
static int64_t read_rtc_ms(void)
{
    char text[16] = "";
    const int file = open(RTC_PATH, O_RDONLY | O_CLOEXEC);

    if (file < 0)
        return 0;
    const ssize_t len = read(file, text, sizeof text - 1);
    close(file);
    return len > 0 ? strtoll(text, NULL, 10) * 1000 : 0;
}

/* Whether the RTC jumped only because somebody set it to the system time. If the system time jumped
 * as well, a guest agent may have corrected it after a pause, so the jump is treated as a pause. */
static bool was_set(const struct rtc_watch *before, const struct rtc_watch *now, int64_t passed_ms)
{
    const int64_t behind_ms = now->wall_ms - now->rtc_ms;

    return behind_ms > -SETTING_MS && behind_ms < TICK_MS + SETTING_MS &&
           now->wall_ms - before->wall_ms - passed_ms < TICK_MS;
}

uint64_t rtc_check_pause(struct rtc_watch *watch, uint64_t now_ms)
{
    if (now_ms < watch->next_ms)
        return 0;
    const struct rtc_watch before = *watch;
    const uint64_t began_ns = clock_ns();
    const int64_t rtc_ms = read_rtc_ms();
    const int64_t wall_ms = clock_wall_ms();
    const uint64_t ended_ms = clock_ms();

    /* Base the interval on the faster of the last two readings. A single slow one may only mean
     * that the process had to wait for a CPU. */
    watch->cost_us = (clock_ns() - began_ns) / 1000;
    watch->next_ms =
        ended_ms + MAX(INTERVAL_MS, MIN(watch->cost_us, before.cost_us) * COST_FACTOR / 1000);
    if (rtc_ms <= 0)
        return 0;
    watch->rtc_ms = rtc_ms;
    watch->wall_ms = wall_ms;
    watch->clock_ms = began_ns / 1000000;

    const int64_t passed_ms = (int64_t)(ended_ms - before.clock_ms);
    const int64_t leap_ms = rtc_ms - before.rtc_ms - passed_ms;
    /* Allow for the rates of the two clocks to differ by one percent. */
    if (!before.rtc_ms || leap_ms < TICK_MS + SETTING_MS + passed_ms / 100 ||
        was_set(&before, watch, passed_ms))
        return 0;
    return (uint64_t)leap_ms + TICK_MS + (before.cost_us + watch->cost_us) / 1000;
}

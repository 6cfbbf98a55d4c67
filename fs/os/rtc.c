/* Compares the hardware clock with the daemon's clock. See rtc.h. */
#include "rtc.h"

#include <fcntl.h>
#include <stdbool.h>
#include <stdlib.h>
#include <sys/param.h>
#include <unistd.h>

#include "clock.h"
#include "fs/base/defaults.h"

/* Two readings are at least INTERVAL_MS apart, and at least COST_FACTOR times as long as one
 * takes. */
enum { INTERVAL_MS = 20, COST_FACTOR = 200 };

/* A reading is up to TICK_MS too early. The kernel and hwclock set an RTC to within SETTING_MS. */
enum { TICK_MS = 1000, SETTING_MS = 600 };

/* Returns 0 if there is no RTC, or if it does not answer. */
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

/* Whether the RTC has leapt because it was set to the system time. If the system time has leapt
 * with it, a guest agent may have corrected that after a pause, so that counts as a pause. */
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

    /* One slow reading means little: the process may have waited for a processor. */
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
    /* The rates of the two clocks may differ by a percent. */
    if (!before.rtc_ms || leap_ms < TICK_MS + SETTING_MS + passed_ms / 100 ||
        was_set(&before, watch, passed_ms))
        return 0;
    return (uint64_t)leap_ms + TICK_MS + (before.cost_us + watch->cost_us) / 1000;
}

/*
 * Tests that the event loop can arm its timer for every wait close to one second. Release 0.11.0
 * passed 1,000,000,000 nanoseconds to the kernel for one of them, and failed an assertion.
 */
#include <sys/timerfd.h>
#include <time.h>

#include "fs/daemon/loop_internal.h"
#include "tests/lib/tap.h"

static long now_ns;

/* Takes the place of the C library's function, so that the test decides how much time is left. */
int clock_gettime(clockid_t clock, struct timespec *ret_now)
{
    (void)clock;
    *ret_now = (struct timespec){.tv_sec = 1, .tv_nsec = now_ns};
    return 0;
}

int main(void)
{
    static struct cluster cluster;
    static struct daemon daemon;
    long too_long = 0;

    cluster.settings.election_ms = 500;
    daemon.cluster = &cluster;
    daemon.timer_at_ms = 2000;
    daemon.timer_file = timerfd_create(CLOCK_BOOTTIME, TFD_CLOEXEC);
    /* The loop extends a wait by 0.1%, so it waits for one second when about 999 ms are left. */
    for (now_ns = 990000; now_ns <= 1010000; now_ns++) {
        struct itimerspec left = {0};

        loop__arm_timer(&daemon);
        timerfd_gettime(daemon.timer_file, &left);
        too_long += left.it_value.tv_sec * 1000 + left.it_value.tv_nsec / 1000000 > 1000;
    }
    tap_equal(too_long, 0, "the timer accepts each wait of about a second, and is not set later");
    return tap_done();
}

/*
 * Tests the daemon's clock on a simulated machine. The system clock is slewed, the machine sleeps,
 * and the process is stopped at any point, even between two readings of the kernel's clocks.
 */
#include <stdlib.h>
#include <time.h>

#include "fs/io/os/clock.h"
#include "tests/lib/random_below.h"
#include "tests/lib/tap.h"

enum { US = 1000, MS = 1000 * US, S = 1000 * MS };

/* What the kernel counts. `monotonic_ns` is `raw_ns` at another rate. */
static int64_t raw_ns;
static int64_t monotonic_ns;
static int64_t slept_ns;
static int64_t slewed_ppm;
/* One of so many readings is followed by a stop, or a sleep; 0: none. */
static uint64_t trouble;

static int64_t true_ns(void)
{
    return raw_ns + slept_ns;
}

static void pass(int64_t ns)
{
    raw_ns += ns;
    monotonic_ns += ns + ns / 1000 * slewed_ppm / 1000;
}

/* In the place of the C library's. */
int clock_gettime(clockid_t clock, struct timespec *ret_now)
{
    const int64_t now_ns = clock == CLOCK_MONOTONIC_RAW ? raw_ns
                           : clock == CLOCK_MONOTONIC   ? monotonic_ns
                                                        : monotonic_ns + slept_ns;
    *ret_now = (struct timespec){.tv_sec = now_ns / S, .tv_nsec = now_ns % S};
    pass(20 + (int64_t)random_below(30));
    if (trouble && random_below(trouble) == 0)
        pass((int64_t)random_below(10) * S + (int64_t)random_below(S));
    if (trouble && random_below(trouble) == 0)
        slept_ns += (int64_t)random_below(100) * S + MS;
    return 0;
}

static void test_slewed(int64_t ppm)
{
    slewed_ppm = ppm;
    const int64_t before_ns = true_ns() - (int64_t)clock_ns();
    for (int i = 0; i < 3600; i++)
        pass(S);
    const int64_t off_ns = true_ns() - (int64_t)clock_ns() - before_ns;
    tap_ok(llabs(off_ns) < US, "the clock ignores an hour of slewing by %lld ppm: %lld ns off",
           (long long)ppm, (long long)off_ns);
}

static void test_sleep(void)
{
    const uint64_t before_ns = clock_ns();
    slept_ns += 3600LL * S;
    const int64_t off_ns = (int64_t)(clock_ns() - before_ns) - 3600LL * S;
    tap_ok(llabs(off_ns) < US, "the clock counts an hour of sleep: %lld ns off", (long long)off_ns);
}

static void test_trouble(void)
{
    uint64_t last_ns = clock_ns();
    long early = 0;
    long late = 0;
    long back = 0;
    trouble = 20;
    for (long i = 0; i < 300000; i++) {
        slewed_ppm = (int64_t)random_below(166667) - 83333;
        const int64_t before_ns = true_ns();
        const uint64_t now_ns = clock_ns();
        early += (int64_t)now_ns < before_ns - 100 * US;
        late += (int64_t)now_ns > true_ns();
        back += now_ns < last_ns;
        last_ns = now_ns;
    }
    trouble = 0;
    tap_equal(early, 0, "no reading is earlier than its call");
    tap_equal(late, 0, "no reading is later than its return");
    tap_equal(back, 0, "the clock never goes back");
}

int main(void)
{
    const char *seed = getenv("SEED");
    raw_ns = 1000LL * S;
    random_state = seed ? strtoull(seed, NULL, 10) : 1 + (uint64_t)time(NULL);
    tap_note("SEED=%llu", (unsigned long long)random_state);
    monotonic_ns = 990LL * S; /* slewed since it was started */
    slept_ns = 5000LL * S;
    test_slewed(0);
    test_slewed(-83333);
    test_slewed(83333);
    test_sleep();
    test_trouble();
    return tap_done();
}

/*
 * LD_PRELOAD: steps and slews the system clocks. The file $LOCKFS_TEST_CLOCK contains up to three
 * numbers:
 *
 * 1. The offset of the wall clock in seconds, which may be negative. Other clocks are not stepped.
 * 2. The rate error of all clocks except CLOCK_MONOTONIC_RAW, in parts per million. Negative means
 *    slow.
 * 3. The second of CLOCK_MONOTONIC_RAW at which that rate error began.
 */
#include <stdlib.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/timerfd.h>
#include <time.h>

#include <fcntl.h>
#include <unistd.h>

enum { NS = 1000000000 };

struct shift {
    long wall_s;
    long slewed_ppm;
    long since_s;
};

static struct shift read_shift(void)
{
    const char *path = getenv("LOCKFS_TEST_CLOCK");
    char text[80] = "";
    char *rest = text;
    int fd = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    if (fd < 0)
        return (struct shift){0};
    if (read(fd, text, sizeof text - 1) < 0)
        text[0] = '\0';
    close(fd);
    const long wall_s = strtol(rest, &rest, 10);
    const long slewed_ppm = strtol(rest, &rest, 10);
    return (struct shift){wall_s, slewed_ppm, strtol(rest, &rest, 10)};
}

int clock_gettime(clockid_t clock, struct timespec *now)
{
    const struct shift shift = read_shift();
    struct timespec raw;
    int error = (int)syscall(SYS_clock_gettime, clock, now);
    if (error || clock == CLOCK_MONOTONIC_RAW)
        return error;
    syscall(SYS_clock_gettime, CLOCK_MONOTONIC_RAW, &raw);
    /* Seconds multiplied by parts per million give microseconds. */
    const long long ahead_ns = (raw.tv_sec - shift.since_s) * shift.slewed_ppm * 1000LL +
                               raw.tv_nsec / 1000 * shift.slewed_ppm / 1000;
    const long long ns = now->tv_nsec + (shift.slewed_ppm ? ahead_ns : 0);
    now->tv_sec += ns / NS;
    now->tv_nsec = ns % NS;
    if (now->tv_nsec < 0) {
        now->tv_nsec += NS;
        now->tv_sec--;
    }
    if (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)
        now->tv_sec += shift.wall_s;
    return 0;
}

/* Scales a timer by the rate error, so that it fires late on a slow clock. Supports only one-shot
 * timers on CLOCK_BOOTTIME. */
int timerfd_settime(int fd, int flags, const struct itimerspec *when, struct itimerspec *old)
{
    const struct timespec *value = &when->it_value;
    struct timespec now = {0};
    if (!value->tv_sec && !value->tv_nsec)
        return (int)syscall(SYS_timerfd_settime, fd, flags, when, old);
    if (flags & TFD_TIMER_ABSTIME)
        clock_gettime(CLOCK_BOOTTIME, &now);
    const long long ns =
        (value->tv_sec - now.tv_sec) * (long long)NS + value->tv_nsec - now.tv_nsec;
    const long long true_ns = ns > 0 ? ns * 1000 / (1000 + read_shift().slewed_ppm / 1000) : 0;
    struct itimerspec slewed = {.it_value = {true_ns / NS, true_ns % NS + 1}};
    return (int)syscall(SYS_timerfd_settime, fd, 0, &slewed, old);
}

int gettimeofday(struct timeval *restrict now, void *restrict zone)
{
    struct timespec time;
    (void)zone;
    int error = clock_gettime(CLOCK_REALTIME, &time);
    now->tv_sec = time.tv_sec;
    now->tv_usec = time.tv_nsec / 1000;
    return error;
}

time_t time(time_t *ret_now)
{
    struct timespec now = {0};
    clock_gettime(CLOCK_REALTIME, &now);
    if (ret_now)
        *ret_now = now.tv_sec;
    return now.tv_sec;
}

/*
 * LD_PRELOAD: freezes the wall clock at the Unix time in the file $LOCKFS_TEST_CLOCK. All other
 * clocks run normally.
 *
 * With $LOCKFS_TEST_ALARM, the process gets its own wall clock, which each sleep() advances
 * instantly, but never beyond the frozen time. This lets cron pass through every minute up to that
 * time without waiting. When it does have to wait, the file $LOCKFS_TEST_ALARM contains the time
 * that it waits for.
 */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

static time_t own_s;

static time_t read_clock(void)
{
    const char *path = getenv("LOCKFS_TEST_CLOCK");
    char text[32] = "";
    const int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    if (file < 0 || read(file, text, sizeof text - 1) <= 0)
        abort();
    close(file);
    return strtol(text, NULL, 10);
}

time_t time(time_t *ret_now)
{
    const time_t now = own_s ? own_s : read_clock();
    if (getenv("LOCKFS_TEST_ALARM"))
        own_s = now;
    if (ret_now)
        *ret_now = now;
    return now;
}

int clock_gettime(clockid_t clock, struct timespec *now)
{
    if (clock != CLOCK_REALTIME && clock != CLOCK_REALTIME_COARSE)
        return (int)syscall(SYS_clock_gettime, clock, now);
    *now = (struct timespec){.tv_sec = time(NULL)};
    return 0;
}

int gettimeofday(struct timeval *restrict now, void *restrict zone)
{
    (void)zone;
    *now = (struct timeval){.tv_sec = time(NULL)};
    return 0;
}

unsigned sleep(unsigned seconds)
{
    const char *path = getenv("LOCKFS_TEST_ALARM");
    if (!path)
        return nanosleep(&(struct timespec){.tv_sec = seconds}, NULL) == 0 ? 0 : seconds;
    own_s = time(NULL) + seconds;
    if (own_s <= read_clock())
        return 0;
    const int file = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0644);
    dprintf(file, "%lld\n", (long long)own_s);
    close(file);
    while (own_s > read_clock())
        nanosleep(&(struct timespec){.tv_nsec = 10000000}, NULL);
    return 0;
}

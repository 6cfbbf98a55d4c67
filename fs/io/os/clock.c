/* Reads the monotonic clock that leases are measured by, and the wall clock. */
#include "clock.h"

#include "fs/lockfs.h"

uint64_t clock_ns(void)
{
    return (uint64_t)lockfs_clock_ns();
}

uint64_t clock_ms(void)
{
    return clock_ns() / 1000000;
}

int64_t clock_wall_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

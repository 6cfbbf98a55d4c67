/*
 * The monotonic clock by which the daemon measures leases, election timeouts and all other timeouts
 * (rule C2). It is the same clock that clients read with lockfs_clock_ns() in lockfs.h.
 */
#ifndef FS_IO_OS_CLOCK_H
#define FS_IO_OS_CLOCK_H

#include <stdint.h>

uint64_t clock_ns(void);
uint64_t clock_ms(void);

/* Returns Unix time in milliseconds. This clock can be stepped, so no lease depends on it. */
int64_t clock_wall_ms(void);

#endif

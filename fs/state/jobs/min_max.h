/* The minimum and maximum of two times or durations. */
#ifndef FS_STATE_JOBS_MIN_MAX_H
#define FS_STATE_JOBS_MIN_MAX_H

#include <stdint.h>

static inline int64_t least(int64_t a, int64_t b)
{
    return a < b ? a : b;
}

static inline int64_t most(int64_t a, int64_t b)
{
    return a > b ? a : b;
}

#endif

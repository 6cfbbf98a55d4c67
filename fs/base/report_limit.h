/* Rate limiting for log messages. */
#ifndef FS_BASE_REPORT_LIMIT_H
#define FS_BASE_REPORT_LIMIT_H

#include <stdbool.h>
#include <stdint.h>

/* A rate limit for messages that others can trigger at will. It allows a burst of
 * REPORT_LIMIT_BURST messages, and then one every REPORT_LIMIT_REFILL_MS. Initialize it with
 * zeros. */
struct report_limit {
    uint32_t spent;
    uint64_t refilled_ms;
    uint64_t left_out;
};

enum { REPORT_LIMIT_BURST = 10, REPORT_LIMIT_REFILL_MS = 6000 };

/* Returns whether a message may be logged at `now_ms`. If so, `*ret_left_out` is the number of
 * messages that were suppressed since the previous one. */
bool report_limit_take(struct report_limit *limit, uint64_t now_ms, uint64_t *ret_left_out);

#endif

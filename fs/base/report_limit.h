/* Limits how often something is reported. Pure. */
#ifndef FS_BASE_REPORT_LIMIT_H
#define FS_BASE_REPORT_LIMIT_H

#include <stdbool.h>
#include <stdint.h>

/* A rate limit for messages that others can cause at will: REPORT_LIMIT_BURST of them at once, and
 * then one each REPORT_LIMIT_REFILL_MS. All zeros at first. */
struct report_limit {
    uint32_t spent;
    uint64_t refilled_ms;
    uint64_t left_out;
};

enum { REPORT_LIMIT_BURST = 10, REPORT_LIMIT_REFILL_MS = 6000 };

/* Whether a message may be sent at `now_ms`. If so, `ret_left_out` is the number of those that were
 * left out before it. */
bool report_limit_take(struct report_limit *limit, uint64_t now_ms, uint64_t *ret_left_out);

#endif

/* Limits the rate of log messages with a token bucket. */
#include "report_limit.h"

bool report_limit_take(struct report_limit *limit, uint64_t now_ms, uint64_t *ret_left_out)
{
    uint64_t refill = (now_ms - limit->refilled_ms) / REPORT_LIMIT_REFILL_MS;

    if (refill >= limit->spent) {
        limit->spent = 0;
        limit->refilled_ms = now_ms;
    } else {
        limit->spent -= (uint32_t)refill;
        limit->refilled_ms += refill * REPORT_LIMIT_REFILL_MS;
    }
    if (limit->spent == REPORT_LIMIT_BURST) {
        limit->left_out++;
        return false;
    }
    limit->spent++;
    *ret_left_out = limit->left_out;
    limit->left_out = 0;
    return true;
}

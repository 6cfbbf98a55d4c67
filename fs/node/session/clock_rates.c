/*
 * The leader measures how fast each member's clock runs, because leases are safe only while the
 * drift is bounded (promise B1).
 *
 * Each renewal carries its sender's clock reading. Network delay varies, but the fastest renewal of
 * one minute takes about as long as the fastest of the next. So any change in the clock offset
 * between those two renewals is drift. The leader warns when it exceeds half of what leases allow
 * for, but does not exclude the member.
 */
#include "session_internal.h"

enum { MINUTE_MS = 60 * 1000, RENEWALS_MIN = 5, PERMILLE_MAX = 999 };

/* Clock readings above this value are ignored, so that the arithmetic cannot overflow. */
#define CLOCK_MS_MAX (UINT64_C(1) << 50)

static void report_if_wrong(struct session *session, const struct tracked_session *tracked)
{
    if (session_clock_is_wrong(session, tracked->node))
        step_notice(session->step, (struct node_notice){.type = NODE_NOTICE_CLOCK,
                                                        .node = tracked->node,
                                                        .permille = tracked->clock.permille});
}

void session__compare_clocks(struct session *session, struct tracked_session *tracked,
                             uint64_t their_ms)
{
    struct clock_comparison *clock = &tracked->clock;
    const uint64_t now_ms = session->step->now_ms;
    const struct clock_reading reading = {now_ms, (int64_t)(their_ms - now_ms)};
    if (their_ms > CLOCK_MS_MAX)
        return;
    /* Keep the least delayed renewal, which is the one whose clock reading is furthest ahead. */
    if (!clock->count++ || reading.ahead_ms > clock->best.ahead_ms)
        clock->best = reading;
    if (clock->count == 1)
        clock->began_ms = now_ms;
    if (now_ms < clock->began_ms + MINUTE_MS || clock->count < RENEWALS_MIN)
        return;
    if (clock->before.at_ms && clock->best.at_ms > clock->before.at_ms + MINUTE_MS / 4) {
        const int64_t passed_ms = (int64_t)(clock->best.at_ms - clock->before.at_ms);
        const int64_t permille = (clock->best.ahead_ms - clock->before.ahead_ms) * 1000 / passed_ms;
        clock->permille = permille > PERMILLE_MAX    ? PERMILLE_MAX
                          : permille < -PERMILLE_MAX ? -PERMILLE_MAX
                                                     : (int32_t)permille;
        report_if_wrong(session, tracked);
    }
    clock->before = clock->best;
    clock->count = 0;
}

int32_t session_clock_permille(const struct session *session, uint64_t node)
{
    const struct tracked_session *tracked =
        session_leads(session) ? session__find_tracked(session, node) : NULL;
    return tracked ? tracked->clock.permille : 0;
}

bool session_clock_is_wrong(const struct session *session, uint64_t node)
{
    const int32_t permille = session_clock_permille(session, node);
    const int32_t allowed = (int32_t)step_max_drift_permille(session->step);
    return 2 * permille > allowed || -2 * permille > allowed;
}

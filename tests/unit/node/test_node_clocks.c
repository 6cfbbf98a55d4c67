/*
 * Tests that the leader detects a clock that runs faster or slower than its own, and does not
 * mistake slow messages for drift.
 */
#include "interleavings.h"

enum { MINUTES_MS = 4 * 60 * 1000 };

static bool has_noticed(struct nodes *nodes, const void *at)
{
    return nodes_noticed(nodes, *(const uint32_t *)at, NODE_NOTICE_CLOCK);
}

static void test(int32_t drift_permille, const char *state)
{
    struct nodes *nodes = nodes_open(3, 0, NODES_TTL_MS);
    const uint32_t leader = A;
    char text[4096];
    nodes_lead(nodes, A);
    nodes_at(nodes, C)->drift_permille = drift_permille;
    tap_ok(nodes_run_until(nodes, has_noticed, &leader, MINUTES_MS) == (state != NULL),
           "a clock that is %d permille too fast is %snoticed", (int)drift_permille,
           state ? "" : "not ");
    nodes_read(nodes, A, ".lockfs", "members", 7, 0, text, sizeof text);
    tap_ok(strstr(text, state ? state : "clock") ? state != NULL : !state,
           "`members` shows a clock state only for a drifting clock");
    tap_ok(nodes_leader(nodes) == A && nodes_mkdir(nodes, C, "l") == 0,
           "the node with the drifting clock keeps serving");
    nodes_close(nodes);
}

static void test_slow_messages(void)
{
    struct nodes *nodes = nodes_open(3, 0, NODES_TTL_MS);
    const uint32_t leader = A;
    bool noticed = false;
    nodes_lead(nodes, A);
    for (uint32_t i = 0; i < 40; i++) {
        nodes->latency_ms = i % 4 * 40;
        noticed = noticed || nodes_run_until(nodes, has_noticed, &leader, MINUTES_MS / 40);
    }
    tap_ok(!noticed, "messages that take up to 120 ms longer are no drift");
    nodes_close(nodes);
}

int main(void)
{
    test(40, " fast-clock ");
    test(-40, " slow-clock ");
    test(10, NULL);
    test_slow_messages();
    return tap_done();
}

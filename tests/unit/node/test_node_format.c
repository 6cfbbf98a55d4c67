/*
 * Tests that a cluster uses the data format of its oldest daemon. A daemon that does not support
 * the format stops, and a command that is newer than the format is kept out of the log.
 */
#include "interleavings.h"

struct expected {
    uint32_t at;
    uint32_t format;
};

/* The type that counts as introduced by format 8. tests/tests.mk sends the calls here. */
static enum command_type new_type;

uint32_t __wrap_command_since(enum command_type type);

uint32_t __wrap_command_since(enum command_type type)
{
    return type == new_type ? 8 : 0;
}

static uint32_t format_at(const struct nodes *nodes, uint32_t at)
{
    return lock_table_get_settings(node_table(nodes_at(nodes, at)->node)).format;
}

static bool has_format(struct nodes *nodes, const void *context)
{
    const struct expected *expected = context;
    return format_at(nodes, expected->at) == expected->format;
}

static bool has_failed(struct nodes *nodes, const void *at)
{
    return nodes_at(nodes, *(const uint32_t *)at)->failed != NULL;
}

static void replace_daemon(struct nodes *nodes, uint32_t at, uint32_t format)
{
    nodes_crash(nodes, at, false);
    nodes_at(nodes, at)->format = format;
    nodes_start(nodes, at);
    nodes_run(nodes, 3000);
}

static uint32_t away_ms_at(const struct nodes *nodes, uint32_t at)
{
    return lock_table_get_settings(node_table(nodes_at(nodes, at)->node)).away_ms;
}

static void test_new_command(void)
{
    const struct command command = {.type = COMMAND_SET_AWAY, .cluster.away_ms = 60000};
    struct nodes *nodes = nodes_open(3, 0, NODES_TTL_MS);
    nodes_lead(nodes, A);
    for (uint32_t at = A; at <= C; at++)
        replace_daemon(nodes, at, at == C ? 7 : 8);
    nodes_lead(nodes, A);
    nodes_run(nodes, 3000);

    new_type = COMMAND_SET_AWAY;
    const uint64_t applied = nodes_applied(nodes, A);
    tap_equal(nodes_set(nodes, B, ".lockfs", "settings", "away 60"), -EOPNOTSUPP,
              "a new command fails while one member is not upgraded");
    tap_equal(nodes_applied(nodes, A), applied,
              "the sender refuses a new command without a log entry");

    new_type = 0;
    nodes_event(
        nodes, B,
        &(struct node_event){.type = NODE_EVENT_MEMBER_COMMAND, .member_command = &command});
    new_type = COMMAND_SET_AWAY;
    nodes_run(nodes, 200);
    tap_ok(nodes_applied(nodes, A) > applied && !away_ms_at(nodes, A),
           "the leader logs a refusal if a sender does not check the format");

    new_type = COMMAND_FORMAT;
    replace_daemon(nodes, C, 8);
    tap_equal(format_at(nodes, A), 7, "a leader logs no command of its own that the format lacks");

    new_type = COMMAND_SET_AWAY;
    replace_daemon(nodes, C, 8);
    tap_equal(nodes_set(nodes, B, ".lockfs", "settings", "away 60"), 0,
              "a new command succeeds when all members are upgraded");
    nodes_close(nodes);
}

static void test_upgrade(void)
{
    struct nodes *nodes = nodes_open(2, 1, NODES_TTL_MS);
    uint32_t last = C;
    nodes_lead(nodes, A);
    tap_equal(format_at(nodes, A), 0, "the format is 0 while no daemon announces one");
    for (uint32_t at = A; at <= C; at++) {
        tap_equal(format_at(nodes, A), 0, "the format stays 0 until node %u is upgraded",
                  (unsigned)at);
        replace_daemon(nodes, at, 7);
    }
    for (uint32_t at = A; at <= C; at++)
        tap_ok(nodes_run_until(nodes, has_format, &(struct expected){at, 7}, 5000),
               "node %u uses format 7 when all are upgraded", (unsigned)at);
    nodes_make_snapshot(nodes, last);
    replace_daemon(nodes, last, 8);
    tap_equal(format_at(nodes, last), 7, "a newer daemon uses the format of the others");
    replace_daemon(nodes, B, 8);
    nodes_crash(nodes, last, false);
    replace_daemon(nodes, A, 8);
    tap_ok(nodes_run_until(nodes, has_format, &(struct expected){A, 8}, 5000),
           "an upgraded member that is down does not block the new format");
    nodes_at(nodes, last)->format = 7;
    nodes_start(nodes, last);
    const bool stops = nodes_run_until(nodes, has_failed, &last, 5000);
    tap_ok(stops, "a daemon that does not know the format stops: %s",
           nodes_at(nodes, last)->failed);
    nodes_close(nodes);
}

static void test_live_restart(uint32_t last)
{
    struct nodes *nodes = nodes_open(3, N - 3, NODES_TTL_MS);
    for (uint32_t at = A; at <= N; at++) {
        nodes_crash(nodes, at, false);
        nodes_at(nodes, at)->is_checkpointed = true;
        nodes_at(nodes, at)->format = 7;
        nodes_start(nodes, at);
    }
    nodes_lead(nodes, A);
    nodes_run(nodes, 3000);
    for (uint32_t i = 0; i < N; i++) {
        const uint32_t at = (last + i) % N + 1;
        tap_equal(format_at(nodes, A), 7, "the format stays while node %u is old", (unsigned)at);
        nodes_at(nodes, at)->format = 8;
        nodes_take_over(nodes, at, 0);
        nodes_run(nodes, 5000);
    }
    tap_equal(format_at(nodes, A), 8, "the format is raised when new workers have taken over");
    nodes_close(nodes);
}

int main(void)
{
    test_live_restart(A);
    test_live_restart(N);
    test_upgrade();
    test_new_command();
    return tap_done();
}

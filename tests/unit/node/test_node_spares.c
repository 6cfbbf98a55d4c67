/*
 * Tests when a spare (a standby voter) gets the vote of a dead voter, and when the vote moves back
 * (rule C23).
 */
#include "interleavings.h"

enum { PROMISED_MS = 30 * 1000, MINUTE_MS = 60 * 1000, SETTLE_MS = 6 * NODES_ELECTION_MS };

static void order(struct nodes *nodes, uint32_t at, struct command command)
{
    nodes_event(
        nodes, at,
        &(struct node_event){.type = NODE_EVENT_MEMBER_COMMAND, .member_command = &command});
    nodes_settle(nodes);
}

/* A leads, and the last node is a spare. `zones` has a letter for each node. */
static struct nodes *begin(const char *zones)
{
    struct nodes *nodes = nodes_open((uint32_t)strlen(zones) - 1, 1, NODES_TTL_MS);
    for (uint32_t at = A; at <= nodes->count; at++) {
        nodes_at(nodes, A)->peers[at - 1].identity = at;
        nodes_at(nodes, A)->peers[at - 1].address = "host:1";
    }
    nodes_lead(nodes, A);
    nodes_run(nodes, SETTLE_MS);
    nodes_cut(nodes, B); /* No vote moves until all zones are known. */
    nodes_run(nodes, SETTLE_MS);
    for (uint32_t i = 0; i < nodes->count; i++) {
        const uint32_t at = (B + i) % nodes->count + 1;
        if (at == B)
            nodes_heal(nodes, B);
        order(nodes, at,
              (struct command){.type = COMMAND_DESCRIBE,
                               .describe = {.host = {"host", 4}, .zone = {zones + at - 1, 1}}});
    }
    nodes_run(nodes, SETTLE_MS);
    return nodes;
}

/* The ids of the voters as the digits of a number, in ascending order. */
static int voters(const struct nodes *nodes)
{
    int digits = 0;
    for (uint32_t id = A; id <= nodes->count; id++)
        if (node_has_voter(nodes_at(nodes, nodes_leader(nodes))->node, id))
            digits = 10 * digits + (int)id;
    return digits;
}

static bool voters_differ(struct nodes *nodes, const void *expected)
{
    return nodes_leader(nodes) && voters(nodes) != *(const int *)expected;
}

static bool voters_stay(struct nodes *nodes, int expected, int ms)
{
    return !nodes_run_until(nodes, voters_differ, &expected, (uint64_t)ms);
}

static void test_death(uint32_t dead, int expected, const char *role)
{
    struct nodes *nodes = begin("aaaa");
    nodes_crash(nodes, dead, true);
    nodes_run(nodes, PROMISED_MS);
    tap_equal(voters(nodes), expected, "a spare has the vote of a dead %s within 30 s", role);
    nodes_start(nodes, dead);
    tap_ok(voters_stay(nodes, expected, 11 * MINUTE_MS),
           "within one zone, no vote moves back to the former %s", role);
    nodes_close(nodes);
}

static void test_short_away(void)
{
    struct nodes *nodes = begin("aaaa");
    order(nodes, A, (struct command){.type = COMMAND_SET_AWAY, .cluster.away_ms = 5000});
    nodes_crash(nodes, C, true);
    tap_ok(voters_stay(nodes, 123, 9000), "a short `away` does not move a vote sooner");
    nodes_close(nodes);
}

static void test_late_spare(void)
{
    struct nodes *nodes = begin("aaaa");
    nodes_lose(nodes, 0, N, NODES_APPEND);
    nodes_mkdir(nodes, A, "l");
    nodes_crash(nodes, C, true);
    tap_ok(voters_stay(nodes, 123, MINUTE_MS), "a spare that has not caught up gets no vote");
    nodes_let_go_all(nodes);
    nodes_run(nodes, SETTLE_MS);
    tap_equal(voters(nodes), 124, "a spare gets the vote as soon as it has caught up");
    nodes_close(nodes);
}

enum upset { NOTHING, RESTART, CUT, NEW_LEADER };

static void disturb(struct nodes *nodes, enum upset upset)
{
    nodes_run(nodes, 5 * MINUTE_MS);
    if (upset == RESTART) {
        nodes_crash(nodes, C, true);
        nodes_start(nodes, C);
    } else if (upset == CUT) {
        nodes_cut(nodes, C);
        nodes_run(nodes, PROMISED_MS);
        nodes_heal(nodes, C);
    } else {
        nodes_transfer(nodes, B);
    }
}

static void test_reboot(const char *zones, int meanwhile, enum upset upset, const char *when)
{
    struct nodes *nodes = begin(zones);
    const int before = voters(nodes);
    nodes_crash(nodes, C, true);
    nodes_run(nodes, PROMISED_MS);
    tap_ok(voters_stay(nodes, meanwhile, 6 * MINUTE_MS), "%s: a reboot moves one vote", zones);
    nodes_start(nodes, C);
    if (upset != NOTHING)
        disturb(nodes, upset);
    tap_ok(voters_stay(nodes, meanwhile, 10 * MINUTE_MS - SETTLE_MS),
           "%s: no vote moves for ten minutes after %s", zones, when);
    nodes_run(nodes, PROMISED_MS);
    tap_equal(voters(nodes), before, "%s: the vote moves back ten minutes after %s", zones, when);
    nodes_close(nodes);
}

static void test_loss_for_good(void)
{
    struct nodes *nodes = begin("abbcaa");
    nodes_crash(nodes, C, true);
    nodes_run(nodes, 11 * MINUTE_MS);
    tap_equal(voters(nodes), 124, "after ten minutes the votes are spread without a dead member");
    nodes_close(nodes);
}

int main(void)
{
    test_death(C, 124, "follower");
    test_death(A, 234, "leader");
    test_short_away();
    test_late_spare();
    test_reboot("abca", 124, NOTHING, "the return");
    test_reboot("abca", 124, RESTART, "another restart");
    test_reboot("abca", 124, CUT, "a partition");
    test_reboot("abca", 124, NEW_LEADER, "an election");
    test_reboot("abbcaa", 12456, NOTHING, "the return");
    test_loss_for_good();
    return tap_done();
}

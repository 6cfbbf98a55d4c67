/*
 * Tests how the cluster deals with a voter that answers the leader but stores no entries (rule
 * C23).
 */
#include "interleavings.h"

enum { SLACK_MS = 4 * NODES_ELECTION_MS };

enum fault { LOSES_ENTRIES, DISK_WAITS, SNAPSHOT_WAITS };
static const char *const faults[] = {"entries are lost", "its disk hangs", "a snapshot hangs"};

static void order(struct nodes *nodes, struct command command)
{
    nodes_event(
        nodes, A,
        &(struct node_event){.type = NODE_EVENT_MEMBER_COMMAND, .member_command = &command});
    nodes_settle(nodes);
}

/* A leads, and C has the fault. */
static struct nodes *begin(uint32_t spares, enum fault fault)
{
    struct nodes *nodes = nodes_open(3, spares, NODES_TTL_MS);
    for (uint32_t at = A; at <= nodes->count; at++) {
        nodes_at(nodes, A)->peers[at - 1].identity = at;
        nodes_at(nodes, A)->peers[at - 1].address = "host:1";
    }
    nodes_lead(nodes, A);
    nodes_run(nodes, 2 * LIMIT_STUCK_MS);
    tap_equal(node_stuck_members(nodes_at(nodes, A)->node).count, 0, "no idle member is stuck");
    if (fault == DISK_WAITS)
        nodes_at(nodes, C)->holds_writes = true;
    else
        nodes_lose(nodes, 0, C, NODES_APPEND);
    nodes_mkdir(nodes, A, "l");
    if (fault == SNAPSHOT_WAITS) {
        nodes_run(nodes, SLACK_MS);
        nodes_at(nodes, C)->holds_snapshots = true;
        nodes_make_snapshot(nodes, A);
        nodes_let_go_all(nodes);
    }
    return nodes;
}

static bool names_c(const struct nodes *nodes, uint32_t at)
{
    const struct stuck_members stuck = node_stuck_members(nodes_at(nodes, at)->node);
    return stuck.count == 1 && stuck.ids[0] == C;
}

static void ping(struct nodes *nodes, uint32_t from, uint32_t to)
{
    const struct stuck_members stuck = node_stuck_members(nodes_at(nodes, from)->node);
    node_note_stuck(nodes_at(nodes, to)->node, from, &stuck, nodes_at(nodes, to)->now_ms);
}

static void test_vote_moves(enum fault fault)
{
    struct nodes *nodes = begin(1, fault);
    nodes_run(nodes, LIMIT_STUCK_MS + SLACK_MS);
    tap_ok(names_c(nodes, A), "a voter is stuck if %s", faults[fault]);
    const struct node *leader = nodes_at(nodes, A)->node;
    tap_ok(node_has_voter(leader, N) && !node_has_voter(leader, C),
           "a spare gets the vote of a voter if %s", faults[fault]);
    nodes_close(nodes);
}

static void test_removal_waits(enum fault fault)
{
    struct nodes *nodes = begin(0, fault);
    order(nodes, (struct command){.type = COMMAND_LEAVE, .member.id = B});
    nodes_run(nodes, SLACK_MS);
    tap_equal(nodes_mkdir(nodes, A, "m"), 0, "no removal relies on a voter if %s", faults[fault]);
    nodes_close(nodes);
}

static void test_verdict_spreads(void)
{
    struct nodes *nodes = begin(1, LOSES_ENTRIES);
    nodes_run(nodes, LIMIT_STUCK_MS + SLACK_MS);
    ping(nodes, A, B);
    ping(nodes, B, N);
    tap_ok(names_c(nodes, B) && !names_c(nodes, N), "only the leader's own list is repeated");
    nodes_transfer(nodes, B);
    nodes_run(nodes, 2 * SLACK_MS);
    tap_ok(nodes_leader(nodes) == B && names_c(nodes, B), "a voter stays stuck under a new leader");
    nodes_let_go_all(nodes);
    nodes_run(nodes, SLACK_MS);
    tap_ok(!names_c(nodes, B), "a voter that has caught up is not stuck");
    nodes_close(nodes);
}

int main(void)
{
    for (enum fault fault = LOSES_ENTRIES; fault <= SNAPSHOT_WAITS; fault++) {
        test_vote_moves(fault);
        test_removal_waits(fault);
    }
    test_verdict_spreads();
    return tap_done();
}

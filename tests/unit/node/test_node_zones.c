/*
 * Tests when a leader moves votes to spread them over failure zones (rule C23).
 * tests/unit/node/session/test_votes.c tests which votes move.
 */
#include "interleavings.h"

enum { VOTERS = 5, LAGGING = 5, SETTLE_MS = 6 * NODES_ELECTION_MS };

static void announce_zone(struct nodes *nodes, uint32_t at, const char *zone)
{
    const struct command command = {
        .type = COMMAND_DESCRIBE, .describe = {.host = {"host", 4}, .zone = {zone, strlen(zone)}}};
    nodes_event(
        nodes, at,
        &(struct node_event){.type = NODE_EVENT_MEMBER_COMMAND, .member_command = &command});
    nodes_settle(nodes);
}

static size_t count_voters(const struct nodes *nodes)
{
    uint64_t ids[RAFT_VOTERS_MAX];
    return raft_get_voters(nodes_raft(nodes, A), ids);
}

/* Three of five voters are in one zone, and there is no spare. No entry marks the moment at which
 * the lagging voter has caught up, so the leader must keep checking. */
static void test_voter_catches_up(void)
{
    struct nodes *nodes = nodes_open(VOTERS, 0, NODES_TTL_MS);
    for (uint32_t at = 1; at <= VOTERS; at++) {
        nodes_at(nodes, A)->peers[at - 1].identity = at;
        nodes_at(nodes, A)->peers[at - 1].address = "host:1";
    }
    nodes_lead(nodes, A);
    nodes_run(nodes, SETTLE_MS);
    announce_zone(nodes, LAGGING, "c");
    nodes_cut(nodes, LAGGING);
    nodes_run(nodes, SETTLE_MS);
    for (uint32_t at = 1; at < LAGGING; at++)
        announce_zone(nodes, at, at <= 3 ? "a" : "b");
    nodes_run(nodes, SETTLE_MS);
    tap_equal(count_voters(nodes), VOTERS, "no vote moves between zones while a voter lags");
    nodes_heal(nodes, LAGGING);
    nodes_run(nodes, SETTLE_MS);
    tap_equal(count_voters(nodes), 3,
              "when the lagging voter has caught up, one voter in each of three zones is left");
    nodes_close(nodes);
}

int main(void)
{
    test_voter_catches_up();
    return tap_done();
}

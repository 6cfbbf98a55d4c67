/* The members compare their states. A state that differs from the majority is reported, and
 * replaced by the leader's. Without a majority no state is replaced. */
#include "interleavings.h"

enum { PERIOD_MS = 3600 * 1000 };

static uint64_t digest_at(const struct nodes *nodes, uint32_t at)
{
    return lock_table_digest(node_table(nodes_at(nodes, at)->node));
}

static void ignore(void *context, const struct effect *effect)
{
    (void)context;
    (void)effect;
}

/* What no entry of the log has done. */
static void damage(struct nodes *nodes, uint32_t at, uint64_t token)
{
    const struct command command = {.type = COMMAND_TOKEN_FLOOR, .cluster.token_floor = token};
    lock_table_apply((struct lock_table *)(uintptr_t)node_table(nodes_at(nodes, at)->node),
                     &command, ignore, NULL);
}

static bool has_noticed(struct nodes *nodes, const void *at)
{
    return nodes_noticed(nodes, *(const uint32_t *)at, NODE_NOTICE_STATE_DIFFERS);
}

static bool are_equal(struct nodes *nodes, const void *context)
{
    (void)context;
    for (uint32_t at = B; at <= C; at++)
        if (nodes_applied(nodes, at) != nodes_applied(nodes, A) ||
            digest_at(nodes, at) != digest_at(nodes, A))
            return false;
    return true;
}

/* The leader makes a snapshot when it is asked for one, as long as it has a later one to give. */
static bool is_replaced(struct nodes *nodes, const void *context)
{
    const uint32_t leader = nodes_leader(nodes);
    if (leader && node_wants_snapshot(nodes_at(nodes, leader)->node) &&
        nodes_applied(nodes, leader) > nodes_at(nodes, leader)->snapshot.index)
        nodes_make_snapshot(nodes, leader);
    return are_equal(nodes, context);
}

static struct nodes *begin(void)
{
    struct nodes *nodes = nodes_open(3, 0, NODES_TTL_MS);
    for (uint32_t at = A; at <= C; at++) {
        nodes_crash(nodes, at, false);
        nodes_at(nodes, at)->compare_ms = PERIOD_MS;
        nodes_start(nodes, at);
    }
    nodes_lead(nodes, A);
    nodes_mkdir(nodes, A, "l");
    return nodes;
}

static void test_one_differs(uint32_t wrong, const char *who)
{
    struct nodes *nodes = begin();
    struct nodes_file file;
    rows_claim(nodes, wrong, "web", 7, &file);
    nodes_run(nodes, PERIOD_MS / 30);
    tap_ok(nodes_logged(nodes, A, COMMAND_DIGEST, 0) == 3 && !has_noticed(nodes, &wrong),
           "%s: equal states are compared", who);
    damage(nodes, wrong, 1000000);
    tap_ok(!are_equal(nodes, NULL), "%s: the damaged state differs", who);
    for (uint32_t at = A; at <= C; at++)
        tap_ok(nodes_run_until(nodes, has_noticed, &at, 2 * PERIOD_MS),
               "%s: node %u notices the difference", who, (unsigned)at);
    const uint32_t slot = nodes_ask_lookup(nodes, wrong, NODE_ROOT_INODE, "l");
    nodes_settle(nodes);
    tap_equal(nodes_answer(nodes, wrong, slot), -EINPROGRESS,
              "%s: the damaged state answers no lookup", who);
    tap_ok(!nodes_noticed(nodes, wrong, NODE_NOTICE_STATE_REPLACED),
           "%s: no notice reports a replacement early", who);
    tap_ok(nodes_run_until(nodes, is_replaced, NULL, PERIOD_MS / 10),
           "%s: the damaged state is replaced", who);
    tap_ok(nodes_noticed(nodes, wrong, NODE_NOTICE_STATE_REPLACED),
           "%s: a notice reports the replacement", who);
    tap_equal(nodes_wait(nodes, wrong, slot, 1000), 0,
              "%s: the lookup is answered after the replacement", who);
    nodes_lead(nodes, nodes_leader(nodes));
    tap_ok(nodes_claims(nodes, wrong, "l", wrong) == 1 && rows_token(nodes, &file) == 0,
           "%s: the node keeps its claim over the replacement", who);
    nodes_close(nodes);
}

static void test_no_majority(bool is_away)
{
    struct nodes *nodes = begin();
    const uint32_t at = B;
    damage(nodes, B, 1000000);
    if (is_away)
        nodes_crash(nodes, C, false);
    else
        damage(nodes, C, 2000000);
    tap_ok(nodes_run_until(nodes, has_noticed, &at, 2 * PERIOD_MS), "%s: the difference is noticed",
           is_away ? "two states, and a node that is away" : "three states");
    nodes_run(nodes, 5000);
    tap_ok(nodes_applied(nodes, A) == nodes_applied(nodes, B) &&
               digest_at(nodes, A) != digest_at(nodes, B),
           "no state is replaced without a majority");
    nodes_close(nodes);
}

int main(void)
{
    test_one_differs(C, "a follower");
    test_one_differs(A, "the leader");
    test_no_majority(false);
    test_no_majority(true);
    return tap_done();
}

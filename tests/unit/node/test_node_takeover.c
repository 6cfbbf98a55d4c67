/* Whose lease the next server may count anew: only that of a node that was the only voter all the
 * time (rule C18). */
#include "rows.h"

/* A leads alone, with a mirror, and holds a claim. B and C do not vote yet. */
static struct nodes *begin_alone(struct nodes_file *ret_held)
{
    struct nodes *nodes = nodes_open(1, 2, NODES_TTL_MS);
    nodes_crash(nodes, A, false);
    nodes_at(nodes, A)->is_mirrored = true;
    nodes_start(nodes, A);
    nodes_lead(nodes, A);
    nodes_mkdir(nodes, A, "l");
    rows_claim(nodes, A, "a", 1, ret_held);
    return nodes;
}

static bool all_vote(struct nodes *nodes, const void *context)
{
    (void)context;
    return node_has_voter(nodes_at(nodes, B)->node, B) &&
           node_has_voter(nodes_at(nodes, B)->node, C);
}

/* The leader makes records for members whose data directories it knows, and then gives them votes.
 */
static void give_votes(struct nodes *nodes)
{
    for (uint32_t at = A; at <= C; at++) {
        nodes_at(nodes, A)->peers[at - 1].identity = at;
        nodes_at(nodes, A)->peers[at - 1].address = "192.0.2.1:7101";
    }
    nodes_take_over(nodes, A, 0);
    tap_ok(nodes_run_until(nodes, all_vote, NULL, NODES_TTL_MS),
           "the cluster grows to three voters");
    nodes_run(nodes, NODES_ELECTION_MS);
}

static void test_only_voter(void)
{
    struct nodes_file held;
    struct nodes *nodes = begin_alone(&held);
    tap_equal(node_lease(nodes_at(nodes, A)->node).first_loss_ms, 0,
              "the supervisor of the only voter gets no deadline");
    for (int i = 1; i <= 2; i++) {
        nodes_take_over(nodes, A, 2 * NODES_TTL_MS);
        tap_equal(rows_token(nodes, &held), 0, "the only voter keeps its claim at late takeover %d",
                  i);
    }
    nodes_close(nodes);
}

static void test_former_only_voter(void)
{
    struct nodes_file held;
    struct nodes *nodes = begin_alone(&held);
    give_votes(nodes);
    const struct nodes_server *server = nodes_at(nodes, A);
    const uint64_t until_ms = node_lease(server->node).first_loss_ms;
    tap_ok(until_ms > server->now_ms && until_ms < server->now_ms + NODES_TTL_MS,
           "once others vote, the supervisor gets a deadline within the TTL");
    nodes_take_over(nodes, A, NODES_TTL_MS / 4);
    tap_equal(rows_token(nodes, &held), 0,
              "one of three voters keeps its claim at an early takeover");
    nodes_run(nodes, NODES_TTL_MS / 4);
    nodes_take_over(nodes, A, 2 * NODES_TTL_MS);
    tap_equal(rows_token(nodes, &held), -ESTALE,
              "one of three voters loses its claim at a late takeover");
    nodes_close(nodes);
}

int main(void)
{
    test_only_voter();
    test_former_only_voter();
    return tap_done();
}

/*
 * Tests how the cluster agrees on the wall-clock time: when a node's clock counts as wrong, and
 * what that node may still do (rule C29).
 */
#include "fs/lockfs.h"
#include "interleavings.h"

enum { DAY_MS = 86400 * 1000, CALLER = 7 };

static struct nodes *begin(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    for (uint32_t at = A; at <= N; at++) {
        nodes_crash(nodes, at, false);
        nodes_at(nodes, at)->compares_wall_clocks = true;
        nodes_at(nodes, at)->peers[N - 1].learner = true;
        nodes_start(nodes, at);
    }
    nodes_lead(nodes, A);
    nodes_run(nodes, 300);
    return nodes;
}

/* All nodes but `silent` send their times. */
static void ping(struct nodes *nodes, uint32_t silent)
{
    for (uint32_t from = A; from <= N; from++)
        for (uint32_t to = A; from != silent && to <= N; to++) {
            struct node_io_peer *peer = &nodes_at(nodes, to)->peers[from - 1];
            peer->wall_ms = nodes_wall_ms(nodes) + nodes_at(nodes, from)->wall_ahead_ms;
            peer->wall_received_ms = nodes_at(nodes, to)->now_ms;
        }
    nodes_run(nodes, 1);
}

/* Begins a run that is due now by the node's own clock. */
static int run(struct nodes *nodes, uint32_t at)
{
    const int64_t due_s = (nodes_wall_ms(nodes) + nodes_at(nodes, at)->wall_ahead_ms) / 1000;
    const struct lockfs_run asked = {due_s, due_s, due_s + 1, 100, 0, "1s", "UTC"};
    struct nodes_file file;
    rows_hold(nodes, at, "x", CLAIM_FLOCK, CALLER, &file);
    const struct node_request request = {.op = NODE_OP_IOC_BEGIN_RUN,
                                         .inode = file.inode,
                                         .handle = file.handle,
                                         .structure = {(const char *)&asked, sizeof asked}};
    const int error =
        nodes_wait(nodes, at, nodes_ask(nodes, at, request, CALLER), NODES_TIMEOUT_MS);
    nodes_flock(nodes, &file, NODE_FLOCK_UNLOCK, false, CALLER);
    return error;
}

static bool has_true_time(struct nodes *nodes, uint32_t at)
{
    const struct nodes_server *server = nodes_at(nodes, at);
    return llabs(node_cluster_time_ms(server->node, server->now_ms) - nodes_wall_ms(nodes)) <=
           LIMIT_WALL_CLOCK_SLACK_MS;
}

static void test_one_wrong(uint32_t wrong, int64_t ahead_ms)
{
    struct nodes *nodes = begin();
    bool others_work = true;
    tap_equal(run(nodes, wrong), -ETIME, "node %u runs no job before it has the voters' times",
              wrong);
    ping(nodes, 0);
    nodes_at(nodes, wrong)->wall_ahead_ms = ahead_ms;
    tap_ok(run(nodes, wrong) == -ETIME && has_true_time(nodes, wrong),
           "node %u runs no job and keeps the time when its clock has just been set %s", wrong,
           ahead_ms > 0 ? "ahead" : "back");
    ping(nodes, 0);
    for (uint32_t at = A; at <= N; at++)
        others_work &= at == wrong || (run(nodes, at) == 0 && has_true_time(nodes, at) &&
                                       node_wall_clock_error_s(nodes_at(nodes, at)->node, wrong) ==
                                           ahead_ms / 1000);
    tap_ok(others_work, "the others run jobs, and know whose clock is wrong");
    nodes_at(nodes, wrong)->wall_ahead_ms =
        ahead_ms > 0 ? LIMIT_WALL_CLOCK_ERROR_MS : -LIMIT_WALL_CLOCK_ERROR_MS;
    tap_ok(run(nodes, wrong) == 0 && has_true_time(nodes, wrong),
           "an error of LIMIT_WALL_CLOCK_ERROR_MS is corrected, and refuses nothing");
    nodes_close(nodes);
}

static void test_all_stepped(void)
{
    struct nodes *nodes = begin();
    ping(nodes, 0);
    for (uint32_t at = A; at <= N; at++)
        nodes_at(nodes, at)->wall_ahead_ms = DAY_MS;
    ping(nodes, C);
    tap_equal(run(nodes, A) | run(nodes, N), 0, "the time follows a majority of the voters");
    nodes_close(nodes);
}

static void test_tie(void)
{
    struct nodes *nodes = begin();
    nodes_at(nodes, A)->wall_ahead_ms = DAY_MS;
    ping(nodes, C);
    tap_ok(run(nodes, A) == -ETIME && run(nodes, B) == -ETIME,
           "two voters that disagree run no job, whatever a learner says");
    nodes_at(nodes, B)->peers[N - 1].learner = false;
    ping(nodes, C);
    tap_equal(run(nodes, B), 0, "a spare breaks a tie");
    nodes_at(nodes, B)->peers[N - 1].learner = true;
    ping(nodes, 0);
    nodes_run(nodes, 2 * LIMIT_SILENT_MS);
    ping(nodes, C);
    tap_ok(run(nodes, A) == -ETIME && run(nodes, B) == 0,
           "the last time of a silent voter breaks a tie");
    nodes_close(nodes);
}

static void test_node_down(void)
{
    struct nodes *nodes = begin();
    nodes_at(nodes, C)->wall_ahead_ms = -DAY_MS;
    ping(nodes, 0);
    nodes_run(nodes, 2 * LIMIT_SILENT_MS);
    tap_equal(run(nodes, B) | run(nodes, N), 0, "a right clock stays right while no ping arrives");
    tap_ok(run(nodes, C) == -ETIME && has_true_time(nodes, C),
           "a wrong clock stamps no command while no ping arrives");
    nodes_close(nodes);
}

static void test_term(int64_t ahead_ms)
{
    struct nodes *nodes = begin();
    nodes_run(nodes, 10000);
    nodes_at(nodes, B)->wall_ahead_ms = ahead_ms;
    ping(nodes, 0);
    nodes_lead(nodes, B);
    const int64_t term = (int64_t)raft_get_term(nodes_raft(nodes, B));
    tap_ok(llabs(term - nodes_wall_ms(nodes) / 1000) <= 2,
           "a new term is the cluster time, although the candidate's clock is far %s",
           ahead_ms > 0 ? "ahead" : "behind");
    nodes_close(nodes);
}

int main(void)
{
    for (uint32_t at = A; at <= N; at++) {
        test_one_wrong(at, DAY_MS);
        test_one_wrong(at, -DAY_MS);
    }
    test_all_stepped();
    test_tie();
    test_node_down();
    test_term(10000 * (int64_t)DAY_MS);
    test_term(-10000 * (int64_t)DAY_MS);
    return tap_done();
}

/*
 * Tests that a follower answers its caller before the leader has committed (raft/early_commit.c),
 * and reads on other nodes still show the claim (rule B6).
 */
#include "interleavings.h"

static void test_read_after_grant(uint32_t reader)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    const uint64_t lock = nodes_lock(nodes, reader, "l");
    nodes_open_file(nodes, B, "l", "f", 7, &file);
    nodes_end_read_leases(nodes);
    nodes_hold(nodes, 0, A, NODES_APPEND_REPLY);
    nodes_hold(nodes, A, C, NODES_APPEND);
    const uint32_t asked = nodes_ask_flock(nodes, &file, NODE_FLOCK_EXCLUSIVE, false, 7);
    nodes_settle(nodes);
    tap_equal(nodes_answer(nodes, B, asked), 0, "a grant does not wait for the acknowledgement");
    tap_equal(nodes_claims(nodes, A, "l", B), 0, "the leader has not applied the early grant yet");

    const uint32_t read = nodes_ask_lookup(nodes, reader, lock, "f");
    nodes_settle(nodes);
    tap_equal(nodes_answer(nodes, reader, read), -EINPROGRESS, "a read on %u waits",
              (unsigned)reader);
    nodes_let_go_all(nodes);
    nodes_settle(nodes);
    tap_equal(nodes_answer(nodes, reader, read), 0, "the read finds the claim, without a timer");
    nodes_close(nodes);
}

static void test_leader_dies(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    nodes_open_file(nodes, B, "l", "f", 7, &file);
    nodes_lose(nodes, B, A, NODES_APPEND_REPLY);
    nodes_lose(nodes, A, C, NODES_APPEND);
    tap_equal(nodes_flock(nodes, &file, NODE_FLOCK_EXCLUSIVE, false, 7), 0, "B has a claim");
    nodes_crash(nodes, A, true);
    nodes_crash(nodes, B, true);
    nodes_let_go_all(nodes);
    nodes_start(nodes, A);
    nodes_run(nodes, 6 * NODES_ELECTION_MS);
    tap_equal(nodes_claims(nodes, C, "l", B), 1, "an early grant survives a loss of power");
    nodes_close(nodes);
}

/* Reads wait for the index of entries that the next leader does not have. */
static void test_index_never_commits(void)
{
    enum { COMMANDS = 30, READS = 8 };
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    const uint64_t lock = nodes_lock(nodes, N, "l");
    nodes_run(nodes, 300);
    for (uint32_t to = B; to <= C; to++)
        nodes_lose(nodes, A, to, NODES_APPEND);
    for (int i = 0; i < COMMANDS; i++)
        nodes_ask_create(nodes, B, NODE_ROOT_INODE, (char[]){(char)('A' + i), 0}, true, 7);
    uint32_t read = 0;
    for (int i = 0; i < READS; i++) {
        nodes_run(nodes, 2);
        read = nodes_ask_lookup(nodes, N, lock, "f");
    }
    nodes_run(nodes, 2);
    nodes_crash(nodes, A, true);
    nodes_crash(nodes, B, true);
    nodes_let_go_all(nodes);
    nodes_start(nodes, B);
    const uint32_t leader = nodes_elect(nodes, A);
    nodes_run(nodes, NODES_ELECTION_MS);
    tap_equal(nodes_answer(nodes, N, read), -ENOENT,
              "the next leader answers a read whose index never commits");
    tap_equal(nodes_mkdir(nodes, leader, "new"), 0, "the next leader makes a lock");
    tap_equal(nodes_lookup(nodes, N, NODE_ROOT_INODE, "new"), 0, "a later read finds the new lock");
    nodes_close(nodes);
}

/* Reads would wait for an entry that no majority can take. */
static void test_full_follower(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    const uint64_t lock = nodes_lock(nodes, A, "l");
    nodes_crash(nodes, C, true);
    nodes_at(nodes, B)->log_room = 0;
    nodes_run(nodes, NODES_HEARTBEAT_MS);
    nodes_ask_create(nodes, B, NODE_ROOT_INODE, "x", true, 7);
    nodes_run(nodes, 10);
    tap_equal(nodes_lookup(nodes, A, lock, "f"), -ENOENT, "a full follower keeps no read waiting");
    nodes_close(nodes);
}

/* As in the table of fs/README.md. The disks of these nodes take no time. */
static void test_round_trips(uint32_t at, uint64_t wanted)
{
    enum { LATENCY_MS = 5 };
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    nodes_open_file(nodes, at, "l", "f", 7, &file);
    nodes->latency_ms = LATENCY_MS;
    const uint64_t begin_ms = nodes->true_ms;
    tap_equal(nodes_flock(nodes, &file, NODE_FLOCK_EXCLUSIVE, false, 7), 0,
              "node %u gets the flock", (unsigned)at);
    tap_equal(nodes->true_ms - begin_ms, wanted * 2 * LATENCY_MS, "the flock takes %u round trips",
              (unsigned)wanted);
    nodes_close(nodes);
}

int main(void)
{
    test_round_trips(A, 1);
    test_round_trips(B, 1);
    test_round_trips(N, 2);
    test_read_after_grant(A);
    test_read_after_grant(C);
    test_read_after_grant(N);
    test_leader_dies();
    test_index_never_commits();
    test_full_follower();
    return tap_done();
}

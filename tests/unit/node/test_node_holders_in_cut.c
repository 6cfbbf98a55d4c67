/*
 * Tests what the holder of a flock or fcntl lock can do while its node has no quorum: release the
 * lock in time, also in pieces, and look at the locked file (rule C7 and promise B6).
 */
#include "fs/node/node_internal.h"
#include "fs/node/requests/requests_internal.h"
#include "interleavings.h"

enum {
    HOLDER = 7,
    LEASE_MS = NODES_TTL_MS * 100 / 105,
    PAUSE_MS = LEASE_MS * 6 / 7,
    LATER_MS = 500,
    BYTES = 5,
};

static struct nodes *nodes;
static struct nodes_file own;

static void begin(void)
{
    nodes = rows_begin(NODES_TTL_MS);
    nodes_set(nodes, A, ".lockfs", "settings", "fence on");
    nodes_set(nodes, A, "l", ".limit", "unlimited\n");
    nodes_open_file(nodes, N, "l", "f", HOLDER, &own);
}

static uint32_t ask_bytes(enum node_flock how, uint64_t start, uint64_t end)
{
    const struct node_request request = {.op = NODE_OP_SETLK,
                                         .inode = own.inode,
                                         .handle = own.handle,
                                         .fcntl = {how, false, 1, start, end}};
    return nodes_ask(nodes, N, request, HOLDER);
}

static int set_bytes(enum node_flock how, uint64_t start, uint64_t end)
{
    return nodes_wait(nodes, N, ask_bytes(how, start, end), 2 * (uint64_t)NODES_OP_TIMEOUT_MS);
}

static bool is_fenced(void)
{
    return nodes_fence(nodes, N, HOLDER)->id;
}

static void run_until_lease_is(int64_t age_ms)
{
    const struct nodes_server *server = nodes_at(nodes, N);
    nodes_run(nodes, (uint64_t)(server->heard_ms + age_ms - (int64_t)server->now_ms));
}

static void stall(void)
{
    nodes_cut(nodes, N);
    nodes_end_read_leases(nodes);
    nodes_wait(nodes, N, nodes_ask_lookup(nodes, N, NODE_ROOT_INODE, "missing"),
               2 * (uint64_t)NODES_OP_TIMEOUT_MS);
}

static void test_first_unlock_is_in_time(void)
{
    begin();
    const struct nodes_server *server = nodes_at(nodes, N);
    set_bytes(NODE_FLOCK_EXCLUSIVE, 0, 0);
    set_bytes(NODE_FLOCK_EXCLUSIVE, 9, 9);
    nodes_cut(nodes, N);
    run_until_lease_is(PAUSE_MS - 2 * LATER_MS);
    tap_ok(!set_bytes(NODE_FLOCK_UNLOCK, 0, 0) &&
               (int64_t)server->now_ms < server->heard_ms + PAUSE_MS,
           "the first unlock in a cut is answered before the pause");
    tap_equal(nodes_answer(nodes, N, ask_bytes(NODE_FLOCK_UNLOCK, 9, 9)), 0,
              "the second unlock is answered at once");
    const uint64_t seq = session_seq(server->node->requests->session);
    tap_ok(!set_bytes(NODE_FLOCK_UNLOCK, 0, 99) &&
               session_seq(server->node->requests->session) == seq,
           "an unlock of bytes that were unlocked before needs no command");
    nodes_run(nodes, 2 * (uint64_t)NODES_TTL_MS);
    nodes_heal(nodes, N);
    nodes_run(nodes, NODES_TIMEOUT_MS);
    tap_ok(!nodes_noticed(nodes, N, NODE_NOTICE_LEASE_RAN_OUT) &&
               !set_bytes(NODE_FLOCK_EXCLUSIVE, 0, 9),
           "the open file has lost nothing, and can be locked again");
    nodes_close(nodes);
}

/* Unlocks no longer wait, so nothing but the quota keeps a user from filling the node with them. */
static void test_flood_of_unlocks(void)
{
    struct node_request request = {.op = NODE_OP_SETLK, .uid = 1000, .account = 1000};
    int error = 0;
    begin();
    set_bytes(NODE_FLOCK_EXCLUSIVE, 0, UINT64_MAX);
    stall();
    request.inode = own.inode;
    request.handle = own.handle;
    for (uint64_t byte = 0; !error && byte <= nodes->limits.pending_entries; byte++) {
        request.fcntl = (__typeof__(request.fcntl)){NODE_FLOCK_UNLOCK, false, 1, byte, byte};
        error = nodes_answer(nodes, N, nodes_ask(nodes, N, request, HOLDER));
    }
    tap_ok(error == -ENOLCK && session_has_spare_room(nodes_at(nodes, N)->node->requests->session),
           "the unlocks of one user leave room for those of others");
    nodes_close(nodes);
}

/* Tries every sequence of three unlocks, with and without an earlier conversion of some bytes. */
static void test_pieces(bool converts)
{
    enum { RANGES = BYTES * BYTES, ALL = (1 << BYTES) - 1 };
    unsigned wrong = 0;
    begin();
    set_bytes(NODE_FLOCK_SHARED, 0, BYTES - 1);
    if (converts)
        set_bytes(NODE_FLOCK_EXCLUSIVE, 1, 2);
    stall();
    nodes_checkpoint(nodes);
    for (unsigned sequence = 0; sequence < RANGES * RANGES * RANGES; sequence++) {
        const unsigned ranges[] = {sequence % RANGES, sequence / RANGES % RANGES,
                                   sequence / RANGES / RANGES};
        unsigned held = ALL;
        bool is_valid = true;
        for (size_t i = 0; i < 3; i++)
            is_valid &= ranges[i] % BYTES <= ranges[i] / BYTES;
        if (!is_valid)
            continue;
        nodes_rewind(nodes);
        for (size_t i = 0; i < 3; i++) {
            const unsigned start = ranges[i] % BYTES;
            const unsigned end = ranges[i] / BYTES;
            held &= ~((2U << end) - (1U << start));
            wrong += nodes_answer(nodes, N, ask_bytes(NODE_FLOCK_UNLOCK, start, end)) ||
                     is_fenced() != (held != 0);
        }
    }
    tap_equal(wrong, 0, "a holder is fenced until it has unlocked its last byte%s",
              converts ? ", also after a conversion" : "");
}

/* The snapshot has both the unlock of some bytes and the end of the others. */
static void test_snapshot_after_break(void)
{
    struct nodes_file holders;
    uint64_t token = 0;
    begin();
    set_bytes(NODE_FLOCK_EXCLUSIVE, 0, 9);
    nodes_token(nodes, &own, &token);
    nodes_open_file(nodes, C, "l", "f", HOLDER + 1, &holders);
    nodes_lose(nodes, 0, N, NODES_ENTRIES);
    ask_bytes(NODE_FLOCK_UNLOCK, 0, 4);
    nodes_run(nodes, LATER_MS);
    struct node_request force = {.op = NODE_OP_IOC_REVOKE,
                                 .inode = holders.inode,
                                 .handle = holders.handle,
                                 .force.token = token};
    nodes_wait(nodes, C, nodes_ask(nodes, C, force, HOLDER + 1), LATER_MS);
    force.op = NODE_OP_IOC_DEAD;
    tap_equal(nodes_wait(nodes, C, nodes_ask(nodes, C, force, HOLDER + 1), LATER_MS), 0,
              "the holder's node is declared dead");
    rows_give_snapshot(nodes);
    nodes_let_go_all(nodes);
    nodes_run(nodes, LATER_MS);
    tap_equal(nodes_verdict(nodes, N, HOLDER), FENCE_KILL,
              "a partial unlock does not hide the loss of the remaining bytes");
    nodes_close(nodes);
}

static uint32_t ask_attributes(bool is_traced)
{
    const struct node_request request = {
        .op = NODE_OP_GETATTR, .inode = own.inode, .is_traced = is_traced};
    return nodes_ask(nodes, N, request, HOLDER);
}

static void test_stat_around_pause(void)
{
    begin();
    set_bytes(NODE_FLOCK_EXCLUSIVE, 0, 9);
    nodes_cut(nodes, N);
    run_until_lease_is(PAUSE_MS);
    nodes_report(nodes, N, HOLDER, FENCE_PAUSED, true);
    run_until_lease_is(LEASE_MS - 10);
    const uint32_t slot = nodes_ask_lookup(nodes, N, NODE_ROOT_INODE, "l");
    tap_equal(nodes_wait(nodes, N, slot, 2 * (uint64_t)NODES_OP_TIMEOUT_MS), 0,
              "the path to a locked file is found");
    tap_equal(nodes_answer(nodes, N, ask_attributes(true)), 0,
              "a caller that is being paused gets the attributes after the end of the lease");
    tap_equal(nodes_answer(nodes, N, ask_attributes(false)), -ETIMEDOUT,
              "a caller that runs on does not get the attributes then");
    const struct node_request lookup = {.op = NODE_OP_LOOKUP, .inode = NODE_ROOT_INODE};
    tap_ok(node_needs_of(nodes_at(nodes, N)->node, &lookup).tracer,
           "the node asks whether a caller is being paused");
    nodes_close(nodes);
}

int main(void)
{
    test_first_unlock_is_in_time();
    test_flood_of_unlocks();
    test_snapshot_after_break();
    test_stat_around_pause();
    test_pieces(false);
    test_pieces(true);
    return tap_done();
}

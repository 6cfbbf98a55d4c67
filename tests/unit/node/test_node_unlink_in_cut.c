/*
 * Tests that a holder can release its O_EXCL claim by unlinking it while its node has no quorum,
 * and that it is done before fencing would pause it (rule C7).
 */
#include "fixture_calls.h"
#include "interleavings.h"

enum { HOLDER = 7, OTHER = 8, PAUSE_MS = NODES_TTL_MS * 100 / 105 * 6 / 7 };

static struct nodes *nodes;

static int ask(uint32_t at, enum node_op op, uint64_t *inode, const char *name, uint32_t pid)
{
    const struct node_request request = {.op = op,
                                         .inode = *inode,
                                         .name = span_of(name),
                                         .thread = pid,
                                         .open.exclusive = op == NODE_OP_CREATE};
    const uint32_t slot = nodes_ask(nodes, at, request, pid);
    const int error = nodes_wait(nodes, at, slot, 2 * (uint64_t)NODES_OP_TIMEOUT_MS);
    if (!error && (op == NODE_OP_LOOKUP || op == NODE_OP_MKDIR))
        *inode = nodes_reply(nodes, at, slot)->inode;
    return error;
}

static int look_up(uint32_t at, uint64_t *inode, const char *name)
{
    const int error = ask(at, NODE_OP_GETATTR, inode, "", HOLDER);
    return error ? error : ask(at, NODE_OP_LOOKUP, inode, name, HOLDER);
}

/* Sends the kernel's requests for `rm l/LOCK/f`. */
static int rm(uint32_t at, const char *lock, uint32_t pid)
{
    uint64_t directory = NODE_ROOT_INODE;
    if (look_up(at, &directory, "l") || look_up(at, &directory, lock))
        return -ETIMEDOUT;
    uint64_t file = directory;
    if (look_up(at, &file, "f") || ask(at, NODE_OP_GETATTR, &file, "", pid))
        return -ETIMEDOUT;
    return ask(at, NODE_OP_UNLINK, &directory, "f", pid);
}

static int claim(uint32_t at, const char *lock)
{
    uint64_t directory = nodes_lock(nodes, at, "l");
    if (look_up(at, &directory, lock))
        ask(at, NODE_OP_MKDIR, &directory, lock, HOLDER);
    return ask(at, NODE_OP_CREATE, &directory, "f", HOLDER);
}

static void test_cut(uint32_t at, uint64_t before_ms, uint64_t after_ms)
{
    nodes = rows_begin(NODES_TTL_MS);
    const struct nodes_server *server = nodes_at(nodes, at);
    tap_ok(!claim(at, "one") && !claim(at, "two"), "node %u acquires two locks", (unsigned)at);
    nodes_cut(nodes, at);
    nodes_run(nodes, before_ms);
    tap_ok(!rm(at, "one", HOLDER), "the holder releases %u ms after a cut", (unsigned)before_ms);
    tap_equal(rm(at, "two", OTHER), -EBUSY, "another process is still refused");
    tap_ok(!rm(at, "two", HOLDER), "the holder releases its second lock too");
    tap_ok((int64_t)server->now_ms < server->heard_ms + PAUSE_MS,
           "the holder is done before its pause");
    nodes_run(nodes, after_ms);
    nodes_heal(nodes, at);
    nodes_run(nodes, 2000);
    tap_ok(!nodes_noticed(nodes, at, NODE_NOTICE_LEASE_RAN_OUT), "no loss is reported");
    tap_ok(!claim(C, "one") && !claim(C, "two"), "both locks are free after the cut");
    nodes_close(nodes);
}

/* The kernel locks the directory during a contender's lookup, so the holder's rm waits behind it.
 */
static void test_contender(bool has_holder)
{
    nodes = rows_begin(NODES_TTL_MS);
    const struct nodes_server *server = nodes_at(nodes, N);
    uint64_t directory = nodes_lock(nodes, N, "l");
    if (has_holder)
        claim(N, "one");
    nodes_cut(nodes, N);
    nodes_run(nodes, 4000);
    tap_equal(ask(N, NODE_OP_LOOKUP, &directory, "other", OTHER), -ETIMEDOUT,
              "a contender times out");
    tap_equal((int64_t)server->now_ms < server->heard_ms + PAUSE_MS, has_holder,
              "the timeout comes early only if the node has a holder");
    nodes_close(nodes);
}

static void test_long_ttl(void)
{
    nodes = rows_begin(NODES_TTL_MS);
    const struct nodes_server *server = nodes_at(nodes, N);
    uint64_t directory = nodes_lock(nodes, N, "l");
    nodes_set(nodes, N, "l", ".ttl", "40");
    ask(N, NODE_OP_CREATE, &directory, "f", HOLDER);
    nodes_cut(nodes, N);
    nodes_run(nodes, 30000);
    tap_ok(!ask(N, NODE_OP_GETATTR, &directory, "", HOLDER) &&
               !ask(N, NODE_OP_UNLINK, &directory, "f", HOLDER) &&
               (int64_t)server->now_ms < server->heard_ms + 4 * (int64_t)PAUSE_MS,
           "the holder of a lock with four times the cluster's TTL releases before its pause");
    nodes_close(nodes);
}

/* The unlink ends the flock too, so no fence may remain while it waits for its commit. */
static void test_claim_with_flock(void)
{
    struct nodes_file file;
    nodes = rows_begin(NODES_TTL_MS);
    nodes_set(nodes, A, ".lockfs", "settings", "fence on");
    const struct node_request request = {
        .op = NODE_OP_UNLINK, .inode = nodes_lock(nodes, N, "l"), .name = span_of("f")};
    tap_ok(!nodes_claim(nodes, N, "l", "f", HOLDER, &file) &&
               !nodes_flock(nodes, &file, NODE_FLOCK_EXCLUSIVE, false, HOLDER) &&
               nodes_fence(nodes, N, HOLDER)->id,
           "a holder that has also locked its file is fenced");
    nodes_cut(nodes, N);
    const uint32_t slot = nodes_ask(nodes, N, request, HOLDER);
    tap_ok(nodes_answer(nodes, N, slot) == -EINPROGRESS && !nodes_fence(nodes, N, HOLDER)->id,
           "the fence of a holder ends as soon as it asks for the unlink");
    nodes_close(nodes);
}

/* An unlink can wait for a quorum until the name belongs to the next claim. */
static void test_relation_to_earlier_claim(void)
{
    nodes = rows_begin(NODES_TTL_MS);
    struct node_request request = {.op = NODE_OP_UNLINK,
                                   .inode = nodes_lock(nodes, N, "l"),
                                   .name = span_of("f"),
                                   .unlink.relation = RELATION_HAS_DESCRIPTOR};
    ask(N, NODE_OP_CREATE, &request.inode, "f", HOLDER);
    request.unlink.token = node_needs_of(nodes_at(nodes, N)->node, &request).claim.token;
    tap_equal(nodes_wait(nodes, N, nodes_ask(nodes, N, request, OTHER), NODES_OP_TIMEOUT_MS), 0,
              "a process with the descriptor of a claim releases it");
    ask(N, NODE_OP_CREATE, &request.inode, "f", HOLDER);
    tap_equal(nodes_wait(nodes, N, nodes_ask(nodes, N, request, OTHER), NODES_OP_TIMEOUT_MS),
              -EBUSY, "the same request does not release the next claim");
    nodes_close(nodes);
}

int main(void)
{
    static const uint32_t servers[] = {A, B, N};
    for (int i = 0; i < 3; i++) {
        test_cut(servers[i], 0, 0);
        test_cut(servers[i], 1000, NODES_TTL_MS);
        test_cut(servers[i], 5000, 0);
        test_cut(servers[i], 6800, NODES_TTL_MS);
    }
    test_contender(false);
    test_contender(true);
    test_long_ttl();
    test_claim_with_flock();
    test_relation_to_earlier_claim();
    return tap_done();
}

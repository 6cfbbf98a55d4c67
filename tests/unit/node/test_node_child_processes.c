/*
 * Tests that a child process may release its parent's claim, and gets ESTALE for a claim that its
 * parent has lost.
 */
#include "fixture_calls.h"
#include "fs/node/node_internal.h"
#include "fs/node/requests/requests_internal.h"
#include "interleavings.h"

enum { SHELL = 1, CHILD, UNRELATED, OTHER };

/* From a child of the shell. */
static int by_child(struct fixture *fixture, struct node_request request)
{
    const struct process ancestors[] = {{.pid = CHILD, .start = CHILD * 10},
                                        {.pid = SHELL, .start = SHELL * 10}};
    request.ancestors = ancestors;
    request.ancestors_count = 2;
    return error_of(fixture_request(fixture, request, 4, CHILD));
}

static struct node_request unlink_of(uint64_t lock, const char *name)
{
    return (struct node_request){.op = NODE_OP_UNLINK, .inode = lock, .name = span_of(name)};
}

static void make(struct fixture *fixture, uint64_t lock, const char *name, uint32_t pid)
{
    tap_equal(fixture_create(fixture, lock, name, true, pid, NULL, NULL), 0, "%u makes %s",
              (unsigned)pid, name);
}

static int token(struct fixture *fixture, uint64_t lock)
{
    char text[32];
    return fixture_control(fixture, lock, "token", SHELL, 0, text, sizeof text);
}

/* A claim is given back only by the process that made it. */
static void test_is_release(void)
{
    uint64_t lock, inode, handle, number;
    struct fixture *fixture = open_world("close", &lock);
    const struct node_request request = unlink_of(lock, "f");
    make(fixture, lock, "f", SHELL);
    tap_equal(error_of(fixture_request(fixture, request, 3, SHELL)), 0,
              "the holder removes its own claim");
    tap_equal(fixture_control(fixture, lock, "token", UNRELATED, 0, (char[32]){0}, 32), -ENOENT,
              "the holder's own unlink frees the lock");
    tap_equal(fixture->node->requests->counts.lost_unlinked, 0,
              "no claim was taken from its holder");

    make(fixture, lock, "f", SHELL);
    tap_equal(fixture_named(fixture, NODE_OP_UNLINK, lock, "f", UNRELATED), 0,
              "an unrelated process removes the claim");
    tap_equal(token(fixture, lock), -ESTALE,
              "an unrelated process's unlink is a loss for the holder");
    tap_equal(fixture->node->requests->counts.lost_unlinked, 1,
              "an unrelated process's unlink is counted as a loss");

    fixture_create(fixture, lock, "g", true, SHELL, &inode, &handle);
    tap_equal(by_child(fixture, unlink_of(lock, "g")), 0,
              "a child removes what its parent has open");
    tap_equal(fixture_token(fixture, inode, handle, &number), -ESTALE,
              "the parent's handle is stale after its child's unlink");
    fixture_close(fixture);
}

/* The shell's claim is lost, and its name is another one's. Returns the inode of that one. */
static uint64_t lose(struct fixture *fixture, uint64_t lock)
{
    uint64_t inode = 0;
    make(fixture, lock, "f", SHELL);
    fixture_named(fixture, NODE_OP_UNLINK, lock, "f", UNRELATED);
    tap_equal(fixture_create(fixture, lock, "f", true, OTHER, &inode, NULL), 0,
              "another process claims the lost name");
    return inode;
}

static void test_mistaken(void)
{
    uint64_t lock;
    struct fixture *fixture = open_world("close", &lock);
    const uint64_t file = lose(fixture, lock);
    const struct node_request requests[] = {
        {.op = NODE_OP_SETATTR, .inode = file, .setattr = {.valid = NODE_SET_TIMES}},
        {.op = NODE_OP_SETATTR, .inode = file, .setattr = {.valid = NODE_SET_MODE}},
        unlink_of(lock, "f"),
    };
    for (size_t i = 0; i < sizeof requests / sizeof *requests; i++) {
        tap_ok(node_needs_of(fixture->node, &requests[i]).ancestors,
               "the node asks for the caller's ancestors");
        tap_equal(by_child(fixture, requests[i]), -ESTALE,
                  "request %zu by a child of the former holder: ESTALE", i);
        tap_equal(error_of(fixture_request(fixture, requests[i], 3, SHELL)), -ESTALE,
                  "a request by the former holder: ESTALE");
    }
    const struct node_request reads = {.op = NODE_OP_OPEN, .inode = file};
    tap_equal(by_child(fixture, reads), 0, "a child of the former holder may open for reading");
    tap_equal(fixture_named(fixture, NODE_OP_UNLINK, lock, "f", OTHER), 0,
              "the new holder may remove the claim");
    fixture_close(fixture);
}

/* Each ancestor costs the daemon a read of /proc. */
static void test_ancestors_for_unlink(void)
{
    uint64_t inode, handle;
    struct fixture *fixture = fixture_open(&fixture_limits);
    const struct node_request closed = unlink_of(NODE_ROOT_INODE, "closed");
    const struct node_request locked = unlink_of(NODE_ROOT_INODE, "db");
    const struct node_request journal = unlink_of(NODE_ROOT_INODE, "db-journal");
    fixture->creates_default_directory = true;
    fixture_restart(fixture, &fixture_limits);
    fixture_create(fixture, NODE_ROOT_INODE, "closed", true, SHELL, &inode, &handle);
    fixture_release(fixture, inode, handle);
    fixture_create(fixture, NODE_ROOT_INODE, "db", true, SHELL, &inode, &handle);
    tap_equal(fixture_flock(fixture, 0, inode, handle, NODE_FLOCK_EXCLUSIVE, false, SHELL), 0,
              "the shell locks an ordinary file");
    tap_ok(node_needs_of(fixture->node, &locked).ancestors &&
               node_needs_of(fixture->node, &journal).ancestors,
           "an unlink of the locked file or its journal needs the caller's ancestors");
    tap_ok(!node_needs_of(fixture->node, &closed).ancestors,
           "an unlink of a closed file does not need the caller's ancestors");
    fixture_mkdir(fixture, NODE_ROOT_INODE, "job", &inode);
    lose(fixture, inode);
    tap_ok(node_needs_of(fixture->node, &closed).ancestors,
           "every unlink needs the caller's ancestors once a lock is lost");
    fixture_close(fixture);
}

/* All nodes count the same. */
static void test_reported_elsewhere(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    for (uint32_t pid = SHELL; pid <= CHILD; pid++) {
        rows_claim(nodes, N, "f", SHELL, &file);
        tap_equal(nodes_unlink(nodes, N, "l", "f", pid), 0, "process %u unlinks the claim",
                  (unsigned)pid);
        nodes_run(nodes, 300);
        for (uint32_t at = A; at <= N; at++)
            tap_equal((long long)nodes_at(nodes, at)->node->requests->counts.lost_unlinked,
                      pid - SHELL, "node %u counts the same losses", (unsigned)at);
    }
    nodes_close(nodes);
}

int main(void)
{
    test_is_release();
    test_mistaken();
    test_ancestors_for_unlink();
    test_reported_elsewhere();
    return tap_done();
}

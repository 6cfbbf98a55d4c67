/*
 * Tests that a node which is cut off from the leader still reports the loss of its own locks, even
 * to a process that opens `token` by path (rule A4). Reads of other nodes' claims time out.
 */
#include "interleavings.h"

static int read_control(struct nodes *nodes, const char *lock, const char *control, uint32_t pid)
{
    char text[256];
    return nodes_read(nodes, B, lock, control, pid, 0, text, sizeof text);
}

int main(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file, next;
    tap_equal(nodes_mkdir(nodes, A, "other"), 0, "there is another lock");
    nodes_run(nodes, 100);
    rows_claim(nodes, B, "web", 7, &file);
    nodes_cut(nodes, B);
    nodes_run(nodes, 2 * NODES_TTL_MS);
    tap_equal(rows_token(nodes, &file), -ESTALE, "B is cut off, and has lost its claim");
    rows_claim(nodes, C, "web", 8, &next);

    const uint32_t slot = nodes_ask_lookup(nodes, B, NODE_ROOT_INODE, "l");
    tap_equal(nodes_wait(nodes, B, slot, NODES_OP_TIMEOUT_MS + 10), 0,
              "a lookup on the path to `token` succeeds without a leader");
    tap_equal(read_control(nodes, "l", "token", 7), -ESTALE,
              "the former holder reads ESTALE without a leader");
    tap_equal(read_control(nodes, "l", "token", 9), -ETIMEDOUT,
              "a bystander's read of `token` times out without a leader");
    tap_equal(read_control(nodes, "l", "holders", 7), -ETIMEDOUT,
              "`holders` times out without a leader");
    const uint64_t lock = nodes_lock(nodes, B, "l");
    tap_equal(nodes_lookup(nodes, B, lock, "web"), -ETIMEDOUT,
              "a lookup of a claim times out without a leader");
    tap_equal(nodes_lookup(nodes, B, NODE_ROOT_INODE, "other"), -ETIMEDOUT,
              "a lookup of a lock without a loss times out");
    tap_equal(nodes_lookup(nodes, B, NODE_ROOT_INODE, "new"), -ETIMEDOUT,
              "a lookup of a missing name times out");

    nodes_release(nodes, &file);
    tap_equal(nodes_lookup(nodes, B, NODE_ROOT_INODE, "l"), -ETIMEDOUT,
              "the lookup of the lock times out when the lost handle is closed");
    nodes_close(nodes);
    return tap_done();
}

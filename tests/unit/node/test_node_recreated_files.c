/*
 * Tests that fcntl deadlocks are also detected on a file that was unlinked and recreated while it
 * was locked, and so shares the old file's lock (rule C22). Also tests that no quota keeps an
 * open file from such a lock.
 */
#include <errno.h>

#include "fs/node/node_internal.h"
#include "fs/node/requests/requests_internal.h"
#include "tests/lib/node_cluster.h"
#include "tests/lib/span_of.h"
#include "tests/lib/tap.h"

enum { AT = 2, ROOT_INODE = 1, PID = 7, OTHER = 8, USER = 1000 };

static struct nodes *nodes;

static struct nodes_file open_file(const char *name, uint32_t pid)
{
    struct nodes_file file;
    const uint32_t slot = nodes_ask_create(nodes, AT, ROOT_INODE, name, false, pid);
    nodes_wait(nodes, AT, slot, NODES_TIMEOUT_MS);
    nodes_file_of(nodes, AT, slot, &file);
    return file;
}

static void remove_file(const char *name)
{
    const struct node_request request = {
        .op = NODE_OP_UNLINK, .inode = ROOT_INODE, .name = span_of(name)};
    nodes_wait(nodes, AT, nodes_ask(nodes, AT, request, PID), NODES_TIMEOUT_MS);
}

static int lock(const char *name, uint32_t pid)
{
    const struct nodes_file file = open_file(name, pid);
    return nodes_wait(nodes, AT,
                      nodes_ask_fcntl(nodes, &file, NODE_FLOCK_EXCLUSIVE, true, pid, pid), 1000);
}

static void test_renamed_without_quota(void)
{
    struct nodes_file old;
    const uint32_t slot = nodes_ask_create(nodes, 1, ROOT_INODE, "old", false, PID);
    nodes_wait(nodes, 1, slot, NODES_TIMEOUT_MS);
    nodes_file_of(nodes, 1, slot, &old);
    nodes_flock(nodes, &old, NODE_FLOCK_SHARED, false, PID);
    remove_file("old");
    const struct nodes_file file = open_file("new", OTHER);
    const struct node_request rename = {.op = NODE_OP_RENAME,
                                        .inode = ROOT_INODE,
                                        .name = span_of("new"),
                                        .rename = {.inode = ROOT_INODE, .name = span_of("old")}};
    tap_equal(nodes_wait(nodes, AT, nodes_ask(nodes, AT, rename, OTHER), NODES_TIMEOUT_MS), 0,
              "an open file gets the name of a removed file that another node has locked");

    struct quota *inodes = &nodes_at(nodes, AT)->node->requests->tree.quota;
    quota_take(inodes, USER, inodes->capacity / 2);
    const struct node_request flock = {.op = NODE_OP_FLOCK,
                                       .account = USER,
                                       .inode = file.inode,
                                       .handle = file.handle,
                                       .flock = {.how = NODE_FLOCK_SHARED}};
    tap_equal(nodes_wait(nodes, AT, nodes_ask(nodes, AT, flock, OTHER), NODES_TIMEOUT_MS), 0,
              "a user whose quota of inodes is used up can share that lock");
    quota_give(inodes, USER, inodes->capacity / 2);
}

int main(void)
{
    nodes = nodes_open(3, 0, NODES_TTL_MS);
    for (uint32_t at = 1; at <= 3; at++) {
        nodes_crash(nodes, at, false);
        nodes_at(nodes, at)->creates_default_directory = true;
        nodes_start(nodes, at);
    }
    nodes_lead(nodes, 1);

    open_file("heir", PID);
    remove_file("heir");
    tap_ok(!lock("heir", PID) && !lock("plain", OTHER) && lock("heir", OTHER) == -EINPROGRESS,
           "a process holds one file, and waits for another that was made again");
    tap_equal(lock("plain", PID), -EDEADLK, "the wait that closes the cycle fails");

    remove_file("heir");
    tap_equal(lock("heir", PID), -EDEADLK,
              "the holder of a removed file does not wait for itself on the next one");
    test_renamed_without_quota();
    nodes_close(nodes);
    return tap_done();
}

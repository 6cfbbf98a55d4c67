/* An unlink by a holder is void if the lock is lost while the unlink is under way (rule C20). */
#include <errno.h>

#include "tests/lib/node_cluster.h"
#include "tests/lib/tap.h"

enum { LEADER = 1, HOLDER = 2, PID = 7 };

static struct nodes *open_holding(struct nodes_file *ret_file)
{
    struct nodes *nodes = nodes_open(3, 0, NODES_TTL_MS);
    nodes_lead(nodes, LEADER);
    nodes_mkdir(nodes, LEADER, "d");
    nodes_set(nodes, LEADER, "d", ".release", "never");
    nodes_open_file(nodes, HOLDER, "d", "f", PID, ret_file);
    tap_equal(nodes_flock(nodes, ret_file, NODE_FLOCK_EXCLUSIVE, false, PID), 0,
              "a file is locked");
    return nodes;
}

static uint32_t ask_unlink(struct nodes *nodes, uint64_t directory)
{
    const struct node_request request = {
        .op = NODE_OP_UNLINK, .inode = directory, .name = {"f", 1}};
    return nodes_ask(nodes, HOLDER, request, PID);
}

static void test_lost_meanwhile(void)
{
    struct nodes_file file, next;
    struct nodes *nodes = open_holding(&file);
    nodes_flock(nodes, &file, NODE_FLOCK_UNLOCK, false, PID);
    nodes_set(nodes, LEADER, "d", ".ttl", "5");
    nodes_flock(nodes, &file, NODE_FLOCK_EXCLUSIVE, false, PID);
    const uint64_t directory = nodes_lock(nodes, HOLDER, "d");
    nodes_hold(nodes, HOLDER, LEADER, NODES_COMMANDS | NODES_RENEW);
    ask_unlink(nodes, directory);
    nodes_open_file(nodes, LEADER, "d", "f", PID + 1, &next);
    const uint32_t waits = nodes_ask_flock(nodes, &next, NODE_FLOCK_EXCLUSIVE, true, PID + 1);
    tap_equal(nodes_wait(nodes, LEADER, waits, 7000), 0, "the next holder gets the expired lock");
    nodes_let_go_all(nodes);
    nodes_run(nodes, 1000);
    tap_equal(nodes_logged(nodes, LEADER, COMMAND_FILE_UNLINK, HOLDER), 1,
              "the unlink arrives late");
    tap_equal(nodes_lookup(nodes, LEADER, nodes_lock(nodes, LEADER, "d"), "f"), 0,
              "the late unlink leaves the next holder's file");
    nodes_close(nodes);
}

static void test_unlocked_meanwhile(void)
{
    struct nodes_file file;
    struct nodes *nodes = open_holding(&file);
    const uint64_t directory = nodes_lock(nodes, HOLDER, "d");
    nodes_ask_flock(nodes, &file, NODE_FLOCK_UNLOCK, false, PID);
    tap_equal(nodes_wait(nodes, HOLDER, ask_unlink(nodes, directory), NODES_PATIENCE_MS), 0,
              "an unlink succeeds behind the unlock of another thread");
    tap_equal(nodes_lookup(nodes, HOLDER, directory, "f"), -ENOENT,
              "the unlink behind the unlock removes the file");
    nodes_close(nodes);
}

int main(void)
{
    test_lost_meanwhile();
    test_unlocked_meanwhile();
    return tap_done();
}

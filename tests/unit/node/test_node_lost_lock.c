/*
 * Tests that a process which has lost its lock on a file cannot remove that file until it has
 * closed it (rule C20).
 */
#include <errno.h>
#include <string.h>

#include "tests/lib/node_cluster.h"
#include "tests/lib/tap.h"

enum { LEADER = 1, HOLDER = 2, PID = 7, NEXT = 8, OTHER = 9 };

static struct nodes *open_holding(struct nodes_file *ret_file)
{
    struct nodes *nodes = nodes_open(3, 0, NODES_TTL_MS);
    nodes_crash(nodes, HOLDER, false);
    nodes_at(nodes, HOLDER)->is_checkpointed = true;
    nodes_start(nodes, HOLDER);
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
    tap_equal(nodes_wait(nodes, HOLDER, ask_unlink(nodes, directory), NODES_TIMEOUT_MS), 0,
              "an unlink succeeds behind the unlock of another thread");
    tap_equal(nodes_lookup(nodes, HOLDER, directory, "f"), -ENOENT,
              "the unlink behind the unlock removes the file");
    nodes_close(nodes);
}

static struct nodes_file hold(struct nodes *nodes, uint32_t at, const char *name,
                              enum node_flock how, uint32_t pid)
{
    struct nodes_file file;
    if (nodes_open_file(nodes, at, "d", name, pid, &file) ||
        nodes_flock(nodes, &file, how, true, pid))
        tap_ok(false, "process %u locks %s", pid, name);
    return file;
}

static void force(struct nodes *nodes, const struct nodes_file *file)
{
    nodes_wait(nodes, file->at, nodes_ask_force(nodes, file, 0), NODES_TIMEOUT_MS);
}

static void lose_and_close(struct nodes *nodes, struct nodes_file file)
{
    force(nodes, &file);
    nodes_release(nodes, &file);
}

static int call(struct nodes *nodes, struct node_request request, uint32_t pid)
{
    return nodes_wait(nodes, HOLDER, nodes_ask(nodes, HOLDER, request, pid), NODES_TIMEOUT_MS);
}

static struct node_request renaming(struct nodes *nodes, const char *from, const char *to)
{
    const uint64_t top = nodes_lock(nodes, HOLDER, "d");
    return (struct node_request){.op = NODE_OP_RENAME,
                                 .inode = top,
                                 .name = {from, strlen(from)},
                                 .rename = {.inode = top, .name = {to, strlen(to)}}};
}

static int unlink_as(struct nodes *nodes, const char *name, uint32_t pid)
{
    nodes_lookup(nodes, HOLDER, nodes_lock(nodes, HOLDER, "d"), name);
    return nodes_unlink(nodes, HOLDER, "d", name, pid);
}

static void test_until_close(uint32_t at)
{
    struct nodes_file file;
    struct nodes *nodes = open_holding(&file);
    force(nodes, &file);
    hold(nodes, at, "f", NODE_FLOCK_EXCLUSIVE, NEXT);
    tap_equal(unlink_as(nodes, "f", PID), -ESTALE,
              "a former holder leaves the file to a holder on node %u", at);
    hold(nodes, HOLDER, "own", NODE_FLOCK_EXCLUSIVE, PID);
    tap_equal(call(nodes, renaming(nodes, "own", "f"), PID), -ESTALE,
              "a former holder cannot replace the file");
    tap_equal(call(nodes, renaming(nodes, "f", "own"), PID), -ESTALE,
              "a former holder cannot move the file");
    tap_equal(call(nodes, renaming(nodes, "f", "moved"), OTHER), 0, "a bystander moves the file");
    tap_equal(unlink_as(nodes, "moved", PID), -ESTALE, "the loss follows the file to its new name");
    hold(nodes, at, "f", NODE_FLOCK_EXCLUSIVE, NEXT);
    nodes_take_over(nodes, HOLDER, 100);
    nodes_run(nodes, 1000);
    tap_equal(unlink_as(nodes, "f", PID), -ESTALE,
              "the loss covers a new file of that path, also after a live restart");
    nodes_release(nodes, &file);
    tap_equal(unlink_as(nodes, "f", PID), 0, "after the close it is a process like any other");
    nodes_close(nodes);
}

static void test_closed_meanwhile(void)
{
    struct nodes_file file;
    struct nodes *nodes = open_holding(&file);
    const uint64_t directory = nodes_lock(nodes, HOLDER, "d");
    nodes_release(nodes, &file);
    nodes_set(nodes, LEADER, "d", ".ttl", "5");
    file = hold(nodes, HOLDER, "f", NODE_FLOCK_EXCLUSIVE, PID);
    nodes_hold(nodes, HOLDER, LEADER, NODES_COMMANDS | NODES_RENEW);
    ask_unlink(nodes, directory);
    nodes_release(nodes, &file);
    nodes_open_file(nodes, LEADER, "d", "f", NEXT, &file);
    const uint32_t slot = nodes_ask_flock(nodes, &file, NODE_FLOCK_EXCLUSIVE, true, NEXT);
    nodes_wait(nodes, LEADER, slot, 7000);
    nodes_let_go_all(nodes);
    nodes_run(nodes, 1000);
    tap_equal(nodes_lookup(nodes, HOLDER, directory, "f"), 0,
              "a late unlink leaves the next holder's file, although the close hid the loss");
    nodes_close(nodes);
}

static void test_in_lock(void)
{
    struct nodes_file file, next;
    uint64_t token;
    struct nodes *nodes = open_holding(&file);
    nodes_mkdir(nodes, LEADER, "l");
    nodes_open_file(nodes, HOLDER, "l", "f", PID, &file);
    nodes_flock(nodes, &file, NODE_FLOCK_EXCLUSIVE, false, PID);
    lose_and_close(nodes, file);
    nodes_claim(nodes, HOLDER, "l", "f", NEXT, &next);
    nodes_unlink(nodes, HOLDER, "l", "f", PID);
    tap_equal(nodes_token(nodes, &next, &token), 0,
              "in a lock, the unlink of a loser by flock ends no claim by creating");
    nodes_close(nodes);
}

int main(void)
{
    test_lost_meanwhile();
    test_unlocked_meanwhile();
    test_until_close(LEADER);
    test_until_close(HOLDER);
    test_closed_meanwhile();
    test_in_lock();
    return tap_done();
}

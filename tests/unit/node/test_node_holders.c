/*
 * Tests that a node watches for the exit of the processes that hold its lockfiles, even after a
 * restart has cleared its memory (rule C21). It must also keep a process that has lost a lockfile
 * from touching the next holder's file.
 */
#include "fixture_calls.h"
#include "fs/state/files/inodes.h"
#include "interleavings.h"

enum {
    SCRIPT = 7,
    OTHER_SCRIPT = 8,
    HELPER = 9,
    DOWNTIME_MS = NODES_TTL_MS + LIMIT_LOCKFILE_GRACE_MS + 2000,
    SETTLE_MS = 3000
};

static struct nodes *nodes;
static uint64_t lockfile;

static struct process process_of(uint32_t pid)
{
    return (struct process){.pid = pid, .start = (uint64_t)pid * 10};
}

/* A script calls mkdir(1) or rmdir(1) on N. The node gets only the facts for which it asks. */
static int call(enum node_op op, uint32_t script)
{
    static uint32_t helper = HELPER;
    const struct process ancestors[] = {
        process_of(op == NODE_OP_MKDIR && script == SCRIPT ? HELPER : ++helper),
        process_of(script)};
    const struct lineage lineage = {
        .ancestors = {{.process = ancestors[0]}, {.process = ancestors[1]}}, .count = 2};
    struct node_request request = {
        .op = op, .inode = nodes_lock(nodes, N, "l"), .name = span_of("j.lock"), .mode = 0755};
    const struct node_needs needs = node_needs_of(nodes_at(nodes, N)->node, &request);
    request.lineage = needs.lineage ? &lineage : NULL;
    request.ancestors = ancestors;
    request.ancestors_count = needs.ancestors ? 2 : 0;
    const uint32_t slot = nodes_ask(nodes, N, request, ancestors[0].pid);
    const int error = nodes_wait(nodes, N, slot, NODES_TIMEOUT_MS);
    if (!error && op == NODE_OP_MKDIR)
        lockfile = nodes_reply(nodes, N, slot)->attr.ino;
    return error;
}

static void begin(void)
{
    nodes = nodes_open(3, N - 3, NODES_TTL_MS);
    nodes_crash(nodes, N, false);
    nodes_at(nodes, N)->is_checkpointed = true;
    nodes_start(nodes, N);
    nodes_lead(nodes, A);
    nodes_mkdir(nodes, A, "l");
    nodes_set(nodes, A, "l", ".release", "never");
    tap_equal(call(NODE_OP_MKDIR, SCRIPT), 0, "a script makes a lockfile");
}

static const struct lock_table *table(void)
{
    return node_table(nodes_at(nodes, A)->node);
}

/* Reports the exit of `pid` only if the node watches that process, as the I/O layer would. */
static void end_if_watched(uint32_t pid)
{
    nodes_run(nodes, SETTLE_MS);
    if (nodes_at(nodes, N)->watched_pid == pid)
        nodes_process_ended(nodes, N, pid);
    nodes_run(nodes, SETTLE_MS);
}

static void take_over(void)
{
    nodes_take_over(nodes, N, 0);
}

static void restart(void)
{
    nodes_make_snapshot(nodes, N);
    nodes_crash(nodes, N, false);
    nodes_start(nodes, N);
}

static void miss_entries(uint64_t ms)
{
    nodes_cut(nodes, N);
    nodes_run(nodes, ms);
    nodes_mkdir(nodes, A, "missed");
    nodes_make_snapshot(nodes, A);
    nodes_heal(nodes, N);
    nodes_run(nodes, SETTLE_MS);
}

static void receive_snapshot(void)
{
    miss_entries(SETTLE_MS);
}

static void lose_report(void)
{
    nodes_cut(nodes, N);
    nodes_process_ended(nodes, N, SCRIPT);
    nodes_process_ended(nodes, N, HELPER);
    nodes_run(nodes, NODES_TTL_MS + SETTLE_MS);
    nodes_heal(nodes, N);
}

static void test_watched_after(void (*event)(void), const char *what)
{
    begin();
    nodes_at(nodes, N)->watched_pid = 0;
    event();
    end_if_watched(SCRIPT);
    tap_ok(lock_table_is_lockfile(table(), lockfile),
           "after %s, a lockfile stays one while a holder lives", what);
    end_if_watched(HELPER);
    tap_ok(!lock_table_is_lockfile(table(), lockfile) &&
               nodes_logged(nodes, A, COMMAND_HOLDER_ENDED, N) == 1,
           "after %s, one entry reports the end of its last holder", what);
    nodes_close(nodes);
}

static void test_removed_in_time(void)
{
    begin();
    call(NODE_OP_RMDIR, SCRIPT);
    end_if_watched(SCRIPT);
    end_if_watched(HELPER);
    tap_equal(nodes_logged(nodes, A, COMMAND_HOLDER_ENDED, N), 0,
              "a holder that removes its lockfile costs no further entry");
    nodes_close(nodes);
}

static void test_reboot(void)
{
    struct inode_view gone;
    begin();
    nodes_crash(nodes, N, true);
    nodes_at(nodes, N)->watched_pid = 0;
    nodes_start(nodes, N);
    end_if_watched(SCRIPT);
    end_if_watched(HELPER);
    nodes_run(nodes, DOWNTIME_MS);
    tap_ok(!lock_table_get_inode(table(), lockfile, &gone) &&
               !lock_table_used(table(), POOL_HOLDERS),
           "the lockfile of an earlier boot expires, and its holder is forgotten");
    nodes_close(nodes);
}

static void test_successor_on_same_node(void)
{
    begin();
    miss_entries(DOWNTIME_MS);
    restart();
    nodes_run(nodes, SETTLE_MS);
    tap_equal(call(NODE_OP_MKDIR, OTHER_SCRIPT), 0, "another script gets a lockfile that was lost");
    tap_equal(call(NODE_OP_RMDIR, SCRIPT), -ESTALE, "the loser cannot remove it");
    tap_equal(call(NODE_OP_RMDIR, OTHER_SCRIPT), 0, "the new holder can remove it");
    tap_ok(!call(NODE_OP_MKDIR, SCRIPT) && !call(NODE_OP_RMDIR, SCRIPT),
           "the loser can lock and unlock again");
    nodes_close(nodes);
}

/* Lets a process in its own container create `f.pid`, write its PID into it, or remove it. The
 * containers of all processes with a PID below `oldest` have exited. */
static int call_in_container(enum node_op op, uint32_t pid, uint32_t oldest,
                             struct nodes_file *file)
{
    const struct relative caller = {.process = process_of(pid)};
    struct lineage lineage = {.ancestors = {caller}, .count = 1, .named = caller};
    struct node_request request = {.op = op,
                                   .inode = nodes_lock(nodes, N, "l"),
                                   .name = span_of(op == NODE_OP_WRITE ? "" : "f.pid"),
                                   .pid_namespace = {pid, caller.process.start}};
    const char digit = (char)('0' + pid);
    if (op == NODE_OP_CREATE)
        request.open.exclusive = request.open.write = true;
    if (op == NODE_OP_WRITE) {
        request.inode = file->inode;
        request.handle = file->handle;
        request.write.data = (struct span){&digit, 1};
    }
    const struct node_needs needs = node_needs_of(nodes_at(nodes, N)->node, &request);
    lineage.number = needs.number;
    lineage.may_signal = needs.number;
    request.lineage = needs.lineage ? &lineage : NULL;
    if (needs.creators.pid < oldest)
        request.ended_namespace = needs.creators;
    const uint32_t slot = nodes_ask(nodes, N, request, pid);
    const int error = nodes_wait(nodes, N, slot, NODES_TIMEOUT_MS);
    const struct node_reply *reply = nodes_reply(nodes, N, slot);
    if (op == NODE_OP_CREATE)
        *file = (struct nodes_file){N, reply->inode, reply->handle};
    return error;
}

static void test_next_container(void)
{
    struct nodes_file file;
    begin();
    call_in_container(NODE_OP_CREATE, 2, 2, &file);
    call_in_container(NODE_OP_WRITE, 2, 2, &file);
    end_if_watched(2);
    tap_equal(call_in_container(NODE_OP_WRITE, 3, 3, &file), 0,
              "a container writes its PID into the lockfile of one that has ended");
    tap_equal(call_in_container(NODE_OP_UNLINK, 4, 3, &file), -EBUSY,
              "the lockfile is then protected from a third container");
    nodes_close(nodes);
}

static void move_daemon(void)
{
    nodes_at(nodes, N)->pid_namespace++;
    restart();
}

static void end_without_quorum(void)
{
    nodes_cut(nodes, N);
    nodes_process_ended(nodes, N, 2);
    nodes_run(nodes, NODES_TTL_MS + SETTLE_MS);
    nodes_heal(nodes, N);
    nodes_run(nodes, SETTLE_MS);
}

/* The holder is the first process of its container, so the node watches it twice. */
static void test_container_ends_after(void (*event)(void), const char *what)
{
    struct nodes_file file;
    begin();
    call(NODE_OP_RMDIR, SCRIPT);
    call_in_container(NODE_OP_CREATE, 2, 2, &file);
    call_in_container(NODE_OP_WRITE, 2, 2, &file);
    nodes_release(nodes, &file);
    end_if_watched(2);
    tap_equal(lock_table_held_by(table(), N).lockfiles, 1, "a lockfile outlasts its holder");
    event();
    end_if_watched(2);
    tap_equal(lock_table_held_by(table(), N).lockfiles, event == move_daemon,
              "after %s, a lockfile %s", what,
              event == move_daemon ? "stays" : "goes with its container");
    nodes_close(nodes);
}

static void test_loser_by_descriptor(void)
{
    struct nodes_file file;
    begin();
    call(NODE_OP_RMDIR, SCRIPT);
    call_in_container(NODE_OP_CREATE, 2, 2, &file);
    end_if_watched(2);
    miss_entries(DOWNTIME_MS);
    end_if_watched(2);
    tap_ok(!lock_table_held_by(table(), N).lockfiles && lock_table_used(table(), POOL_HOLDERS),
           "a process that has inherited the descriptor loses an expired lockfile too");
    nodes_release(nodes, &file);
    nodes_run(nodes, SETTLE_MS);
    tap_equal(lock_table_used(table(), POOL_HOLDERS), 0,
              "the loser is forgotten when its descriptor is closed");
    nodes_close(nodes);
}

int main(void)
{
    test_watched_after(take_over, "a live restart");
    test_watched_after(restart, "a restart");
    test_watched_after(receive_snapshot, "a leader's snapshot");
    test_watched_after(lose_report, "a report that was lost with its session");
    test_removed_in_time();
    test_reboot();
    test_successor_on_same_node();
    test_next_container();
    test_container_ends_after(take_over, "a live restart");
    test_container_ends_after(restart, "a restart");
    test_container_ends_after(end_without_quorum, "a time without a quorum");
    test_container_ends_after(move_daemon, "a restart in another PID namespace");
    test_loser_by_descriptor();
    return tap_done();
}

/*
 * Tests that calls on lockfiles in a busy directory are restarted, so that they wait for their
 * commits without holding the kernel's lock on the directory (rule C34). The test acts as the
 * kernel. Each caller is a process with one thread.
 */
#include "fixture_calls.h"
#include "fs/node/local_state/tree.h"
#include "interleavings.h"

enum { CALLER = 7, OTHER = 8, LATE_MS = 10 * LIMIT_RESTART_MS };

static struct nodes *nodes;
static uint32_t here;
static uint64_t directory;
static struct node_reply reply;

static uint32_t send_in(uint64_t inode, uint32_t pid, enum node_op op, const char *name)
{
    struct node_request request = {
        .op = op, .thread = pid, .inode = inode, .name = span_of(name), .mode = 0755};
    if (op == NODE_OP_CREATE)
        request.open.exclusive = true;
    return nodes_ask(nodes, here, request, pid);
}

static int await(uint32_t slot)
{
    const int error = nodes_wait(nodes, here, slot, 2 * (uint64_t)NODES_OP_TIMEOUT_MS);
    if (!error)
        reply = *nodes_reply(nodes, here, slot);
    return error;
}

static int ask(uint32_t pid, enum node_op op, const char *name)
{
    return await(send_in(directory, pid, op, name));
}

/* Returns -EINPROGRESS if the request has to wait. */
static int at_once(uint32_t pid, enum node_op op, const char *name)
{
    return nodes_answer(nodes, here, send_in(directory, pid, op, name));
}

/* A whole call by a kernel that has cached the directory's attributes. */
static int call(uint32_t pid, enum node_op op, const char *name)
{
    const int error = ask(pid, op, name);
    return error == -ESTALE ? ask(pid, op, name) : error;
}

static bool exists(const char *name)
{
    return nodes_lookup(nodes, C, directory, name) == 0;
}

static void make_busy(void)
{
    ask(OTHER, NODE_OP_LOOKUP, "none"); /* brings the lease for reading */
    call(OTHER, NODE_OP_CREATE, "other.lock");
    call(OTHER + 1, NODE_OP_CREATE, "held.lock");
}

static void begin_idle(uint32_t at)
{
    if (nodes)
        nodes_close(nodes);
    nodes = nodes_open(3, 1, NODES_TTL_MS);
    here = at;
    for (uint32_t each = A; each <= N; each++) {
        nodes_crash(nodes, each, false);
        nodes_at(nodes, each)->is_checkpointed = each == at;
        nodes_at(nodes, each)->creates_default_directory = true;
        nodes_start(nodes, each);
    }
    nodes_lead(nodes, A);
    nodes_run(nodes, 1000);
    directory = NODE_ROOT_INODE;
}

static void begin(uint32_t at)
{
    begin_idle(at);
    make_busy();
}

static bool commit(enum node_op op, const char *name)
{
    return at_once(CALLER, op, name) == -ESTALE && ask(CALLER, NODE_OP_GETATTR, "") == 0;
}

static bool finishes_at_once(enum node_op op, const char *name)
{
    return at_once(CALLER, NODE_OP_GETATTR, "") == 0 &&
           at_once(CALLER, NODE_OP_LOOKUP, name) == (op == NODE_OP_CREATE ? -ENOENT : 0) &&
           at_once(CALLER, op, name) == 0;
}

static void test_cycle(uint32_t at)
{
    begin(at);
    tap_equal(at_once(CALLER, NODE_OP_CREATE, "a.lock"), -ESTALE,
              "node %u restarts a create in a busy directory", (unsigned)at);
    tap_ok(!exists("a.lock"), "the first attempt changes nothing");
    for (uint32_t each = A; each <= N; each++)
        nodes_at(nodes, each)->holds_writes = true;
    const uint32_t slot = send_in(directory, CALLER, NODE_OP_GETATTR, "");
    tap_equal(nodes_wait(nodes, here, slot, 30), -EINPROGRESS,
              "the second attempt waits for the disks");
    tap_equal(at_once(OTHER, NODE_OP_LOOKUP, "b.lock"), -ENOENT,
              "the lookup of another name does not wait meanwhile");
    for (uint32_t each = A; each <= N; each++) {
        nodes_at(nodes, each)->holds_writes = false;
        nodes_persist(nodes, each);
    }
    tap_ok(!await(slot) && reply.type == NODE_REPLY_ATTR && !reply.attr_valid_ms,
           "the GETATTR gets attributes that the kernel may not cache");
    tap_ok(exists("a.lock") && !ask(OTHER, NODE_OP_LOOKUP, "a.lock"),
           "other nodes and other threads see the lockfile");
    tap_ok(finishes_at_once(NODE_OP_CREATE, "a.lock"), "the create ends without another wait");
    tap_ok(commit(NODE_OP_UNLINK, "a.lock") && !exists("a.lock"),
           "other nodes see a removal before unlink(2) returns");
    tap_ok(finishes_at_once(NODE_OP_UNLINK, "a.lock"), "the unlink ends without another wait");
    tap_ok(at_once(CALLER, NODE_OP_CREATE, "held.lock") == -ESTALE &&
               ask(CALLER, NODE_OP_GETATTR, "") == -EEXIST,
           "the GETATTR reports that a name is taken");
}

/* The kernel has cached the name if another process has looked at the new file. */
static void test_cached_name(void)
{
    begin(B);
    tap_ok(commit(NODE_OP_CREATE, "a.lock") &&
               at_once(CALLER, NODE_OP_LOOKUP, "a.lock") == -ENOENT &&
               finishes_at_once(NODE_OP_CREATE, "a.lock"),
           "a create succeeds if the kernel checks its rights between two lookups");
}

static void test_not_restarted(void)
{
    begin_idle(A);
    tap_ok(!ask(CALLER, NODE_OP_CREATE, "a.lock") && !ask(CALLER, NODE_OP_CREATE, "b.lock") &&
               !ask(OTHER, NODE_OP_UNLINK, "b.lock"),
           "neither one thread nor one name makes a directory busy");
    make_busy();
    tap_equal(ask(CALLER, NODE_OP_CREATE, "data"), 0,
              "the creation of an ordinary file is not restarted");
    tap_equal(ask(0, NODE_OP_CREATE, "c.lock"), 0,
              "the call of an invisible process is not restarted");
    tap_ok(await(send_in(999999 | TREE_ORDINARY, CALLER, NODE_OP_GETATTR, "")) == -ESTALE &&
               !ask(CALLER, NODE_OP_CREATE, "d.lock"),
           "a call that has had ESTALE on its path does not get a second one");
    tap_ok(ask(CALLER, NODE_OP_CREATE, "e.lock") == -ESTALE &&
               ask(CALLER, NODE_OP_LOOKUP, "e.lock") == -ENOENT &&
               at_once(CALLER, NODE_OP_CREATE, "e.lock") == -EINPROGRESS,
           "without a GETATTR, the second CREATE waits for the commit");
    nodes_run(nodes, 2 * (uint64_t)LIMIT_BUSY_MS);
    tap_equal(ask(CALLER, NODE_OP_CREATE, "f.lock"), 0, "a directory does not stay busy");
}

static void test_limit(void)
{
    uint32_t count = 0;
    begin(A);
    const uint32_t most = nodes->limits.requests < LIMIT_RESTARTED_CALLS ? nodes->limits.requests
                                                                         : LIMIT_RESTARTED_CALLS;
    while (count <= most && at_once(100 + count, NODE_OP_CREATE, "a.lock") == -ESTALE)
        count++;
    tap_equal(count, most, "calls beyond the limit are not restarted");
}

static void test_abandoned_create(void)
{
    begin(B);
    tap_ok(commit(NODE_OP_CREATE, "a.lock") && !ask(CALLER, NODE_OP_STATFS, ""),
           "a caller turns to something else");
    nodes_run(nodes, 100);
    tap_ok(!exists("a.lock"), "the lockfile of which it was never told is removed");
    tap_ok(commit(NODE_OP_CREATE, "a.lock"), "a caller stalls after its commit");
    nodes_run(nodes, LIMIT_RESTART_MS + 100);
    tap_equal(call(OTHER, NODE_OP_CREATE, "a.lock"), 0, "another process gets that lockfile");
    tap_equal(ask(CALLER, NODE_OP_CREATE, "a.lock"), -EEXIST,
              "the late caller does not get it too");
}

/* The daemon runs out of descriptors between the two attempts of a call. */
static void test_unidentified_caller(void)
{
    begin(B);
    const struct node_request create = {.op = NODE_OP_CREATE,
                                        .thread = CALLER,
                                        .inode = directory,
                                        .name = span_of("a.lock"),
                                        .mode = 0755,
                                        .open.exclusive = true,
                                        .lacks_facts = true};
    tap_ok(commit(NODE_OP_CREATE, "a.lock") &&
               await(nodes_ask(nodes, here, create, CALLER)) == -ENOLCK,
           "a second attempt is refused if its caller cannot be identified");
    nodes_run(nodes, 100);
    tap_ok(!exists("a.lock"), "the refused caller leaves no lockfile behind");
}

static void test_late_unlink(void)
{
    begin(B);
    tap_ok(commit(NODE_OP_UNLINK, "held.lock") && !call(OTHER, NODE_OP_CREATE, "held.lock"),
           "a lockfile is taken again before its unlink returns");
    nodes_run(nodes, LATE_MS);
    tap_ok(!ask(CALLER, NODE_OP_LOOKUP, "held.lock") && !ask(CALLER, NODE_OP_UNLINK, "held.lock") &&
               exists("held.lock"),
           "the late unlink succeeds, and leaves the new file alone");
    begin(B);
    tap_ok(commit(NODE_OP_UNLINK, "held.lock") &&
               await(send_in(nodes_lock(nodes, here, "files"), CALLER, NODE_OP_UNLINK,
                             "held.lock")) == -ESTALE,
           "an unlink whose path now leads elsewhere removes no second file");
    begin(B);
    commit(NODE_OP_UNLINK, "held.lock");
    nodes_run(nodes, LATE_MS);
    tap_equal(nodes_at(nodes, here)->watched_pid, CALLER,
              "the node watches a caller that does not come back");
    nodes_process_ended(nodes, here, CALLER);
    tap_equal(ask(CALLER, NODE_OP_LOOKUP, "held.lock"), -ENOENT,
              "the next process with that PID sees the truth");
}

/* The kernel does not tell the daemon when it fails a call. */
static void test_failed_in_kernel(void)
{
    begin(B);
    tap_ok(at_once(CALLER, NODE_OP_UNLINK, "held.lock") == -ESTALE &&
               ask(CALLER, NODE_OP_LOOKUP, "gone") == -ENOENT &&
               !ask(CALLER, NODE_OP_GETATTR, "") && exists("held.lock"),
           "a stat does not carry out an unlink that has failed on its path");
    begin(B);
    tap_ok(commit(NODE_OP_UNLINK, "held.lock") && ask(CALLER, NODE_OP_LOOKUP, "gone") == -ENOENT &&
               ask(CALLER, NODE_OP_LOOKUP, "held.lock") == -ENOENT,
           "a thread whose unlink has failed later sees the truth");
    begin(B);
    tap_ok(commit(NODE_OP_CREATE, "a.lock") && !call(OTHER, NODE_OP_UNLINK, "a.lock") &&
               !call(OTHER, NODE_OP_CREATE, "a.lock") &&
               ask(CALLER, NODE_OP_CREATE, "a.lock") == -EEXIST,
           "a caller does not get a lockfile that another one has replaced");
    tap_ok(commit(NODE_OP_CREATE, "b.lock"), "a caller is killed after its commit");
    nodes_process_ended(nodes, here, CALLER);
    nodes_run(nodes, 100);
    tap_ok(!exists("b.lock"), "the lockfile of the killed caller is removed");
    begin(B);
    tap_ok(commit(NODE_OP_UNLINK, "held.lock") && !ask(CALLER, NODE_OP_LOOKUP, "held.lock") &&
               !ask(CALLER, NODE_OP_GETATTR, "") &&
               ask(CALLER, NODE_OP_LOOKUP, "held.lock") == -ENOENT,
           "a thread whose unlink the kernel has denied sees the truth");
    begin(B);
    const struct node_request change = {
        .op = NODE_OP_SETATTR, .inode = directory, .mode = 0500, .setattr.valid = NODE_SET_MODE};
    tap_ok(commit(NODE_OP_UNLINK, "held.lock") && !await(nodes_ask(nodes, here, change, OTHER)) &&
               !ask(CALLER, NODE_OP_GETATTR, "") && reply.attr.mode != change.mode,
           "a chmod does not fail an unlink that has taken effect");
}

static void test_outage(enum node_op op, const char *name)
{
    begin(B);
    tap_ok(commit(op, name), "the change of %s is committed", name);
    nodes_cut(nodes, here);
    nodes_run(nodes, LIMIT_RESTART_MS / 2);
    tap_ok(finishes_at_once(op, name),
           "the committed call succeeds although the node is cut off now");
    begin(B);
    nodes_cut(nodes, here);
    tap_equal(at_once(CALLER, op, name), -ESTALE, "the change of %s begins just after a cut", name);
    if (op == NODE_OP_CREATE)
        tap_equal(ask(CALLER, NODE_OP_GETATTR, ""), -ETIMEDOUT, "the create times out");
    else
        tap_ok(!ask(CALLER, NODE_OP_GETATTR, "") && finishes_at_once(op, name),
               "the removal is deferred");
    nodes_heal(nodes, here);
    nodes_run(nodes, NODES_OP_TIMEOUT_MS);
    tap_ok(!exists(name), "no lockfile is left after the outage");
}

static void test_live_restart(enum node_op op, const char *name, int step, uint64_t pause_ms)
{
    begin(B);
    bool is_right = at_once(CALLER, op, name) == -ESTALE;
    if (step == 0)
        nodes_take_over(nodes, here, pause_ms);
    nodes_run(nodes, step == 0 ? 500 : 0);
    const uint32_t slot = send_in(directory, CALLER, NODE_OP_GETATTR, "");
    if (step == 1)
        nodes_take_over(nodes, here, pause_ms);
    is_right = is_right && !await(slot);
    if (step == 2)
        nodes_take_over(nodes, here, pause_ms);
    nodes_run(nodes, 500);
    tap_ok(is_right && ask(CALLER, NODE_OP_LOOKUP, name) == (op == NODE_OP_CREATE ? -ENOENT : 0) &&
               !ask(CALLER, op, name) && exists(name) == (op == NODE_OP_CREATE),
           "the change of %s survives a live restart of %u ms after step %d", name,
           (unsigned)pause_ms, step);
}

static void test_subdirectory(void)
{
    begin_idle(B);
    const uint64_t top = nodes_lock(nodes, here, "files");
    await(send_in(top, OTHER, NODE_OP_MKDIR, "spool"));
    directory = reply.inode;
    make_busy();
    tap_equal(ask(CALLER, NODE_OP_CREATE, "a.lock"), 0,
              "a call in a subdirectory is not restarted");
    directory = top;
    make_busy();
    tap_ok(commit(NODE_OP_CREATE, "a.lock") && finishes_at_once(NODE_OP_CREATE, "a.lock"),
           "a call in a directory for files is restarted");
}

/* Collecting commands */

enum { QUEUED = 100 }; /* the first PID of the callers that queue */

static uint64_t first_index;

static uint64_t logged(void)
{
    nodes_settle(nodes);
    return raft_get_last_index(nodes_raft(nodes, A)) - first_index;
}

/* So many callers get ESTALE for their CREATE, and are then on their way through the kernel. */
static void queue_up(uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        char name[] = "a.lock";
        name[0] = (char)('a' + i);
        if (at_once(QUEUED + i, NODE_OP_CREATE, name) != -ESTALE)
            tap_ok(false, "the creation of %s is restarted", name);
    }
    first_index += logged();
}

static uint32_t come_back(uint32_t caller)
{
    return send_in(directory, QUEUED + caller, NODE_OP_GETATTR, "");
}

static void test_collected(uint32_t at)
{
    begin(at);
    queue_up(LIMIT_COLLECT_CALLS);
    const uint32_t slot = come_back(0);
    for (uint32_t i = 2; i < LIMIT_COLLECT_CALLS; i++)
        come_back(i);
    nodes_run(nodes, LIMIT_COLLECT_MS / 2);
    tap_equal(logged(), 0, "node %u collects commands while a caller queues", (unsigned)at);
    tap_equal(nodes_answer(nodes, here, slot), -EINPROGRESS, "a collected command is not answered");
    come_back(1);
    tap_equal(logged(), LIMIT_COLLECT_CALLS, "the last caller's command is sent with all others");
    tap_equal(nodes_answer(nodes, here, slot), 0, "the batch is committed without a timer");

    begin(at);
    queue_up(LIMIT_COLLECT_CALLS);
    come_back(0);
    nodes_run(nodes, LIMIT_COLLECT_MS - 1);
    come_back(1);
    nodes_run(nodes, 1);
    tap_equal(logged(), 2, "a caller that never comes back delays others by LIMIT_COLLECT_MS only");
}

static void test_collected_behind_others(uint32_t callers)
{
    const bool is_batch = callers >= LIMIT_BATCH_COMMANDS;
    begin(B);
    queue_up(callers);
    rows_hold_disks(nodes);
    come_back(0);
    nodes_run(nodes, LIMIT_COLLECT_MS);
    for (uint32_t i = 1; i < callers; i++)
        come_back(i);
    tap_equal(logged(), is_batch ? 1 : callers, "%u callers %s for a command in flight",
              (unsigned)callers, is_batch ? "wait" : "do not wait");
    rows_let_disks_go(nodes);
    nodes_settle(nodes);
    at_once(QUEUED, NODE_OP_CREATE, "a.lock");
    tap_equal(logged(), callers, "all commands are sent once the earlier call has returned");
}

static void test_write(const char *lock, const char *name, bool is_collected)
{
    begin(B);
    directory = *lock ? nodes_lock(nodes, here, lock) : directory;
    call(CALLER, NODE_OP_CREATE, name);
    const struct node_request write = {.op = NODE_OP_WRITE,
                                       .thread = CALLER,
                                       .inode = reply.inode,
                                       .handle = reply.handle,
                                       .write.data = span_of("7\n")};
    directory = NODE_ROOT_INODE;
    queue_up(LIMIT_COLLECT_CALLS);
    come_back(0);
    const uint32_t slot = nodes_ask(nodes, here, write, CALLER);
    tap_equal(logged(), is_collected ? 0 : 2, "the first write into %s/%s is %s", lock, name,
              is_collected ? "collected" : "sent at once");
    tap_equal(await(slot), 0, "a write beside the queue succeeds");
}

static void test_not_collected(void)
{
    begin(B);
    queue_up(LIMIT_COLLECT_CALLS - 1);
    come_back(0);
    tap_equal(logged(), 1, "a few callers do not wait for each other");

    begin(B);
    queue_up(LIMIT_COLLECT_CALLS);
    at_once(0, NODE_OP_CREATE, "z.lock");
    tap_equal(logged(), 1, "a call that keeps the directory locked does not wait for the queue");
    directory = nodes_lock(nodes, here, "files");
    make_busy();
    tap_ok(at_once(CALLER, NODE_OP_CREATE, "a.lock") == -ESTALE &&
               !nodes_wait(nodes, here, send_in(directory, CALLER, NODE_OP_GETATTR, ""), 1),
           "a restarted call does not wait for the queue of another directory");

    begin(B);
    nodes_run(nodes, LIMIT_BUSY_MS);
    rows_hold_disks(nodes);
    at_once(OTHER, NODE_OP_CREATE, "slow.lock");
    nodes_run(nodes, LIMIT_FAST_COMMIT_MS + 1);
    rows_let_disks_go(nodes);
    ask(OTHER, NODE_OP_LOOKUP, "none");
    queue_up(LIMIT_COLLECT_CALLS);
    come_back(0);
    tap_equal(logged(), 1, "a node whose commits are slow collects nothing");
}

static void test_lock_beside_queue(void)
{
    struct nodes_file file;
    begin(B);
    nodes_open_file(nodes, here, "", "flocked", CALLER, &file);
    queue_up(LIMIT_COLLECT_CALLS + 1);
    come_back(0);
    const uint32_t slot = nodes_ask_flock(nodes, &file, NODE_FLOCK_EXCLUSIVE, true, CALLER);
    tap_equal(logged(), 2, "a lock request is sent at once, after the collected commands");
    await(slot);
    come_back(1);
    nodes_release(nodes, &file);
    nodes_run(nodes, LIMIT_DEFERRED_MS);
    tap_equal(logged(), 4, "a release behind collected commands waits for LIMIT_DEFERRED_MS only");
}

int main(void)
{
    test_cycle(A);
    test_cycle(B);
    test_cycle(N);
    test_cached_name();
    test_not_restarted();
    test_limit();
    test_abandoned_create();
    test_unidentified_caller();
    test_late_unlink();
    test_failed_in_kernel();
    test_outage(NODE_OP_CREATE, "a.lock");
    test_outage(NODE_OP_UNLINK, "held.lock");
    for (int i = 0; i < 6; i++) {
        test_live_restart(NODE_OP_CREATE, "a.lock", i / 2, i % 2 ? LIMIT_RESTART_MS + 500 : 10);
        test_live_restart(NODE_OP_UNLINK, "held.lock", i / 2, i % 2 ? LIMIT_RESTART_MS + 500 : 10);
    }
    test_subdirectory();
    test_collected(A);
    test_collected(B);
    test_collected_behind_others(LIMIT_BATCH_COMMANDS - 1);
    test_collected_behind_others(LIMIT_BATCH_COMMANDS);
    test_write("", "z.lock", true);
    test_write("", "data", false);
    test_write("files", "z.lock", false);
    test_not_collected();
    test_lock_beside_queue();
    nodes_close(nodes);
    return tap_done();
}

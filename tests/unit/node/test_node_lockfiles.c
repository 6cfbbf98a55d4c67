/*
 * Tests lockfiles in a cluster: when those of a node that is down expire, and who may remove a
 * lockfile (rule C19).
 */
#include "fixture_calls.h"
#include "fs/wire/format.h"
#include "interleavings.h"

enum {
    CREATOR = 7,
    OTHER = 8,
    MACHINE = 1, /* the first processes of two pid namespaces */
    CONTAINER = 30,
    DOWNTIME_MS = NODES_TTL_MS + 15000, /* after which a node loses its lockfiles */
    SLACK_MS = 1000,
    LONG_TTL_MS = 600 * 1000,
};

static int ask(struct nodes *nodes, uint32_t at, struct node_request request, uint32_t pid,
               const struct node_reply **ret_reply)
{
    if (!request.pid_namespace.pid)
        request.pid_namespace = (struct pid_namespace){MACHINE, 10};
    const uint32_t slot = nodes_ask(nodes, at, request, pid);
    const int error = nodes_wait(nodes, at, slot, NODES_TIMEOUT_MS);
    if (ret_reply)
        *ret_reply = nodes_reply(nodes, at, slot);
    return error;
}

static struct node_request named(struct nodes *nodes, uint32_t at, enum node_op op,
                                 const char *name)
{
    return (struct node_request){
        .op = op, .inode = nodes_lock(nodes, at, "l"), .name = span_of(name), .mode = 0644};
}

/* Creates a file with O_EXCL, writes a PID into it, and closes it. Returns its inode. */
static uint64_t make(struct nodes *nodes, uint32_t at, const char *name, uint32_t pid)
{
    const struct node_reply *reply;
    struct node_request create = named(nodes, at, NODE_OP_CREATE, name);
    create.open.exclusive = create.open.write = true;
    if (!tap_ok(!ask(nodes, at, create, pid, &reply), "node %u makes %s", (unsigned)at, name))
        return 0;
    const struct nodes_file file = {at, reply->inode, reply->handle};
    const struct node_request write = {.op = NODE_OP_WRITE,
                                       .inode = file.inode,
                                       .handle = file.handle,
                                       .write.data = span_of("7\n")};
    tap_equal(ask(nodes, at, write, pid, NULL), 0, "a PID is written into the new file");
    nodes_release(nodes, &file);
    return file.inode;
}

static int remove_name(struct nodes *nodes, uint32_t at, const char *name, uint32_t pid)
{
    return ask(nodes, at, named(nodes, at, NODE_OP_UNLINK, name), pid, NULL);
}

static int lookup(struct nodes *nodes, const char *name)
{
    return nodes_lookup(nodes, C, nodes_lock(nodes, C, "l"), name);
}

/* N has the lockfile `j.lock` and the ordinary file `data` in the directory for files `l`. */
static struct nodes *begin_with(uint32_t voters, uint32_t ttl_ms)
{
    struct nodes *nodes = nodes_open(voters, N - voters, ttl_ms);
    nodes_lead(nodes, A);
    nodes_mkdir(nodes, A, "l");
    nodes_set(nodes, A, "l", ".release", "never");
    make(nodes, N, "j.lock", CREATOR);
    make(nodes, N, "data", CREATOR);
    rows_renew(nodes, N, A);
    return nodes;
}

static struct nodes *begin(void)
{
    return begin_with(3, NODES_TTL_MS);
}

/* Checks that the lockfile goes `after_ms` from now, and ends the test. */
static void check_goes(struct nodes *nodes, uint64_t after_ms, const char *when)
{
    nodes_run(nodes, after_ms - SLACK_MS);
    tap_equal(lookup(nodes, "j.lock"), 0, "%s, a lockfile is there a second before its time", when);
    nodes_run(nodes, 2 * (uint64_t)SLACK_MS);
    tap_equal(lookup(nodes, "j.lock"), -ENOENT, "%s, the lockfile is gone a second after its time",
              when);
    tap_equal(lookup(nodes, "data"), 0, "%s, an ordinary file stays", when);
    nodes_close(nodes);
}

/* The kernel has looked up two lockfiles, which expire before its next request. */
static void test_expiry_after_lookup(void)
{
    struct nodes *nodes = begin();
    const struct node_reply *reply;
    struct node_request symlink = named(nodes, N, NODE_OP_SYMLINK, "s.lock");
    symlink.symlink.target = span_of("7");
    ask(nodes, N, symlink, CREATOR, &reply);
    const struct node_request readlink = {.op = NODE_OP_READLINK, .inode = reply->inode};
    ask(nodes, C, named(nodes, C, NODE_OP_LOOKUP, "j.lock"), OTHER, &reply);
    struct node_request request = {.op = NODE_OP_GETATTR, .inode = reply->inode};
    nodes_cut(nodes, N);
    nodes_run(nodes, DOWNTIME_MS + SLACK_MS);
    tap_ok(!ask(nodes, C, request, OTHER, &reply) && !reply->attr.nlink && reply->attr.size == 2,
           "stat shows an expired lockfile without links");
    tap_ok(lookup(nodes, "s.lock") == -ENOENT && !ask(nodes, C, readlink, OTHER, NULL),
           "an expired symbolic link can be read");
    request.op = NODE_OP_OPEN;
    tap_equal(ask(nodes, C, request, OTHER, NULL), 0, "an expired lockfile opens for reading");
    request.open.write = true;
    tap_equal(ask(nodes, C, request, OTHER, NULL), -ESTALE,
              "an open for writing makes the kernel look the name up again");
    nodes_close(nodes);
}

static void test_node_down(void)
{
    struct nodes *nodes = begin();
    nodes_run(nodes, 2 * (uint64_t)DOWNTIME_MS);
    tap_equal(lookup(nodes, "j.lock"), 0, "a connected node keeps its lockfile");
    rows_renew(nodes, N, A);
    nodes_cut(nodes, N);
    nodes_run(nodes, DOWNTIME_MS - 3000);
    nodes_heal(nodes, N);
    nodes_run(nodes, 2 * (uint64_t)DOWNTIME_MS);
    tap_equal(lookup(nodes, "j.lock"), 0,
              "a node that returns in time keeps its lockfile without its lease");
    rows_renew(nodes, N, A);
    nodes_crash(nodes, N, true);
    check_goes(nodes, DOWNTIME_MS, "after a machine's death");
}

static void test_longer(const char *setting, uint64_t after_ms)
{
    struct nodes *nodes = begin();
    tap_equal(nodes_set(nodes, A, "l", setting, "40"), 0, "%s is 40 s", setting);
    nodes_crash(nodes, N, true);
    check_goes(nodes, after_ms, setting);
}

static void test_new_leader(void)
{
    struct nodes *nodes = begin();
    nodes_crash(nodes, N, true);
    nodes_run(nodes, DOWNTIME_MS - 2000);
    nodes_crash(nodes, A, true);
    tap_ok(nodes_elect(nodes, A) != 0, "another node leads");
    check_goes(nodes, LIMIT_RENEWAL_GRACE_MS, "under a new leader");
}

/* All voters are paused together. If there is only one, it still leads afterwards. */
static void test_paused_leader(uint32_t voters)
{
    struct nodes *nodes = begin_with(voters, NODES_TTL_MS);
    nodes_cut(nodes, N);
    for (uint32_t at = A; at <= voters; at++)
        nodes_stop(nodes, at);
    nodes_run(nodes, 2 * (uint64_t)DOWNTIME_MS);
    for (uint32_t at = A; at <= voters; at++)
        nodes_continue(nodes, at);
    tap_ok(nodes_elect(nodes, 0) != 0, "a node leads after the pause");
    check_goes(nodes, DOWNTIME_MS,
               voters == 1 ? "after a pause of the only voter" : "after a pause of all voters");
}

static void test_restart(void)
{
    struct nodes *nodes = begin();
    nodes_crash(nodes, N, false);
    nodes_run(nodes, NODES_TTL_MS + 5000);
    nodes_start(nodes, N);
    nodes_run(nodes, 2 * (uint64_t)DOWNTIME_MS);
    tap_equal(lookup(nodes, "j.lock"), 0, "a restart on the same boot keeps a lockfile");
    tap_equal(remove_name(nodes, C, "j.lock", OTHER), -EBUSY,
              "a restart on the same boot keeps a lockfile protected");
    rows_renew(nodes, N, A);
    nodes_crash(nodes, N, true);
    nodes_start(nodes, N);
    check_goes(nodes, DOWNTIME_MS, "after a reboot");
}

static void test_shorter_than_cluster(void)
{
    struct nodes *nodes = begin_with(3, LONG_TTL_MS);
    nodes_set(nodes, A, "l", ".ttl", "10");
    nodes_run(nodes, 3 * (uint64_t)DOWNTIME_MS);
    tap_equal(lookup(nodes, "j.lock"), 0,
              "a connected node keeps its lockfile where the TTL is far below the cluster's");
    rows_renew(nodes, N, A);
    nodes_crash(nodes, N, true);
    check_goes(nodes, DOWNTIME_MS, "under a TTL below the cluster's");
}

static void test_slow_start_over(bool reboots)
{
    struct nodes *nodes = begin();
    nodes_crash(nodes, N, reboots);
    nodes_drop_log(nodes, N);
    nodes_at(nodes, N)->holds_snapshots = true;
    nodes_make_snapshot(nodes, A);
    nodes_start(nodes, N);
    nodes_run(nodes, 2 * (uint64_t)DOWNTIME_MS);
    tap_equal(lookup(nodes, "j.lock"), reboots ? -ENOENT : 0,
              "a learner that takes long to catch up %s",
              reboots ? "loses the lockfile of its last boot" : "keeps its lockfile");
    nodes_close(nodes);
}

static struct nodes *begin_with_records(void)
{
    struct nodes *nodes = begin();
    for (uint32_t at = A; at <= N; at++) { /* the leader then logs a record of each member */
        nodes_at(nodes, A)->peers[at - 1].identity = at;
        nodes_at(nodes, A)->peers[at - 1].address = "192.0.2.1:7101";
    }
    nodes_run(nodes, NODES_TTL_MS);
    rows_renew(nodes, N, A);
    return nodes;
}

static void remove_member(struct nodes *nodes, bool drains)
{
    const struct command leave = {.type = COMMAND_LEAVE, .member.id = N, .member.drains = drains};
    nodes_event(nodes, A,
                &(struct node_event){.type = NODE_EVENT_MEMBER_COMMAND, .member_command = &leave});
}

static bool has_left(struct nodes *nodes, const void *context)
{
    (void)context;
    return node_member_has_left(nodes_at(nodes, A)->node, N);
}

static void test_removal_waits(void)
{
    struct nodes *nodes = begin_with_records();
    const struct node_request mkdir = named(nodes, N, NODE_OP_MKDIR, "k.lock");
    nodes_hold(nodes, N, A, NODES_COMMANDS);
    const uint32_t late = nodes_ask(nodes, N, mkdir, CREATOR);
    remove_member(nodes, true);
    nodes_run(nodes, NODES_HEARTBEAT_MS);
    nodes_let_go_all(nodes);
    tap_equal(nodes_wait(nodes, N, late, SLACK_MS), -ENOLCK,
              "a lockfile that reaches the leader after the removal is refused");
    tap_ok(!nodes_run_until(nodes, has_left, NULL, 2 * (uint64_t)DOWNTIME_MS),
           "a removal waits for a lockfile");
    tap_equal(ask(nodes, N, mkdir, CREATOR, NULL), -ENOLCK, "a leaving member gets no lockfile");
    make(nodes, N, "more-data", CREATOR);
    nodes_cut(nodes, N);
    nodes_at(nodes, A)->peers[N - 1].heard_ms = nodes_at(nodes, A)->now_ms;
    tap_ok(!nodes_run_until(nodes, has_left, NULL, 2 * LIMIT_SILENT_MS),
           "a short absence does not end the wait for a lockfile");
    nodes_heal(nodes, N);
    nodes_at(nodes, A)->peers[N - 1].heard_ms = 0;
    tap_equal(remove_name(nodes, N, "j.lock", CREATOR), 0, "a leaving member removes its lockfile");
    tap_ok(nodes_run_until(nodes, has_left, NULL, 2 * SLACK_MS),
           "a member leaves after its last lockfile");
    nodes_close(nodes);
}

static void test_stop(void)
{
    struct nodes *nodes = begin();
    nodes_event(nodes, N, &(struct node_event){.type = NODE_EVENT_DRAIN});
    tap_equal(ask(nodes, N, named(nodes, N, NODE_OP_MKDIR, "k.lock"), CREATOR, NULL), -ENOLCK,
              "a node that stops gets no lockfile");
    nodes_close(nodes);
}

static void test_removed_member(bool drains)
{
    struct nodes *nodes = begin_with_records();
    nodes_crash(nodes, N, true);
    remove_member(nodes, drains);
    nodes_run(nodes, DOWNTIME_MS + SLACK_MS);
    tap_equal(lookup(nodes, "j.lock"), -ENOENT, "the lockfile of a removed member goes");
    tap_ok(node_member_has_left(nodes_at(nodes, A)->node, N),
           "the removed member has left when its lockfile is gone");
    nodes_close(nodes);
}

static void test_protection(void)
{
    struct nodes *nodes = begin();
    tap_equal(remove_name(nodes, C, "j.lock", OTHER), -EBUSY,
              "another node cannot remove a lockfile");
    struct node_request removal = named(nodes, N, NODE_OP_UNLINK, "j.lock");
    const struct node_needs needs = node_needs_of(nodes_at(nodes, N)->node, &removal);
    tap_ok(needs.pid_namespace && needs.creators.pid == MACHINE,
           "the creator's node asks whether the creator's pid namespace lives");
    removal.pid_namespace = (struct pid_namespace){CONTAINER, 300};
    tap_equal(ask(nodes, N, removal, OTHER, NULL), -EBUSY,
              "another pid namespace cannot remove a lockfile");
    removal.ended_namespace = needs.creators;
    tap_equal(ask(nodes, N, removal, OTHER, NULL), 0,
              "another pid namespace can remove a lockfile when the creator's has ended");
    make(nodes, N, "j.lock", CREATOR);
    tap_equal(remove_name(nodes, N, "j.lock", OTHER), 0,
              "any process of the creator's namespace can remove a lockfile");
    nodes_close(nodes);
}

/* dotlockfile(1) makes a temporary file, links it to the name, and removes what it takes for stale.
 */
static void test_liblockfile(uint32_t at)
{
    struct nodes *nodes = begin();
    const struct node_reply *reply;
    make(nodes, at, ".lk000080vm", OTHER);
    tap_equal(remove_name(nodes, at, "j.lock", OTHER), -ENOENT,
              "node %u: liblockfile does not find a lockfile that it has never opened",
              (unsigned)at);
    tap_equal(lookup(nodes, "j.lock"), 0, "the lockfile survives the unlink by liblockfile");
    ask(nodes, at, named(nodes, at, NODE_OP_LOOKUP, "j.lock"), OTHER, &reply);
    const struct node_request open = {.op = NODE_OP_OPEN, .inode = reply->inode};
    tap_equal(ask(nodes, at, open, OTHER, &reply), 0, "liblockfile opens the lockfile");
    nodes_release(nodes, &(struct nodes_file){at, open.inode, reply->handle});
    tap_equal(remove_name(nodes, at, "j.lock", OTHER), at == N ? 0 : -EBUSY,
              "liblockfile can remove an opened lockfile only on the creator's node");
    if (at != N) {
        nodes_process_ended(nodes, at, OTHER);
        nodes_run(nodes, SLACK_MS);
        tap_equal(lookup(nodes, ".lk000080vm"), -ENOENT,
                  "the temporary file of liblockfile is removed after EBUSY");
    }
    nodes_close(nodes);
}

static void test_like_liblockfile(void)
{
    struct nodes *nodes = begin();
    make(nodes, N, ".lkm.c.Ab12Cd", OTHER);
    tap_equal(remove_name(nodes, N, "j.lock", OTHER), 0,
              "rsync's temporary file for lkm.c does not keep it from removing files");
    nodes_close(nodes);
}

static void test_default_directory(void)
{
    uint64_t lock;
    struct fixture *fixture = fixture_open(&fixture_limits);
    fixture->creates_default_directory = true;
    fixture_restart(fixture, &fixture_limits);
    tap_equal(fixture_lookup(fixture, NODE_ROOT_INODE, "files", &lock), 0,
              "a cluster gets `files`");
    tap_equal(attr_of(fixture, lock).mode, 01777, "`files` is writable for everybody");
    tap_equal(error_of(fixture_request(fixture, symlink_of(NODE_ROOT_INODE, "t", "s"), 1, 1)), 0,
              "the root takes a symbolic link");
    tap_equal(fixture_named(fixture, NODE_OP_RMDIR, NODE_ROOT_INODE, "files", 1), -EBUSY,
              "`files` cannot be removed");
    fixture_restart(fixture, &fixture_limits);
    tap_equal(fixture_lookup(fixture, NODE_ROOT_INODE, "s", NULL), 0,
              "a restart keeps the symbolic link");
    fixture_close(fixture);
}

int main(void)
{
    test_like_liblockfile();
    test_default_directory();
    test_node_down();
    test_expiry_after_lookup();
    test_longer(".ttl", 40000 + 15000);
    test_longer(".delay", NODES_TTL_MS + 40000);
    test_new_leader();
    test_paused_leader(1);
    test_paused_leader(3);
    test_restart();
    test_shorter_than_cluster();
    test_slow_start_over(false);
    test_slow_start_over(true);
    test_removal_waits();
    test_stop();
    test_removed_member(false);
    test_removed_member(true);
    test_protection();
    test_liblockfile(N);
    test_liblockfile(B);
    return tap_done();
}

/*
 * Tests the fencing of lockfiles: which ones are fenced, when the holder's process tree is paused
 * or killed, and what happens to the lockfile afterwards (rule C30).
 */
#include "fixture_calls.h"
#include "fs/state/files/inodes.h"
#include "fs/state/files/lockfile_holders.h"
#include "fs/wire/format.h"
#include "interleavings.h"

enum {
    SCRIPT = 6,
    HOLDER = 7,
    OPERATOR = 9,
    LIFETIME_MS = NODES_TTL_MS + LIMIT_LOCKFILE_GRACE_MS,
    TIMEOUT_MS = 3 * NODES_OP_TIMEOUT_MS,
    SETTLE_MS = 3000
};

static struct nodes *nodes;
static uint64_t directory;
static struct nodes_file file;
static uint64_t lockfile;

/* HOLDER, a child of SCRIPT, makes a call on N. */
static int call_as(const char *comm, struct node_request request)
{
    struct relative holder = {.process = {.pid = HOLDER, .start = 10 * (uint64_t)HOLDER}};
    const struct relative script = {.process = {.pid = SCRIPT, .start = 10 * (uint64_t)SCRIPT}};
    const struct node_needs needs = node_needs_of(nodes_at(nodes, N)->node, &request);
    memcpy(holder.process.comm, comm, strlen(comm));
    holder.is_subshell = !strcmp(comm, "a subshell");
    const struct lineage lineage = {.ancestors = {holder, script},
                                    .count = 2,
                                    .named = holder,
                                    .number = needs.number,
                                    .may_signal = needs.number == HOLDER};
    request.lineage = needs.lineage ? &lineage : NULL;
    const uint32_t slot = nodes_ask(nodes, N, request, HOLDER);
    const int error = nodes_wait(nodes, N, slot, TIMEOUT_MS);
    const struct node_reply *reply = nodes_reply(nodes, N, slot);
    if (!error && (node_makes_new_name(&request) || request.op == NODE_OP_CREATE)) {
        file = (struct nodes_file){N, reply->inode, reply->handle};
        lockfile = reply->attr.ino;
    }
    return error;
}

static int create_in(uint64_t parent, const char *name)
{
    return call_as("job", (struct node_request){.op = NODE_OP_CREATE,
                                                .inode = parent,
                                                .name = span_of(name),
                                                .mode = 0644,
                                                .open = {.exclusive = true, .write = true}});
}

/* Opens a file as a shell does for `>`. */
static int open_plainly(const char *name)
{
    return call_as("job", (struct node_request){.op = NODE_OP_CREATE,
                                                .inode = directory,
                                                .name = span_of(name),
                                                .mode = 0644,
                                                .open = {.write = true}});
}

static int write_text(const char *text)
{
    return call_as("job", (struct node_request){.op = NODE_OP_WRITE,
                                                .inode = file.inode,
                                                .handle = file.handle,
                                                .write.data = span_of(text)});
}

static void make(const char *text)
{
    create_in(directory, "j.lock");
    if (*text)
        write_text(text);
    nodes_release(nodes, &file);
}

static int remove_own(void)
{
    return call_as("job", (struct node_request){
                              .op = NODE_OP_UNLINK, .inode = directory, .name = span_of("j.lock")});
}

static void begin_with(const char *setting, uint32_t ttl_ms)
{
    if (nodes)
        nodes_close(nodes);
    nodes = nodes_open(3, N - 3, ttl_ms);
    nodes_crash(nodes, N, false);
    nodes_at(nodes, N)->is_checkpointed = true;
    nodes_start(nodes, N);
    nodes_lead(nodes, A);
    nodes_set(nodes, A, ".lockfs", "settings", setting);
    nodes_mkdir(nodes, A, "l");
    nodes_set(nodes, A, "l", ".release", "never");
    directory = nodes_lock(nodes, N, "l");
}

static void begin(const char *setting)
{
    begin_with(setting, NODES_TTL_MS);
}

static void begin_with_pid(void)
{
    begin("fence on");
    make("7\n");
}

static const struct fence *fence(void)
{
    return nodes_fence(nodes, N, HOLDER);
}

static enum fence_verdict verdict(void)
{
    return nodes_verdict(nodes, N, HOLDER);
}

static bool exists(void)
{
    struct inode_view inode;
    return lock_table_get_inode(node_table(nodes_at(nodes, A)->node), lockfile, &inode) &&
           inode.links;
}

static bool is_gone(struct nodes *unused, const void *context)
{
    (void)unused;
    (void)context;
    return !exists();
}

static bool is_decided(struct nodes *unused, const void *context)
{
    (void)unused;
    (void)context;
    return verdict() != FENCE_PAUSE;
}

/* Returns the first verdict after the pause. */
static enum fence_verdict heal(void)
{
    nodes_heal(nodes, N);
    nodes_run_until(nodes, is_decided, NULL, NODES_TTL_MS);
    return verdict();
}

static void cut_for(uint64_t ms)
{
    nodes_cut(nodes, N);
    nodes_run(nodes, ms);
}

static void settle(void)
{
    nodes_run(nodes, SETTLE_MS);
}

static void test_who_is_fenced(void)
{
    static const struct {
        const char *setting;
        const char *text;
        bool is_fenced;
    } cases[] = {{"fence off", "7", false},
                 {"fence on", "7", true},
                 {"fence on", "", false},
                 {"fence on", "8", false},
                 {"fence on", "elsewhere 7", false},
                 {"fence all", "", true},
                 {"fence all", "a\nb\n", false}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        begin(cases[i].setting);
        make(cases[i].text);
        tap_ok((fence()->id != 0) == cases[i].is_fenced && !nodes_fence(nodes, N, SCRIPT)->id,
               "case %zu: the setting and the content decide on a fence, which spares the caller",
               i);
        tap_ok(!remove_own() && !fence()->id, "case %zu: no fence outlasts the removal", i);
    }
}

static void test_directory(const char *creator)
{
    begin("fence all");
    call_as(creator,
            (struct node_request){
                .op = NODE_OP_MKDIR, .inode = directory, .name = span_of("j.lock"), .mode = 0755});
    tap_ok(fence()->processes[0].pid == HOLDER && fence()->processes[1].pid == SCRIPT,
           "the fence of a directory passes from %s to its parent", creator);
    create_in(file.inode, "info");
    write_text("a\nb\n");
    tap_ok(!fence()->id, "a directory with data has no fence");
    write_text("7\n");
    tap_ok(fence()->id && !nodes_fence(nodes, N, SCRIPT)->id,
           "a PID in a lockfile fences only that process");
}

static void test_copy(const char *deed, struct node_request request, bool is_copy)
{
    begin("fence all");
    call_as("any program",
            (struct node_request){
                .op = NODE_OP_MKDIR, .inode = directory, .name = span_of("j.lock"), .mode = 0755});
    request.inode = file.inode;
    tap_ok(!call_as("any program", request) && fence()->id &&
               !nodes_fence(nodes, N, SCRIPT)->id == is_copy,
           "the parent of a creator that %s is %s", deed, is_copy ? "spared" : "fenced");
    nodes_make_snapshot(nodes, N);
    nodes_take_over(nodes, N, 0);
    nodes_run(nodes, 1000);
    tap_ok(fence()->id && !nodes_fence(nodes, N, SCRIPT)->id == is_copy,
           "a live restart from a snapshot does not change that");
}

/* SCRIPT is the child of MAIN, and the parent of HOLDER. HOLDER puts a PID into a lockfile. */
static void test_whose_pid(bool is_subshell, enum node_op op, uint32_t pid)
{
    enum { MAIN = SCRIPT - 1, CHILD = HOLDER + 1 };
    struct lineage lineage = {
        .count = 3,
        .number = pid,
        .may_signal = true,
        .named = {.process = {pid, 10 * (uint64_t)pid, ""}, .parent = pid - 1}};
    const char digit = (char)('0' + pid);
    struct node_request request = {.op = op, .lineage = &lineage};
    for (uint32_t i = 0; i < lineage.count; i++)
        lineage.ancestors[i].process =
            (struct process){HOLDER - i, 10 * (uint64_t)(HOLDER - i), ""};
    lineage.ancestors[0].is_subshell = is_subshell;
    begin("fence on");
    if (op == NODE_OP_WRITE) {
        create_in(directory, "j.lock");
        request.inode = file.inode;
        request.handle = file.handle;
        request.write.data = (struct span){&digit, 1};
    } else {
        request.inode = directory;
        request.name = span_of("j.lock");
        request.symlink.target = (struct span){&digit, 1};
    }
    nodes_wait(nodes, N, nodes_ask(nodes, N, request, HOLDER), TIMEOUT_MS);
    bool is_alone = true;
    for (uint32_t each = MAIN; each <= CHILD; each++)
        is_alone &= (nodes_fence(nodes, N, each)->id != 0) == (each == pid);
    tap_ok(is_alone, "the PID %u in a %s of a %s fences only that process", pid,
           op == NODE_OP_WRITE ? "file" : "link", is_subshell ? "subshell" : "program");
    nodes_process_ended(nodes, N, pid == MAIN ? HOLDER : MAIN);
    settle();
    tap_equal(nodes_unlink(nodes, A, "l", "j.lock", OPERATOR), -EBUSY,
              "the living process %u protects that lockfile", pid);
}

static void miss_entries(void)
{
    nodes_mkdir(nodes, A, "missed");
    nodes_make_snapshot(nodes, A);
}

static void restart(void)
{
    nodes_crash(nodes, N, false);
    nodes_start(nodes, N);
}

static void take_over(void)
{
    nodes_take_over(nodes, N, 0);
}

static void lower_ttl(void)
{
    nodes_set(nodes, A, "l", ".ttl", "5");
}

static void test_cut(void (*event)(void), const char *what)
{
    begin_with_pid();
    const uint64_t id = fence()->id;
    cut_for(12000);
    event();
    tap_ok(verdict() < FENCE_PAUSE, "with %s, a cut of 12 s pauses no holder", what);
    heal();
    settle();
    tap_ok(fence()->id == id && verdict() == FENCE_RUN, "the fence outlasts %s", what);
    nodes_cut(nodes, N);
    tap_ok(nodes_run_until(nodes, is_gone, NULL, 4 * (uint64_t)LIFETIME_MS) &&
               verdict() == FENCE_PAUSE,
           "after %s, the holder is paused before its lockfile expires", what);
    event();
    tap_equal(heal(), FENCE_KILL, "with %s, the loser is killed and never resumed", what);
    nodes_report(nodes, N, HOLDER, FENCE_KILLED, false);
    restart();
    settle();
    tap_ok(!fence()->id, "a lockfile that is lost already gets no new fence");
}

static void test_pid_of_fenced_script(void)
{
    const struct relative script = {.process = {SCRIPT, 10 * (uint64_t)SCRIPT, ""}};
    const struct lineage lineage = {
        .ancestors = {{.process = {HOLDER, 10 * (uint64_t)HOLDER, ""}}, script},
        .count = 2,
        .named = script,
        .number = SCRIPT,
        .may_signal = true};
    begin("fence all");
    call_as("job",
            (struct node_request){
                .op = NODE_OP_MKDIR, .inode = directory, .name = span_of("j.lock"), .mode = 0755});
    create_in(file.inode, "pid");
    const struct node_request request = {.op = NODE_OP_WRITE,
                                         .inode = file.inode,
                                         .handle = file.handle,
                                         .write.data = span_of("6\n"),
                                         .lineage = &lineage};
    tap_ok(!nodes_wait(nodes, N, nodes_ask(nodes, N, request, HOLDER), TIMEOUT_MS) &&
               nodes_fence(nodes, N, SCRIPT)->id,
           "under `fence all`, a script is fenced if its tool creates a directory with its PID");
}

static void test_outage(void)
{
    begin_with_pid();
    for (uint32_t at = A; at < N; at++)
        nodes_cut(nodes, at);
    cut_for(40000);
    tap_equal(verdict(), FENCE_PAUSE, "a long outage pauses the holder");
    for (uint32_t at = A; at < N; at++)
        nodes_heal(nodes, at);
    tap_ok(heal() == FENCE_RUN && exists() && fence()->id, "the holder goes on with its lockfile");
}

/* The kernel would hold up every rm in the directory behind a touch that waits. */
static void test_touch_in_outage(void)
{
    begin_with_pid();
    const struct node_request touch = {.op = NODE_OP_SETATTR,
                                       .inode = file.inode,
                                       .setattr.valid = NODE_SET_TIMES | NODE_SET_MTIME};
    settle();
    nodes_cut(nodes, N);
    tap_equal(nodes_wait(nodes, N, nodes_ask(nodes, N, touch, HOLDER), NODES_OP_TIMEOUT_MS + 100),
              -ETIMEDOUT, "a touch of a fenced lockfile fails at the timeout");
    tap_equal(nodes_answer(nodes, N, nodes_ask(nodes, N, touch, HOLDER)), -ETIMEDOUT,
              "the next touch fails at once");
}

static void test_removals(void)
{
    begin("fence all");
    make("mine");
    nodes_cut(nodes, N);
    tap_equal(nodes_unlink(nodes, A, "l", "j.lock", OPERATOR), -EBUSY,
              "another node cannot remove a fenced lockfile without a PID");
    heal();
    nodes_process_ended(nodes, N, HOLDER);
    settle();
    tap_equal(nodes_unlink(nodes, A, "l", "j.lock", OPERATOR), 0,
              "another node can remove it when its holder has ended");

    begin_with_pid();
    nodes_cut(nodes, N);
    tap_ok(!remove_own() && !fence()->id, "a deferred removal ends the fence");
    nodes_run(nodes, 4 * (uint64_t)LIFETIME_MS);
    miss_entries();
    heal();
    settle();
    tap_ok(!exists() && !fence()->id, "the expiry of that lockfile kills nobody");
}

static void test_removal_before_pause(void)
{
    begin_with_pid();
    nodes_cut(nodes, N);
    const struct nodes_server *server = nodes_at(nodes, N);
    const uint64_t pause_ms = (uint64_t)server->heard_ms + fence()->lease_ms - fence()->margin_ms;
    nodes_run(nodes, pause_ms - server->now_ms - NODES_OP_TIMEOUT_MS / 2);
    tap_ok(!nodes_lookup(nodes, N, directory, "j.lock") && !remove_own() &&
               server->now_ms < pause_ms,
           "a holder that begins its removal shortly before its pause is done in time");
}

/* The write of a PID waits for a quorum, unless that would exceed the kernel's request timeout. */
static void test_late_pid(bool has_timeout)
{
    begin_with("fence on", 6 * NODES_TTL_MS);
    nodes_event(nodes, N,
                &(struct node_event){.type = NODE_EVENT_MOUNTED,
                                     .mounted.request_timeout_s = has_timeout ? 15 : 0});
    create_in(directory, "j.lock");
    nodes_hold(nodes, A, N, NODES_ALL);
    tap_equal(write_text("7"), has_timeout ? -ETIMEDOUT : -EINPROGRESS, "the write of a PID %s",
              has_timeout ? "times out" : "waits");
    nodes_let_go_all(nodes);
    settle();
    tap_equal(fence()->id != 0, !has_timeout,
              "a late PID is fenced only if its write has succeeded");
}

static int put_pid(bool renames, bool is_answered)
{
    const struct node_request rename = {.op = NODE_OP_RENAME,
                                        .inode = directory,
                                        .name = span_of("new"),
                                        .rename = {.inode = directory, .name = span_of("j.lock")}};
    open_plainly(renames ? "new" : "j.lock");
    if (renames)
        write_text("7");
    if (!is_answered)
        nodes_hold(nodes, A, N, NODES_ALL);
    return renames ? call_as("job", rename) : write_text("7");
}

/* The node gets no result for the commands of a session that has lapsed. */
static void test_pid_in_lapsed_session(bool renames)
{
    const char *call = renames ? "rename" : "write";
    begin("fence on");
    tap_equal(put_pid(renames, false), -ETIMEDOUT, "the %s of a PID times out", call);
    cut_for(NODES_TTL_MS);
    nodes_let_go_all(nodes);
    heal();
    settle();
    tap_ok(lock_table_is_lockfile(node_table(nodes_at(nodes, N)->node), lockfile) && !fence()->id,
           "the failed %s takes effect, but its caller is not fenced", call);
    tap_ok(!put_pid(renames, true) && fence()->id, "a second %s gets the fence", call);
}

static void test_overtaken_creator(void)
{
    begin_with("fence on", 6 * NODES_TTL_MS);
    create_in(directory, "j.lock");
    nodes_run(nodes, 2 * (uint64_t)LIMIT_LOCKFILE_EMPTY_MS);
    nodes_hold(nodes, A, N, NODES_ALL);
    tap_equal(nodes_set(nodes, A, "l", "j.lock", "8"), 0,
              "another node writes into a lockfile that has stayed empty");
    write_text("7");
    nodes_let_go_all(nodes);
    settle();
    tap_ok(fence()->id, "the creator takes it back, although its node had not seen that write");
}

/* `writer`, which is SCRIPT or its child HOLDER, writes the PID of SCRIPT into the open file. */
static uint32_t ask_write_pid_of_script(uint32_t writer)
{
    struct lineage lineage = {.number = SCRIPT, .may_signal = true};
    for (uint32_t pid = writer; pid >= SCRIPT; pid--)
        lineage.ancestors[lineage.count++].process = (struct process){pid, 10 * (uint64_t)pid, ""};
    lineage.named = lineage.ancestors[lineage.count - 1];
    const struct node_request write = {.op = NODE_OP_WRITE,
                                       .inode = file.inode,
                                       .handle = file.handle,
                                       .lineage = &lineage,
                                       .write.data = span_of("6")};
    return nodes_ask(nodes, N, write, writer);
}

static int write_pid_of_script(uint32_t writer)
{
    return nodes_wait(nodes, N, ask_write_pid_of_script(writer), TIMEOUT_MS);
}

static void test_failed_successor(void)
{
    struct holder_view holder;
    begin_with("fence on", 6 * NODES_TTL_MS);
    nodes_event(nodes, N,
                &(struct node_event){.type = NODE_EVENT_MOUNTED, .mounted.request_timeout_s = 15});
    put_pid(false, true);
    settle();
    nodes_hold(nodes, A, N, NODES_ALL);
    tap_ok(fence()->id && write_pid_of_script(SCRIPT) == -ETIMEDOUT,
           "the write of a PID over that of a fenced holder times out");
    nodes_let_go_all(nodes);
    settle();
    tap_ok(lock_table_get_holder_of(node_table(nodes_at(nodes, N)->node), lockfile, &holder) &&
               holder.number == SCRIPT && !nodes_fence(nodes, N, SCRIPT)->id,
           "a failed write takes effect, but the fence does not pass to its caller");
}

/* As with `cp -r`, one program creates a lockfile directory and fills it. */
static void test_copied_pid(void)
{
    begin("fence on");
    call_as("any program",
            (struct node_request){
                .op = NODE_OP_MKDIR, .inode = directory, .name = span_of("j.lock"), .mode = 0755});
    create_in(file.inode, "pid");
    tap_ok(!write_pid_of_script(HOLDER) && nodes_fence(nodes, N, SCRIPT)->id,
           "a script holds even a copy of a lockfile directory that has its PID");
}

static void test_shorter_pid(void)
{
    begin("fence on");
    open_plainly("j.lock");
    write_text("4711\n");
    write_text("7\n");
    call_as("job", (struct node_request){.op = NODE_OP_SETATTR,
                                         .inode = file.inode,
                                         .setattr = {.valid = NODE_SET_SIZE, .size = 2}});
    tap_ok(fence()->id, "a holder that overwrites a longer PID and truncates afterwards is fenced");
}

static void test_old_lease(void)
{
    begin_with("fence all", 60 * NODES_TTL_MS);
    lower_ttl();
    nodes_run(nodes, 2 * (uint64_t)LIFETIME_MS);
    nodes->latency_ms = 20;
    create_in(directory, "j.lock");
    tap_equal(verdict(), FENCE_RUN, "an old lease does not pause the creator of a new lockfile");
    nodes_run(nodes, LIMIT_FENCE_RENEWAL_MS / 2);
    tap_ok(fence()->id && verdict() == FENCE_RUN, "the fence comes with the next renewal");
}

/* A holder whose fence still waits for a renewal gives up a second write of its PID. It has the
 * lockfile all the same. */
static void test_failed_rewrite(void)
{
    begin_with("fence on", 60 * NODES_TTL_MS);
    lower_ttl();
    nodes_run(nodes, 2 * (uint64_t)LIFETIME_MS);
    nodes_hold(nodes, A, N, NODES_RENEWED);
    create_in(directory, "j.lock");
    write_text("7\n");
    const struct relative holder = {.process = {.pid = HOLDER, .start = 10 * (uint64_t)HOLDER}};
    const struct lineage lineage = {
        .ancestors = {holder}, .count = 1, .named = holder, .number = HOLDER, .may_signal = true};
    const struct node_request write = {.op = NODE_OP_WRITE,
                                       .inode = file.inode,
                                       .handle = file.handle,
                                       .lineage = &lineage,
                                       .write.data = span_of("7\n")};
    nodes_hold(nodes, A, N, NODES_ALL);
    const uint32_t slot = nodes_ask(nodes, N, write, HOLDER);
    nodes_run(nodes, 3 * LIMIT_FENCE_RENEWAL_MS / 4);
    nodes_interrupt(nodes, N, slot);
    tap_ok(!fence()->id && nodes_answer(nodes, N, slot) == -EINTR,
           "a holder without a fence is interrupted while it writes its PID again");
    nodes_let_go_all(nodes);
    settle();
    tap_ok(fence()->id, "the interrupted holder is fenced after the renewal");
}

static void test_many_changes(void)
{
    begin("fence all");
    make("");
    nodes_cut(nodes, N);
    nodes_run_until(nodes, is_gone, NULL, 4 * (uint64_t)LIFETIME_MS);
    const struct lineage lineage = {.ancestors = {{.process = {.pid = OPERATOR}}}, .count = 1};
    struct node_request request = {
        .inode = nodes_lock(nodes, A, "l"), .name = span_of("k.lock"), .lineage = &lineage};
    for (int i = 0; i < 2 * LIMIT_FENCE_CHANGES; i++) {
        request.op = i % 2 ? NODE_OP_RMDIR : NODE_OP_MKDIR;
        const uint32_t slot = nodes_ask(nodes, A, request, OPERATOR);
        if (!nodes_wait(nodes, A, slot, TIMEOUT_MS) && request.op == NODE_OP_MKDIR)
            nodes_event(nodes, A,
                        &(struct node_event){.type = NODE_EVENT_FORGET,
                                             .forget = {nodes_reply(nodes, A, slot)->inode, 1}});
    }
    tap_equal(heal(), FENCE_KILL, "a loss is found among more changes than the table lists");
}

static uint32_t ask_break(uint32_t at, enum node_op op)
{
    uint32_t slot = nodes_ask_lookup(nodes, at, nodes_lock(nodes, at, "l"), "holders");
    nodes_wait(nodes, at, slot, TIMEOUT_MS);
    struct node_request request = {.op = NODE_OP_OPEN,
                                   .inode = nodes_reply(nodes, at, slot)->inode};
    slot = nodes_ask(nodes, at, request, OPERATOR);
    nodes_wait(nodes, at, slot, TIMEOUT_MS);
    request.op = op;
    request.handle = nodes_reply(nodes, at, slot)->handle;
    request.force.token = lockfile | NODE_LOCKFILE;
    return nodes_ask(nodes, at, request, OPERATOR);
}

static int break_by(enum node_op op)
{
    return nodes_wait(nodes, A, ask_break(A, op), TIMEOUT_MS);
}

static void test_break(void (*event)(void), const char *what)
{
    begin_with_pid();
    const uint32_t slot = ask_break(A, NODE_OP_IOC_FORCE);
    nodes_run(nodes, 100);
    event();
    nodes_run(nodes, 1000);
    tap_ok(exists() && fence()->cause == FENCE_LOCK_BROKEN &&
               !nodes_at(nodes, A)->slots[slot].answered,
           "with %s, a break waits for the kill", what);
    nodes_report(nodes, N, HOLDER, FENCE_KILLED, false);
    tap_ok(!nodes_wait(nodes, A, slot, SETTLE_MS) && !exists(),
           "with %s, the lockfile goes after the report", what);
}

static void test_break_before_fence(void)
{
    begin_with("fence all", 60 * NODES_TTL_MS);
    nodes_run(nodes, LIFETIME_MS);
    nodes_hold(nodes, N, A, NODES_RENEW);
    make("");
    const bool is_postponed = !fence()->id;
    ask_break(A, NODE_OP_IOC_FORCE);
    settle();
    tap_ok(is_postponed && exists() && verdict() == FENCE_KILL,
           "a break waits for the kill also if the fence was postponed");
}

/* The write of a PID is committed without its node's knowledge, and the lockfile is broken. The
 * writer has no fence, so nothing but an error can keep it from working. */
static void test_break_during_write(bool is_removed)
{
    begin_with("fence on", 6 * NODES_TTL_MS);
    create_in(directory, "j.lock");
    nodes_lose(nodes, A, N, NODES_ALL);
    const uint32_t slot = ask_write_pid_of_script(SCRIPT);
    nodes_run(nodes, 100);
    ask_break(A, NODE_OP_IOC_FORCE);
    cut_for(is_removed ? NODES_OP_TIMEOUT_MS * 3 / 4 : TIMEOUT_MS);
    if (is_removed)
        tap_equal(break_by(NODE_OP_IOC_DEAD), 0, "--dead removes the lockfile");
    miss_entries();
    nodes_let_go_all(nodes);
    nodes_heal(nodes, N);
    settle();
    tap_equal(nodes_answer(nodes, N, slot), -ESTALE,
              "a waiting write of a PID fails if the lockfile was %s meanwhile",
              is_removed ? "removed" : "broken");
}

/* HOLDER begins to take j.lock by `op`. N does not learn that the command is committed. */
static uint32_t take_unnoticed(enum node_op op)
{
    const struct relative holder = {.process = {.pid = HOLDER, .start = 10 * (uint64_t)HOLDER}};
    struct lineage lineage = {.ancestors = {holder}, .count = 1, .named = holder};
    const struct span name = span_of("j.lock");
    struct node_request request = {
        .op = op, .inode = directory, .name = name, .mode = 0755, .lineage = &lineage};
    struct inode_view first;
    open_plainly(op == NODE_OP_WRITE ? "j.lock" : "new");
    lock_table_get_inode(node_table(nodes_at(nodes, N)->node), lockfile, &first);
    if (op != NODE_OP_WRITE)
        write_text("7");
    if (op == NODE_OP_WRITE) {
        request.inode = file.inode;
        request.name = (struct span){NULL, 0};
        request.handle = file.handle;
        request.write.data = span_of("7");
    } else if (op == NODE_OP_RENAME) {
        request.name = span_of("new");
        request.rename.inode = directory;
        request.rename.name = name;
    } else if (op == NODE_OP_LINK) {
        request.link.inode = file.inode;
    } else if (op == NODE_OP_SYMLINK) {
        request.symlink.target = span_of("7");
    } else if (op == NODE_OP_CREATE) {
        request.open.exclusive = true;
    }
    lineage.number = node_needs_of(nodes_at(nodes, N)->node, &request).number;
    lineage.may_signal = lineage.number;
    nodes_lose(nodes, A, N, NODES_ALL);
    const uint32_t slot = nodes_ask(nodes, N, request, HOLDER);
    nodes_run(nodes, 100);
    lockfile = lock_table_look_up(node_table(nodes_at(nodes, A)->node), first.parent, name);
    return slot;
}

static int create_on_leader(void)
{
    const struct node_request create = {.op = NODE_OP_CREATE,
                                        .inode = nodes_lock(nodes, A, "l"),
                                        .name = span_of("j.lock"),
                                        .open.exclusive = true};
    return nodes_wait(nodes, A, nodes_ask(nodes, A, create, OPERATOR), TIMEOUT_MS);
}

/* The node learns at once that a call has taken a lockfile, and that the lockfile was broken. */
static void test_break_during(enum node_op op, const char *call)
{
    for (int i = 0; i < 4; i++) {
        const bool by_snapshot = i & 1, is_replaced = i & 2;
        begin_with("fence all", 60 * NODES_TTL_MS);
        nodes_run(nodes, LIFETIME_MS);
        const uint32_t slot = take_unnoticed(op);
        ask_break(A, NODE_OP_IOC_FORCE);
        nodes_run(nodes, is_replaced ? NODES_OP_TIMEOUT_MS * 3 / 4 : 100);
        if (is_replaced)
            tap_ok(!break_by(NODE_OP_IOC_DEAD) && !exists() && !create_on_leader(),
                   "another node replaces the lockfile");
        if (by_snapshot)
            miss_entries();
        nodes_let_go_all(nodes);
        const int error = nodes_wait(nodes, N, slot, TIMEOUT_MS);
        settle();
        tap_ok(error != -EINPROGRESS && (error || verdict() == FENCE_KILL),
               "case %d: the %s of a broken lockfile fails (%d), or its caller is killed", i, call,
               error);
    }
}

static void test_rename_in_snapshot(void)
{
    begin_with("fence on", 60 * NODES_TTL_MS);
    for (int i = 1; i <= 2; i++) {
        nodes_run(nodes, LIFETIME_MS);
        const uint32_t slot = take_unnoticed(NODE_OP_RENAME);
        miss_entries();
        nodes_let_go_all(nodes);
        tap_equal(nodes_wait(nodes, N, slot, TIMEOUT_MS), 0, "skipped rename %d succeeds", i);
        settle();
        tap_ok(fence()->id && verdict() == FENCE_RUN, "the renaming process runs with a fence");
    }
}

/* A second process finds the killed holder's PID stale before the lockfile is removed. */
static void test_successor_during_break(void)
{
    begin_with_pid();
    ask_break(A, NODE_OP_IOC_FORCE);
    nodes_run(nodes, 100);
    open_plainly("j.lock");
    tap_equal(write_pid_of_script(SCRIPT), -ESTALE, "nobody takes over a broken lockfile");
    nodes_report(nodes, N, HOLDER, FENCE_KILLED, false);
    settle();
    tap_ok(!exists(), "the broken lockfile is still removed");
}

static void test_break_of_silent(bool is_dead)
{
    begin_with_pid();
    nodes_cut(nodes, N);
    tap_equal(break_by(NODE_OP_IOC_DEAD), -EBUSY, "a lockfile must be revoked before --dead");
    tap_ok(break_by(NODE_OP_IOC_FORCE) == -EINPROGRESS && exists(),
           "the revoked lockfile of a silent machine stays");
    if (is_dead)
        tap_ok(!break_by(NODE_OP_IOC_DEAD) && !exists(), "--dead removes the lockfile at once");
    else
        tap_ok(nodes_run_until(nodes, is_gone, NULL, LIFETIME_MS) && verdict() == FENCE_PAUSE,
               "a revoked lockfile expires after the pause of its holder");
    miss_entries();
    heal();
    settle();
    tap_equal(fence()->cause, FENCE_LOCK_BROKEN, "a snapshot tells the node of the break");
}

static void send_event(enum node_event_type type)
{
    nodes_event(nodes, N, &(struct node_event){.type = type});
    settle();
}

static void test_drain(bool is_found)
{
    begin_with_pid();
    send_event(NODE_EVENT_DRAIN);
    tap_ok(!nodes_at(nodes, N)->drained && verdict() == FENCE_RUN,
           "a drain waits for a fenced lockfile");
    send_event(NODE_EVENT_DRAIN);
    tap_ok(fence()->cause == FENCE_DAEMON_STOPS && exists(), "the end of a drain kills first");
    nodes_report(nodes, N, HOLDER, FENCE_KILLED, is_found);
    if (is_found) {
        tap_ok(!nodes_at(nodes, N)->drained, "a drain waits for the end of a killed holder");
        nodes_process_ended(nodes, N, HOLDER);
    }
    settle();
    tap_ok(nodes_at(nodes, N)->drained && exists() != is_found,
           "a drain frees a lockfile only if its holder has ended");
}

/* An empty PID file that is left behind would keep its program out for ever. */
static void test_pid_file_in_drain(void)
{
    struct nodes_file claim;
    begin("fence on");
    nodes_mkdir(nodes, A, "other");
    nodes_claim(nodes, N, "other", "a", OPERATOR, &claim); /* keeps the drain from ending */
    open_plainly("j.pid");
    send_event(NODE_EVENT_DRAIN);
    tap_ok(!write_text("7\n") && fence()->id,
           "a draining node accepts the PID of a file it created");
    tap_equal(open_plainly("k.pid"), -ENOLCK, "a draining node creates no new PID file");
    tap_equal(open_plainly("data"), 0, "a draining node creates other files");
}

/* Restarts N first, so that the format changes while its daemon runs. */
static void restart_with_format(uint32_t format)
{
    for (uint32_t at = N; at >= A; at--) {
        nodes_crash(nodes, at, false);
        nodes_at(nodes, at)->format = format;
        nodes_start(nodes, at);
        settle();
    }
    nodes_lead(nodes, A);
    settle();
    directory = nodes_lock(nodes, N, "l");
}

/* The older format does not tell a holder that can be stopped from one that cannot, or must not.
 * Once the cluster has the new format, such a lockfile stays, so its fence must go. */
static void test_upgrade(void)
{
    begin("fence on");
    restart_with_format(FORMAT_LOCKFILES_STAY - 1);
    make("7\n");
    tap_ok(fence()->id, "in the older format, every holder with a PID has a fence");
    restart_with_format(FORMAT_LOCKFILES_STAY);
    tap_ok(!fence()->id, "the new format takes the fence from an earlier holder");
    cut_for(2 * LIFETIME_MS);
    tap_ok(exists(), "a lockfile from the older format stays in a cut");
}

static void test_other_cluster(void)
{
    begin_with_pid();
    const struct fence inherited = *fence();
    nodes_close(nodes);
    nodes = nodes_open(3, N - 3, NODES_TTL_MS);
    nodes_at(nodes, N)->fences[1] = inherited;
    restart();
    nodes_lead(nodes, A);
    settle();
    tap_equal(verdict(), FENCE_KILL, "a lockfile of the cluster before a recovery is lost");
}

static void test_quit(void)
{
    begin_with_pid();
    send_event(NODE_EVENT_QUIT);
    tap_equal(verdict(), FENCE_KILL, "a daemon that ends without a drain has the holder killed");
}

/* The fencer kills the job for a claim by itself, and the node sees its end before the report. */
static void test_killed_tree(const char *text, bool stays)
{
    struct nodes_file claim;
    begin("fence on");
    make(text);
    nodes_mkdir(nodes, A, "other");
    nodes_claim(nodes, N, "other", "a", HOLDER, &claim);
    nodes_hold(nodes, A, N, NODES_ALL);
    while (nodes_at(nodes, N)->now_ms <
           (uint64_t)nodes_at(nodes, N)->heard_ms + fence()->lease_ms - fence()->margin_ms)
        nodes_run(nodes, 10);
    nodes_process_ended(nodes, N, HOLDER);
    nodes_run(nodes, 200);
    nodes_report(nodes, N, HOLDER, FENCE_KILLED, true);
    nodes_let_go_all(nodes);
    settle();
    tap_equal(nodes_lookup(nodes, N, directory, "j.lock"), stays ? 0 : -ENOENT,
              "a killed holder's file of %zu bytes %s its name", strlen(text),
              stays ? "keeps" : "loses");
}

static void test_no_fencer(void)
{
    begin("fence on");
    create_in(directory, "j.lock");
    nodes_at(nodes, N)->io_counts.lacks_fencer = true;
    tap_equal(write_text("7\n"), -ENOLCK, "without a fencer, a lockfile gets no PID");
    tap_equal(remove_own(), 0, "without a fencer, a lockfile can be removed");
    tap_equal(create_in(directory, "j.lock"), -ENOLCK, "without a fencer, no lockfile is created");
    tap_equal(open_plainly("j.pid"), -ENOLCK, "without a fencer, no PID file is created");
    tap_equal(create_in(directory, "data"), 0, "other files need no fencer");
    nodes_set(nodes, A, "l", ".fence", "off");
    nodes_run(nodes, 500);
    tap_equal(create_in(directory, "j.lock"), 0, "a lockfile with fencing off needs no fencer");
}

int main(void)
{
    test_no_fencer();
    test_who_is_fenced();
    test_whose_pid(false, NODE_OP_WRITE, HOLDER + 1);
    test_whose_pid(false, NODE_OP_WRITE, SCRIPT);
    test_whose_pid(false, NODE_OP_WRITE, SCRIPT - 1);
    test_whose_pid(true, NODE_OP_WRITE, SCRIPT);
    test_whose_pid(true, NODE_OP_WRITE, SCRIPT - 1);
    test_whose_pid(false, NODE_OP_SYMLINK, SCRIPT);
    test_whose_pid(false, NODE_OP_SYMLINK, SCRIPT - 1);
    test_directory("a subshell");
    test_directory("any program");
    test_copy("fills its directory",
              (struct node_request){.op = NODE_OP_CREATE, .name = span_of("file"), .mode = 0644},
              true);
    test_copy("chooses an mtime",
              (struct node_request){.op = NODE_OP_SETATTR,
                                    .setattr.valid = NODE_SET_TIMES | NODE_SET_MTIME},
              true);
    test_copy("touches its directory",
              (struct node_request){.op = NODE_OP_SETATTR,
                                    .setattr.valid = NODE_SET_TIMES | NODE_SET_MTIME_NOW},
              false);
    test_cut(lower_ttl, "a lower TTL");
    test_cut(miss_entries, "a snapshot");
    test_cut(restart, "a restart");
    test_cut(take_over, "a live restart");
    test_pid_of_fenced_script();
    test_outage();
    test_touch_in_outage();
    test_removals();
    test_removal_before_pause();
    test_late_pid(false);
    test_late_pid(true);
    test_overtaken_creator();
    test_pid_in_lapsed_session(false);
    test_pid_in_lapsed_session(true);
    test_failed_successor();
    test_failed_rewrite();
    test_copied_pid();
    test_shorter_pid();
    test_old_lease();
    test_many_changes();
    test_break(restart, "a restart");
    test_break(take_over, "a live restart");
    test_break_before_fence();
    test_break_during_write(false);
    test_break_during_write(true);
    test_break_during(NODE_OP_WRITE, "write");
    test_break_during(NODE_OP_RENAME, "rename");
    test_break_during(NODE_OP_LINK, "link");
    test_break_during(NODE_OP_SYMLINK, "symlink");
    test_break_during(NODE_OP_MKDIR, "mkdir");
    test_break_during(NODE_OP_CREATE, "create");
    test_rename_in_snapshot();
    test_successor_during_break();
    test_break_of_silent(false);
    test_break_of_silent(true);
    test_drain(false);
    test_drain(true);
    test_pid_file_in_drain();
    test_upgrade();
    test_quit();
    test_other_cluster();
    test_killed_tree("", false);
    test_killed_tree("7", false);
    test_killed_tree("mine", false);
    test_killed_tree("data\ndata\n", true);
    nodes_close(nodes);
    return tap_done();
}

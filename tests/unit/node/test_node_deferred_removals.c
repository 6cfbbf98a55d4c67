/*
 * Tests that a process can remove its own lockfile while its node has no quorum; the removal is
 * committed later (rule C21). Meanwhile the node must answer only those reads of the lockfile that
 * cannot be stale (promise B6).
 */
#include <stdio.h>

#include "fixture_calls.h"
#include "fs/node/local_state/tree.h"
#include "interleavings.h"

enum { CREATOR = 7, USER = 1000, LIFETIME_MS = NODES_TTL_MS + 15000, SETTLE_MS = 5000 };

static struct nodes *nodes;
static uint64_t tops[N + 1]; /* for each node, the inode of the directory for files */
static struct node_reply reply;
static uint32_t user;
static uint32_t namespace;
static bool is_visible; /* the node can name the caller as a holder */

static uint32_t begin_request(uint32_t at, struct node_request request)
{
    const struct relative creator = {.process = {.pid = CREATOR, .start = CREATOR * 10}};
    struct lineage lineage = {.ancestors = {creator}, .count = 1, .may_signal = true};
    if (request.op == NODE_OP_WRITE && request.write.data.data[0] == '0' + CREATOR) {
        lineage.number = CREATOR;
        lineage.named = creator;
    }
    request.lineage = is_visible ? &lineage : NULL;
    request.uid = request.account = user;
    request.pid_namespace = (struct pid_namespace){namespace, 10};
    return nodes_ask(nodes, at, request, CREATOR);
}

static int ask(uint32_t at, struct node_request request)
{
    const uint32_t slot = begin_request(at, request);
    const int error = nodes_wait(nodes, at, slot, 2 * (uint64_t)NODES_OP_TIMEOUT_MS);
    if (!error)
        reply = *nodes_reply(nodes, at, slot);
    return error;
}

static int in(uint32_t at, enum node_op op, uint64_t inode, const char *name)
{
    return ask(
        at, (struct node_request){.op = op, .inode = inode, .name = span_of(name), .mode = 01777});
}

static int named(uint32_t at, enum node_op op, const char *name)
{
    return in(at, op, tops[at], name);
}

static int write_into(uint32_t at, uint64_t inode, const char *text)
{
    ask(at, (struct node_request){.op = NODE_OP_OPEN, .inode = inode, .open.write = true});
    const struct nodes_file file = {at, inode, reply.handle};
    const int error = ask(at, (struct node_request){.op = NODE_OP_WRITE,
                                                    .inode = inode,
                                                    .handle = file.handle,
                                                    .write.data = span_of(text)});
    nodes_release(nodes, &file);
    return error;
}

static int read_file(uint32_t at, uint64_t inode)
{
    in(at, NODE_OP_OPEN, inode, "");
    return ask(at, (struct node_request){
                       .op = NODE_OP_READ, .inode = inode, .handle = reply.handle, .read.size = 9});
}

/* Returns the inode, or 0. */
static uint64_t make(uint32_t at, uint64_t directory, const char *name, const char *text)
{
    if (ask(at, (struct node_request){.op = NODE_OP_CREATE,
                                      .inode = directory,
                                      .name = span_of(name),
                                      .mode = 0666,
                                      .open = {.exclusive = true, .write = true}}))
        return 0;
    const struct nodes_file file = {at, reply.inode, reply.handle};
    write_into(at, file.inode, text);
    nodes_release(nodes, &file);
    return file.inode;
}

static bool shows_identity(uint32_t at, uint64_t inode)
{
    return !in(at, NODE_OP_GETATTR, inode, "") &&
           reply.attr.ino == ino_of_id(tree_ordinary_id(inode));
}

/* Creates the lockfile `j.lock` on node `at`, and returns its inode. */
static uint64_t begin(uint32_t at, const char *text)
{
    if (nodes)
        nodes_close(nodes);
    nodes = nodes_open(3, 1, NODES_TTL_MS);
    for (uint32_t each = A; each <= N; each++) {
        nodes_crash(nodes, each, false);
        nodes_at(nodes, each)->is_checkpointed = each == at;
        nodes_at(nodes, each)->creates_default_directory = true;
        nodes_start(nodes, each);
    }
    nodes_lead(nodes, A);
    nodes_mkdir(nodes, A, "l");
    nodes_set(nodes, A, "l", ".release", "never");
    nodes_run(nodes, SETTLE_MS);
    for (uint32_t each = A; each <= N; each++)
        tops[each] = nodes_lock(nodes, each, "l");
    user = 0;
    namespace = 1;
    is_visible = false;
    return make(at, tops[at], "j.lock", text);
}

static void cut(uint32_t at, uint64_t ms)
{
    nodes_cut(nodes, at);
    nodes_run(nodes, ms);
}

static bool exists_after_healing(const char *name)
{
    for (uint32_t at = A; at <= N; at++)
        nodes_heal(nodes, at);
    nodes_run(nodes, SETTLE_MS);
    return named(C, NODE_OP_LOOKUP, name) != -ENOENT;
}

static void test_cut(uint32_t at, uint64_t before_ms, bool looks_up)
{
    const uint64_t inode = begin(at, "7\n");
    cut(at, before_ms);
    if (looks_up)
        tap_ok(!in(at, NODE_OP_LOOKUP, NODE_ROOT_INODE, "l") &&
                   !named(at, NODE_OP_LOOKUP, "j.lock") && shows_identity(at, inode) &&
                   !read_file(at, inode),
               "node %u finds and reads its lockfile", (unsigned)at);
    tap_equal(named(at, NODE_OP_UNLINK, "j.lock"), 0,
              "node %u removes its lockfile %u ms after a cut", (unsigned)at, (unsigned)before_ms);
    tap_equal(named(at, NODE_OP_LOOKUP, "j.lock"), -ETIMEDOUT, "the name is not found again");
    tap_ok(!exists_after_healing("j.lock"), "the lockfile is gone after the cut");
    tap_equal(nodes_at(nodes, at)->removals_count, 0, "no note of the removal is left");
}

static void test_outage(void)
{
    const uint64_t inode = begin(B, "7\n");
    make(B, tops[B], "data", "7\n");
    make(C, tops[C], "other.lock", "7\n");
    cut(A, 0);
    cut(B, LIFETIME_MS);
    tap_equal(read_file(B, inode), -ETIMEDOUT, "a lockfile that may have expired cannot be read");
    tap_ok(!shows_identity(B, inode), "stat does not identify that lockfile");
    nodes_run(nodes, LIFETIME_MS);
    for (int i = 0; i < 4; i++)
        tap_equal(named(B, i & 1 ? NODE_OP_UNLINK : NODE_OP_LOOKUP, i & 2 ? "data" : "other.lock"),
                  -ETIMEDOUT, "other names need a majority");
    tap_ok(!named(B, NODE_OP_LOOKUP, "j.lock") && !named(B, NODE_OP_UNLINK, "j.lock"),
           "a lockfile is found and removed late in an outage");
    tap_ok(!make(B, tops[B], "j.lock", "7\n"), "the lockfile cannot be made again in the outage");
    tap_ok(!exists_after_healing("j.lock"), "the lockfile is gone after the outage");
}

static void test_changed_meanwhile(void)
{
    static const char *const changes[] = {"made anew", "written", "locked", "renamed and back"};
    for (int how = 0; how < 4; how++) {
        const uint64_t inode = begin(N, "mine");
        cut(N, 0);
        tap_equal(named(N, NODE_OP_UNLINK, "j.lock"), 0, "an unprotected lockfile is removed");
        if (how == 0 && !named(C, NODE_OP_UNLINK, "j.lock"))
            make(C, tops[C], "j.lock", "mine");
        if (how == 1)
            write_into(C, inode, "data");
        if (how == 2 && !in(C, NODE_OP_OPEN, inode, ""))
            nodes_flock(nodes, &(struct nodes_file){C, inode, reply.handle}, NODE_FLOCK_SHARED,
                        false, CREATOR);
        for (int back = 0; how == 3 && back < 2; back++)
            ask(C, (struct node_request){
                       .op = NODE_OP_RENAME,
                       .inode = tops[C],
                       .name = span_of(back ? "k" : "j.lock"),
                       .rename = {.inode = tops[C], .name = span_of(back ? "j.lock" : "k")}});
        tap_ok(exists_after_healing("j.lock") && !named(N, NODE_OP_LOOKUP, "j.lock"),
               "a file stays that was %s meanwhile", changes[how]);
    }
}

static void test_own_write(void)
{
    const uint64_t inode = begin(N, "mine");
    cut(N, 0);
    tap_equal(write_into(N, inode, "again"), -ETIMEDOUT, "a write needs a majority");
    named(N, NODE_OP_UNLINK, "j.lock");
    tap_ok(!exists_after_healing("j.lock"), "the holder's own late write does not keep a lockfile");
}

static void test_unprotected(bool is_stalled, bool heals)
{
    const uint64_t inode = begin(N, "mine");
    cut(N, 1000);
    if (is_stalled)
        tap_ok(!shows_identity(N, inode), "a lockfile that others can take is not identified");
    in(N, NODE_OP_OPEN, inode, "");
    const struct node_request read = {
        .op = NODE_OP_READ, .inode = inode, .handle = reply.handle, .read.size = 9};
    const uint32_t slot = nodes_ask(nodes, N, read, CREATOR);
    nodes_run(nodes, NODES_TTL_MS + 1000);
    if (heals)
        nodes_heal(nodes, N);
    tap_equal(nodes_wait(nodes, N, slot, LIFETIME_MS), heals ? 0 : -ETIMEDOUT, "%s",
              heals ? "a read of a lockfile that others can take outlasts a short cut"
                    : "a read of a lockfile that others can take fails in a long cut");
    tap_equal(named(C, NODE_OP_LOOKUP, "j.lock"), 0, "the read ends before the lockfile expires");
}

/* Returns the inode of `held.lock`, whose holder N knows. */
static uint64_t begin_held(const char *text)
{
    begin(C, "7\n");
    is_visible = true;
    return make(N, tops[N], "held.lock", text);
}

static void test_several_lines(bool is_written_late)
{
    const uint64_t inode = begin_held(is_written_late ? "host" : "host\ndate\n");
    cut(N, 0);
    if (is_written_late)
        write_into(N, inode, "host\ndate\n");
    tap_ok(!in(N, NODE_OP_LOOKUP, NODE_ROOT_INODE, "l") && !named(N, NODE_OP_LOOKUP, "held.lock") &&
               !named(N, NODE_OP_UNLINK, "held.lock"),
           "a holder removes a lockfile of several lines without a majority");
    nodes_process_ended(nodes, N, CREATOR);
    tap_ok(!exists_after_healing("held.lock"),
           "the lockfile of several lines is gone after the cut");
}

static void test_both_write(const char *text)
{
    const uint64_t inode = begin_held(text);
    cut(N, 0);
    write_into(N, inode, "again");
    tap_equal(named(N, NODE_OP_UNLINK, "held.lock"), 0, "a removal follows a write that timed out");
    write_into(C, inode, "the text of another machine");
    nodes_run(nodes, NODES_TTL_MS);
    tap_ok(exists_after_healing("held.lock"),
           "a deferred removal spares what another machine has written since");
}

static struct nodes_file lock_file(uint32_t at, uint64_t inode)
{
    in(at, NODE_OP_OPEN, inode, "");
    const struct nodes_file file = {at, inode, reply.handle};
    tap_equal(nodes_flock(nodes, &file, NODE_FLOCK_EXCLUSIVE, false, CREATOR), 0,
              "node %u locks the lockfile", (unsigned)at);
    return file;
}

static void test_locked_by_holder(const char *text, bool closes_first, uint64_t after_ms)
{
    const uint64_t inode = begin_held(text);
    const struct nodes_file file = lock_file(N, inode);
    cut(N, 4000);
    if (closes_first)
        nodes_release(nodes, &file);
    tap_equal(shows_identity(N, inode), !closes_first,
              "a locked lockfile is identified only while the lock is certain");
    tap_ok(!named(N, NODE_OP_LOOKUP, "held.lock") && !named(N, NODE_OP_UNLINK, "held.lock"),
           "a holder removes a lockfile that it has locked, without a quorum");
    tap_equal(nodes_claims(nodes, A, "l", N), 1, "the removal is answered before the lock expires");
    nodes_run(nodes, after_ms);
    tap_ok(!exists_after_healing("held.lock"), "the locked lockfile is gone after the cut");
    tap_equal(nodes_claims(nodes, A, "l", N), !closes_first && !after_ms,
              "the lock ends by a close or an expiry, but not by the removal");
}

static void test_locked_beside_unlinked_claim(void)
{
    const uint64_t inode = begin_held("7\n");
    lock_file(N, inode);
    nodes_mkdir(nodes, N, "other");
    const uint64_t other = nodes_lock(nodes, N, "other");
    ask(N, (struct node_request){
               .op = NODE_OP_CREATE, .inode = other, .name = span_of("f"), .open.exclusive = true});
    cut(N, 0);
    tap_ok(!in(N, NODE_OP_UNLINK, other, "f"), "an O_EXCL claim is unlinked without a quorum");
    tap_ok(shows_identity(N, inode) && !read_file(N, inode),
           "a holder can check its locked lockfile while another claim is being unlinked");
}

static void test_locked_by_successor(const char *text)
{
    const uint64_t inode = begin_held(text);
    lock_file(N, inode);
    cut(N, 0);
    named(N, NODE_OP_UNLINK, "held.lock");
    nodes_run(nodes, NODES_TTL_MS);
    lock_file(C, inode);
    tap_ok(exists_after_healing("held.lock"),
           "a removal spares a file that the next holder has locked");
}

static void test_locked_in_root(void)
{
    begin_held("");
    const uint64_t inode = make(N, NODE_ROOT_INODE, "root.lock", "7\n");
    nodes_run(nodes, NODES_ELECTION_MS);
    lock_file(C, inode);
    nodes_run(nodes, NODES_ELECTION_MS);
    cut(N, 0);
    tops[N] = tops[C] = NODE_ROOT_INODE;
    tap_ok(!named(N, NODE_OP_UNLINK, "root.lock") && !exists_after_healing("root.lock"),
           "in the root, another node's lock does not prevent the removal of a lockfile");
}

enum cut_kind { CUT_UNNOTICED, CUT_NOTICED, CUT_REPLIES_ONLY, CUT_KINDS };

static void cut_as(uint32_t at, enum cut_kind kind)
{
    if (kind == CUT_REPLIES_ONLY)
        nodes_lose(nodes, 0, at, NODES_ALL);
    else
        nodes_cut(nodes, at);
    if (kind == CUT_NOTICED)
        named(at, NODE_OP_MKDIR, "other");
}

/* Creates the empty lockfile `new.lock`, cuts its node off, and begins to append the PID. */
static uint32_t begin_pid_write(uint32_t at, enum cut_kind kind)
{
    begin(at, "7\n");
    is_visible = true;
    const uint64_t inode = make(at, tops[at], "new.lock", "");
    in(at, NODE_OP_OPEN, inode, "");
    const struct node_request write = {.op = NODE_OP_WRITE,
                                       .inode = inode,
                                       .handle = reply.handle,
                                       .write = {.append = true, .data = span_of("7\n")}};
    cut_as(at, kind);
    return begin_request(at, write);
}

static void test_pid_write(uint32_t at, enum cut_kind kind, uint64_t cut_ms)
{
    const uint32_t slot = begin_pid_write(at, kind);
    if (cut_ms > LIFETIME_MS)
        nodes_lose(nodes, 0, 0, NODES_ALL); /* nothing expires if no node has a quorum */
    nodes_run(nodes, cut_ms);
    if (at == B)
        nodes_take_over(nodes, at, 100);
    nodes_let_go_all(nodes);
    tap_ok(exists_after_healing("new.lock") && !nodes_answer(nodes, at, slot),
           "the write of a PID on node %u outlasts a cut of %u ms", (unsigned)at, (unsigned)cut_ms);
    tap_equal((long long)reply.attr.size, 2, "the PID is written once");
    tap_equal(named(C, NODE_OP_UNLINK, "new.lock"), -EBUSY, "the lockfile is protected");
}

static void test_pid_write_too_late(bool expires)
{
    const uint32_t slot = begin_pid_write(N, CUT_UNNOTICED);
    nodes_run(nodes, expires ? LIFETIME_MS + SETTLE_MS : LIMIT_LOCKFILE_EMPTY_MS + 1000);
    tap_equal(named(N, NODE_OP_LOOKUP, "new.lock"), -ETIMEDOUT,
              "no rm can queue up behind the write");
    named(C, NODE_OP_UNLINK, "new.lock");
    tap_ok(make(C, tops[C], "new.lock", "7\n") && exists_after_healing("new.lock"),
           "another node takes an empty lockfile during a cut");
    tap_equal(nodes_answer(nodes, N, slot), -ETIMEDOUT, "the waiting write of the PID then fails");
}

/* The requests that programs send between creating a lockfile and writing into it. */
static void test_steps_before_pid(enum cut_kind kind)
{
    begin_held("");
    const uint64_t file = make(N, tops[N], "new.lock", "");
    named(N, NODE_OP_MKDIR, "d.lock");
    const uint64_t directory = reply.inode;
    make(N, directory, "user", "me");
    const struct node_request steps[] = {
        {.op = NODE_OP_LOOKUP, .inode = directory, .name = span_of("missing")},
        {.op = NODE_OP_CREATE, .inode = directory, .name = span_of("host")},
        {.op = NODE_OP_CREATE, .inode = directory, .name = span_of("pid"), .open.exclusive = true},
        {.op = NODE_OP_OPEN, .inode = file, .open.truncate = true},
        {.op = NODE_OP_SETATTR, .inode = file, .setattr.valid = NODE_SET_SIZE},
        {.op = NODE_OP_SETATTR, .inode = file, .mode = 0640, .setattr.valid = NODE_SET_MODE},
    };
    enum { STEPS = sizeof steps / sizeof *steps };
    uint32_t slots[STEPS];
    cut_as(N, kind);
    for (int i = 0; i < STEPS; i++)
        slots[i] = begin_request(N, steps[i]);
    nodes_run(nodes, NODES_TTL_MS);
    tap_equal(nodes_answer(nodes, N, slots[0]), -ENOENT, "the lookup is answered during the cut");
    nodes_let_go_all(nodes);
    tap_ok(exists_after_healing("new.lock") && reply.attr.mode == 0640,
           "a waiting chmod takes effect");
    for (int i = 0; i < STEPS; i++)
        tap_equal(nodes_answer(nodes, N, slots[i]), i ? 0 : -ENOENT,
                  "step %d towards writing a PID outlasts a short cut", i);
}

/* The kernel looks up both names of `d.lock/pid`. The second lookup must not be taken for part of a
 * rename, which would wait while the kernel keeps the directory locked. */
static void test_path_of_pid(void)
{
    begin_held("");
    named(N, NODE_OP_MKDIR, "d.lock");
    cut(N, 2000);
    struct node_request lookup = {
        .op = NODE_OP_LOOKUP, .thread = CREATOR, .inode = tops[N], .name = span_of("d.lock")};
    tap_equal(ask(N, lookup), 0, "a new lockfile directory is found in a cut");
    lookup.inode = reply.inode;
    lookup.name = span_of("pid");
    tap_equal(ask(N, lookup), -ENOENT, "the same thread's lookup inside it is answered too");
}

static void set_log_room(uint64_t bytes)
{
    for (uint32_t at = A; at <= C; at++)
        nodes_at(nodes, at)->log_room = bytes;
}

static void test_full_disks(uint32_t at, uint64_t before_ms, bool is_cut)
{
    begin(at, "7\n");
    if (is_cut)
        cut(at, 0);
    set_log_room(LIMIT_LOG_RESERVE_BYTES);
    nodes_run(nodes, before_ms);
    tap_equal(named(at, NODE_OP_UNLINK, "j.lock"), 0, "node %u removes a lockfile on full disks",
              (unsigned)at);
    tap_ok(exists_after_healing("j.lock"), "the removal waits for room");
    set_log_room(UINT64_MAX / 2);
    tap_ok(!exists_after_healing("j.lock"), "the lockfile is gone when there is room");
}

/* Returns as soon as N can log again, which may be before it repeats the removal of `held.lock`. */
static void remove_on_full_disks(uint64_t before_ms)
{
    begin_held("mine");
    set_log_room(LIMIT_LOG_RESERVE_BYTES);
    nodes_run(nodes, SETTLE_MS + before_ms);
    named(N, NODE_OP_UNLINK, "held.lock");
    set_log_room(UINT64_MAX / 2);
    for (int ms = 0; ms < SETTLE_MS && named(N, NODE_OP_MKDIR, "other"); ms++)
        nodes_run(nodes, 1);
}

static void test_overtaken(uint64_t before_ms)
{
    remove_on_full_disks(before_ms);
    tap_equal(ask(N, (struct node_request){.op = NODE_OP_CREATE,
                                           .inode = tops[N],
                                           .name = span_of("held.lock"),
                                           .open.write = true}),
              0, "a file is created while the removal of its name waits");
    tap_ok(exists_after_healing("held.lock"), "a deferred removal spares a newer file of its name");

    remove_on_full_disks(before_ms);
    nodes_process_ended(nodes, N, CREATOR);
    nodes_run(nodes, NODES_ELECTION_MS / 4);
    nodes_crash(nodes, N, false);
    nodes_start(nodes, N);
    tap_ok(!exists_after_healing("held.lock"),
           "a removal that waits outlasts the end of its holder and a restart");
}

enum last_step { TOUCHES, CHECKS_NAME, COUNTS_LINKS, RENAMES, LAST_STEPS };

/* Cuts the learner off, and begins a request that precedes the removal of its lockfile. */
static uint32_t begin_last_step(enum last_step step)
{
    struct node_request request = {
        .op = NODE_OP_LOOKUP, .thread = CREATOR, .pid_namespace = {1, 10}};
    request.inode = begin(N, step == TOUCHES ? "7\n" : "mine");
    if (step == CHECKS_NAME && !named(N, NODE_OP_MKDIR, "d.lock"))
        request.inode = make(N, reply.inode, "host.7", "");
    if (step == COUNTS_LINKS)
        ask(N, (struct node_request){.op = NODE_OP_LINK,
                                     .inode = tops[N],
                                     .name = span_of("host.7"),
                                     .link.inode = request.inode});
    cut(N, 1000);
    tap_ok(named(N, NODE_OP_LOOKUP, "other") == -ETIMEDOUT &&
               !in(N, NODE_OP_LOOKUP, NODE_ROOT_INODE, "l"),
           "the directory of the lockfile is found, and another name fails in time");
    if (step == TOUCHES) {
        request.op = NODE_OP_SETATTR;
        request.setattr.valid = NODE_SET_TIMES | NODE_SET_MTIME;
    } else if (step == CHECKS_NAME || step == COUNTS_LINKS) {
        request.op = NODE_OP_GETATTR;
    } else {
        request.inode = tops[N];
        request.name = span_of("j.lock");
    }
    if (step == RENAMES && !ask(N, request))
        request.name = span_of("old");
    return nodes_ask(nodes, N, request, CREATOR);
}

static void test_last_step(enum last_step step)
{
    static const char *const what[] = {"touching a lockfile", "stat of a name in a lockfile",
                                       "stat of a lockfile with two links",
                                       "the lookup of a lockfile's new name"};
    uint32_t slot = begin_last_step(step);
    if (step == TOUCHES || step == RENAMES) {
        tap_equal(nodes_answer(nodes, N, slot), -ETIMEDOUT, "%s fails at once", what[step]);
        return;
    }
    nodes_run(nodes, NODES_TTL_MS);
    nodes_heal(nodes, N);
    tap_equal(nodes_wait(nodes, N, slot, LIFETIME_MS), 0, "%s outlasts a short cut", what[step]);
    if (step == COUNTS_LINKS)
        tap_equal(nodes_reply(nodes, N, slot)->attr.nlink, 2, "stat then shows both links");
    slot = begin_last_step(step);
    tap_equal(nodes_wait(nodes, N, slot, LIFETIME_MS), step == COUNTS_LINKS ? 0 : -ETIMEDOUT,
              "%s ends in a long cut", what[step]);
}

static void test_unprotected_renewal(void)
{
    const struct node_request touch = {.op = NODE_OP_SETATTR,
                                       .inode = begin(N, "mine"),
                                       .setattr.valid = NODE_SET_TIMES | NODE_SET_MTIME};
    cut(N, 1000);
    named(N, NODE_OP_LOOKUP, "j.lock");
    tap_equal(nodes_wait(nodes, N, nodes_ask(nodes, N, touch, CREATOR), NODES_ELECTION_MS),
              -ETIMEDOUT,
              "the renewal of a lockfile that others can break fails without a further wait");
}

static void test_longest_wait(void)
{
    const uint64_t inode = begin(N, "7\n");
    nodes_set(nodes, A, "l", ".delay", "3600");
    nodes_run(nodes, SETTLE_MS);
    cut(N, 1000);
    const struct node_request request = {.op = NODE_OP_SETATTR,
                                         .inode = inode,
                                         .pid_namespace = {1, 10},
                                         .setattr.valid = NODE_SET_TIMES | NODE_SET_MTIME};
    tap_equal(nodes_wait(nodes, N, nodes_ask(nodes, N, request, CREATOR), LIMIT_LOCKFILE_WAIT_MS),
              -ETIMEDOUT, "the wait is limited, however late lockfiles expire");
}

static void test_made_again(void)
{
    begin(B, "7\n");
    nodes_hold(nodes, B, A, NODES_COMMANDS);
    named(B, NODE_OP_UNLINK, "j.lock");
    make(C, tops[C], "data", "x");
    nodes_run(nodes, NODES_ELECTION_MS);
    tap_equal(named(B, NODE_OP_LOOKUP, "j.lock"), -ENOENT,
              "a name is free for its node before its removal is applied");
    nodes_let_go_all(nodes);
    tap_ok(make(B, tops[B], "j.lock", "7\n") && exists_after_healing("j.lock"),
           "the next lockfile of that name stays");
}

static void test_directory(bool restarts)
{
    begin(B, "7\n");
    named(B, NODE_OP_MKDIR, "d.lock");
    const uint64_t directory = reply.inode;
    make(B, directory, "pid", "7\n");
    cut(B, 0);
    tap_equal(in(B, NODE_OP_UNLINK, directory, "pid"), 0, "the file in a lockfile is removed");
    tap_ok(!in(B, NODE_OP_READDIR, directory, "") && reply.dirents_count == 2,
           "the directory is listed as empty");
    tap_equal(named(B, NODE_OP_RMDIR, "d.lock"), 0, "the directory is removed");
    if (restarts) {
        nodes_crash(nodes, B, false);
        nodes_start(nodes, B);
    } else {
        nodes_at(nodes, B)->removals_count = 0;
        nodes_take_over(nodes, B, 100);
    }
    nodes_run(nodes, NODES_TTL_MS);
    tap_ok(!exists_after_healing("d.lock") && exists_after_healing("j.lock"),
           "removals outlast a %s", restarts ? "restart" : "live restart");
}

static void test_refusals(void)
{
    begin(B, "7\n");
    named(B, NODE_OP_MKDIR, "d.lock");
    const uint64_t sticky = reply.inode;
    make(B, sticky, "pid", "7\n");
    cut(B, 0);
    tap_equal(named(B, NODE_OP_RMDIR, "d.lock"), -ETIMEDOUT, "a full directory is not removed");
    user = USER;
    tap_equal(in(B, NODE_OP_UNLINK, sticky, "pid"), -ETIMEDOUT, "the sticky bit counts");
    user = 0;
    namespace = 2;
    tap_equal(named(B, NODE_OP_UNLINK, "j.lock"), -ETIMEDOUT, "another pid namespace is refused");
    tap_ok(exists_after_healing("j.lock") && exists_after_healing("d.lock"), "both lockfiles stay");
}

static void test_user_quota(void)
{
    enum { ROOM = 32 };
    char names[ROOM][16];
    int removed = 0;
    begin(B, "7\n");
    nodes_crash(nodes, B, false);
    nodes->limits.handles = ROOM;
    nodes_start(nodes, B);
    nodes_run(nodes, SETTLE_MS);
    tops[B] = nodes_lock(nodes, B, "l");
    user = USER;
    for (int i = 0; i < ROOM; i++) {
        snprintf(names[i], sizeof names[i], "%c.pid", 'A' + i);
        make(B, tops[B], names[i], "7\n");
    }
    cut(B, 0);
    for (int i = 0; i < ROOM; i++)
        removed += !named(B, NODE_OP_UNLINK, names[i]);
    tap_equal(removed, (ROOM - ROOM / 16) / 2, "a user has a quota of the deferred removals");
    user = 0;
    tap_equal(named(B, NODE_OP_UNLINK, "j.lock"), 0, "another user still removes a lockfile");
}

int main(void)
{
    static const uint32_t servers[] = {A, B, N};
    for (int i = 0; i < 3; i++) {
        test_cut(servers[i], 0, false);
        test_cut(servers[i], 1000, true);
        test_cut(servers[i], NODES_TTL_MS - 3000, false);
        test_cut(servers[i], NODES_TTL_MS + 2000, true);
        test_full_disks(servers[i], 0, false);
        test_full_disks(servers[i], SETTLE_MS, false);
    }
    test_outage();
    test_changed_meanwhile();
    test_own_write();
    test_several_lines(false);
    test_several_lines(true);
    test_both_write("mine");
    test_both_write("host\ndate\n");
    for (int manner = 0; manner < 8; manner++)
        test_locked_by_holder(manner & 1 ? "7\n" : "", manner & 2, manner & 4 ? NODES_TTL_MS : 0);
    test_locked_beside_unlinked_claim();
    test_locked_by_successor("7\n");
    test_locked_by_successor("");
    test_locked_in_root();
    for (enum cut_kind kind = CUT_UNNOTICED; kind < CUT_KINDS; kind++) {
        test_pid_write(A, kind, 7000);
        test_pid_write(B, kind, 7000);
        test_pid_write(N, kind, 15000);
        test_steps_before_pid(kind);
    }
    test_pid_write(N, CUT_UNNOTICED, LIMIT_LOCKFILE_WAIT_MS + NODES_TTL_MS);
    test_pid_write_too_late(false);
    test_pid_write_too_late(true);
    test_path_of_pid();
    test_full_disks(N, 0, true);
    test_overtaken(0);
    test_overtaken(NODES_ELECTION_MS / 2);
    for (int manner = 0; manner < 4; manner++)
        test_unprotected(manner & 1, manner & 2);
    for (enum last_step step = TOUCHES; step < LAST_STEPS; step++)
        test_last_step(step);
    test_unprotected_renewal();
    test_longest_wait();
    test_made_again();
    test_directory(false);
    test_directory(true);
    test_refusals();
    test_user_quota();
    nodes_close(nodes);
    return tap_done();
}

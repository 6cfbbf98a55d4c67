/*
 * Tests keyed read leases, which let a node far from the voters answer reads of particular names
 * locally (rule C12). Its commands must take few round trips, changes to other names must not wait
 * for it, and it must never miss a change (promise B6).
 */
#include "interleavings.h"
#include "tests/lib/span_of.h"

enum { HOLDER = 7, READER = 8, RTT_MS = 60, BUSY_MS = NODES_ELECTION_MS * RAFT_BAR_ELECTIONS };

static struct nodes *nodes;
static uint32_t far;

static uint32_t ask(uint32_t at, enum node_op op, uint64_t inode, const char *name)
{
    const struct node_request request = {.op = op, .inode = inode, .name = span_of(name)};
    return nodes_ask(nodes, at, request, HOLDER);
}

static int wait_for(uint32_t at, uint32_t slot)
{
    return nodes_wait(nodes, at, slot, NODES_TIMEOUT_MS);
}

/* The answer of the far node if it needs no time, else -EINPROGRESS. */
static int at_once(enum node_op op, uint64_t inode, const char *name)
{
    return nodes_answer(nodes, far, ask(far, op, inode, name));
}

static struct node_attr attr_of(uint32_t at, uint64_t inode)
{
    const uint32_t slot = ask(at, NODE_OP_GETATTR, inode, "");
    const struct node_attr none = {.ino = 0};
    return wait_for(at, slot) ? none : nodes_reply(nodes, at, slot)->attr;
}

static uint64_t inode_of(uint32_t at, uint64_t parent, const char *name)
{
    const uint32_t slot = nodes_ask_lookup(nodes, at, parent, name);
    return wait_for(at, slot) ? 0 : nodes_reply(nodes, at, slot)->inode;
}

/* Each returns for how long the leader's node has waited. */

static uint64_t time_of(uint32_t slot)
{
    const uint64_t begin_ms = nodes->true_ms;
    return wait_for(A, slot) ? UINT64_MAX : nodes->true_ms - begin_ms;
}

static uint64_t make_near(uint64_t parent, const char *name)
{
    return time_of(nodes_ask_create(nodes, A, parent, name, true, HOLDER));
}

static uint64_t remove_near(const char *name)
{
    return time_of(ask(A, NODE_OP_UNLINK, NODE_ROOT_INODE, name));
}

/* The root has the file `x`, and the lock `l` has no limit. */
static void begin(uint32_t at)
{
    nodes = nodes_open(3, 1, NODES_TTL_MS);
    far = at;
    for (uint32_t each = A; each <= N; each++) {
        nodes_crash(nodes, each, false);
        nodes_at(nodes, each)->creates_default_directory = true;
        nodes_at(nodes, each)->is_checkpointed = each == far;
        nodes_start(nodes, each);
    }
    nodes_lead(nodes, A);
    nodes->far = far;
    nodes->far_latency_ms = RTT_MS / 2;
    nodes_mkdir(nodes, A, "l");
    nodes_set(nodes, A, "l", ".limit", "unlimited\n");
    make_near(NODE_ROOT_INODE, "x");
    nodes_run(nodes, 2000);
}

/* The requests of the kernel for flock(1) on `l/name`. Returns the time until the grant. */
static uint64_t flock_far(const char *name)
{
    const uint64_t begin_ms = nodes->true_ms;
    struct nodes_file file;
    attr_of(far, NODE_ROOT_INODE);
    const uint64_t lock = inode_of(far, NODE_ROOT_INODE, "l");
    attr_of(far, lock);
    nodes_lookup(nodes, far, lock, name);
    if (nodes_open_file(nodes, far, "l", name, HOLDER, &file) ||
        nodes_flock(nodes, &file, NODE_FLOCK_EXCLUSIVE, false, HOLDER))
        return UINT64_MAX;
    const uint64_t ms = nodes->true_ms - begin_ms;
    nodes_release(nodes, &file);
    return ms;
}

static void test_series(uint32_t at)
{
    uint64_t far_ms = 0;
    uint64_t near_ms = 0;
    struct nodes_file held;
    begin(at);
    rows_hold(nodes, A, "held", CLAIM_FLOCK, READER, &held); /* `l` is busy */
    nodes_run(nodes, 2000);
    flock_far("f");
    for (int i = 0; i < 100; i++) {
        const uint64_t ms = flock_far("f");
        far_ms = ms > far_ms ? ms : far_ms;
        near_ms += make_near(NODE_ROOT_INODE, "y.lock") + remove_near("y.lock");
        near_ms += time_of(ask(A, NODE_OP_MKDIR, NODE_ROOT_INODE, "m"));
        near_ms += time_of(ask(A, NODE_OP_RMDIR, NODE_ROOT_INODE, "m"));
        const uint32_t slot =
            nodes_ask_create(nodes, A, nodes_lock(nodes, A, "l"), "g", true, READER);
        struct nodes_file file;
        near_ms += time_of(slot);
        nodes_file_of(nodes, A, slot, &file);
        nodes_release(nodes, &file);
    }
    tap_ok(far_ms < 2 * RTT_MS + RTT_MS / 4, "%u: none of 100 commands takes more than %u ms",
           (unsigned)at, (unsigned)far_ms);
    tap_equal(near_ms, 0, "%u: no change of another name waits for the far node", (unsigned)at);
    nodes_run(nodes, 3 * (uint64_t)BUSY_MS);
    flock_far("f");
    nodes_run(nodes, 3 * (uint64_t)BUSY_MS);
    tap_ok(flock_far("f") < 2 * RTT_MS + RTT_MS / 4,
           "%u: after a pause one round trip brings all keys back", (unsigned)at);
    nodes_close(nodes);
}

static void test_commits_in_a_row(void)
{
    struct nodes_file file;
    begin(N);
    nodes_open_file(nodes, far, "l", "f", HOLDER, &file);
    inode_of(far, NODE_ROOT_INODE, "x");
    for (int i = 0; i < 10; i++)
        nodes_flock(nodes, &file, i % 2 ? NODE_FLOCK_UNLOCK : NODE_FLOCK_EXCLUSIVE, false, HOLDER);
    tap_equal(at_once(NODE_OP_LOOKUP, NODE_ROOT_INODE, "x"), 0,
              "a keyed read lease lasts while its node waits for one commit after another");
    nodes_close(nodes);
}

static void test_same_name(uint32_t at)
{
    begin(at);
    nodes_lookup(nodes, far, NODE_ROOT_INODE, "y");
    tap_equal(at_once(NODE_OP_LOOKUP, NODE_ROOT_INODE, "y"), -ENOENT, "%u: a free name is leased",
              (unsigned)at);
    tap_equal(make_near(NODE_ROOT_INODE, "y"), RTT_MS,
              "the creation of that name waits for the leaseholder");
    tap_ok(inode_of(far, NODE_ROOT_INODE, "y"), "the leaseholder finds the new file");
    uint64_t near_ms = 0;
    bool is_missed = false;
    nodes_end_read_leases(nodes);
    for (const uint64_t end_ms = nodes->true_ms + 2 * (uint64_t)BUSY_MS; nodes->true_ms < end_ms;) {
        near_ms += remove_near("y");
        is_missed |= inode_of(far, NODE_ROOT_INODE, "y") != 0;
        near_ms += make_near(NODE_ROOT_INODE, "y");
        is_missed |= inode_of(far, NODE_ROOT_INODE, "y") == 0;
    }
    tap_ok(!near_ms && !is_missed, "later changes of that name do not wait, and are all seen");
    nodes_run(nodes, BUSY_MS);
    inode_of(far, NODE_ROOT_INODE, "y");
    tap_equal(at_once(NODE_OP_LOOKUP, NODE_ROOT_INODE, "y"), 0,
              "the name is leased again in the end");
    nodes_close(nodes);
}

static void test_forgotten_name(void)
{
    begin(N);
    nodes_lookup(nodes, far, NODE_ROOT_INODE, "y");
    for (int i = 0; i < LIMIT_KEY_QUESTIONS; i++) {
        nodes_end_read_leases(nodes);
        inode_of(far, NODE_ROOT_INODE, "x");
    }
    tap_equal(make_near(NODE_ROOT_INODE, "y"), 0, "a name that is no longer read is not leased");
    nodes_close(nodes);
}

static void test_many_names(void)
{
    char name[8];
    begin(N);
    for (int i = 0; i < 2 * RAFT_KEYS_MAX; i++) {
        snprintf(name, sizeof name, "n%d", i);
        ask(far, NODE_OP_LOOKUP, NODE_ROOT_INODE, name);
    }
    nodes_run(nodes, 2 * RTT_MS + 1);
    tap_equal(at_once(NODE_OP_LOOKUP, NODE_ROOT_INODE, name), -ENOENT,
              "of too many names the last ones are leased");
    tap_equal(at_once(NODE_OP_LOOKUP, NODE_ROOT_INODE, "n1"), -EINPROGRESS,
              "the first of too many names is not leased");
    nodes_close(nodes);
}

static void test_listing(enum node_op make)
{
    enum { NAMES = 2 * (LIMIT_KEYS_AHEAD + 1) };
    char name[8];
    begin(N);
    for (int i = 0; i < NAMES; i++) {
        snprintf(name, sizeof name, "n%d", i);
        wait_for(A, ask(A, make, NODE_ROOT_INODE, name));
    }
    wait_for(far, ask(far, NODE_OP_READDIR, NODE_ROOT_INODE, ""));
    const uint64_t begin_ms = nodes->true_ms;
    for (int i = 0; i < NAMES; i++) {
        snprintf(name, sizeof name, "n%d", i);
        attr_of(far, inode_of(far, NODE_ROOT_INODE, name));
    }
    tap_equal((nodes->true_ms - begin_ms) / RTT_MS, 2, "ls -l of %d %s takes few round trips",
              NAMES, make == NODE_OP_MKDIR ? "locks" : "files");
    nodes_close(nodes);
}

static void test_walk(void)
{
    enum { LOCKS = 2 * (LIMIT_KEYS_AHEAD + 1) };
    uint64_t locks[LOCKS];
    char name[8];
    begin(N);
    for (int i = 0; i < LOCKS; i++) {
        snprintf(name, sizeof name, "n%d", i);
        nodes_mkdir(nodes, A, name);
        locks[i] = inode_of(far, NODE_ROOT_INODE, name);
    }
    wait_for(far, ask(far, NODE_OP_READDIR, NODE_ROOT_INODE, ""));
    const uint64_t begin_ms = nodes->true_ms;
    for (int i = 0; i < LOCKS; i++) {
        attr_of(far, locks[i]);
        wait_for(far, ask(far, NODE_OP_READDIR, locks[i], ""));
    }
    tap_ok(nodes->true_ms - begin_ms <= 3 * (uint64_t)RTT_MS,
           "a walk through %d locks whose names the kernel has cached takes %u ms", LOCKS,
           (unsigned)(nodes->true_ms - begin_ms));
    nodes_close(nodes);
}

static void test_open_directory(void)
{
    begin(N);
    const uint32_t slot = ask(far, NODE_OP_OPENDIR, NODE_ROOT_INODE, "");
    const struct nodes_file root = {far, NODE_ROOT_INODE, nodes_reply(nodes, far, slot)->handle};
    attr_of(far, NODE_ROOT_INODE);
    tap_equal(attr_of(far, NODE_ROOT_INODE).ctime_ms, attr_of(A, NODE_ROOT_INODE).ctime_ms,
              "the times of an open directory are exact");
    nodes_release(nodes, &root);
    tap_equal(attr_of(far, NODE_ROOT_INODE).ctime_ms, nodes_wall_ms(nodes),
              "the root shows the present after it is closed");
    nodes_close(nodes);
}

static void test_token(void)
{
    struct nodes_file file;
    char text[64];
    begin(N);
    nodes_read(nodes, far, "l", "token", READER, 0, text, sizeof text);
    const uint64_t begin_ms = nodes->true_ms;
    nodes_read(nodes, far, "l", "token", READER, 0, text, sizeof text);
    tap_ok(nodes->true_ms == begin_ms && !text[0], "`token` is read by a keyed read lease");
    rows_hold(nodes, A, "f", CLAIM_FLOCK, HOLDER, &file);
    nodes_read(nodes, far, "l", "token", READER, 0, text, sizeof text);
    tap_ok(strstr(text, " f\n"), "`token` shows a grant as soon as that is complete");
    nodes_close(nodes);
}

/* A removed file outlasts its file directory, and is locked in the lock that this has become. */
static void test_token_of_removed_file(void)
{
    struct nodes_file file;
    char near_text[64];
    char far_text[64];
    begin(N);
    nodes_set(nodes, A, "l", ".release", "never\n");
    nodes_open_file(nodes, A, "l", "f", HOLDER, &file);
    nodes_unlink(nodes, A, "l", "f", HOLDER);
    nodes_set(nodes, A, "l", ".release", "close\n");
    nodes_run(nodes, 2000);
    nodes_read(nodes, far, "l", "token", READER, 0, far_text, sizeof far_text);
    nodes_flock(nodes, &file, NODE_FLOCK_EXCLUSIVE, false, HOLDER);
    nodes_read(nodes, A, "l", "token", READER, 0, near_text, sizeof near_text);
    nodes_read(nodes, far, "l", "token", READER, 0, far_text, sizeof far_text);
    tap_ok(near_text[0] && !strcmp(near_text, far_text),
           "`token` shows a grant on a file that the lock had as a file directory");
    nodes_close(nodes);
}

/* The voters commit without the far node, which gets neither the entry nor any answer. */
static void commit_without_far_node(void)
{
    const uint64_t applied = nodes_applied(nodes, A);
    nodes_hold(nodes, A, far, NODES_ALL);
    nodes_run(nodes, RTT_MS / 2 + 1);
    tap_ok(nodes_applied(nodes, A) > applied, "a leaseholder's own command does not wait for it");
}

static void test_own_file(bool is_taken_over)
{
    begin(N);
    nodes_lookup(nodes, far, NODE_ROOT_INODE, "y");
    if (is_taken_over)
        nodes_lose(nodes, far, A, NODES_COMMANDS);
    nodes_ask_create(nodes, far, NODE_ROOT_INODE, "y", true, HOLDER);
    if (is_taken_over) {
        nodes_take_over(nodes, far, 0);
        nodes_run(nodes, 3 * (uint64_t)RTT_MS);
        nodes_lookup(nodes, far, NODE_ROOT_INODE, "y");
    } else {
        commit_without_far_node();
    }
    tap_equal(at_once(NODE_OP_LOOKUP, NODE_ROOT_INODE, "y"), -EINPROGRESS,
              "a leaseholder does not call a name free that %s is making",
              is_taken_over ? "its last worker" : "it");
    nodes_close(nodes);
}

static void test_own_claim(void)
{
    begin(N);
    const uint64_t lock = nodes_lock(nodes, far, "l");
    inode_of(far, NODE_ROOT_INODE, "x");
    nodes_lookup(nodes, far, lock, "f");
    nodes_ask_create(nodes, far, lock, "f", true, HOLDER);
    commit_without_far_node();
    tap_equal(at_once(NODE_OP_LOOKUP, NODE_ROOT_INODE, "x"), 0,
              "a leaseholder that is claiming a name finds an ordinary file at once");
    tap_equal(at_once(NODE_OP_LOOKUP, lock, "f"), -EINPROGRESS,
              "a leaseholder does not call a name free that it is claiming");
    nodes_close(nodes);
}

static void test_waiter(void)
{
    struct nodes_file held;
    struct nodes_file wanted;
    begin(N);
    nodes_set(nodes, A, "l", ".limit", "1\n");
    rows_hold(nodes, A, "held", CLAIM_FLOCK, HOLDER, &held);
    const uint32_t slot = rows_ask_claim(nodes, A, "wanted", CLAIM_FLOCK, true, READER, &wanted);
    nodes_run(nodes, 2000);
    const uint64_t lock = nodes_lock(nodes, far, "l");
    tap_equal(nodes_lookup(nodes, far, lock, "wanted"), -ENOENT, "a name is waited for");
    nodes_release(nodes, &held);
    tap_ok(time_of(slot) < RTT_MS / 2 && inode_of(far, lock, "wanted"),
           "a grant to a waiter does not wait for the far node, which finds it all the same");
    nodes_close(nodes);
}

static void test_hard_link(void)
{
    begin(N);
    const uint64_t file = inode_of(A, NODE_ROOT_INODE, "x");
    const struct node_request link = {
        .op = NODE_OP_LINK, .inode = NODE_ROOT_INODE, .name = span_of("z"), .link.inode = file};
    attr_of(far, file);
    tap_ok(time_of(nodes_ask(nodes, A, link, HOLDER)) == RTT_MS && attr_of(far, file).nlink == 2,
           "a second name waits for a node that has read the first");
    nodes_end_read_leases(nodes);
    attr_of(far, file);
    tap_ok(remove_near("z") == RTT_MS && attr_of(far, file).nlink == 1,
           "the removal of a second name waits for a node that has read the file");
    nodes_close(nodes);
}

static void test_times(void)
{
    struct nodes_file file;
    begin(N);
    const uint64_t lock = nodes_lock(nodes, far, "l");
    const uint64_t near_lock = nodes_lock(nodes, A, "l");
    tap_equal(attr_of(far, lock).set_mtime_ns, attr_of(A, near_lock).set_mtime_ns,
              "the mtime that mkdir has set is exact");
    rows_hold(nodes, A, "f", CLAIM_FLOCK, HOLDER, &file);
    nodes_run(nodes, 1000);
    const struct node_attr busy = attr_of(far, lock);
    tap_ok(busy.mtime_ms == nodes_wall_ms(nodes) && busy.nlink == 1,
           "a lock that was just used shows the present");
    nodes_run(nodes, BUSY_MS);
    attr_of(far, lock);
    tap_equal(at_once(NODE_OP_GETATTR, lock, ""), 0, "an idle lock is leased, too");
    tap_equal(attr_of(far, lock).mtime_ms, attr_of(A, near_lock).mtime_ms,
              "an idle lock shows its age");
    nodes_close(nodes);
}

static void test_paused(void)
{
    begin(N);
    inode_of(far, NODE_ROOT_INODE, "x");
    nodes_event(nodes, far, &(struct node_event){.type = NODE_EVENT_TIMER, .paused_ms = 3000});
    nodes_run(nodes, RTT_MS + 10); /* its lease is renewed */
    tap_equal(at_once(NODE_OP_LOOKUP, NODE_ROOT_INODE, "x"), -EINPROGRESS,
              "a pause of its machine ends a keyed read lease");
    nodes_close(nodes);
}

static void test_cut_off(void)
{
    begin(N);
    inode_of(far, NODE_ROOT_INODE, "x");
    nodes_cut(nodes, far);
    tap_equal(make_near(NODE_ROOT_INODE, "y"), 0, "a far node is cut off: other names do not wait");
    tap_ok(remove_near("x") <= 300, "a leased name waits for one read lease at most");
    tap_equal(at_once(NODE_OP_LOOKUP, NODE_ROOT_INODE, "x"), -EINPROGRESS,
              "after its read lease the far node must ask the leader");
    nodes_close(nodes);
}

int main(void)
{
    test_series(N);
    test_series(C);
    test_commits_in_a_row();
    test_same_name(N);
    test_same_name(C);
    test_forgotten_name();
    test_many_names();
    test_listing(NODE_OP_MKDIR);
    test_listing(NODE_OP_CREATE);
    test_walk();
    test_open_directory();
    test_token();
    test_token_of_removed_file();
    test_own_file(false);
    test_own_file(true);
    test_own_claim();
    test_waiter();
    test_hard_link();
    test_times();
    test_paused();
    test_cut_off();
    return tap_done();
}

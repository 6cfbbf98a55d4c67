/*
 * Tests how a node serves before its session has begun, and while there is no quorum. Requests for
 * `.lockfs` are answered immediately. Those that need the cluster wait for a quorum or time out
 * (rules A4, A5).
 */
#include "interleavings.h"

static bool is_ready(struct nodes *nodes, const void *at)
{
    return nodes_at(nodes, *(const uint32_t *)at)->ready;
}

/* Three voters that cannot reach each other. */
static struct nodes *begin_apart(void)
{
    struct nodes *nodes = nodes_open(3, 0, NODES_TTL_MS);
    nodes_lose(nodes, 0, 0, NODES_ALL);
    nodes_run(nodes, 2000);
    tap_ok(!nodes_leader(nodes) && !nodes_at(nodes, A)->ready, "nobody leads, no session begins");
    return nodes;
}

static void join_up(struct nodes *nodes)
{
    const uint32_t a = A;
    nodes_let_go_all(nodes);
    tap_ok(nodes_run_until(nodes, is_ready, &a, 5000), "with a quorum the session begins");
}

static uint32_t ask(struct nodes *nodes, enum node_op op, uint64_t inode)
{
    return nodes_ask(nodes, A, (struct node_request){.op = op, .inode = inode}, 99);
}

/* The answer of the same step. */
static int at_once(struct nodes *nodes, enum node_op op, uint64_t inode)
{
    return nodes_answer(nodes, A, ask(nodes, op, inode));
}

static void test_lockfs(void)
{
    static const char *const files[] = {"status", "locks", "events", "metrics"};
    struct nodes *nodes = begin_apart();
    char text[16384];
    uint32_t slot = nodes_ask_lookup(nodes, A, NODE_ROOT_INODE, ".lockfs");
    tap_equal(nodes_answer(nodes, A, slot), 0, "`.lockfs` is found at once");
    uint64_t lockfs = nodes_reply(nodes, A, slot)->inode;
    tap_equal(at_once(nodes, NODE_OP_GETATTR, lockfs), 0, "getattr of `.lockfs` needs no quorum");
    tap_equal(at_once(nodes, NODE_OP_LISTXATTR, lockfs), 0,
              "listxattr of `.lockfs` needs no quorum");
    tap_equal(at_once(nodes, NODE_OP_STATFS, NODE_ROOT_INODE), 0, "statfs needs no quorum");
    for (size_t i = 0; i < sizeof files / sizeof *files; i++) {
        slot = nodes_ask_lookup(nodes, A, lockfs, files[i]);
        tap_equal(nodes_answer(nodes, A, slot), 0, "`.lockfs/%s` is found", files[i]);
        uint64_t inode = nodes_reply(nodes, A, slot)->inode;
        tap_equal(at_once(nodes, NODE_OP_GETATTR, inode), 0,
                  "getattr of a file in `.lockfs` needs no quorum");
        tap_equal(at_once(nodes, NODE_OP_LISTXATTR, inode), 0,
                  "listxattr of a file in `.lockfs` needs no quorum");
        uint64_t before_ms = nodes->true_ms;
        tap_equal(nodes_read(nodes, A, ".lockfs", files[i], 7, 0, text, sizeof text), 0,
                  "a file in `.lockfs` is readable without a quorum");
        tap_ok(nodes->true_ms == before_ms, "a file in `.lockfs` is read without waiting");
    }
    nodes_read(nodes, A, ".lockfs", "status", 7, 0, text, sizeof text);
    tap_ok(strstr(text, "applied_index 0\n") != NULL, "`.lockfs/status` shows the applied index 0");
    struct nodes_file dir = {A, lockfs, 0};
    slot = ask(nodes, NODE_OP_OPENDIR, lockfs);
    tap_equal(nodes_answer(nodes, A, slot), 0, "opendir of `.lockfs` needs no quorum");
    dir.handle = nodes_reply(nodes, A, slot)->handle;
    slot = nodes_ask(
        nodes, A,
        (struct node_request){.op = NODE_OP_READDIR, .inode = lockfs, .handle = dir.handle}, 99);
    tap_ok(nodes_answer(nodes, A, slot) == 0 && nodes_reply(nodes, A, slot)->dirents_count > 4,
           "readdir of `.lockfs` needs no quorum");
    nodes_close(nodes);
}

/* The root's attributes are asked for on the way to `.lockfs`. */
static void test_root_attributes(void)
{
    struct nodes *nodes = begin_apart();
    uint32_t slot = ask(nodes, NODE_OP_GETATTR, NODE_ROOT_INODE);
    uint32_t list = nodes_ask_lookup(nodes, A, NODE_ROOT_INODE, "web");
    nodes_run(nodes, NODES_OP_TIMEOUT_MS - 50);
    tap_equal(nodes_answer(nodes, A, slot), -EINPROGRESS, "the root's attributes wait");
    nodes_run(nodes, 100);
    tap_equal(nodes_answer(nodes, A, slot), 0,
              "getattr of the root returns local attributes at its deadline");
    tap_equal(nodes_reply(nodes, A, slot)->attr.type, NODE_DIRECTORY,
              "the root's local attributes are a directory's");
    tap_equal(nodes_answer(nodes, A, list), -ETIMEDOUT, "other lookups time out without a quorum");
    tap_ok(nodes_noticed(nodes, A, NODE_NOTICE_STALLED), "a notice reports the stall");
    tap_equal(at_once(nodes, NODE_OP_GETATTR, NODE_ROOT_INODE), 0,
              "getattr of the root returns at once during the stall");
    tap_equal(nodes_answer(nodes, A, nodes_ask_lookup(nodes, A, NODE_ROOT_INODE, "web")),
              -ETIMEDOUT, "other lookups time out at once during the stall");
    join_up(nodes);
    tap_equal(nodes_lookup(nodes, A, NODE_ROOT_INODE, "web"), -ENOENT,
              "lookups are served when there is a quorum");
    nodes_close(nodes);
}

/* What comes in time for a quorum is served, in order, and as if nothing had been. */
static void test_in_time(void)
{
    struct nodes *nodes = begin_apart();
    struct nodes_file file;
    struct node_request mkdir = {
        .op = NODE_OP_MKDIR, .inode = NODE_ROOT_INODE, .name = {"l", 1}, .mode = 0777};
    uint32_t lookup = nodes_ask_lookup(nodes, A, NODE_ROOT_INODE, "web");
    uint32_t made = nodes_ask(nodes, A, mkdir, 99);
    uint32_t again = nodes_ask(nodes, A, mkdir, 99);
    uint32_t claim = nodes_ask_create(nodes, A, NODE_ROOT_INODE, "web", true, 7);
    uint32_t second = nodes_ask_create(nodes, A, NODE_ROOT_INODE, "web", true, 8);
    nodes_run(nodes, 1000);
    const uint32_t slots[] = {lookup, made, again, claim, second};
    for (size_t i = 0; i < 5; i++)
        tap_equal(nodes_answer(nodes, A, slots[i]), -EINPROGRESS, "request %zu waits", i);
    join_up(nodes);
    nodes_run(nodes, 500);
    tap_equal(nodes_answer(nodes, A, made), 0, "the lock is made");
    tap_equal(nodes_answer(nodes, A, again), -EEXIST, "the second mkdir fails with EEXIST");
    tap_equal(nodes_answer(nodes, A, claim), 0, "the first create gets the claim");
    tap_equal(nodes_answer(nodes, A, second), -EEXIST, "the second create fails with EEXIST");
    tap_ok(nodes_answer(nodes, A, lookup) != -EINPROGRESS &&
               nodes_answer(nodes, A, lookup) != -ETIMEDOUT,
           "the lookup is answered");
    nodes_file_of(nodes, A, claim, &file);
    tap_equal(rows_token(nodes, &file), 0, "the claim from before the session is valid");
    tap_equal(nodes_lookup(nodes, B, NODE_ROOT_INODE, "l"), 0, "another node sees the lock");
    tap_equal(nodes_lookup(nodes, B, NODE_ROOT_INODE, "web"), 0, "another node sees the claim");
    nodes_close(nodes);
}

static void test_too_late(void)
{
    struct nodes *nodes = begin_apart();
    struct node_request mkdir = {
        .op = NODE_OP_MKDIR, .inode = NODE_ROOT_INODE, .name = {"l", 1}, .mode = 0777};
    uint32_t made = nodes_ask(nodes, A, mkdir, 99);
    uint32_t claim = nodes_ask_create(nodes, A, NODE_ROOT_INODE, "web", true, 7);
    nodes_run(nodes, NODES_OP_TIMEOUT_MS + 50);
    tap_equal(nodes_answer(nodes, A, made), -ETIMEDOUT, "mkdir times out");
    tap_equal(nodes_answer(nodes, A, claim), -ETIMEDOUT, "O_EXCL times out");
    tap_equal(nodes_answer(nodes, A, nodes_ask(nodes, A, mkdir, 99)), -ETIMEDOUT,
              "mkdir fails at once during the stall");
    claim = nodes_ask_create(nodes, A, NODE_ROOT_INODE, "web", true, 7);
    tap_equal(nodes_answer(nodes, A, claim), -ETIMEDOUT, "O_EXCL fails at once during the stall");
    join_up(nodes);
    nodes_run(nodes, 500);
    tap_equal(nodes_claims(nodes, A, "", 0), 0, "what was given up holds nothing");
    tap_equal(nodes_lookup(nodes, A, NODE_ROOT_INODE, "l"), -ENOENT,
              "the timed-out mkdir has made nothing");
    struct nodes_file file;
    tap_equal(nodes_claim(nodes, A, "", "web", 7, &file), 0,
              "the name of the timed-out create can be claimed");
    nodes_close(nodes);
}

/* It waits for as long as that takes, through a node that stalls. */
static void test_flock_waits(void)
{
    struct nodes *nodes = begin_apart();
    struct nodes_file file;
    struct nodes_file late;
    nodes_file_of(nodes, A, nodes_ask_create(nodes, A, NODE_ROOT_INODE, "web", false, 7), &file);
    nodes_file_of(nodes, A, nodes_ask_create(nodes, A, NODE_ROOT_INODE, "web", false, 8), &late);
    uint32_t first = nodes_ask_flock(nodes, &file, NODE_FLOCK_EXCLUSIVE, true, 7);
    uint32_t at_once = nodes_ask_flock(nodes, &late, NODE_FLOCK_EXCLUSIVE, false, 8);
    nodes_run(nodes, 4 * NODES_OP_TIMEOUT_MS);
    tap_equal(nodes_answer(nodes, A, first), -EINPROGRESS, "a blocking flock waits");
    tap_equal(nodes_answer(nodes, A, at_once), -ETIMEDOUT, "LOCK_NB times out");
    uint32_t second = nodes_ask_flock(nodes, &late, NODE_FLOCK_EXCLUSIVE, true, 8);
    uint32_t third = nodes_ask_flock(nodes, &late, NODE_FLOCK_SHARED, true, 9);
    nodes_run(nodes, 100);
    tap_equal(nodes_answer(nodes, A, second), -EINPROGRESS,
              "a blocking flock that begins during the stall waits");
    nodes_interrupt(nodes, A, third);
    tap_equal(nodes_answer(nodes, A, third), -EINTR,
              "a flock can be interrupted before there is a session");
    join_up(nodes);
    nodes_run(nodes, 500);
    tap_equal(nodes_answer(nodes, A, first), 0,
              "the first flock is granted when there is a quorum");
    tap_equal(nodes_answer(nodes, A, second), -EINPROGRESS, "the second flock still waits");
    tap_equal(nodes_waiters(nodes, A, "", A), 1, "only the second flock is in the queue");
    nodes_release(nodes, &file);
    tap_equal(nodes_wait(nodes, A, second, 1000), 0,
              "the second flock is granted after the release");
    nodes_close(nodes);
}

/* What callers give back before there is a session. */
static void test_given_back(void)
{
    struct nodes *nodes = begin_apart();
    struct nodes_file file;
    uint32_t slot = nodes_ask_create(nodes, A, NODE_ROOT_INODE, "web", false, 7);
    nodes_file_of(nodes, A, slot, &file);
    nodes_ask_flock(nodes, &file, NODE_FLOCK_EXCLUSIVE, true, 7);
    nodes_release(nodes, &file);
    nodes_event(nodes, A,
                &(struct node_event){.type = NODE_EVENT_FORGET, .forget = {file.inode, 1}});
    uint32_t claim = nodes_ask_create(nodes, A, NODE_ROOT_INODE, "db", true, 7);
    nodes_interrupt(nodes, A, claim);
    tap_equal(nodes_answer(nodes, A, claim), -EINTR, "O_EXCL is interrupted");
    uint32_t lookup = nodes_ask_lookup(nodes, A, NODE_ROOT_INODE, "db");
    nodes_interrupt(nodes, A, lookup);
    tap_equal(nodes_answer(nodes, A, lookup), -EINTR, "a lookup is interrupted");
    nodes_process_ended(nodes, A, 7);
    join_up(nodes);
    nodes_run(nodes, 500);
    tap_equal(nodes_claims(nodes, A, "", 0), 0, "nothing is held");
    tap_equal(nodes_waiters(nodes, A, "", 0), 0, "nobody waits");
    char text[4096];
    nodes_read(nodes, A, ".lockfs", "status", 8, 0, text, sizeof text);
    tap_ok(strstr(text, "open_handles 1\n") != NULL, "no file is open except `.lockfs/status`");
    nodes_close(nodes);
}

static void test_drain(void)
{
    struct nodes *nodes = begin_apart();
    struct nodes_file file;
    struct node_event drain = {.type = NODE_EVENT_DRAIN};
    nodes_file_of(nodes, A, nodes_ask_create(nodes, A, NODE_ROOT_INODE, "web", false, 7), &file);
    uint32_t wait = nodes_ask_flock(nodes, &file, NODE_FLOCK_EXCLUSIVE, true, 7);
    uint32_t claim = nodes_ask_create(nodes, A, NODE_ROOT_INODE, "db", true, 7);
    uint32_t lookup = nodes_ask_lookup(nodes, A, NODE_ROOT_INODE, "db");
    nodes_event(nodes, A, &drain);
    tap_ok(nodes_at(nodes, A)->drained, "a node without a session is drained at once");
    tap_equal(nodes_answer(nodes, A, wait), -ENOLCK, "a drain ends a waiting flock with ENOLCK");
    tap_equal(nodes_answer(nodes, A, claim), -ENOLCK, "a drain ends a waiting create with ENOLCK");
    tap_equal(nodes_answer(nodes, A, nodes_ask_flock(nodes, &file, NODE_FLOCK_SHARED, true, 8)),
              -ENOLCK, "a drain refuses a new flock with ENOLCK");
    tap_equal(nodes_answer(nodes, A, lookup), -EINPROGRESS, "lookups still wait during a drain");
    join_up(nodes);
    nodes_run(nodes, 500);
    tap_equal(nodes_answer(nodes, A, lookup), -ENOENT,
              "lookups are answered when there is a quorum");
    tap_equal(nodes_claims(nodes, A, "", 0) + nodes_waiters(nodes, A, "", 0), 0,
              "nothing was acquired");
    nodes_close(nodes);
}

/* Requests wait also while a session that has lapsed cannot begin anew. */
static void test_lapsed(void)
{
    struct nodes *nodes = nodes_open(3, 0, NODES_TTL_MS);
    struct nodes_file file;
    char text[16384];
    nodes_lead(nodes, B);
    tap_equal(nodes_open_file(nodes, A, "", "web", 7, &file), 0, "a file is open");
    nodes_lose(nodes, 0, 0, NODES_ALL);
    nodes_run(nodes, 2 * NODES_TTL_MS);
    tap_ok(nodes_noticed(nodes, A, NODE_NOTICE_SESSION_LAPSED), "the session lapses");
    tap_equal(nodes_read(nodes, A, ".lockfs", "status", 7, 0, text, sizeof text), 0,
              "`.lockfs/status` is read");
    uint32_t wait = nodes_ask_flock(nodes, &file, NODE_FLOCK_EXCLUSIVE, true, 7);
    nodes_run(nodes, 2 * NODES_OP_TIMEOUT_MS);
    tap_equal(nodes_answer(nodes, A, wait), -EINPROGRESS,
              "flock waits while the session has lapsed");
    nodes_let_go_all(nodes);
    tap_equal(nodes_wait(nodes, A, wait, 5000), 0, "the flock is granted when there is a quorum");
    nodes_close(nodes);
}

/* The release of a closed claim is lost with the session. The lock table has the claim until the
 * next session begins, and the leader still answers reads. */
static void test_read_between_sessions(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    const uint64_t lock = nodes_lock(nodes, N, "l");
    nodes_set(nodes, A, "l", ".ttl", "60\n");
    rows_hold(nodes, N, "web", CLAIM_CREATE, 7, &file);
    nodes_lose(nodes, N, 0, NODES_COMMANDS | NODES_RENEW);
    nodes_release(nodes, &file);
    nodes_run(nodes, NODES_TTL_MS + 1000);
    tap_ok(nodes_noticed(nodes, N, NODE_NOTICE_SESSION_LAPSED) && nodes_claims(nodes, N, "l", N),
           "a session lapses while the lock table still has a claim that was closed");
    const uint32_t slot = nodes_ask_lookup(nodes, N, lock, "web");
    tap_equal(nodes_wait(nodes, N, slot, 1000), -EINPROGRESS,
              "a lookup between two sessions waits, and does not find the closed claim");
    nodes_let_go_all(nodes);
    tap_equal(nodes_wait(nodes, N, slot, 3000), -ENOENT,
              "the next session answers that the closed claim is gone");
    nodes_close(nodes);
}

/* The requests have slots in another order than that of their arrival. With `clock_is_slow`, the
 * leader expires the session before the node notices that its lease has run out. */
static void test_waiters_keep_order(bool clock_is_slow)
{
    static const uint32_t slots[] = {700, 100, 900, 300};
    enum { COUNT = 4, FIRST_PID = 10 };
    const char *const end = clock_is_slow ? "the leader has expired" : "has lapsed";
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file holder;
    struct nodes_file files[COUNT];
    struct session_view before = {0};
    struct session_view after = {0};
    const struct lock_table *table = node_table(nodes_at(nodes, A)->node);
    rows_hold(nodes, C, "f", CLAIM_FLOCK, 8, &holder);
    for (uint32_t i = 0; i < COUNT; i++)
        nodes_open_file(nodes, N, "l", "f", FIRST_PID + i, &files[i]);
    for (uint32_t i = 0; i < COUNT; i++) {
        nodes_at(nodes, N)->next_slot = slots[i];
        nodes_ask_flock(nodes, &files[i], NODE_FLOCK_EXCLUSIVE, true, FIRST_PID + i);
        nodes_run(nodes, 50);
    }
    lock_table_get_session(table, N, &before);
    nodes_at(nodes, N)->drift_permille = clock_is_slow ? -500 : 0;
    nodes_lose(nodes, N, 0, NODES_RENEW);
    nodes_run(nodes, NODES_TTL_MS + 2000);
    nodes_let_go_all(nodes);
    nodes_run(nodes, 2000);
    lock_table_get_session(table, N, &after);
    tap_ok(after.incarnation != before.incarnation &&
               nodes_noticed(nodes, N, NODE_NOTICE_SESSION_LAPSED) != clock_is_slow,
           "a node with waiters replaces its session that %s", end);

    const uint64_t lock = lock_table_find(table, LOCK_TABLE_ROOT, (struct span){"l", 1});
    struct claim_view view = {.position = 0};
    uint32_t in_order = 0;
    while (lock_table_next_waiter(table, lock, view.position, &view) &&
           view.process.pid == FIRST_PID + in_order)
        in_order++;
    tap_equal(in_order, COUNT, "the waiters of a session that %s queue again in their old order",
              end);
    nodes_close(nodes);
}

static void restart(struct nodes *nodes, uint32_t at, bool boots)
{
    nodes_crash(nodes, at, boots);
    nodes_start(nodes, at);
    if (!nodes_run_until(nodes, is_ready, &at, 5000))
        tap_ok(false, "node %u begins again", (unsigned)at);
}

/* One leader sees daemons start more often than there can be sessions; what two machines held that
 * went down runs out all the same. */
static void test_many_starts(void)
{
    struct nodes *nodes = nodes_open(3, 0, NODES_TTL_MS);
    struct nodes_file file;
    nodes_lead(nodes, B);
    const uint64_t term = raft_get_term(nodes_raft(nodes, B));
    for (uint32_t i = 0; i < 2 * nodes->limits.table.sessions; i++)
        restart(nodes, A, false);
    tap_equal(nodes_claim(nodes, A, "", "web", 7, &file), 0, "A claims a name");
    tap_equal(nodes_claim(nodes, C, "", "db", 7, &file), 0, "C claims another name");
    restart(nodes, A, true);
    restart(nodes, C, true);
    tap_equal(nodes_claim(nodes, B, "", "web", 7, &file), -EEXIST,
              "a claim outlasts the reboot of its machine");
    nodes_run(nodes, 3 * NODES_TTL_MS);
    tap_equal(nodes_claim(nodes, B, "", "web", 7, &file), 0, "the claim of A expires");
    tap_equal(nodes_claim(nodes, B, "", "db", 7, &file), 0, "the claim of C expires");
    tap_equal(raft_get_term(nodes_raft(nodes, B)), term, "the leader has not changed");
    nodes_close(nodes);
}

int main(void)
{
    test_lockfs();
    test_root_attributes();
    test_in_time();
    test_too_late();
    test_flock_waits();
    test_given_back();
    test_drain();
    test_lapsed();
    test_read_between_sessions();
    test_waiters_keep_order(false);
    test_waiters_keep_order(true);
    test_many_starts();
    return tap_done();
}

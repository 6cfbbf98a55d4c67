/*
 * Tests the files `.lockfs/settings` and `.lockfs/members`, and how a change of the TTL affects
 * holders and waiters (rules A4, C3).
 */
#include "fs/wire/format.h"
#include "interleavings.h"

static void expect_text(struct nodes *nodes, uint32_t at, const char *file, const char *expected)
{
    char text[4096];
    nodes_read(nodes, at, ".lockfs", file, 7, 0, text, sizeof text);
    if (!tap_ok(strcmp(text, expected) == 0, "node %u: `.lockfs/%s` has the expected text",
                (unsigned)at, file))
        tap_note("it is: %s", text);
}

static bool has(struct nodes *nodes, uint32_t at, const char *file, const char *wanted)
{
    char text[16384];
    nodes_read(nodes, at, ".lockfs", file, 7, 0, text, sizeof text);
    return strstr(text, wanted) != NULL;
}

static int set_ttl(struct nodes *nodes, uint32_t at, const char *line)
{
    return nodes_set(nodes, at, ".lockfs", "settings", line);
}

/* Settings */

static int open_as(struct nodes *nodes, uint32_t uid, bool write)
{
    uint32_t slot = nodes_ask_lookup(nodes, A, nodes_lock(nodes, A, ".lockfs"), "settings");
    struct node_request open = {.op = NODE_OP_OPEN,
                                .inode = nodes_reply(nodes, A, slot)->inode,
                                .uid = uid,
                                .open = {.write = write}};
    return nodes_answer(nodes, A, nodes_ask(nodes, A, open, 7));
}

static void restart_with_format(struct nodes *nodes, uint32_t at, uint32_t format)
{
    nodes_crash(nodes, at, false);
    nodes_at(nodes, at)->format = format;
    nodes_start(nodes, at);
    nodes_run(nodes, 3000);
}

static void test_lockfiles(void)
{
    char line[sizeof "lockfiles " + LIMIT_LOCKFILE_PATTERNS_BYTES + 1] = "lockfiles ";
    char *list = line + strlen(line);
    struct nodes *nodes = nodes_open(3, 0, NODES_TTL_MS);
    nodes_lead(nodes, A);
    for (uint32_t at = A; at <= C; at++)
        restart_with_format(nodes, at, FORMAT_LOCKFILE_PATTERNS - (at == C));
    memset(list, 'a', LIMIT_LOCKFILE_PATTERNS_BYTES);
    tap_equal(nodes_set(nodes, B, ".lockfs", "settings", line), -EOPNOTSUPP,
              "patterns are refused while a member is not upgraded");
    restart_with_format(nodes, C, FORMAT_LOCKFILE_PATTERNS);
    tap_equal(nodes_set(nodes, B, ".lockfs", "settings", line), 0,
              "patterns are accepted after the upgrade");
    tap_ok(has(nodes, B, "settings", line) && has(nodes, B, "events", list),
           "the settings and the events show the longest list in full");
    list[LIMIT_LOCKFILE_PATTERNS_BYTES] = 'a';
    tap_equal(nodes_set(nodes, B, ".lockfs", "settings", line), -EINVAL,
              "a longer list is refused");
    nodes_close(nodes);
}

static void test_settings(void)
{
    static const char *const wrong[] = {
        "ttl 4.999\n",   "ttl 3600.001\n", "ttl 0\n",           "ttl -5\n", "ttl\n", "ttl20\n",
        "ttl 20 30\n",   "ttl 20\nttl 30", "election_ms 400\n", "20\n",     "\n",    "TTL 20\n",
        "max_drift 4\n", "away 4\n",       "away 15d\n",        "away\n"};
    const char *const before =
        "ttl 10\nelection_ms 500\nheartbeat_ms 100\nmax_drift 5\naway 300\nfence off\n";
    struct nodes *nodes = nodes_open(3, 1, NODES_TTL_MS);
    expect_text(nodes, A, "settings", before);
    nodes_lead(nodes, A);
    expect_text(nodes, A, "settings", before);
    for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++)
        tap_equal(set_ttl(nodes, A, wrong[i]), -EINVAL, "wrong line %zu: EINVAL", i);
    expect_text(nodes, A, "settings", before);
    tap_equal(set_ttl(nodes, N, "ttl 20.500\n"), 0, "a learner sets the TTL");
    nodes_run(nodes, 200);
    for (uint32_t at = A; at <= N; at++)
        expect_text(
            nodes, at, "settings",
            "ttl 20.500\nelection_ms 500\nheartbeat_ms 100\nmax_drift 5\naway 300\nfence off\n");
    tap_ok(has(nodes, B, "events",
               "\"event\":\"setting\",\"setting\":\"ttl\",\"value\":\"20.500\","
               "\"node\":\"4\"}"),
           "`.lockfs/events` shows the new setting");
    tap_ok(has(nodes, N, "events", "\"value\":\"20.500\",\"node\":\"4\",\"pid\":99,\"uid\":0,"),
           "`.lockfs/events` on the writer's node names the writer");
    char text[64];
    nodes_mkdir(nodes, B, "l");
    nodes_read(nodes, B, "l", ".ttl", 7, 0, text, sizeof text);
    tap_ok(strcmp(text, "20.500\n") == 0, "a lock without its own TTL has the cluster's");
    tap_equal(set_ttl(nodes, B, "ttl 5"), 0, "the shortest TTL is accepted, without a newline");
    tap_equal(set_ttl(nodes, B, "ttl 3600\n"), 0, "the longest TTL is accepted");
    tap_equal(set_ttl(nodes, B, "away 10m\n"), 0, "root sets `away`");
    tap_equal(open_as(nodes, 1000, true), -EACCES, "a user cannot open the settings for writing");
    tap_equal(open_as(nodes, 1000, false), 0, "a user can open the settings for reading");
    tap_equal(open_as(nodes, 0, true), 0, "root can open the settings for writing");

    nodes_make_snapshot(nodes, C);
    nodes_crash(nodes, C, true);
    nodes_start(nodes, C);
    nodes_run(nodes, 3000);
    expect_text(nodes, C, "settings",
                "ttl 3600\nelection_ms 500\nheartbeat_ms 100\nmax_drift 5\naway 600\nfence off\n");
    nodes_lose(nodes, 0, 0, NODES_ALL);
    expect_text(nodes, C, "settings",
                "ttl 3600\nelection_ms 500\nheartbeat_ms 100\nmax_drift 5\naway 600\nfence off\n");
    struct nodes_file file = {C, 0, 0};
    uint32_t slot = nodes_ask_lookup(nodes, C, nodes_lock(nodes, C, ".lockfs"), "settings");
    file.inode = nodes_reply(nodes, C, slot)->inode;
    slot = nodes_ask(nodes, C, (struct node_request){.op = NODE_OP_OPEN, .inode = file.inode}, 7);
    file.handle = nodes_reply(nodes, C, slot)->handle;
    struct node_request write = {.op = NODE_OP_WRITE,
                                 .inode = file.inode,
                                 .handle = file.handle,
                                 .write = {.data = {"ttl 9", 5}}};
    slot = nodes_ask(nodes, C, write, 7);
    tap_equal(nodes_wait(nodes, C, slot, NODES_OP_TIMEOUT_MS + 50), -ETIMEDOUT,
              "a write of the settings times out without a quorum");
    nodes_close(nodes);
}

/* A TTL that changes */

static bool is_granted(struct nodes *nodes, const void *file)
{
    return rows_token(nodes, file) == 0;
}

/* Opens a file of lock `l` there, and waits for it. */
static void wait_in_queue(struct nodes *nodes, uint32_t at, struct nodes_file *ret_file)
{
    tap_equal(nodes_open_file(nodes, at, "l", "x", 8, ret_file), 0, "node %u opens a file",
              (unsigned)at);
    nodes_ask_flock(nodes, ret_file, NODE_FLOCK_EXCLUSIVE, true, 8);
    nodes_run(nodes, 100);
    tap_equal(nodes_waiters(nodes, A, "l", at), 1, "the flock is queued");
    nodes_watch(nodes, ret_file);
}

/* Until it is granted. */
static uint64_t granted_after(struct nodes *nodes, const struct nodes_file *file, uint64_t max_ms)
{
    uint64_t begin_ms = nodes->true_ms;
    return nodes_run_until(nodes, is_granted, file, max_ms) ? nodes->true_ms - begin_ms
                                                            : UINT64_MAX;
}

/* Renewals became rarer by a longer TTL, which is taken back before the next one. */
static void test_lengthened_and_shortened(void)
{
    struct nodes *nodes = rows_begin(5000);
    nodes_run(nodes, 3000);
    tap_equal(set_ttl(nodes, A, "ttl 60\n"), 0, "the TTL is raised from 5 s to 60 s");
    nodes_run(nodes, 15000);
    tap_equal(set_ttl(nodes, A, "ttl 5\n"), 0, "the TTL is lowered to 5 s again");
    nodes_run(nodes, 15000);
    tap_equal(nodes_logged(nodes, A, COMMAND_EXPIRE_SESSION, 0), 0,
              "no session expires by the changes of the TTL");
    for (uint32_t at = A; at <= N; at++)
        tap_ok(!nodes_noticed(nodes, at, NODE_NOTICE_SESSION_LAPSED),
               "the session of node %u has not lapsed", (unsigned)at);
    nodes_close(nodes);
}

static void test_shortened(void)
{
    struct nodes *nodes = rows_begin(60000);
    struct nodes_file old;
    struct nodes_file next;
    struct nodes_file last;
    uint64_t lease_ms = 0;
    rows_claim(nodes, N, "web", 7, &old);
    wait_in_queue(nodes, C, &next);
    nodes_run(nodes, 15000); /* renewals are 20 s apart */
    tap_equal(set_ttl(nodes, A, "ttl 5\n"), 0, "the TTL is lowered from 60 s to 5 s");
    nodes_run(nodes, 15000);
    tap_equal(nodes_logged(nodes, A, COMMAND_EXPIRE_SESSION, 0), 0,
              "no session expires by the shorter TTL");
    tap_equal(nodes_logged(nodes, A, COMMAND_SUSPECT, 0), 0,
              "no session is suspected by the shorter TTL");
    tap_equal(nodes_waiters(nodes, A, "l", C), 1,
              "the waiter keeps its place under the shorter TTL");
    tap_ok(!nodes_noticed(nodes, C, NODE_NOTICE_SESSION_LAPSED) &&
               !nodes_noticed(nodes, B, NODE_NOTICE_SESSION_LAPSED),
           "no session lapses by the shorter TTL");
    tap_equal(rows_token(nodes, &old), 0, "the holder keeps its claim under the shorter TTL");

    nodes_cut(nodes, N);
    nodes_run(nodes, 50000);
    tap_equal(rows_token(nodes, &old), 0, "a silent holder keeps the TTL of its grant");
    uint64_t took_ms = granted_after(nodes, &next, 20000);
    tap_ok(took_ms > 7000 && took_ms < 12000, "the waiter is granted after %llu ms more",
           (unsigned long long)took_ms);
    tap_equal(rows_token(nodes, &old), -ESTALE,
              "the holder's node reports the loss before the next grant");
    tap_ok(nodes_lease(nodes, &next, &lease_ms) == 0 && lease_ms > 2000 && lease_ms <= 5000,
           "the new grant is for 5 s");
    nodes_cut(nodes, C);
    took_ms = rows_claim_at_last(nodes, B, "y", 9, 20000, &last);
    tap_ok(took_ms > 3000 && took_ms < 7000,
           "the new holder's claim expires %llu ms after its node is cut off",
           (unsigned long long)took_ms);
    nodes_close(nodes);
}

/* The change does not reach a node that waits. */
static void test_shortened_while_silent(void)
{
    struct nodes *nodes = rows_begin(60000);
    struct nodes_file held;
    struct nodes_file waits;
    rows_claim(nodes, A, "web", 7, &held);
    wait_in_queue(nodes, N, &waits);
    nodes_cut(nodes, N);
    tap_equal(set_ttl(nodes, A, "ttl 5\n"), 0, "the TTL is lowered from 60 s to 5 s");
    nodes_run(nodes, 35000);
    tap_equal(nodes_logged(nodes, A, COMMAND_SUSPECT, N), 0,
              "a node that missed the change is not suspected by the new TTL");
    tap_equal(nodes_waiters(nodes, A, "l", N), 1,
              "a waiter that missed the change keeps its place");
    nodes_heal(nodes, N);
    nodes_run(nodes, 1000);
    nodes_release(nodes, &held);
    nodes_watch(nodes, &held);
    tap_ok(granted_after(nodes, &waits, 1000) < 1000, "the waiter is granted after it reconnects");
    nodes_close(nodes);

    nodes = rows_begin(60000);
    rows_claim(nodes, A, "web", 7, &held);
    wait_in_queue(nodes, N, &waits);
    nodes_run(nodes, 1000);
    tap_equal(set_ttl(nodes, A, "ttl 5\n"), 0, "the TTL is lowered from 60 s to 5 s");
    nodes_run(nodes, 5000);
    nodes_cut(nodes, N);
    nodes_run(nodes, 8000);
    tap_equal(nodes_waiters(nodes, A, "l", N), 0,
              "a waiter that knows the new TTL loses its place by that TTL");
    nodes_close(nodes);
}

static void test_lengthened(void)
{
    struct nodes *nodes = rows_begin(5000);
    struct nodes_file old;
    struct nodes_file next;
    struct nodes_file last;
    uint64_t lease_ms = 0;
    rows_claim(nodes, N, "web", 7, &old);
    wait_in_queue(nodes, C, &next);
    tap_equal(set_ttl(nodes, A, "ttl 60\n"), 0, "the TTL is raised from 5 s to 60 s");
    nodes_run(nodes, 30000);
    tap_equal(rows_token(nodes, &old), 0, "a holder renews by the TTL of its grant");
    nodes_cut(nodes, N);
    uint64_t took_ms = granted_after(nodes, &next, 20000);
    tap_ok(took_ms > 3000 && took_ms < 7000,
           "a silent holder expires by the TTL of its grant, after %llu ms",
           (unsigned long long)took_ms);
    tap_equal(rows_token(nodes, &old), -ESTALE,
              "the holder's node reports the loss before the next grant");
    tap_ok(nodes_lease(nodes, &next, &lease_ms) == 0 && lease_ms > 30000,
           "the next grant has the longer TTL");
    nodes_cut(nodes, C);
    nodes_run(nodes, 30000);
    tap_equal(nodes_claim(nodes, B, "l", "y", 9, &last), -EEXIST,
              "a silent holder keeps its claim for the longer TTL");
    took_ms = rows_claim_at_last(nodes, B, "y", 9, 60000, &last);
    tap_ok(took_ms > 5000 && took_ms < 40000,
           "the claim with the longer TTL ends after %llu ms more", (unsigned long long)took_ms);
    nodes_close(nodes);
}

/* Members */

static void test_members(void)
{
    struct nodes *nodes = nodes_open(3, 1, NODES_TTL_MS);
    struct nodes_server *server = nodes_at(nodes, B);
    expect_text(nodes, B, "members",
                "1 voter - up - 0 0 - 0 - - - -\n2 voter - self - 0 0 - 0 - - - -\n"
                "3 voter - up - 0 0 - 0 - - - -\n4 spare - up - 0 0 - 0 - - - -\n");
    nodes_lead(nodes, A);
    nodes_run(nodes, 200);
    server->peers[A - 1].address = "a.example:7600";
    server->peers[B - 1].address = "b:1";
    server->peers[C - 1] =
        (struct node_io_peer){.id = C, .heard_ms = server->now_ms, .address = "odd one"};
    server->peers[N - 1].id = 0;
    expect_text(nodes, B, "members",
                "1 voter leader up a.example:7600 0 0 - 0 - - - -\n"
                "2 voter follower self b:1 0 0 - 0 - - - -\n"
                "3 voter follower down odd\\040one - 0 - 0 - - - -\n"
                "4 learner follower - - - 0 - 0 - - - -\n");
    server->peers[C - 1].connected = true;
    tap_ok(has(nodes, B, "members", "\n3 voter follower down "),
           "a member that does not answer is down even if its connection is open");
    tap_ok(has(nodes, B, "metrics", "\nlockfs_peers_up 3\n"),
           "`.lockfs/metrics` counts the links that are up");
    tap_ok(has(nodes, B, "metrics", "\nlockfs_leader 0\n"),
           "`.lockfs/metrics` of a follower has lockfs_leader 0");
    tap_ok(has(nodes, A, "metrics", "\nlockfs_leader 1\n"),
           "`.lockfs/metrics` of the leader has lockfs_leader 1");
    tap_ok(has(nodes, B, "status", "\nleader 1\n") && has(nodes, B, "status", "role follower\n"),
           "`.lockfs/status` shows the leader and the role");
    nodes_lose(nodes, 0, 0, NODES_ALL);
    nodes_run(nodes, 3000);
    tap_ok(has(nodes, B, "members", "1 voter - up "), "without a leader no roles are known");
    tap_ok(has(nodes, B, "status", "\nleader -\n"),
           "`.lockfs/status` shows no leader when there is none");
    tap_ok(has(nodes, B, "status", "\nunnamed 1\nnode 2\n"),
           "`.lockfs/status` shows that the node has no name");
    nodes_close(nodes);
}

int main(void)
{
    test_settings();
    test_lockfiles();
    test_lengthened_and_shortened();
    test_shortened();
    test_shortened_while_silent();
    test_lengthened();
    test_members();
    return tap_done();
}

/*
 * The leader sends fewer messages to an idle ("quiet") learner (fs/node/session/quiet_learners.c).
 * These tests check how much traffic remains, and that programs on the learner are not affected.
 */
#include "interleavings.h"

enum { SECONDS = 10, SETTLE_MS = 3000, LATENCY_MS = 10 };

static bool is_quiet(const struct nodes *nodes)
{
    return raft_is_quiet(nodes_raft(nodes, nodes_leader(nodes)), N);
}

static void become_quiet(struct nodes *nodes)
{
    nodes_run(nodes, SETTLE_MS);
    if (!is_quiet(nodes))
        tap_ok(false, "a learner without callers becomes quiet");
}

static void at_most(uint64_t count, uint64_t most, const char *what)
{
    tap_ok(count <= most, "%s: %u, at most %u", what, (unsigned)count, (unsigned)most);
}

static void forget_counts(struct nodes *nodes)
{
    for (uint32_t at = A; at <= N; at++) {
        struct nodes_server *server = nodes_at(nodes, at);
        server->messages = server->message_bytes = server->flushes = 0;
    }
}

static void test_idle(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    become_quiet(nodes);
    forget_counts(nodes);
    nodes_run(nodes, SECONDS * 1000);
    const uint64_t of_voter = nodes_at(nodes, B)->messages;
    at_most(nodes_at(nodes, N)->messages, 34, "messages of an idle learner in ten seconds");
    at_most(nodes_at(nodes, N)->message_bytes, 900,
            "bytes of an idle learner's messages in ten seconds");
    tap_ok(!nodes_noticed(nodes, N, NODE_NOTICE_SESSION_LAPSED) &&
               !node_problem(nodes_at(nodes, N)->node),
           "an idle learner keeps its session and reports no problem");
    nodes_crash(nodes, N, false);
    forget_counts(nodes);
    nodes_run(nodes, SECONDS * 1000 / 2);
    at_most(of_voter, 2 * nodes_at(nodes, B)->messages,
            "messages of a voter beside an idle learner");
    nodes_close(nodes);
}

static void take_and_release(struct nodes *nodes, const struct nodes_file *file)
{
    if (nodes_flock(nodes, file, NODE_FLOCK_EXCLUSIVE, true, 7) ||
        nodes_flock(nodes, file, NODE_FLOCK_UNLOCK, true, 7))
        tap_ok(false, "a free lock is granted and released");
}

static void test_grants(bool holds)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file own;
    struct nodes_file files[2];
    nodes_mkdir(nodes, A, "m");
    nodes_open_file(nodes, A, "m", "f", 7, &files[0]);
    nodes_open_file(nodes, B, "m", "f", 8, &files[1]);
    if (holds)
        rows_claim(nodes, N, "own", 9, &own);
    become_quiet(nodes);
    forget_counts(nodes);
    for (int i = 0; i < 4 * SECONDS; i++) {
        nodes_flock(nodes, &files[0], NODE_FLOCK_EXCLUSIVE, true, 7);
        const uint32_t wait = nodes_ask_flock(nodes, &files[1], NODE_FLOCK_EXCLUSIVE, true, 8);
        nodes_run(nodes, 100);
        nodes_flock(nodes, &files[0], NODE_FLOCK_UNLOCK, true, 7);
        nodes_wait(nodes, B, wait, 100);
        nodes_flock(nodes, &files[1], NODE_FLOCK_UNLOCK, true, 8);
        nodes_run(nodes, 150);
    }
    tap_equal(nodes_logged(nodes, A, COMMAND_UNLOCK, 0), 8 * SECONDS,
              "two voters take turns at a lock");
    at_most(nodes_at(nodes, N)->flushes, SECONDS + 2,
            holds ? "flushes of a learner that holds another lock" : "flushes of an idle learner");
    nodes_run(nodes, RAFT_QUIET_BEATS * NODES_HEARTBEAT_MS);
    tap_equal(nodes_applied(nodes, N), nodes_applied(nodes, A),
              "a quiet learner catches up within a second");
    nodes_close(nodes);
}

/* N is quiet and lacks entries. From now on messages take time. */
static void fall_behind(struct nodes *nodes)
{
    struct nodes_file file;
    nodes_mkdir(nodes, A, "m");
    nodes_open_file(nodes, A, "m", "f", 7, &file);
    become_quiet(nodes);
    do
        take_and_release(nodes, &file);
    while (nodes_applied(nodes, N) == nodes_applied(nodes, A));
    nodes->latency_ms = LATENCY_MS;
}

static void test_first_read(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    const uint64_t lock = nodes_lock(nodes, N, "l");
    fall_behind(nodes);
    tap_equal(nodes_wait(nodes, N, nodes_ask_lookup(nodes, N, lock, "a"), 2 * LATENCY_MS), -ENOENT,
              "the first read takes one round trip");
    tap_ok(!is_quiet(nodes), "a read ends the learner's quiet state");
    nodes_close(nodes);
}

/* With a TTL of the lock that the idle lease does not cover, the grant needs the next renewal. */
static void test_first_lock(uint32_t ttl_ms, bool is_renewing)
{
    struct nodes *nodes = rows_begin(ttl_ms);
    struct nodes_file file;
    nodes_set(nodes, A, "l", ".ttl", "5\n");
    nodes_open_file(nodes, N, "l", "f", 8, &file);
    fall_behind(nodes);
    while (is_renewing && !nodes_count(nodes, N, A, NODES_RENEW))
        nodes_run(nodes, 1);
    const uint32_t slot = nodes_ask_flock(nodes, &file, NODE_FLOCK_EXCLUSIVE, true, 8);
    tap_equal(nodes_wait(nodes, N, slot, 4 * LATENCY_MS), 0,
              "the first lock takes a round trip to the leader and a commit: TTL %u ms%s",
              (unsigned)ttl_ms, is_renewing ? ", just after a renewal was sent" : "");
    nodes_close(nodes);
}

static void test_holder(bool is_forced)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file held;
    struct nodes_file other;
    rows_hold(nodes, N, "f", CLAIM_FLOCK, 8, &held);
    nodes_open_file(nodes, A, "l", "f", 7, &other);
    fall_behind(nodes);
    if (is_forced)
        nodes_ask_force(nodes, &other, 0);
    else
        nodes_ask_flock(nodes, &other, NODE_FLOCK_EXCLUSIVE, true, 7);
    nodes_run(nodes, 3 * LATENCY_MS + LIMIT_DEFERRED_MS);
    if (is_forced)
        tap_equal(rows_token(nodes, &held), -ESTALE, "a quiet holder learns of force at once");
    else
        tap_equal(nodes_waiters(nodes, N, "l", A), 1, "a quiet holder learns of a waiter at once");
    nodes_close(nodes);
}

static void test_waiter(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file held;
    struct nodes_file waiting;
    rows_hold(nodes, A, "f", CLAIM_FLOCK, 7, &held);
    rows_ask_claim(nodes, N, "f", CLAIM_FLOCK, true, 8, &waiting);
    nodes_run(nodes, SETTLE_MS);
    tap_ok(!is_quiet(nodes), "a learner with a waiter is not quiet");
    nodes_close(nodes);
}

static void test_setting(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    become_quiet(nodes);
    nodes_set(nodes, A, "l", ".ttl", "5\n");
    nodes_settle(nodes);
    tap_equal(nodes_applied(nodes, N), nodes_applied(nodes, A),
              "a quiet learner applies a setting at once");
    nodes_close(nodes);
}

static void test_failover(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file held;
    rows_claim(nodes, N, "f", 8, &held);
    become_quiet(nodes);
    nodes_crash(nodes, A, true);
    const uint32_t leader = nodes_elect(nodes, A);
    nodes_settle(nodes);
    tap_equal(raft_get_leader(nodes_raft(nodes, N)), leader,
              "a quiet learner knows a new leader at once");
    nodes_run(nodes, 2 * NODES_TTL_MS);
    tap_ok(rows_token(nodes, &held) == 0 && is_quiet(nodes),
           "the learner keeps its claim over the failover and is quiet again");
    nodes_close(nodes);
}

static bool learner_votes(struct nodes *nodes, const void *context)
{
    (void)context;
    return node_has_voter(nodes_at(nodes, A)->node, N);
}

static void test_promotion(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    const struct command leave = {.type = COMMAND_LEAVE, .member.id = C};
    for (uint32_t at = A; at <= N; at++)
        for (uint32_t other = 0; other < N; other++) {
            nodes_at(nodes, at)->peers[other].identity = other + 1;
            nodes_at(nodes, at)->peers[other].address = "host:1";
        }
    become_quiet(nodes);
    nodes_run(nodes, 2 * NODES_ELECTION_MS);
    nodes_event(nodes, A,
                &(struct node_event){.type = NODE_EVENT_MEMBER_COMMAND, .member_command = &leave});
    tap_ok(nodes_run_until(nodes, learner_votes, NULL, 3 * NODES_ELECTION_MS) &&
               node_has_voter(nodes_at(nodes, A)->node, C),
           "a quiet learner gets the vote of a voter that leaves, before that one goes");
    nodes_close(nodes);
}

int main(void)
{
    test_idle();
    test_grants(false);
    test_grants(true);
    test_first_read();
    test_first_lock(NODES_TTL_MS, false);
    test_first_lock(10 * NODES_TTL_MS, true);
    test_holder(false);
    test_holder(true);
    test_waiter();
    test_setting();
    test_failover();
    test_promotion();
    return tap_done();
}

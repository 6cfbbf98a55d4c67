/*
 * Tests that a leader whose disk has no room for new work hands over to a voter with room. A leader
 * whose followers have no room keeps leading, and renews leases.
 */
#include "interleavings.h"

/* Room for what gives back, and for no new work. */
static void fill(struct nodes *nodes, uint32_t at)
{
    nodes_at(nodes, at)->log_room = LIMIT_LOG_RESERVE_BYTES;
}

static void empty(struct nodes *nodes, uint32_t at)
{
    nodes_at(nodes, at)->log_room = UINT64_MAX / 2;
}

static struct nodes *begin(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    tap_equal(nodes_mkdir(nodes, A, "work"), 0, "the lock `work` is made");
    return nodes;
}

static int claim(struct nodes *nodes, uint32_t at, const char *name)
{
    struct nodes_file file;
    int error = nodes_claim(nodes, at, "work", name, 7, &file);
    if (error)
        return error;
    nodes_release(nodes, &file);
    nodes_run(nodes, 10); /* others see it when it is committed */
    return 0;
}

/* Nobody is refused anything meanwhile. */
static void test_hands_over(void)
{
    struct nodes *nodes = begin();
    struct nodes_file file;
    rows_claim(nodes, A, "kept", 7, &file);
    fill(nodes, A);
    uint64_t begin_ms = nodes->true_ms;
    tap_equal(claim(nodes, A, "own"), 0, "a full leader's callers get their claims");
    tap_equal(claim(nodes, C, "other"), 0,
              "callers on other nodes get their claims from a full leader");
    tap_ok(nodes->true_ms - begin_ms < NODES_ELECTION_MS,
           "a full leader hands over faster than an election");
    tap_equal(nodes_leader(nodes), B, "a voter with room leads");
    tap_equal(rows_token(nodes, &file), 0, "claims survive the handover");

    empty(nodes, A);
    fill(nodes, B);
    fill(nodes, C);
    nodes_run(nodes, 100);
    tap_equal(claim(nodes, N, "again"), 0, "a claim succeeds when the second leader is full");
    tap_equal(nodes_leader(nodes), A, "the second leader hands over to the only voter with room");
    nodes_close(nodes);
}

/* The leader hands over before it must refuse work, so that some work still fits while it finds a
 * successor. */
static void test_in_time(void)
{
    struct nodes *nodes = begin();
    nodes_at(nodes, A)->log_room = LIMIT_LOG_RESERVE_BYTES + LIMIT_HANDOVER_BYTES / 2;
    nodes_run(nodes, 100);
    tap_equal(nodes_leader(nodes), B, "a leader that is nearly full hands over");
    nodes_close(nodes);
}

/* Where nobody has room, leadership stays where it is. */
static void test_all_full(void)
{
    struct nodes *nodes = begin();
    fill(nodes, B);
    fill(nodes, C);
    nodes_run(nodes, 200);
    fill(nodes, A);
    uint64_t term = raft_get_term(nodes_raft(nodes, A));
    tap_equal(claim(nodes, A, "own"), -ENOSPC, "all voters are full: no new work");
    tap_equal(claim(nodes, C, "other"), -ENOSPC,
              "a follower's caller gets ENOSPC when all voters are full");
    nodes_run(nodes, 3 * NODES_TTL_MS);
    tap_ok(nodes_leader(nodes) == A && raft_get_term(nodes_raft(nodes, A)) == term,
           "no leader hands over to a full voter");
    empty(nodes, C);
    nodes_run(nodes, 2 * NODES_ELECTION_MS);
    tap_equal(nodes_leader(nodes), C, "the voter that has room again becomes the leader");
    tap_equal(claim(nodes, A, "own"), 0, "the new leader takes new work");
    nodes_close(nodes);
}

static int count_troubled(struct nodes *nodes)
{
    static const uint32_t ats[] = {A, B, C, N};
    int count = 0;
    nodes_run(nodes, NODES_TTL_MS / 2);
    for (size_t i = 0; i < sizeof ats / sizeof *ats; i++)
        count += node_problem(nodes_at(nodes, ats[i])->node) != NULL;
    return count;
}

/* Every node says whether new work is refused, also while nobody asks for any. */
static void test_all_say_so(uint32_t emptied)
{
    struct nodes *nodes = begin();
    fill(nodes, B);
    fill(nodes, C);
    tap_equal(count_troubled(nodes), 0, "all serve while the leader has room");
    fill(nodes, A);
    tap_equal(count_troubled(nodes), 4, "all nodes report that the leader has no room");
    tap_equal(claim(nodes, C, "other"), -ENOSPC, "new work is refused as the nodes report");
    empty(nodes, emptied);
    tap_equal(count_troubled(nodes), 0, "all nodes report that %s leader has room",
              emptied == A ? "the same" : "another");
    nodes_close(nodes);
}

static bool has_no_voter_to_spare(struct nodes *nodes, uint32_t at)
{
    static char text[NODE_METRICS_BYTES + 1];
    text[node_write_metrics(nodes_at(nodes, at)->node, text)] = '\0';
    return strstr(text, "\nlockfs_failures_tolerated 0\n") != NULL;
}

/* A follower takes a message whole or not at all, so it can be stuck with room for many entries. */
static void test_follower_says_so(void)
{
    struct nodes *nodes = begin();
    tap_ok(!has_no_voter_to_spare(nodes, B), "one of three voters may fail");
    nodes_at(nodes, B)->log_room = RAFT_APPEND_BYTES_MAX;
    nodes_run(nodes, 100);
    tap_ok(has_no_voter_to_spare(nodes, B), "a follower without room for a long message is full");
    nodes_close(nodes);
}

/* The only voter with room does not accept the leadership. Callers get ENOSPC in time. */
static void test_nobody_takes_it(void)
{
    struct nodes *nodes = begin();
    nodes_lose(nodes, A, 0, NODES_GO_AHEAD);
    fill(nodes, A);
    tap_equal(claim(nodes, C, "other"), -ENOSPC,
              "new work is refused while no voter accepts the handover");
    nodes_let_go_all(nodes);
    nodes_run(nodes, 2 * NODES_ELECTION_MS);
    tap_ok(nodes_leader(nodes) != A, "a full leader repeats its offer to hand over");
    tap_equal(claim(nodes, A, "own"), 0, "new work succeeds after the late handover");
    nodes_close(nodes);
}

/* The log has no room yet, and nothing says that it will not get it: new work waits, and nobody
 * hands over. */
static void test_room_is_being_made(bool comes)
{
    struct nodes *nodes = begin();
    static const uint32_t ats[] = {A, C};
    uint32_t slots[2];
    nodes_at(nodes, A)->log_grows = true;
    fill(nodes, A);
    for (int i = 0; i < 2; i++)
        slots[i] = nodes_ask_create(nodes, ats[i], NODE_ROOT_INODE, i ? "other" : "own", true, 7);
    nodes_run(nodes, 100);
    for (int i = 0; i < 2; i++)
        tap_equal(nodes_answer(nodes, ats[i], slots[i]), -EINPROGRESS,
                  "request %d waits while the log grows", (int)ats[i]);
    tap_equal(nodes_leader(nodes), A, "a leader whose log grows does not hand over");
    tap_ok(!nodes_noticed(nodes, A, NODE_NOTICE_LOG_FULL), "a growing log is not reported as full");
    if (comes)
        empty(nodes, A);
    else
        nodes_at(nodes, A)->log_grows = false;
    nodes_run(nodes, 100);
    for (int i = 0; i < 2; i++)
        tap_equal(nodes_answer(nodes, ats[i], slots[i]), 0,
                  "request %d succeeds after its wait for room", (int)ats[i]);
    tap_equal(nodes_leader(nodes), comes ? A : B, comes ? "there is room" : "there will be none");
    nodes_close(nodes);
}

/* A refusal in the log takes of the room that is reserved for releases (rule C10). */
static void test_callers_try_again(uint32_t at)
{
    enum { CALLERS = 2 * LIMIT_BATCH_COMMANDS, ROUNDS = 50 };
    struct nodes *nodes = nodes_open(3, 1, 100 * NODES_TTL_MS); /* renewals are rare */
    nodes_lead(nodes, A);
    tap_equal(nodes_mkdir(nodes, A, "work"), 0, "the lock `work` is made");
    fill(nodes, B);
    fill(nodes, C);
    nodes_run(nodes, 200);
    fill(nodes, A);
    uint32_t refused = 0;
    for (int round = 0; round < ROUNDS; round++) {
        uint32_t slots[CALLERS];
        for (int i = 0; i < CALLERS; i++)
            slots[i] =
                nodes_ask_create(nodes, at, NODE_ROOT_INODE, (char[]){(char)('a' + i), 0}, true, 7);
        for (int i = 0; i < CALLERS; i++)
            refused += nodes_wait(nodes, at, slots[i], NODES_TIMEOUT_MS) == -ENOSPC;
    }
    tap_equal(refused, CALLERS * ROUNDS, "callers on %u are refused again and again", (unsigned)at);
    tap_ok(nodes_logged(nodes, A, COMMAND_REFUSED, 0) <= CALLERS,
           "only the first try of each refused caller is logged");
    empty(nodes, A);
    nodes_run(nodes, 2 * NODES_ELECTION_MS);
    tap_equal(claim(nodes, at, "again"), 0,
              "the callers' node soon learns that there is room again");
    nodes_close(nodes);
}

/* The disk takes no entry at all, and the pings of its node say so. */
static void set_stuck(struct nodes *nodes, uint32_t at, bool stuck)
{
    nodes_at(nodes, at)->log_room = stuck ? 0 : UINT64_MAX / 2;
    for (uint32_t other = A; other <= N; other++)
        nodes_at(nodes, other)->peers[at - 1].disk = stuck ? DISK_FULL : DISK_WORKS;
}

/* Leaves an entry in the log of A that cannot be committed. */
static void stop_commits(struct nodes *nodes)
{
    set_stuck(nodes, B, true);
    set_stuck(nodes, C, true);
    const uint32_t slot = nodes_ask_create(nodes, A, NODE_ROOT_INODE, "new", true, 7);
    tap_equal(nodes_wait(nodes, A, slot, 2 * NODES_OP_TIMEOUT_MS), -ETIMEDOUT,
              "new work times out when both followers are full");
}

static bool says_voters_full(struct nodes *nodes, uint32_t at)
{
    char text[4096] = "";
    nodes_read(nodes, at, ".lockfs", "status", 7, 0, text, sizeof text);
    return strstr(text, "\nstate voters_full\n") != NULL;
}

static void test_followers_full_keep_leader_and_claims(void)
{
    struct nodes *nodes = begin();
    struct nodes_file files[N + 1];
    for (uint32_t at = A; at <= N; at++) {
        const char name[] = {(char)('a' + at), 0};
        nodes_mkdir(nodes, at, name);
        tap_equal(nodes_claim(nodes, at, name, "kept", 7, &files[at]), 0, "node %u gets a claim",
                  (unsigned)at);
    }
    nodes_run(nodes, NODES_ELECTION_MS);
    const uint64_t term = raft_get_term(nodes_raft(nodes, A));
    stop_commits(nodes);
    uint32_t other_states = 0;
    for (uint32_t ms = 0; ms < 2 * NODES_TTL_MS; ms += NODES_HEARTBEAT_MS) {
        other_states += !says_voters_full(nodes, A) + !says_voters_full(nodes, B);
        if (ms % NODES_TTL_MS == 0)
            nodes_ask_create(nodes, B, NODE_ROOT_INODE, ms ? "second" : "first", true, 7);
        nodes_run(nodes, NODES_HEARTBEAT_MS);
    }
    tap_equal(other_states, 0, "the status shows voters_full all the time, also after timeouts");
    tap_ok(nodes_leader(nodes) == A && raft_get_term(nodes_raft(nodes, A)) == term,
           "full followers cause no election");
    for (uint32_t at = A; at <= N; at++)
        tap_equal(rows_token(nodes, &files[at]), 0, "%u keeps its claim while nothing commits",
                  (unsigned)at);
    set_stuck(nodes, C, false);
    nodes_run(nodes, 2 * NODES_HEARTBEAT_MS);
    tap_equal(claim(nodes, N, "again"), 0, "new work is done when one follower has room again");
    nodes_close(nodes);
}

static void test_full_follower_is_not_flooded(void)
{
    enum { HEARTBEATS = 20 };
    struct nodes *nodes = begin();
    uint32_t appends = 0;
    nodes->latency_ms = 1;
    stop_commits(nodes);
    for (uint32_t ms = 0; ms < HEARTBEATS * NODES_HEARTBEAT_MS; ms++) {
        nodes_run(nodes, 1);
        appends += nodes_count(nodes, A, B, NODES_APPEND);
    }
    /* Each renewal causes a round of heartbeats, too. */
    tap_ok(appends >= HEARTBEATS && appends <= 2 * HEARTBEATS,
           "a full follower is offered entries once in a round: %u times", (unsigned)appends);
    nodes_close(nodes);
}

/* An expiry that cannot be committed for lack of room still ends the renewals of its session. */
static void test_followers_full_and_expiry(void)
{
    struct nodes *nodes = begin();
    struct nodes_file kept;
    struct nodes_file lost;
    tap_equal(nodes_claim(nodes, B, "work", "kept", 7, &kept), 0, "B claims");
    rows_claim(nodes, N, "lost", 7, &lost);
    nodes_run(nodes, NODES_ELECTION_MS);
    nodes_hold(nodes, N, A, NODES_RENEW | NODES_COMMANDS);
    stop_commits(nodes);
    nodes_run(nodes, NODES_TTL_MS);
    tap_equal(nodes_logged(nodes, A, COMMAND_EXPIRE_CLAIM, N), 1, "the expiry of N is logged");
    nodes_hold(nodes, A, N, NODES_RENEWED);
    nodes_let_go(nodes, N, A, NODES_RENEW | NODES_COMMANDS);
    nodes_run(nodes, NODES_TTL_MS);
    tap_equal(nodes_count(nodes, A, N, NODES_RENEWED), 0,
              "no renewal of N is confirmed while its expiry is in the log");
    tap_equal(rows_token(nodes, &kept), 0, "the expiry of N does not hold up the renewals of B");
    nodes_close(nodes);
}

int main(void)
{
    test_followers_full_keep_leader_and_claims();
    test_full_follower_is_not_flooded();
    test_followers_full_and_expiry();
    test_callers_try_again(A);
    test_callers_try_again(C);
    test_callers_try_again(N);
    test_room_is_being_made(true);
    test_room_is_being_made(false);
    test_hands_over();
    test_in_time();
    test_all_full();
    test_all_say_so(A);
    test_all_say_so(C);
    test_follower_says_so();
    test_nobody_takes_it();
    return tap_done();
}

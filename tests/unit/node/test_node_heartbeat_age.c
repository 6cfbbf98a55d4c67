/*
 * Tests how the leader measures the time since a node's last heartbeat (rule C1), and when an
 * expired but resumable claim finally ends (rule C3).
 */
#include "fs/base/defaults.h"
#include "fs/lockfs.h"
#include "interleavings.h"

enum { HOLDER = 7, OTHER = 8, SLACK_MS = 300, LONG_TTL_MS = 30000, SHORT_TTL_MS = 5000 };

static struct nodes_file held;

static uint32_t claims(struct nodes *nodes)
{
    return nodes_claims(nodes, A, "l", N);
}

static bool has_expired(struct nodes *nodes, const void *unused)
{
    (void)unused;
    return !claims(nodes);
}

static uint32_t silence(struct nodes *nodes, uint32_t at)
{
    struct session_view view = {.silent_ms = 0};
    lock_table_get_session(node_table(nodes_at(nodes, at)->node), N, &view);
    return view.silent_ms;
}

/* N holds a claim, has just renewed, and is cut off. */
static struct nodes *begin(uint32_t voters, uint32_t ttl_ms)
{
    struct nodes *nodes = nodes_open(voters, N - voters, ttl_ms);
    nodes_lead(nodes, A);
    nodes_mkdir(nodes, A, "l");
    rows_claim(nodes, N, "f", HOLDER, &held);
    rows_renew(nodes, N, A);
    nodes_cut(nodes, N);
    return nodes;
}

static void move_lead(struct nodes *nodes)
{
    nodes_transfer(nodes, nodes_leader(nodes) == B ? C : B);
}

static void test_changing_leaders(uint32_t term_ms, bool crashes, uint32_t most_ms)
{
    struct nodes *nodes = begin(3, LONG_TTL_MS);
    const uint64_t from_ms = nodes->true_ms;
    while (!nodes_run_until(nodes, has_expired, NULL, term_ms) &&
           nodes->true_ms < from_ms + most_ms) {
        const uint32_t leader = nodes_leader(nodes);
        if (!crashes) {
            move_lead(nodes);
            continue;
        }
        nodes_make_snapshot(nodes, leader);
        nodes_crash(nodes, leader, true);
        nodes_start(nodes, leader);
        nodes_elect(nodes, 0);
    }
    const unsigned took_ms = (unsigned)(nodes->true_ms - from_ms);
    tap_ok(took_ms > LONG_TTL_MS - 20 && took_ms < most_ms,
           "a dead machine's claim ends despite a %s every %u ms: after %u ms",
           crashes ? "crash" : "transfer", term_ms, took_ms);
    nodes_close(nodes);
}

static void test_healthy(void)
{
    struct nodes *nodes = begin(3, LONG_TTL_MS);
    nodes_heal(nodes, N);
    for (int i = 0; i < 3; i++) {
        move_lead(nodes);
        nodes_run(nodes, 15000);
    }
    tap_equal(nodes_logged(nodes, A, COMMAND_HEARTBEAT_AGE, 0), 0,
              "a healthy cluster logs no heartbeat age");
    nodes_cut(nodes, N);
    nodes_run(nodes, 3 * (uint64_t)LONG_TTL_MS);
    const uint32_t count = nodes_logged(nodes, A, COMMAND_HEARTBEAT_AGE, 0);
    tap_ok(count && count <= 2 * LIMIT_HEARTBEAT_AGE_PARTS, "a dead machine causes few entries: %u",
           count);
    nodes_close(nodes);
}

static void test_snapshot(void)
{
    struct nodes *nodes = begin(3, LONG_TTL_MS);
    const uint64_t digest = lock_table_digest(node_table(nodes_at(nodes, A)->node));
    nodes_run(nodes, 15000);
    tap_ok(digest != lock_table_digest(node_table(nodes_at(nodes, A)->node)),
           "the digest covers a heartbeat age");
    const uint32_t before_ms = silence(nodes, B);
    nodes_make_snapshot(nodes, B);
    nodes_crash(nodes, B, true);
    nodes_start(nodes, B);
    tap_ok(before_ms && silence(nodes, B) == before_ms, "a snapshot has the heartbeat age");
    nodes_close(nodes);
}

static void test_return(bool disks_are_full)
{
    struct nodes *nodes = begin(3, LONG_TTL_MS);
    uint64_t left_ms = 0;
    nodes_run(nodes, 15000);
    const uint64_t room = nodes_at(nodes, B)->log_room;
    if (disks_are_full)
        nodes_at(nodes, B)->log_room = nodes_at(nodes, C)->log_room = 0;
    rows_hold_disks(nodes);
    nodes_run(nodes, SLACK_MS);
    nodes_heal(nodes, N);
    rows_renew(nodes, N, A);
    nodes_run(nodes, 2000);
    tap_ok(!nodes_lease(nodes, &held, &left_ms) && left_ms < 15000,
           "no renewal is confirmed while %s disks keep a heartbeat age in force",
           disks_are_full ? "full" : "slow");
    nodes_at(nodes, B)->log_room = nodes_at(nodes, C)->log_room = room;
    rows_let_disks_go(nodes);
    nodes_run(nodes, 2000);
    tap_ok(!nodes_lease(nodes, &held, &left_ms) && left_ms > 15000,
           "the lease is renewed when the heartbeat age is reset");
    nodes_cut(nodes, N);
    move_lead(nodes);
    tap_ok(!nodes_run_until(nodes, has_expired, NULL, LONG_TTL_MS),
           "the next leader counts the whole TTL of a machine that had returned");
    nodes_close(nodes);
}

static void test_return_to_next_leader(void)
{
    struct nodes *nodes = begin(3, LONG_TTL_MS);
    nodes_run(nodes, 15000);
    move_lead(nodes);
    nodes_run(nodes, 1000);
    nodes_heal(nodes, N);
    nodes_run(nodes, 1000);
    rows_renew(nodes, N, B);
    nodes_cut(nodes, N);
    tap_ok(!nodes_run_until(nodes, has_expired, NULL, LONG_TTL_MS - SLACK_MS),
           "a renewal resets the heartbeat age that a leader has inherited");
    nodes_close(nodes);
}

/* The majority is lost just before the claim would expire. */
static void test_outage(uint32_t voters, bool leader_freezes, uint32_t ttl_ms, uint32_t outage_ms)
{
    struct nodes *nodes = begin(voters, ttl_ms);
    nodes_run(nodes, ttl_ms - SLACK_MS);
    for (uint32_t at = leader_freezes ? A : B; at <= voters; at++)
        nodes_stop(nodes, at);
    nodes_run(nodes, outage_ms);
    for (uint32_t at = leader_freezes ? A : B; at <= voters; at++)
        nodes_continue(nodes, at);
    nodes_elect(nodes, 0);
    tap_ok(!nodes_run_until(nodes, has_expired, NULL, LIMIT_RENEWAL_GRACE_MS - SLACK_MS),
           "a claim has a grace period after %u ms in which the leader of %u was %s", outage_ms,
           voters, leader_freezes ? "frozen" : "cut off");
    tap_ok(nodes_run_until(nodes, has_expired, NULL, 2000),
           "the claim expires after the grace period");
    nodes_close(nodes);
}

static void test_frozen_only_voter(uint32_t learners)
{
    struct nodes *nodes = nodes_open(1, learners, NODES_TTL_MS);
    struct nodes_file lockfile;
    uint64_t token;
    nodes_lead(nodes, A);
    nodes_set(nodes, A, ".lockfs", "settings", "fence on");
    nodes_mkdir(nodes, A, "l");
    nodes_mkdir(nodes, A, "d");
    nodes_set(nodes, A, "d", ".release", "never");
    nodes_claim(nodes, A, "d", "j.lock", HOLDER, &lockfile);
    nodes_claim(nodes, A, "l", "f", HOLDER, &held);
    nodes_stop(nodes, A);
    nodes_run(nodes, 40000);
    nodes_continue(nodes, A);
    nodes_run(nodes, NODES_TTL_MS);
    tap_ok(!nodes_token(nodes, &held, &token) &&
               lock_table_held_by(node_table(nodes_at(nodes, A)->node), A).lockfiles,
           "the only voter keeps its claim and its lockfile after a stall, with %u learners",
           learners);
    nodes_close(nodes);
}

/* Claims that have expired but can still be resumed */

/* N has a shared claim on an ordinary file, and is cut off. */
static struct nodes *begin_file(const char *setting, enum claim_kind kind)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    tap_equal(nodes_set(nodes, A, ".lockfs", "settings", setting), 0, "root sets %s", setting);
    nodes_set(nodes, A, "l", ".release", "never");
    nodes_run(nodes, SLACK_MS);
    nodes_open_file(nodes, N, "l", "f", HOLDER, &held);
    nodes_wait(nodes, N,
               kind == CLAIM_FLOCK
                   ? nodes_ask_flock(nodes, &held, NODE_FLOCK_SHARED, false, HOLDER)
                   : nodes_ask_fcntl(nodes, &held, NODE_FLOCK_SHARED, false, HOLDER, HOLDER),
               NODES_TIMEOUT_MS);
    rows_renew(nodes, N, A);
    nodes_cut(nodes, N);
    return nodes;
}

static void check_ends(struct nodes *nodes, uint32_t after_ms, const char *which)
{
    tap_ok(!nodes_run_until(nodes, has_expired, NULL, after_ms - SLACK_MS) &&
               nodes_run_until(nodes, has_expired, NULL, SLACK_MS),
           "a claim %s ends after %u ms", which, after_ms);
    nodes_close(nodes);
}

static void test_ends(void)
{
    struct nodes_file file;
    check_ends(begin_file("fence off", CLAIM_FLOCK), NODES_TTL_MS, "without fencing");
    check_ends(begin_file("fence on", CLAIM_FLOCK), DEFAULT_AWAY_MS, "that nobody wants");

    struct nodes *nodes = begin_file("fence on", CLAIM_FLOCK);
    nodes_set(nodes, A, ".lockfs", "settings", "away 30s");
    check_ends(nodes, 30000, "that nobody wants, with `away 30s`,");

    nodes = begin_file("fence on", CLAIM_FLOCK);
    rows_ask_claim(nodes, B, "f", CLAIM_FLOCK, true, OTHER, &file);
    check_ends(nodes, NODES_TTL_MS, "with a waiter");

    nodes = begin_file("fence on", CLAIM_FLOCK);
    nodes_set(nodes, A, "l", ".delay", "3");
    check_ends(nodes, NODES_TTL_MS, "with a delay");

    nodes = begin_file("fence on", CLAIM_FLOCK);
    nodes_open_file(nodes, B, "l", "f", OTHER, &file);
    nodes_ask_force(nodes, &file, 0);
    check_ends(nodes, NODES_TTL_MS, "that is revoked");

    nodes = begin_file("fence on", CLAIM_FLOCK);
    nodes_crash(nodes, N, true);
    nodes_heal(nodes, N);
    nodes_start(nodes, N);
    check_ends(nodes, NODES_TTL_MS, "of a rebooted machine");
}

static void test_first_try(uint32_t at, enum claim_kind kind, bool waits)
{
    struct nodes *nodes = begin_file("fence on", kind);
    struct nodes_file file;
    nodes_run(nodes, NODES_TTL_MS - 1000);
    uint32_t slot = rows_ask_claim(nodes, at, "f", kind, false, OTHER, &file);
    tap_equal(nodes_wait(nodes, at, slot, SLACK_MS), -EWOULDBLOCK, "a try before the TTL fails");
    nodes_run(nodes, 1000 + SLACK_MS);
    tap_ok(!nodes_flock(nodes, &file, NODE_FLOCK_SHARED, false, OTHER) && claims(nodes),
           "a compatible request leaves an expired claim");
    nodes_release(nodes, &file);
    nodes_run(nodes, SLACK_MS);
    slot = rows_ask_claim(nodes, at, "f", kind, waits, OTHER, &file);
    tap_equal(nodes_wait(nodes, at, slot, 50), 0,
              "the first %s of kind %d on node %u gets an expired lock", waits ? "wait" : "try",
              (int)kind, at);
    nodes_close(nodes);
}

static int64_t test_lock(struct nodes *nodes, const struct nodes_file *file)
{
    const struct node_request getlk = {
        .op = NODE_OP_GETLK,
        .inode = file->inode,
        .handle = file->handle,
        .fcntl = {.how = NODE_FLOCK_EXCLUSIVE, .owner = OTHER, .end = UINT64_MAX}};
    const uint32_t slot = nodes_ask(nodes, file->at, getlk, OTHER);
    const int error = nodes_wait(nodes, file->at, slot, SLACK_MS);
    return error ? error : (int64_t)nodes_reply(nodes, file->at, slot)->number;
}

static void test_getlk(void)
{
    struct nodes *nodes = begin_file("fence on", CLAIM_FCNTL);
    struct nodes_file file;
    nodes_open_file(nodes, B, "l", "f", OTHER, &file);
    nodes_run(nodes, NODES_TTL_MS - 1000);
    tap_equal(test_lock(nodes, &file), NODE_FLOCK_SHARED, "F_GETLK reports the claim of a suspect");
    nodes_run(nodes, 10000);
    move_lead(nodes);
    nodes_run(nodes, SLACK_MS);
    tap_equal(claims(nodes), 1, "an expired claim outlasts its leader");
    tap_equal(test_lock(nodes, &file), NODE_FLOCK_UNLOCK,
              "the first F_GETLK ends an expired claim");
    nodes_close(nodes);
}

static bool shows(struct nodes *nodes, const char *directory, const char *name, const char *words)
{
    static char text[NODE_METRICS_BYTES + 1];
    if (strcmp(name, "metrics") == 0) { /* too long for one read */
        text[node_write_metrics(nodes_at(nodes, B)->node, text)] = '\0';
        return strstr(text, words);
    }
    return !nodes_read(nodes, B, directory, name, OTHER, 0, text, sizeof text) &&
           strstr(text, words);
}

static bool is_marked(struct nodes *nodes)
{
    return shows(nodes, "l", "holders", " expired\n") &&
           shows(nodes, ".lockfs", "locks", " expired\n") &&
           shows(nodes, ".lockfs", "jobs", "\"end\":\"expired\"") &&
           shows(nodes, ".lockfs", "metrics", "lockfs_job_running{path=\"/l/f\"} 0");
}

static bool is_running(struct nodes *nodes)
{
    return claims(nodes) && !shows(nodes, "l", "holders", " expired") &&
           shows(nodes, ".lockfs", "jobs", "\"end\":\"running\"") &&
           shows(nodes, ".lockfs", "metrics", "lockfs_job_running{path=\"/l/f\"} 1");
}

/* N runs a job under a claim on an ordinary file, and is cut off. The job is paused in time. */
static struct nodes *begin_paused_job(void)
{
    const struct lockfs_run run = {5, 0, 10, 1, 0, "10s", "UTC"};
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    nodes_set(nodes, A, ".lockfs", "settings", "fence on");
    nodes_set(nodes, A, "l", ".release", "never");
    nodes_run(nodes, SLACK_MS);
    rows_hold(nodes, N, "f", CLAIM_FLOCK, HOLDER, &held);
    const struct node_request request = {.op = NODE_OP_IOC_BEGIN_RUN,
                                         .inode = held.inode,
                                         .handle = held.handle,
                                         .structure = {(const char *)&run, sizeof run}};
    nodes_wait(nodes, N, nodes_ask(nodes, N, request, HOLDER), NODES_TIMEOUT_MS);
    rows_renew(nodes, N, A);
    nodes_cut(nodes, N);
    nodes_run(nodes, NODES_TTL_MS - SLACK_MS);
    nodes_report(nodes, N, HOLDER, FENCE_PAUSED, true);
    return nodes;
}

static void test_resumable(void)
{
    struct nodes *nodes = begin_paused_job();
    uint64_t token;
    tap_ok(is_running(nodes), "nothing is marked as expired before the TTL");
    tap_ok(shows(nodes, "l", "holders", " down"), "the claim's node is marked as down by then");
    nodes_run(nodes, 2 * (uint64_t)SLACK_MS);
    tap_ok(is_marked(nodes), "the claim and its run are marked as expired after the TTL");
    nodes_run(nodes, DEFAULT_AWAY_MS / 2);
    move_lead(nodes);
    nodes_run(nodes, DEFAULT_AWAY_MS / 4);
    tap_ok(is_marked(nodes), "the marks outlast the leader");
    tap_ok(shows(nodes, "l", "token", " f\n"), "`token` does not call a resumable claim free");
    nodes_heal(nodes, N);
    nodes_run(nodes, 3000);
    tap_ok(nodes_verdict(nodes, N, HOLDER) == FENCE_RUN && !nodes_token(nodes, &held, &token),
           "the holder resumes before its node is away, although others have read its state");
    tap_ok(is_running(nodes), "the marks go when the node is back");
    tap_ok(!shows(nodes, "l", "holders", " down"), "a node that is back is not marked as down");
    nodes_close(nodes);
}

static void test_ended_for_good(bool is_asked_for)
{
    struct nodes *nodes = begin_paused_job();
    struct nodes_file file;
    nodes_run(nodes, DEFAULT_AWAY_MS / 2);
    if (is_asked_for) {
        nodes_open_file(nodes, B, "l", "f", OTHER, &file);
        tap_equal(test_lock(nodes, &file), NODE_FLOCK_UNLOCK, "F_GETLK finds an expired lock free");
    } else {
        move_lead(nodes);
        nodes_run(nodes, DEFAULT_AWAY_MS * 5 / 8);
    }
    const char *when = is_asked_for ? "after F_GETLK" : "at `away`, despite a new leader";
    tap_ok(!claims(nodes) && shows(nodes, ".lockfs", "jobs", "\"end\":\"node_lost\""),
           "the claim and its run have ended %s", when);
    nodes_heal(nodes, N);
    nodes_run(nodes, 3000);
    tap_equal(nodes_verdict(nodes, N, HOLDER), FENCE_KILL, "the holder does not resume %s", when);
    nodes_close(nodes);
}

static void test_crowded(void)
{
    struct nodes *nodes = begin_file("fence on", CLAIM_FLOCK);
    struct nodes_file file;
    rows_hold(nodes, A, "f", CLAIM_FCNTL, OTHER, &file);
    for (uint32_t i = 1; i <= LIMIT_RESUMABLE_WAITERS; i++)
        rows_ask_claim(nodes, A, "f", CLAIM_FCNTL, true, OTHER + i, &file);
    tap_ok(!nodes_run_until(nodes, has_expired, NULL, NODES_TTL_MS + 2000),
           "an expired claim stays beside waiters that it does not block");
    rows_ask_claim(nodes, A, "f", CLAIM_FCNTL, true, 1000, &file);
    tap_ok(nodes_run_until(nodes, has_expired, NULL, 2000),
           "an expired claim ends when its file has too many waiters");
    nodes_close(nodes);
}

int main(void)
{
    test_changing_leaders(20000, false, 34000);
    test_changing_leaders(1200, false, 55000);
    test_changing_leaders(4000, true, 60000);
    test_healthy();
    test_snapshot();
    test_return(false);
    test_return(true);
    test_return_to_next_leader();
    test_outage(3, false, SHORT_TTL_MS, 12000);
    test_outage(3, true, NODES_TTL_MS, 40000);
    test_outage(1, true, NODES_TTL_MS, 12000);
    test_outage(1, true, SHORT_TTL_MS, 1500);
    test_frozen_only_voter(0);
    test_frozen_only_voter(1);
    test_ends();
    test_first_try(A, CLAIM_FLOCK, false);
    test_first_try(B, CLAIM_FLOCK, false);
    test_first_try(B, CLAIM_FCNTL, false);
    test_first_try(B, CLAIM_FLOCK, true);
    test_getlk();
    test_resumable();
    test_ended_for_good(true);
    test_ended_for_good(false);
    test_crowded();
    return tap_done();
}

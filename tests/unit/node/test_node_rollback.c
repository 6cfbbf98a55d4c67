/*
 * Tests a voter whose disk was rolled back, both when a peer has recorded its later log position
 * and when none has (rule C33).
 */
#include <errno.h>
#include <string.h>

#include "tests/lib/node_cluster.h"
#include "tests/lib/tap.h"

enum { LEARNER = 4, OLD_DISK = 5, PID = 100, GRANTS = 20 };
enum { LISTED_TERMS = 32, MANY_TERMS = 40 }; /* as many as a snapshot lists, and more */

#define DECADES_MS INT64_C(1500000000000)

static struct nodes *nodes;

/* Returns the token of a claim that is released at once, or 0. */
static uint64_t next_token(uint32_t at)
{
    struct nodes_file file;
    uint64_t token = 0;
    if (nodes_claim(nodes, at, "job", "claim", PID, &file) != 0)
        return 0;
    nodes_token(nodes, &file, &token);
    nodes_release(nodes, &file);
    nodes_run(nodes, 10);
    return token;
}

static void begin(uint32_t voters)
{
    nodes = nodes_open(voters, 0, NODES_TTL_MS);
    nodes_lead(nodes, 1);
    nodes_mkdir(nodes, 1, "job");
    nodes_run(nodes, 200);
}

static uint64_t grant_some(uint32_t at)
{
    uint64_t token = 0;
    for (int i = 0; i < GRANTS; i++)
        token = next_token(at);
    nodes_run(nodes, 200);
    return token;
}

static void boot(uint32_t at)
{
    nodes_crash(nodes, at, true);
    nodes_start(nodes, at);
}

static void roll_back(uint32_t at)
{
    nodes_crash(nodes, at, true);
    nodes_roll_back(nodes, at, OLD_DISK);
    nodes_start(nodes, at);
}

static struct log_position progress_of(uint32_t at)
{
    return node_get_progress(nodes_at(nodes, at)->node);
}

static bool has_forgotten(uint32_t at, struct log_position entry)
{
    return node_has_forgotten(nodes_at(nodes, at)->node, entry);
}

/* Node 3 misses grants of 1 and 2. Then 1 is cut off in its place, and 2 is rolled back. Returns
 * the last token. */
static uint64_t lose_grants(void)
{
    nodes_cut(nodes, 3);
    const uint64_t token = grant_some(1);
    nodes_cut(nodes, 1);
    roll_back(2);
    nodes_heal(nodes, 3);
    return token;
}

static void test_recorded_position(void)
{
    begin(3);
    const struct log_position kept = progress_of(2);
    nodes_clone(nodes, 2, OLD_DISK);
    grant_some(1);
    const struct log_position seen = progress_of(2);
    boot(2);
    tap_ok(!has_forgotten(2, seen), "a voter forgets nothing in a reboot");
    tap_ok(!has_forgotten(2, (struct log_position){seen.index + 9, 0}),
           "a position without a term proves nothing");
    nodes_cut(nodes, 2);
    roll_back(2);
    tap_ok(has_forgotten(2, seen) && !has_forgotten(2, kept),
           "a reverted voter has forgotten only the later entries");
    nodes_at(nodes, 2)->high_water = seen;
    boot(2);
    tap_ok(!has_forgotten(2, seen), "an entry in a lost tail does not count as forgotten");
    tap_ok(has_forgotten(2, (struct log_position){seen.index + 1, seen.term}),
           "an entry beyond a lost tail counts as forgotten");
    nodes_close(nodes);
}

static uint64_t term_of(uint32_t at)
{
    return raft_get_term(nodes_raft(nodes, at));
}

static void set_clocks_ahead(const int64_t ahead_ms[3])
{
    for (uint32_t at = 1; at <= 3; at++)
        nodes_at(nodes, at)->wall_ahead_ms = ahead_ms[at - 1];
}

/* The lost part of the log has an election of its own. If the next leader used that term again,
 * node 1 would keep the lost entries, and its table would differ from the others' for good. */
static void test_no_recorded_position(void)
{
    struct nodes_file held;
    struct nodes_file second;
    begin(3);
    nodes_clone(nodes, 2, OLD_DISK);
    nodes_cut(nodes, 3);
    nodes_crash(nodes, 1, false);
    nodes_start(nodes, 1);
    nodes_run(nodes, 5000);
    const uint64_t lost_term = term_of(1);
    lose_grants();
    tap_ok(nodes_elect(nodes, 1), "without a recorded log position a leader is elected");
    tap_ok(term_of(nodes_leader(nodes)) > lost_term, "the lost term is not used again");
    grant_some(3);
    grant_some(3);
    nodes_claim(nodes, 3, "job", "held", PID, &held);

    nodes_heal(nodes, 1);
    nodes_run(nodes, 3000);
    const char *failed = nodes_at(nodes, 1)->failed;
    tap_ok(failed && strstr(failed, "rolled back"),
           "the node that has applied the lost entries fails");
    nodes_crash(nodes, 1, false);
    nodes_start(nodes, 1);
    nodes_run(nodes, 3000);
    tap_equal(nodes_claim(nodes, 1, "job", "second", PID + 1, &second), -EEXIST,
              "after its restart, that node refuses the lock that is held");
    nodes_close(nodes);
}

/* Nodes 2 and 3 elect a leader that lacks the entries since node 2 was cloned. */
static void elect_without_entries(void)
{
    nodes_cut(nodes, 1);
    roll_back(2);
    nodes_heal(nodes, 3);
    nodes_elect(nodes, 1);
}

static void change_leader(int times)
{
    for (int i = 0; i < times; i++) {
        nodes_transfer(nodes, nodes_leader(nodes) == 2 ? 3 : 2);
        nodes_run(nodes, 50);
    }
}

static void send_snapshot(void)
{
    grant_some(3);
    nodes_make_snapshot(nodes, nodes_leader(nodes));
    nodes_heal(nodes, 1);
    nodes_run(nodes, 3000);
}

static void expect_stop(const char *what)
{
    const char *failed = nodes_at(nodes, 1)->failed;
    tap_ok(failed && strstr(failed, "have lost entries"), "a snapshot that lacks %s stops the node",
           what);
    nodes_crash(nodes, 1, false);
    nodes_start(nodes, 1);
    nodes_run(nodes, 3000);
    tap_ok(next_token(1), "the node serves after its restart (%s)", what);
    nodes_close(nodes);
}

enum lost_entries { LOST_GRANT, LOST_RELEASE, LOST_BREAK, LOST_HANDOFF };

/* Node 1 applies entries that the voters then lose. It catches up through a snapshot, whose list of
 * terms does not reach back to them. */
static void test_snapshot_after_loss(enum lost_entries lost, const char *what)
{
    struct nodes_file held;
    struct nodes_file other;
    uint64_t token = 0;
    begin(3);
    nodes_mkdir(nodes, 1, "other");
    nodes_open_file(nodes, 1, "other", "file", PID, &held);
    nodes_open_file(nodes, 2, "other", "file", PID, &other);
    if (lost == LOST_HANDOFF)
        nodes_flock(nodes, &other, NODE_FLOCK_EXCLUSIVE, false, PID);
    if (lost != LOST_GRANT)
        nodes_ask_flock(nodes, &held, NODE_FLOCK_EXCLUSIVE, true, PID);
    nodes_run(nodes, 200);
    nodes_clone(nodes, 2, OLD_DISK);
    nodes_cut(nodes, 3);

    if (lost == LOST_GRANT)
        nodes_flock(nodes, &held, NODE_FLOCK_EXCLUSIVE, false, PID);
    if (lost == LOST_HANDOFF)
        nodes_flock(nodes, &other, NODE_FLOCK_UNLOCK, false, PID);
    nodes_run(nodes, 1000);
    tap_equal(nodes_token(nodes, &held, &token), 0, "the node holds the lock (%s)", what);
    if (lost == LOST_BREAK || lost == LOST_HANDOFF)
        nodes_wait(nodes, 2, nodes_ask_force(nodes, &other, token), 2 * NODES_TTL_MS);
    if (lost != LOST_GRANT)
        nodes_release(nodes, &held);
    nodes_run(nodes, 200);

    elect_without_entries();
    change_leader(MANY_TERMS);
    send_snapshot();
    expect_stop(what);
}

static bool holds(const struct nodes_file *file)
{
    uint64_t token;
    return !nodes_at(nodes, file->at)->failed && nodes_token(nodes, file, &token) == 0;
}

/* The lost entry is a release by node 2, which has granted the lock to a waiter of node 1. In the
 * snapshot, the token of that grant belongs to a claim on another lock. */
static void test_reused_token(void)
{
    struct nodes_file files[3];
    begin(3);
    nodes_mkdir(nodes, 1, "other");
    nodes_mkdir(nodes, 1, "unrelated");
    for (uint32_t at = 1; at <= 2; at++)
        nodes_open_file(nodes, at, "other", "file", PID, &files[at]);
    nodes_flock(nodes, &files[2], NODE_FLOCK_EXCLUSIVE, false, PID);
    nodes_ask_flock(nodes, &files[1], NODE_FLOCK_EXCLUSIVE, true, PID);
    nodes_run(nodes, 200);
    nodes_clone(nodes, 2, OLD_DISK);
    nodes_cut(nodes, 3);
    nodes_flock(nodes, &files[2], NODE_FLOCK_UNLOCK, false, PID);
    nodes_run(nodes, 1000);
    tap_ok(holds(&files[1]), "the waiter gets the lock");

    elect_without_entries();
    nodes_claim(nodes, 3, "unrelated", "claim", PID, &files[0]);
    send_snapshot();
    tap_ok(holds(&files[0]) && !holds(&files[1]),
           "only the new owner of a reused token holds a lock");
    expect_stop("a grant to a waiter");
}

/* The lost entry is a mkdir by node 2. Node 1 has a file open in that lock, whose id belongs to
 * another lock in the snapshot. */
static void test_reused_lock_id(bool restarts_live)
{
    struct nodes_file stale;
    struct nodes_file held;
    begin(3);
    nodes_crash(nodes, 1, false);
    nodes_at(nodes, 1)->is_checkpointed = true;
    nodes_start(nodes, 1);
    nodes_lead(nodes, 1);
    nodes_run(nodes, 200);
    nodes_clone(nodes, 2, OLD_DISK);
    nodes_cut(nodes, 3);
    nodes_mkdir(nodes, 2, "other");
    nodes_open_file(nodes, 1, "other", "file", PID, &stale);

    elect_without_entries();
    nodes_mkdir(nodes, 3, "unrelated");
    nodes_mkdir(nodes, 3, "other");
    nodes_open_file(nodes, 3, "other", "file", PID, &held);
    nodes_flock(nodes, &held, NODE_FLOCK_EXCLUSIVE, false, PID);
    struct nodes_server *server = nodes_at(nodes, 1);
    server->holds_snapshots = restarts_live;
    send_snapshot();
    if (restarts_live) {
        /* The worker dies after it has stored the snapshot, but before it has installed it. */
        server->snapshot = server->received;
        server->received = (struct nodes_snapshot){0};
        nodes_take_over(nodes, 1, 0);
        nodes_run(nodes, 1000);
    }
    if (!server->failed)
        nodes_flock(nodes, &stale, NODE_FLOCK_EXCLUSIVE, false, PID);
    tap_ok(holds(&held) && !holds(&stale), "a reused lock id admits no second holder%s",
           restarts_live ? " after a live restart" : "");
    expect_stop(restarts_live ? "a mkdir before a live restart" : "a mkdir");
}

/* A learner applies a mkdir that the voters then lose, and its worker dies before it has written
 * that entry. The next worker gets other entries from the leader, without a snapshot. */
static void test_live_restart_without_entry(void)
{
    struct nodes_file stale;
    struct nodes_file held;
    nodes = nodes_open(3, 1, NODES_TTL_MS);
    struct nodes_server *learner = nodes_at(nodes, LEARNER);
    nodes_crash(nodes, LEARNER, false);
    learner->is_checkpointed = true;
    nodes_start(nodes, LEARNER);
    nodes_lead(nodes, 1);
    nodes_run(nodes, 1000);
    nodes_clone(nodes, 2, OLD_DISK);
    nodes_cut(nodes, 3);
    learner->holds_writes = learner->dies_before_writing = true;
    nodes_mkdir(nodes, 2, "other");
    tap_equal(nodes_open_file(nodes, LEARNER, "other", "file", PID, &stale), 0,
              "a learner opens a file in a lock that is not on its disk yet");
    nodes_cut(nodes, LEARNER);

    elect_without_entries();
    nodes_mkdir(nodes, 3, "unrelated");
    nodes_mkdir(nodes, 3, "other");
    nodes_open_file(nodes, 3, "other", "file", PID, &held);
    nodes_flock(nodes, &held, NODE_FLOCK_EXCLUSIVE, false, PID);
    learner->cut = learner->holds_writes = false;
    nodes_take_over(nodes, LEARNER, 0);
    if (!learner->failed)
        nodes_flock(nodes, &stale, NODE_FLOCK_EXCLUSIVE, false, PID);
    tap_ok(holds(&held) && !holds(&stale),
           "a reused lock id admits no second holder after a live restart from the leader's log");
    tap_ok(learner->failed && strstr(learner->failed, "have lost entries"),
           "a worker stops if the leader's log lacks what the previous worker has applied");
    nodes_close(nodes);
}

/* Node 1 applies a command of node 2 that the voters then lose. Only the terms can show that. */
static void lose_mkdir(void)
{
    begin(3);
    nodes_clone(nodes, 2, OLD_DISK);
    nodes_cut(nodes, 3);
    nodes_mkdir(nodes, 2, "other");
    elect_without_entries();
}

static void test_oldest_listed_term(void)
{
    lose_mkdir();
    change_leader(LISTED_TERMS - 1);
    send_snapshot();
    expect_stop("an entry at the start of its oldest term");
}

/* The leader has restarted, so it knows the earlier terms only from its own snapshot. */
static void test_terms_survive_restart(void)
{
    lose_mkdir();
    grant_some(3);
    for (uint32_t at = 2; at <= 3; at++) {
        nodes_make_snapshot(nodes, at);
        boot(at);
    }
    nodes_elect(nodes, 1);
    send_snapshot();
    expect_stop("an entry from before the leader's restart");
}

static void test_snapshot_without_loss(int terms)
{
    begin(3);
    nodes_cut(nodes, 1);
    nodes_elect(nodes, 1);
    change_leader(terms - 1);
    send_snapshot();
    tap_ok(nodes_at(nodes, 1)->snapshot.index && next_token(1),
           "a node that has only missed %d terms continues from a snapshot", terms);
    nodes_close(nodes);
}

/* Both followers reboot while the leader has a request in flight. */
static void test_reboots(const int64_t ahead_ms[3], const char *clocks)
{
    struct nodes_file held;
    struct nodes_file other;
    uint64_t before = 0;
    uint64_t after = 0;
    uint64_t next = 0;
    begin(3);
    set_clocks_ahead(ahead_ms);
    nodes_mkdir(nodes, 1, "other");
    nodes_claim(nodes, 1, "job", "held", PID, &held);
    nodes_token(nodes, &held, &before);
    nodes_open_file(nodes, 1, "other", "file", PID + 1, &other);
    nodes_end_read_leases(nodes);
    nodes_cut(nodes, 1);
    const uint32_t slot = nodes_ask_flock(nodes, &other, NODE_FLOCK_EXCLUSIVE, true, PID + 1);
    for (uint32_t at = 2; at <= 3; at++)
        nodes_crash(nodes, at, true);
    nodes_run(nodes, 1200);
    nodes_heal(nodes, 1);
    nodes_start(nodes, 2);
    tap_equal(nodes_wait(nodes, 1, slot, 5000), 0, "the request is granted (%s)", clocks);
    nodes_run(nodes, 2 * NODES_TTL_MS);
    tap_ok(nodes_token(nodes, &held, &after) == 0 && after == before,
           "the reboots cost the node none of its locks (%s)", clocks);
    tap_ok(nodes_token(nodes, &other, &next) == 0 && next == before + 1,
           "the reboots skip no token (%s)", clocks);
    nodes_close(nodes);
}

static void test_dead_voter_and_boot(void)
{
    struct nodes_file file;
    uint64_t held = 0;
    begin(3);
    nodes_claim(nodes, 3, "job", "claim", PID, &file);
    nodes_crash(nodes, 1, true);
    boot(2);
    tap_ok(nodes_elect(nodes, 1), "one dead voter and the boot of another do not stop the cluster");
    nodes_run(nodes, 2 * NODES_TTL_MS);
    tap_ok(nodes_token(nodes, &file, &held) == 0, "a claim of the third one stays");
    nodes_close(nodes);
}

static void test_clock_once_ahead(void)
{
    begin(1);
    const uint64_t first = next_token(1);
    nodes_at(nodes, 1)->wall_ahead_ms = DECADES_MS;
    boot(1);
    nodes_run(nodes, 2000);
    const uint64_t term = term_of(1);
    nodes_at(nodes, 1)->wall_ahead_ms = 0;
    boot(1);
    nodes_run(nodes, 2000);
    tap_ok(term_of(1) == term + 1 && next_token(1) == first + 1,
           "after a clock that was ahead, terms and tokens go on by one");
    nodes_close(nodes);
}

static void test_sole_voter(void)
{
    begin(1);
    const struct log_position kept = progress_of(1);
    nodes_clone(nodes, 1, OLD_DISK);
    grant_some(1);
    const struct log_position seen = progress_of(1);
    roll_back(1);
    nodes_run(nodes, 2000);
    tap_ok(progress_of(1).term > seen.term && has_forgotten(1, seen),
           "a later term does not hide the rollback of a sole voter");
    nodes_at(nodes, 1)->high_water = progress_of(1);
    boot(1);
    nodes_run(nodes, 2000);
    tap_ok(has_forgotten(1, seen),
           "a later high-water mark does not hide a rollback at the second start");
    grant_some(1);
    tap_ok(progress_of(1).index > seen.index && has_forgotten(1, seen),
           "another entry at the same index does not hide a rollback");
    nodes_make_snapshot(nodes, 1);
    boot(1);
    tap_ok(!raft_get_term_at(nodes_raft(nodes, 1), seen.index) && has_forgotten(1, seen),
           "a snapshot does not hide a rollback");
    tap_ok(!has_forgotten(1, kept), "an entry in a snapshot does not count as forgotten");
    nodes_close(nodes);
}

static void test_reverted_nonvoter(bool never_votes)
{
    nodes = nodes_open(3, 1, NODES_TTL_MS);
    nodes_lead(nodes, 1);
    nodes_mkdir(nodes, 1, "job");
    nodes_run(nodes, 1000);
    nodes_clone(nodes, LEARNER, OLD_DISK);
    const uint64_t last = grant_some(LEARNER);
    nodes_run(nodes, 1000);
    nodes_at(nodes, LEARNER)->never_votes = never_votes;
    roll_back(LEARNER);
    nodes_run(nodes, 2 * NODES_TTL_MS);
    const char *failed = nodes_at(nodes, LEARNER)->failed;
    if (never_votes)
        tap_ok(!failed && next_token(LEARNER) > last,
               "a reverted learner catches up, and its tokens grow");
    else
        tap_ok(failed, "a reverted spare stops");
    nodes_close(nodes);
}

int main(void)
{
    test_recorded_position();
    test_no_recorded_position();
    test_snapshot_after_loss(LOST_GRANT, "a grant");
    test_snapshot_after_loss(LOST_RELEASE, "a release");
    test_snapshot_after_loss(LOST_BREAK, "the end of a broken claim");
    test_snapshot_after_loss(LOST_HANDOFF, "the end of a wait");
    test_reused_token();
    test_reused_lock_id(false);
    test_reused_lock_id(true);
    test_live_restart_without_entry();
    test_oldest_listed_term();
    test_terms_survive_restart();
    test_snapshot_without_loss(2);
    test_snapshot_without_loss(LISTED_TERMS - 1);
    test_snapshot_without_loss(LISTED_TERMS);
    test_snapshot_without_loss(MANY_TERMS);
    test_reboots((int64_t[]){0, 0, 0}, "right clocks");
    test_reboots((int64_t[]){-DECADES_MS, -DECADES_MS, -DECADES_MS}, "all clocks decades behind");
    test_reboots((int64_t[]){DECADES_MS, -DECADES_MS, 0}, "clocks decades apart");
    test_dead_voter_and_boot();
    test_clock_once_ahead();
    test_sole_voter();
    test_reverted_nonvoter(true);
    test_reverted_nonvoter(false);
    return tap_done();
}

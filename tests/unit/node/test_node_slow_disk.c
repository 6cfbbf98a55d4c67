/*
 * Tests that a node whose own disk hangs applies what the others have committed, and so keeps its
 * lease.
 */
#include "interleavings.h"

enum { PID = 100 };

static const char *role_of(uint32_t at)
{
    return at == N ? "learner" : "follower";
}

static bool is_ahead_of_disk(const struct nodes *nodes, uint32_t at)
{
    return nodes_applied(nodes, at) > raft_get_durable(nodes_raft(nodes, at));
}

/* The leader takes and releases another lock `count` times, each time in new messages. */
static void work_elsewhere(struct nodes *nodes, uint32_t count, uint64_t pause_ms)
{
    struct nodes_file file;
    if (nodes_open_file(nodes, A, "other", "f", PID, &file) != 0)
        tap_ok(false, "the leader opens a file of another lock");
    for (uint32_t i = 0; i < count; i++) {
        if (nodes_flock(nodes, &file, i % 2 ? NODE_FLOCK_UNLOCK : NODE_FLOCK_EXCLUSIVE, false, PID))
            tap_ok(false, "the leader works while another node's disk hangs");
        nodes_run(nodes, pause_ms);
    }
    nodes_release(nodes, &file);
    nodes_run(nodes, NODES_ELECTION_MS);
}

/* The node `at` holds a lock, and then its disk hangs. */
static struct nodes *begin(uint32_t at, struct nodes_file *ret_file)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    rows_checkpoint(nodes, at);
    nodes_mkdir(nodes, A, "other");
    rows_claim(nodes, at, "holder", PID, ret_file);
    nodes_end_read_leases(nodes);
    nodes_at(nodes, at)->holds_writes = true;
    return nodes;
}

static void test_lease_goes_on(uint32_t at)
{
    struct nodes_file file;
    struct nodes *nodes = begin(at, &file);
    const uint64_t durable = raft_get_durable(nodes_raft(nodes, at));

    work_elsewhere(nodes, 4 * RAFT_INFLIGHT_MAX, NODES_TTL_MS / 20);
    tap_equal(rows_token(nodes, &file), 0, "a %s keeps its lock while its disk hangs", role_of(at));
    tap_equal(node_get_progress(nodes_at(nodes, at)->node).index, durable,
              "a %s reports only what is on its disk", role_of(at));
    tap_equal(nodes_mkdir(nodes, at, "new"), 0, "a %s serves its callers while its disk hangs",
              role_of(at));
    nodes_close(nodes);
}

static void test_no_wait_for_heartbeats(uint32_t at)
{
    struct nodes_file file, other;
    struct nodes *nodes = begin(at, &file);
    int error = nodes_open_file(nodes, at, "other", "g", PID, &other);

    work_elsewhere(nodes, 2, NODES_ELECTION_MS);
    const uint64_t before_ms = nodes_at(nodes, at)->now_ms;
    for (uint32_t i = 0; i < 10 && !error; i++)
        error = nodes_flock(nodes, &other, i % 2 ? NODE_FLOCK_UNLOCK : NODE_FLOCK_EXCLUSIVE, false,
                            PID);
    tap_ok(!error && nodes_at(nodes, at)->now_ms - before_ms < NODES_ELECTION_MS / 10,
           "callers on a %s wait neither for its disk nor for heartbeats", role_of(at));
    nodes_close(nodes);
}

static void test_needed_disk(void)
{
    struct nodes_file file;
    struct nodes *nodes = begin(B, &file);

    nodes_cut(nodes, C);
    tap_ok(nodes_mkdir(nodes, B, "new") != 0 && !is_ahead_of_disk(nodes, B),
           "a follower does not apply an entry that needs its disk for a quorum");
    nodes_close(nodes);
}

static void test_power_failure(uint32_t at)
{
    struct nodes_file file;
    struct nodes *nodes = begin(at, &file);

    tap_ok(nodes_mkdir(nodes, at, "new") == 0 && is_ahead_of_disk(nodes, at),
           "a %s answers a caller before its disk has the entry", role_of(at));
    nodes->watched_count = 0;
    nodes_crash(nodes, at, true);
    nodes_at(nodes, at)->holds_writes = false;
    nodes_start(nodes, at);
    nodes_crash(nodes, A, true);
    nodes_elect(nodes, A);
    nodes_run(nodes, NODES_TTL_MS / 2);
    tap_ok(nodes_lock(nodes, at, "new") != 0,
           "a change that was applied early survives a power failure of the %s and of the leader",
           role_of(at));
    nodes_close(nodes);
}

static void test_live_restart(uint32_t at)
{
    struct nodes_file file;
    struct nodes *nodes = begin(at, &file);

    work_elsewhere(nodes, 4, 10);
    tap_ok(is_ahead_of_disk(nodes, at), "the state of a %s is ahead of its log", role_of(at));
    nodes->watched_count = 0;
    nodes_at(nodes, at)->dies_before_writing = true;
    nodes_take_over(nodes, at, 10);
    work_elsewhere(nodes, 20, NODES_TTL_MS / 10);
    tap_equal(rows_token(nodes, &file), 0, "a %s keeps its lock in a live restart in that state",
              role_of(at));
    nodes_close(nodes);
}

static bool has_claim(const struct nodes *nodes, uint64_t token)
{
    struct claim_view claim;
    return lock_table_find_token(node_table(nodes_at(nodes, A)->node), token, &claim);
}

static bool must_pause(struct nodes *nodes, const void *at)
{
    return nodes_verdict(nodes, *(const uint32_t *)at, PID) >= FENCE_PAUSE;
}

/* The backlog of a node whose disk hangs is full, so the node cannot apply the log. */
static void test_full_backlog(uint32_t at, bool outlasts_away)
{
    enum { AWAY_MS = 6 * NODES_TTL_MS };
    struct command away = {.type = COMMAND_SET_AWAY, .cluster.away_ms = AWAY_MS};
    struct nodes_file file;
    uint64_t token = 0;
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    nodes_event(nodes, A,
                &(struct node_event){.type = NODE_EVENT_MEMBER_COMMAND, .member_command = &away});
    nodes_set(nodes, A, ".lockfs", "settings", "fence on\n");
    nodes_mkdir(nodes, A, "other");
    rows_claim(nodes, at, "holder", PID, &file);
    nodes_token(nodes, &file, &token);
    nodes_end_read_leases(nodes);
    nodes_at(nodes, at)->holds_writes = true;
    nodes->watched_count = 0;
    work_elsewhere(nodes, RAFT_INFLIGHT_ENTRIES_MAX + 2, 0);
    tap_ok(nodes_run_until(nodes, must_pause, &at, NODES_TTL_MS),
           "the holder on a %s is paused when the backlog is full", role_of(at));
    nodes_report(nodes, at, PID, FENCE_PAUSED, true);
    nodes_run(nodes, outlasts_away ? AWAY_MS + 2 * NODES_TTL_MS : AWAY_MS / 2);
    tap_ok(has_claim(nodes, token) != outlasts_away, "the %s %s the time `away`", role_of(at),
           outlasts_away ? "loses its claim after" : "keeps its claim within");
    nodes_at(nodes, at)->holds_writes = false;
    nodes_persist(nodes, at);
    nodes_run(nodes, NODES_TTL_MS);
    tap_equal(nodes_verdict(nodes, at, PID), outlasts_away ? FENCE_KILL : FENCE_RUN,
              "when the disk works again, the holder %s", outlasts_away ? "is killed" : "resumes");
    nodes_close(nodes);
}

int main(void)
{
    for (uint32_t at = B; at <= N; at += N - B) {
        test_lease_goes_on(at);
        test_no_wait_for_heartbeats(at);
        test_power_failure(at);
        test_live_restart(at);
        test_full_backlog(at, false);
        test_full_backlog(at, true);
    }
    test_needed_disk();
    return tap_done();
}

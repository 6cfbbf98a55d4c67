/*
 * Tests how a node records the start and the outcome of a job's run while the cluster does not
 * answer (rule C25).
 */
#include "fs/lockfs.h"
#include "interleavings.h"

enum { CALLER = 7 };

static uint32_t ask(struct nodes *nodes, const struct nodes_file *file, enum node_op op,
                    const void *structure, size_t size)
{
    const struct node_request request = {
        .op = op, .inode = file->inode, .handle = file->handle, .structure = {structure, size}};
    return nodes_ask(nodes, file->at, request, CALLER);
}

static uint32_t ask_begin(struct nodes *nodes, const struct nodes_file *file)
{
    const struct lockfs_run run = {5, 0, 10, 1, 0, "10s", "UTC"};
    return ask(nodes, file, NODE_OP_IOC_BEGIN_RUN, &run, sizeof run);
}

static int begin_run(struct nodes *nodes, const struct nodes_file *file)
{
    return nodes_wait(nodes, file->at, ask_begin(nodes, file), NODES_TIMEOUT_MS);
}

/* The answer must come at once. */
static int succeed(struct nodes *nodes, const struct nodes_file *file)
{
    const uint32_t how = 0;
    return nodes_answer(nodes, file->at, ask(nodes, file, NODE_OP_IOC_END_RUN, &how, sizeof how));
}

static struct nodes *begin(uint32_t at, struct nodes_file *ret_file)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    rows_hold(nodes, at, "x", CLAIM_FLOCK, CALLER, ret_file);
    return nodes;
}

static const char *jobs_at(struct nodes *nodes, uint32_t at)
{
    static char text[1024];
    if (nodes_read(nodes, at, ".lockfs", "jobs", CALLER, 0, text, sizeof text))
        return "failed";
    return text;
}

static bool shows(struct nodes *nodes, const char *words)
{
    return strstr(jobs_at(nodes, A), words) != NULL;
}

static void heal(struct nodes *nodes)
{
    nodes_let_go_all(nodes);
    nodes_reconnect(nodes, N, A);
    nodes_run(nodes, 4 * (uint64_t)NODES_ELECTION_MS);
}

static void test_success_while_cut_off(uint64_t away_ms, const char *when)
{
    struct nodes_file file;
    struct nodes *nodes = begin(N, &file);
    begin_run(nodes, &file);
    nodes_lose(nodes, N, 0, NODES_ALL);
    nodes_lose(nodes, 0, N, NODES_ALL);
    tap_equal(succeed(nodes, &file), 0, "a node that is cut off %s takes the end at once", when);
    nodes_release(nodes, &file);
    nodes_run(nodes, away_ms);
    tap_ok(shows(nodes, away_ms > NODES_TTL_MS ? "\"end\":\"node_lost\"" : "\"end\":\"running\""),
           "the other nodes do not see the success of a node cut off %s", when);
    heal(nodes);
    tap_ok(shows(nodes, "\"done\":1") && shows(nodes, "\"failures\":0"),
           "the success counts after the node was away %s", when);
    nodes_close(nodes);
}

static void test_lease_runs_out(void)
{
    struct nodes_file file;
    struct nodes *nodes = begin(N, &file);
    begin_run(nodes, &file);
    nodes_lose(nodes, N, 0, NODES_ALL);
    nodes_lose(nodes, 0, N, NODES_ALL);
    nodes_run(nodes, 2 * (uint64_t)NODES_TTL_MS);
    tap_equal(succeed(nodes, &file), -ESTALE, "a run whose lease has run out cannot succeed");
    jobs_at(nodes, N); /* this one waits for the leader in vain */
    nodes_run(nodes, NODES_OP_TIMEOUT_MS);
    tap_ok(strncmp(jobs_at(nodes, N), "{\"kind\":\"stale\",\"age_ms\":", 25) == 0 &&
               strstr(jobs_at(nodes, N), "\"end\":\"running\""),
           "without a majority `jobs` shows the local state, marked as stale");
    heal(nodes);
    tap_ok(shows(nodes, "\"end\":\"lock_lost\""), "a machine that returns had only lost its lock");
    nodes_close(nodes);
}

enum way { TIMES_OUT, IS_KILLED, SESSION_ENDS };

static void test_undone(enum way way, const char *what)
{
    struct nodes_file file;
    struct nodes *nodes = begin(N, &file);
    nodes_lose(nodes, 0, N, NODES_ENTRIES);
    const uint32_t slot = ask_begin(nodes, &file);
    nodes_run(nodes, 50);
    tap_ok(shows(nodes, "\"end\":\"running\""), "the beginning that %s is committed", what);
    nodes_lose(nodes, N, 0, way == SESSION_ENDS ? NODES_ALL : NODES_COMMANDS);
    if (way == IS_KILLED)
        nodes_interrupt(nodes, N, slot);
    else
        nodes_run(nodes, way == TIMES_OUT ? NODES_OP_TIMEOUT_MS : 2 * NODES_TTL_MS);
    tap_equal(nodes_answer(nodes, N, slot), way == IS_KILLED ? -EINTR : -ETIMEDOUT,
              "the caller of a beginning that %s gets an error", what);
    nodes_release(nodes, &file);
    heal(nodes);
    rows_hold(nodes, B, "y", CLAIM_FLOCK, CALLER, &file);
    tap_equal(begin_run(nodes, &file), 0, "a beginning that %s has not used the only attempt",
              what);
    nodes_close(nodes);
}

static void test_two_runs_under_a_claim(void)
{
    const struct lockfs_run next = {15, 10, 20, 1, 0, "10s", "UTC"};
    struct nodes_file file;
    struct nodes *nodes = begin(N, &file);
    begin_run(nodes, &file);
    nodes_lose(nodes, 0, N, NODES_ENTRIES);
    succeed(nodes, &file);
    ask(nodes, &file, NODE_OP_IOC_BEGIN_RUN, &next, sizeof next);
    nodes_run(nodes, 50);
    nodes_lose(nodes, N, 0, NODES_ALL);
    nodes_run(nodes, 2 * (uint64_t)NODES_TTL_MS);
    heal(nodes);
    tap_ok(shows(nodes, "\"runs\":1") && shows(nodes, "\"due\":5") && !shows(nodes, "\"done\":1"),
           "a success that the next session repeats is not taken for that of the next run");
    nodes_close(nodes);
}

static void test_full_disks(void)
{
    struct nodes_file file;
    struct nodes *nodes = begin(B, &file);
    begin_run(nodes, &file);
    for (uint32_t at = A; at <= C; at++) {
        nodes_at(nodes, at)->log_room = LIMIT_LOG_RESERVE_BYTES;
        nodes_at(nodes, at)->snapshot_room = 0;
    }
    nodes_run(nodes, 2 * (uint64_t)NODES_ELECTION_MS);
    tap_equal(nodes_mkdir(nodes, B, "new"), -ENOSPC, "full disks refuse new work");
    succeed(nodes, &file);
    nodes_run(nodes, 100);
    tap_ok(shows(nodes, "\"done\":1"), "full disks take the end of a run");
    tap_equal(begin_run(nodes, &file), -ENOSPC, "full disks refuse the beginning of a run");
    tap_equal(succeed(nodes, &file), -ENODATA, "a run that was refused has no end");
    nodes_close(nodes);
}

static void test_live_restart(void)
{
    struct nodes_file file;
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    rows_checkpoint(nodes, N);
    rows_hold(nodes, N, "x", CLAIM_FLOCK, CALLER, &file);
    const uint32_t slot = ask_begin(nodes, &file);
    nodes_take_over(nodes, N, 100);
    tap_equal(nodes_wait(nodes, N, slot, NODES_TIMEOUT_MS), 0,
              "a beginning outlasts a live restart");
    nodes_take_over(nodes, N, 100);
    tap_equal(succeed(nodes, &file), 0, "the next worker knows the run");
    nodes_take_over(nodes, N, 100);
    heal(nodes);
    tap_ok(shows(nodes, "\"done\":1"), "the end of a run outlasts a live restart");
    nodes_close(nodes);
}

static void test_snapshot(void)
{
    struct nodes_file file;
    struct nodes *nodes = begin(N, &file);
    nodes_lose(nodes, 0, N, NODES_ENTRIES);
    const uint32_t slot = ask_begin(nodes, &file);
    rows_give_snapshot(nodes);
    tap_ok(nodes_answer(nodes, N, slot) == 0 && succeed(nodes, &file) == 0,
           "a run whose beginning came in a snapshot can succeed");
    nodes_close(nodes);
}

/* Returns for how long an unlock on a follower waits. */
static uint64_t unlock_ms(bool ends_run)
{
    struct nodes_file file;
    struct nodes *nodes = begin(B, &file);
    begin_run(nodes, &file);
    nodes_run(nodes, 100);
    nodes->latency_ms = 10;
    const uint64_t from_ms = nodes->true_ms;
    if (ends_run)
        succeed(nodes, &file);
    nodes_flock(nodes, &file, NODE_FLOCK_UNLOCK, false, CALLER);
    const uint64_t ms = nodes->true_ms - from_ms;
    nodes_close(nodes);
    return ms;
}

static void test_drain(void)
{
    struct nodes_file file;
    struct nodes *nodes = begin(N, &file);
    begin_run(nodes, &file);
    nodes_flock(nodes, &file, NODE_FLOCK_UNLOCK, false, CALLER);
    nodes_event(nodes, N, &(struct node_event){.type = NODE_EVENT_DRAIN});
    nodes_run(nodes, NODES_ELECTION_MS);
    tap_ok(nodes_at(nodes, N)->drained, "a run whose claim is given back does not delay a stop");
    nodes_close(nodes);
}

int main(void)
{
    test_success_while_cut_off(NODES_TTL_MS / 2, "within its lease");
    test_success_while_cut_off(2 * (uint64_t)NODES_TTL_MS, "beyond its lease");
    test_lease_runs_out();
    test_undone(TIMES_OUT, "times out");
    test_undone(IS_KILLED, "is interrupted");
    test_undone(SESSION_ENDS, "outlasts its session");
    test_two_runs_under_a_claim();
    test_full_disks();
    test_live_restart();
    test_snapshot();
    test_drain();
    tap_equal(unlock_ms(true), unlock_ms(false), "the end of a run does not prolong the unlock");
    return tap_done();
}

/* A voter whose disk was rolled back, with and without a witness (rule C33). */
#include <errno.h>
#include <string.h>

#include "tests/lib/node_cluster.h"
#include "tests/lib/tap.h"

enum { OLD_DISK = 4, PID = 100, GRANTS = 20 };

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
    nodes_at(nodes, at)->has_booted = true;
    nodes_start(nodes, at);
}

static void roll_back(uint32_t at)
{
    nodes_crash(nodes, at, true);
    nodes_roll_back(nodes, at, OLD_DISK);
    nodes_start(nodes, at);
}

static void witness(uint32_t at, struct log_position position)
{
    nodes_event(nodes, at,
                &(struct node_event){.type = NODE_EVENT_WITNESSED, .witnessed = position});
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

static void test_witness(void)
{
    begin(3);
    nodes_copy(nodes, 2, OLD_DISK);
    grant_some(1);
    const struct log_position seen = node_get_progress(nodes_at(nodes, 2)->node);
    const uint64_t last = lose_grants();
    witness(2, seen);
    tap_ok(nodes_noticed(nodes, 2, NODE_NOTICE_ROLLED_BACK),
           "a voter with less than a witness knows says so");
    nodes_run(nodes, 5000);
    tap_ok(!node_is_leader(nodes_at(nodes, 2)->node) && !node_is_leader(nodes_at(nodes, 3)->node),
           "the rolled-back voter elects nobody with one that has only what the witness knows");

    nodes_heal(nodes, 1);
    nodes_run(nodes, 5000);
    tap_ok(nodes_leader(nodes) == 1 && !nodes_at(nodes, 1)->failed,
           "the voter with all grants is elected");
    tap_ok(next_token(2) > last, "the voter that was rolled back serves again");
    tap_ok(nodes_noticed(nodes, 2, NODE_NOTICE_TAIL_REPLACED),
           "the rolled-back voter says that it has caught up");
    const uint64_t before = next_token(2);
    nodes_crash(nodes, 1, false);
    tap_ok(nodes_elect(nodes, 1) && next_token(3) == before + 1,
           "the rolled-back voter decides the next election, without a leap");
    nodes_close(nodes);
}

static void test_no_witness(int64_t clock_ahead_ms, const char *clocks)
{
    begin(3);
    for (uint32_t at = 1; at <= 3; at++)
        nodes_at(nodes, at)->wall_ahead_ms = clock_ahead_ms;
    nodes_copy(nodes, 2, OLD_DISK);
    const uint64_t last = lose_grants();
    tap_ok(nodes_elect(nodes, 1), "without a witness a leader is elected (%s)", clocks);
    const uint64_t token = next_token(3);
    tap_ok(token > last, "the new tokens are larger than the lost ones (%s)", clocks);

    nodes_heal(nodes, 1);
    nodes_run(nodes, 3000);
    const char *failed = nodes_at(nodes, 1)->failed;
    tap_ok(failed && strstr(failed, "rolled back"),
           "the node that has applied the lost entries fails (%s)", clocks);
    nodes_crash(nodes, 1, false);
    nodes_start(nodes, 1);
    nodes_run(nodes, 3000);
    tap_ok(next_token(1) == token + 1, "the failed node serves after a restart (%s)", clocks);
    nodes_close(nodes);
}

static void test_lost_terms(void)
{
    begin(3);
    nodes_copy(nodes, 2, OLD_DISK);
    nodes_cut(nodes, 3);
    boot(2);
    nodes_run(nodes, 3000);
    boot(2);
    boot(1);
    nodes_run(nodes, 5000);
    const uint64_t last = lose_grants();
    tap_ok(last > LIMIT_TOKEN_GAP, "the lost entries have a leap of their own");
    tap_ok(nodes_elect(nodes, 1) && next_token(3) > last, "the next leap goes beyond it");
    const uint64_t token = next_token(3);
    nodes_crash(nodes, 1, false);
    nodes_start(nodes, 1);
    nodes_heal(nodes, 1);
    nodes_lead(nodes, 1);
    tap_ok(next_token(1) > token, "the voter with the lost terms does not bring their tokens back");
    nodes_close(nodes);
}

static bool has_leapt(struct nodes *cluster, const void *context)
{
    const uint32_t leader = nodes_leader(cluster);
    (void)context;
    return leader && raft_has_leapt(nodes_raft(cluster, leader));
}

static void test_leader_dies_after_leap(void)
{
    begin(3);
    nodes_copy(nodes, 2, OLD_DISK);
    const uint64_t last = lose_grants();
    nodes_lose(nodes, 0, 0, NODES_APPEND_REPLY);
    nodes_run_until(nodes, has_leapt, NULL, 5000);
    nodes_run(nodes, 200);
    tap_ok(has_leapt(nodes, NULL) && !nodes_logged(nodes, 3, COMMAND_TOKEN_FLOOR, 0),
           "a leader has leapt, and has not skipped tokens yet");
    for (uint32_t at = 1; at <= 3; at++) {
        nodes_crash(nodes, at, false);
        nodes_at(nodes, at)->has_booted = false;
    }
    nodes_let_go_all(nodes);
    nodes_heal(nodes, 1);
    for (uint32_t at = 1; at <= 3; at++)
        nodes_start(nodes, at);
    tap_ok(nodes_elect(nodes, 0) && !has_leapt(nodes, NULL) && next_token(3) > last,
           "the next leader skips them, although its own election was ordinary");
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
    nodes_release(nodes, &file);
    const uint64_t token = next_token(3);
    tap_ok(token > held && token < (uint64_t)nodes_date_ms(nodes) * 1000 - LIMIT_TOKEN_GAP,
           "tokens stay so far below the clock that a backup can be restored at once");
    nodes_close(nodes);
}

static void test_only_voter(void)
{
    begin(1);
    nodes_copy(nodes, 1, OLD_DISK);
    uint64_t last = grant_some(1);
    for (int i = 1; i <= 2; i++) {
        roll_back(1);
        nodes_run(nodes, 2000);
        tap_ok(next_token(1) > last,
               "the only voter repeats no token after rollback %d to one disk", i);
        last = grant_some(1);
    }
    nodes_close(nodes);
}

static void test_pause(void)
{
    begin(3);
    const uint64_t before = next_token(3);
    nodes_crash(nodes, 1, true);
    nodes_event(nodes, 2, &(struct node_event){.type = NODE_EVENT_TIMER, .paused_ms = 60000});
    tap_ok(nodes_elect(nodes, 1) && next_token(3) > before + LIMIT_TOKEN_GAP,
           "tokens leap if a voter decides whose clock has missed time, as after a revert with its "
           "memory");
    nodes_close(nodes);
}

static void test_entry_from_before_leap(void)
{
    struct nodes_file first;
    struct nodes_file second;
    uint64_t lost = 0;
    begin(3);
    nodes_lead(nodes, 3);
    nodes_open_file(nodes, 3, "job", "second", PID + 1, &second);
    nodes_end_loans(nodes);
    nodes_copy(nodes, 2, OLD_DISK);
    nodes_cut(nodes, 3);
    const uint32_t slot = nodes_ask_flock(nodes, &second, NODE_FLOCK_EXCLUSIVE, true, PID + 1);
    nodes_elect(nodes, 3);
    nodes_claim(nodes, 1, "job", "first", PID, &first);
    nodes_token(nodes, &first, &lost);
    nodes_cut(nodes, 1);
    roll_back(2);
    nodes_heal(nodes, 3);
    const int answer = nodes_wait(nodes, 3, slot, 5000);
    tap_ok(nodes_noticed(nodes, 3, NODE_NOTICE_GRANT_IN_DOUBT),
           "a former leader commits its old request in the place of a lost grant");
    uint64_t token = 0;
    if (answer == 0)
        nodes_token(nodes, &second, &token);
    tap_ok(lost && answer != -EINPROGRESS && (answer != 0 || token > lost),
           "the caller of the old request does not get the lost token (%d)", answer);
    nodes_close(nodes);
}

static void test_paused_leader(void)
{
    begin(3);
    nodes_lead(nodes, 3);
    nodes_copy(nodes, 2, OLD_DISK);
    nodes_cut(nodes, 3);
    nodes_stop(nodes, 3);
    const uint64_t stopped_ms = nodes_at(nodes, 3)->now_ms;
    nodes_run(nodes, 3000);
    const uint64_t last = grant_some(1);
    nodes_cut(nodes, 1);
    roll_back(2);
    nodes_run(nodes, 20000);
    const uint64_t missed_ms = nodes_at(nodes, 3)->now_ms - stopped_ms;
    nodes_at(nodes, 3)->now_ms = stopped_ms;
    nodes_heal(nodes, 3);
    nodes_continue(nodes, 3);
    nodes_event(nodes, 3,
                &(struct node_event){.type = NODE_EVENT_TURN_END, .paused_ms = missed_ms});
    nodes_run(nodes, 3000);
    tap_ok(last && next_token(3) > last,
           "a leader whose machine was paused all the while repeats no token");
    const uint64_t token = next_token(3);
    nodes_crash(nodes, 2, false);
    nodes_at(nodes, 2)->has_booted = false;
    nodes_start(nodes, 2);
    nodes_run(nodes, 5000);
    tap_ok(next_token(3) == token + 1, "a later election does not count that pause again");
    nodes_close(nodes);
}

static void test_clock_once_ahead(void)
{
    begin(1);
    nodes_at(nodes, 1)->wall_ahead_ms = 86400000;
    boot(1);
    nodes_run(nodes, 2000);
    nodes_at(nodes, 1)->wall_ahead_ms = 0;
    const uint64_t first = next_token(1);
    boot(1);
    nodes_run(nodes, 2000);
    tap_ok(next_token(1) > first + LIMIT_TOKEN_GAP,
           "a clock that was ahead does not shorten the next leap");
    nodes_close(nodes);
}

static void test_memory_rolled_back(void)
{
    begin(3);
    struct log_position position = node_get_progress(nodes_at(nodes, 2)->node);
    witness(2, position);
    tap_ok(!nodes_at(nodes, 2)->failed, "a witness of what a voter has changes nothing");
    position.index += 100;
    witness(2, position);
    tap_ok(nodes_at(nodes, 2)->failed, "a voter that loses entries while it runs stops");
    nodes_close(nodes);
}

int main(void)
{
    test_witness();
    test_no_witness(0, "right clocks");
    test_no_witness(-INT64_C(1700000000000), "clocks that are decades behind");
    test_lost_terms();
    test_leader_dies_after_leap();
    test_dead_voter_and_boot();
    test_only_voter();
    test_pause();
    test_entry_from_before_leap();
    test_paused_leader();
    test_clock_once_ahead();
    test_memory_rolled_back();
    return tap_done();
}

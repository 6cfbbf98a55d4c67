/*
 * Tests that a busy node sends its commands to the leader in batches, with one batch in flight at a
 * time (fs/node/session/outbox.c).
 */
#include "interleavings.h"

enum { FILES = LIMIT_BATCH_COMMANDS + 2 };

struct callers {
    struct nodes *nodes;
    uint32_t at;
    struct nodes_file files[FILES];
    uint32_t slots[FILES];
    uint32_t asked;
    uint64_t first; /* the leader's last entry before they asked */
};

static uint64_t logged(const struct callers *callers)
{
    return raft_get_last_index(nodes_raft(callers->nodes, A)) - callers->first;
}

static void ask(struct callers *callers, uint32_t count)
{
    for (; count; count--, callers->asked++)
        callers->slots[callers->asked] = nodes_ask_flock(
            callers->nodes, &callers->files[callers->asked], NODE_FLOCK_EXCLUSIVE, true, 10);
    nodes_settle(callers->nodes);
}

/* So many commands of node `at` are in the leader's log, and cannot be committed. */
static struct callers begin(uint32_t at, uint32_t count)
{
    struct callers callers = {.nodes = rows_begin(NODES_TTL_MS), .at = at};
    for (uint32_t i = 0; i < FILES; i++)
        nodes_open_file(callers.nodes, at, "", (char[]){(char)('a' + i), 0}, 10, &callers.files[i]);
    for (uint32_t other = B; other <= C; other++) /* too little to take over from a full leader */
        nodes_at(callers.nodes, other)->log_room = LIMIT_HANDOVER_BYTES;
    nodes_run(callers.nodes, NODES_TTL_MS / 2);
    callers.first = logged(&callers);
    rows_hold_disks(callers.nodes);
    ask(&callers, count);
    return callers;
}

static uint32_t granted(const struct callers *callers, uint64_t max_ms)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < callers->asked; i++)
        count += nodes_wait(callers->nodes, callers->at, callers->slots[i], max_ms) == 0;
    return count;
}

static void test_few_commands(uint32_t at)
{
    struct callers callers = begin(at, LIMIT_BATCH_COMMANDS - 1);
    ask(&callers, 1);
    tap_equal(logged(&callers), LIMIT_BATCH_COMMANDS, "no command waits behind less than a batch");
    nodes_close(callers.nodes);
}

static void test_next_batch(uint32_t at)
{
    struct callers callers = begin(at, LIMIT_BATCH_COMMANDS);
    ask(&callers, 2);
    tap_equal(logged(&callers), LIMIT_BATCH_COMMANDS, "behind a batch, new commands wait");
    rows_let_disks_go(callers.nodes);
    nodes_settle(callers.nodes);
    tap_equal(granted(&callers, 0), FILES,
              "the waiting commands are sent when the batch is applied, without a timer");
    nodes_close(callers.nodes);
}

static void test_slow_batch(uint32_t at)
{
    struct callers callers = begin(at, LIMIT_BATCH_COMMANDS);
    ask(&callers, 2);
    nodes_run(callers.nodes, LIMIT_DEFERRED_MS);
    tap_equal(logged(&callers), FILES,
              "a slow batch delays the next commands by LIMIT_DEFERRED_MS only");
    nodes_close(callers.nodes);
}

static void test_leader_dies(void)
{
    struct callers callers = begin(N, LIMIT_BATCH_COMMANDS);
    ask(&callers, 2);
    nodes_crash(callers.nodes, A, true);
    rows_let_disks_go(callers.nodes);
    tap_equal(granted(&callers, NODES_TIMEOUT_MS), FILES, "the next leader gets both batches");
    nodes_close(callers.nodes);
}

/* A refusal in the log would take of the room that is reserved for releases (rule C10). */
static void test_full_leader(void)
{
    struct callers callers = begin(A, LIMIT_BATCH_COMMANDS);
    ask(&callers, 1);
    nodes_at(callers.nodes, A)->log_room = LIMIT_LOG_RESERVE_BYTES;
    ask(&callers, 1);
    tap_equal(nodes_answer(callers.nodes, A, callers.slots[FILES - 1]), -ENOSPC,
              "a full leader refuses its own callers at once");
    rows_let_disks_go(callers.nodes);
    nodes_settle(callers.nodes);
    tap_equal(nodes_logged(callers.nodes, A, COMMAND_REFUSED, 0), 1,
              "a full leader logs a refusal only for what was already waiting");
    nodes_close(callers.nodes);
}

int main(void)
{
    static const uint32_t places[] = {A, N};
    for (size_t i = 0; i < sizeof places / sizeof *places; i++) {
        test_few_commands(places[i]);
        test_next_batch(places[i]);
        test_slow_batch(places[i]);
    }
    test_leader_dies();
    test_full_leader();
    return tap_done();
}

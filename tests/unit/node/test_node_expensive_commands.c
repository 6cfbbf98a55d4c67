/* Tests that a cluster keeps working while it applies very expensive commands (rule C28). */
#include "interleavings.h"

enum { WAITERS = LIMIT_BATCH + 100 };

static struct nodes_file files[WAITERS];
static uint32_t slots[WAITERS];

/* The node N waits for a shared lock on each of `files`, and `ret_holder` is in their way. */
static struct nodes *begin_with_waiters(struct nodes_file *ret_holder)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    nodes_open_file(nodes, B, "", "f", 10, ret_holder);
    nodes_flock(nodes, ret_holder, NODE_FLOCK_EXCLUSIVE, false, 10);
    for (uint32_t i = 0; i < WAITERS; i++)
        nodes_open_file(nodes, N, "", "f", 100 + i, &files[i]);
    for (uint32_t i = 0; i < WAITERS; i++)
        slots[i] = nodes_ask_flock(nodes, &files[i], NODE_FLOCK_SHARED, true, 100 + i);
    nodes_run(nodes, 100);
    return nodes;
}

static void test_deferred_grants(bool leader_dies)
{
    struct nodes_file holder;
    struct nodes *nodes = begin_with_waiters(&holder);
    nodes_flock(nodes, &holder, NODE_FLOCK_UNLOCK, false, 10);
    tap_ok(nodes_waiters(nodes, A, "", N) > 0, "an unlock leaves some of very many waiters");
    if (leader_dies)
        nodes_crash(nodes, A, false);
    tap_equal(nodes_wait(nodes, N, slots[WAITERS - 1], leader_dies ? NODES_TTL_MS / 2 : 100), 0,
              "%s grants the last one", leader_dies ? "the next leader" : "the leader soon");
    nodes_close(nodes);
}

static void test_restart(bool lapses)
{
    struct nodes_file holder;
    struct nodes *nodes = begin_with_waiters(&holder);
    nodes_flock(nodes, &holder, NODE_FLOCK_UNLOCK, false, 10);
    nodes_run(nodes, 100);
    if (lapses) {
        nodes_pass_at(nodes, N, NODES_TTL_MS);
    } else {
        nodes_crash(nodes, N, false);
        nodes_start(nodes, N);
    }
    nodes_run(nodes, NODES_TTL_MS / 4);
    tap_equal(nodes_flock(nodes, &holder, NODE_FLOCK_EXCLUSIVE, false, 10), 0,
              "more than a batch of claims come free long before the TTL after a %s",
              lapses ? "lapse" : "restart");
    nodes_close(nodes);
}

/* How many of 500 commands of the node B reach the leader while nothing can be committed. */
static uint64_t count_window(struct nodes *nodes, const struct nodes_file *file)
{
    const uint64_t before = raft_get_last_index(nodes_raft(nodes, A));
    uint32_t slot = 0;
    rows_hold_disks(nodes);
    for (uint32_t i = 0; i < 500; i++)
        slot = nodes_ask_fcntl(nodes, file, NODE_FLOCK_SHARED, false, 1, 10);
    nodes_run(nodes, 20);
    const uint64_t count = raft_get_last_index(nodes_raft(nodes, A)) - before;
    rows_let_disks_go(nodes);
    tap_equal(nodes_wait(nodes, B, slot, 500), 0, "the last command is applied");
    return count;
}

static void test_window(void)
{
    struct nodes_file holder, first, second;
    struct nodes *nodes = begin_with_waiters(&holder);
    nodes_open_file(nodes, B, "", "first", 10, &first);
    nodes_open_file(nodes, B, "", "second", 10, &second);
    nodes_flock(nodes, &holder, NODE_FLOCK_UNLOCK, false, 10);
    nodes_run(nodes, 100);
    tap_ok(count_window(nodes, &first) < 250,
           "after an expensive command its node sends fewer at a time");
    nodes_run(nodes, LIMIT_NARROW_WINDOW_MS);
    tap_equal(count_window(nodes, &second), 500, "later it sends all at once again");
    nodes_close(nodes);
}

static void test_first_burst(void)
{
    struct nodes_file file;
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    nodes_open_file(nodes, N, "", "f", 10, &file);
    for (uint64_t owner = 1; owner <= LIMIT_CROWD + 1; owner++)
        nodes_wait(nodes, N, nodes_ask_fcntl(nodes, &file, NODE_FLOCK_SHARED, false, owner, 10),
                   100);
    nodes_run(nodes, 1000); /* B applies them */
    nodes_open_file(nodes, B, "", "f", 10, &file);
    tap_equal(
        count_window(nodes, &file), LIMIT_CROWD_WINDOW,
        "few commands on a file with many ranges are sent at a time, before any was expensive");
    nodes_close(nodes);
}

int main(void)
{
    for (int variant = 0; variant < 2; variant++) {
        test_deferred_grants(variant);
        test_restart(variant);
    }
    test_window();
    test_first_burst();
    return tap_done();
}

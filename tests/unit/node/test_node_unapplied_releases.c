/* Other nodes may apply a release before the releasing node does. In that interval the releasing
 * node must not report the claim as valid. */
#include "interleavings.h"

/* Another one's claim is granted while nothing of the log reaches N, by whom the old one is watched
 * all the time. */
static void check_next_one(struct nodes *nodes, const char *name)
{
    struct nodes_file other;
    tap_ok(rows_claim_at_last(nodes, C, name, 8, 40000, &other) < 40000,
           "another node claims the name, and the old claim is not reported valid");
}

/* Its process reads `token` through the open file while a thread of it unlocks. */
static void test_unlock_by_fcntl(void)
{
    struct nodes *nodes = rows_begin(30000);
    struct nodes_file file;
    nodes_open_file(nodes, N, "l", "f", 7, &file);
    uint32_t slot = nodes_ask_fcntl(nodes, &file, NODE_FLOCK_EXCLUSIVE, false, 7, 7);
    tap_equal(nodes_wait(nodes, N, slot, 1000), 0, "N gets an fcntl lock");
    nodes_watch(nodes, &file);
    nodes_lose(nodes, A, N, NODES_ALL);
    nodes_ask_fcntl(nodes, &file, NODE_FLOCK_UNLOCK, false, 7, 7);
    check_next_one(nodes, "other");
    nodes_close(nodes);
}

/* Another process on the holder's node unlinks a claim, and another node is granted the name, while
 * the log of the first node lags. That node must no longer report the claim as held. */
static void unlinked_while_log_lags(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    struct nodes_file other = {C, 0, 0};
    uint64_t token;
    uint64_t left_ms;
    rows_claim(nodes, N, "web", 7, &file);
    const uint64_t lock = nodes_lock(nodes, N, "l");
    const uint32_t found = nodes_ask_lookup(nodes, N, lock, "token");
    nodes_run(nodes, 100);
    struct node_request open = {.op = NODE_OP_OPEN, .inode = nodes_reply(nodes, N, found)->inode};
    const uint32_t opened = nodes_ask(nodes, N, open, 7);
    nodes_run(nodes, 100);
    nodes->watched_count = 0; /* they are asked below */
    nodes_hold(nodes, A, N, NODES_ENTRIES);
    const struct node_request unlink = {
        .op = NODE_OP_UNLINK, .inode = lock, .name = {"web", strlen("web")}};
    const uint32_t slot = nodes_ask(nodes, N, unlink, 8);
    nodes_run(nodes, 100);
    tap_equal(nodes_claim(nodes, C, "l", "web", 9, &other), 0,
              "another node claims the unlinked name");
    tap_equal(nodes_answer(nodes, N, slot), -EINPROGRESS,
              "the holder's node has not applied the unlink");
    tap_equal(nodes_token(nodes, &file, &token), -EINPROGRESS,
              "the handle gives no token while the unlink is unapplied");
    tap_equal(nodes_lease(nodes, &file, &left_ms), -EINPROGRESS,
              "the handle gives no lease while the unlink is unapplied");
    const struct process holder = {.pid = 7, .start = 70};
    const struct node_request read = {.op = NODE_OP_READ,
                                      .inode = open.inode,
                                      .handle = nodes_reply(nodes, N, opened)->handle,
                                      .ancestors = &holder,
                                      .ancestors_count = 1,
                                      .read = {.size = 64}};
    const uint32_t number = nodes_ask(nodes, N, read, 7);
    nodes_run(nodes, 100);
    tap_equal(nodes_answer(nodes, N, number), -EINPROGRESS,
              "a read of `token` waits while the unlink is unapplied");
    nodes_let_go_all(nodes);
    nodes_run(nodes, 100);
    tap_equal(nodes_answer(nodes, N, slot), 0, "the unlink succeeds when it is applied");
    tap_equal(rows_token(nodes, &file), -ESTALE, "the holder's handle is stale after the unlink");
    tap_equal(nodes_answer(nodes, N, number), -ESTALE, "the waiting read of `token` gets ESTALE");
    nodes_close(nodes);
}

/* Another process unlocks or upgrades a flock through a copy of the descriptor, while the node's
 * log lags. */
static void unlocked_while_log_lags(enum node_flock how)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    struct nodes_file other;
    uint64_t token;
    uint64_t left_ms;
    nodes_open_file(nodes, N, "l", "f", 7, &file);
    nodes_open_file(nodes, C, "l", "f", 8, &other);
    tap_equal(nodes_flock(nodes, &file, NODE_FLOCK_SHARED, true, 7), 0, "N gets a shared flock");
    const uint32_t waits = nodes_ask_flock(nodes, &other, NODE_FLOCK_EXCLUSIVE, true, 8);
    nodes_run(nodes, 100);
    nodes_hold(nodes, A, N, NODES_ENTRIES);
    const uint32_t slot = nodes_ask_flock(nodes, &file, how, true, 9);
    tap_equal(nodes_wait(nodes, C, waits, 1000), 0,
              "another node gets the flock that a copy of the descriptor gave up");
    tap_equal(nodes_answer(nodes, N, slot), -EINPROGRESS,
              "the holder's node has not applied the change");
    tap_equal(nodes_token(nodes, &file, &token), -EINPROGRESS,
              "the handle gives no token while the change is unapplied");
    tap_equal(nodes_lease(nodes, &file, &left_ms), -EINPROGRESS,
              "the handle gives no lease while the change is unapplied");
    nodes_let_go_all(nodes);
    nodes_run(nodes, 100);
    tap_equal(nodes_token(nodes, &file, &token), -ENODATA,
              "the handle holds nothing when the change is applied");
    nodes_close(nodes);
}

static void downgrade_times_out(void)
{
    struct nodes *nodes = rows_begin(3 * NODES_TTL_MS);
    struct nodes_file file;
    struct nodes_file other;
    uint64_t before;
    uint64_t after = 0;
    nodes_open_file(nodes, N, "l", "f", 7, &file);
    nodes_open_file(nodes, C, "l", "f", 8, &other);
    nodes_flock(nodes, &file, NODE_FLOCK_EXCLUSIVE, true, 7);
    nodes_token(nodes, &file, &before);
    const uint32_t waits = nodes_ask_flock(nodes, &other, NODE_FLOCK_EXCLUSIVE, true, 8);
    nodes_run(nodes, 100);
    nodes_hold(nodes, A, N, NODES_ENTRIES);
    const uint32_t slot = nodes_ask_flock(nodes, &file, NODE_FLOCK_SHARED, false, 7);
    tap_equal(nodes_wait(nodes, N, slot, 2 * (uint64_t)NODES_OP_TIMEOUT_MS), -ETIMEDOUT,
              "a downgrade times out while its node's log lags");
    nodes_let_go_all(nodes);
    nodes_run(nodes, 1000);
    tap_ok(nodes_token(nodes, &file, &after) == 0 && after == before,
           "the downgrade that was given up has kept the claim");
    tap_equal(nodes_answer(nodes, C, waits), -EINPROGRESS,
              "the writer still waits after the cancelled downgrade");
    nodes_close(nodes);
}

/* The result of an unlink arrives in a snapshot. The claim counts as released, not as lost. */
static void unlinked_by_snapshot(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    struct nodes_file other;
    uint64_t lock = nodes_lock(nodes, N, "l");
    rows_claim(nodes, N, "web", 7, &file);
    nodes_run(nodes, 300);
    nodes_lose(nodes, 0, N, NODES_ENTRIES);
    struct node_request request = {.op = NODE_OP_UNLINK, .inode = lock, .name = {"web", 3}};
    uint32_t unlink = nodes_ask(nodes, N, request, 7);
    rows_give_snapshot(nodes);
    tap_equal(nodes_answer(nodes, N, unlink), 0, "a snapshot completes the unlink");
    tap_ok(!nodes_noticed(nodes, N, NODE_NOTICE_LEASE_RAN_OUT),
           "the unlink in the snapshot is not reported as a loss");
    tap_equal(node_claims_held(nodes_at(nodes, N)->node), 0, "a drain waits for nothing");
    tap_equal(nodes_claim(nodes, N, "l", "web", 7, &other), 0, "the same process can claim anew");
    nodes_close(nodes);
}

/* The result of an unlock arrives in a snapshot. */
static void unlocked_by_snapshot(enum claim_kind kind)
{
    const char *const call = kind == CLAIM_FLOCK ? "flock" : "fcntl";
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    rows_hold(nodes, N, "f", kind, 7, &file);
    nodes_run(nodes, 300);
    nodes_lose(nodes, 0, N, NODES_ENTRIES);
    if (kind == CLAIM_FLOCK)
        nodes_ask_flock(nodes, &file, NODE_FLOCK_UNLOCK, false, 7);
    else
        nodes_ask_fcntl(nodes, &file, NODE_FLOCK_UNLOCK, false, 7, 7);
    rows_give_snapshot(nodes);
    tap_ok(nodes_at(nodes, N)->snapshot.index && !nodes_claims(nodes, N, "l", N),
           "a node learns of its own unlock by %s from a snapshot", call);
    tap_equal(nodes_at(nodes, N)->losses, 0, "a claim that %s has unlocked is not reported as lost",
              call);
    tap_equal(rows_token(nodes, &file), -ENODATA, "a file that %s has unlocked is not stale", call);
    nodes_close(nodes);
}

int main(void)
{
    test_unlock_by_fcntl();
    unlinked_while_log_lags();
    unlocked_while_log_lags(NODE_FLOCK_UNLOCK);
    unlocked_while_log_lags(NODE_FLOCK_EXCLUSIVE);
    downgrade_times_out();
    unlinked_by_snapshot();
    unlocked_by_snapshot(CLAIM_FLOCK);
    unlocked_by_snapshot(CLAIM_FCNTL);
    return tap_done();
}

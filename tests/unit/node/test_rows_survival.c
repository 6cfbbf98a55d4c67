/* Rows of README.md about claims that outlive their handle or their daemon: those that last
 * until they are unlinked, or are not touched in time. */
#include "rows.h"

static bool is_ready(struct nodes *nodes, const void *at)
{
    return nodes_at(nodes, *(const uint32_t *)at)->ready;
}

/* A daemon dies, and the next one is ready. */
static void restart(struct nodes *nodes, uint32_t at)
{
    nodes->watched_count = 0; /* handles are gone with the daemon */
    nodes_crash(nodes, at, false);
    nodes_start(nodes, at);
    tap_ok(nodes_run_until(nodes, is_ready, &at, 3000), "the daemon of server %u starts anew",
           (unsigned)at);
}

static void set_release(struct nodes *nodes, const char *release, const char *ttl)
{
    tap_equal(nodes_set(nodes, A, "l", ".release", release), 0, "its release mode is set");
    tap_equal(nodes_set(nodes, A, "l", ".ttl", ttl), 0, "and its TTL");
    nodes_run(nodes, 50);
}

/* A touch deadline is logged and the next one granted, while the holder's log lags and its session
 * is sound. */
static void row_02_lagging_holder_untouched(void)
{
    struct nodes *nodes = rows_begin(30000);
    struct nodes_file file;
    struct nodes_file other;
    uint64_t lease_ms = 0;
    set_release(nodes, "touch\n", "5\n");
    rows_claim(nodes, N, "web", 7, &file);
    nodes_run(nodes, 100);
    nodes_hold(nodes, A, N, NODES_ENTRIES);
    nodes_hold(nodes, N, A, NODES_COMMANDS); /* nor does it say anything, as that it is lost */
    nodes_run(nodes, 4000);
    tap_equal(rows_token(nodes, &file), 0, "the holder's log lags, and it holds");
    uint64_t took_ms = rows_claim_at_last(nodes, C, "other", 8, 10000, &other);
    tap_ok(took_ms > 500 && took_ms < 2000, "untouched, it ends for others after %llu ms",
           (unsigned long long)took_ms);
    tap_equal(rows_token(nodes, &file), -ESTALE, "and its node knew first");
    tap_equal(nodes_lease(nodes, &file, &lease_ms), -ESTALE, "whatever is asked");
    nodes_let_go_all(nodes);
    nodes_run(nodes, 1000);
    tap_equal(rows_token(nodes, &file), -ESTALE, "lost is final");
    nodes_close(nodes);
}

static void test_lease_ends_with_touch(void)
{
    struct nodes *nodes = rows_begin(30000);
    struct nodes_file file;
    struct nodes_file other;
    uint64_t lease_ms = 0;
    set_release(nodes, "touch\n", "5\n");
    rows_claim(nodes, N, "web", 7, &file);
    nodes_run(nodes, 4000);
    nodes_lease(nodes, &file, &lease_ms);
    const uint64_t took_ms = rows_claim_at_last(nodes, C, "other", 8, 10000, &other);
    tap_ok(lease_ms > 0 && lease_ms <= took_ms,
           "an untouched claim is promised %llu ms, and another one is granted after %llu",
           (unsigned long long)lease_ms, (unsigned long long)took_ms);
    nodes_close(nodes);
}

/* The daemon dies between the commit of what claims and its answer. */
static void row_12_dies_before_answering(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    struct nodes_file control;
    set_release(nodes, "unlink\n", "10\n");
    uint64_t lock = nodes_lock(nodes, N, "l");
    nodes_run(nodes, 300);
    nodes_hold(nodes, A, N, NODES_ENTRIES);
    nodes_ask_create(nodes, N, lock, "web", true, 7);
    nodes_run(nodes, 100);
    tap_equal(nodes_claims(nodes, A, "l", N), 1, "granted, and its node does not know");
    nodes_let_go_all(nodes);
    nodes_crash(nodes, N, false);
    nodes_drop(nodes, 0, N, NODES_ALL);
    nodes_start(nodes, N);
    const uint32_t n = N;
    tap_ok(nodes_run_until(nodes, is_ready, &n, 3000), "the daemon starts anew");
    tap_equal(nodes_claims(nodes, A, "l", N), 1, "the claim goes on");
    tap_ok(nodes_noticed(nodes, N, NODE_NOTICE_SURVIVED), "and the log names it");
    tap_ok(nodes_at(nodes, N)->last_unanswered, "with a mark: nobody was told that it was granted");
    nodes_open_file(nodes, B, "l", "web", 9, &control);
    uint32_t force = nodes_ask_force(nodes, &control, 0);
    tap_equal(nodes_wait(nodes, B, force, 1000), 0, "force ends it");
    tap_equal(nodes_claims(nodes, A, "l", N), 0, "at once, since its node agrees");

    tap_equal(nodes_claim(nodes, N, "l", "db", 7, &file), 0, "a claim that was answered");
    nodes_release(nodes, &file);
    tap_equal(nodes_set(nodes, N, "l", ".delay", "0\n"), 0, "and another command");
    restart(nodes, N);
    tap_equal(nodes_claims(nodes, A, "l", N), 1, "goes on, too");
    tap_ok(!nodes_at(nodes, N)->last_unanswered, "without the mark");
    tap_equal(nodes_unlink(nodes, N, "l", "db", 7), 0, "and is unlinked");
    tap_equal(nodes_claims(nodes, A, "l", N), 0, "which ends it");
    nodes_close(nodes);
}

/* A restart is a touch of what goes on by it: for the table, and so for both sides. */
static void row_31_restart_is_a_touch(void)
{
    struct nodes *nodes = rows_begin(30000);
    struct nodes_file file;
    struct nodes_file other;
    set_release(nodes, "touch\n", "5\n");
    rows_claim(nodes, N, "web", 7, &file);
    nodes_run(nodes, 3500);
    restart(nodes, N);
    uint64_t begin_ms = nodes->true_ms;
    uint64_t lock = nodes_lock(nodes, N, "l");
    tap_equal(nodes_lookup(nodes, N, lock, "web"), 0, "its claim goes on");

    /* From now on the node applies nothing, and counts itself. */
    nodes_run(nodes, 100);
    nodes_hold(nodes, A, N, NODES_ENTRIES);
    nodes_run(nodes, 3000);
    tap_equal(nodes_claim(nodes, C, "l", "other", 8, &other), -EEXIST,
              "past the deadline of before nobody else gets it");
    uint64_t node_held_ms = 0;
    uint64_t granted_ms = 0;
    uint64_t theirs = nodes_lock(nodes, C, "l");
    uint32_t slot = nodes_ask_create(nodes, C, theirs, "other", true, 8);
    while (!granted_ms && nodes->true_ms < begin_ms + 15000) {
        uint32_t look = nodes_ask_lookup(nodes, N, lock, "web");
        if (nodes_answer(nodes, N, look) == 0) /* at once: its own, under its own count */
            node_held_ms = nodes->true_ms;
        else if (nodes_answer(nodes, N, look) == -EINPROGRESS)
            nodes_interrupt(nodes, N, look);
        nodes_run(nodes, 5);
        if (nodes_answer(nodes, C, slot) == 0)
            granted_ms = nodes->true_ms;
        else if (nodes_answer(nodes, C, slot) != -EINPROGRESS)
            slot = nodes_ask_create(nodes, C, theirs, "other", true, 8);
    }
    tap_ok(granted_ms > begin_ms + 4500 && granted_ms < begin_ms + 6000,
           "somebody else gets it %llu ms after the restart",
           (unsigned long long)(granted_ms - begin_ms));
    tap_ok(node_held_ms > begin_ms + 4000 && node_held_ms < granted_ms,
           "its node called it held until %llu ms after",
           (unsigned long long)(node_held_ms - begin_ms));
    nodes_close(nodes);
}

static bool expiry_logged(struct nodes *nodes, const void *context)
{
    (void)context;
    return nodes_logged(nodes, A, COMMAND_EXPIRE_CLAIM, N) > 0;
}

static bool starts_anew(struct nodes *nodes, const void *count)
{
    return nodes_logged(nodes, A, COMMAND_INCARNATION, N) > *(const uint32_t *)count;
}

/* A leader that has not applied a new incarnation logs the expiry of a claim that goes on by it;
 * and when that daemon dies, too, the claim ends. */
static void rows_41_45_void_expiry_of_claim(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    struct nodes_file other;
    set_release(nodes, "unlink\n", "10\n");
    rows_claim(nodes, N, "web", 7, &file);
    rows_renew(nodes, N, A);
    nodes_lose(nodes, N, A, NODES_RENEW);
    nodes_run(nodes, 9000);
    nodes->watched_count = 0;
    nodes_make_snapshot(nodes, N); /* so that the next daemon knows at once what it replaces */
    nodes_crash(nodes, N, false);
    nodes_run(nodes, 500);
    rows_hold_disks(nodes);
    uint32_t before = nodes_logged(nodes, A, COMMAND_INCARNATION, N);
    nodes_start(nodes, N);
    tap_ok(nodes_run_until(nodes, starts_anew, &before, 450), "a daemon starts anew, in the log");
    tap_ok(nodes_run_until(nodes, expiry_logged, NULL, 3000),
           "the leader, which has not applied that, logs the expiry of the older one's claim");
    rows_let_disks_go(nodes);
    nodes_let_go_all(nodes);
    nodes_run(nodes, 500);
    tap_equal(nodes_claims(nodes, A, "l", N), 1, "which is void: the claim goes on");
    tap_equal(nodes_lookup(nodes, N, nodes_lock(nodes, N, "l"), "web"), 0, "its node has it");
    nodes_run(nodes, 2 * NODES_TTL_MS);
    tap_equal(nodes_claims(nodes, A, "l", N), 1, "for as long as that lives");
    nodes_crash(nodes, N, true);
    uint64_t took_ms = rows_claim_at_last(nodes, C, "other", 8, 30000, &other);
    tap_ok(took_ms > NODES_TTL_MS / 2 && took_ms < 30000,
           "when it is dead, the claim ends, after %llu ms", (unsigned long long)took_ms);
    nodes_close(nodes);
}

/* A daemon starts anew while disks are slow. Its session, and what goes on by it, has a whole TTL
 * from when the leader applied the start, not from when it heard of it (rule C1). */
static void counted_from_applied_start(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    set_release(nodes, "unlink\n", "10\n");
    rows_claim(nodes, N, "web", 7, &file);
    nodes->watched_count = 0;
    nodes_make_snapshot(nodes, N);
    nodes_crash(nodes, N, false);
    rows_hold_disks(nodes);
    const uint32_t before = nodes_logged(nodes, A, COMMAND_INCARNATION, N);
    const uint32_t n = N;
    nodes_start(nodes, N);
    tap_ok(nodes_run_until(nodes, starts_anew, &before, 2000), "a daemon starts anew, in the log");
    nodes_run(nodes, NODES_TTL_MS - 2000);
    nodes_lose(nodes, N, A, NODES_RENEW);
    rows_let_disks_go(nodes);
    tap_ok(nodes_run_until(nodes, is_ready, &n, 500), "which is applied much later");
    nodes_run(nodes, NODES_TTL_MS - 1000);
    tap_equal(nodes_claims(nodes, A, "l", N), 1, "its claim has a whole TTL from then");
    nodes_run(nodes, 2000);
    tap_equal(nodes_claims(nodes, A, "l", N), 0, "and no more, without a renewal");
    nodes_close(nodes);
}

/* A claim is unlinked by another process of its node, and somebody else is granted it, while the
 * log of its node lags: nobody there is told any more that it is held. */
static void unlinked_while_log_lags(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    struct nodes_file other = {C, 0, 0};
    uint64_t token;
    uint64_t left_ms;
    set_release(nodes, "unlink\n", "10\n");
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
    tap_equal(nodes_claim(nodes, C, "l", "web", 9, &other), 0, "it is unlinked, and claimed again");
    tap_equal(nodes_answer(nodes, N, slot), -EINPROGRESS, "its node has not applied that");
    tap_equal(nodes_token(nodes, &file, &token), -EINPROGRESS, "and gives no number");
    tap_equal(nodes_lease(nodes, &file, &left_ms), -EINPROGRESS, "nor a lease");
    const struct process holder = {.pid = 7, .start = 70};
    const struct node_request read = {.op = NODE_OP_READ,
                                      .inode = open.inode,
                                      .handle = nodes_reply(nodes, N, opened)->handle,
                                      .ancestors = &holder,
                                      .ancestors_count = 1,
                                      .read = {.size = 64}};
    const uint32_t number = nodes_ask(nodes, N, read, 7);
    nodes_run(nodes, 100);
    tap_equal(nodes_answer(nodes, N, number), -EINPROGRESS, "nor is `token` read");
    nodes_let_go_all(nodes);
    nodes_run(nodes, 100);
    tap_equal(nodes_answer(nodes, N, slot), 0, "who unlinked it is told");
    tap_equal(rows_token(nodes, &file), -ESTALE, "and its handle is stale");
    tap_equal(nodes_answer(nodes, N, number), -ESTALE, "as `token` says, too");
    nodes_close(nodes);
}

/* The same where another process of its node unlocks or upgrades it, by a copy of its descriptor.
 */
static void unlocked_while_log_lags(enum node_flock how)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    struct nodes_file other;
    uint64_t token;
    uint64_t left_ms;
    nodes_open_file(nodes, N, "l", "f", 7, &file);
    nodes_open_file(nodes, C, "l", "f", 8, &other);
    tap_equal(nodes_flock(nodes, &file, NODE_FLOCK_SHARED, true, 7), 0, "one holds by flock");
    const uint32_t waits = nodes_ask_flock(nodes, &other, NODE_FLOCK_EXCLUSIVE, true, 8);
    nodes_run(nodes, 100);
    nodes_hold(nodes, A, N, NODES_ENTRIES);
    const uint32_t slot = nodes_ask_flock(nodes, &file, how, true, 9);
    tap_equal(nodes_wait(nodes, C, waits, 1000), 0, "a copy gives it up, and another one gets it");
    tap_equal(nodes_answer(nodes, N, slot), -EINPROGRESS, "its node has not applied that");
    tap_equal(nodes_token(nodes, &file, &token), -EINPROGRESS, "and gives no number");
    tap_equal(nodes_lease(nodes, &file, &left_ms), -EINPROGRESS, "nor a lease");
    nodes_let_go_all(nodes);
    nodes_run(nodes, 100);
    tap_equal(nodes_token(nodes, &file, &token), -ENODATA, "then it knows");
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
    tap_equal(nodes_answer(nodes, C, waits), -EINPROGRESS, "and the writer still waits");
    nodes_close(nodes);
}

/* The process that made a claim ends, another one has its handle, and the daemon dies before the
 * log has the end of it. That was no loss, so other claims survive the start; and so does this
 * one, until the next daemon hears that the process is no more. */
static void row_36_ended_with_its_process(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    struct nodes_file other;
    struct command command = {.claims_survive = false};
    set_release(nodes, "exit\n", "10\n");
    rows_claim(nodes, N, "web", 7, &file);
    tap_equal(nodes_at(nodes, N)->watched_pid, 7, "its process is watched");
    nodes_lose(nodes, N, A, NODES_COMMANDS);
    nodes_process_ended(nodes, N, 7);
    tap_equal(rows_token(nodes, &file), -ESTALE, "who has inherited the handle has nothing");
    tap_ok(nodes_at(nodes, N)->trusted, "nothing is lost");
    nodes_at(nodes, N)->watched_pid = 0;
    nodes_crash(nodes, N, false);
    nodes->watched_count = 0;
    nodes_let_go_all(nodes);
    nodes_start(nodes, N);
    const uint32_t at = N;
    tap_ok(nodes_run_until(nodes, is_ready, &at, 3000), "the next daemon");
    tap_ok(nodes_last_logged(nodes, A, COMMAND_INCARNATION, N, &command) && command.claims_survive,
           "lets claims go on");
    tap_equal(nodes_claims(nodes, A, "l", N), 1, "this one, too");
    tap_equal(nodes_claim(nodes, C, "l", "web", 8, &other), -EEXIST, "for everybody");
    tap_equal(nodes_at(nodes, N)->watched_pid, 7, "it asks whether its process lives");
    nodes_process_ended(nodes, N, 7);
    nodes_run(nodes, 100);
    tap_equal(nodes_claims(nodes, A, "l", N), 0, "with the answer it ends");
    tap_equal(nodes_claim(nodes, C, "l", "web", 8, &other), 0, "and is free at once");
    nodes_close(nodes);
}

static bool has_lost(struct nodes *nodes, const void *at)
{
    return nodes_at(nodes, *(const uint32_t *)at)->losses > 0;
}

/* Of several touch claims the first deadline counts, whichever was granted first: its node tells
 * the caller, before the leader does. */
static void two_touch_deadlines(const char *first_ttl, const char *second_ttl)
{
    struct nodes *nodes = rows_begin(30000);
    struct nodes_file files[2];
    const uint32_t n = N;
    const bool second = strcmp(second_ttl, "5\n") == 0;
    nodes_set(nodes, A, "l", ".limit", "unlimited\n");
    set_release(nodes, "touch\n", first_ttl);
    tap_equal(nodes_claim(nodes, N, "l", "one", 7, &files[0]), 0, "a claim to touch");
    nodes_set(nodes, A, "l", ".ttl", second_ttl);
    tap_equal(nodes_claim(nodes, N, "l", "two", 7, &files[1]), 0, "and another one");
    tap_ok(nodes_run_until(nodes, has_lost, &n, 6000), "one is not touched in time");
    tap_ok(nodes_at(nodes, N)->lost_handle == files[second].handle, "that with the shorter TTL");
    tap_equal(nodes_logged(nodes, A, COMMAND_EXPIRE_TOUCH, 0), 0, "its node knew first");
    tap_equal(rows_token(nodes, &files[!second]), 0, "the other one is held");
    nodes_close(nodes);
}

/* A daemon starts anew, and learns by a snapshot that its session has begun, with a claim that goes
 * on over the start. */
static void survives_by_snapshot(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    struct nodes_file other;
    set_release(nodes, "unlink\n", "10\n");
    rows_claim(nodes, N, "web", 7, &file);
    nodes_run(nodes, 300);
    nodes->watched_count = 0;
    nodes_crash(nodes, N, false);
    nodes_lose(nodes, 0, N, NODES_ENTRIES);
    nodes_start(nodes, N);
    nodes_run(nodes, 1000);
    rows_give_snapshot(nodes);
    tap_ok(nodes_at(nodes, N)->ready, "N is ready by a snapshot");
    tap_equal(nodes_claims(nodes, N, "l", N), 1, "its claim goes on");
    nodes_run(nodes, 2 * NODES_TTL_MS);
    tap_equal(nodes_claim(nodes, C, "l", "web", 8, &other), -EEXIST, "for as long as N lives");
    tap_equal(nodes_unlink(nodes, N, "l", "web", 7), 0, "until it is removed");
    tap_equal(nodes_claim(nodes, C, "l", "web", 8, &other), 0, "then others can claim");
    nodes_close(nodes);
}

/* What came of an unlink is found in a snapshot: who held the file has given it up, not lost it. */
static void unlinked_by_snapshot(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    struct nodes_file other;
    uint64_t lock = rows_keep_claims(nodes);
    rows_claim(nodes, N, "web", 7, &file);
    nodes_run(nodes, 300);
    nodes_lose(nodes, 0, N, NODES_ENTRIES);
    struct node_request request = {.op = NODE_OP_UNLINK, .inode = lock, .name = {"web", 3}};
    uint32_t unlink = nodes_ask(nodes, N, request, 7);
    rows_give_snapshot(nodes);
    tap_equal(nodes_answer(nodes, N, unlink), 0, "unlinked, says a snapshot");
    tap_ok(!nodes_noticed(nodes, N, NODE_NOTICE_LEASE_RAN_OUT), "nothing is called lost");
    tap_equal(node_claims_held(nodes_at(nodes, N)->node), 0, "a drain waits for nothing");
    tap_equal(nodes_claim(nodes, N, "l", "web", 7, &other), 0, "the same process can claim anew");
    nodes_close(nodes);
}

int main(void)
{
    row_02_lagging_holder_untouched();
    test_lease_ends_with_touch();
    row_12_dies_before_answering();
    row_31_restart_is_a_touch();
    rows_41_45_void_expiry_of_claim();
    row_36_ended_with_its_process();
    unlinked_while_log_lags();
    unlocked_while_log_lags(NODE_FLOCK_UNLOCK);
    unlocked_while_log_lags(NODE_FLOCK_EXCLUSIVE);
    downgrade_times_out();
    counted_from_applied_start();
    two_touch_deadlines("5\n", "20\n");
    two_touch_deadlines("20\n", "5\n");
    survives_by_snapshot();
    unlinked_by_snapshot();
    return tap_done();
}

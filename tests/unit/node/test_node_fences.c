/*
 * Tests the fencing of claims, that is, pausing and killing holders that lose their lock (rule
 * C30). It covers which claims are fenced, their grace periods, and how long a lost lock is
 * withheld from the next holder.
 */
#include <stdio.h>
#include <string.h>

#include "fs/base/defaults.h"
#include "fs/lockfs.h"
#include "interleavings.h"

enum { HOLDER = 7, WAITER = 8, OPERATOR = 9, SIGNAL = 10, SHARER = 11 };

static const char *const kinds[] = {
    [CLAIM_CREATE] = "O_EXCL", [CLAIM_FLOCK] = "flock", [CLAIM_FCNTL] = "fcntl"};

static struct nodes *begin(enum claim_kind kind, struct nodes_file *ret_file)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    nodes_set(nodes, A, ".lockfs", "settings", "fence on\n");
    rows_checkpoint(nodes, N);
    rows_hold(nodes, N, "a", kind, HOLDER, ret_file);
    return nodes;
}

static enum fence_verdict verdict(const struct nodes *nodes)
{
    return nodes_verdict(nodes, N, HOLDER);
}

static bool must_stop(struct nodes *nodes, const void *context)
{
    (void)context;
    return verdict(nodes) >= FENCE_PAUSE;
}

static bool is_decided(struct nodes *nodes, const void *context)
{
    (void)context;
    return verdict(nodes) != FENCE_PAUSE;
}

static void cut_from(struct nodes *nodes, uint32_t first)
{
    for (uint32_t at = first; at <= N; at++)
        nodes_cut(nodes, at);
}

static void pause_tree(struct nodes *nodes, bool is_found)
{
    nodes_run_until(nodes, must_stop, NULL, NODES_TTL_MS);
    nodes_report(nodes, N, HOLDER, FENCE_PAUSED, is_found);
}

static enum fence_verdict heal(struct nodes *nodes)
{
    for (uint32_t at = A; at <= N; at++)
        nodes_heal(nodes, at);
    nodes_run_until(nodes, is_decided, NULL, NODES_TTL_MS);
    return verdict(nodes);
}

static int on_loss(struct nodes *nodes, const struct nodes_file *file, int32_t number)
{
    const struct node_request request = {.op = NODE_OP_IOC_ON_LOSS,
                                         .inode = file->inode,
                                         .handle = file->handle,
                                         .signal = {.number = number}};
    return nodes_answer(nodes, N, nodes_ask(nodes, N, request, HOLDER));
}

static void test_verdicts(void)
{
    const struct fence fence = {.id = 1, .lease_ms = 7000, .margin_ms = 1000};
    static const struct {
        struct fence_times times;
        enum fence_verdict verdict;
        int64_t until_ms;
    } rows[] = {{{3499, 0}, FENCE_RUN, 3500},
                {{5999, 0}, FENCE_PREPARE, 6000},
                {{6000, 0}, FENCE_PAUSE, INT64_MAX},
                {{52000, 51000}, FENCE_RUN, 54500},
                {{INT64_C(1) << 40, 0}, FENCE_PAUSE, INT64_MAX}};
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        int64_t until_ms;
        tap_ok(fence_verdict(&fence, &rows[i].times, &until_ms) == rows[i].verdict &&
                   until_ms == rows[i].until_ms,
               "verdict %zu and its end are right", i);
    }
}

static void test_outage(enum claim_kind kind, uint64_t outage_ms)
{
    struct nodes_file file;
    struct nodes *nodes = begin(kind, &file);
    const uint64_t end_ms = nodes->true_ms + outage_ms;
    const uint64_t token = nodes_fence(nodes, N, HOLDER)->token;
    uint64_t after = 0;
    cut_from(nodes, A);
    pause_tree(nodes, true);
    nodes_run(nodes, end_ms - nodes->true_ms);
    nodes_take_over(nodes, N, 0);
    tap_equal(verdict(nodes), FENCE_PAUSE,
              "%s: the holder is paused during an outage and a live restart", kinds[kind]);
    tap_ok(heal(nodes) == FENCE_RUN && !nodes_token(nodes, &file, &after) && after == token,
           "%s: the holder goes on with its token after %llu ms", kinds[kind],
           (unsigned long long)outage_ms);
    nodes_cut(nodes, N);
    nodes_run(nodes, NODES_TTL_MS + LIMIT_FENCE_REPORT_MS);
    tap_equal(nodes_at(nodes, N)->losses, 1, "%s: the old report gives no grace in the next cut",
              kinds[kind]);
    nodes_close(nodes);
}

/* Time without a quorum does not count towards a node's heartbeat age, so the claim survives even
 * an outage that is longer than the setting `away`. */
static void test_long_outage(void)
{
    struct nodes_file file;
    struct nodes *nodes = begin(CLAIM_FLOCK, &file);
    static char text[NODE_METRICS_BYTES + 1];
    uint64_t token;
    cut_from(nodes, A);
    pause_tree(nodes, true);
    nodes_run(nodes, 2 * (uint64_t)DEFAULT_AWAY_MS);
    tap_equal(verdict(nodes), FENCE_PAUSE, "a holder stays paused during an outage of ten minutes");
    node_write_metrics(nodes_at(nodes, N)->node, text);
    tap_ok(strstr(text, "\nlockfs_fence_paused 1\n") != NULL, "the metrics still count its pause");
    tap_ok(heal(nodes) == FENCE_RUN && !nodes_token(nodes, &file, &token),
           "the holder goes on with its lock afterwards");
    nodes_close(nodes);
}

static void test_next_holder(enum claim_kind kind, bool by_snapshot)
{
    struct nodes_file file, next;
    struct nodes *nodes = begin(kind, &file);
    const uint32_t slot = rows_ask_claim(nodes, C, "b", CLAIM_FLOCK, true, WAITER, &next);
    cut_from(nodes, N);
    pause_tree(nodes, true);
    tap_ok(nodes_wait(nodes, C, slot, NODES_TTL_MS / 7) == -EINPROGRESS &&
               !nodes_wait(nodes, C, slot, NODES_TTL_MS / 10),
           "%s: a waiter gets the lock after the pause, and within the TTL", kinds[kind]);
    for (uint32_t at = A; by_snapshot && at <= C; at++)
        nodes_make_snapshot(nodes, at);
    tap_equal(heal(nodes), FENCE_KILL, "%s: the old holder is killed without being resumed",
              kinds[kind]);
    nodes_report(nodes, N, HOLDER, FENCE_KILLED, true);
    tap_equal(nodes_fence(nodes, N, HOLDER)->id, 0, "%s: the fence ends with the report",
              kinds[kind]);
    nodes_close(nodes);
}

static uint32_t ask_bytes(struct nodes *nodes, const struct nodes_file *file, enum node_flock how,
                          uint64_t start, uint64_t end)
{
    const struct node_request request = {
        .op = NODE_OP_SETLK,
        .inode = file->inode,
        .handle = file->handle,
        .fcntl = {.how = how, .start = start, .end = end, .owner = HOLDER}};
    return nodes_ask(nodes, N, request, HOLDER);
}

/* The leader gets the request that N has just made, but N does not learn the result. */
static void hide_result(struct nodes *nodes)
{
    nodes_run(nodes, 100);
    cut_from(nodes, N);
    nodes_let_go_all(nodes);
    pause_tree(nodes, true);
    nodes_run(nodes, 2 * NODES_TTL_MS);
}

static enum fence_verdict heal_by_snapshot(struct nodes *nodes)
{
    for (uint32_t at = A; at <= C; at++)
        nodes_make_snapshot(nodes, at);
    return heal(nodes);
}

/* Claims on an ordinary file expire only if somebody wants them. */
static struct nodes *begin_ordinary(struct nodes_file *ret_file)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    nodes_set(nodes, A, ".lockfs", "settings", "fence on\n");
    nodes_set(nodes, A, "l", ".release", "never");
    nodes_run(nodes, 300);
    nodes_open_file(nodes, N, "l", "data", HOLDER, ret_file);
    return nodes;
}

/* The holder of bytes 0 to 9 converts those from `first` on. */
static void test_conversion_in_snapshot(uint64_t first, bool is_wanted)
{
    struct nodes_file file, next;
    struct nodes *nodes = begin_ordinary(&file);
    nodes_wait(nodes, N, ask_bytes(nodes, &file, NODE_FLOCK_SHARED, 0, 9), NODES_TTL_MS);
    nodes_lose(nodes, 0, N, NODES_ENTRIES);
    ask_bytes(nodes, &file, NODE_FLOCK_EXCLUSIVE, first, 9);
    hide_result(nodes);
    if (is_wanted) {
        nodes_open_file(nodes, C, "l", "data", WAITER, &next);
        const uint32_t slot =
            nodes_ask_fcntl(nodes, &next, NODE_FLOCK_SHARED, true, WAITER, WAITER);
        nodes_wait(nodes, C, slot, NODES_TTL_MS);
        nodes_release(nodes, &next);
    }
    tap_equal(heal_by_snapshot(nodes), is_wanted ? FENCE_KILL : FENCE_RUN,
              "a snapshot shows that bytes from %d on were converted, and %s", (int)first,
              is_wanted ? "have expired" : "are still held");
    nodes_close(nodes);
}

static void test_upgrade_in_snapshot(void)
{
    struct nodes_file file;
    struct nodes *nodes = begin_ordinary(&file);
    nodes_flock(nodes, &file, NODE_FLOCK_SHARED, false, HOLDER);
    nodes_lose(nodes, 0, N, NODES_ENTRIES);
    nodes_ask_flock(nodes, &file, NODE_FLOCK_EXCLUSIVE, true, HOLDER);
    hide_result(nodes);
    tap_equal(heal_by_snapshot(nodes), FENCE_RUN,
              "a shared flock that an upgrade has ended does not count as lost");
    nodes_close(nodes);
}

/* A node that has not yet applied a downgrade still shows the claim as exclusive. */
static void test_exclusive_again_in_snapshot(bool after_downgrade)
{
    struct nodes_file file;
    struct nodes *nodes = begin_ordinary(&file);
    nodes_flock(nodes, &file, NODE_FLOCK_EXCLUSIVE, false, HOLDER);
    nodes_lose(nodes, 0, N, NODES_ENTRIES);
    if (after_downgrade)
        nodes_interrupt(nodes, N, nodes_ask_flock(nodes, &file, NODE_FLOCK_SHARED, true, HOLDER));
    nodes_ask_flock(nodes, &file, NODE_FLOCK_EXCLUSIVE, true, HOLDER);
    hide_result(nodes);
    struct nodes_file next;
    nodes_open_file(nodes, C, "l", "data", WAITER, &next);
    nodes_wait(nodes, C, nodes_ask_flock(nodes, &next, NODE_FLOCK_SHARED, true, WAITER),
               NODES_TTL_MS);
    nodes_release(nodes, &next);
    tap_equal(heal_by_snapshot(nodes), after_downgrade ? FENCE_RUN : FENCE_KILL,
              "a second exclusive flock %s",
              after_downgrade ? "after an interrupted downgrade is an upgrade, so nothing is lost"
                              : "gives nothing back, so the expired claim is lost");
    nodes_close(nodes);
}

/* Once the claim of the upgrade has expired, the leader ends the empty session too. */
static void test_upgrade_in_ended_session(void)
{
    struct nodes_file file;
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    nodes_set(nodes, A, ".lockfs", "settings", "fence on\n");
    nodes_open_file(nodes, N, "l", "a", HOLDER, &file);
    nodes_flock(nodes, &file, NODE_FLOCK_SHARED, false, HOLDER);
    nodes_lose(nodes, 0, N, NODES_ENTRIES);
    nodes_ask_flock(nodes, &file, NODE_FLOCK_EXCLUSIVE, true, HOLDER);
    hide_result(nodes);
    tap_ok(nodes_logged(nodes, A, COMMAND_EXPIRE_SESSION, N) &&
               heal_by_snapshot(nodes) == FENCE_RUN,
           "a caller that waits for an upgrade is not killed if a snapshot ends its session");
    nodes_close(nodes);
}

/* The holder has an fcntl lock and a flock, and releases only the fcntl lock. */
static void test_unlock_in_snapshot(void)
{
    struct nodes_file file;
    struct nodes *nodes = begin_ordinary(&file);
    nodes_flock(nodes, &file, NODE_FLOCK_SHARED, false, HOLDER);
    nodes_wait(nodes, N, ask_bytes(nodes, &file, NODE_FLOCK_SHARED, 0, 9), NODES_TTL_MS);
    nodes_lose(nodes, 0, N, NODES_ENTRIES);
    ask_bytes(nodes, &file, NODE_FLOCK_UNLOCK, 0, 9);
    hide_result(nodes);
    tap_ok(heal_by_snapshot(nodes) == FENCE_RUN && !rows_token(nodes, &file),
           "bytes that were unlocked before a snapshot do not count as lost");
    nodes_close(nodes);
}

static void test_no_grace(void)
{
    struct nodes_file file;
    struct nodes *nodes = begin(CLAIM_FLOCK, &file);
    cut_from(nodes, N);
    pause_tree(nodes, false);
    nodes_run(nodes, NODES_TTL_MS / 7);
    tap_ok(rows_is_lost(nodes, &file) && nodes_at(nodes, N)->losses == 1 &&
               verdict(nodes) == FENCE_KILL,
           "a claim in doubt is lost if nobody was paused");
    nodes_close(nodes);
}

static uint32_t ask_as_sharer(struct nodes *nodes, const struct nodes_file *file,
                              struct node_request request)
{
    request.inode = file->inode;
    request.handle = file->handle;
    return nodes_ask(nodes, N, request, SHARER);
}

static bool polls_as_lost(struct nodes *nodes, const struct nodes_file *file)
{
    const uint32_t slot = ask_as_sharer(nodes, file, (struct node_request){.op = NODE_OP_POLL});
    return nodes_reply(nodes, N, slot)->number != 0;
}

/* The calls come from a process that shares the holder's descriptor, but is not paused. */
static void test_calls_in_doubt(enum claim_kind kind)
{
    static const struct {
        const char *name;
        struct node_request request;
    } questions[] = {{"TOKEN", {.op = NODE_OP_IOC_TOKEN}},
                     {"LEASE", {.op = NODE_OP_IOC_LEASE}},
                     {"SLOT", {.op = NODE_OP_IOC_SLOT}},
                     {"ON_LOSS", {.op = NODE_OP_IOC_ON_LOSS, .signal.number = SIGNAL}},
                     {"read", {.op = NODE_OP_READ, .read.size = 1}}};
    struct nodes_file file;
    struct nodes *nodes = begin(kind, &file);
    const uint64_t token = nodes_fence(nodes, N, HOLDER)->token;
    uint64_t after = 0;
    cut_from(nodes, A);
    pause_tree(nodes, true);
    nodes_run(nodes, NODES_TTL_MS);
    for (size_t i = 0; i < sizeof questions / sizeof *questions; i++)
        tap_equal(nodes_answer(nodes, N, ask_as_sharer(nodes, &file, questions[i].request)),
                  -ETIMEDOUT, "%s: %s does not confirm a claim in doubt", kinds[kind],
                  questions[i].name);
    tap_ok(!polls_as_lost(nodes, &file), "%s: poll reports no loss", kinds[kind]);

    const struct node_request write = {.op = NODE_OP_WRITE, .write.data = {"x", 1}};
    uint32_t slot = ask_as_sharer(nodes, &file, write);
    tap_equal(nodes_wait(nodes, N, slot, 60000), -ETIMEDOUT, "%s: a write times out", kinds[kind]);
    if (kind != CLAIM_CREATE) {
        slot = kind == CLAIM_FLOCK
                   ? nodes_ask_flock(nodes, &file, NODE_FLOCK_EXCLUSIVE, false, SHARER)
                   : nodes_ask_fcntl(nodes, &file, NODE_FLOCK_EXCLUSIVE, false, HOLDER, SHARER);
        tap_equal(nodes_wait(nodes, N, slot, 60000), -ETIMEDOUT, "%s: locking again times out",
                  kinds[kind]);
    }
    tap_ok(heal(nodes) == FENCE_RUN && !nodes_token(nodes, &file, &after) && after == token,
           "%s: the holder goes on with its token after all these calls", kinds[kind]);
    nodes_close(nodes);
}

static void test_answer_after_doubt(void)
{
    struct nodes_file file;
    struct nodes *nodes = begin(CLAIM_FLOCK, &file);
    cut_from(nodes, N);
    pause_tree(nodes, true);
    nodes_run(nodes, NODES_TTL_MS);
    tap_equal(rows_token(nodes, &file), -ETIMEDOUT, "a node that is cut off knows of no expiry");
    tap_ok(heal(nodes) == FENCE_KILL && rows_is_lost(nodes, &file) && polls_as_lost(nodes, &file),
           "the calls report the loss once the cluster has answered");
    nodes_close(nodes);
}

static void test_stall_before_report(void)
{
    struct nodes_file file;
    struct nodes *nodes = begin(CLAIM_FLOCK, &file);
    cut_from(nodes, A);
    nodes_run_until(nodes, must_stop, NULL, NODES_TTL_MS);
    nodes_run(nodes, NODES_TTL_MS / 7 + 100);
    nodes_stop(nodes, N);
    nodes_run(nodes, 3 * (uint64_t)LIMIT_FENCE_REPORT_MS);
    nodes_continue(nodes, N);
    nodes_run(nodes, 100);
    nodes_report(nodes, N, HOLDER, FENCE_PAUSED, true);
    tap_equal(
        heal(nodes), FENCE_RUN,
        "a holder goes on although its node has stalled before reading the report of the pause");
    nodes_close(nodes);
}

static void test_many_fences(void)
{
    struct nodes_file file;
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    nodes_set(nodes, A, ".lockfs", "settings", "fence on\n");
    nodes_set(nodes, A, "l", ".limit", "unlimited");
    for (uint32_t i = 0; i < 1000; i++) {
        char name[16];
        snprintf(name, sizeof name, "f%u", i);
        rows_hold(nodes, N, name, CLAIM_FLOCK, HOLDER + i, &file);
    }
    cut_from(nodes, N);
    nodes_run_until(nodes, must_stop, NULL, NODES_TTL_MS);
    nodes_run(nodes, NODES_TTL_MS / 7 + LIMIT_FENCE_REPORT_MS + 500);
    tap_equal(nodes_at(nodes, N)->losses, 0, "the fencer gets more time to pause many holders");
    nodes_run(nodes, 1000);
    tap_ok(nodes_at(nodes, N)->losses > 0, "many claims are lost if the fencer never reports");
    nodes_close(nodes);
}

static void test_given_back(enum claim_kind kind)
{
    struct nodes_file file;
    struct nodes *nodes = begin(kind, &file);
    cut_from(nodes, N);
    if (kind == CLAIM_FLOCK)
        nodes_ask_flock(nodes, &file, NODE_FLOCK_UNLOCK, false, HOLDER);
    else if (kind == CLAIM_FCNTL)
        nodes_ask_fcntl(nodes, &file, NODE_FLOCK_UNLOCK, false, HOLDER, HOLDER);
    else
        nodes_release(nodes, &file);
    tap_ok(!nodes_run_until(nodes, must_stop, NULL, 2 * (uint64_t)NODES_TTL_MS),
           "%s: a program that gives its lock back during a cut is left alone", kinds[kind]);
    nodes_close(nodes);
}

static uint32_t closer_after(struct nodes *nodes, const struct nodes_file *file, uint32_t pid)
{
    const struct node_request flush = {.op = NODE_OP_FLUSH,
                                       .inode = file->inode,
                                       .handle = file->handle,
                                       .fcntl.owner = 1000 + pid};
    const struct node_needs needs = node_needs_of(nodes_at(nodes, N)->node, &flush);
    if (needs.closer_pid || needs.slot_for_flush)
        nodes_answer(nodes, N, nodes_ask(nodes, N, flush, pid));
    return nodes_fence(nodes, N, HOLDER)->processes[FENCE_CLOSER_AT].pid;
}

static void test_closer(void)
{
    struct nodes_file file;
    struct nodes *nodes = begin(CLAIM_FCNTL, &file);
    tap_equal(closer_after(nodes, &file, WAITER), 0,
              "a close by another process leaves an fcntl lock to its locker");
    tap_equal(closer_after(nodes, &file, HOLDER), HOLDER,
              "a fence shows that an fcntl lock has outlasted its locker's close");
    nodes_close(nodes);

    nodes = begin(CLAIM_FLOCK, &file);
    tap_ok(!closer_after(nodes, &file, WAITER) && closer_after(nodes, &file, HOLDER) == HOLDER,
           "the fence of a flock shows whether its locker has closed the file");
    nodes_wait(nodes, N, ask_bytes(nodes, &file, NODE_FLOCK_EXCLUSIVE, 0, 9), NODES_TTL_MS);
    const struct node_request flush = {
        .op = NODE_OP_FLUSH, .inode = file.inode, .handle = file.handle, .fcntl.owner = HOLDER};
    const struct node_needs needs = node_needs_of(nodes_at(nodes, N)->node, &flush);
    tap_ok(needs.slot_for_flush && needs.closer_pid,
           "the node asks who closes a flock even if that close releases fcntl locks");
    nodes_close(nodes);
}

static void test_closer_of_created_file(void)
{
    struct nodes_file file;
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    nodes_set(nodes, A, ".lockfs", "settings", "fence on\n");
    const uint32_t slot = rows_ask_claim(nodes, N, "a", CLAIM_CREATE, false, HOLDER, &file);
    tap_ok(!nodes_wait(nodes, N, slot, NODES_TTL_MS) && !nodes_reply(nodes, N, slot)->no_flush,
           "the kernel is asked to report each close of a fenced O_EXCL claim");
    nodes_file_of(nodes, N, slot, &file);
    tap_equal(closer_after(nodes, &file, HOLDER), HOLDER,
              "the fence of an O_EXCL claim shows that its creator has closed the file");
    nodes_close(nodes);
}

static void test_exemptions(void)
{
    struct nodes_file file;
    struct nodes *nodes = begin(CLAIM_CREATE, &file);
    tap_ok(!on_loss(nodes, &file, SIGNAL) && !nodes_fence(nodes, N, HOLDER)->id,
           "a holder that wants a signal has no fence");
    tap_ok(!on_loss(nodes, &file, 0) && nodes_fence(nodes, N, HOLDER)->id,
           "the fence is back when the signal is cancelled");
    tap_ok(!nodes_unlink(nodes, N, "l", "a", OPERATOR) && !nodes_fence(nodes, N, HOLDER)->id,
           "an unlink kills nobody");
    nodes_set(nodes, A, ".lockfs", "settings", "fence off\n");
    rows_hold(nodes, N, "b", CLAIM_FLOCK, HOLDER, &file);
    tap_equal(on_loss(nodes, &file, SIGNAL | LOCKFS_ON_LOSS_PAUSE), -EOPNOTSUPP,
              "a guard learns that fencing is off");
    nodes_set(nodes, A, ".lockfs", "settings", "fence on\n");
    nodes_run(nodes, 500);
    tap_equal(nodes_fence(nodes, N, HOLDER)->id, 0, "the setting applies to later grants only");
    nodes_close(nodes);
}

static void take_away(struct nodes *nodes, enum fence_cause cause)
{
    struct nodes_file file;
    if (cause == FENCE_LOCK_BROKEN && !nodes_open_file(nodes, C, "l", "a", OPERATOR, &file))
        nodes_ask_force(nodes, &file, 0);
    for (int i = 0; cause == FENCE_DAEMON_STOPS && i < 2; i++)
        nodes_event(nodes, N, &(struct node_event){.type = NODE_EVENT_DRAIN});
}

static bool is_held_after(struct nodes *nodes, uint64_t ms)
{
    nodes_run(nodes, ms);
    return nodes_claims(nodes, A, "l", N);
}

static void test_kill_first(enum claim_kind kind, enum fence_cause cause)
{
    struct nodes_file file;
    struct nodes *nodes = begin(kind, &file);
    take_away(nodes, cause);
    tap_ok(is_held_after(nodes, 2000) && nodes_fence(nodes, N, HOLDER)->cause == cause &&
               !nodes_at(nodes, N)->drained,
           "%s, %s: the claim stays while its holder is being killed", kinds[kind],
           fence_cause_name(cause));
    nodes_report(nodes, N, HOLDER, FENCE_KILLED, true);
    tap_ok(!is_held_after(nodes, 100), "%s, %s: the claim ends with the report", kinds[kind],
           fence_cause_name(cause));
    nodes_close(nodes);
}

static void test_promise(enum fence_cause cause, bool closes)
{
    struct nodes_file file;
    struct nodes *nodes = begin(CLAIM_FLOCK, &file);
    uint64_t left_ms = 0;
    on_loss(nodes, &file, SIGNAL);
    nodes_lease(nodes, &file, &left_ms);
    const uint64_t end_ms = nodes->true_ms + left_ms;
    nodes_run(nodes, 3000);
    take_away(nodes, cause);
    tap_ok(is_held_after(nodes, closes ? 500 : end_ms - nodes->true_ms - 1) &&
               rows_is_lost(nodes, &file),
           "%s: the holder is told, and its promised lease is kept", fence_cause_name(cause));
    if (closes)
        nodes_release(nodes, &file);
    tap_ok(!is_held_after(nodes, 100), "%s: the claim ends with the %s", fence_cause_name(cause),
           closes ? "close" : "promise");
    char history[1 << 14];
    nodes_read(nodes, A, ".lockfs", "history", OPERATOR, 0, history, sizeof history);
    tap_ok(strstr(history, cause == FENCE_DAEMON_STOPS ? "\"cause\":\"stop\""
                                                       : "\"cause\":\"forced\"") != NULL,
           "%s: the history names the cause of the loss", fence_cause_name(cause));
    nodes_close(nodes);
}

/* An fcntl request on a second handle is in flight when the holder asks for its lease. The test
 * plays the I/O layer, which counts the promises that it has queued and written. */
static void test_promise_for_request(void)
{
    struct nodes_file file, second;
    struct nodes *nodes = begin_ordinary(&file);
    struct node_io_counts *counts = &nodes_at(nodes, N)->io_counts;
    uint64_t lease_ms;
    nodes_open_file(nodes, N, "l", "data", HOLDER, &second);
    nodes_wait(nodes, N, ask_bytes(nodes, &file, NODE_FLOCK_SHARED, 0, 9), NODES_TTL_MS);
    nodes_lease(nodes, &file, &lease_ms);
    ask_bytes(nodes, &second, NODE_FLOCK_EXCLUSIVE, 10, 19);
    counts->promises_queued = 1;
    tap_equal(nodes_lease(nodes, &file, &lease_ms), -ERESTART,
              "a lease is not reported before the promise for the owner's other handle is written");
    counts->promises_written = 1;
    tap_equal(nodes_lease(nodes, &file, &lease_ms), 0, "the lease is reported after that write");
    nodes_close(nodes);
}

static void test_guard(void)
{
    struct nodes_file file;
    struct nodes *nodes = begin(CLAIM_FLOCK, &file);
    on_loss(nodes, &file, SIGNAL | LOCKFS_ON_LOSS_PAUSE);
    cut_from(nodes, A);
    pause_tree(nodes, true);
    nodes_run(nodes, NODES_TTL_MS);
    tap_ok(rows_token(nodes, &file) == -ETIMEDOUT && heal(nodes) == FENCE_RUN &&
               !rows_token(nodes, &file),
           "a guard may ask about a claim in doubt");
    take_away(nodes, FENCE_LOCK_BROKEN);
    tap_ok(is_held_after(nodes, LIMIT_FENCE_GUARD_MS - 1) && verdict(nodes) == FENCE_RUN,
           "a guard gets time to end its command");
    tap_ok(is_held_after(nodes, 500) && verdict(nodes) == FENCE_KILL,
           "the fencer kills the command of a guard that does nothing");
    nodes_close(nodes);
}

static int try_lock(struct nodes *nodes, enum claim_kind kind, uint32_t pid)
{
    struct nodes_file file;
    return nodes_wait(nodes, N, rows_ask_claim(nodes, N, "a", kind, false, pid, &file), 1000);
}

static int convert(struct nodes *nodes, const struct nodes_file *file, enum claim_kind kind,
                   enum node_flock how)
{
    return nodes_wait(nodes, N,
                      kind == CLAIM_FLOCK
                          ? nodes_ask_flock(nodes, file, how, false, HOLDER)
                          : nodes_ask_fcntl(nodes, file, how, false, HOLDER, HOLDER),
                      1000);
}

static void test_no_fencer(enum claim_kind kind)
{
    struct nodes_file file;
    struct nodes_file waiter;
    struct nodes *nodes = begin(kind, &file);
    bool *lacks_fencer = &nodes_at(nodes, N)->io_counts.lacks_fencer;
    *lacks_fencer = true;
    tap_equal(try_lock(nodes, kind, WAITER), -ENOLCK, "%s is refused without a fencer",
              kinds[kind]);
    tap_ok(nodes_noticed(nodes, N, NODE_NOTICE_NO_FENCER), "the refusal is logged");
    const char *problem = node_problem(nodes_at(nodes, N)->node);
    tap_ok(problem && strstr(problem, "fencer"), "/healthz names the missing fencer");
    if (kind == CLAIM_CREATE) {
        nodes_release(nodes, &file);
    } else {
        tap_equal(convert(nodes, &file, kind, NODE_FLOCK_SHARED), 0, "a holder can downgrade");
        tap_equal(convert(nodes, &file, kind, NODE_FLOCK_EXCLUSIVE), 0, "a holder can upgrade");
        *lacks_fencer = false;
        const uint32_t slot = rows_ask_claim(nodes, N, "a", kind, true, WAITER, &waiter);
        nodes_run(nodes, 500);
        *lacks_fencer = true;
        tap_equal(convert(nodes, &file, kind, NODE_FLOCK_UNLOCK), 0, "a holder can unlock");
        tap_equal(nodes_wait(nodes, N, slot, 1000), -ENOLCK, "a waiter is refused in its turn");
    }
    nodes_set(nodes, A, ".lockfs", "settings", "fence off\n");
    nodes_run(nodes, 500);
    tap_equal(try_lock(nodes, kind, SHARER), 0, "the lock is free, and granted with fencing off");
    tap_ok(!node_problem(nodes_at(nodes, N)->node), "a node needs no fencer with fencing off");
    nodes_close(nodes);
}

int main(void)
{
    test_verdicts();
    for (enum claim_kind kind = CLAIM_CREATE; kind <= CLAIM_FCNTL; kind++) {
        test_outage(kind, 12000);
        test_outage(kind, 40000);
        test_next_holder(kind, false);
        test_next_holder(kind, true);
        test_calls_in_doubt(kind);
        test_given_back(kind);
        test_kill_first(kind, FENCE_LOCK_BROKEN);
        test_kill_first(kind, FENCE_DAEMON_STOPS);
    }
    test_long_outage();
    for (uint64_t first = 0; first < 10; first += 5) {
        test_conversion_in_snapshot(first, false);
        test_conversion_in_snapshot(first, true);
    }
    test_upgrade_in_snapshot();
    test_exclusive_again_in_snapshot(false);
    test_exclusive_again_in_snapshot(true);
    test_upgrade_in_ended_session();
    test_unlock_in_snapshot();
    test_no_grace();
    test_answer_after_doubt();
    test_stall_before_report();
    test_many_fences();
    test_closer();
    test_no_fencer(CLAIM_CREATE);
    test_no_fencer(CLAIM_FLOCK);
    test_no_fencer(CLAIM_FCNTL);
    test_closer_of_created_file();
    test_exemptions();
    for (int closes = 0; closes < 2; closes++) {
        test_promise(FENCE_LOCK_BROKEN, closes);
        test_promise(FENCE_DAEMON_STOPS, closes);
    }
    test_promise_for_request();
    test_guard();
    return tap_done();
}

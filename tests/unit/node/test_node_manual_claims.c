/*
 * Tests manual claims, which `lockfs lock` takes and which need no process (rule C27). It covers
 * their expiry across leader changes, full disks, and a timeout of the KEEP command that makes a
 * claim manual.
 */
#include "fs/lockfs.h"
#include "interleavings.h"

enum { MINUTE_MS = 60 * 1000, STRETCHED_MS = 60 * (1000 + NODE_MAX_DRIFT_PERMILLE_DEFAULT) };

static uint32_t ask(struct nodes *nodes, const struct nodes_file *file, enum node_op op,
                    uint64_t duration_ms)
{
    const struct lockfs_manual manual = {.duration_ms = duration_ms, .holder = "ops"};
    const struct node_request request = {.op = op,
                                         .inode = file->inode,
                                         .handle = file->handle,
                                         .structure = {(const char *)&manual, sizeof manual}};
    return nodes_ask(nodes, file->at, request, 7);
}

static int call(struct nodes *nodes, const struct nodes_file *file, enum node_op op,
                uint64_t duration_ms)
{
    return nodes_wait(nodes, file->at, ask(nodes, file, op, duration_ms), 2 * NODES_OP_TIMEOUT_MS);
}

static struct nodes *begin(uint32_t at, struct nodes_file *ret_file)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    rows_hold(nodes, at, "a", CLAIM_FLOCK, 7, ret_file);
    return nodes;
}

static bool is_free(struct nodes *nodes, const void *context)
{
    (void)context;
    return !nodes_claims(nodes, B, "l", 0);
}

static void test_time(void)
{
    struct nodes_file file;
    struct nodes *nodes = begin(N, &file);
    tap_equal(call(nodes, &file, NODE_OP_IOC_KEEP, 0), 0, "a claim is kept without a time");
    nodes_run(nodes, 3 * LIMIT_MANUAL_STEP_MS);
    tap_equal(nodes_logged(nodes, A, COMMAND_COUNT_TIME, 0), 0,
              "a claim without a time logs no COUNT_TIME");
    call(nodes, &file, NODE_OP_IOC_KEEP, MINUTE_MS);
    nodes_run(nodes, MINUTE_MS / 2 + 1234);
    call(nodes, &file, NODE_OP_IOC_KEEP, MINUTE_MS);
    tap_ok(!nodes_run_until(nodes, is_free, NULL, STRETCHED_MS - 10),
           "a renewal counts in full, even if the leader's clock is fast");
    tap_ok(nodes_run_until(nodes, is_free, NULL, 2 * NODES_HEARTBEAT_MS),
           "a manual claim ends when its time is over");
    tap_ok(nodes_logged(nodes, A, COMMAND_COUNT_TIME, 0) < 30,
           "counting the time takes few entries");
    nodes_close(nodes);
}

static void test_renewals_of_another_claim(uint32_t pause_ms, uint64_t other_ms)
{
    enum { TIME_MS = MINUTE_MS / 60, END_MS = STRETCHED_MS / 60 };
    struct nodes_file file;
    struct nodes_file other;
    struct nodes *nodes = begin(A, &file);
    nodes_mkdir(nodes, A, "other");
    nodes_open_file(nodes, A, "other", "a", 7, &other);
    nodes_flock(nodes, &other, NODE_FLOCK_EXCLUSIVE, false, 7);
    call(nodes, &other, NODE_OP_IOC_KEEP, MINUTE_MS);
    nodes_run(nodes, 500);
    const uint64_t began_ms = nodes->true_ms;
    call(nodes, &file, NODE_OP_IOC_KEEP, TIME_MS);
    while (!is_free(nodes, NULL) && nodes->true_ms < began_ms + END_MS + TIME_MS / 4) {
        call(nodes, &other, NODE_OP_IOC_KEEP, other_ms);
        nodes_run(nodes, pause_ms);
    }
    const uint64_t took_ms = nodes->true_ms - began_ms;
    tap_ok(took_ms >= END_MS && took_ms <= END_MS + 3 * LIMIT_MANUAL_BATCH_MS,
           "a claim ends on time while another one is renewed every %u ms", pause_ms);
    tap_ok(nodes_logged(nodes, A, COMMAND_COUNT_TIME, 0) <= took_ms / LIMIT_MANUAL_BATCH_MS + 1,
           "renewals share their COUNT_TIME entries");
    nodes_close(nodes);
}

static void test_elections(void)
{
    struct nodes_file file;
    struct nodes *nodes = begin(N, &file);
    const uint64_t began_ms = nodes->true_ms;
    uint32_t terms = 0;
    call(nodes, &file, NODE_OP_IOC_KEEP, MINUTE_MS);
    while (!nodes_run_until(nodes, is_free, NULL, MINUTE_MS / 4) && terms < 20)
        nodes_transfer(nodes, A + ++terms % 3);
    const uint64_t took_ms = nodes->true_ms - began_ms;
    tap_ok(took_ms >= STRETCHED_MS && terms < 20 &&
               took_ms <= STRETCHED_MS + (uint64_t)terms * LIMIT_MANUAL_STEP_MS,
           "each change of the leader adds a step at most, and takes nothing off");
    nodes_close(nodes);
}

static void fill_disks(struct nodes *nodes)
{
    for (uint32_t at = C; at >= A; at--) {
        nodes_at(nodes, at)->log_room = LIMIT_LOG_RESERVE_BYTES;
        nodes_run(nodes, 200);
    }
}

static void test_full_disks(uint64_t duration_ms)
{
    struct nodes_file file;
    struct nodes *nodes = begin(C, &file);
    call(nodes, &file, NODE_OP_IOC_KEEP, duration_ms);
    fill_disks(nodes);
    tap_equal(call(nodes, &file, NODE_OP_IOC_KEEP, 1), -ENOSPC, "full disks refuse a renewal");
    if (!duration_ms)
        tap_equal(call(nodes, &file, NODE_OP_IOC_GIVE_BACK, 0), 0, "full disks take a GIVE_BACK");
    tap_ok(nodes_run_until(nodes, is_free, NULL, STRETCHED_MS) &&
               nodes_logged(nodes, A, COMMAND_COUNT_TIME, 0) == (duration_ms != 0),
           "a claim %s a time ends on full disks by one entry", duration_ms ? "with" : "without");
    nodes_close(nodes);
}

static void test_many_ends_on_full_disks(void)
{
    static const char *const locks[] = {"x", "y", "z"};
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file files[3];
    uint32_t slots[3];
    for (size_t i = 0; i < 3; i++) {
        nodes_mkdir(nodes, C, locks[i]);
        nodes_open_file(nodes, C, locks[i], "a", 7, &files[i]);
        nodes_flock(nodes, &files[i], NODE_FLOCK_EXCLUSIVE, false, 7);
        call(nodes, &files[i], NODE_OP_IOC_KEEP, 0);
    }
    fill_disks(nodes);
    call(nodes, &files[0], NODE_OP_IOC_KEEP, 0); /* the node learns that the leader refuses */
    nodes_hold(nodes, 0, C, NODES_ENTRIES);
    for (size_t i = 0; i < 3; i++)
        slots[i] = ask(nodes, &files[i], NODE_OP_IOC_GIVE_BACK, 0);
    const uint32_t again = ask(nodes, &files[1], NODE_OP_IOC_GIVE_BACK, 0);
    nodes_let_go_all(nodes);
    for (size_t i = 0; i < 3; i++)
        tap_equal(nodes_wait(nodes, C, slots[i], NODES_TIMEOUT_MS), 0,
                  "full disks take GIVE_BACK %zu of three at once", i + 1);
    tap_ok(nodes_wait(nodes, C, again, NODES_TIMEOUT_MS) < 0 &&
               nodes_logged(nodes, A, COMMAND_GIVE_BACK, 0) == 3,
           "a second GIVE_BACK of one claim gets no room");
    nodes_close(nodes);
}

/* The KEEP is committed, but its node learns of that only by a snapshot. */
static void test_timeout(void)
{
    struct nodes_file file;
    struct nodes *nodes = begin(N, &file);
    nodes_lose(nodes, 0, N, NODES_ENTRIES);
    tap_equal(call(nodes, &file, NODE_OP_IOC_KEEP, 0), -ETIMEDOUT, "a KEEP times out");
    tap_equal(rows_token(nodes, &file), -ENODATA,
              "the handle has no token after a KEEP that timed out");
    nodes_make_snapshot(nodes, A);
    nodes_let_go_all(nodes);
    nodes_run(nodes, NODES_TTL_MS);
    tap_ok(call(nodes, &file, NODE_OP_IOC_KEEP, 0) == 0 && !nodes_at(nodes, N)->losses,
           "a repeated KEEP finds the claim, and no loss is reported");
    tap_ok(call(nodes, &file, NODE_OP_IOC_GIVE_BACK, 0) == 0 &&
               nodes_run_until(nodes, is_free, NULL, NODES_ELECTION_MS),
           "the claim can be given back after the repeated KEEP");
    nodes_close(nodes);
}

/* The FORCE is in the log before the KEEP, and the node has not seen it. */
static void test_revoked(void)
{
    struct nodes_file file;
    struct nodes_file other;
    struct nodes *nodes = begin(N, &file);
    nodes_open_file(nodes, A, "l", "a", 8, &other);
    nodes_hold(nodes, 0, N, NODES_ENTRIES);
    const uint32_t force = nodes_ask_force(nodes, &other, 0);
    nodes_run(nodes, 50);
    const uint32_t keep = ask(nodes, &file, NODE_OP_IOC_KEEP, 0);
    nodes_run(nodes, 50);
    nodes_let_go_all(nodes);
    tap_equal(nodes_wait(nodes, N, keep, NODES_TIMEOUT_MS), -ESTALE, "a revoked claim is not kept");
    tap_ok(nodes_wait(nodes, A, force, NODES_TIMEOUT_MS) == 0 && !nodes_claims(nodes, A, "l", 0),
           "the FORCE ends the claim that was not kept");
    nodes_close(nodes);
}

int main(void)
{
    test_time();
    test_renewals_of_another_claim(1, MINUTE_MS);
    test_renewals_of_another_claim(7, 30);
    test_elections();
    test_full_disks(0);
    test_full_disks(MINUTE_MS);
    test_many_ends_on_full_disks();
    test_timeout();
    test_revoked();
    return tap_done();
}

/*
 * Tests a node that catches up from a snapshot instead of log entries: what happens to its leases,
 * reads and requests during the restore, even if it becomes the leader meanwhile.
 */
#include "interleavings.h"

static bool is_restoring(struct nodes *nodes, const void *at)
{
    return nodes_at(nodes, *(const uint32_t *)at)->snapshot_arrived;
}

/* Makes node `to` miss some entries, so that it gets a snapshot instead. The restore is slowed to
 * one record per step. */
static void give_snapshot(struct nodes *nodes, uint32_t to)
{
    nodes_run(nodes, 50);
    for (uint32_t at = A; at <= C; at++)
        nodes_make_snapshot(nodes, at);
    nodes_at(nodes, to)->holds_snapshots = true;
    nodes_let_go(nodes, 0, to, NODES_ENTRIES);
    nodes_reconnect(nodes, to, A);
    tap_ok(nodes_run_until(nodes, is_restoring, &to, 1000), "a snapshot has arrived");
}

/* An acknowledgement says that the node has applied so much: not before the snapshot is restored.
 */
static void test_renewed_while_restoring(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    struct nodes_file other;
    uint64_t before_ms = 0;
    uint64_t while_ms = 0;
    uint64_t after_ms = 0;
    rows_claim(nodes, N, "web", 7, &file);
    nodes_open_file(nodes, C, "l", "web", 8, &other);
    rows_renew(nodes, N, A);
    nodes_lose(nodes, 0, N, NODES_ENTRIES);
    nodes_hold(nodes, A, N, NODES_RENEWED);
    nodes_run(nodes, 1000);
    uint32_t force = nodes_ask_force(nodes, &other, 0);
    give_snapshot(nodes, N);
    tap_equal(nodes_lease(nodes, &file, &before_ms), 0,
              "the lease is valid when the restore begins");
    nodes_reconnect(nodes, N, A);
    nodes_let_go(nodes, A, N, NODES_RENEWED);
    nodes_run(nodes, 300);
    tap_equal(nodes_lease(nodes, &file, &while_ms), 0, "the lease is valid during the restore");
    tap_ok(while_ms < before_ms,
           "no renewal extends the lease during the restore: %llu ms, then %llu",
           (unsigned long long)before_ms, (unsigned long long)while_ms);
    tap_equal(nodes_answer(nodes, C, force), -EINPROGRESS,
              "the force request waits during the restore");
    nodes_install(nodes, N);
    tap_equal(rows_token(nodes, &file), -ESTALE, "the claim is lost when the snapshot is restored");
    nodes_release(nodes, &file); /* its promised lease would keep the claim */
    tap_equal(nodes_wait(nodes, C, force, 500), 0, "the force request succeeds after the restore");
    rows_claim(nodes, N, "web", 7, &file);
    tap_equal(nodes_lease(nodes, &file, &after_ms), 0, "a new claim has a lease");
    tap_ok(after_ms > before_ms, "a new claim has the lease acknowledged during the restore");
    nodes_close(nodes);
}

/* What was not taken away is held all the time, by what was acknowledged meanwhile. */
static void test_held_while_restoring(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    uint64_t before_ms = 0;
    uint64_t after_ms = 0;
    uint64_t lock = nodes_lock(nodes, N, "l");
    rows_claim(nodes, N, "web", 7, &file);
    rows_renew(nodes, N, A);
    nodes_lose(nodes, 0, N, NODES_ENTRIES);
    nodes_mkdir(nodes, A, "m");
    give_snapshot(nodes, N);
    nodes_run(nodes, NODES_TTL_MS / 2);
    tap_equal(nodes_lease(nodes, &file, &before_ms), 0, "a claim stays valid during the restore");
    uint32_t slot = nodes_ask_create(nodes, N, lock, "other", true, 8);
    tap_equal(nodes_wait(nodes, N, slot, 100), -EINPROGRESS, "a create waits during the restore");
    nodes_install(nodes, N);
    tap_equal(nodes_lease(nodes, &file, &after_ms), 0, "the claim is valid after the restore");
    tap_ok(after_ms > before_ms + NODES_TTL_MS / 4,
           "the lease is extended after the restore: %llu ms, then %llu",
           (unsigned long long)before_ms, (unsigned long long)after_ms);
    tap_equal(nodes_wait(nodes, N, slot, 500), -EEXIST,
              "the waiting create fails with EEXIST after the restore");
    tap_ok(nodes_lock(nodes, N, "m") != 0, "the lock from the snapshot exists");
    nodes_close(nodes);
}

/* Of what was restored by then, nothing is left. */
static void test_killed_while_restoring(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    nodes_lose(nodes, 0, N, NODES_ENTRIES);
    nodes_mkdir(nodes, A, "m");
    give_snapshot(nodes, N);
    nodes_run(nodes, 100);
    tap_ok(nodes_at(nodes, N)->restored_bytes > 0, "a part of the snapshot is restored");
    nodes_crash(nodes, N, false);
    nodes_at(nodes, N)->holds_snapshots = false;
    nodes_start(nodes, N);
    nodes_run(nodes, 1000);
    tap_ok(nodes_lock(nodes, N, "m") != 0, "the next daemon gets the snapshot again");
    nodes_close(nodes);
}

/* A read waits until the snapshot is restored. */
static void test_read_while_restoring(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    uint64_t lock = nodes_lock(nodes, N, "l");
    nodes_lose(nodes, 0, N, NODES_ENTRIES);
    rows_claim(nodes, C, "web", 8, &file);
    give_snapshot(nodes, N);
    uint32_t lookup = nodes_ask_lookup(nodes, N, lock, "web");
    nodes_run(nodes, 300);
    tap_equal(nodes_answer(nodes, N, lookup), -EINPROGRESS, "a lookup waits during the restore");
    nodes_install(nodes, N);
    tap_equal(nodes_wait(nodes, N, lookup, 500), 0, "the lookup finds the claim from the snapshot");
    nodes_close(nodes);
}

static bool is_applied(struct nodes *nodes, const void *at)
{
    return nodes_claims(nodes, *(const uint32_t *)at, "l", C) > 0;
}

/* A node is sent a snapshot, and a delayed message then delivers the entries that the snapshot
 * covers. By the time the snapshot is durable, the node is the leader but has not yet applied the
 * no-op entry of its term. */
static void test_durable_while_leading(void)
{
    struct nodes *nodes = rows_begin(30000);
    struct nodes_file file;
    const uint32_t b = B;
    const uint32_t c = C;
    uint64_t lock = nodes_lock(nodes, C, "l");
    nodes_run(nodes, 300);
    nodes_hold(nodes, A, C, NODES_APPEND);
    nodes_at(nodes, A)->holds_writes = true; /* or the late message would commit its entry */
    uint32_t slot = nodes_ask_create(nodes, C, lock, "web", true, 8);
    nodes_settle(nodes);
    struct nodes_message *late = nodes_take(nodes, A, C, NODES_APPEND);
    nodes_at(nodes, A)->holds_writes = false;
    nodes_persist(nodes, A);
    tap_ok(nodes_run_until(nodes, is_applied, &b, 1000), "a claim is applied on A and B");
    for (uint32_t at = A; at <= B; at++)
        nodes_make_snapshot(nodes, at);
    nodes_at(nodes, C)->holds_snapshots = true;
    for (int i = 0; i < 2000 && !nodes_at(nodes, C)->snapshot_arrived; i++)
        nodes_run(nodes, 1);
    tap_ok(nodes_at(nodes, C)->snapshot_arrived, "C is sent a snapshot");
    nodes_crash(nodes, A, false);
    nodes_drop(nodes, A, 0, NODES_ALL);
    nodes_let_go_all(nodes);
    nodes_give(nodes, late);
    nodes_free(late);
    tap_ok(!is_applied(nodes, &c), "C has not applied the claim while its snapshot is not durable");
    nodes_hold(nodes, C, B, NODES_APPEND); /* its no-op commits later */
    nodes_run(nodes, NODES_ELECTION_MS);
    nodes_pass_at(nodes, C, NODES_ELECTION_MS);
    for (int i = 0; i < 10000 && !nodes_leader(nodes); i++)
        nodes_run(nodes, 1);
    tap_equal(nodes_leader(nodes), C, "C leads before its snapshot is durable");
    nodes_install(nodes, C);
    tap_ok(is_applied(nodes, &c), "the snapshot is restored");
    nodes_let_go_all(nodes);
    tap_equal(nodes_wait(nodes, C, slot, 3000), 0, "the claim of C is granted");
    nodes_start(nodes, A);
    nodes_run(nodes, 2000);
    nodes_file_of(nodes, C, slot, &file);
    tap_equal(rows_token(nodes, &file), 0, "the claim of C stays valid");
    tap_equal(nodes_claims(nodes, A, "l", C), 1, "A has the claim of C too");
    nodes_release(nodes, &file);
    nodes_run(nodes, 300);
    tap_equal(nodes_claims(nodes, A, "l", C), 0, "the release of C reaches A");
    nodes_close(nodes);
}

int main(void)
{
    test_renewed_while_restoring();
    test_held_while_restoring();
    test_killed_while_restoring();
    test_read_while_restoring();
    test_durable_while_leading();
    return tap_done();
}

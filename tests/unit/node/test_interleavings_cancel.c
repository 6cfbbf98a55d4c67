/*
 * Tests races in which a request is abandoned because of a timeout, an interrupt or an unresponsive
 * node. The functions are named after the rows of the table in README.md.
 */
#include "interleavings.h"

static bool is_timed_out(struct nodes *nodes, const void *slot)
{
    return nodes_answer(nodes, N, *(const uint32_t *)slot) == -ETIMEDOUT;
}

/* A claim is granted; its caller's timeout and the CANCEL cross the grant; the next one is granted;
 * then the grant arrives. */
static void row_23_cancel_crosses_grant(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file other;
    struct nodes_file file;
    uint64_t lock = nodes_lock(nodes, N, "l");
    nodes_end_read_leases(nodes);
    nodes_hold(nodes, A, N, NODES_ENTRIES);
    uint32_t slot = nodes_ask_create(nodes, N, lock, "web", true, 7);
    nodes_run(nodes, 100);
    tap_equal(nodes_claims(nodes, A, "l", N), 1,
              "the claim is granted before its node knows of it");
    nodes_hold(nodes, N, A, NODES_COMMANDS);
    tap_ok(nodes_run_until(nodes, is_timed_out, &slot, NODES_OP_TIMEOUT_MS + 100),
           "the create times out while its grant is held back");
    tap_ok(nodes_count(nodes, N, A, NODES_COMMANDS) > 0, "a CANCEL is on its way");
    nodes_let_go(nodes, N, A, NODES_COMMANDS);
    nodes_settle(nodes);
    tap_equal(nodes_claims(nodes, A, "l", N), 0, "the CANCEL ends the granted claim");
    rows_claim(nodes, C, "other", 8, &other);
    nodes_let_go_all(nodes);
    nodes_run(nodes, 500);
    tap_equal(node_claims_held(nodes_at(nodes, N)->node), 0,
              "the node holds nothing after the late grant");
    tap_equal(nodes_answer(nodes, N, slot), -ETIMEDOUT,
              "the late grant does not answer the create again");
    tap_equal(rows_token(nodes, &other), 0, "the next holder keeps its claim after the late grant");
    nodes_release(nodes, &other);
    nodes_run(nodes, LIMIT_DEFERRED_MS);
    tap_equal(nodes_claim(nodes, N, "l", "web", 7, &file), 0,
              "the node can claim the name again after its CANCEL");
    nodes_close(nodes);
}

/* As above, but the grant is applied before the CANCEL arrives. */
static void row_23_grant_before_cancel(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file first;
    struct nodes_file file;
    struct nodes_file other;
    nodes_open_file(nodes, C, "l", "f", 8, &first);
    nodes_open_file(nodes, N, "l", "f", 7, &file);
    nodes_open_file(nodes, B, "l", "f", 9, &other);
    nodes_watch(nodes, &first);
    nodes_watch(nodes, &file);
    nodes_watch(nodes, &other);
    tap_equal(nodes_flock(nodes, &first, NODE_FLOCK_EXCLUSIVE, true, 8), 0, "C gets the flock");
    uint32_t slot = nodes_ask_flock(nodes, &file, NODE_FLOCK_EXCLUSIVE, true, 7);
    nodes_run(nodes, 50);
    uint32_t next = nodes_ask_flock(nodes, &other, NODE_FLOCK_EXCLUSIVE, true, 9);
    nodes_run(nodes, 50);
    nodes_hold(nodes, N, A, NODES_COMMANDS);
    nodes_interrupt(nodes, N, slot);
    tap_equal(nodes_answer(nodes, N, slot), -EINTR, "the interrupted waiter gets EINTR");
    tap_equal(nodes_flock(nodes, &first, NODE_FLOCK_UNLOCK, false, 8), 0,
              "C unlocks before the CANCEL arrives");
    nodes_run(nodes, 100);
    tap_equal(nodes_claims(nodes, A, "l", N), 1, "the table grants the cancelled request");
    tap_equal(rows_token(nodes, &file), -ENODATA,
              "the interrupted handle holds nothing despite the grant");
    nodes_let_go_all(nodes);
    tap_equal(nodes_wait(nodes, B, next, 1000), 0, "the next waiter is granted");
    nodes_run(nodes, 500);
    tap_equal(rows_token(nodes, &file), -ENODATA,
              "the interrupted handle holds nothing beside the next waiter");
    nodes_close(nodes);
}

/* A command is logged by the old leader, times out, and commits under the new one. */
static void row_24_ghost_of_timeout(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file other;
    uint64_t lock = nodes_lock(nodes, N, "l");
    nodes_run(nodes, 300);
    nodes_lose(nodes, A, C, NODES_ENTRIES);
    nodes_lose(nodes, A, N, NODES_ENTRIES);
    nodes_hold(nodes, B, A, NODES_APPEND_REPLY);
    uint32_t slot = nodes_ask_create(nodes, N, lock, "web", true, 7);
    nodes_settle(nodes);
    tap_equal(nodes_logged(nodes, B, COMMAND_ACQUIRE, N), 1, "B has the acquire in its log");
    nodes_crash(nodes, A, false);
    nodes_let_go_all(nodes);
    nodes_hold(nodes, N, 0, NODES_COMMANDS);
    tap_equal(nodes_elect(nodes, A), B, "B is elected after the crash of A");
    tap_equal(nodes_claims(nodes, B, "l", N), 1, "the new leader commits the acquire");
    /* The node sees nothing of that before its caller gives up. */
    nodes_hold(nodes, B, N, NODES_ENTRIES);
    nodes_run_until(nodes, is_timed_out, &slot, NODES_OP_TIMEOUT_MS + 100);
    int error = nodes_answer(nodes, N, slot);
    tap_ok(error == -ETIMEDOUT || error == 0, "the create succeeds or times out: %d", error);
    nodes_let_go_all(nodes);
    nodes_start(nodes, A);
    nodes_run(nodes, 500);
    if (error == 0) {
        struct nodes_file file;
        nodes_file_of(nodes, N, slot, &file);
        nodes_release(nodes, &file);
        nodes_run(nodes, 100);
    }
    tap_equal(nodes_claims(nodes, B, "l", 0), 0, "no claim is left");
    tap_equal(nodes_claim(nodes, C, "l", "other", 8, &other), 0,
              "another node can claim after the late commit");
    nodes_close(nodes);
}

/* A command times out while the disks stall, and commits under the next leader. */
static void row_24_ghost_of_slow_disks(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file other;
    uint64_t lock = nodes_lock(nodes, N, "l");
    nodes_run(nodes, 300);
    rows_hold_disks(nodes);
    uint32_t slot = nodes_ask_create(nodes, N, lock, "web", true, 7);
    nodes_settle(nodes);
    tap_equal(nodes_logged(nodes, A, COMMAND_ACQUIRE, N), 1,
              "the leader has the acquire in its log");
    nodes_lose(nodes, N, 0, NODES_COMMANDS);
    tap_ok(nodes_run_until(nodes, is_timed_out, &slot, NODES_OP_TIMEOUT_MS + 100),
           "the create times out while the disks stall");
    tap_equal(nodes_leader(nodes), A, "A still leads after the timeout");
    nodes_crash(nodes, A, true);
    rows_let_disks_go(nodes);
    uint32_t leader = nodes_elect(nodes, A);
    nodes_run(nodes, 50);
    tap_ok(leader && nodes_claims(nodes, leader, "l", N) == 1,
           "the next leader commits the timed-out acquire");
    nodes_let_go_all(nodes);
    nodes_start(nodes, A);
    nodes_run(nodes, 3 * NODES_ELECTION_MS);
    tap_equal(nodes_claims(nodes, leader, "l", 0), 0, "the CANCEL reaches the next leader");
    tap_equal(nodes_claim(nodes, C, "l", "other", 8, &other), 0,
              "another node can claim after the CANCEL");
    nodes_close(nodes);
}

static bool is_suspect(struct nodes *nodes, const void *at)
{
    return nodes_logged(nodes, *(const uint32_t *)at, COMMAND_SUSPECT, N) > 0;
}

static bool is_sound(struct nodes *nodes, const void *at)
{
    return nodes_logged(nodes, *(const uint32_t *)at, COMMAND_SOUND, N) > 0;
}

/* A silent node is at the head of a queue. Then it reaches a new leader. */
static void row_14_suspect_at_head(void)
{
    struct nodes *nodes = rows_begin(30000);
    struct nodes_file files[3];
    const uint32_t a = A;
    const uint32_t b = B;
    nodes_open_file(nodes, C, "l", "f", 8, &files[0]);
    nodes_open_file(nodes, N, "l", "f", 7, &files[1]);
    nodes_open_file(nodes, B, "l", "f", 9, &files[2]);
    for (uint32_t i = 0; i < 3; i++)
        nodes_watch(nodes, &files[i]);
    tap_equal(nodes_flock(nodes, &files[0], NODE_FLOCK_EXCLUSIVE, true, 8), 0, "C gets the flock");
    uint32_t head = nodes_ask_flock(nodes, &files[1], NODE_FLOCK_EXCLUSIVE, true, 7);
    nodes_run(nodes, 50);
    uint32_t behind = nodes_ask_flock(nodes, &files[2], NODE_FLOCK_EXCLUSIVE, true, 9);
    nodes_run(nodes, 50);
    nodes_lose(nodes, N, 0, NODES_ALL);
    tap_ok(nodes_run_until(nodes, is_suspect, &a, 25000), "N is suspect before its TTL is over");
    nodes_run(nodes, 20);
    tap_equal(nodes_flock(nodes, &files[0], NODE_FLOCK_UNLOCK, false, 8), 0, "C unlocks");
    tap_equal(nodes_wait(nodes, B, behind, 100), 0,
              "the waiter behind suspect N is granted at once");
    tap_equal(nodes_waiters(nodes, A, "l", N), 1, "suspect N keeps its place in the queue");

    nodes_lead(nodes, B);
    nodes_let_go_all(nodes);
    nodes_reconnect(nodes, N, B);
    tap_ok(nodes_run_until(nodes, is_sound, &b, 1000),
           "the next leader clears the suspicion when it reaches N");
    uint32_t last = nodes_ask_flock(nodes, &files[0], NODE_FLOCK_EXCLUSIVE, true, 8);
    nodes_run(nodes, 100);
    tap_equal(nodes_flock(nodes, &files[2], NODE_FLOCK_UNLOCK, false, 9), 0, "B unlocks");
    tap_equal(nodes_wait(nodes, N, head, 500), 0, "N is granted in its turn");
    tap_equal(nodes_answer(nodes, C, last), -EINPROGRESS, "C still waits behind N");
    nodes_close(nodes);
}

/* A node that waits in two locks is suspected by the shorter of their TTLs, whichever it is. */
static void row_14_suspected_by_shortest_ttl(int shorter)
{
    struct nodes *nodes = rows_begin(60000);
    static const char *const locks[] = {"l", "m"};
    struct nodes_file holds[2];
    struct nodes_file waits[2];
    const uint32_t a = A;
    tap_equal(nodes_mkdir(nodes, A, "m"), 0, "a second lock is made");
    for (int i = 0; i < 2; i++) {
        nodes_set(nodes, A, locks[i], ".ttl", i == shorter ? "6\n" : "60\n");
        nodes_open_file(nodes, C, locks[i], "f", 8, &holds[i]);
        nodes_open_file(nodes, N, locks[i], "f", 7, &waits[i]);
        tap_equal(nodes_flock(nodes, &holds[i], NODE_FLOCK_EXCLUSIVE, true, 8), 0,
                  "C gets the flock");
        nodes_ask_flock(nodes, &waits[i], NODE_FLOCK_EXCLUSIVE, true, 7);
        nodes_run(nodes, 100);
    }
    rows_renew(nodes, N, A);
    nodes_cut(nodes, N);
    tap_ok(nodes_run_until(nodes, is_suspect, &a, 6000), "N is suspected within the shorter TTL");
    nodes_close(nodes);
}

/* A suspect renews while the leader's log has no room for SOUND. The leader logs SOUND when there
 * is room. */
static void row_14_heard_without_room(void)
{
    struct nodes *nodes = rows_begin(30000);
    struct nodes_file holds;
    struct nodes_file waits;
    const uint32_t a = A;
    nodes_open_file(nodes, B, "l", "f", 9, &holds);
    nodes_open_file(nodes, N, "l", "f", 7, &waits);
    tap_equal(nodes_flock(nodes, &holds, NODE_FLOCK_EXCLUSIVE, false, 9), 0, "B gets the flock");
    uint32_t slot = nodes_ask_flock(nodes, &waits, NODE_FLOCK_EXCLUSIVE, true, 7);
    nodes_run(nodes, 500);
    nodes_cut(nodes, N);
    tap_ok(nodes_run_until(nodes, is_suspect, &a, 29000), "N, which waits, is suspected");
    const uint64_t room = nodes_at(nodes, A)->log_room;
    nodes_at(nodes, B)->log_room = nodes_at(nodes, C)->log_room = 0;
    nodes_run(nodes, 1000);
    nodes_at(nodes, A)->log_room = 0;
    nodes_heal(nodes, N);
    rows_renew(nodes, N, A);
    nodes_run(nodes, 300);
    tap_equal(nodes_logged(nodes, A, COMMAND_SOUND, 0), 0, "a full log takes no SOUND command");
    for (uint32_t at = A; at <= C; at++)
        nodes_at(nodes, at)->log_room = room;
    tap_equal(nodes_leader(nodes), A, "A still leads after its log was full");
    rows_renew(nodes, N, A);
    nodes_run(nodes, 500);
    tap_equal(nodes_answer(nodes, N, slot), -EINPROGRESS,
              "N still waits when the log has room again");
    tap_equal(nodes_logged(nodes, A, COMMAND_SOUND, 0), 1,
              "SOUND is logged when the log has room again");
    tap_equal(nodes_flock(nodes, &holds, NODE_FLOCK_UNLOCK, false, 9), 0, "B unlocks");
    tap_equal(nodes_wait(nodes, N, slot, 500), 0, "N is granted at once after the unlock");
    nodes_close(nodes);
}

/* A node is cut off for longer than its session's TTL, and less than its claim's. */
static void row_38_cut_off_while_waiting(void)
{
    struct nodes *nodes = rows_begin(10 * NODES_ELECTION_MS);
    struct nodes_file held;
    struct nodes_file holder;
    struct nodes_file waiter;
    tap_equal(nodes_set(nodes, A, "l", ".ttl", "60\n"), 0, ".ttl is set to 60 s");
    rows_claim(nodes, N, "web", 7, &held);
    nodes_open_file(nodes, C, "", "f", 8, &holder);
    nodes_open_file(nodes, N, "", "f", 7, &waiter);
    tap_equal(nodes_flock(nodes, &holder, NODE_FLOCK_EXCLUSIVE, true, 8), 0,
              "C gets the flock on another file");
    uint32_t slot = nodes_ask_flock(nodes, &waiter, NODE_FLOCK_EXCLUSIVE, true, 7);
    nodes_run(nodes, 100);
    nodes_cut(nodes, N);
    nodes_run(nodes, 20000);
    tap_equal(rows_token(nodes, &held), 0, "N, cut off, holds its claim");
    tap_equal(nodes_answer(nodes, N, slot), -EINPROGRESS,
              "N still waits for the flock while it is cut off");
    nodes_heal(nodes, N);
    nodes_run(nodes, 1000);
    tap_equal(rows_token(nodes, &held), 0, "N still holds its claim after it reconnects");
    tap_equal(nodes_flock(nodes, &holder, NODE_FLOCK_UNLOCK, false, 8), 0, "C unlocks");
    tap_equal(nodes_wait(nodes, N, slot, 2000), 0, "N is granted after it reconnects");
    nodes_close(nodes);
}

/* A waiter's node is cut off, and the lock is unlocked meanwhile. */
static void row_38_unlocked_meanwhile(void)
{
    struct nodes *nodes = rows_begin(10 * NODES_ELECTION_MS);
    struct nodes_file holder;
    struct nodes_file waiter;
    nodes_open_file(nodes, C, "", "f", 8, &holder);
    nodes_open_file(nodes, N, "", "f", 7, &waiter);
    tap_equal(nodes_flock(nodes, &holder, NODE_FLOCK_EXCLUSIVE, true, 8), 0, "C gets the flock");
    uint32_t slot = nodes_ask_flock(nodes, &waiter, NODE_FLOCK_EXCLUSIVE, true, 7);
    nodes_run(nodes, 100);
    nodes_cut(nodes, N);
    nodes_run(nodes, 20000);
    tap_equal(nodes_flock(nodes, &holder, NODE_FLOCK_UNLOCK, false, 8), 0, "C unlocks");
    nodes_run(nodes, 1000);
    nodes_heal(nodes, N);
    tap_equal(nodes_wait(nodes, N, slot, 3000), 0,
              "N queues again after it reconnects, and is granted");
    nodes_run(nodes, 20000);
    tap_equal(rows_token(nodes, &waiter), 0, "N keeps the claim that it queued for again");
    nodes_close(nodes);
}

/* A grant that no caller has seen is cancelled, and causes no delay. */
static void row_39_unreported_grant(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file other;
    uint64_t lock = nodes_lock(nodes, N, "l");
    tap_equal(nodes_set(nodes, A, "l", ".delay", "60\n"), 0, ".delay is set to 60 s");
    nodes_end_read_leases(nodes);
    nodes_hold(nodes, A, N, NODES_ENTRIES);
    uint32_t slot = nodes_ask_create(nodes, N, lock, "web", true, 7);
    nodes_run(nodes, 100);
    tap_equal(nodes_claims(nodes, A, "l", N), 1,
              "the claim is granted before its node knows of it");
    nodes_interrupt(nodes, N, slot);
    tap_equal(nodes_answer(nodes, N, slot), -EINTR, "the interrupted create gets EINTR");
    nodes_run(nodes, 100);
    tap_equal(nodes_claim(nodes, C, "l", "other", 8, &other), 0,
              "a grant that no caller saw causes no delay");
    nodes_close(nodes);
}

/* The count of a claim is over when its node first sees the grant: it renews, and then answers. */
static void row_39_grant_seen_late(void)
{
    struct nodes *nodes = rows_begin(30000);
    struct nodes_file file;
    tap_equal(nodes_set(nodes, A, "l", ".ttl", "5\n"), 0, ".ttl is set to 5 s");
    tap_equal(nodes_set(nodes, A, "l", ".delay", "3600\n"), 0, ".delay is set to an hour");
    nodes_open_file(nodes, N, "l", "web", 7, &file);
    nodes_watch(nodes, &file);
    rows_renew(nodes, N, A);
    nodes_hold(nodes, A, N, NODES_ENTRIES);
    uint32_t slot = nodes_ask_flock(nodes, &file, NODE_FLOCK_EXCLUSIVE, true, 7);
    nodes_run(nodes, 7000);
    tap_equal(nodes_answer(nodes, N, slot), -EINPROGRESS,
              "the flock waits while its grant is held back");
    nodes_let_go_all(nodes);
    tap_equal(nodes_wait(nodes, N, slot, 1000), 0,
              "the flock succeeds when its grant arrives late");
    nodes_run(nodes, 10000);
    tap_equal(rows_token(nodes, &file), 0, "the late grant stays valid");
    tap_equal(nodes_at(nodes, N)->losses, 0, "the late grant is not reported as lost");
    nodes_close(nodes);
}

static bool session_expiry_logged(struct nodes *nodes, const void *context)
{
    (void)context;
    return nodes_logged(nodes, A, COMMAND_EXPIRE_SESSION, N) > 0;
}

/* A leader that has not applied a grant logs the end of a session without claims; that is void, and
 * when the node has died the claim ends all the same. */
static void rows_40_45_void_expiry_of_session(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file other;
    uint64_t lock = nodes_lock(nodes, N, "l");
    nodes_run(nodes, 500);
    nodes_lose(nodes, N, A, NODES_RENEW);
    nodes_hold(nodes, N, A, NODES_COMMANDS);
    nodes_run(nodes, 5000);
    nodes_ask_create(nodes, N, lock, "web", true, 7);
    nodes_settle(nodes);
    struct nodes_message *acquire = nodes_take(nodes, N, A, NODES_COMMANDS);
    tap_ok(acquire != NULL, "an acquire is on its way");
    nodes_crash(nodes, N, true);
    nodes_drop(nodes, N, 0, NODES_ALL);

    /* Just before the leader ends the session, the acquire comes; nothing commits meanwhile. */
    uint64_t begin_ms = nodes->true_ms;
    while (nodes->true_ms < begin_ms + 20000 && !session_expiry_logged(nodes, NULL)) {
        nodes_run(nodes, 10);
        if (nodes->true_ms >= begin_ms + 1000 && acquire) {
            rows_hold_disks(nodes);
            nodes_give(nodes, acquire);
            nodes_free(acquire);
            acquire = NULL;
        }
    }
    tap_ok(session_expiry_logged(nodes, NULL), "the end of the session is logged");
    tap_equal(nodes_claims(nodes, A, "l", N), 0,
              "the acquire is unapplied when the expiry is logged");
    nodes_let_go_all(nodes);
    rows_let_disks_go(nodes);
    nodes_settle(nodes);
    tap_equal(nodes_claims(nodes, A, "l", N), 1, "the claim is granted, and the expiry void");
    uint64_t took_ms = rows_claim_at_last(nodes, C, "other", 8, 30000, &other);
    tap_ok(took_ms >= NODES_TTL_MS - 500 && took_ms < 30000,
           "the claim ends by its own lease, after %llu ms", (unsigned long long)took_ms);
    nodes_close(nodes);
}

int main(void)
{
    row_14_suspect_at_head();
    row_14_heard_without_room();
    row_14_suspected_by_shortest_ttl(0);
    row_14_suspected_by_shortest_ttl(1);
    row_23_cancel_crosses_grant();
    row_23_grant_before_cancel();
    row_24_ghost_of_timeout();
    row_24_ghost_of_slow_disks();
    row_38_cut_off_while_waiting();
    row_38_unlocked_meanwhile();
    row_39_unreported_grant();
    row_39_grant_seen_late();
    rows_40_45_void_expiry_of_session();
    return tap_done();
}

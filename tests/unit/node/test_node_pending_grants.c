/* A grant is pending while it is in the table but no lease covers it; its request is answered only
 * later (rule C1). These tests convert, cancel and revoke pending grants, by the log and by
 * snapshots. */
#include "fs/node/node_internal.h"
#include "interleavings.h"

enum { LATER_MS = 500 };

/* From now on no lease of N's covers a TTL of 5 s, and none will until its renewals are confirmed
 * again. */
static void let_lease_grow_old(struct nodes *nodes)
{
    nodes_run(nodes, 2500);
    rows_renew(nodes, N, A);
    nodes_hold(nodes, A, N, NODES_RENEWED);
    nodes_run(nodes, 6000);
}

/* Nothing of N's is covered in lock `l`, where a claim has a TTL of 5 s. */
static struct nodes *begin(struct nodes_file *ret_file)
{
    struct nodes *nodes = rows_begin(30000);
    tap_equal(nodes_set(nodes, A, "l", ".ttl", "5\n"), 0, ".ttl is set to 5 s");
    nodes_open_file(nodes, N, "l", "f", 7, ret_file);
    let_lease_grow_old(nodes);
    return nodes;
}

/* From now on what the log says comes to N as a snapshot. */
static void hide_log(struct nodes *nodes)
{
    nodes_lose(nodes, 0, N, NODES_ENTRIES);
}

static uint32_t claims_of(const struct nodes *nodes, uint32_t at)
{
    uint32_t count = 0;
    struct claim_view claim = {.token = 0};
    const struct lock_table *table = node_table(nodes_at(nodes, at)->node);
    struct session_view session;
    if (!lock_table_get_session(table, nodes_at(nodes, at)->id, &session))
        return 0;
    while (lock_table_next_claim_of(table, session.node, session.incarnation, claim.token, &claim))
        count++;
    return count;
}

static int wait_fcntl(struct nodes *nodes, const struct nodes_file *file, enum node_flock how,
                      uint64_t owner)
{
    return nodes_wait(nodes, file->at, nodes_ask_fcntl(nodes, file, how, false, owner, 7), 2000);
}

/* A second request finds held what the first one was granted, and waits for the lease as well. */
static void test_same_by_fcntl(void)
{
    struct nodes_file file;
    struct nodes *nodes = begin(&file);
    uint32_t first = nodes_ask_fcntl(nodes, &file, NODE_FLOCK_EXCLUSIVE, true, 1, 7);
    nodes_run(nodes, 100);
    uint32_t second = nodes_ask_fcntl(nodes, &file, NODE_FLOCK_EXCLUSIVE, true, 1, 7);
    uint32_t third = nodes_ask_fcntl(nodes, &file, NODE_FLOCK_EXCLUSIVE, false, 1, 7);
    nodes_run(nodes, 100);
    tap_equal(nodes_claims(nodes, N, "l", N), 1, "three requests of one owner make one claim");
    tap_equal(nodes_answer(nodes, N, first), -EINPROGRESS,
              "the first fcntl request waits for a lease");
    tap_equal(nodes_answer(nodes, N, second), -EINPROGRESS,
              "a second, blocking fcntl request waits for the lease");
    tap_equal(nodes_answer(nodes, N, third), -EINPROGRESS,
              "a third, non-blocking fcntl request waits for the lease");
    nodes_let_go_all(nodes);
    tap_equal(nodes_wait(nodes, N, first, LATER_MS), 0,
              "the first fcntl request succeeds once a lease covers it");
    tap_equal(nodes_wait(nodes, N, second, LATER_MS), 0,
              "the second fcntl request succeeds once a lease covers it");
    tap_equal(nodes_wait(nodes, N, third, LATER_MS), 0,
              "the third fcntl request succeeds once a lease covers it");
    tap_equal(wait_fcntl(nodes, &file, NODE_FLOCK_UNLOCK, 1), 0, "the owner unlocks");
    tap_equal(rows_token(nodes, &file), -ENODATA, "the handle holds nothing after the unlock");
    tap_equal(claims_of(nodes, N), 0, "the table has no claim after the unlock");
    nodes_close(nodes);
}

static void test_same_by_flock(void)
{
    struct nodes_file file;
    struct nodes *nodes = begin(&file);
    uint32_t first = nodes_ask_flock(nodes, &file, NODE_FLOCK_EXCLUSIVE, true, 7);
    nodes_run(nodes, 100);
    uint32_t logged = nodes_logged(nodes, A, COMMAND_ACQUIRE, N);
    uint32_t second = nodes_ask_flock(nodes, &file, NODE_FLOCK_EXCLUSIVE, true, 7);
    nodes_run(nodes, 300);
    tap_equal(nodes_answer(nodes, N, first), -EINPROGRESS, "the first flock waits for a lease");
    tap_equal(nodes_answer(nodes, N, second), -EINPROGRESS,
              "a second flock on the handle waits for the lease");
    tap_equal(nodes_logged(nodes, A, COMMAND_ACQUIRE, N) - logged, 1,
              "the second flock is logged only once");
    nodes_let_go_all(nodes);
    tap_equal(nodes_wait(nodes, N, first, LATER_MS), 0,
              "the first flock succeeds once a lease covers it");
    tap_equal(nodes_wait(nodes, N, second, LATER_MS), 0,
              "the second flock succeeds once a lease covers it");
    tap_equal(nodes_flock(nodes, &file, NODE_FLOCK_UNLOCK, false, 7), 0, "the handle unlocks");
    tap_equal(rows_token(nodes, &file), -ENODATA, "the handle holds nothing after the unlock");
    nodes_close(nodes);
}

/* The request that got the grant is interrupted. The second request still gets the claim. */
static void test_first_gives_up(bool by_fcntl, bool waits)
{
    struct nodes_file file;
    struct nodes *nodes = begin(&file);
    uint32_t slots[2];
    for (int i = 0; i < 2; i++) {
        bool wait = i == 0 || waits;
        slots[i] = by_fcntl ? nodes_ask_fcntl(nodes, &file, NODE_FLOCK_EXCLUSIVE, wait, 1, 7)
                            : nodes_ask_flock(nodes, &file, NODE_FLOCK_EXCLUSIVE, wait, 7);
        nodes_run(nodes, 100);
    }
    nodes_interrupt(nodes, N, slots[0]);
    tap_equal(nodes_answer(nodes, N, slots[0]), -EINTR, "the first request gets EINTR");
    nodes_run(nodes, 100);
    tap_equal(nodes_answer(nodes, N, slots[1]), -EINPROGRESS, "the second request still waits");
    nodes_let_go_all(nodes);
    tap_equal(nodes_wait(nodes, N, slots[1], LATER_MS), 0, "the second request is granted");
    nodes_run(nodes, 300);
    tap_equal(rows_token(nodes, &file), 0, "the second request's claim stays valid");
    tap_equal(claims_of(nodes, N), 1, "the table has one claim for both requests");
    nodes_release(nodes, &file);
    nodes_run(nodes, 100);
    tap_equal(claims_of(nodes, N), 0, "the close ends the claim");
    nodes_close(nodes);
}

/* The owner, or the handle, asks for the other mode while the grant is pending. */
static void test_converted(bool by_fcntl)
{
    struct nodes_file file;
    struct nodes *nodes = begin(&file);
    static const enum node_flock hows[] = {NODE_FLOCK_EXCLUSIVE, NODE_FLOCK_SHARED};
    uint32_t slots[2];
    for (int i = 0; i < 2; i++) {
        slots[i] = by_fcntl ? nodes_ask_fcntl(nodes, &file, hows[i], true, 1, 7)
                            : nodes_ask_flock(nodes, &file, hows[i], true, 7);
        nodes_run(nodes, 100);
    }
    tap_equal(claims_of(nodes, N), 1, "the second grant replaces the first");
    nodes_let_go_all(nodes);
    for (int i = 0; i < 2; i++)
        tap_equal(nodes_wait(nodes, N, slots[i], LATER_MS), 0, "request %d is answered", i);
    tap_equal(claims_of(nodes, N), 1, "the conversion leaves one claim");
    int error = by_fcntl ? wait_fcntl(nodes, &file, NODE_FLOCK_UNLOCK, 1)
                         : nodes_flock(nodes, &file, NODE_FLOCK_UNLOCK, false, 7);
    tap_equal(error, 0, "the owner unlocks");
    tap_equal(rows_token(nodes, &file), -ENODATA, "the handle holds nothing after the unlock");
    tap_equal(claims_of(nodes, N), 0, "the table has no claim after the unlock");
    nodes_close(nodes);
}

/* Two threads ask for the same bytes in two modes. The second one gives up, perhaps before its node
 * knows of its grant. The first one has no reply yet, and loses nothing. If it gives up too,
 * nothing is left. */
static void test_conversion_given_up(bool at_once, bool first_waits, bool both)
{
    struct nodes_file file;
    struct nodes_file other;
    struct nodes *nodes = begin(&file);
    tap_note("at once: %d, the first one waits: %d, both give up: %d", at_once, first_waits, both);
    nodes_open_file(nodes, C, "l", "f", 8, &other);
    uint32_t first = nodes_ask_fcntl(nodes, &file, NODE_FLOCK_SHARED, first_waits, 1, 7);
    nodes_run(nodes, 100);
    uint32_t second = nodes_ask_fcntl(nodes, &file, NODE_FLOCK_EXCLUSIVE, true, 1, 7);
    if (!at_once)
        nodes_run(nodes, 100);
    nodes_interrupt(nodes, N, second);
    tap_equal(nodes_answer(nodes, N, second), -EINTR, "the second request gets EINTR");
    if (both)
        nodes_interrupt(nodes, N, first);
    nodes_run(nodes, 100);
    tap_equal(nodes_answer(nodes, N, first), both ? -EINTR : -EINPROGRESS,
              "the first request waits unless it is interrupted too");
    nodes_let_go_all(nodes);
    if (!both) {
        tap_equal(nodes_wait(nodes, N, first, LATER_MS), 0,
                  "the first request is granted once a lease covers it");
        tap_equal(rows_token(nodes, &file), 0, "the first request's handle has a token");
        tap_equal(wait_fcntl(nodes, &other, NODE_FLOCK_SHARED, 2), 0,
                  "another reader gets the lock beside the first request");
        tap_equal(wait_fcntl(nodes, &file, NODE_FLOCK_UNLOCK, 1), 0,
                  "the first request's owner unlocks");
    }
    nodes_run(nodes, LATER_MS);
    tap_ok(!nodes_noticed(nodes, N, NODE_NOTICE_LEASE_RAN_OUT), "no loss is reported");
    tap_equal(rows_token(nodes, &file), -ENODATA, "the handle holds nothing in the end");
    tap_equal(claims_of(nodes, N), 0, "the table has no claim in the end");
    nodes_close(nodes);
}

/* Two threads have given up what they were granted, while others wait: for the same bytes, and the
 * process itself for another file. What the threads had ends all the same. */
static void test_given_up_beside_others(void)
{
    struct nodes_file files[2];
    struct nodes_file elsewhere;
    struct nodes *nodes = begin(&files[0]);
    nodes_open_file(nodes, N, "l", "f", 8, &files[1]);
    nodes_open_file(nodes, N, "", "g", 7, &elsewhere);
    nodes_open_file(nodes, C, "", "g", 9, &files[1]);
    tap_equal(wait_fcntl(nodes, &files[1], NODE_FLOCK_EXCLUSIVE, 3), 0, "C holds another file");
    nodes_open_file(nodes, N, "l", "f", 8, &files[1]);
    uint32_t slots[2];
    for (int i = 0; i < 2; i++) {
        slots[i] = nodes_ask_fcntl(nodes, &files[0], NODE_FLOCK_EXCLUSIVE, true, 1, 7);
        nodes_run(nodes, 100);
    }
    uint32_t third = nodes_ask_fcntl(nodes, &elsewhere, NODE_FLOCK_EXCLUSIVE, true, 1, 7);
    uint32_t other = nodes_ask_fcntl(nodes, &files[1], NODE_FLOCK_EXCLUSIVE, true, 2, 8);
    nodes_run(nodes, 100);
    for (int i = 0; i < 2; i++)
        nodes_interrupt(nodes, N, slots[i]);
    nodes_let_go_all(nodes);
    tap_equal(nodes_wait(nodes, N, other, LATER_MS), 0,
              "the waiter gets the bytes that two threads gave up");
    tap_equal(nodes_answer(nodes, N, third), -EINPROGRESS,
              "the request for another file still waits");
    nodes_close(nodes);
}

/* A process locks through two descriptors of a file. The first request is given up before its node
 * knows that it was granted; the second one has found that held. What becomes of the first
 * descriptor meanwhile does not take the lock from the process. */
static void test_found_by_another_handle(bool closed)
{
    struct nodes *nodes = rows_begin(30000);
    struct nodes_file files[2];
    struct nodes_file other;
    for (int i = 0; i < 2; i++)
        nodes_open_file(nodes, N, "l", "f", 7, &files[i]);
    nodes_open_file(nodes, C, "l", "f", 8, &other);
    nodes_hold(nodes, A, N, NODES_ENTRIES | NODES_HEARTBEAT);
    uint32_t first = nodes_ask_fcntl(nodes, &files[0], NODE_FLOCK_EXCLUSIVE, true, 1, 7);
    uint32_t second = nodes_ask_fcntl(nodes, &files[1], NODE_FLOCK_EXCLUSIVE, true, 1, 7);
    nodes_run(nodes, 100);
    nodes_interrupt(nodes, N, first);
    tap_equal(nodes_answer(nodes, N, first), -EINTR, "the first request gets EINTR; closed: %d",
              closed);
    if (closed)
        nodes_release(nodes, &files[0]);
    nodes_run(nodes, 100);
    nodes_let_go_all(nodes);
    tap_equal(nodes_wait(nodes, N, second, LATER_MS), 0,
              "the request through the second descriptor is granted");
    nodes_run(nodes, LATER_MS);
    tap_equal(claims_of(nodes, A), 0, "A holds nothing");
    tap_equal(claims_of(nodes, N), 1, "N has one claim");
    tap_equal(wait_fcntl(nodes, &other, NODE_FLOCK_SHARED, 2), -EAGAIN,
              "the claim of N excludes others");
    tap_equal(wait_fcntl(nodes, &files[1], NODE_FLOCK_UNLOCK, 1), 0,
              "N unlocks through the second descriptor");
    tap_equal(wait_fcntl(nodes, &other, NODE_FLOCK_SHARED, 2), 0,
              "another node gets the lock after the unlock");
    tap_equal(claims_of(nodes, N), 0, "N has no claim after the unlock");
    nodes_close(nodes);
}

/* A reader asks for an upgrade, and its lease runs out before its node knows of the grant. The
 * reader has lost its shared lock, so the lock is delayed. */
static void test_lost_while_converting(bool session_too)
{
    struct nodes *nodes = rows_begin(session_too ? NODES_TTL_MS : 3 * NODES_TTL_MS);
    struct nodes_file file;
    struct nodes_file other;
    if (!session_too)
        nodes_set(nodes, A, "l", ".ttl", "10\n");
    nodes_set(nodes, A, "l", ".delay", "3\n");
    nodes_open_file(nodes, N, "l", "f", 7, &file);
    tap_equal(wait_fcntl(nodes, &file, NODE_FLOCK_SHARED, 1), 0, "N gets a shared lock");
    rows_renew(nodes, N, A);
    nodes_hold(nodes, A, N, NODES_ENTRIES | NODES_RENEWED);
    uint32_t upgrade = nodes_ask_fcntl(nodes, &file, NODE_FLOCK_EXCLUSIVE, true, 1, 7);
    nodes_run(nodes, NODES_TTL_MS);
    tap_equal(nodes_answer(nodes, N, upgrade), -ESTALE,
              "the upgrade fails with ESTALE when the lease runs out");
    nodes_let_go_all(nodes);
    uint64_t took_ms = rows_claim_at_last(nodes, C, "other", 8, 30000, &other);
    tap_ok(took_ms >= 2000 && took_ms < 30000,
           "the next holder gets the lock after the delay: %llu ms", (unsigned long long)took_ms);
    tap_equal(rows_token(nodes, &file), -ESTALE, "the former reader's handle is stale");
    nodes_close(nodes);
}

/* One of two readers waits for an upgrade. The other one unlocks, and a snapshot brings the grant.
 * The first reader has held the file all the time. */
static void test_upgraded_in_snapshot(void)
{
    struct nodes *nodes = rows_begin(30000);
    struct nodes_file file;
    struct nodes_file other;
    nodes_open_file(nodes, N, "l", "f", 7, &file);
    nodes_open_file(nodes, C, "l", "f", 8, &other);
    tap_equal(wait_fcntl(nodes, &file, NODE_FLOCK_SHARED, 1), 0, "N gets a shared lock");
    tap_equal(wait_fcntl(nodes, &other, NODE_FLOCK_SHARED, 2), 0, "C gets a shared lock");
    uint32_t upgrade = nodes_ask_fcntl(nodes, &file, NODE_FLOCK_EXCLUSIVE, true, 1, 7);
    nodes_run(nodes, 300);
    tap_equal(nodes_waiters(nodes, N, "l", N), 1, "the upgrade of N waits");
    hide_log(nodes);
    tap_equal(wait_fcntl(nodes, &other, NODE_FLOCK_UNLOCK, 2), 0, "C unlocks");
    rows_give_snapshot(nodes);
    tap_equal(nodes_answer(nodes, N, upgrade), 0, "the upgrade is granted by a snapshot");
    tap_equal(rows_token(nodes, &file), 0, "the upgraded handle has a token");
    tap_ok(!nodes_noticed(nodes, N, NODE_NOTICE_LEASE_RAN_OUT),
           "no loss is reported for the upgrade");
    tap_equal(wait_fcntl(nodes, &file, NODE_FLOCK_UNLOCK, 1), 0, "N unlocks");
    tap_equal(claims_of(nodes, N), 0, "N has no claim after the unlock");
    nodes_close(nodes);
}

/* What callers held before goes on being held, in the weaker mode. */
static void test_known_conversion_given_up(bool in_part)
{
    struct nodes *nodes = rows_begin(30000);
    struct nodes_file file;
    struct nodes_file other;
    nodes_open_file(nodes, N, "l", "f", 7, &file);
    nodes_open_file(nodes, C, "l", "f", 8, &other);
    tap_equal(wait_fcntl(nodes, &file, NODE_FLOCK_SHARED, 1), 0, "N gets a shared lock");
    struct node_request part = {.op = NODE_OP_SETLK,
                                .inode = file.inode,
                                .handle = file.handle,
                                .fcntl = {.how = NODE_FLOCK_EXCLUSIVE,
                                          .wait = true,
                                          .owner = 1,
                                          .end = in_part ? 5 : UINT64_MAX}};
    uint32_t upgrade = nodes_ask(nodes, N, part, 7);
    nodes_interrupt(nodes, N, upgrade);
    tap_equal(nodes_answer(nodes, N, upgrade), -EINTR, "the upgrade gets EINTR; in part: %d",
              in_part);
    nodes_run(nodes, LATER_MS);
    tap_equal(rows_token(nodes, &file), 0,
              "the reader keeps its lock after the interrupted upgrade");
    tap_equal(wait_fcntl(nodes, &other, NODE_FLOCK_SHARED, 2), 0,
              "another reader gets the lock too");
    tap_equal(wait_fcntl(nodes, &other, NODE_FLOCK_EXCLUSIVE, 2), -EAGAIN,
              "the first reader still excludes a writer");
    tap_equal(wait_fcntl(nodes, &file, NODE_FLOCK_UNLOCK, 1), 0, "the first reader unlocks");
    tap_equal(wait_fcntl(nodes, &other, NODE_FLOCK_EXCLUSIVE, 2), 0,
              "a writer gets the whole file after the unlock");
    tap_equal(claims_of(nodes, N), 0, "N has no claim after the unlock");
    nodes_close(nodes);
}

static uint32_t ask_to_write_part(struct nodes *nodes, const struct nodes_file *file, bool wait)
{
    const struct node_request part = {
        .op = NODE_OP_SETLK,
        .inode = file->inode,
        .handle = file->handle,
        .fcntl = {.how = NODE_FLOCK_EXCLUSIVE, .wait = wait, .owner = 1, .end = 5}};
    return nodes_ask(nodes, file->at, part, 7);
}

/* A reader waits to write some of its bytes, and gives up. Only a snapshot tells its node whether
 * the wait was granted before that. */
static void test_wait_given_up_in_snapshot(bool granted, bool cancelled_later, bool queued_there)
{
    struct nodes *nodes = rows_begin(30000);
    struct nodes_file file;
    struct nodes_file other;
    tap_note("granted: %d, cancelled later: %d, queued there: %d", granted, cancelled_later,
             queued_there);
    nodes_open_file(nodes, N, "l", "f", 7, &file);
    nodes_open_file(nodes, C, "l", "f", 8, &other);
    tap_equal(wait_fcntl(nodes, &file, NODE_FLOCK_SHARED, 1), 0, "N gets a shared lock");
    tap_equal(wait_fcntl(nodes, &other, NODE_FLOCK_SHARED, 2), 0, "C gets a shared lock");
    if (queued_there)
        hide_log(nodes);
    const uint32_t upgrade = ask_to_write_part(nodes, &file, true);
    nodes_run(nodes, 300);
    hide_log(nodes);
    if (granted)
        wait_fcntl(nodes, &other, NODE_FLOCK_UNLOCK, 2);
    if (cancelled_later)
        nodes_lose(nodes, N, A, NODES_COMMANDS);
    nodes_interrupt(nodes, N, upgrade);
    rows_give_snapshot(nodes);
    wait_fcntl(nodes, &other, NODE_FLOCK_UNLOCK, 2);
    tap_equal(rows_token(nodes, &file), 0, "N keeps its shared lock after the cancelled wait");
    tap_equal(nodes_wait(nodes, C, ask_to_write_part(nodes, &other, false), 2000), -EAGAIN,
              "the shared lock of N still excludes a writer");
    tap_equal(session_requests_counted(nodes_at(nodes, N)->node->session), 0,
              "no room stays reserved for the wait");
    tap_equal(wait_fcntl(nodes, &file, NODE_FLOCK_UNLOCK, 1), 0, "N unlocks");
    tap_equal(claims_of(nodes, N), 0, "N has no claim after the unlock");
    nodes_close(nodes);
}

/* While a reader's grant is pending, another thread converts some of its bytes and gives up. */
static void test_part_of_pending_given_up(void)
{
    struct nodes_file file;
    struct nodes_file other;
    struct nodes *nodes = begin(&file);
    nodes_open_file(nodes, C, "l", "f", 8, &other);
    const uint32_t first = nodes_ask_fcntl(nodes, &file, NODE_FLOCK_SHARED, true, 1, 7);
    const uint32_t second = ask_to_write_part(nodes, &file, true);
    nodes_run(nodes, 100);
    nodes_lose(nodes, N, A, NODES_COMMANDS);
    nodes_interrupt(nodes, N, second);
    nodes_run(nodes, 100);
    nodes_let_go_all(nodes);
    tap_equal(nodes_wait(nodes, N, first, LATER_MS), 0, "the reader is answered before the CANCEL");
    nodes_reconnect(nodes, N, A);
    nodes_run(nodes, LATER_MS);
    tap_equal(nodes_wait(nodes, C, ask_to_write_part(nodes, &other, false), 2000), -EAGAIN,
              "the reader keeps all its bytes after the CANCEL");
    tap_equal(wait_fcntl(nodes, &file, NODE_FLOCK_UNLOCK, 1), 0, "the reader unlocks");
    tap_equal(claims_of(nodes, N), 0, "N has no claim after the unlock");
    nodes_close(nodes);
}

/* A conversion by fcntl is covered as long as what it replaces, whatever `.ttl` says by now. */
static void test_conversion_is_covered(void)
{
    struct nodes *nodes = rows_begin(30000);
    struct nodes_file file;
    nodes_open_file(nodes, N, "l", "f", 7, &file);
    tap_equal(wait_fcntl(nodes, &file, NODE_FLOCK_SHARED, 1), 0,
              "N gets a shared lock with a long TTL");
    tap_equal(nodes_set(nodes, A, "l", ".ttl", "5\n"), 0, ".ttl is lowered to 5 s");
    let_lease_grow_old(nodes);
    tap_equal(rows_token(nodes, &file), 0, "the shared lock keeps its long TTL");
    tap_equal(wait_fcntl(nodes, &file, NODE_FLOCK_EXCLUSIVE, 1), 0, "the upgrade is answered");
    tap_equal(nodes_at(nodes, N)->losses, 0, "the upgrade causes no loss");
    tap_equal(wait_fcntl(nodes, &file, NODE_FLOCK_UNLOCK, 1), 0, "N unlocks");
    nodes_run(nodes, 300);
    tap_equal(claims_of(nodes, N), 0, "no claim is left without an owner");
    nodes_close(nodes);
}

/* Others revoke what is pending. */
static void test_forced(bool same_again)
{
    struct nodes_file file;
    struct nodes_file other;
    struct nodes *nodes = begin(&file);
    nodes_open_file(nodes, C, "l", "f", 8, &other);
    uint32_t first = nodes_ask_fcntl(nodes, &file, NODE_FLOCK_EXCLUSIVE, true, 1, 7);
    nodes_run(nodes, 100);
    uint32_t second = NODE_NO_SLOT;
    if (same_again) {
        second = nodes_ask_fcntl(nodes, &file, NODE_FLOCK_EXCLUSIVE, true, 1, 7);
        nodes_run(nodes, 100);
        nodes_interrupt(nodes, N, first);
        nodes_run(nodes, 100);
        tap_equal(claims_of(nodes, N), 1, "the second request keeps the pending claim");
    }
    uint32_t force = nodes_ask_force(nodes, &other, 0);
    tap_equal(nodes_wait(nodes, C, force, LATER_MS), 0, "force ends a pending claim");
    if (same_again) {
        nodes_let_go_all(nodes);
        tap_equal(nodes_wait(nodes, N, second, LATER_MS), 0,
                  "the second request is repeated after the force, and granted");
    } else {
        tap_equal(nodes_answer(nodes, N, first), -ESTALE,
                  "the request of the revoked grant gets ESTALE");
    }
    nodes_close(nodes);
}

enum forced_while {
    FORCED_PENDING,
    FORCED_WAITING, /* when the log was hidden */
    FORCED_ASKING,
};

/* The revocation, and maybe the grant, come inside a snapshot. */
static void test_forced_in_snapshot(enum forced_while is, bool by_create)
{
    static const char *const names[] = {"pending", "waiting", "asking"};
    struct nodes_file file;
    struct nodes_file other;
    struct nodes *nodes = begin(&file);
    nodes_open_file(nodes, C, "l", "f", 8, &other);
    if (is == FORCED_WAITING)
        tap_equal(nodes_flock(nodes, &other, NODE_FLOCK_EXCLUSIVE, true, 8), 0, "C gets the flock");
    uint64_t lock = nodes_lock(nodes, N, "l");
    nodes_end_read_leases(nodes);
    if (is == FORCED_ASKING)
        hide_log(nodes);
    uint32_t slot = by_create ? nodes_ask_create(nodes, N, lock, "f", true, 7)
                              : nodes_ask_flock(nodes, &file, NODE_FLOCK_EXCLUSIVE, true, 7);
    nodes_run(nodes, 100);
    hide_log(nodes);
    if (is == FORCED_WAITING)
        tap_equal(nodes_flock(nodes, &other, NODE_FLOCK_UNLOCK, false, 8), 0, "C unlocks");
    tap_equal(nodes_claims(nodes, A, "l", N), 1, "%s: N is granted", names[is]);
    uint32_t force = nodes_ask_force(nodes, &other, 0);
    rows_give_snapshot(nodes);
    tap_equal(nodes_wait(nodes, C, force, 1000), 0, "the force request succeeds");
    tap_equal(nodes_claims(nodes, A, "l", N), 0, "the force ends the claim");
    tap_equal(nodes_answer(nodes, N, slot), by_create ? -ETIMEDOUT : -ESTALE,
              "the request of the revoked grant fails");
    tap_equal(nodes_claim(nodes, C, "l", "g", 8, &other), 0,
              "another node can claim after the force");
    nodes_close(nodes);
}

/* What is pending is there after a snapshot as before. */
static void test_pending_over_snapshot(void)
{
    struct nodes_file file;
    struct nodes *nodes = begin(&file);
    uint32_t slots[2];
    for (int i = 0; i < 2; i++) {
        slots[i] = nodes_ask_fcntl(nodes, &file, NODE_FLOCK_EXCLUSIVE, true, 1, 7);
        nodes_run(nodes, 100);
    }
    hide_log(nodes);
    tap_equal(nodes_set(nodes, A, "l", ".delay", "1\n"), 0, "an entry is logged that N misses");
    rows_give_snapshot(nodes);
    for (int i = 0; i < 2; i++)
        tap_equal(nodes_answer(nodes, N, slots[i]), 0, "request %d is answered", i);
    tap_equal(wait_fcntl(nodes, &file, NODE_FLOCK_UNLOCK, 1), 0, "the owner unlocks");
    tap_equal(claims_of(nodes, N), 0, "no claim is left");
    nodes_close(nodes);
}

/* Many grants become pending, one after another, while acknowledgements take a while. */
static void test_many_pending(void)
{
    enum { CLAIMS = 1000 };
    struct nodes_file file;
    char name[16];
    struct nodes *nodes = rows_begin(30000);
    tap_equal(nodes_set(nodes, A, "l", ".limit", "unlimited\n"), 0, ".limit is set to unlimited");
    tap_equal(nodes_set(nodes, A, "l", ".ttl", "5\n"), 0, ".ttl is set to 5 s");
    nodes_open_file(nodes, N, "l", "f", 7, &file);
    uint64_t lock = nodes_lock(nodes, N, "l");
    let_lease_grow_old(nodes);
    nodes_drop(nodes, A, N, NODES_RENEWED);
    nodes_let_go_all(nodes);
    nodes->latency_ms = 50;
    uint32_t first = 0;
    uint64_t begin_ms = nodes->true_ms;
    uint64_t answered_ms = 0;
    uint32_t renewals = 0;
    for (int i = 0; i < CLAIMS; i++) {
        snprintf(name, sizeof name, "f%d", i);
        uint32_t slot = nodes_ask_create(nodes, N, lock, name, true, 7);
        if (i == 0)
            first = slot;
        nodes_run(nodes, 1);
        uint32_t in_flight = nodes_count(nodes, N, A, NODES_RENEW);
        renewals = in_flight > renewals ? in_flight : renewals;
        if (!answered_ms && nodes_answer(nodes, N, first) == 0)
            answered_ms = nodes->true_ms;
    }
    tap_ok(answered_ms && answered_ms < begin_ms + 700,
           "the first request is answered after %llu ms",
           (unsigned long long)(answered_ms ? answered_ms - begin_ms : 0));
    tap_ok(renewals <= 2, "renewals do not pile up: %u in flight", (unsigned)renewals);
    nodes_close(nodes);
}

/* Requests that were granted and expired while their node was cut off wait again, in their original
 * order. */
static void test_order_of_asking(void)
{
    static const uint32_t slots[] = {700, 100, 900, 300};
    enum { COUNT = 4 };
    struct nodes *nodes = rows_begin(60000);
    struct nodes_file holder;
    struct nodes_file files[COUNT];
    tap_equal(nodes_set(nodes, A, "l", ".ttl", "5\n"), 0, ".ttl is set to 5 s");
    nodes_open_file(nodes, C, "l", "f", 8, &holder);
    for (uint32_t i = 0; i < COUNT; i++)
        nodes_open_file(nodes, N, "l", "f", 10 + i, &files[i]);
    tap_equal(nodes_flock(nodes, &holder, NODE_FLOCK_EXCLUSIVE, true, 8), 0, "C gets the flock");
    for (uint32_t i = 0; i < COUNT; i++) {
        nodes_at(nodes, N)->next_slot = slots[i];
        nodes_ask_flock(nodes, &files[i], NODE_FLOCK_SHARED, true, 10 + i);
        nodes_run(nodes, 50);
    }
    nodes_lose(nodes, N, 0, NODES_ALL);
    nodes_lose(nodes, 0, N, NODES_ALL);
    tap_equal(nodes_flock(nodes, &holder, NODE_FLOCK_UNLOCK, false, 8), 0, "C unlocks");
    nodes_run(nodes, 100);
    tap_equal(nodes_claims(nodes, A, "l", N), COUNT,
              "all waiters are granted while their node is cut off");
    uint32_t again = nodes_ask_flock(nodes, &holder, NODE_FLOCK_EXCLUSIVE, true, 8);
    tap_equal(nodes_wait(nodes, C, again, 10000), 0,
              "C gets the lock when the unseen grants expire");
    rows_give_snapshot(nodes);
    nodes_run(nodes, 1000);
    struct claim_view view = {.position = 0};
    const struct lock_table *table = node_table(nodes_at(nodes, A)->node);
    uint32_t found = 0;
    uint64_t id = lock_table_find(table, LOCK_TABLE_ROOT, (struct span){"l", 1});
    while (lock_table_next_waiter(table, id, view.position, &view)) {
        tap_equal(view.process.pid, 10 + found, "the requests wait again in their original order");
        found++;
    }
    tap_equal(found, COUNT, "all requests wait again");
    nodes_close(nodes);
}

static uint32_t ask_range(struct nodes *nodes, const struct nodes_file *file, bool wait,
                          uint64_t start, uint32_t pid)
{
    struct node_request request = {.op = NODE_OP_SETLK,
                                   .inode = file->inode,
                                   .handle = file->handle,
                                   .fcntl = {.how = NODE_FLOCK_EXCLUSIVE,
                                             .wait = wait,
                                             .start = start,
                                             .end = start + 9,
                                             .owner = 1}};
    return nodes_ask(nodes, file->at, request, pid);
}

/* Two threads have asked for the same bytes, and both give up, while a third one waits for others:
 * nobody holds what they were granted. */
static void test_both_give_up_beside_third(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    struct nodes_file other;
    uint32_t slots[2];
    nodes_open_file(nodes, N, "l", "f", 7, &file);
    nodes_open_file(nodes, C, "l", "f", 8, &other);
    tap_equal(nodes_wait(nodes, C, ask_range(nodes, &other, false, 100, 8), LATER_MS), 0,
              "C holds some bytes");
    const uint32_t third = ask_range(nodes, &file, true, 100, 7);
    nodes_run(nodes, 100);
    nodes_hold(nodes, A, N, NODES_ENTRIES);
    for (int i = 0; i < 2; i++)
        slots[i] = ask_range(nodes, &file, true, 0, 7);
    nodes_run(nodes, 100);
    for (int i = 0; i < 2; i++)
        nodes_interrupt(nodes, N, slots[i]);
    nodes_let_go_all(nodes);
    nodes_run(nodes, LATER_MS);
    tap_equal(nodes_answer(nodes, N, third), -EINPROGRESS,
              "a thread on N waits for the bytes of C");
    tap_equal(claims_of(nodes, N), 0, "the bytes that two threads gave up are free");
    tap_equal(nodes_wait(nodes, C, ask_range(nodes, &other, false, 0, 8), LATER_MS), 0,
              "C gets the bytes that two threads gave up");
    nodes_close(nodes);
}

/* A conversion is given up, and what it had replaced was given up before. An unlock of a part,
 * which is in flight, does not end the rest. */
static void test_both_give_up_beside_unlock(void)
{
    static const enum node_flock hows[] = {NODE_FLOCK_SHARED, NODE_FLOCK_EXCLUSIVE};
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    uint32_t slots[2];
    nodes_open_file(nodes, N, "l", "f", 7, &file);
    nodes_hold(nodes, N, A, NODES_COMMANDS);
    for (int i = 0; i < 2; i++)
        slots[i] = nodes_ask_fcntl(nodes, &file, hows[i], true, 1, 7);
    for (int i = 0; i < 2; i++)
        nodes_interrupt(nodes, N, slots[i]);
    const struct node_request unlock = {
        .op = NODE_OP_SETLK,
        .inode = file.inode,
        .handle = file.handle,
        .fcntl = {.how = NODE_FLOCK_UNLOCK, .owner = 1, .end = 9},
    };
    const uint32_t unlocks = nodes_ask(nodes, N, unlock, 7);
    nodes_let_go_all(nodes);
    tap_equal(nodes_wait(nodes, N, unlocks, LATER_MS), 0, "a part is unlocked");
    nodes_run(nodes, LATER_MS);
    tap_equal(claims_of(nodes, N), 0,
              "the partial unlock leaves nothing of the cancelled requests");
    nodes_close(nodes);
}

int main(void)
{
    test_both_give_up_beside_unlock();
    test_same_by_fcntl();
    test_same_by_flock();
    for (int i = 0; i < 4; i++)
        test_first_gives_up(i & 1, i & 2);
    test_both_give_up_beside_third();
    test_converted(true);
    test_converted(false);
    for (int i = 0; i < 8; i++)
        test_conversion_given_up(i & 1, i & 2, i & 4);
    test_given_up_beside_others();
    test_found_by_another_handle(false);
    test_found_by_another_handle(true);
    test_lost_while_converting(false);
    test_lost_while_converting(true);
    test_upgraded_in_snapshot();
    test_known_conversion_given_up(false);
    test_known_conversion_given_up(true);
    for (int i = 0; i < 8; i++)
        test_wait_given_up_in_snapshot(i & 1, i & 2, i & 4);
    test_part_of_pending_given_up();
    test_conversion_is_covered();
    test_forced(false);
    test_forced(true);
    test_forced_in_snapshot(FORCED_PENDING, false);
    test_forced_in_snapshot(FORCED_PENDING, true);
    test_forced_in_snapshot(FORCED_WAITING, false);
    test_forced_in_snapshot(FORCED_ASKING, false);
    test_forced_in_snapshot(FORCED_ASKING, true);
    test_pending_over_snapshot();
    test_many_pending();
    test_order_of_asking();
    return tap_done();
}

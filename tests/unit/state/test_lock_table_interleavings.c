/*
 * Tests those interleavings of tests/unit/node/README.md that involve only the lock table: which
 * commands it ignores, and which claims the commands end.
 */
#include <errno.h>
#include <string.h>

#include "fs/state/locks/conflict_queries.h"
#include "fs/state/sessions.h"
#include "tests/lib/table_fixture.h"
#include "tests/lib/tap.h"

/* Sessions of nodes 1 to 3, and a lock of node 1's. */
static struct table_fixture *begin(uint64_t *ret_lock)
{
    struct table_fixture *fixture = table_fixture_open();
    for (uint64_t node = 1; node <= 3; node++)
        table_fixture_start(fixture, node, (uint8_t)node);
    *ret_lock = table_fixture_mkdir(fixture, "l");
    return fixture;
}

static void set_delay(struct table_fixture *fixture, uint64_t lock, uint32_t delay_ms)
{
    struct command command = {.type = COMMAND_SET_LOCK,
                              .lock = lock,
                              .set.attributes = ATTRIBUTE_DELAY,
                              .set.delay_ms = delay_ms};
    tap_equal(table_fixture_submit(fixture, 1, command).error, 0, ".delay is set");
}

static struct command create_of(uint64_t lock, const char *name, uint64_t handle)
{
    return table_fixture_acquire(lock, name, handle, CLAIM_CREATE, CLAIM_EXCLUSIVE, false);
}

static struct command cancel_of(uint64_t lock, const char *name, uint64_t handle, uint64_t target)
{
    return (struct command){.type = COMMAND_CANCEL,
                            .lock = lock,
                            .name = {name, strlen(name)},
                            .handle = handle,
                            .cancel.seq = target};
}

static struct command expire_of(enum command_type type, uint64_t node, uint64_t incarnation,
                                uint64_t token)
{
    return (struct command){
        .type = type, .session.node = node, .session.incarnation = incarnation, .token = token};
}

static uint64_t incarnation_of(const struct table_fixture *fixture, uint64_t node)
{
    struct session_view session = {0};
    lock_table_get_session(fixture->table, node, &session);
    return session.incarnation;
}

static bool is_there(const struct table_fixture *fixture, uint64_t token,
                     struct claim_view *ret_view)
{
    return lock_table_find_token(fixture->table, token, ret_view);
}

/* A reader asks for the upgrade, is interrupted, and granted in the log before that is known. */
static void row_04_cancelled_upgrade(void)
{
    uint64_t lock;
    struct table_fixture *fixture = begin(&lock);
    struct claim_view claim;
    table_fixture_submit(fixture, 1, table_fixture_fcntl(lock, "f", 1, 11, CLAIM_SHARED, false));
    table_fixture_submit(fixture, 2, table_fixture_fcntl(lock, "f", 2, 22, CLAIM_SHARED, false));
    tap_ok(table_fixture_submit(fixture, 1,
                                table_fixture_fcntl(lock, "f", 1, 11, CLAIM_EXCLUSIVE, true))
               .queued,
           "a reader waits to write");
    uint64_t seq = table_fixture_seq(fixture, 1);
    table_fixture_submit(fixture, 2,
                         (struct command){.type = COMMAND_RELEASE, .lock = lock, .handle = 2});
    const struct effect *granted = table_fixture_effect(fixture, EFFECT_GRANTED);
    tap_ok(granted && granted->node == 1, "the upgrade is granted");
    uint64_t token = granted ? granted->token : 0;
    table_fixture_submit(fixture, 1, cancel_of(lock, "f", 1, seq));
    tap_ok(is_there(fixture, token, &claim) && claim.claim_mode == CLAIM_SHARED,
           "the cancelled upgrade leaves the shared lock");
    tap_equal(table_fixture_submit(fixture, 2,
                                   table_fixture_fcntl(lock, "f", 3, 22, CLAIM_EXCLUSIVE, false))
                  .error,
              -EWOULDBLOCK, "the remaining shared lock excludes a writer");
    tap_equal(
        table_fixture_submit(fixture, 2, table_fixture_fcntl(lock, "f", 3, 22, CLAIM_SHARED, false))
            .error,
        0, "the remaining shared lock admits a reader");
    table_fixture_close(fixture);
}

/* A downgrade is granted, a reader let in, and then the downgrade is cancelled. */
static void row_26_cancelled_downgrade(void)
{
    uint64_t lock;
    struct table_fixture *fixture = begin(&lock);
    struct claim_view claim;
    struct command_result result;
    table_fixture_submit(fixture, 1, table_fixture_fcntl(lock, "f", 1, 11, CLAIM_EXCLUSIVE, false));
    table_fixture_submit(fixture, 2, table_fixture_fcntl(lock, "f", 2, 22, CLAIM_SHARED, true));
    result =
        table_fixture_submit(fixture, 1, table_fixture_fcntl(lock, "f", 1, 11, CLAIM_SHARED, true));
    tap_equal(result.error, 0, "a downgrade succeeds");
    tap_ok(table_fixture_effect(fixture, EFFECT_GRANTED) != NULL,
           "the downgrade grants a waiting reader");
    table_fixture_submit(fixture, 1, cancel_of(lock, "f", 1, table_fixture_seq(fixture, 1)));
    tap_ok(is_there(fixture, result.token, &claim) && claim.claim_mode == CLAIM_SHARED,
           "the CANCEL of a downgrade does not restore the write lock");

    /* Two threads of one process ask for the same conversion; the one that gives up was granted,
     * and the other found it held. */
    table_fixture_submit(fixture, 3,
                         table_fixture_fcntl(LOCK_TABLE_ROOT, "g", 3, 33, CLAIM_SHARED, false));
    result = table_fixture_submit(
        fixture, 3, table_fixture_fcntl(LOCK_TABLE_ROOT, "g", 3, 33, CLAIM_EXCLUSIVE, true));
    uint64_t first = table_fixture_seq(fixture, 3);
    tap_ok(result.converted, "one thread is granted an upgrade");
    result = table_fixture_submit(
        fixture, 3, table_fixture_fcntl(LOCK_TABLE_ROOT, "g", 3, 33, CLAIM_EXCLUSIVE, true));
    tap_ok(result.already_held, "a second thread finds the upgrade already held");
    table_fixture_submit(fixture, 3, cancel_of(LOCK_TABLE_ROOT, "g", 3, first));
    tap_ok(is_there(fixture, result.token, &claim) && claim.claim_mode == CLAIM_EXCLUSIVE,
           "the first thread's CANCEL leaves the second thread's write lock");
    table_fixture_close(fixture);
}

/* A reader asks for the upgrade while a writer waits for it. */
static void row_18_upgrade_past_waiting_writer(void)
{
    uint64_t lock;
    struct table_fixture *fixture = begin(&lock);
    struct command_result result;
    table_fixture_submit(fixture, 1, table_fixture_fcntl(lock, "f", 1, 11, CLAIM_SHARED, false));
    tap_ok(table_fixture_submit(fixture, 2,
                                table_fixture_fcntl(lock, "f", 2, 22, CLAIM_EXCLUSIVE, true))
               .queued,
           "a writer waits for the reader");
    result = table_fixture_submit(fixture, 1,
                                  table_fixture_fcntl(lock, "f", 1, 11, CLAIM_EXCLUSIVE, true));
    tap_ok(!result.error && !result.queued && result.converted,
           "the reader is granted its upgrade at once");
    table_fixture_close(fixture);
}

/* A mark "suspect" is taken back by whichever leader, and the place in the queue is the old one. */
static void row_14_suspect_passed_over(void)
{
    uint64_t lock;
    struct table_fixture *fixture = begin(&lock);
    const struct effect *effect;
    table_fixture_submit(fixture, 1,
                         table_fixture_acquire(lock, "f", 1, CLAIM_FLOCK, CLAIM_EXCLUSIVE, false));
    table_fixture_submit(fixture, 2,
                         table_fixture_acquire(lock, "f", 2, CLAIM_FLOCK, CLAIM_EXCLUSIVE, true));
    table_fixture_submit(fixture, 3,
                         table_fixture_acquire(lock, "f", 3, CLAIM_FLOCK, CLAIM_EXCLUSIVE, true));
    table_fixture_submit(fixture, 0, expire_of(COMMAND_SUSPECT, 2, incarnation_of(fixture, 2), 0));
    table_fixture_submit(fixture, 1, (struct command){.type = COMMAND_RELEASE, .handle = 1});
    effect = table_fixture_effect(fixture, EFFECT_GRANTED);
    tap_ok(effect && effect->node == 3, "the waiter behind a suspect is granted");
    table_fixture_submit(fixture, 1,
                         table_fixture_acquire(lock, "f", 4, CLAIM_FLOCK, CLAIM_EXCLUSIVE, true));
    table_fixture_submit(fixture, 0, expire_of(COMMAND_SOUND, 2, incarnation_of(fixture, 2), 0));
    table_fixture_submit(fixture, 3, (struct command){.type = COMMAND_RELEASE, .handle = 3});
    effect = table_fixture_effect(fixture, EFFECT_GRANTED);
    tap_ok(effect && effect->node == 2, "a former suspect has kept its place");
    table_fixture_close(fixture);
}

/* A snapshot is made between the revocation and its confirmation. */
static void row_17_snapshot_keeps_revocations(void)
{
    uint64_t lock;
    struct table_fixture *fixture = begin(&lock);
    struct claim_view claim;
    uint64_t token = table_fixture_submit(fixture, 2, create_of(lock, "f", 1)).token;
    tap_equal(
        table_fixture_submit(
            fixture, 1, (struct command){.type = COMMAND_FORCE, .lock = lock, .name = {"f", 1}})
            .forced,
        1, "FORCE revokes the claim");
    tap_ok(table_fixture_restore(fixture), "a snapshot with a revoked claim is restored");
    tap_ok(is_there(fixture, token, &claim) && claim.revoked,
           "the claim is still revoked after the snapshot");
    tap_equal(table_fixture_submit(fixture, 3, create_of(lock, "f", 1)).error, -EEXIST,
              "the revoked claim still excludes others");
    table_fixture_submit(fixture, 2, (struct command){.type = COMMAND_LOSE, .token = token});
    tap_equal(table_fixture_submit(fixture, 3, create_of(lock, "f", 1)).error, 0,
              "the lock is free when the revocation is confirmed");
    table_fixture_close(fixture);
}

/* Commands that come a second time, also after a snapshot; behind a gap; of an older daemon. */
static void row_25_applied_once(void)
{
    uint64_t lock;
    struct table_fixture *fixture = begin(&lock);
    struct claim_view claim;
    struct command_result result = {0};
    table_fixture_submit(fixture, 2, create_of(lock, "f", 1));
    struct command release = {.type = COMMAND_RELEASE,
                              .node = 2,
                              .incarnation = incarnation_of(fixture, 2),
                              .seq = ++fixture->seqs[2],
                              .handle = 1};
    tap_equal(table_fixture_apply(fixture, &release).error, 0, "a release is applied");
    uint64_t seq = table_fixture_seq(fixture, 2);
    uint64_t token = table_fixture_submit(fixture, 2, create_of(lock, "f", 1)).token;
    tap_equal(table_fixture_apply(fixture, &release).error, -EALREADY,
              "a repeated release gets EALREADY");
    tap_ok(is_there(fixture, token, &claim), "a repeated release ends no newer claim");
    tap_ok(table_fixture_restore(fixture), "a snapshot is restored after the repeated release");
    tap_equal(table_fixture_apply(fixture, &release).error, -EALREADY,
              "the repeated release gets EALREADY after the snapshot too");
    tap_ok(is_there(fixture, token, &claim), "the snapshot keeps the newer claim");
    tap_ok(lock_table_get_result(fixture->table, 2, seq, &result) && !result.error &&
               lock_table_get_result(fixture->table, 2, seq + 1, &result) && result.token == token,
           "the snapshot keeps the results of both commands");
    release.seq += 3;
    tap_equal(table_fixture_apply(fixture, &release).error, -EPROTO,
              "a release behind a gap is void");
    tap_ok(is_there(fixture, token, &claim), "a release behind a gap ends no claim");
    table_fixture_close(fixture);
}

/* Row 27, too: what an older daemon of the node says counts no more. */
static void row_27_older_daemon_is_fenced(void)
{
    uint64_t lock;
    struct table_fixture *fixture = begin(&lock);
    struct claim_view claim;
    uint64_t token = table_fixture_submit(fixture, 2, create_of(lock, "f", 1)).token;
    struct command unlink = {.type = COMMAND_UNLINK,
                             .node = 2,
                             .incarnation = incarnation_of(fixture, 2),
                             .seq = table_fixture_seq(fixture, 2) + 1,
                             .lock = lock,
                             .name = {"f", 1},
                             .token = token};
    tap_equal(table_fixture_start(fixture, 2, 9), 0, "a daemon starts elsewhere");
    tap_equal(table_fixture_apply(fixture, &unlink).error, -ESTALE,
              "an unlink of the older daemon is void");
    tap_ok(is_there(fixture, token, &claim), "the older daemon's unlink ends no claim");
    struct command acquire = create_of(LOCK_TABLE_ROOT, "new", 5);
    acquire.node = 2;
    acquire.incarnation = unlink.incarnation;
    acquire.seq = unlink.seq;
    tap_equal(table_fixture_apply(fixture, &acquire).error, -ESTALE,
              "an acquire of the older daemon is void");
    table_fixture_close(fixture);
}

/* A copy of an incarnation comes when claims have been made under it, or it has been replaced. */
static void row_27_copy_of_incarnation(void)
{
    uint64_t lock;
    struct table_fixture *fixture = begin(&lock);
    struct claim_view claim;
    struct command copy = {.type = COMMAND_INCARNATION,
                           .node = 2,
                           .incarnation = 5000,
                           .start.replaces = incarnation_of(fixture, 2),
                           .start.boot_id = {2, 1},
                           .start.file_device = 8,
                           .start.file_inode = 102};
    tap_equal(table_fixture_apply(fixture, &copy).error, 0, "an incarnation is applied");
    fixture->incarnations[2] = 5000;
    fixture->seqs[2] = 0;
    uint64_t token = table_fixture_submit(fixture, 2, create_of(lock, "f", 1)).token;
    tap_equal(table_fixture_apply(fixture, &copy).error, -ESTALE,
              "a copy of the current incarnation is void");
    tap_ok(is_there(fixture, token, &claim), "a copy of the current incarnation ends no claim");
    table_fixture_start(fixture, 2, 2);
    token = table_fixture_submit(fixture, 2, create_of(lock, "f", 2)).token;
    tap_equal(table_fixture_apply(fixture, &copy).error, -ESTALE,
              "a copy of a replaced incarnation is void");
    tap_ok(is_there(fixture, token, &claim), "a copy of a replaced incarnation ends no claim");
    table_fixture_close(fixture);
}

/* Neither another machine nor another file proves that the older daemon is dead. */
static void rows_05_28_not_proved_dead(void)
{
    uint64_t lock;
    struct table_fixture *fixture = begin(&lock);
    struct claim_view claim;
    uint64_t old = incarnation_of(fixture, 2);
    uint64_t token = table_fixture_submit(fixture, 2, create_of(lock, "f", 1)).token;
    tap_equal(table_fixture_start(fixture, 2, 9), 0, "a daemon starts elsewhere");
    tap_ok(is_there(fixture, token, &claim) && !claim.current && claim.incarnation == old,
           "the older daemon keeps its claims");
    tap_equal(table_fixture_submit(
                  fixture, 2,
                  (struct command){
                      .type = COMMAND_UNLINK, .lock = lock, .name = {"f", 1}, .token = token})
                      .error != 0,
              true, "the new daemon cannot end the older one's claims");
    tap_equal(
        table_fixture_submit(fixture, 0, expire_of(COMMAND_EXPIRE_CLAIM, 2, old, token)).error, 0,
        "the expiry of the older daemon's claim is applied");
    tap_ok(!is_there(fixture, token, &claim), "the older daemon's claim ends by its lease");

    token = table_fixture_submit(fixture, 3, create_of(lock, "f", 1)).token;
    struct command moved = {.type = COMMAND_INCARNATION,
                            .node = 3,
                            .incarnation = 9000,
                            .start.replaces = incarnation_of(fixture, 3),
                            .start.boot_id = {3, 1},
                            .start.file_device = 8,
                            .start.file_inode = 999}; /* of the copy */
    tap_equal(table_fixture_apply(fixture, &moved).error, 0,
              "an incarnation of the same boot and another file is applied");
    tap_ok(is_there(fixture, token, &claim) && !claim.current,
           "another file does not prove the older daemon dead");
    table_fixture_close(fixture);
}

/* A grant that no caller has seen ends without a delay. */
static void row_39_unreported_grant_ends_clean(void)
{
    uint64_t lock;
    struct table_fixture *fixture = begin(&lock);
    set_delay(fixture, lock, 60000);
    uint64_t token = table_fixture_submit(fixture, 2, create_of(lock, "f", 1)).token;
    table_fixture_submit(
        fixture, 2, (struct command){.type = COMMAND_LOSE, .token = token, .lose.clean = true});
    tap_ok(table_fixture_effect(fixture, EFFECT_DELAYED) == NULL, "a clean loss causes no delay");
    token = table_fixture_submit(fixture, 3, create_of(lock, "f", 1)).token;
    tap_ok(token != 0, "the next claim after a clean loss is granted at once");
    table_fixture_submit(fixture, 3, (struct command){.type = COMMAND_LOSE, .token = token});
    tap_ok(table_fixture_effect(fixture, EFFECT_DELAYED) != NULL, "an unclean loss causes a delay");
    tap_equal(table_fixture_submit(fixture, 1, create_of(lock, "f", 1)).error, -EEXIST,
              "the delay keeps others out");
    table_fixture_close(fixture);
}

/* A leader that has not applied a grant sees a session without claims, and logs its end. */
static void row_40_expiry_of_session_with_claim(void)
{
    uint64_t lock;
    struct table_fixture *fixture = begin(&lock);
    struct claim_view claim;
    uint64_t token = table_fixture_submit(fixture, 2, create_of(lock, "f", 1)).token;
    uint64_t incarnation = incarnation_of(fixture, 2);
    tap_equal(table_fixture_submit(fixture, 0, expire_of(COMMAND_EXPIRE_SESSION, 2, incarnation, 0))
                  .error,
              -ESTALE, "the expiry of a session that has a claim is void");
    tap_ok(is_there(fixture, token, &claim), "the void expiry leaves the claim");
    table_fixture_submit(fixture, 2, (struct command){.type = COMMAND_RELEASE, .handle = 1});
    tap_equal(fixture->effects_count > 0, true, "the session can release after the void expiry");

    /* Row 45: what was void may be logged again. */
    tap_equal(table_fixture_submit(fixture, 0, expire_of(COMMAND_EXPIRE_SESSION, 2, incarnation, 0))
                  .error,
              0, "a session without claims expires");
    tap_equal(table_fixture_submit(fixture, 2, create_of(lock, "f", 2)).error, -ESTALE,
              "an expired session cannot claim");
    table_fixture_close(fixture);
}

/* A session expires before its node has applied that it began: the node logs another one. */
static void row_44_expired_session_is_replaced(void)
{
    uint64_t lock;
    struct table_fixture *fixture = begin(&lock);
    struct session_view session = {0};
    uint64_t expired = incarnation_of(fixture, 2);
    table_fixture_submit(fixture, 0, expire_of(COMMAND_EXPIRE_SESSION, 2, expired, 0));
    tap_ok(lock_table_get_session(fixture->table, 2, &session) && session.ended &&
               session.incarnation == expired,
           "the record of an expired session stays");
    struct command again = {.type = COMMAND_INCARNATION, .node = 2, .incarnation = expired};
    again.start.replaces = expired;
    tap_equal(table_fixture_apply(fixture, &again).error, -ESTALE,
              "an expired incarnation cannot begin again");
    tap_equal(table_fixture_start(fixture, 2, 2), 0,
              "an incarnation that replaces the expired one is accepted");
    tap_equal(table_fixture_submit(fixture, 2, create_of(lock, "f", 1)).error, 0,
              "the new incarnation can claim");
    table_fixture_close(fixture);
}

/* A query runs on one node only, so it must not change how that node applies later commands. */
static void test_query_changes_no_decision(void)
{
    uint64_t lock;
    struct table_fixture *fixture = begin(&lock);
    const uint64_t pool = table_fixture_mkdir(fixture, "pool");
    const struct command set_limit = {
        .type = COMMAND_SET_LOCK, .lock = pool, .set.attributes = ATTRIBUTE_LIMIT, .set.limit = 2};
    table_fixture_submit(fixture, 1, set_limit);
    /* One owner locks one byte through each of two handles. */
    for (uint64_t handle = 1; handle <= 2; handle++) {
        struct command byte = table_fixture_fcntl(
            lock, "f", handle, 11, handle == 1 ? CLAIM_EXCLUSIVE : CLAIM_SHARED, false);
        byte.claim.range_start = byte.claim.range_end = handle;
        table_fixture_submit(fixture, 1, byte);
    }
    struct command flock = table_fixture_acquire(pool, "f", 1, CLAIM_FLOCK, CLAIM_SHARED, false);
    flock.node = 1;
    flock.incarnation = fixture->incarnations[1];
    tap_ok(!lock_table_would_refuse(fixture->table, &flock), "an empty pool has room");
    flock.lock = lock;
    tap_equal(
        table_fixture_submit(fixture, 1, flock).error, -EWOULDBLOCK,
        "a flock conflicts with an owner of two handles, also after a query about another lock");
    table_fixture_close(fixture);
}

int main(void)
{
    row_04_cancelled_upgrade();
    row_14_suspect_passed_over();
    row_17_snapshot_keeps_revocations();
    row_18_upgrade_past_waiting_writer();
    row_26_cancelled_downgrade();
    row_25_applied_once();
    row_27_older_daemon_is_fenced();
    row_27_copy_of_incarnation();
    rows_05_28_not_proved_dead();
    row_39_unreported_grant_ends_clean();
    row_40_expiry_of_session_with_claim();
    row_44_expired_session_is_replaced();
    test_query_changes_no_decision();
    return tap_done();
}

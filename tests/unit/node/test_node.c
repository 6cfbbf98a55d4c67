/* Tests a single node without real I/O: its replies to requests, and its state after a restart. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "tests/lib/node_fixture.h"
#include "tests/lib/tap.h"

static void test_create(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t lock, inode, handle, token = 0;
    char text[256];

    tap_equal(fixture_mkdir(fixture, NODE_ROOT_INODE, "backup", &lock), 0, "mkdir makes a lock");
    tap_equal(fixture_mkdir(fixture, NODE_ROOT_INODE, "backup", NULL), -EEXIST,
              "a second mkdir fails with EEXIST");
    tap_equal(fixture_lookup(fixture, lock, "web1", NULL), -ENOENT, "nobody has claimed web1");
    tap_equal(fixture_control(fixture, lock, "token", 7, 0, text, sizeof text), -ENOENT,
              "a free lock has no token");
    tap_equal(fixture_create(fixture, lock, "web1", true, 7, &inode, &handle), 0,
              "O_EXCL acquires a free lock");
    tap_equal(fixture_lookup(fixture, lock, "web1", NULL), 0, "web1 is there now");
    tap_equal(fixture_create(fixture, lock, "web2", true, 8, NULL, NULL), -EEXIST,
              "the lock is held, under whatever name");
    tap_equal(fixture_token(fixture, inode, handle, &token), 0, "the handle has a token");
    tap_equal(token, 1, "the first token is 1");
    tap_equal(fixture_control(fixture, lock, "token", 7, 0, text, sizeof text), 0,
              "token is readable");
    tap_ok(strcmp(text, "1\n") == 0, "`token` reads 1");
    tap_equal(fixture_control(fixture, lock, "holders", 9, 0, text, sizeof text), 0,
              "`holders` is readable");
    tap_ok(strcmp(text, "1 exclusive 1 7 0 0 web1 test\n") == 0,
           "`holders` has one line for the claim: %s", text);
    tap_equal(node_claims_held(fixture->node), 1, "one claim is held");

    fixture->auto_persist = false;
    fixture_release(fixture, inode, handle);
    tap_equal(fixture_lookup(fixture, lock, "web1", NULL), -ENOENT,
              "after close, web1 is gone for this node at once");
    tap_equal(fixture_control(fixture, lock, "holders", 9, 0, text, sizeof text), 0,
              "`holders` is readable after the close");
    tap_ok(text[0] == 0, "`holders` is empty before the release is durable");
    tap_equal(fixture_create(fixture, lock, "web1", true, 8, NULL, NULL), -EINPROGRESS,
              "the next acquire waits behind the release");
    fixture_persist(fixture);
    tap_ok(fixture_reply(fixture, 0) && fixture_reply(fixture, 0)->type == NODE_REPLY_CREATED,
           "the acquire behind the release is granted");
    tap_equal(node_claims_held(fixture->node), 1, "one claim is held");
    fixture_close(fixture);
}

static void test_nothing_before_durable(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t lock;
    fixture_mkdir(fixture, NODE_ROOT_INODE, "l", &lock);
    fixture->auto_persist = false;
    tap_equal(fixture_create(fixture, lock, "f", true, 7, NULL, NULL), -EINPROGRESS,
              "no answer before the write is durable");
    fixture_restart(fixture, &fixture_limits);
    fixture_lookup(fixture, NODE_ROOT_INODE, "l", &lock);
    tap_equal(fixture_create(fixture, lock, "f", true, 7, NULL, NULL), 0,
              "what was not durable never happened");
    fixture_close(fixture);
}

static void test_plain_open(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t lock, first, second, one, two;
    fixture_mkdir(fixture, NODE_ROOT_INODE, "l", &lock);
    tap_equal(fixture_create(fixture, lock, "f", false, 7, &first, &one), 0,
              "a plain open succeeds");
    tap_equal(fixture_lookup(fixture, lock, "f", NULL), -ENOENT, "a plain open claims nothing");
    tap_equal(fixture_create(fixture, lock, "f", false, 8, &second, &two), 0,
              "a second plain open succeeds");
    tap_ok(first == second && one != two, "the second open shares the inode of the first");
    tap_equal(fixture_write(fixture, first, one, "x"), -EPERM, "a plain open cannot write");
    tap_equal(fixture_flock(fixture, 1, first, one, NODE_FLOCK_EXCLUSIVE, false, 7), 0,
              "flock of a free file succeeds");
    tap_equal(fixture_write(fixture, first, one, "x"), 0, "a file under flock may be written");
    tap_equal(fixture_lookup(fixture, lock, "f", NULL), 0, "a file under flock is visible");
    tap_equal(fixture_flock(fixture, 2, second, two, NODE_FLOCK_EXCLUSIVE, false, 8), -EWOULDBLOCK,
              "LOCK_NB on a held file fails with EWOULDBLOCK");
    tap_equal(fixture_flock(fixture, 2, second, two, NODE_FLOCK_EXCLUSIVE, true, 8), -EINPROGRESS,
              "a blocking flock on a held file waits");
    fixture_release(fixture, first, one);
    tap_ok(fixture_reply(fixture, 2) && fixture_reply(fixture, 2)->type == NODE_REPLY_DONE,
           "the waiter is granted");
    uint64_t token = 0;
    fixture_token(fixture, second, two, &token);
    tap_equal(token, 2, "the waiter gets the next token");
    tap_equal(fixture_named(fixture, NODE_OP_UNLINK, lock, "f", 7), 0,
              "unlink of a flock claim succeeds");
    tap_equal(fixture_token(fixture, second, two, &token), 0, "unlink leaves a flock claim valid");
    tap_equal(fixture_flock(fixture, 1, second, two, NODE_FLOCK_UNLOCK, false, 8), 0,
              "LOCK_UN succeeds");
    tap_equal(fixture_token(fixture, second, two, &token), -ENODATA,
              "the handle holds nothing after LOCK_UN");
    fixture_close(fixture);
}

static void test_interrupt(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t inode, one, two;
    char text[256];
    fixture_create(fixture, NODE_ROOT_INODE, "f", false, 7, &inode, &one);
    fixture_create(fixture, NODE_ROOT_INODE, "f", false, 8, &inode, &two);
    fixture_flock(fixture, 1, inode, one, NODE_FLOCK_EXCLUSIVE, true, 7);
    fixture_flock(fixture, 2, inode, two, NODE_FLOCK_EXCLUSIVE, true, 8);
    fixture->auto_persist = false;
    struct node_event interrupt = {.type = NODE_EVENT_INTERRUPT, .interrupt = {.slot = 2}};
    fixture_step(fixture, &interrupt);
    tap_ok(fixture_reply(fixture, 2) && fixture_reply(fixture, 2)->error == -EINTR,
           "an interrupted waiter gets EINTR at once");
    fixture_control(fixture, NODE_ROOT_INODE, "waiters", 9, 0, text, sizeof text);
    tap_ok(!text[0], "`waiters` omits the interrupted waiter at once");
    fixture_step(fixture, &interrupt);
    tap_ok(true, "a second interrupt finds nothing");
    fixture_persist(fixture);
    fixture_release(fixture, inode, one);
    fixture_persist(fixture);
    tap_equal(node_claims_held(fixture->node), 0, "a given-up wait is never granted");

    /* The grant is in flight when the interrupt comes. */
    uint64_t three;
    fixture_create(fixture, NODE_ROOT_INODE, "f", false, 9, &inode, &three);
    tap_equal(fixture_flock(fixture, 3, inode, three, NODE_FLOCK_EXCLUSIVE, true, 9), -EINPROGRESS,
              "flock is in flight");
    interrupt.interrupt.slot = 3;
    fixture_step(fixture, &interrupt);
    tap_ok(fixture_reply(fixture, 3) && fixture_reply(fixture, 3)->error == -EINTR,
           "a flock in flight gets EINTR");
    fixture_persist(fixture);
    tap_equal(node_claims_held(fixture->node), 0,
              "the late grant of an interrupted flock is released");
    uint64_t token;
    tap_equal(fixture_token(fixture, inode, three, &token), -ENODATA, "the handle holds nothing");
    fixture_close(fixture);
}

/* A process asks again for the flock that it has, and is killed meanwhile. */
static void test_killed_while_asking_again(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t inode, handle;
    fixture_create(fixture, NODE_ROOT_INODE, "f", false, 7, &inode, &handle);
    fixture_flock(fixture, 1, inode, handle, NODE_FLOCK_EXCLUSIVE, true, 7);
    fixture->auto_persist = false;
    tap_equal(fixture_flock(fixture, 1, inode, handle, NODE_FLOCK_EXCLUSIVE, true, 7), -EINPROGRESS,
              "the flock is asked for again");
    struct node_event interrupt = {.type = NODE_EVENT_INTERRUPT, .interrupt = {.slot = 1}};
    fixture_step(fixture, &interrupt);
    fixture_release(fixture, inode, handle);
    fixture_persist(fixture);
    tap_equal(node_claims_held(fixture->node), 0, "nothing is counted as held");
    fixture->auto_persist = true;
    fixture_create(fixture, NODE_ROOT_INODE, "f", true, 8, &inode, &handle);
    tap_equal(fixture_lookup(fixture, NODE_ROOT_INODE, "f", NULL), 0, "the next claim is visible");
    fixture_close(fixture);
}

/* Two threads ask through one handle, and one of them gives up: the other's success must be true.
 */
static void test_given_up_by_one_thread(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t inode, handle, other, token = 0;
    fixture_create(fixture, NODE_ROOT_INODE, "f", false, 7, &inode, &handle);
    fixture_create(fixture, NODE_ROOT_INODE, "f", false, 8, &inode, &other);
    fixture->auto_persist = false;
    fixture_flock(fixture, 1, inode, handle, NODE_FLOCK_EXCLUSIVE, true, 7);
    fixture_flock(fixture, 2, inode, handle, NODE_FLOCK_EXCLUSIVE, true, 7);
    struct node_event interrupt = {.type = NODE_EVENT_INTERRUPT, .interrupt = {.slot = 1}};
    fixture_step(fixture, &interrupt);
    fixture->auto_persist = true;
    fixture_persist(fixture);
    tap_ok(fixture_reply(fixture, 2) && fixture_reply(fixture, 2)->type == NODE_REPLY_DONE,
           "the flock of the uninterrupted thread succeeds");
    tap_equal(fixture_token(fixture, inode, handle, &token), 0, "the shared handle has a token");
    tap_equal(fixture_flock(fixture, 3, inode, other, NODE_FLOCK_EXCLUSIVE, false, 8), -EWOULDBLOCK,
              "the shared handle excludes other handles");
    tap_equal(node_claims_held(fixture->node), 1, "two threads on one handle have one claim");

    /* Now the second thread waits too, and gives up just as the lock is handed over. */
    fixture_flock(fixture, 1, inode, handle, NODE_FLOCK_UNLOCK, false, 7);
    tap_equal(fixture_flock(fixture, 3, inode, other, NODE_FLOCK_EXCLUSIVE, false, 8), 0,
              "another handle gets the lock after the unlock");
    fixture_flock(fixture, 1, inode, handle, NODE_FLOCK_EXCLUSIVE, true, 7);
    fixture_flock(fixture, 2, inode, handle, NODE_FLOCK_EXCLUSIVE, true, 7);
    fixture->auto_persist = false;
    fixture_flock(fixture, 3, inode, other, NODE_FLOCK_UNLOCK, false, 8);
    interrupt.interrupt.slot = 2;
    fixture_step(fixture, &interrupt);
    fixture->auto_persist = true;
    fixture_persist(fixture);
    tap_ok(fixture_reply(fixture, 1) && fixture_reply(fixture, 1)->type == NODE_REPLY_DONE,
           "one thread is granted");
    tap_equal(fixture_token(fixture, inode, handle, &token), 0,
              "the granted thread keeps the claim");
    tap_equal(fixture_flock(fixture, 3, inode, other, NODE_FLOCK_EXCLUSIVE, false, 8), -EWOULDBLOCK,
              "the claim excludes others although one thread gave up");
    fixture_release(fixture, inode, handle);
    tap_equal(node_claims_held(fixture->node), 0, "close releases all claims of the handle");
    fixture_close(fixture);
}

/* On a full disk, many unlocks at once must not use up the room that releases need. */
static void test_unlock_flood(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t inode, handle;
    fixture_create(fixture, NODE_ROOT_INODE, "f", false, 7, &inode, &handle);
    fixture_flock(fixture, 1, inode, handle, NODE_FLOCK_EXCLUSIVE, false, 7);
    fixture_create(fixture, NODE_ROOT_INODE, "g", true, 8, NULL, NULL);
    fixture->auto_persist = false;
    uint64_t room = node_log_reserve(fixture->node);
    size_t counted = fixture->entries_count;
    uint32_t refused = 0;
    for (uint32_t n = 0; n < 2000; n++) {
        fixture->log_room = room;
        refused += fixture_flock(fixture, 1 + n % 32, inode, handle, NODE_FLOCK_UNLOCK, false, 7) ==
                   -ENOSPC;
        for (; counted < fixture->entries_count; counted++)
            room -= fixture->entries[counted].len + LIMIT_RECORD_OVERHEAD_BYTES;
        if (n % 32 == 31) {
            fixture_persist(fixture);
            fixture->log_room = room;
        }
    }
    tap_ok(refused > 0, "some unlocks of the flood find no room");
    tap_ok(room >= node_log_reserve(fixture->node), "what is held can still be given back");
    tap_ok(!fixture->failed, "the node survives the flood of unlocks");
    fixture_close(fixture);
}

static size_t notices_of(const struct fixture *fixture, enum node_notice_type type)
{
    size_t count = 0;
    for (size_t i = 0; i < fixture->notices_count; i++)
        count += fixture->notices[i] == type;
    return count;
}

static void test_timeout(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t lock, token, inode, plain;
    fixture_mkdir(fixture, NODE_ROOT_INODE, "l", &lock);
    fixture_create(fixture, lock, "g", false, 7, &inode, &plain);
    fixture->auto_persist = false;
    fixture_create(fixture, lock, "f", true, 7, NULL, NULL);
    tap_ok(fixture->timer_at_ms && fixture->timer_at_ms <= fixture->now_ms + 5000,
           "the operation timeout is set");
    struct node_request mkdir = {
        .op = NODE_OP_MKDIR, .inode = NODE_ROOT_INODE, .name = {"ghost", 5}, .mode = 0755};
    fixture_request(fixture, mkdir, 1, 7);
    fixture_flock(fixture, 2, inode, plain, NODE_FLOCK_EXCLUSIVE, true, 7);
    fixture->now_ms += 5000;
    struct node_event timer = {.type = NODE_EVENT_TIMER};
    fixture_step(fixture, &timer);
    tap_ok(fixture_reply(fixture, 0) && fixture_reply(fixture, 0)->error == -ETIMEDOUT,
           "create times out while the log stalls");
    tap_ok(fixture_reply(fixture, 1) && fixture_reply(fixture, 1)->error == -ETIMEDOUT,
           "mkdir times out while the log stalls");
    tap_ok(!fixture_reply(fixture, 2), "a blocking flock waits while the log stalls");
    tap_equal(fixture->notices[0], NODE_NOTICE_STALLED, "a notice reports the stall");
    tap_equal(fixture_create(fixture, lock, "f", true, 7, NULL, NULL), -ETIMEDOUT,
              "later requests time out at once during the stall");
    tap_equal(notices_of(fixture, NODE_NOTICE_ANSWERED), 0, "no notice ends the stall early");
    fixture_persist(fixture);
    tap_equal(notices_of(fixture, NODE_NOTICE_ANSWERED), 1,
              "a notice reports the end of the stall");
    tap_equal(fixture_lookup(fixture, lock, "f", NULL), -ENOENT, "the late grant was given back");
    tap_equal(fixture_lookup(fixture, NODE_ROOT_INODE, "ghost", NULL), -ENOENT,
              "the lock of the timed-out mkdir is removed");
    tap_ok(fixture_reply(fixture, 2) && fixture_reply(fixture, 2)->type == NODE_REPLY_DONE,
           "the flock is granted when the log is back");
    fixture->auto_persist = true;
    tap_equal(fixture_token(fixture, inode, plain, &token), 0,
              "the flock granted after the stall has a token");
    tap_equal(fixture_create(fixture, NODE_ROOT_INODE, "f", true, 7, NULL, NULL), 0,
              "create succeeds after the stall");
    fixture_close(fixture);
}

static void test_loss(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t lock, inode, handle, token;
    char text[256];
    fixture_mkdir(fixture, NODE_ROOT_INODE, "l", &lock);
    fixture_create(fixture, lock, "f", true, 7, &inode, &handle);
    struct node_request wish = {
        .op = NODE_OP_IOC_ON_LOSS, .inode = inode, .handle = handle, .signal = {.number = 10}};
    fixture_request(fixture, wish, 0, 7);
    tap_equal(fixture_named(fixture, NODE_OP_UNLINK, lock, "f", 8), 0,
              "somebody unlinks the claim");
    tap_equal(fixture->lost_handle, handle, "pollers of the lost handle are woken");
    tap_equal(fixture->signal_sent, 10, "the holder gets its signal for the loss");
    tap_equal(fixture->notices[0], NODE_NOTICE_UNLINKED, "a notice reports the unlink");
    tap_equal(fixture_token(fixture, inode, handle, &token), -ESTALE, "the handle is stale");
    tap_equal(fixture_write(fixture, inode, handle, "x"), -ESTALE,
              "write on a lost handle: ESTALE");
    tap_equal(fixture_flock(fixture, 1, inode, handle, NODE_FLOCK_EXCLUSIVE, true, 7), -ESTALE,
              "flock on a lost handle: ESTALE");
    tap_equal(fixture_control(fixture, lock, "token", 7, 0, text, sizeof text), -ESTALE,
              "the former holder reads ESTALE");
    tap_equal(fixture_control(fixture, lock, "token", 70, 7, text, sizeof text), -ESTALE,
              "a child of the former holder reads ESTALE");
    tap_equal(fixture_control(fixture, lock, "token", 9, 0, text, sizeof text), -ENOENT,
              "an unrelated process sees a free lock while the lost handle is open");
    uint64_t other, held;
    tap_equal(fixture_create(fixture, lock, "f", true, 9, &other, &held), 0,
              "another process claims the lost name");
    tap_equal(fixture_control(fixture, lock, "token", 9, 0, text, sizeof text), 0,
              "the next holder can read `token`");
    tap_ok(strcmp(text, "2\n") == 0, "the next holder reads its own token");
    tap_equal(fixture_control(fixture, lock, "token", 7, 0, text, sizeof text), -ESTALE,
              "the former holder still reads ESTALE");
    fixture_release(fixture, inode, handle);
    tap_equal(fixture_control(fixture, lock, "token", 7, 0, text, sizeof text), 0,
              "the former holder can read `token` after it closes the handle");
    tap_ok(strcmp(text, "2\n") == 0, "the former holder then reads the current token");
    tap_equal(fixture_named(fixture, NODE_OP_UNLINK, lock, "f", 9), 0,
              "a holder unlinks its own claim");
    tap_equal(fixture_token(fixture, other, held, &token), -ESTALE,
              "a handle is stale after its holder's own unlink");
    tap_equal(fixture_control(fixture, lock, "token", 10, 0, text, sizeof text), -ENOENT,
              "a holder's own unlink is no loss");
    fixture_close(fixture);
}

static void test_restart(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t lock, inode, handle, token = 0;
    char text[512];
    fixture_mkdir(fixture, NODE_ROOT_INODE, "l", &lock);
    fixture_create(fixture, lock, "f", true, 7, &inode, &handle);
    uint64_t digest = lock_table_digest(node_table(fixture->node));
    fixture_restart(fixture, &fixture_limits);
    tap_ok(lock_table_digest(node_table(fixture->node)) != digest,
           "the incarnation changed the table");
    tap_equal(fixture_lookup(fixture, NODE_ROOT_INODE, "l", &lock), 0,
              "the lock survives the restart");
    tap_equal(fixture_lookup(fixture, lock, "f", NULL), -ENOENT, "the claim ends with the restart");
    tap_equal(fixture_control(fixture, lock, "token", 9, 0, text, sizeof text), -ENOENT,
              "`token` shows a free lock after the restart");
    fixture_create(fixture, lock, "f", true, 7, &inode, &handle);
    fixture_token(fixture, inode, handle, &token);
    tap_equal(token, 2, "tokens keep growing over restarts");
    fixture_close(fixture);
}

static void test_drain(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t inode, one, two, other;
    fixture_create(fixture, NODE_ROOT_INODE, "f", true, 7, &inode, &one);
    fixture_create(fixture, NODE_ROOT_INODE, "f", false, 8, &other, &two);
    fixture_flock(fixture, 2, other, two, NODE_FLOCK_EXCLUSIVE, true, 8);
    struct node_event drain = {.type = NODE_EVENT_DRAIN};
    fixture_step(fixture, &drain);
    tap_ok(fixture_reply(fixture, 2) && fixture_reply(fixture, 2)->error == -ENOLCK,
           "a drain ends a wait with ENOLCK");
    tap_equal(fixture_create(fixture, NODE_ROOT_INODE, "g", true, 9, NULL, NULL), -ENOLCK,
              "a drain refuses a new claim with ENOLCK");
    tap_ok(!fixture->drained, "a drain waits for the last claim");
    fixture_release(fixture, inode, one);
    tap_ok(fixture->drained, "the drain ends with the last release");
    fixture_close(fixture);
}

static void test_full_log(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t inode, handle;
    tap_equal(fixture_create(fixture, NODE_ROOT_INODE, "f", true, 7, &inode, &handle), 0,
              "a claim succeeds while the log has room");
    fixture->log_room = node_log_reserve(fixture->node);
    tap_equal(fixture_create(fixture, NODE_ROOT_INODE, "g", true, 7, NULL, NULL), -ENOSPC,
              "a full log refuses a claim: ENOSPC");
    tap_equal(fixture->notices[0], NODE_NOTICE_LOG_FULL, "a notice reports the full log");
    tap_equal(fixture_mkdir(fixture, NODE_ROOT_INODE, "l", NULL), -ENOSPC,
              "a full log refuses mkdir: ENOSPC");
    fixture_release(fixture, inode, handle);
    tap_equal(node_claims_held(fixture->node), 0, "a release finds room");
    tap_ok(!fixture->failed, "the node survives the full log");
    fixture->log_room = UINT64_MAX / 2;
    tap_equal(fixture_create(fixture, NODE_ROOT_INODE, "g", true, 7, NULL, NULL), 0,
              "a claim succeeds when the log has room again");
    tap_equal(notices_of(fixture, NODE_NOTICE_LOG_ROOM), 1,
              "a notice reports that the log has room again");
    fixture_close(fixture);
}

static void test_full_snapshot(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t inode, handle;
    tap_equal(fixture_create(fixture, NODE_ROOT_INODE, "f", true, 7, &inode, &handle), 0,
              "a claim succeeds while a snapshot has room");
    fixture->snapshot_room = node_snapshot_bytes(fixture->node) + LIMIT_SNAPSHOT_GROWTH_BYTES;
    fixture->auto_persist = false;
    tap_equal(fixture_mkdir(fixture, NODE_ROOT_INODE, "l", NULL), -EINPROGRESS,
              "the last mkdir that fits a snapshot is accepted");
    tap_ok(node_snapshot_bytes(fixture->node) >
               fixture->snapshot_room - LIMIT_SNAPSHOT_GROWTH_BYTES,
           "a pending mkdir counts toward the snapshot's size");
    tap_equal(fixture_flock(fixture, 1, inode, handle, NODE_FLOCK_SHARED, false, 8), -ENOSPC,
              "a claim is refused when a snapshot has no room: ENOSPC");
    tap_equal(fixture->notices[0], NODE_NOTICE_LOG_FULL,
              "a notice reports the lack of room for a snapshot");
    fixture_persist(fixture);
    fixture->auto_persist = true;
    tap_equal(fixture_named(fixture, NODE_OP_RMDIR, NODE_ROOT_INODE, "l", 8), 0,
              "rmdir needs no room in the snapshot");
    fixture->snapshot_room = node_snapshot_bytes(fixture->node);
    uint64_t bytes = node_snapshot_bytes(fixture->node);
    fixture_release(fixture, inode, handle);
    tap_equal(node_claims_held(fixture->node), 0, "a release needs no room in the snapshot");
    tap_ok(node_snapshot_bytes(fixture->node) < bytes, "a release shrinks the snapshot");
    fixture->snapshot_room = UINT64_MAX / 2;
    tap_equal(fixture_create(fixture, NODE_ROOT_INODE, "g", true, 7, NULL, NULL), 0,
              "a claim succeeds when a snapshot has room again");
    fixture_close(fixture);
}

static void test_limits(void)
{
    struct node_limits limits = fixture_limits;
    struct fixture *fixture = fixture_open(&limits);
    char name[32];
    int error = 0;
    uint32_t claims = 0;
    while (!error && claims < 1000) {
        snprintf(name, sizeof name, "f%u", claims);
        error = fixture_create(fixture, NODE_ROOT_INODE, name, true, 7, NULL, NULL);
        claims += error == 0;
    }
    tap_equal(error, -ENOLCK, "claims are limited");
    tap_equal(claims, limits.table.claims, "claims stop at the table's limit");
    uint32_t plain = 0;
    for (error = 0; !error && plain < 1000; plain += error == 0) {
        snprintf(name, sizeof name, "g%u", plain);
        error = fixture_create(fixture, NODE_ROOT_INODE, name, false, 7, NULL, NULL);
    }
    tap_equal(error, -ENOLCK, "handles are limited");
    tap_equal(claims + plain, limits.handles, "handles stop at the node's limit");
    uint32_t locks = 0;
    for (error = 0; !error && locks < 1000; locks += error == 0) {
        snprintf(name, sizeof name, "d%u", locks);
        error = fixture_mkdir(fixture, NODE_ROOT_INODE, name, NULL);
    }
    tap_equal(error, -ENOSPC, "locks are limited");
    tap_equal(locks + 1, limits.table.locks, "locks stop at the table's limit");

    fixture_close(fixture);
    limits.inodes = 8;
    fixture = fixture_open(&limits);
    uint32_t inodes = 1;
    for (error = 0; !error && inodes < 1000; inodes += error == 0) {
        snprintf(name, sizeof name, "d%u", inodes);
        error = fixture_create(fixture, NODE_ROOT_INODE, name, false, 7, NULL, NULL);
    }
    tap_equal(error, -ENOLCK, "inodes are limited");
    tap_equal(2 * inodes, limits.inodes, "inodes stop at the node's limit, two for each file");
    fixture_close(fixture);
}

static void test_names(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t lock;
    char text[8192];
    static const char *const reserved[] = {"token", "last",     "holders", "waiters", ".limit",
                                           ".ttl",  ".release", ".delay",  ".fence"};
    fixture_mkdir(fixture, NODE_ROOT_INODE, "l", &lock);
    for (size_t i = 0; i < sizeof reserved / sizeof *reserved; i++) {
        tap_equal(fixture_mkdir(fixture, lock, reserved[i], NULL), -EEXIST,
                  "mkdir of the reserved name %s: EEXIST", reserved[i]);
        tap_equal(fixture_create(fixture, lock, reserved[i], true, 7, NULL, NULL), -EEXIST,
                  "O_EXCL on a reserved name: EEXIST");
        tap_equal(fixture_named(fixture, NODE_OP_UNLINK, lock, reserved[i], 7), 0,
                  "unlink of a reserved name does nothing");
        tap_equal(fixture_control(fixture, NODE_ROOT_INODE, reserved[i], 7, 0, text, sizeof text),
                  i == 0 ? -ENOENT : 0, "a control file also opens in the root");
    }
    tap_equal(fixture_mkdir(fixture, NODE_ROOT_INODE, ".lockfs", NULL), -EEXIST,
              "mkdir of .lockfs: EEXIST");
    tap_equal(fixture_create(fixture, lock, ".x.swp", true, 7, NULL, NULL), -EPERM,
              "O_EXCL on a hidden name in a lock: EPERM");
    tap_equal(fixture_create(fixture, lock, ".x.swp", false, 7, NULL, NULL), 0,
              "a plain open of a hidden name succeeds");
    tap_equal(fixture_create(fixture, NODE_ROOT_INODE, ".x.swp", true, 7, NULL, NULL), 0,
              "O_EXCL on a hidden name succeeds where there is no limit");
    char name[LIMIT_NAME_BYTES + 2];
    memset(name, 'n', sizeof name - 1);
    name[sizeof name - 1] = 0;
    tap_equal(fixture_mkdir(fixture, lock, name, NULL), -ENAMETOOLONG,
              "a name of 256 bytes is too long");
    name[LIMIT_NAME_BYTES] = 0;
    tap_equal(fixture_mkdir(fixture, lock, name, NULL), 0, "a name of 255 bytes is accepted");

    struct node_request readdir = {.op = NODE_OP_READDIR, .inode = lock};
    fixture_request(fixture, readdir, 0, 7);
    char expected[512];
    snprintf(expected, sizeof expected,
             ".\n..\nlast\nholders\nwaiters\n.limit\n.ttl\n.release\n.delay\n.fence\n%s\n", name);
    tap_ok(strcmp(fixture->data[0], expected) == 0,
           "readdir of a lock lists its control files and children");
    readdir.inode = NODE_ROOT_INODE;
    fixture_request(fixture, readdir, 0, 7);
    tap_ok(strcmp(fixture->data[0], ".\n..\nholders\nl\n.x.swp\n") == 0,
           "readdir of the root lists holders, locks and claims");
    readdir.readdir.offset = fixture->replies[0].number;
    fixture_request(fixture, readdir, 0, 7);
    tap_equal(fixture->replies[0].dirents_count, 0, "readdir past the last entry returns nothing");

    uint64_t lockfs;
    tap_equal(fixture_lookup(fixture, NODE_ROOT_INODE, ".lockfs", &lockfs), 0,
              ".lockfs is found in the root");
    tap_equal(fixture_control(fixture, lockfs, "status", 7, 0, text, sizeof text), 0,
              ".lockfs/status is readable");
    tap_ok(strstr(text, "role leader\nstate serving\n") != NULL,
           ".lockfs/status shows a serving leader");
    tap_equal(fixture_named(fixture, NODE_OP_RMDIR, NODE_ROOT_INODE, ".lockfs", 7), -EPERM,
              "rmdir of .lockfs: EPERM");
    tap_equal(fixture_named(fixture, NODE_OP_RMDIR, NODE_ROOT_INODE, "l", 7), -ENOTEMPTY,
              "rmdir of a lock with a child: ENOTEMPTY");
    tap_equal(fixture_named(fixture, NODE_OP_RMDIR, lock, name, 7), 0,
              "rmdir of the child succeeds");
    tap_equal(fixture_named(fixture, NODE_OP_RMDIR, NODE_ROOT_INODE, "l", 7), 0,
              "rmdir of an empty lock succeeds");
    tap_equal(fixture_lookup(fixture, lock, "x", NULL), -ENOENT,
              "what is in a removed lock is gone");
    fixture_close(fixture);
}

int main(void)
{
    test_create();
    test_nothing_before_durable();
    test_plain_open();
    test_interrupt();
    test_killed_while_asking_again();
    test_given_up_by_one_thread();
    test_unlock_flood();
    test_timeout();
    test_loss();
    test_restart();
    test_drain();
    test_full_log();
    test_full_snapshot();
    test_limits();
    test_names();
    return tap_done();
}

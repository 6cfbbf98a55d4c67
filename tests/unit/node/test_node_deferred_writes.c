/*
 * Tests that a log entry is written to disk immediately if a caller waits for it, and is otherwise
 * deferred until the next write.
 */
#include <errno.h>
#include <stdlib.h>

#include "tests/lib/node_fixture.h"
#include "tests/lib/tap.h"

static const enum node_flock shared = NODE_FLOCK_SHARED;
static const enum node_flock exclusive = NODE_FLOCK_EXCLUSIVE;
static const enum node_flock unlock = NODE_FLOCK_UNLOCK;

struct file {
    uint64_t inode;
    uint64_t handle;
};

/* An open file without a claim. */
static struct file open_file(struct fixture *fixture, uint64_t lock, const char *name)
{
    struct file file;
    if (fixture_create(fixture, lock, name, false, 7, &file.inode, &file.handle))
        abort();
    return file;
}

static int flock_file(struct fixture *fixture, uint32_t slot, struct file file, enum node_flock how)
{
    return fixture_flock(fixture, slot, file.inode, file.handle, how, true, 7);
}

static int fcntl_file(struct fixture *fixture, uint32_t slot, struct file file, enum node_flock how,
                      uint64_t owner)
{
    struct node_request request = {.op = NODE_OP_SETLK,
                                   .inode = file.inode,
                                   .handle = file.handle,
                                   .fcntl = {how, true, owner, 0, UINT64_MAX}};
    const struct node_reply *reply = fixture_request(fixture, request, slot, (uint32_t)owner);
    if (!reply)
        return -EINPROGRESS;
    return reply->type == NODE_REPLY_ERROR ? reply->error : 0;
}

static void close_file(struct fixture *fixture, struct file file)
{
    fixture_release(fixture, file.inode, file.handle);
}

/* Whether any write was urgent since the last call. From now on writes become durable only on
 * request. */
static bool take_urgent(struct fixture *fixture)
{
    bool urgent = fixture->urgent;
    fixture->urgent = fixture->auto_persist = false;
    return urgent;
}

/* All is durable and applied. */
static void settle(struct fixture *fixture)
{
    fixture_persist(fixture);
    take_urgent(fixture);
}

static void test_nobody_waits(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    struct file file = {0};
    take_urgent(fixture);
    tap_equal(fixture_create(fixture, NODE_ROOT_INODE, "f", true, 7, NULL, NULL), -EINPROGRESS,
              "a create waits for the disk");
    tap_ok(take_urgent(fixture), "the write of a create is urgent");
    fixture_persist(fixture);
    fixture->auto_persist = true;
    fixture_create(fixture, NODE_ROOT_INODE, "g", true, 7, &file.inode, &file.handle);
    settle(fixture);
    close_file(fixture, file);
    tap_ok(!take_urgent(fixture), "the write of a close is not urgent");
    tap_equal(fixture_lookup(fixture, NODE_ROOT_INODE, "g", NULL), -ENOENT,
              "a close takes effect locally at once");
    tap_equal(fixture_create(fixture, NODE_ROOT_INODE, "g", true, 7, NULL, NULL), -EINPROGRESS,
              "a create behind a close waits for the disk");
    tap_ok(take_urgent(fixture), "a create behind a close makes the write urgent");
    fixture_persist(fixture);
    const struct node_reply *reply = fixture_reply(fixture, 0);
    tap_ok(reply && reply->type == NODE_REPLY_CREATED, "the create behind a close is granted");
    fixture_close(fixture);
}

static void test_hand_off(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    struct file a = open_file(fixture, NODE_ROOT_INODE, "f");
    struct file b = open_file(fixture, NODE_ROOT_INODE, "f");
    struct file c = open_file(fixture, NODE_ROOT_INODE, "f");
    struct file other = open_file(fixture, NODE_ROOT_INODE, "other");
    settle(fixture);

    flock_file(fixture, 1, a, exclusive);
    tap_ok(take_urgent(fixture), "a flock of a free file is urgent");
    fixture_persist(fixture);
    flock_file(fixture, 2, b, exclusive);
    tap_ok(!take_urgent(fixture), "a flock that will queue is not urgent");
    flock_file(fixture, 3, other, exclusive);
    tap_ok(take_urgent(fixture), "a flock of another, free file is urgent");
    fixture_persist(fixture);
    close_file(fixture, other);
    tap_ok(!take_urgent(fixture), "a close is not urgent for waiters of another file");
    settle(fixture);

    flock_file(fixture, 1, a, unlock);
    tap_ok(take_urgent(fixture), "an unlock is urgent");
    flock_file(fixture, 4, c, exclusive);
    tap_ok(!take_urgent(fixture), "a flock behind the next waiter is not urgent");
    uint64_t write = fixture->write - 1;
    fixture_persist_until(fixture, write);
    tap_ok(fixture_reply(fixture, 2) && !take_urgent(fixture),
           "the next waiter is granted without an urgent write");
    close_file(fixture, b);
    tap_ok(take_urgent(fixture), "a close is urgent while a request is on its way to the queue");
    fixture_persist(fixture);
    tap_ok(fixture_reply(fixture, 4) != NULL, "the request on its way to the queue is granted");
    flock_file(fixture, 5, a, exclusive);
    settle(fixture);
    close_file(fixture, c);
    tap_ok(take_urgent(fixture), "a close is urgent while the queue has a waiter");
    struct file d = open_file(fixture, NODE_ROOT_INODE, "f");
    flock_file(fixture, 6, d, exclusive);
    tap_ok(!take_urgent(fixture), "a flock behind a close and a waiter is not urgent");
    fixture_persist(fixture);
    tap_ok(fixture_reply(fixture, 5) != NULL, "the waiter is granted after the close");
    fixture_close(fixture);
}

/* A request that found a lock held, of which the end was on its way. */
static void test_held_no_more(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    struct file a = open_file(fixture, NODE_ROOT_INODE, "f");
    struct file b = open_file(fixture, NODE_ROOT_INODE, "f");
    flock_file(fixture, 1, a, exclusive);
    settle(fixture);

    flock_file(fixture, 1, a, unlock);
    take_urgent(fixture);
    uint64_t write = fixture->write;
    flock_file(fixture, 2, b, exclusive);
    tap_ok(!take_urgent(fixture), "a flock behind a pending unlock is not urgent");
    fixture_persist_until(fixture, write);
    tap_ok(take_urgent(fixture), "the flock becomes urgent when the unlock is durable");
    fixture_persist(fixture);
    tap_ok(fixture_reply(fixture, 2) != NULL, "the flock behind the unlock is granted");

    settle(fixture);
    close_file(fixture, b);
    tap_ok(!take_urgent(fixture), "a close without waiters is not urgent");
    flock_file(fixture, 3, a, exclusive);
    tap_ok(take_urgent(fixture), "a flock behind a deferred close is urgent");
    fixture_persist(fixture);
    tap_ok(fixture_reply(fixture, 3) != NULL, "the flock behind a deferred close is granted");
    fixture_close(fixture);
}

static void test_conversion(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    struct file a = open_file(fixture, NODE_ROOT_INODE, "f");
    struct file b = open_file(fixture, NODE_ROOT_INODE, "f");
    struct file c = open_file(fixture, NODE_ROOT_INODE, "f");
    flock_file(fixture, 1, a, shared);
    flock_file(fixture, 2, b, shared);
    settle(fixture);
    flock_file(fixture, 3, c, exclusive);
    tap_ok(!take_urgent(fixture), "an exclusive flock behind two shared ones is not urgent");
    flock_file(fixture, 2, b, exclusive);
    tap_ok(take_urgent(fixture), "a conversion is urgent");
    fixture_close(fixture);
}

/* Where the limit is a number, all files of a lock are one resource. */
static void test_one_resource(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t lock;
    fixture_mkdir(fixture, NODE_ROOT_INODE, "l", &lock);
    struct file a = open_file(fixture, lock, "a");
    struct file b = open_file(fixture, lock, "b");
    flock_file(fixture, 1, a, exclusive);
    settle(fixture);
    flock_file(fixture, 2, b, exclusive);
    tap_ok(!take_urgent(fixture), "a flock of another file of a held lock is not urgent");
    close_file(fixture, a);
    tap_ok(take_urgent(fixture), "a close is urgent for a waiter on another file of the lock");
    fixture_persist(fixture);
    tap_ok(fixture_reply(fixture, 2) != NULL, "the close hands the lock over");
    settle(fixture);
    close_file(fixture, b);
    take_urgent(fixture);
    struct file c = open_file(fixture, lock, "c");
    flock_file(fixture, 3, c, exclusive);
    tap_ok(take_urgent(fixture), "a flock behind a deferred close of another file is urgent");
    fixture_close(fixture);
}

static void test_fcntl(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    struct file a = open_file(fixture, NODE_ROOT_INODE, "f");
    struct file b = open_file(fixture, NODE_ROOT_INODE, "f");
    struct node_request flush = {.op = NODE_OP_FLUSH, .inode = a.inode, .handle = a.handle};
    flush.fcntl.owner = 50;
    fcntl_file(fixture, 1, a, exclusive, 50);
    settle(fixture);
    fixture_request(fixture, flush, 4, 50);
    tap_ok(take_urgent(fixture) && !fixture_reply(fixture, 4),
           "a close waits for the end of its fcntl lock");
    settle(fixture);
    tap_ok(fixture_reply(fixture, 4) != NULL, "the close is answered when its unlock commits");
    tap_ok(fixture_request(fixture, flush, 4, 50) != NULL,
           "a close that ends nothing is answered at once");
    fcntl_file(fixture, 1, a, shared, 50);
    settle(fixture);
    fcntl_file(fixture, 1, a, exclusive, 50);
    tap_ok(take_urgent(fixture), "a conversion by the same owner is urgent");
    settle(fixture);
    fcntl_file(fixture, 1, b, shared, 50);
    tap_ok(take_urgent(fixture), "a conversion through another handle is urgent");
    settle(fixture);
    struct file c = open_file(fixture, NODE_ROOT_INODE, "f");
    fcntl_file(fixture, 2, c, exclusive, 60);
    tap_ok(!take_urgent(fixture), "an fcntl request that will queue is not urgent");
    fixture_request(fixture, flush, 4, 50);
    tap_ok(take_urgent(fixture), "a close with an fcntl waiter is urgent");
    fixture_persist(fixture);
    tap_ok(fixture_reply(fixture, 2) != NULL, "the close hands the fcntl lock over");
    fixture_close(fixture);
}

static void test_drain(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    struct file file;
    fixture_create(fixture, NODE_ROOT_INODE, "f", true, 7, &file.inode, &file.handle);
    fixture_step(fixture, &(struct node_event){.type = NODE_EVENT_DRAIN});
    settle(fixture);
    close_file(fixture, file);
    tap_ok(take_urgent(fixture), "a close is urgent during a drain");
    fixture_persist(fixture);
    tap_ok(fixture->drained, "the drain ends when the close is durable");
    fixture_close(fixture);
}

/* Without hurry the entry is as good as any: what waits for it is answered when it is durable. */
static void test_answers(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    struct file a = open_file(fixture, NODE_ROOT_INODE, "f");
    struct file b = open_file(fixture, NODE_ROOT_INODE, "f");
    flock_file(fixture, 1, a, exclusive);
    settle(fixture);
    flock_file(fixture, 2, b, exclusive);
    fixture_persist(fixture);
    tap_ok(!fixture_reply(fixture, 2), "a request in the queue waits");
    take_urgent(fixture);
    close_file(fixture, a);
    tap_ok(!fixture_reply(fixture, 2), "the waiter is not granted before the close is durable");
    fixture_persist(fixture);
    tap_ok(fixture_reply(fixture, 2) && fixture_reply(fixture, 2)->type == NODE_REPLY_DONE,
           "the waiter is granted when the close is durable");
    fixture_close(fixture);
}

int main(void)
{
    test_nobody_waits();
    test_hand_off();
    test_held_no_more();
    test_conversion();
    test_one_resource();
    test_fcntl();
    test_drain();
    test_answers();
    return tap_done();
}

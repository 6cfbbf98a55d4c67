/* An entry that a caller waits for is written at once. Other entries are deferred until the next
 * write. */
#include <errno.h>
#include <stdlib.h>

#include "tests/lib/node_bench.h"
#include "tests/lib/tap.h"

static const enum node_flock shared = NODE_FLOCK_SHARED;
static const enum node_flock exclusive = NODE_FLOCK_EXCLUSIVE;
static const enum node_flock unlock = NODE_FLOCK_UNLOCK;

struct file {
    uint64_t inode;
    uint64_t handle;
};

/* An open file without a claim. */
static struct file open_file(struct bench *bench, uint64_t lock, const char *name)
{
    struct file file;
    if (bench_create(bench, lock, name, false, 7, &file.inode, &file.handle))
        abort();
    return file;
}

static int flock_file(struct bench *bench, uint32_t slot, struct file file, enum node_flock how)
{
    return bench_flock(bench, slot, file.inode, file.handle, how, true, 7);
}

static int fcntl_file(struct bench *bench, uint32_t slot, struct file file, enum node_flock how,
                      uint64_t owner)
{
    struct node_request request = {.op = NODE_OP_SETLK,
                                   .inode = file.inode,
                                   .handle = file.handle,
                                   .fcntl = {how, true, owner, 0, UINT64_MAX}};
    const struct node_reply *reply = bench_request(bench, request, slot, (uint32_t)owner);
    if (!reply)
        return -EINPROGRESS;
    return reply->type == NODE_REPLY_ERROR ? reply->error : 0;
}

static void close_file(struct bench *bench, struct file file)
{
    bench_release(bench, file.inode, file.handle);
}

/* Whether any write was urgent since the last call. From now on writes become durable only on
 * request. */
static bool take_urgent(struct bench *bench)
{
    bool urgent = bench->urgent;
    bench->urgent = bench->auto_persist = false;
    return urgent;
}

/* All is durable and applied. */
static void settle(struct bench *bench)
{
    bench_persist(bench);
    take_urgent(bench);
}

static void test_nobody_waits(void)
{
    struct bench *bench = bench_open(&bench_limits);
    struct file file = {0};
    take_urgent(bench);
    tap_equal(bench_create(bench, NODE_ROOT_INODE, "f", true, 7, NULL, NULL), -EINPROGRESS,
              "a create waits for the disk");
    tap_ok(take_urgent(bench), "the write of a create is urgent");
    bench_persist(bench);
    bench->auto_persist = true;
    bench_create(bench, NODE_ROOT_INODE, "g", true, 7, &file.inode, &file.handle);
    settle(bench);
    close_file(bench, file);
    tap_ok(!take_urgent(bench), "the write of a close is not urgent");
    tap_equal(bench_lookup(bench, NODE_ROOT_INODE, "g", NULL), -ENOENT,
              "a close takes effect locally at once");
    tap_equal(bench_create(bench, NODE_ROOT_INODE, "g", true, 7, NULL, NULL), -EINPROGRESS,
              "a create behind a close waits for the disk");
    tap_ok(take_urgent(bench), "a create behind a close makes the write urgent");
    bench_persist(bench);
    const struct node_reply *reply = bench_reply(bench, 0);
    tap_ok(reply && reply->type == NODE_REPLY_CREATED, "the create behind a close is granted");
    bench_close(bench);
}

static void test_hand_off(void)
{
    struct bench *bench = bench_open(&bench_limits);
    struct file a = open_file(bench, NODE_ROOT_INODE, "f");
    struct file b = open_file(bench, NODE_ROOT_INODE, "f");
    struct file c = open_file(bench, NODE_ROOT_INODE, "f");
    struct file other = open_file(bench, NODE_ROOT_INODE, "other");
    settle(bench);

    flock_file(bench, 1, a, exclusive);
    tap_ok(take_urgent(bench), "a flock of a free file is urgent");
    bench_persist(bench);
    flock_file(bench, 2, b, exclusive);
    tap_ok(!take_urgent(bench), "a flock that will queue is not urgent");
    flock_file(bench, 3, other, exclusive);
    tap_ok(take_urgent(bench), "a flock of another, free file is urgent");
    bench_persist(bench);
    close_file(bench, other);
    tap_ok(!take_urgent(bench), "a close is not urgent for waiters of another file");
    settle(bench);

    flock_file(bench, 1, a, unlock);
    tap_ok(take_urgent(bench), "an unlock is urgent");
    flock_file(bench, 4, c, exclusive);
    tap_ok(!take_urgent(bench), "a flock behind the next waiter is not urgent");
    uint64_t write = bench->write - 1;
    bench_persist_until(bench, write);
    tap_ok(bench_reply(bench, 2) && !take_urgent(bench),
           "the next waiter is granted without an urgent write");
    close_file(bench, b);
    tap_ok(take_urgent(bench), "a close is urgent while a request is on its way to the queue");
    bench_persist(bench);
    tap_ok(bench_reply(bench, 4) != NULL, "the request on its way to the queue is granted");
    flock_file(bench, 5, a, exclusive);
    settle(bench);
    close_file(bench, c);
    tap_ok(take_urgent(bench), "a close is urgent while the queue has a waiter");
    struct file d = open_file(bench, NODE_ROOT_INODE, "f");
    flock_file(bench, 6, d, exclusive);
    tap_ok(!take_urgent(bench), "a flock behind a close and a waiter is not urgent");
    bench_persist(bench);
    tap_ok(bench_reply(bench, 5) != NULL, "the waiter is granted after the close");
    bench_close(bench);
}

/* A request that found a lock held, of which the end was on its way. */
static void test_held_no_more(void)
{
    struct bench *bench = bench_open(&bench_limits);
    struct file a = open_file(bench, NODE_ROOT_INODE, "f");
    struct file b = open_file(bench, NODE_ROOT_INODE, "f");
    flock_file(bench, 1, a, exclusive);
    settle(bench);

    flock_file(bench, 1, a, unlock);
    take_urgent(bench);
    uint64_t write = bench->write;
    flock_file(bench, 2, b, exclusive);
    tap_ok(!take_urgent(bench), "a flock behind a pending unlock is not urgent");
    bench_persist_until(bench, write);
    tap_ok(take_urgent(bench), "the flock becomes urgent when the unlock is durable");
    bench_persist(bench);
    tap_ok(bench_reply(bench, 2) != NULL, "the flock behind the unlock is granted");

    settle(bench);
    close_file(bench, b);
    tap_ok(!take_urgent(bench), "a close without waiters is not urgent");
    flock_file(bench, 3, a, exclusive);
    tap_ok(take_urgent(bench), "a flock behind a deferred close is urgent");
    bench_persist(bench);
    tap_ok(bench_reply(bench, 3) != NULL, "the flock behind a deferred close is granted");
    bench_close(bench);
}

static void test_conversion(void)
{
    struct bench *bench = bench_open(&bench_limits);
    struct file a = open_file(bench, NODE_ROOT_INODE, "f");
    struct file b = open_file(bench, NODE_ROOT_INODE, "f");
    struct file c = open_file(bench, NODE_ROOT_INODE, "f");
    flock_file(bench, 1, a, shared);
    flock_file(bench, 2, b, shared);
    settle(bench);
    flock_file(bench, 3, c, exclusive);
    tap_ok(!take_urgent(bench), "an exclusive flock behind two shared ones is not urgent");
    flock_file(bench, 2, b, exclusive);
    tap_ok(take_urgent(bench), "a conversion is urgent");
    bench_close(bench);
}

/* Where the limit is a number, all files of a lock are one resource. */
static void test_one_resource(void)
{
    struct bench *bench = bench_open(&bench_limits);
    uint64_t lock;
    bench_mkdir(bench, NODE_ROOT_INODE, "l", &lock);
    struct file a = open_file(bench, lock, "a");
    struct file b = open_file(bench, lock, "b");
    flock_file(bench, 1, a, exclusive);
    settle(bench);
    flock_file(bench, 2, b, exclusive);
    tap_ok(!take_urgent(bench), "a flock of another file of a held lock is not urgent");
    close_file(bench, a);
    tap_ok(take_urgent(bench), "a close is urgent for a waiter on another file of the lock");
    bench_persist(bench);
    tap_ok(bench_reply(bench, 2) != NULL, "the close hands the lock over");
    settle(bench);
    close_file(bench, b);
    take_urgent(bench);
    struct file c = open_file(bench, lock, "c");
    flock_file(bench, 3, c, exclusive);
    tap_ok(take_urgent(bench), "a flock behind a deferred close of another file is urgent");
    bench_close(bench);
}

static void test_fcntl(void)
{
    struct bench *bench = bench_open(&bench_limits);
    struct file a = open_file(bench, NODE_ROOT_INODE, "f");
    struct file b = open_file(bench, NODE_ROOT_INODE, "f");
    struct node_request flush = {.op = NODE_OP_FLUSH, .inode = a.inode, .handle = a.handle};
    flush.fcntl.owner = 50;
    fcntl_file(bench, 1, a, exclusive, 50);
    settle(bench);
    bench_request(bench, flush, 4, 50);
    tap_ok(take_urgent(bench) && !bench_reply(bench, 4),
           "a close waits for the end of its fcntl lock");
    settle(bench);
    tap_ok(bench_reply(bench, 4) != NULL, "the close is answered when its unlock commits");
    tap_ok(bench_request(bench, flush, 4, 50) != NULL,
           "a close that ends nothing is answered at once");
    fcntl_file(bench, 1, a, shared, 50);
    settle(bench);
    fcntl_file(bench, 1, a, exclusive, 50);
    tap_ok(take_urgent(bench), "a conversion by the same owner is urgent");
    settle(bench);
    fcntl_file(bench, 1, b, shared, 50);
    tap_ok(take_urgent(bench), "a conversion through another handle is urgent");
    settle(bench);
    struct file c = open_file(bench, NODE_ROOT_INODE, "f");
    fcntl_file(bench, 2, c, exclusive, 60);
    tap_ok(!take_urgent(bench), "an fcntl request that will queue is not urgent");
    bench_request(bench, flush, 4, 50);
    tap_ok(take_urgent(bench), "a close with an fcntl waiter is urgent");
    bench_persist(bench);
    tap_ok(bench_reply(bench, 2) != NULL, "the close hands the fcntl lock over");
    bench_close(bench);
}

static void test_drain(void)
{
    struct bench *bench = bench_open(&bench_limits);
    struct file file;
    bench_create(bench, NODE_ROOT_INODE, "f", true, 7, &file.inode, &file.handle);
    bench_step(bench, &(struct node_event){.type = NODE_EVENT_DRAIN});
    settle(bench);
    close_file(bench, file);
    tap_ok(take_urgent(bench), "a close is urgent during a drain");
    bench_persist(bench);
    tap_ok(bench->drained, "the drain ends when the close is durable");
    bench_close(bench);
}

/* Without hurry the entry is as good as any: what waits for it is answered when it is durable. */
static void test_answers(void)
{
    struct bench *bench = bench_open(&bench_limits);
    struct file a = open_file(bench, NODE_ROOT_INODE, "f");
    struct file b = open_file(bench, NODE_ROOT_INODE, "f");
    flock_file(bench, 1, a, exclusive);
    settle(bench);
    flock_file(bench, 2, b, exclusive);
    bench_persist(bench);
    tap_ok(!bench_reply(bench, 2), "a request in the queue waits");
    take_urgent(bench);
    close_file(bench, a);
    tap_ok(!bench_reply(bench, 2), "the waiter is not granted before the close is durable");
    bench_persist(bench);
    tap_ok(bench_reply(bench, 2) && bench_reply(bench, 2)->type == NODE_REPLY_DONE,
           "the waiter is granted when the close is durable");
    bench_close(bench);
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

/* The room that the log reserves for releases is enough, and nothing else uses it (rule C10). */
#include <errno.h>
#include <stdio.h>

#include "bench_fcntl.h"

static size_t charged;

/* What was appended takes room, and only that does. */
static void charge(struct bench *bench)
{
    for (; charged < bench->entries_count; charged++) {
        uint64_t cost = bench->entries[charged].len + LIMIT_RECORD_OVERHEAD_BYTES;
        bench->log_room -= cost < bench->log_room ? cost : bench->log_room;
    }
}

/* Rule C10: what gives nothing back uses no reserved room. */
static void test_unlock_of_nothing(void)
{
    struct bench *bench = bench_open(&bench_limits);
    uint64_t inode, a, b, c;
    bench_create(bench, NODE_ROOT_INODE, "f", false, 1, &inode, &a);
    bench_create(bench, NODE_ROOT_INODE, "f", false, 2, &inode, &b);
    bench_create(bench, NODE_ROOT_INODE, "f", false, 3, &inode, &c);
    setlk(bench, 1, inode, a, NODE_FLOCK_EXCLUSIVE, false, 1, 0);
    setlk(bench, 2, inode, b, NODE_FLOCK_EXCLUSIVE, true, 2, 0);
    bench->log_room = node_log_reserve(bench->node) + 100;
    charged = bench->entries_count;
    for (int i = 0; i < 2000; i++) {
        setlk(bench, 3, inode, c, NODE_FLOCK_UNLOCK, false, 3, 1000);
        charge(bench);
    }
    tap_ok(bench->log_room >= node_log_reserve(bench->node),
           "process 3 unlocks what it does not hold, and the reserve is there: %llu of %llu",
           (unsigned long long)bench->log_room, (unsigned long long)node_log_reserve(bench->node));
    bench_release(bench, inode, a);
    tap_ok(!bench->failed, "process 1 can close: %s", bench->failed ? bench->failed : "");
    bench_close(bench);
}

/* Rule C10: every claim has room for its end. */
static void test_two_unlocks_at_once(void)
{
    struct bench *bench = bench_open(&bench_limits);
    uint64_t inode, a, b, c;
    bench_create(bench, NODE_ROOT_INODE, "f", false, 1, &inode, &a);
    bench_create(bench, NODE_ROOT_INODE, "f", false, 2, &inode, &b);
    bench_create(bench, NODE_ROOT_INODE, "f", false, 3, &inode, &c);
    setlk(bench, 1, inode, a, NODE_FLOCK_SHARED, false, 1, 0);
    setlk(bench, 2, inode, b, NODE_FLOCK_SHARED, false, 2, 0);
    bench->log_room = node_log_reserve(bench->node);
    bench->auto_persist = false;
    setlk(bench, 1, inode, a, NODE_FLOCK_UNLOCK, false, 1, 0);
    tap_equal(setlk(bench, 2, inode, b, NODE_FLOCK_UNLOCK, false, 2, 0), -EINPROGRESS,
              "two processes unlock one file while the log is full");
    bench_persist(bench);
    bench->auto_persist = true;
    struct lock_table_counts counts;
    lock_table_get_counts(node_table(bench->node), &counts);
    tap_equal(counts.claims, 0, "both claims have ended");
    bench_close(bench);

    bench = bench_open(&bench_limits);
    bench_create(bench, NODE_ROOT_INODE, "f", false, 1, &inode, &a);
    bench_create(bench, NODE_ROOT_INODE, "f", false, 2, &inode, &b);
    setlk(bench, 1, inode, a, NODE_FLOCK_SHARED, false, 1, 0);
    setlk(bench, 2, inode, b, NODE_FLOCK_SHARED, false, 2, 0);
    bench->log_room = node_log_reserve(bench->node);
    bench->auto_persist = false;
    flush(bench, inode, a, 1);
    flush(bench, inode, b, 2);
    bench->log_room = UINT64_C(1) << 40;
    bench_persist(bench);
    lock_table_get_counts(node_table(bench->node), &counts);
    tap_equal(counts.claims, 0, "two processes close a copy of their descriptors: both end");
    bench_close(bench);
}

/* Rule C10: ends of delays have room. */
static void test_room_for_delays(void)
{
    enum { CLAIMS = 900 };
    struct node_limits limits = node_limits_default;
    limits.table.locks = 8;
    limits.table.claims = limits.handles = limits.requests = 1000;
    limits.inodes = 2 * limits.handles;
    limits.table.waiters = 10;
    limits.pending_entries = 4096;
    struct bench *bench = bench_open(&limits);
    uint64_t lock;
    char name[16];
    bench_mkdir(bench, NODE_ROOT_INODE, "l", &lock);
    set(bench, lock, ".limit", "unlimited");
    set(bench, lock, ".delay", "10");
    for (int i = 0; i < CLAIMS; i++) {
        snprintf(name, sizeof name, "f%d", i);
        if (bench_create(bench, lock, name, true, 1, NULL, NULL))
            tap_ok(false, "create %d succeeds", i);
    }
    bench_restart(bench, &limits);
    bench->log_room = node_log_reserve(bench->node);
    charged = bench->entries_count;
    bench->now_ms += 10001;
    bench_step(bench, &(struct node_event){.type = NODE_EVENT_TIMER});
    tap_equal((long long)(bench->entries_count - charged), CLAIMS, "all delays end");
    tap_ok(!bench->failed, "the ends of delays fit the reserved room: %s",
           bench->failed ? bench->failed : "");
    bench_close(bench);
}

static int force(struct bench *bench, uint32_t slot, uint64_t inode, uint64_t handle,
                 uint64_t token)
{
    struct node_request request = {
        .op = NODE_OP_IOC_FORCE, .inode = inode, .handle = handle, .force = {token}};
    const struct node_reply *reply = bench_request(bench, request, slot, 9);
    return !reply ? -EINPROGRESS : reply->type == NODE_REPLY_ERROR ? reply->error : 0;
}

/* Rule C10: force has room, and what it would end in vain, or for the second time, has none. */
static void test_force_of_nothing(void)
{
    struct bench *bench = bench_open(&bench_limits);
    uint64_t lock, inode, other, a, b, idle, token = 0;
    bench_mkdir(bench, NODE_ROOT_INODE, "l", &lock);
    bench_create(bench, lock, "f", true, 1, &inode, &a);
    bench_create(bench, lock, "g", false, 2, &other, &idle);
    bench_create(bench, NODE_ROOT_INODE, "h", true, 3, NULL, &b);
    bench_token(bench, inode, a, &token);
    bench->log_room = node_log_reserve(bench->node);
    charged = bench->entries_count;
    int wrong = 0;
    for (int i = 0; i < 500; i++) {
        wrong += force(bench, 1, other, idle, 0) != -ENODATA;
        wrong += force(bench, 1, other, idle, token) != -ENODATA;
        wrong += force(bench, 1, inode, a, token + 1) != -ENODATA;
        charge(bench);
    }
    tap_equal(wrong, 0, "force of what nobody holds: ENODATA, also in a full log");
    tap_ok(bench->log_room >= node_log_reserve(bench->node),
           "force of nothing leaves the reserve untouched");

    bench->auto_persist = false;
    uint32_t under_way = 0;
    for (uint32_t slot = 1; slot < 60; slot++) {
        under_way += force(bench, slot, inode, a, 0) == -EINPROGRESS;
        charge(bench);
    }
    tap_equal(under_way, 1, "only one of many force requests has room in a full log");
    bench_persist(bench);
    charge(bench);
    tap_equal(bench_token(bench, inode, a, &token), -ESTALE,
              "force revokes the claim in a full log");
    tap_ok(bench->log_room >= node_log_reserve(bench->node), "force leaves the reserve intact");
    bench->auto_persist = true;
    tap_equal(force(bench, 1, inode, a, 0), -ESTALE, "force through the lost handle gets ESTALE");
    bench_release(bench, inode, a);
    tap_ok(!bench->failed, "what is held can be given back: %s",
           bench->failed ? bench->failed : "");
    bench_close(bench);
}

static int setlk_range(struct bench *bench, uint64_t inode, uint64_t handle, enum node_flock how,
                       uint64_t start, uint64_t end)
{
    struct node_request request = {.op = NODE_OP_SETLK,
                                   .inode = inode,
                                   .handle = handle,
                                   .fcntl = {.how = how, .start = start, .end = end, .owner = 1}};
    bench_request(bench, request, 1, 1);
    return result(bench, 1);
}

/* An unlock that is refused uses up nothing of the room that is kept for the next one. */
static void test_refused_unlock(void)
{
    struct bench *bench = bench_open(&bench_limits);
    uint64_t inode, handle;
    int error = 0;
    bench_create(bench, NODE_ROOT_INODE, "f", false, 1, &inode, &handle);
    setlk_range(bench, inode, handle, NODE_FLOCK_EXCLUSIVE, 0, 9999);
    setlk_range(bench, inode, handle, NODE_FLOCK_EXCLUSIVE, 20000, 20009);
    for (uint64_t at = 1; !error && at < 9000; at += 2)
        error = setlk_range(bench, inode, handle, NODE_FLOCK_UNLOCK, at, at);
    tap_equal(error, -ENOLCK, "there is no room for another hole");
    tap_equal(setlk_range(bench, inode, handle, NODE_FLOCK_UNLOCK, 9995, 20009), -ENOLCK,
              "an unlock that needs another hole is refused");
    bench->log_room = node_log_reserve(bench->node);
    tap_equal(setlk_range(bench, inode, handle, NODE_FLOCK_UNLOCK, 20000, 20009), 0,
              "the unlock of a whole range succeeds in a full log after a refused unlock");
    bench_close(bench);
}

int main(void)
{
    test_unlock_of_nothing();
    test_two_unlocks_at_once();
    test_room_for_delays();
    test_force_of_nothing();
    test_refused_unlock();
    return tap_done();
}

/* The node, attacked: what several callers do at once, and what little room does to them. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fs/node_internal.h"
#include "fs/requests/requests_internal.h"
#include "fs/session/session_internal.h"
#include "tests/lib/node_bench.h"
#include "tests/lib/tap.h"

static size_t charged;

/* What was appended takes room, and only that does. */
static void charge(struct bench *bench)
{
    for (; charged < bench->entries_count; charged++) {
        uint64_t cost = bench->entries[charged].len + LIMIT_RECORD_OVERHEAD_BYTES;
        bench->log_room -= cost < bench->log_room ? cost : bench->log_room;
    }
}

static int setlk(struct bench *bench, uint32_t slot, uint64_t inode, uint64_t handle,
                 enum node_flock how, bool wait, uint64_t owner, uint32_t uid)
{
    struct node_request request = {
        .op = NODE_OP_SETLK, .inode = inode, .handle = handle, .uid = uid};
    request.fcntl.how = how;
    request.fcntl.wait = wait;
    request.fcntl.end = UINT64_MAX;
    request.fcntl.owner = owner;
    const struct node_reply *reply = bench_request(bench, request, slot, (uint32_t)owner);
    return !reply ? -EINPROGRESS : reply->type == NODE_REPLY_ERROR ? reply->error : 0;
}

static int result(struct bench *bench, uint32_t slot)
{
    const struct node_reply *reply = bench_reply(bench, slot);
    return !reply ? -EINPROGRESS : reply->type == NODE_REPLY_ERROR ? reply->error : 0;
}

static void flush(struct bench *bench, uint64_t inode, uint64_t handle, uint64_t owner)
{
    struct node_request request = {
        .slot = NODE_NO_SLOT, .op = NODE_OP_FLUSH, .inode = inode, .handle = handle};
    request.fcntl.owner = owner;
    bench_step(bench, &(struct node_event){.type = NODE_EVENT_REQUEST, .request = request});
}

static void interrupt(struct bench *bench, uint32_t slot)
{
    bench_step(bench,
               &(struct node_event){.type = NODE_EVENT_INTERRUPT, .interrupt = {.slot = slot}});
}

/* Rule C8: CANCEL returns only what its owner has not locked since. */
static void test_interrupted_conversion(void)
{
    struct bench *bench = bench_open(&bench_limits);
    uint64_t lock, inode, a, b;
    bench_mkdir(bench, NODE_ROOT_INODE, "l", &lock);
    bench_create(bench, lock, "f", false, 1, &inode, &a);
    bench_create(bench, lock, "f", false, 2, &inode, &b);
    tap_equal(setlk(bench, 1, inode, a, NODE_FLOCK_SHARED, false, 1, 0), 0, "process 1 shares");
    bench->auto_persist = false;
    setlk(bench, 1, inode, a, NODE_FLOCK_EXCLUSIVE, false, 1, 0);
    setlk(bench, 2, inode, a, NODE_FLOCK_EXCLUSIVE, false, 1, 0);
    interrupt(bench, 1);
    tap_equal(result(bench, 1), -EINTR, "one thread's conversion is interrupted");
    bench_persist(bench);
    tap_equal(result(bench, 2), 0, "the other thread is told that it holds, exclusively");
    bench->auto_persist = true;
    bench_persist(bench);
    tap_equal(setlk(bench, 3, inode, b, NODE_FLOCK_SHARED, false, 2, 0), -EWOULDBLOCK,
              "so process 2 gets nothing");
    bench_close(bench);
}

/* The kernel says EBADF to a thread whose descriptor is closed while it waits, be it granted. */
static void test_closed_while_waiting(void)
{
    struct bench *bench = bench_open(&bench_limits);
    uint64_t inode, a, b, c;
    bench_create(bench, NODE_ROOT_INODE, "f", false, 1, &inode, &a);
    bench_create(bench, NODE_ROOT_INODE, "f", false, 2, &inode, &b);
    bench_create(bench, NODE_ROOT_INODE, "f", false, 2, &inode, &c);
    setlk(bench, 1, inode, a, NODE_FLOCK_EXCLUSIVE, false, 1, 0);
    setlk(bench, 2, inode, b, NODE_FLOCK_EXCLUSIVE, true, 2, 0);
    setlk(bench, 3, inode, c, NODE_FLOCK_EXCLUSIVE, true, 2, 0);
    setlk(bench, 4, inode, b, NODE_FLOCK_EXCLUSIVE, true, 3, 0);
    flush(bench, inode, b, 2);
    tap_equal(result(bench, 2), -EBADF, "a wait through a descriptor that is closed is over");
    tap_equal(result(bench, 3), -EINPROGRESS, "not one through another open file");
    tap_equal(result(bench, 4), -EINPROGRESS, "nor another process's through the same one");
    bench_release(bench, inode, c);
    setlk(bench, 1, inode, a, NODE_FLOCK_UNLOCK, false, 1, 0);
    tap_equal(result(bench, 4), 0, "who waits still is granted");
    flush(bench, inode, b, 3);
    struct lock_table_counts counts;
    lock_table_get_counts(node_table(bench->node), &counts);
    tap_equal(counts.claims + counts.waiters, 0, "nothing is left");
    bench_close(bench);
}

/* The same where the kernel has sent the close first: nothing but the process's end tells. */
static void test_closed_before_asking(void)
{
    struct bench *bench = bench_open(&bench_limits);
    uint64_t inode, a, b;
    bench_create(bench, NODE_ROOT_INODE, "f", false, 1, &inode, &a);
    bench_create(bench, NODE_ROOT_INODE, "f", false, 3, &inode, &b);
    flush(bench, inode, a, 2);
    tap_equal(setlk(bench, 1, inode, a, NODE_FLOCK_EXCLUSIVE, false, 2, 0), 0,
              "a process locks by a descriptor of which it has closed a copy");
    const struct process other = {.pid = 1, .start = 10};
    const struct process process = {.pid = 2, .start = 20};
    bench_step(bench,
               &(struct node_event){.type = NODE_EVENT_PROCESS_ENDED, .process_ended = other});
    tap_equal(setlk(bench, 1, inode, b, NODE_FLOCK_EXCLUSIVE, false, 3, 0), -EWOULDBLOCK, "held");
    bench_step(bench,
               &(struct node_event){.type = NODE_EVENT_PROCESS_ENDED, .process_ended = process});
    tap_equal(setlk(bench, 1, inode, b, NODE_FLOCK_EXCLUSIVE, false, 3, 0), 0,
              "until it has ended, although others have the file open");
    bench_close(bench);
}

/* Who asked to be told must not believe that he will be. */
static void test_signal_to_unknown(void)
{
    struct bench *bench = bench_open(&bench_limits);
    struct node_request request = {.op = NODE_OP_IOC_ON_LOSS, .signal = {.number = 10}};
    bench_create(bench, NODE_ROOT_INODE, "f", true, 1, &request.inode, &request.handle);
    tap_equal(bench_request(bench, request, 1, 1)->type, NODE_REPLY_DONE, "a process is known");
    tap_equal(bench_request(bench, request, 1, 0)->error, -EOPNOTSUPP,
              "one outside of the pid namespace cannot be signalled");
    bench_close(bench);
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

/* Write permission on a lock is the right to claim. */
static void test_permission_by_unlock(void)
{
    struct bench *bench = bench_open(&bench_limits);
    uint64_t lock, inode, a, b, c;
    bench_mkdir(bench, NODE_ROOT_INODE, "l", &lock); /* 0755 or stricter, of root */
    bench_create(bench, lock, "f", true, 1, &inode, &a);
    bench_create(bench, lock, "f", false, 2, NULL, &b);
    struct node_request open = {.op = NODE_OP_OPEN, .inode = inode, .uid = 1000, .gid = 1000};
    c = bench_request(bench, open, 0, 3)->handle;
    setlk(bench, 2, inode, b, NODE_FLOCK_EXCLUSIVE, true, 2, 0); /* waits */
    struct node_request request = {
        .op = NODE_OP_FLOCK, .inode = inode, .handle = c, .uid = 1000, .gid = 1000};
    request.flock.how = NODE_FLOCK_EXCLUSIVE;
    request.flock.wait = true;
    const struct node_reply *reply = bench_request(bench, request, 4, 3);
    tap_ok(reply && reply->error == -EACCES, "user 1000 may not claim");
    bench->auto_persist = false;
    setlk(bench, 3, inode, c, NODE_FLOCK_UNLOCK, false, 3, 1000);
    reply = bench_request(bench, request, 5, 3);
    tap_ok(reply && reply->error == -EACCES, "nor while it unlocks what it does not hold");
    bench_close(bench);
}

static int try_setting(struct bench *bench, uint64_t lock, const char *setting, const char *value)
{
    uint64_t inode;
    bench_lookup(bench, lock, setting, &inode);
    struct node_request open = {.op = NODE_OP_OPEN, .inode = inode, .open = {.write = true}};
    uint64_t handle = bench_request(bench, open, 0, 1)->handle;
    int error = bench_write(bench, inode, handle, value);
    if (error != -EINPROGRESS)
        bench_release(bench, inode, handle);
    return error;
}

static void set(struct bench *bench, uint64_t lock, const char *setting, const char *value)
{
    tap_equal(try_setting(bench, lock, setting, value), 0, "%s %s", setting, value);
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
            tap_ok(false, "create %d", i);
    }
    bench_restart(bench, &limits);
    bench->log_room = node_log_reserve(bench->node);
    charged = bench->entries_count;
    bench->now_ms += 10001;
    bench_step(bench, &(struct node_event){.type = NODE_EVENT_TIMER});
    tap_equal((long long)(bench->entries_count - charged), CLAIMS, "all delays end");
    tap_ok(!bench->failed, "in the reserved room: %s", bench->failed ? bench->failed : "");
    bench_close(bench);
}

/* Rule A2: closing any descriptor of a file drops what the process has on it by fcntl. */
static void test_fcntl_by_creator(void)
{
    struct bench *bench = bench_open(&bench_limits);
    uint64_t lock;
    bench_mkdir(bench, NODE_ROOT_INODE, "l", &lock);
    struct node_request create = {.op = NODE_OP_CREATE,
                                  .inode = lock,
                                  .name = {"f", 1},
                                  .mode = 0644,
                                  .open = {.exclusive = true, .write = true}};
    struct node_reply made = *bench_request(bench, create, 0, 1);
    tap_equal(setlk(bench, 1, made.inode, made.handle, NODE_FLOCK_EXCLUSIVE, false, 1, 0), 0,
              "who created locks it, too");
    /* A child has inherited the descriptor; process 1 ends, and the kernel sends what it may. */
    if (!made.no_flush)
        flush(bench, made.inode, made.handle, 1);
    bench_step(bench, &(struct node_event){.type = NODE_EVENT_PROCESS_ENDED,
                                           .process_ended = {.pid = 1, .start = 10}});
    tap_equal(bench_named(bench, NODE_OP_UNLINK, lock, "f", 2), 0, "the child removes the file");
    tap_equal(bench_create(bench, lock, "g", true, 2, NULL, NULL), 0, "then the lock is free");
    bench_close(bench);
}

/* A request is granted, and in the same command converted by what its process waits for. */
static void test_granted_and_converted(void)
{
    struct bench *bench = bench_open(&bench_limits);
    uint64_t lock, inode, control, a, b, q, r;
    bench_mkdir(bench, NODE_ROOT_INODE, "l", &lock);
    bench_lookup(bench, lock, ".limit", &control);
    struct node_request open = {.op = NODE_OP_OPEN, .inode = control, .open = {.write = true}};
    bench_write(bench, control, bench_request(bench, open, 0, 1)->handle, "2");
    bench_create(bench, lock, "f", true, 1, &inode, &a);
    bench_create(bench, lock, "f", false, 1, NULL, &b);
    bench_create(bench, lock, "f", false, 2, NULL, &q);
    bench_create(bench, lock, "f", false, 3, NULL, &r);
    tap_equal(setlk(bench, 1, inode, r, NODE_FLOCK_SHARED, false, 3, 0), 0, "3 shares");
    tap_equal(setlk(bench, 2, inode, q, NODE_FLOCK_EXCLUSIVE, true, 2, 0), -EINPROGRESS, "2 waits");
    tap_equal(setlk(bench, 3, inode, b, NODE_FLOCK_SHARED, true, 1, 0), -EINPROGRESS,
              "1 waits behind it");
    tap_equal(setlk(bench, 4, inode, a, NODE_FLOCK_EXCLUSIVE, false, 1, 0), 0,
              "through what it created, 1 is granted");
    tap_equal(result(bench, 3), 0, "and then what it waited for");
    tap_equal(bench_lookup(bench, lock, "f", NULL), 0, "the file is there");
    tap_equal(bench->node->requests->fcntl_records.used, 2, "1 and 3 have a claim each");
    tap_equal(setlk(bench, 5, inode, b, NODE_FLOCK_UNLOCK, false, 1, 0), 0, "1 unlocks");
    tap_equal(bench->node->requests->fcntl_records.used, 1, "3 has one");
    uint64_t token = 0;
    tap_equal(bench_token(bench, inode, b, &token), -ENODATA,
              "the descriptor that 1 waited through has no number: %llu",
              (unsigned long long)token);
    tap_equal(bench_lookup(bench, lock, "f", NULL), 0, "the file is there");
    bench_close(bench);
}

/* The end of a delay finds no room: it is tried again, and nothing else waits for it. */
static void test_delay_without_room(void)
{
    struct bench *bench = bench_open(&bench_limits);
    struct node_event timer = {.type = NODE_EVENT_TIMER};
    uint64_t lock, inode, handle, token;
    bench_mkdir(bench, NODE_ROOT_INODE, "l", &lock);
    set(bench, lock, ".delay", "2");
    bench_create(bench, lock, "f", true, 1, NULL, NULL);
    bench_restart(bench, &bench_limits);
    bench_lookup(bench, NODE_ROOT_INODE, "l", &lock);
    uint64_t due_ms = bench->now_ms + 2000;
    tap_ok(bench->timer_at_ms && bench->timer_at_ms <= due_ms,
           "a restart begins a delay, and times its end");
    bench_create(bench, lock, "f", false, 2, &inode, &handle);
    tap_equal(bench_flock(bench, 1, inode, handle, NODE_FLOCK_EXCLUSIVE, true, 2), -EINPROGRESS,
              "process 2 waits");

    bench->log_room = 10;
    for (int tries = 0; tries < 3; tries++) {
        size_t entries = bench->entries_count;
        bench->now_ms = due_ms;
        bench_step(bench, &timer);
        tap_equal((long long)(bench->entries_count - entries), 0, "no room: its end is not logged");
        tap_ok(bench->timer_at_ms > due_ms && bench->timer_at_ms <= due_ms + 1000,
               "and is tried again within a second");
        due_ms = bench->timer_at_ms;
    }
    tap_equal(result(bench, 1), -EINPROGRESS, "process 2 waits on");
    tap_ok(!bench->failed, "and nothing failed");

    bench->log_room = UINT64_C(1) << 40;
    bench->now_ms = due_ms - 1;
    bench_step(bench, &timer);
    tap_equal(result(bench, 1), -EINPROGRESS, "not before its time");
    bench->now_ms = due_ms;
    bench_step(bench, &timer);
    tap_equal(result(bench, 1), 0, "with room again it ends, and process 2 is granted");
    tap_equal(bench_token(bench, inode, handle, &token), 0, "for good");
    tap_equal(bench->node->session->leader.delays.used, 0, "no delay is left");
    size_t entries = bench->entries_count;
    bench->now_ms += 600000;
    bench_step(bench, &timer);
    tap_equal((long long)(bench->entries_count - entries), 0, "and none is ended twice");
    bench_close(bench);
}

/* A delay gives way to a shorter one, again and again: nothing is left of those of before. */
static void test_replaced_delays(void)
{
    enum { ROUNDS = 40 };
    struct node_limits limits = bench_limits;
    limits.table.locks = limits.table.claims = 4;
    limits.table.waiters = 2;
    struct bench *bench = bench_open(&limits);
    struct node_event timer = {.type = NODE_EVENT_TIMER};
    static const struct {
        const char *ttl;
        const char *delay;
        uint64_t after_ms;
    } claims[] = {{"5", "3600", 6000}, {"60", "1", 60000}};
    uint64_t lock, inodes[2], handles[2];
    uint32_t granted = 0;
    bench_mkdir(bench, NODE_ROOT_INODE, "l", &lock);
    set(bench, lock, ".limit", "2");
    for (int round = 0; round < ROUNDS && !bench->failed; round++) {
        for (int i = 0; i < 2; i++) {
            set(bench, lock, ".ttl", claims[i].ttl);
            granted +=
                bench_create(bench, lock, i ? "g" : "f", true, 1, &inodes[i], &handles[i]) == 0;
        }
        for (int i = 0; i < 2; i++) {
            set(bench, lock, ".delay", claims[i].delay);
            bench->now_ms += claims[i].after_ms; /* it stands still, and has lost a claim */
            bench_step(bench, &timer);
            bench_release(bench, inodes[i], handles[i]);
        }
        bench->now_ms += 1001;
        bench_step(bench, &timer);
    }
    tap_equal(granted, 2 * ROUNDS, "each time the shorter delay ends, all can be claimed again");
    tap_equal(bench->node->session->leader.delays.used, 0, "no delay is left");
    tap_ok(!bench->failed, "nothing failed");
    bench_close(bench);
}

static int getlk(struct bench *bench, uint64_t inode, uint64_t handle, uint32_t owner,
                 enum node_flock how, uint32_t *ret_pid)
{
    struct node_request request = {.op = NODE_OP_GETLK, .inode = inode, .handle = handle};
    request.fcntl.how = how;
    request.fcntl.end = UINT64_MAX;
    request.fcntl.owner = owner;
    const struct node_reply *reply = bench_request(bench, request, 0, owner);
    *ret_pid = reply->pid;
    return (int)reply->number;
}

/* What this node has given back is in nobody's way here, before the table says so. */
static void test_getlk_after_close(void)
{
    struct bench *bench = bench_open(&bench_limits);
    uint64_t lock, inode, handles[6];
    uint32_t pid;
    bench_mkdir(bench, NODE_ROOT_INODE, "l", &lock);
    set(bench, lock, ".limit", "2");
    for (uint32_t i = 1; i < 6; i++)
        bench_create(bench, lock, "f", false, i, &inode, &handles[i]);
    setlk(bench, 1, inode, handles[1], NODE_FLOCK_EXCLUSIVE, false, 1, 0);
    setlk(bench, 2, inode, handles[2], NODE_FLOCK_EXCLUSIVE, false, 2, 0);
    tap_equal(getlk(bench, inode, handles[3], 3, NODE_FLOCK_EXCLUSIVE, &pid), NODE_FLOCK_EXCLUSIVE,
              "limit 2, held by two: one is in the way");
    tap_equal(pid, 1, "the first");
    tap_equal(getlk(bench, inode, handles[1], 1, NODE_FLOCK_EXCLUSIVE, &pid), NODE_FLOCK_UNLOCK,
              "but not in its own");
    bench->auto_persist = false;
    bench_release(bench, inode, handles[1]);
    tap_equal(getlk(bench, inode, handles[3], 3, NODE_FLOCK_EXCLUSIVE, &pid), NODE_FLOCK_UNLOCK,
              "one of them has just closed: nobody is");
    bench_persist(bench);
    bench->auto_persist = true;
    bench_persist(bench);

    /* Shared ones have one place together. */
    setlk(bench, 3, inode, handles[3], NODE_FLOCK_SHARED, false, 3, 0);
    setlk(bench, 4, inode, handles[4], NODE_FLOCK_SHARED, false, 4, 0);
    bench->auto_persist = false;
    flush(bench, inode, handles[3], 3);
    tap_equal(getlk(bench, inode, handles[5], 5, NODE_FLOCK_EXCLUSIVE, &pid), NODE_FLOCK_EXCLUSIVE,
              "one of two that share has just closed: the other one is in a writer's way");
    tap_ok(pid == 2 || pid == 4, "one who holds is named: %u", pid);
    tap_equal(getlk(bench, inode, handles[5], 5, NODE_FLOCK_SHARED, &pid), NODE_FLOCK_UNLOCK,
              "and nobody in a reader's");
    flush(bench, inode, handles[4], 4);
    tap_equal(getlk(bench, inode, handles[5], 5, NODE_FLOCK_EXCLUSIVE, &pid), NODE_FLOCK_UNLOCK,
              "both have: nobody is in the way");

    /* A process has a place for each of its files. */
    bench->auto_persist = true;
    bench_persist(bench);
    uint64_t other, second;
    bench_create(bench, lock, "g", false, 2, &other, &second);
    setlk(bench, 2, other, second, NODE_FLOCK_EXCLUSIVE, false, 2, 0);
    tap_equal(getlk(bench, inode, handles[5], 5, NODE_FLOCK_EXCLUSIVE, &pid), NODE_FLOCK_EXCLUSIVE,
              "a process has locked two files: it has both places");
    bench->auto_persist = false;
    flush(bench, other, second, 2);
    tap_equal(getlk(bench, inode, handles[5], 5, NODE_FLOCK_EXCLUSIVE, &pid), NODE_FLOCK_UNLOCK,
              "it has just closed one of them: that place is free");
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
    tap_ok(bench->log_room >= node_log_reserve(bench->node), "and the reserve is there");

    bench->auto_persist = false;
    uint32_t under_way = 0;
    for (uint32_t slot = 1; slot < 60; slot++) {
        under_way += force(bench, slot, inode, a, 0) == -EINPROGRESS;
        charge(bench);
    }
    tap_equal(under_way, 1, "of many at once, one has room in a full log");
    bench_persist(bench);
    charge(bench);
    tap_equal(bench_token(bench, inode, a, &token), -ESTALE, "which revokes the claim");
    tap_ok(bench->log_room >= node_log_reserve(bench->node), "and the reserve is there");
    bench->auto_persist = true;
    tap_equal(force(bench, 1, inode, a, 0), -ESTALE, "the lost handle asks for nothing");
    bench_release(bench, inode, a);
    tap_ok(!bench->failed, "what is held can be given back: %s",
           bench->failed ? bench->failed : "");
    bench_close(bench);
}

/* Rule A5: what blocks waits through a log that stands still; what does not gets ETIMEDOUT. */
static void test_setlkw_stalled(void)
{
    struct bench *bench = bench_open(&bench_limits);
    uint64_t inode, a, b, token;
    bench_create(bench, NODE_ROOT_INODE, "f", false, 1, &inode, &a);
    bench_create(bench, NODE_ROOT_INODE, "g", false, 2, NULL, &b);
    bench->auto_persist = false;
    setlk(bench, 1, inode, a, NODE_FLOCK_EXCLUSIVE, true, 1, 0);
    setlk(bench, 2, inode, b, NODE_FLOCK_EXCLUSIVE, false, 2, 0);
    for (int i = 0; i < 3; i++) {
        bench->now_ms += 5000;
        bench_step(bench, &(struct node_event){.type = NODE_EVENT_TIMER});
    }
    tap_equal(result(bench, 2), -ETIMEDOUT, "F_SETLK gets ETIMEDOUT");
    tap_equal(result(bench, 1), -EINPROGRESS, "F_SETLKW waits on");
    tap_equal(setlk(bench, 3, inode, a, NODE_FLOCK_SHARED, false, 3, 0), -ETIMEDOUT,
              "a later F_SETLK gets it at once");
    tap_equal(setlk(bench, 4, inode, a, NODE_FLOCK_SHARED, true, 4, 0), -EINPROGRESS,
              "a later F_SETLKW waits");
    bench->auto_persist = true;
    bench_persist(bench);
    tap_equal(result(bench, 1), 0, "it is granted when the log is back");
    tap_equal(result(bench, 4), -EINPROGRESS, "the later one behind it");
    tap_equal(bench_token(bench, inode, a, &token), 0, "for good");
    interrupt(bench, 4);
    tap_equal(result(bench, 4), -EINTR, "and can be interrupted");
    bench_close(bench);
}

static int read_token(struct bench *bench, uint64_t lock, uint32_t pid, uint64_t start)
{
    struct process reader = {.pid = pid, .start = start};
    uint64_t inode;
    bench_lookup(bench, lock, "token", &inode);
    struct node_request open = {.op = NODE_OP_OPEN, .inode = inode};
    uint64_t handle = bench_request(bench, open, 0, pid)->handle;
    struct node_request read = {.op = NODE_OP_READ,
                                .inode = inode,
                                .handle = handle,
                                .ancestors = &reader,
                                .ancestors_count = 1,
                                .read = {0, 4096}};
    const struct node_reply *reply = bench_request(bench, read, 0, pid);
    int got = reply->type == NODE_REPLY_ERROR ? reply->error : atoi(bench->data[0]);
    bench_release(bench, inode, handle);
    return got;
}

/* A number of a process is given again: its start time tells it from the one before. */
static void test_pid_again(void)
{
    struct bench *bench = bench_open(&bench_limits);
    uint64_t lock, inode, handle, token = 0;
    bench_mkdir(bench, NODE_ROOT_INODE, "l", &lock);
    bench_create(bench, lock, "f", true, 7, NULL, NULL);
    bench_restart(bench, &bench_limits);
    bench_lookup(bench, NODE_ROOT_INODE, "l", &lock);
    tap_equal(read_token(bench, lock, 7, 70), -ESTALE, "process 7 lost a claim by a restart");
    bench_create(bench, lock, "f", true, 8, &inode, &handle);
    bench_token(bench, inode, handle, &token);
    tap_equal(read_token(bench, lock, 8, 80), (long long)token, "process 8 reads its own number");
    tap_equal(read_token(bench, lock, 8, 99), -ESTALE, "another process 8 is a bystander");
    struct node_event ended = {.type = NODE_EVENT_PROCESS_ENDED,
                               .process_ended = {.pid = 7, .start = 99}};
    bench_step(bench, &ended);
    tap_equal(read_token(bench, lock, 9, 90), -ESTALE, "the end of another process 7 is not its");
    ended.process_ended.start = 70;
    bench_step(bench, &ended);
    tap_equal(read_token(bench, lock, 9, 90), (long long)token, "its end is");
    tap_equal(read_token(bench, lock, 7, 99), (long long)token, "and process 7 is now a bystander");
    bench_close(bench);
}

/* Whoever closes a cycle by flock waits on, and is told of once; all who wait in it are marked. */
static void test_deadlock(void)
{
    struct bench *bench = bench_open(&bench_limits);
    uint64_t locks[2], inode[2], handle[2], waiting;
    char text[256];
    for (int i = 0; i < 2; i++) {
        bench_mkdir(bench, NODE_ROOT_INODE, i ? "b" : "a", &locks[i]);
        bench_create(bench, locks[i], "f", false, 7 + i, &inode[i], &handle[i]);
        bench_flock(bench, 0, inode[i], handle[i], NODE_FLOCK_EXCLUSIVE, true, 7 + i);
    }
    for (int i = 0; i < 2; i++) {
        struct node_request open = {.op = NODE_OP_OPEN, .inode = inode[1 - i]};
        waiting = bench_request(bench, open, 0, 7 + i)->handle;
        tap_equal(bench->notices_count, 0, "nobody is told of a wait");
        bench_flock(bench, 1 + i, inode[1 - i], waiting, NODE_FLOCK_EXCLUSIVE, true, 7 + i);
    }
    tap_ok(!bench_reply(bench, 1) && !bench_reply(bench, 2), "both wait");
    tap_equal(bench->notices_count, 1, "one notice");
    tap_equal(bench->notices[0], NODE_NOTICE_DEADLOCK, "of a deadlock");
    tap_ok(strcmp(bench->notice_path, "a/f") == 0, "with the file that is waited for");
    tap_equal(bench->notice_pid, 8, "and who does");
    bench_control(bench, locks[1], "waiters", 9, 0, text, sizeof text);
    tap_ok(strcmp(text, "- exclusive 1 7 0 0 f test deadlock\n") == 0,
           "who waited before is marked");
    bench_control(bench, locks[0], "waiters", 9, 0, text, sizeof text);
    tap_ok(strcmp(text, "- exclusive 1 8 0 0 f test deadlock\n") == 0,
           "as is who closed the cycle");
    bench->notices_count = 0;
    bench_restart(bench, &bench_limits);
    bool again = false;
    for (size_t i = 0; i < bench->notices_count; i++)
        again = again || bench->notices[i] == NODE_NOTICE_DEADLOCK;
    tap_ok(!again, "the next daemon, which reads it from its log, does not tell of it");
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
              "nor for an unlock of a part, and of another range");
    bench->log_room = node_log_reserve(bench->node);
    tap_equal(setlk_range(bench, inode, handle, NODE_FLOCK_UNLOCK, 20000, 20009), 0,
              "that one by itself is unlocked, also where the log is full");
    bench_close(bench);
}

int main(void)
{
    test_setlkw_stalled();
    test_pid_again();
    test_delay_without_room();
    test_replaced_delays();
    test_getlk_after_close();
    test_force_of_nothing();
    test_granted_and_converted();
    test_room_for_delays();
    test_fcntl_by_creator();
    test_interrupted_conversion();
    test_closed_while_waiting();
    test_closed_before_asking();
    test_signal_to_unknown();
    test_unlock_of_nothing();
    test_two_unlocks_at_once();
    test_refused_unlock();
    test_permission_by_unlock();
    test_deadlock();
    return tap_done();
}

/*
 * Tests that the space which the log reserves for releasing locks is sufficient, and that nothing
 * else uses it (rule C10).
 */
#include <errno.h>
#include <stdio.h>

#include "fixture_fcntl.h"

static size_t charged;

/* What was appended takes room, and only that does. */
static void charge(struct fixture *fixture)
{
    for (; charged < fixture->entries_count; charged++) {
        uint64_t cost = fixture->entries[charged].len + LIMIT_RECORD_OVERHEAD_BYTES;
        fixture->log_room -= cost < fixture->log_room ? cost : fixture->log_room;
    }
}

/* Rule C10: what gives nothing back uses no reserved room. */
static void test_unlock_of_nothing(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t inode, a, b, c;
    fixture_create(fixture, NODE_ROOT_INODE, "f", false, 1, &inode, &a);
    fixture_create(fixture, NODE_ROOT_INODE, "f", false, 2, &inode, &b);
    fixture_create(fixture, NODE_ROOT_INODE, "f", false, 3, &inode, &c);
    setlk(fixture, 1, inode, a, NODE_FLOCK_EXCLUSIVE, false, 1, 0);
    setlk(fixture, 2, inode, b, NODE_FLOCK_EXCLUSIVE, true, 2, 0);
    fixture->log_room = node_log_reserve(fixture->node) + 100;
    charged = fixture->entries_count;
    for (int i = 0; i < 2000; i++) {
        setlk(fixture, 3, inode, c, NODE_FLOCK_UNLOCK, false, 3, 1000);
        charge(fixture);
    }
    tap_ok(fixture->log_room >= node_log_reserve(fixture->node),
           "process 3 unlocks what it does not hold, and the reserve is there: %llu of %llu",
           (unsigned long long)fixture->log_room,
           (unsigned long long)node_log_reserve(fixture->node));
    fixture_release(fixture, inode, a);
    tap_ok(!fixture->failed, "process 1 can close: %s", fixture->failed ? fixture->failed : "");
    fixture_close(fixture);
}

/* Rule C10: every claim has room for its end. */
static void test_two_unlocks_at_once(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t inode, a, b, c;
    fixture_create(fixture, NODE_ROOT_INODE, "f", false, 1, &inode, &a);
    fixture_create(fixture, NODE_ROOT_INODE, "f", false, 2, &inode, &b);
    fixture_create(fixture, NODE_ROOT_INODE, "f", false, 3, &inode, &c);
    setlk(fixture, 1, inode, a, NODE_FLOCK_SHARED, false, 1, 0);
    setlk(fixture, 2, inode, b, NODE_FLOCK_SHARED, false, 2, 0);
    fixture->log_room = node_log_reserve(fixture->node);
    fixture->auto_persist = false;
    setlk(fixture, 1, inode, a, NODE_FLOCK_UNLOCK, false, 1, 0);
    tap_equal(setlk(fixture, 2, inode, b, NODE_FLOCK_UNLOCK, false, 2, 0), -EINPROGRESS,
              "two processes unlock one file while the log is full");
    fixture_persist(fixture);
    fixture->auto_persist = true;
    struct lock_table_counts counts = lock_table_get_counts(node_table(fixture->node));
    tap_equal(counts.claims, 0, "both claims have ended");
    fixture_close(fixture);

    fixture = fixture_open(&fixture_limits);
    fixture_create(fixture, NODE_ROOT_INODE, "f", false, 1, &inode, &a);
    fixture_create(fixture, NODE_ROOT_INODE, "f", false, 2, &inode, &b);
    setlk(fixture, 1, inode, a, NODE_FLOCK_SHARED, false, 1, 0);
    setlk(fixture, 2, inode, b, NODE_FLOCK_SHARED, false, 2, 0);
    fixture->log_room = node_log_reserve(fixture->node);
    fixture->auto_persist = false;
    flush(fixture, inode, a, 1);
    flush(fixture, inode, b, 2);
    fixture->log_room = UINT64_C(1) << 40;
    fixture_persist(fixture);
    counts = lock_table_get_counts(node_table(fixture->node));
    tap_equal(counts.claims, 0, "two processes close a copy of their descriptors: both end");
    fixture_close(fixture);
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
    struct fixture *fixture = fixture_open(&limits);
    uint64_t lock;
    char name[16];
    fixture_mkdir(fixture, NODE_ROOT_INODE, "l", &lock);
    set(fixture, lock, ".limit", "unlimited");
    set(fixture, lock, ".delay", "10");
    for (int i = 0; i < CLAIMS; i++) {
        snprintf(name, sizeof name, "f%d", i);
        if (fixture_create(fixture, lock, name, true, 1, NULL, NULL))
            tap_ok(false, "create %d succeeds", i);
    }
    fixture_restart(fixture, &limits);
    fixture->log_room = node_log_reserve(fixture->node);
    charged = fixture->entries_count;
    fixture->now_ms += 10001;
    fixture_step(fixture, &(struct node_event){.type = NODE_EVENT_TIMER});
    tap_equal((long long)(fixture->entries_count - charged), CLAIMS, "all delays end");
    tap_ok(!fixture->failed, "the ends of delays fit the reserved room: %s",
           fixture->failed ? fixture->failed : "");
    fixture_close(fixture);
}

static int force(struct fixture *fixture, uint32_t slot, uint64_t inode, uint64_t handle,
                 uint64_t token)
{
    struct node_request request = {
        .op = NODE_OP_IOC_FORCE, .inode = inode, .handle = handle, .force = {token}};
    const struct node_reply *reply = fixture_request(fixture, request, slot, 9);
    return !reply ? -EINPROGRESS : reply->type == NODE_REPLY_ERROR ? reply->error : 0;
}

/* Rule C10: force has room, and what it would end in vain, or for the second time, has none. */
static void test_force_of_nothing(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t lock, inode, other, a, b, idle, token = 0;
    fixture_mkdir(fixture, NODE_ROOT_INODE, "l", &lock);
    fixture_create(fixture, lock, "f", true, 1, &inode, &a);
    fixture_create(fixture, lock, "g", false, 2, &other, &idle);
    fixture_create(fixture, NODE_ROOT_INODE, "h", true, 3, NULL, &b);
    fixture_token(fixture, inode, a, &token);
    fixture->log_room = node_log_reserve(fixture->node);
    charged = fixture->entries_count;
    int wrong = 0;
    for (int i = 0; i < 500; i++) {
        wrong += force(fixture, 1, other, idle, 0) != -ENODATA;
        wrong += force(fixture, 1, other, idle, token) != -ENODATA;
        wrong += force(fixture, 1, inode, a, token + 1) != -ENODATA;
        charge(fixture);
    }
    tap_equal(wrong, 0, "force of what nobody holds: ENODATA, also in a full log");
    tap_ok(fixture->log_room >= node_log_reserve(fixture->node),
           "force of nothing leaves the reserve untouched");

    fixture->auto_persist = false;
    uint32_t in_flight = 0;
    for (uint32_t slot = 1; slot < 60; slot++) {
        in_flight += force(fixture, slot, inode, a, 0) == -EINPROGRESS;
        charge(fixture);
    }
    tap_equal(in_flight, 1, "only one of many force requests has room in a full log");
    fixture_persist(fixture);
    charge(fixture);
    tap_equal(fixture_token(fixture, inode, a, &token), -ESTALE,
              "force revokes the claim in a full log");
    tap_ok(fixture->log_room >= node_log_reserve(fixture->node), "force leaves the reserve intact");
    fixture->auto_persist = true;
    tap_equal(force(fixture, 1, inode, a, 0), -ESTALE, "force through the lost handle gets ESTALE");
    fixture_release(fixture, inode, a);
    tap_ok(!fixture->failed, "what is held can be given back: %s",
           fixture->failed ? fixture->failed : "");
    fixture_close(fixture);
}

static int setlk_range(struct fixture *fixture, uint64_t inode, uint64_t handle,
                       enum node_flock how, uint64_t start, uint64_t end)
{
    struct node_request request = {.op = NODE_OP_SETLK,
                                   .inode = inode,
                                   .handle = handle,
                                   .fcntl = {.how = how, .start = start, .end = end, .owner = 1}};
    fixture_request(fixture, request, 1, 1);
    return result(fixture, 1);
}

/* An unlock that is refused uses up nothing of the room that is kept for the next one. */
static void test_refused_unlock(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t inode, handle;
    int error = 0;
    fixture_create(fixture, NODE_ROOT_INODE, "f", false, 1, &inode, &handle);
    setlk_range(fixture, inode, handle, NODE_FLOCK_EXCLUSIVE, 0, 9999);
    setlk_range(fixture, inode, handle, NODE_FLOCK_EXCLUSIVE, 20000, 20009);
    for (uint64_t at = 1; !error && at < 9000; at += 2)
        error = setlk_range(fixture, inode, handle, NODE_FLOCK_UNLOCK, at, at);
    tap_equal(error, -ENOLCK, "there is no room for another hole");
    tap_equal(setlk_range(fixture, inode, handle, NODE_FLOCK_UNLOCK, 9995, 20009), -ENOLCK,
              "an unlock that needs another hole is refused");
    fixture->log_room = node_log_reserve(fixture->node);
    tap_equal(setlk_range(fixture, inode, handle, NODE_FLOCK_UNLOCK, 20000, 20009), 0,
              "the unlock of a whole range succeeds in a full log after a refused unlock");
    fixture_close(fixture);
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

/*
 * Tests the setting `.delay`, which keeps a lock closed for a while after an unclean release, on a
 * single node. A delay must end even if the log was full, or if another delay replaced it.
 */
#include <errno.h>

#include "fixture_fcntl.h"
#include "fs/node/node_internal.h"
#include "fs/node/session/session_internal.h"

/* The end of a delay finds no room: it is tried again, and nothing else waits for it. */
static void test_delay_without_room(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    struct node_event timer = {.type = NODE_EVENT_TIMER};
    uint64_t lock, inode, handle, token;
    fixture_mkdir(fixture, NODE_ROOT_INODE, "l", &lock);
    set(fixture, lock, ".delay", "2");
    fixture_create(fixture, lock, "f", true, 1, NULL, NULL);
    fixture_restart(fixture, &fixture_limits);
    fixture_lookup(fixture, NODE_ROOT_INODE, "l", &lock);
    uint64_t due_ms = fixture->now_ms + 2000;
    tap_ok(fixture->timer_at_ms && fixture->timer_at_ms <= due_ms,
           "a restart begins a delay, and times its end");
    fixture_create(fixture, lock, "f", false, 2, &inode, &handle);
    tap_equal(fixture_flock(fixture, 1, inode, handle, NODE_FLOCK_EXCLUSIVE, true, 2), -EINPROGRESS,
              "process 2 waits");

    fixture->log_room = 10;
    for (int tries = 0; tries < 3; tries++) {
        size_t entries = fixture->entries_count;
        fixture->now_ms = due_ms;
        fixture_step(fixture, &timer);
        tap_equal((long long)(fixture->entries_count - entries), 0,
                  "the end of a delay is not logged without room");
        tap_ok(fixture->timer_at_ms > due_ms && fixture->timer_at_ms <= due_ms + 1000,
               "the end of a delay is tried again within a second");
        due_ms = fixture->timer_at_ms;
    }
    tap_equal(result(fixture, 1), -EINPROGRESS, "process 2 still waits while the log is full");
    tap_ok(!fixture->failed, "the node survives the full log");

    fixture->log_room = UINT64_C(1) << 40;
    fixture->now_ms = due_ms - 1;
    fixture_step(fixture, &timer);
    tap_equal(result(fixture, 1), -EINPROGRESS, "the delay does not end before the next try");
    fixture->now_ms = due_ms;
    fixture_step(fixture, &timer);
    tap_equal(result(fixture, 1), 0, "the delay ends when there is room, and process 2 is granted");
    tap_equal(fixture_token(fixture, inode, handle, &token), 0,
              "the grant after the delay has a token");
    tap_ok(!lock_table_next_delay_in(node_table(fixture->node), 0, 0, &(struct delay_view){0}),
           "no delay is left");
    size_t entries = fixture->entries_count;
    fixture->now_ms += 600000;
    fixture_step(fixture, &timer);
    tap_equal((long long)(fixture->entries_count - entries), 0, "no delay is ended twice");
    fixture_close(fixture);
}

/* A delay gives way to a shorter one, again and again: nothing is left of those of before. */
static void test_replaced_delays(void)
{
    enum { ROUNDS = 40 };
    struct node_limits limits = fixture_limits;
    limits.table.locks = limits.table.claims = 4;
    limits.table.waiters = 2;
    struct fixture *fixture = fixture_open(&limits);
    struct node_event timer = {.type = NODE_EVENT_TIMER};
    static const struct {
        const char *ttl;
        const char *delay;
        uint64_t after_ms;
    } claims[] = {{"5", "3600", 6000}, {"60", "1", 60000}};
    uint64_t lock, inodes[2], handles[2];
    uint32_t granted = 0;
    fixture_mkdir(fixture, NODE_ROOT_INODE, "l", &lock);
    set(fixture, lock, ".limit", "2");
    for (int round = 0; round < ROUNDS && !fixture->failed; round++) {
        for (int i = 0; i < 2; i++) {
            set(fixture, lock, ".ttl", claims[i].ttl);
            granted +=
                fixture_create(fixture, lock, i ? "g" : "f", true, 1, &inodes[i], &handles[i]) == 0;
        }
        for (int i = 0; i < 2; i++) {
            set(fixture, lock, ".delay", claims[i].delay);
            fixture->now_ms += claims[i].after_ms; /* it stands still, and has lost a claim */
            fixture_step(fixture, &timer);
            fixture_release(fixture, inodes[i], handles[i]);
        }
        fixture->now_ms += 1001;
        fixture_step(fixture, &timer);
    }
    tap_equal(granted, 2 * ROUNDS, "each time the shorter delay ends, all can be claimed again");
    tap_ok(!lock_table_next_delay_in(node_table(fixture->node), 0, 0, &(struct delay_view){0}),
           "no delay is left");
    tap_ok(!fixture->failed, "the node survives the replaced delays");
    fixture_close(fixture);
}

int main(void)
{
    test_delay_without_room();
    test_replaced_delays();
    return tap_done();
}

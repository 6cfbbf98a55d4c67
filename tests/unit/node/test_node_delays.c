/* `.delay` on one node: a delay ends although the log was full, or another one replaced it. */
#include <errno.h>

#include "bench_fcntl.h"
#include "fs/node_internal.h"
#include "fs/session/session_internal.h"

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
        tap_equal((long long)(bench->entries_count - entries), 0,
                  "the end of a delay is not logged without room");
        tap_ok(bench->timer_at_ms > due_ms && bench->timer_at_ms <= due_ms + 1000,
               "the end of a delay is tried again within a second");
        due_ms = bench->timer_at_ms;
    }
    tap_equal(result(bench, 1), -EINPROGRESS, "process 2 still waits while the log is full");
    tap_ok(!bench->failed, "the node survives the full log");

    bench->log_room = UINT64_C(1) << 40;
    bench->now_ms = due_ms - 1;
    bench_step(bench, &timer);
    tap_equal(result(bench, 1), -EINPROGRESS, "the delay does not end before the next try");
    bench->now_ms = due_ms;
    bench_step(bench, &timer);
    tap_equal(result(bench, 1), 0, "the delay ends when there is room, and process 2 is granted");
    tap_equal(bench_token(bench, inode, handle, &token), 0,
              "the grant after the delay has a token");
    tap_ok(!lock_table_next_delay(node_table(bench->node), 0, &(struct delay_view){0}),
           "no delay is left");
    size_t entries = bench->entries_count;
    bench->now_ms += 600000;
    bench_step(bench, &timer);
    tap_equal((long long)(bench->entries_count - entries), 0, "no delay is ended twice");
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
    tap_ok(!lock_table_next_delay(node_table(bench->node), 0, &(struct delay_view){0}),
           "no delay is left");
    tap_ok(!bench->failed, "the node survives the replaced delays");
    bench_close(bench);
}

int main(void)
{
    test_delay_without_room();
    test_replaced_delays();
    return tap_done();
}

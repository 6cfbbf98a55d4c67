/* A node reports a deadlock of flock once, and marks its waiters. */
#include <string.h>

#include "bench_calls.h"

/* A flock that closes a cycle keeps waiting, and is reported once. All waiters of the cycle are
 * marked. */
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
        tap_equal(bench->notices_count, 0, "an ordinary wait causes no notice");
        bench_flock(bench, 1 + i, inode[1 - i], waiting, NODE_FLOCK_EXCLUSIVE, true, 7 + i);
    }
    tap_ok(!bench_reply(bench, 1) && !bench_reply(bench, 2), "both processes of the cycle wait");
    tap_equal(bench->notices_count, 1, "the cycle causes one notice");
    tap_equal(bench->notices[0], NODE_NOTICE_DEADLOCK, "the notice reports a deadlock");
    tap_ok(strcmp(bench->notice_path, "a/f") == 0, "the notice names the awaited file");
    tap_equal(bench->notice_pid, 8, "the notice names the waiting process");
    bench_control(bench, locks[1], "waiters", 9, 0, text, sizeof text);
    tap_ok(strcmp(text, "- exclusive 1 7 0 0 f test deadlock\n") == 0,
           "`waiters` marks the earlier waiter as deadlocked");
    bench_control(bench, locks[0], "waiters", 9, 0, text, sizeof text);
    tap_ok(strcmp(text, "- exclusive 1 8 0 0 f test deadlock\n") == 0,
           "`waiters` marks the waiter that closed the cycle");
    bench->notices_count = 0;
    bench_restart(bench, &bench_limits);
    bool again = false;
    for (size_t i = 0; i < bench->notices_count; i++)
        again = again || bench->notices[i] == NODE_NOTICE_DEADLOCK;
    tap_ok(!again, "replaying the log does not repeat the notice");
    bench_close(bench);
}

int main(void)
{
    test_deadlock();
    return tap_done();
}

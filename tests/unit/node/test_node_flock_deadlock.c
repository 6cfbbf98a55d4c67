/* Tests that a node reports a deadlock between flock calls once, and marks the waiters involved. */
#include <string.h>

#include "fixture_calls.h"

/* A flock that closes a cycle keeps waiting, and is reported once. All waiters of the cycle are
 * marked. */
static void test_deadlock(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t locks[2], inode[2], handle[2], waiting;
    char text[256];
    for (int i = 0; i < 2; i++) {
        fixture_mkdir(fixture, NODE_ROOT_INODE, i ? "b" : "a", &locks[i]);
        fixture_create(fixture, locks[i], "f", false, 7 + i, &inode[i], &handle[i]);
        fixture_flock(fixture, 0, inode[i], handle[i], NODE_FLOCK_EXCLUSIVE, true, 7 + i);
    }
    for (int i = 0; i < 2; i++) {
        struct node_request open = {.op = NODE_OP_OPEN, .inode = inode[1 - i]};
        waiting = fixture_request(fixture, open, 0, 7 + i)->handle;
        tap_equal(fixture->notices_count, 0, "an ordinary wait causes no notice");
        fixture_flock(fixture, 1 + i, inode[1 - i], waiting, NODE_FLOCK_EXCLUSIVE, true, 7 + i);
    }
    tap_ok(!fixture_reply(fixture, 1) && !fixture_reply(fixture, 2),
           "both processes of the cycle wait");
    tap_equal(fixture->notices_count, 1, "the cycle causes one notice");
    tap_equal(fixture->notices[0], NODE_NOTICE_DEADLOCK, "the notice reports a deadlock");
    tap_ok(strcmp(fixture->notice_path, "a/f") == 0, "the notice names the awaited file");
    tap_equal(fixture->notice_pid, 8, "the notice names the waiting process");
    fixture_control(fixture, locks[1], "waiters", 9, 0, text, sizeof text);
    tap_ok(strcmp(text, "- exclusive 1 7 0 0 f test deadlock\n") == 0,
           "`waiters` marks the earlier waiter as deadlocked");
    fixture_control(fixture, locks[0], "waiters", 9, 0, text, sizeof text);
    tap_ok(strcmp(text, "- exclusive 1 8 0 0 f test deadlock\n") == 0,
           "`waiters` marks the waiter that closed the cycle");
    fixture->notices_count = 0;
    fixture_restart(fixture, &fixture_limits);
    bool again = false;
    for (size_t i = 0; i < fixture->notices_count; i++)
        again = again || fixture->notices[i] == NODE_NOTICE_DEADLOCK;
    tap_ok(!again, "replaying the log does not repeat the notice");
    fixture_close(fixture);
}

int main(void)
{
    test_deadlock();
    return tap_done();
}

/* The kernel aborts the whole mount when one request is too old, so a wait for a lock must end
 * earlier. */
#include <errno.h>
#include <string.h>

#include "fs/node/node.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/tap.h"

enum { TIMEOUT_S = 7200, MINUTE_MS = 60 * 1000, HOUR_MS = 60 * MINUTE_MS };

static int result(const struct fixture *fixture, uint32_t slot)
{
    const struct node_reply *reply = fixture_reply(fixture, slot);
    return !reply ? -EINPROGRESS : reply->type == NODE_REPLY_ERROR ? reply->error : 0;
}

static void pass(struct fixture *fixture, uint64_t ms)
{
    fixture->now_ms += ms;
    fixture_step(fixture, &(struct node_event){.type = NODE_EVENT_TIMER});
}

/* A file that process 1 has locked, and three others have open. */
struct world {
    struct fixture *fixture;
    uint64_t lock;
    uint64_t inode;
    uint64_t handles[5]; /* by process */
};

static struct world open_world(uint32_t timeout_s)
{
    struct world world = {.fixture = fixture_open(&fixture_limits)};
    fixture_mkdir(world.fixture, NODE_ROOT_INODE, "l", &world.lock);
    if (timeout_s)
        fixture_step(world.fixture, &(struct node_event){.type = NODE_EVENT_MOUNTED,
                                                         .mounted = {timeout_s, "the.setting"}});
    for (uint32_t pid = 1; pid <= 4; pid++)
        fixture_create(world.fixture, world.lock, "f", false, pid, &world.inode,
                       &world.handles[pid]);
    tap_equal(fixture_flock(world.fixture, 1, world.inode, world.handles[1], NODE_FLOCK_EXCLUSIVE,
                            true, 1),
              0, "process 1 gets the lock");
    return world;
}

static int wait_for(const struct world *world, uint32_t pid)
{
    return fixture_flock(world->fixture, pid, world->inode, world->handles[pid],
                         NODE_FLOCK_EXCLUSIVE, true, pid);
}

static void test_in_order(void)
{
    struct world world = open_world(TIMEOUT_S);
    struct fixture *fixture = world.fixture;
    tap_equal(wait_for(&world, 2), -EINPROGRESS, "process 2 waits");
    pass(fixture, HOUR_MS / 2);
    tap_equal(wait_for(&world, 3), -EINPROGRESS, "process 3 waits, half an hour later");
    pass(fixture, HOUR_MS / 2 - 1);
    tap_equal(result(fixture, 2), -EINPROGRESS, "process 2 still waits just before the hour");
    tap_ok(fixture->timer_at_ms && fixture->timer_at_ms <= fixture->now_ms + 1, "the timer is set");
    pass(fixture, 1);
    tap_equal(result(fixture, 2), -ENOLCK, "a wait ends with ENOLCK at half the kernel's timeout");
    tap_equal(fixture->notices[(fixture->notices_count - 1) % FIXTURE_NOTICES],
              NODE_NOTICE_WAITED_TOO_LONG, "a notice reports the wait that took too long");
    tap_ok(fixture->notice_pid == 2 && !strcmp(fixture->notice_path, "l/f"),
           "the notice names the process and the path");
    tap_equal(result(fixture, 3), -EINPROGRESS, "process 3 has half an hour left");
    tap_equal(wait_for(&world, 2), -EINPROGRESS, "process 2 may queue again");
    fixture_release(fixture, world.inode, world.handles[1]);
    tap_equal(result(fixture, 3), 0, "process 3 is granted before process 2");
    pass(fixture, HOUR_MS / 2);
    uint64_t token;
    tap_equal(fixture_token(fixture, world.inode, world.handles[3], &token), 0,
              "the limit on waits does not affect a holder");
    tap_equal(result(fixture, 2), -EINPROGRESS, "a new wait has a time of its own");
    pass(fixture, HOUR_MS / 2);
    tap_equal(result(fixture, 2), -ENOLCK, "the new wait ends with ENOLCK after its own hour");
    fixture_close(fixture);
}

/* The machine sleeps for longer than the TTL. What was held is lost, and who waits is asked for
 * again in the next session, while the kernel's request is as old as it was. */
static void test_asked_again(void)
{
    struct world world = open_world(2 * TIMEOUT_S);
    struct fixture *fixture = world.fixture;
    uint64_t token;
    tap_equal(wait_for(&world, 2), -EINPROGRESS, "process 2 waits");
    tap_equal(wait_for(&world, 3), -EINPROGRESS, "process 3 waits");
    pass(fixture, HOUR_MS + 10 * MINUTE_MS);
    tap_equal(fixture_token(fixture, world.inode, world.handles[1], &token), -ESTALE,
              "process 1 loses the lock while the machine sleeps");
    tap_equal(result(fixture, 2), 0, "process 2 gets the lock in the next session");
    tap_equal(wait_for(&world, 4), -EINPROGRESS, "process 4 waits");
    pass(fixture, 50 * MINUTE_MS - 1);
    tap_equal(result(fixture, 3), -EINPROGRESS, "process 3 still waits in the next session");
    pass(fixture, 1);
    tap_equal(result(fixture, 3), -ENOLCK,
              "the wait of process 3 ends two hours after its request");
    tap_equal(result(fixture, 4), -EINPROGRESS, "process 4 still waits");
    fixture_close(fixture);
}

static void test_unlimited(void)
{
    struct world world = open_world(0);
    tap_equal(wait_for(&world, 2), -EINPROGRESS, "a flock waits where the kernel has no timeout");
    for (int i = 0; i < 100; i++)
        pass(world.fixture, HOUR_MS / 2);
    tap_equal(result(world.fixture, 2), -EINPROGRESS, "the flock still waits after two days");
    fixture_close(world.fixture);
}

int main(void)
{
    test_in_order();
    test_asked_again();
    test_unlimited();
    return tap_done();
}

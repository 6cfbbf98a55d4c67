/* Tests when a node has the kernel forget the inodes of files that were closed (rule C35). */
#include <stdio.h>

#include "tests/lib/node_fixture.h"
#include "tests/lib/tap.h"

static struct fixture *fixture;
static uint64_t inode;

/* Opens a file `count` times, and closes it again. */
static void peak(uint32_t count)
{
    static uint64_t handles[4 * LIMIT_CLOSED_UNTRIMMED];

    for (uint32_t i = 0; i < count; i++)
        fixture_create(fixture, NODE_ROOT_INODE, "file", false, 1, &inode, &handles[i]);
    for (uint32_t i = 0; i < count; i++)
        fixture_release(fixture, inode, handles[i]);
}

/* Lets time pass, in which the node gets no event but its own timer. */
static void wait_ms(uint64_t ms)
{
    const uint64_t end_ms = fixture->now_ms + ms;

    while (fixture->timer_at_ms && fixture->timer_at_ms <= end_ms) {
        if (fixture->now_ms < fixture->timer_at_ms)
            fixture->now_ms = fixture->timer_at_ms;
        fixture->timer_at_ms = 0;
        fixture_step(fixture, &(struct node_event){.type = NODE_EVENT_TIMER});
    }
    fixture->now_ms = end_ms;
}

int main(void)
{
    struct node_limits limits = fixture_limits;

    limits.handles = 8 * LIMIT_CLOSED_UNTRIMMED;
    fixture = fixture_open(&limits);
    for (int i = 0; i < 10; i++)
        peak(LIMIT_CLOSED_UNTRIMMED - 1);
    wait_ms(2 * (uint64_t)LIMIT_RECLAIM_EVERY_MS);
    tap_equal(fixture->trims, 0, "small peaks leave the kernel's inodes alone");
    peak(4 * LIMIT_CLOSED_UNTRIMMED);
    tap_equal(fixture->trims, 1, "the fall from a large peak makes the kernel forget inodes");
    for (int second = 1; second < LIMIT_RECLAIM_EVERY_MS / 1000; second++) {
        wait_ms(1000);
        peak(4 * LIMIT_CLOSED_UNTRIMMED);
    }
    tap_equal(fixture->trims, 1, "a load that rises and falls every second does not repeat that");
    wait_ms(1000);
    tap_equal(fixture->trims, 2, "the rest is forgotten later, without another request");
    wait_ms(10 * (uint64_t)LIMIT_RECLAIM_EVERY_MS);
    tap_equal(fixture->trims, 2, "an idle node leaves the kernel alone");
    fixture_close(fixture);
    return tap_done();
}

/* Which removals are announced to inotify, and when: fs/view/announcements.c. */
#include <errno.h>
#include <stdio.h>

#include "fs/requests/requests_internal.h"
#include "tests/lib/node_bench.h"
#include "tests/lib/tap.h"

struct world {
    struct bench *bench;
    uint64_t lock;
    uint64_t directory; /* the announcer's */
};

static struct world open_world(void)
{
    struct world world = {.bench = bench_open(&bench_limits)};
    uint64_t lockfs;
    world.bench->has_announcer = true;
    bench_restart(world.bench, &bench_limits);
    bench_mkdir(world.bench, NODE_ROOT_INODE, "job", &world.lock);
    bench_lookup(world.bench, NODE_ROOT_INODE, ".lockfs", &lockfs);
    bench_lookup(world.bench, lockfs, ANNOUNCER_DIRECTORY, &world.directory);
    return world;
}

/* Returns how many announcements were sent in that time. */
static uint32_t pass(struct bench *bench, uint32_t ms)
{
    const uint32_t before = bench->announcements;
    const uint64_t end_ms = bench->now_ms + ms;
    while (bench->timer_at_ms && bench->timer_at_ms <= end_ms) {
        if (bench->now_ms < bench->timer_at_ms)
            bench->now_ms = bench->timer_at_ms;
        bench->timer_at_ms = 0;
        bench_step(bench, &(struct node_event){.type = NODE_EVENT_TIMER});
    }
    bench->now_ms = end_ms;
    return bench->announcements - before;
}

/* Takes and releases a claim by creating. Returns its inode, which the kernel still has. */
static uint64_t claim_ends(const struct world *world, const char *name, bool is_looked_up)
{
    uint64_t inode = 0, handle = 0;
    if (bench_create(world->bench, world->lock, name, true, 1, &inode, &handle))
        tap_ok(false, "%s is claimed", name);
    if (is_looked_up)
        bench_lookup(world->bench, world->lock, name, &inode);
    bench_release(world->bench, inode, handle);
    return inode;
}

/* Does what the announcer and the kernel do with the last announcement. */
static int unlink_announced(const struct world *world)
{
    const struct announcement sent = world->bench->announcement;
    uint64_t inode;
    const int error = bench_lookup(world->bench, world->directory, sent.name, &inode);
    return error ? error
                 : bench_named(world->bench, NODE_OP_UNLINK, world->directory, sent.name, 9);
}

static void test_claims(void)
{
    const struct world world = open_world();
    struct bench *bench = world.bench;
    claim_ends(&world, "created", false);
    tap_equal(pass(bench, 1000), 0, "a claim that was never looked up is not announced");
    bench_forget(bench, claim_ends(&world, "forgotten", true));
    tap_equal(pass(bench, 1000), 0, "a claim that the kernel forgets in time is not announced");

    const uint64_t inode = claim_ends(&world, "watched", true);
    tap_equal(pass(bench, LIMIT_ANNOUNCE_DELAY_MS - 1), 0, "an announcement waits");
    tap_equal(pass(bench, 5), 1, "the announcement is sent after its delay");
    tap_equal(pass(bench, LIMIT_ANNOUNCE_AGAIN_MS + LIMIT_ANNOUNCE_DELAY_MS), 1,
              "the announcement is repeated if the announcer does nothing");
    tap_equal(unlink_announced(&world), 0, "the announcer can unlink the file");
    tap_equal(bench->pruned, inode, "the old name of the file is pruned");
    tap_equal(unlink_announced(&world), -ENOENT, "the announcer cannot unlink the file twice");
    tap_equal(pass(bench, 2000), 0, "the file is not announced again");
    bench_close(bench);
}

/* A name that only flock holds has the same inode each time. */
static void test_name_that_returns(void)
{
    const struct world world = open_world();
    struct bench *bench = world.bench;
    uint64_t inode, handle;
    bench_create(bench, world.lock, "f", false, 1, &inode, &handle);
    bench_flock(bench, 1, inode, handle, NODE_FLOCK_EXCLUSIVE, false, 1);
    bench_lookup(bench, world.lock, "f", &inode);
    bench_flock(bench, 1, inode, handle, NODE_FLOCK_UNLOCK, false, 1);
    bench_flock(bench, 1, inode, handle, NODE_FLOCK_EXCLUSIVE, false, 1);
    tap_equal(pass(bench, 100), 0, "a name that is held again is not announced");
    bench_flock(bench, 1, inode, handle, NODE_FLOCK_UNLOCK, false, 1);
    tap_equal(pass(bench, 100), 1, "the next end of that name is announced");
    bench_flock(bench, 1, inode, handle, NODE_FLOCK_EXCLUSIVE, false, 1);
    tap_equal(unlink_announced(&world), -ENOENT, "the announcer does not find a name that is back");
    bench_close(bench);
}

static void test_cached_name(void)
{
    const struct world world = open_world();
    struct bench *bench = world.bench;
    uint64_t inode = 0, handle = 0;
    for (unsigned opens = 0; opens < NODE_OPENED_OFTEN; opens++) {
        bench_create(bench, world.lock, "busy", false, 1, &inode, &handle);
        bench_flock(bench, 1, inode, handle, NODE_FLOCK_EXCLUSIVE, false, 1);
        bench_release(bench, inode, handle);
    }
    tap_equal(pass(bench, NODE_NAME_CACHED_MS - 1), 0, "a cached name is left alone");
    tap_equal(pass(bench, 100), 1, "a cached name is announced when it has expired");
    bench_close(bench);
}

static void test_limits(void)
{
    const struct world world = open_world();
    struct bench *bench = world.bench;
    char name[32];
    for (unsigned number = 0; number < LIMIT_ANNOUNCEMENTS + 5; number++) {
        snprintf(name, sizeof name, "n%u", number);
        claim_ends(&world, name, true);
    }
    tap_equal(pass(bench, 100), LIMIT_ANNOUNCEMENTS, "announcements under way are limited");
    unlink_announced(&world);
    tap_equal(bench->announcements, LIMIT_ANNOUNCEMENTS + 1,
              "each announcement that ends lets another begin");
    bench_close(bench);
}

static void test_full_table(void)
{
    struct bench *bench = bench_open(&bench_limits);
    uint64_t inode = 0, handle = 0;
    int error = 0;
    bench->has_announcer = bench->creates_default_directory = true;
    bench_restart(bench, &bench_limits);
    for (unsigned number = 0; number < bench_limits.inodes + 10 && !error; number++) {
        error = bench_create(bench, NODE_ROOT_INODE, "file", true, 1, &inode, &handle);
        bench_release(bench, inode, handle);
        error = error ? error : bench_named(bench, NODE_OP_UNLINK, NODE_ROOT_INODE, "file", 1);
    }
    tap_equal(error, 0, "files can be made when there is no room for their records");
    tap_equal(bench->trims, 1, "a full table makes the kernel forget inodes");
    bench_close(bench);
}

int main(void)
{
    test_claims();
    test_name_that_returns();
    test_cached_name();
    test_limits();
    test_full_table();
    return tap_done();
}

/*
 * Tests which removals of files a node reports to inotify watchers, and when
 * (fs/node/local_state/inotify.c).
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "fs/node/requests/requests_internal.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/tap.h"

struct world {
    struct fixture *fixture;
    uint64_t lock;
    uint64_t directory; /* the announcer's */
};

static struct world open_world(void)
{
    struct world world = {.fixture = fixture_open(&fixture_limits)};
    uint64_t lockfs;
    world.fixture->has_announcer = true;
    fixture_restart(world.fixture, &fixture_limits);
    fixture_mkdir(world.fixture, NODE_ROOT_INODE, "job", &world.lock);
    fixture_lookup(world.fixture, NODE_ROOT_INODE, ".lockfs", &lockfs);
    fixture_lookup(world.fixture, lockfs, ANNOUNCER_DIRECTORY, &world.directory);
    return world;
}

/* Returns how many announcements were sent in that time. */
static uint32_t pass(struct fixture *fixture, uint32_t ms)
{
    const uint32_t before = fixture->announcements;
    const uint64_t end_ms = fixture->now_ms + ms;
    while (fixture->timer_at_ms && fixture->timer_at_ms <= end_ms) {
        if (fixture->now_ms < fixture->timer_at_ms)
            fixture->now_ms = fixture->timer_at_ms;
        fixture->timer_at_ms = 0;
        fixture_step(fixture, &(struct node_event){.type = NODE_EVENT_TIMER});
    }
    fixture->now_ms = end_ms;
    return fixture->announcements - before;
}

/* Takes and releases a claim by creating. Returns its inode, which the kernel still has. */
static uint64_t claim_ends(const struct world *world, const char *name, bool is_looked_up)
{
    uint64_t inode = 0, handle = 0;
    if (fixture_create(world->fixture, world->lock, name, true, 1, &inode, &handle))
        tap_ok(false, "%s is claimed", name);
    if (is_looked_up)
        fixture_lookup(world->fixture, world->lock, name, &inode);
    fixture_release(world->fixture, inode, handle);
    return inode;
}

/* Does what the announcer and the kernel do with the last announcement. */
static int unlink_announced(const struct world *world)
{
    const struct announcement sent = world->fixture->announcement;
    uint64_t inode;
    const int error = fixture_lookup(world->fixture, world->directory, sent.name, &inode);
    return error ? error
                 : fixture_named(world->fixture, NODE_OP_UNLINK, world->directory, sent.name, 9);
}

static void test_claims(void)
{
    const struct world world = open_world();
    struct fixture *fixture = world.fixture;
    claim_ends(&world, "created", false);
    tap_equal(pass(fixture, 1000), 0, "a claim that was never looked up is not announced");
    fixture_forget(fixture, claim_ends(&world, "forgotten", true));
    tap_equal(pass(fixture, 1000), 0, "a claim that the kernel forgets in time is not announced");

    const uint64_t inode = claim_ends(&world, "watched", true);
    tap_equal(pass(fixture, LIMIT_ANNOUNCE_DELAY_MS - 1), 0, "an announcement waits");
    tap_equal(pass(fixture, 5), 1, "the announcement is sent after its delay");
    tap_equal(pass(fixture, LIMIT_ANNOUNCE_AGAIN_MS + LIMIT_ANNOUNCE_DELAY_MS), 1,
              "the announcement is repeated if the announcer does nothing");
    tap_equal(unlink_announced(&world), 0, "the announcer can unlink the file");
    tap_equal(fixture->pruned, inode, "the old name of the file is pruned");
    tap_equal(unlink_announced(&world), -ENOENT, "the announcer cannot unlink the file twice");
    tap_equal(pass(fixture, 2000), 0, "the file is not announced again");
    fixture_close(fixture);
}

/* A name that only flock holds has the same inode each time. */
static void test_name_that_returns(void)
{
    const struct world world = open_world();
    struct fixture *fixture = world.fixture;
    uint64_t inode, handle;
    fixture_create(fixture, world.lock, "f", false, 1, &inode, &handle);
    fixture_flock(fixture, 1, inode, handle, NODE_FLOCK_EXCLUSIVE, false, 1);
    fixture_lookup(fixture, world.lock, "f", &inode);
    fixture_flock(fixture, 1, inode, handle, NODE_FLOCK_UNLOCK, false, 1);
    fixture_flock(fixture, 1, inode, handle, NODE_FLOCK_EXCLUSIVE, false, 1);
    tap_equal(pass(fixture, 100), 0, "a name that is held again is not announced");
    fixture_flock(fixture, 1, inode, handle, NODE_FLOCK_UNLOCK, false, 1);
    tap_equal(pass(fixture, 100), 1, "the next end of that name is announced");
    fixture_flock(fixture, 1, inode, handle, NODE_FLOCK_EXCLUSIVE, false, 1);
    tap_equal(unlink_announced(&world), -ENOENT, "the announcer does not find a name that is back");
    fixture_close(fixture);
}

static void test_cached_name(void)
{
    const struct world world = open_world();
    struct fixture *fixture = world.fixture;
    uint64_t inode = 0, handle = 0;
    for (unsigned opens = 0; opens < NODE_OPENED_OFTEN; opens++) {
        fixture_create(fixture, world.lock, "busy", false, 1, &inode, &handle);
        fixture_flock(fixture, 1, inode, handle, NODE_FLOCK_EXCLUSIVE, false, 1);
        fixture_release(fixture, inode, handle);
    }
    tap_equal(pass(fixture, NODE_NAME_CACHED_MS - 1), 0, "a cached name is left alone");
    tap_equal(pass(fixture, 100), 1, "a cached name is announced when it has expired");
    fixture_close(fixture);
}

static void test_limits(void)
{
    const struct world world = open_world();
    struct fixture *fixture = world.fixture;
    char name[32];
    for (unsigned number = 0; number < LIMIT_ANNOUNCEMENTS + 5; number++) {
        snprintf(name, sizeof name, "n%u", number);
        claim_ends(&world, name, true);
    }
    tap_equal(pass(fixture, 100), LIMIT_ANNOUNCEMENTS, "announcements in flight are limited");
    unlink_announced(&world);
    tap_equal(fixture->announcements, LIMIT_ANNOUNCEMENTS + 1,
              "each announcement that ends lets another begin");
    fixture_close(fixture);
}

static void test_full_table(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t inode = 0, handle = 0;
    int error = 0;
    fixture->has_announcer = fixture->creates_default_directory = true;
    fixture_restart(fixture, &fixture_limits);
    for (unsigned number = 0; number < fixture_limits.inodes + 10 && !error; number++) {
        error = fixture_create(fixture, NODE_ROOT_INODE, "file", true, 1, &inode, &handle);
        fixture_release(fixture, inode, handle);
        error = error ? error : fixture_named(fixture, NODE_OP_UNLINK, NODE_ROOT_INODE, "file", 1);
    }
    tap_equal(error, 0, "files can be made when there is no room for their records");
    tap_equal(fixture->trims, 1, "a full table makes the kernel forget inodes");
    fixture_close(fixture);
}

static int ask_in_root(struct fixture *fixture, uint32_t pid, enum node_op op, const char *name)
{
    struct node_request request = {
        .op = op, .thread = pid, .inode = NODE_ROOT_INODE, .name = {name, strlen(name)}};
    if (op == NODE_OP_CREATE)
        request.open.exclusive = true;
    const struct node_reply *reply = fixture_request(fixture, request, 0, pid);
    return !reply ? -EINPROGRESS : reply->type == NODE_REPLY_ERROR ? reply->error : 0;
}

static void test_restarted_unlink(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    fixture->has_announcer = fixture->creates_default_directory = true;
    fixture_restart(fixture, &fixture_limits);
    ask_in_root(fixture, 1, NODE_OP_CREATE, "a.lock");
    ask_in_root(fixture, 2, NODE_OP_CREATE, "b.lock");
    tap_ok(ask_in_root(fixture, 1, NODE_OP_UNLINK, "a.lock") == -ESTALE &&
               ask_in_root(fixture, 1, NODE_OP_GETATTR, "") == 0,
           "an unlink in a busy directory is restarted and committed");
    tap_equal(pass(fixture, LIMIT_RESTART_MS - 1), 0,
              "the removal is not announced while its caller queues for the directory");
    tap_equal(pass(fixture, 2 * LIMIT_ANNOUNCE_DELAY_MS), 1,
              "the removal is announced if its caller does not come back");
    fixture_close(fixture);
}

int main(void)
{
    test_claims();
    test_name_that_returns();
    test_cached_name();
    test_limits();
    test_full_table();
    test_restarted_unlink();
    return tap_done();
}

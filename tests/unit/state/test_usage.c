/*
 * Tests cluster-wide quotas (rule C17). A greedy user gets half of each resource, through any
 * number of nodes, and other users can still get some.
 */
#include <errno.h>
#include <string.h>

#include "fs/state/queries.h"
#include "fs/state/quotas.h"
#include "tests/lib/table_fixture.h"
#include "tests/lib/tap.h"

enum { GREEDY = 1000, OTHER = 1001 };

static struct table_fixture *fixture;
static uint64_t handles;

/* Handles alternate between two nodes. */
static struct command_result say(uint32_t account, struct command command)
{
    command.account = account;
    return table_fixture_submit(fixture, 1 + command.handle % 2, command);
}

static struct command new_claim(int name_len)
{
    static char name[LIMIT_NAME_BYTES + 1];
    snprintf(name, sizeof name, "%0*d", name_len, (int)++handles);
    return table_fixture_acquire(LOCK_TABLE_ROOT, name, handles, CLAIM_FLOCK, CLAIM_EXCLUSIVE,
                                 false);
}

static struct command_result take(uint32_t account, enum table_pool pool)
{
    struct command command = new_claim(pool == POOL_NAMES ? 240 : 3);
    if (pool == POOL_LOCKS) {
        command.type = COMMAND_MKDIR;
    } else if (pool == POOL_WAITERS) {
        command.name = (struct span){"one", 3};
        command.claim.wait = true;
    } else if (pool == POOL_CONTENTS) {
        say(account, command);
        command = (struct command){.type = COMMAND_TRUNCATE, .handle = handles, .set.size = 3072};
    }
    return say(account, command);
}

static void begin(void)
{
    fixture = table_fixture_open();
    table_fixture_start(fixture, 1, 1);
    table_fixture_start(fixture, 2, 2);
    handles = 0;
}

static void give_all_back(void)
{
    struct lock_view lock;
    uint32_t cursor = 0;
    uint32_t account;
    for (uint64_t handle = 1; handle <= handles; handle++)
        say(0, (struct command){.type = COMMAND_RELEASE, .handle = handle});
    while (lock_table_next_lock(fixture->table, LOCK_TABLE_ROOT, 0, &lock))
        say(0, (struct command){.type = COMMAND_RMDIR,
                                .lock = LOCK_TABLE_ROOT,
                                .name = {lock.name, lock.name_len}});
    tap_ok(!lock_table_walk_accounts(fixture->table, &cursor, &account),
           "in the end nobody has anything");
    table_fixture_close(fixture);
}

static void test_pool(enum table_pool pool, uint32_t share, int error)
{
    struct command_result result;
    tap_note("%s", lock_table_pool_names(pool)->words);
    begin();
    while (!(result = take(GREEDY, pool)).error)
        ;
    tap_equal(lock_table_used_by(fixture->table, GREEDY, pool), share, "a greedy user gets half");
    tap_ok(result.error == error && result.over_quota == 1 + pool,
           "a request beyond the quota gets %s", strerror(-error));
    tap_ok(table_fixture_restore(fixture), "a snapshot makes an equal table");
    tap_equal(take(GREEDY, pool).error, error, "the restored table refuses the greedy user too");
    tap_equal(take(OTHER, pool).error, 0, "another user gets a quota");
    tap_equal(take(0, pool).error, 0, "root gets a quota");
    give_all_back();
}

/* One claim by fcntl would otherwise be enough to use up the room for all ranges. */
static void test_holes(void)
{
    begin();
    struct command command =
        table_fixture_fcntl(LOCK_TABLE_ROOT, "f", ++handles, 1, CLAIM_EXCLUSIVE, false);
    command.claim.range_end = UINT64_MAX;
    say(GREEDY, command);
    command.type = COMMAND_UNLOCK;
    do
        command.claim.range_end = command.claim.range_start += 2;
    while (!say(GREEDY, command).error);
    tap_equal(lock_table_used_by(fixture->table, GREEDY, POOL_CLAIMS), 30, "holes count as claims");
    tap_equal(take(OTHER, POOL_CLAIMS).error, 0, "another user gets a claim beside the holes");
    command.claim.range_end = UINT64_MAX;
    tap_equal(say(GREEDY, command).error, 0, "an unlock that leaves no hole is not refused");
    give_all_back();
}

static void test_conversion(void)
{
    begin();
    struct command command =
        table_fixture_fcntl(LOCK_TABLE_ROOT, "f", ++handles, 1, CLAIM_EXCLUSIVE, false);
    say(GREEDY, command);
    while (!take(GREEDY, POOL_CLAIMS).error)
        ;
    command.claim.mode = CLAIM_SHARED;
    tap_equal(say(GREEDY, command).error, 0, "a user at the quota can convert a claim");
    take(OTHER, POOL_WAITERS);
    tap_equal(take(GREEDY, POOL_WAITERS).error, -ENOLCK,
              "a user at the quota gets no further claim by waiting");
    give_all_back();
}

/* A name that is delayed keeps the room of its claim, for up to a day. */
static void test_delays(void)
{
    struct command_result result;
    struct delay_view delay;
    begin();
    say(0, (struct command){.type = COMMAND_SET_LOCK,
                            .lock = LOCK_TABLE_ROOT,
                            .set.attributes = ATTRIBUTE_DELAY,
                            .set.delay_ms = LIMIT_DELAY_MS});
    while (!(result = take(GREEDY, POOL_CLAIMS)).error)
        say(0, (struct command){.type = COMMAND_LOSE, .handle = handles, .token = result.token});
    tap_ok(table_fixture_restore(fixture), "a snapshot with delays makes an equal table");
    tap_equal(lock_table_used_by(fixture->table, GREEDY, POOL_CLAIMS), 30,
              "delays count as claims");
    tap_equal(take(OTHER, POOL_CLAIMS).error, 0, "another user gets a claim beside the delays");
    while (lock_table_next_delay_in(fixture->table, 0, 0, &delay))
        table_fixture_submit(fixture, 0,
                             (struct command){.type = COMMAND_END_DELAY, .delay.id = delay.id});
    give_all_back();
}

int main(void)
{
    test_pool(POOL_LOCKS, 8, -EDQUOT);
    test_pool(POOL_CLAIMS, 30, -ENOLCK);
    test_pool(POOL_WAITERS, 15, -ENOLCK);
    test_pool(POOL_NAMES, 1920, -ENOLCK);
    test_pool(POOL_CONTENTS, 30720, -EDQUOT);
    test_holes();
    test_conversion();
    test_delays();
    return tap_done();
}

/*
 * Tests the slot numbers that distinguish the concurrent holders of a pool (rule C31). After each
 * command, the harness saves the table to a snapshot and restores it.
 */
#include "fs/wire/format.h"
#include "tests/lib/root_rig.h"
#include "tests/lib/span_of.h"
#include "tests/lib/tap.h"

static uint64_t pool;

static int64_t set_limit(uint32_t limit)
{
    return root_submit((struct command){
        .type = COMMAND_SET_LOCK,
        .lock = pool,
        .set = {.attributes = ATTRIBUTE_LIMIT, .limit = limit, .caller_uid = root.user}});
}

static void begin_test(const struct lock_table_limits *limits, uint32_t limit)
{
    root_begin(limits);
    pool = (uint64_t)root_mkdir("pool");
    set_limit(limit);
}

/* Returns -1 if the token is that of no claim. */
static int64_t number_of(int64_t token)
{
    struct claim_view view;
    if (!lock_table_find_token(root.fixture->table, (uint64_t)token, &view))
        return -1;
    return view.slot_number;
}

static int64_t claim(uint64_t handle, enum claim_kind kind, enum claim_mode mode)
{
    const char *name = kind == CLAIM_CREATE ? "created" : "name";
    return root_submit(table_fixture_acquire(pool, name, handle, kind, mode, false));
}

static int64_t take(uint64_t handle)
{
    return claim(handle, CLAIM_FLOCK, CLAIM_EXCLUSIVE);
}

static void test_order(void)
{
    begin_test(&table_fixture_limits, 1);
    tap_equal(number_of(take(1)), 1, "the holder of a lock with one slot has the number 1");
    set_limit(3);
    tap_equal(number_of(take(2)), 2, "a raised limit does not give that number again");
    const int64_t third = take(3);
    root_close(2);
    root_close(1);
    tap_ok(!set_limit(2) && number_of(third) == 3, "a lowered limit changes no number");
    tap_equal(number_of(take(4)), 1, "a grant takes the lowest free number");
    root_submit((struct command){.type = COMMAND_FORCE, .lock = pool, .token = (uint64_t)third});
    root_close(4);
    set_limit(3);
    take(5);
    take(6);
    tap_ok(number_of(third) == 3 && take(7) < 0, "a revoked claim keeps its number until it ends");
}

static void test_other_claims(void)
{
    begin_test(&table_fixture_limits, 4);
    tap_equal(number_of(claim(1, CLAIM_CREATE, CLAIM_EXCLUSIVE)), 0, "O_EXCL gives no number");
    const int64_t shared = take(2);
    claim(2, CLAIM_FLOCK, CLAIM_SHARED);
    tap_equal(number_of(shared), 0, "a claim that becomes shared loses its number");
    const int64_t kept = take(3);
    root_submit((struct command){.type = COMMAND_KEEP,
                                 .lock = pool,
                                 .name = span_of("name"),
                                 .handle = 3,
                                 .token = (uint64_t)kept,
                                 .manual.holder = span_of("me")});
    tap_equal(number_of(kept), 1, "a claim that becomes manual keeps its number");
    tap_equal(number_of(take(4)), 2, "other claims use up slots, but no numbers");
    tap_ok(root_restore_backup() && number_of(kept) == 1,
           "a backup has the number of a manual claim");
}

static void test_limit(void)
{
    struct lock_table_limits limits = table_fixture_limits;
    int64_t last = 0;
    limits.claims = 4 * LIMIT_SLOT_NUMBERS;
    begin_test(&limits, LIMIT_SLOT_NUMBERS + 1);
    root.skips_snapshots = true;
    for (uint64_t handle = 1; handle <= LIMIT_SLOT_NUMBERS; handle++)
        last = take(handle);
    tap_equal(number_of(last), LIMIT_SLOT_NUMBERS, "the highest number is given");
    tap_equal(number_of(take(LIMIT_SLOT_NUMBERS + 1)), 0, "the next holder is granted without one");
}

int main(void)
{
    test_order();
    test_other_claims();
    test_limit();
    tap_equal(root_wrong_snapshots, 0, "each snapshot gives the same table, and has its size");
    root_end();
    return tap_done();
}

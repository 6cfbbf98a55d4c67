/*
 * Tests that each learner has a quota of every resource in the lock table, whichever users it
 * claims to act for (rule C24).
 */
#include <string.h>

#include <errno.h>

#include "fs/base/own_join_token.h"
#include "fs/state/quotas.h"
#include "tests/lib/root_rig.h"
#include "tests/lib/span_of.h"
#include "tests/lib/tap.h"

/* GREEDY and SIBLING have joined by one join token, and UNRELATED by another. */
enum { VOTER = 1, UNRELATED, SIBLING, GREEDY };
enum { FLEET = 77, USER = 1000, ROOM = 96, UNIT = 100, PLENTY = 4096 };

static uint64_t handles;
static uint64_t names; /* a lock whose limit is unlimited */

static void be(uint64_t node, uint32_t user)
{
    root.node = node;
    root.user = user;
}

static void join_fleet(uint64_t id)
{
    root_submit((struct command){
        .type = COMMAND_JOIN, .member.join_token = FLEET, .member.identity = 10 + id});
}

/* Begins a cluster in which `pool` runs out first. */
static void begin(enum table_pool pool)
{
    struct lock_table_limits limits = table_fixture_limits;
    limits.locks = limits.waiters = limits.labels = ROOM;
    limits.jobs = pool == POOL_RUNS ? ROOM / LIMIT_RUNS_IN_PROGRESS_PER_JOB : ROOM;
    limits.claims = pool == POOL_CLAIMS ? ROOM : 4 * LIMIT_MANUAL_CLAIMS;
    limits.files = pool == POOL_FILES ? ROOM : PLENTY;
    limits.names_bytes = (uint64_t)UNIT * (pool == POOL_NAMES ? ROOM : 4 * PLENTY);
    limits.contents_bytes = limits.file_bytes = UNIT * ROOM;
    root_begin(&limits);
    root.skips_snapshots = true;
    root.holder.processes[0].pid = 7;
    be(VOTER, 0);
    root_submit((struct command){.type = COMMAND_MEMBER, .member = {.id = VOTER, .identity = 1}});
    root_add_learner(UNRELATED, "");
    root_submit((struct command){.type = COMMAND_INVITE,
                                 .invite = {.number = FLEET,
                                            .uses = JOIN_TOKEN_ANY_USES,
                                            .valid_ms = JOIN_TOKEN_FOR_EVER,
                                            .ephemeral = true}});
    join_fleet(SIBLING);
    join_fleet(GREEDY);
    table_fixture_start(root.fixture, GREEDY, GREEDY);
    names = (uint64_t)root_mkdir("names");
    root_submit((struct command){
        .type = COMMAND_SET_LOCK, .lock = names, .set.attributes = ATTRIBUTE_LIMIT});
    root_submit(table_fixture_acquire(names, "held", ++handles, CLAIM_FLOCK, CLAIM_SHARED, false));
}

static const char *new_name_with(const char *suffix)
{
    static char name[UNIT + 1];
    snprintf(name, sizeof name, "%0*d%s", UNIT - (int)strlen(suffix), (int)++handles, suffix);
    return name;
}

static const char *new_name(void)
{
    return new_name_with("");
}

static void take_with_claim(enum table_pool pool, const char *name)
{
    struct command claim =
        table_fixture_acquire(names, name, handles, CLAIM_FLOCK,
                              pool == POOL_RUNS ? CLAIM_SHARED : CLAIM_EXCLUSIVE, true);
    claim.claim.label.reason = span_of(pool == POOL_LABELS ? "why" : "");
    const uint64_t token = (uint64_t)root_submit(claim);
    if (pool == POOL_CONTENTS)
        root_submit(
            (struct command){.type = COMMAND_TRUNCATE, .handle = handles, .set.size = UNIT});
    if (pool == POOL_JOBS || pool == POOL_RUNS)
        root_submit((struct command){
            .type = COMMAND_BEGIN_RUN,
            .token = token,
            .begin = {.due_s = root.now_ms / 1000, .flags = RUN_MAY_WRITE | RUN_ANY_OWNER}});
    if (pool == POOL_MANUAL_CLAIMS)
        root_submit((struct command){.type = COMMAND_KEEP,
                                     .lock = names,
                                     .name = claim.name,
                                     .handle = handles,
                                     .token = token,
                                     .manual.holder = span_of("me")});
}

/* Returns whether the user on that node has got more of the pool. */
static bool take(uint64_t node, uint32_t user, enum table_pool pool)
{
    const uint64_t before = lock_table_used(root.fixture->table, pool);
    const char *name = new_name();
    be(node, user);
    if (pool == POOL_LOCKS)
        root_mkdir(name);
    else if (pool == POOL_HOLDERS)
        root_create(new_name_with(".lock"));
    else if (pool == POOL_FILES || pool == POOL_FILE_BYTES)
        root_truncate(root_create(name), pool == POOL_FILES ? 0 : UNIT);
    else
        take_with_claim(pool, pool == POOL_WAITERS || pool == POOL_RUNS ? "held" : name);
    return lock_table_used(root.fixture->table, pool) > before;
}

static void fill(uint64_t node, uint32_t user, enum table_pool pool)
{
    while (take(node, user, pool))
        continue;
}

static bool others_get_some(enum table_pool pool)
{
    return take(SIBLING, 0, pool) && take(UNRELATED, USER, pool) && take(VOTER, USER, pool);
}

static void test_pool(enum table_pool pool)
{
    tap_note("%s", lock_table_pool_names(pool)->words);
    begin(pool);
    fill(GREEDY, USER, pool);
    tap_ok(take(GREEDY, USER + 1, pool), "a user leaves some of a learner's quota to other users");
    for (uint32_t user = 0; user < 20; user++)
        fill(GREEDY, user, pool);
    const uint64_t percent = 100 * lock_table_used(root.fixture->table, pool) /
                             lock_table_capacity(root.fixture->table, pool);
    tap_ok(percent > 25 && percent < 34, "a learner gets a third of seven eighths");
    tap_ok(table_fixture_restore(root.fixture) && !take(GREEDY, 0, pool),
           "a snapshot keeps what the learner has");
    tap_ok(others_get_some(pool) && take(SIBLING, USER, pool),
           "other learners get some, and so does a user whom the learner has named");
}

static void test_files_of_others(enum table_pool pool)
{
    int64_t files[16];
    begin(pool);
    for (size_t i = 0; i < 16; i++)
        files[i] = root_create(new_name());
    be(GREEDY, 0);
    for (size_t i = 0; i < 16; i++)
        for (uint64_t size = UNIT; size <= (uint64_t)8 * UNIT; size += UNIT)
            (void)(pool == POOL_FILES ? root_link(files[i], new_name())
                                      : root_truncate(files[i], size));
    tap_ok(!take(GREEDY, 0, pool) && others_get_some(pool),
           "what a learner adds to the files of others counts for the learner");
    be(VOTER, 0);
    struct dentry_view dentry = {.id = 0};
    while (lock_table_next_dentry(root.fixture->table, LOCK_TABLE_ROOT, dentry.id, &dentry))
        root_submit((struct command){.type = COMMAND_FILE_UNLINK,
                                     .inode = LOCK_TABLE_ROOT,
                                     .name = {dentry.name, dentry.name_len}});
    tap_ok(take(GREEDY, 0, pool), "the learner has room again when the files are removed");
}

static void test_chown(void)
{
    int error = 0;
    begin(POOL_FILE_BYTES);
    for (int i = 0; i < ROOM / 2; i++) {
        const int64_t file = root_create(new_name());
        root_truncate(file, UNIT);
        const struct command chown = {.type = COMMAND_FILE_SETATTR,
                                      .inode = (uint64_t)file,
                                      .file.set = {.attributes = ATTRIBUTE_UID, .uid = USER}};
        error = table_fixture_submit(root.fixture, GREEDY, chown).error;
    }
    tap_ok(error == -EDQUOT && others_get_some(POOL_FILE_BYTES),
           "a learner cannot use up a user's quota by chown");
}

/* Lets the new member `id` create as many files as it may. */
static void fill_with_files(uint64_t id)
{
    struct command command = {.type = COMMAND_INCARNATION, .node = id, .incarnation = id};
    for (uint64_t seq = 1; !table_fixture_apply(root.fixture, &command).error; seq++) {
        command = root_naming(COMMAND_FILE_CREATE, new_name());
        command.node = command.incarnation = id;
        command.seq = seq;
    }
}

static void test_new_ids(void)
{
    begin(POOL_FILES);
    for (uint64_t id = GREEDY + 1; id < 30; id++) {
        join_fleet(id);
        fill_with_files(id);
        root_submit((struct command){.type = COMMAND_LEFT, .member.id = id});
        table_fixture_restore(root.fixture);
    }
    tap_equal(lock_table_used(root.fixture->table, POOL_FILES), 2 + (ROOM * 7 / 8 - 2) / 2,
              "a learner that joins again and again gets the quota of its join token");
    tap_ok(take(UNRELATED, USER, POOL_FILES), "a learner of another join token gets some");
}

static void test_self_replacement(void)
{
    begin(POOL_FILES);
    for (uint64_t id = GREEDY; id < 30; id++) {
        const uint64_t own = own_join_token_number(id);
        root_submit((struct command){
            .type = COMMAND_INVITE,
            .invite = {.number = own, .replaces = id, .uses = 1, .valid_ms = JOIN_TOKEN_FOR_EVER}});
        root_submit((struct command){
            .type = COMMAND_JOIN, .member.join_token = own, .member.identity = 100 + id});
        root_submit((struct command){.type = COMMAND_LEFT, .member.id = id});
        table_fixture_restore(root.fixture);
        fill_with_files(id + 1);
    }
    tap_equal(lock_table_used(root.fixture->table, POOL_FILES), 2 + (ROOM * 7 / 8 - 2) / 2,
              "a learner that keeps replacing itself gets the quota of its first join token");
}

int main(void)
{
    for (enum table_pool pool = 0; pool < TABLE_POOLS; pool++)
        test_pool(pool);
    test_files_of_others(POOL_FILES);
    test_files_of_others(POOL_FILE_BYTES);
    test_chown();
    test_new_ids();
    test_self_replacement();
    root_end();
    return tap_done();
}

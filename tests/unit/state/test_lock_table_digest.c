/*
 * Tests the digest of the lock table. Equal states must have equal digests however they were
 * reached, and every part of the state must affect the digest.
 */
#include <stdlib.h>
#include <string.h>

#include "fs/state/files/lockfile_holders.h"
#include "fs/state/saving/snapshot.h"
#include "tests/lib/root_rig.h"
#include "tests/lib/span_of.h"
#include "tests/lib/tap.h"

static const struct lock_table_limits limits = {
    .locks = 10,
    .claims = 20,
    .waiters = 20,
    .sessions = 10,
    .results = 500,
    .names_bytes = 1000,
    .contents_bytes = 20000,
    .files = 4,
};

struct world {
    void *memory;
    struct lock_table *table;
    uint64_t seqs[5]; /* by node */
    uint64_t locks[2];
};

static void ignore_effect(void *context, const struct effect *effect)
{
    (void)context;
    (void)effect;
}

/* Applies a command, its seq and incarnation filled in; it must succeed. */
static struct command_result apply(struct world *world, struct command command)
{
    /* Only the last result of each is kept, so that no other one tells two worlds apart. */
    if (command.type != COMMAND_INCARNATION && !command_is_leaders(command.type)) {
        command.seq = ++world->seqs[command.node];
        command.incarnation = command.node * 100;
        command.acked = command.seq - 1 - command.acked;
    }
    struct command_result result = lock_table_apply(world->table, &command, ignore_effect, NULL);
    if (result.error != (command.type == COMMAND_REFUSED ? command.refused.error : 0))
        tap_ok(false, "command of type %d succeeds (%d)", (int)command.type, result.error);
    return result;
}

static void world_free(struct world *world)
{
    free(world->memory);
}

/* What can differ between two small worlds. */
enum variation {
    AS_IT_IS = 0,
    BOOT_ID,
    MKDIR_NAME,
    MKDIR_MODE,
    MKDIR_UID,
    MKDIR_GID,
    MKDIR_STAMP,
    MKDIR_SEQ,
    ROOT_MODE,
    HANDLE,
    CREATE_MODE,
    CREATE_UID,
    CREATE_STAMP,
    PID,
    START,
    OPENER,
    OPENER_START,
    NAMESPACE,
    NAMESPACE_START,
    COMM,
    DATA,
    DATA_LEN,
    ZEROS_AT_END,
    FLOCK_MODE,
    FLOCK_KIND,
    WAITER_MODE,
    WAITER_NAME,
    WAITER_HANDLE,
    WAITERS_ORDER,
    SEQ,
    TOKEN,
    LOCK_LIMIT,
    LOCK_UNLIMITED,
    LOCK_TTL,
    LOCK_RELEASE,
    LOCK_DELAY,
    CLAIM_TTL,
    FCNTL_KIND,
    FCNTL_MODE,
    FCNTL_OWNER,
    FCNTL_CONVERTED,
    FCNTL_RANGE,
    WAITER_RANGE,
    WAITER_TTL,
    WAITER_STANDBY,
    WAITER_REAL_USER,
    WAITER_OWNER,
    DELAY_ENDED,
    DELAY_FILE,
    DELAY_MS,
    DELAY_STAMP,
    SETTINGS_TTL,
    SETTINGS_ELECTION,
    SETTINGS_HEARTBEAT,
    SETTINGS_DRIFT,
    FILE_DEVICE,
    FILE_INODE,
    ACKED,
    RESULT,
    SUSPECTED,
    EXPIRED,
    OLDER,
    REVOKED,
    VARIATIONS,
};

static const char *const variation_names[VARIATIONS] = {
    "nothing",
    "the boot id",
    "the name of a lock",
    "the mode of a lock",
    "the owner of a lock",
    "the group of a lock",
    "the stamp of a lock",
    "the command that made a lock",
    "the root's mode",
    "the handle of a claim",
    "the mode of a claim by creating",
    "the user of a claim",
    "the stamp of a claim",
    "the pid of a claim",
    "the start time of a claim's process",
    "the opener of a claim",
    "the start time of a claim's opener",
    "the pid namespace of a claim",
    "the start time of a pid namespace",
    "the comm of a claim",
    "a byte of content",
    "the length of content",
    "zeros at the end of content",
    "the mode of a flock claim",
    "the kind of a claim",
    "the mode of a waiter",
    "the file of a waiter",
    "the handle of a waiter",
    "the order of two waiters",
    "the number of commands",
    "the counter of tokens",
    "the limit of a lock",
    "whether a lock is unlimited",
    "the TTL of a lock",
    "the release mode of a lock",
    "the delay of a lock",
    "the TTL of a claim",
    "whether a claim is by fcntl",
    "the mode of an fcntl claim",
    "the owner of an fcntl claim",
    "whether a claim replaced another one",
    "the range of a claim",
    "the range of a waiter",
    "the TTL of a waiter",
    "the owner of a waiter",
    "whether a delay is over",
    "the file of a delay",
    "the length of a delay",
    "when a delay began",
    "the TTL of the cluster",
    "the election timeout",
    "the heartbeat interval",
    "the maximum drift",
    "the device of a node's file",
    "the inode of a node's file",
    "what was acknowledged",
    "the result of a command",
    "whether a session is suspect",
    "whether a session has expired",
    "whether a session is current",
    "which claim was revoked",
};

static void world_init(struct world *world)
{
    size_t size = lock_table_size(&limits);
    memset(world, 0, sizeof(*world));
    if (posix_memalign(&world->memory, 16, size) != 0)
        abort();
    memset(world->memory, 0, size);
    world->table = lock_table_init(world->memory, &limits);
}

/* A lock of its own, with settings. */
static uint64_t add_lock(struct world *world, struct command settings, const char *name)
{
    settings.type = COMMAND_SET_LOCK;
    settings.node = 1;
    settings.lock =
        apply(world,
              (struct command){
                  .type = COMMAND_MKDIR, .node = 1, .lock = LOCK_TABLE_ROOT, .name = span_of(name)})
            .lock;
    settings.set.attributes = ATTRIBUTE_LIMIT | ATTRIBUTE_TTL | ATTRIBUTE_RELEASE | ATTRIBUTE_DELAY;
    apply(world, settings);
    return settings.lock;
}

static void add_settings(struct world *world, enum variation v)
{
    struct command settings = {
        .set.limit = v == LOCK_UNLIMITED || v == LOCK_RELEASE ? 0
                     : v == LOCK_LIMIT                        ? 3
                                                              : 2,
        .set.ttl_ms = v == LOCK_TTL ? 20000 : 0,
        .set.release = v == LOCK_RELEASE ? RELEASE_NEVER : RELEASE_CLOSE,
        .set.delay_ms = v == LOCK_DELAY ? 1000 : 0,
    };
    add_lock(world, settings, "settings");
    /* A claim keeps what its lock had. */
    settings = (struct command){
        .set.limit = 1,
        .set.ttl_ms = v == CLAIM_TTL ? 30000 : 20000,
        .set.release = RELEASE_CLOSE,
    };
    uint64_t lock = add_lock(world, settings, "kept");
    apply(world, (struct command){.type = COMMAND_ACQUIRE,
                                  .node = 1,
                                  .handle = 20,
                                  .lock = lock,
                                  .name = span_of("f"),
                                  .claim.kind = CLAIM_CREATE,
                                  .claim.mode = CLAIM_EXCLUSIVE});
    apply(world, (struct command){.type = COMMAND_SET_LOCK,
                                  .node = 1,
                                  .lock = lock,
                                  .set.attributes = ATTRIBUTE_TTL | ATTRIBUTE_RELEASE,
                                  .set.release = RELEASE_CLOSE});
}

static void add_fcntl(struct world *world, enum variation v)
{
    /* Another claim before, of the same owner or of another one, which makes no difference later.
     */
    struct command acquire = {
        .type = COMMAND_ACQUIRE,
        .node = 1,
        .handle = 30,
        .lock = LOCK_TABLE_ROOT,
        .name = span_of("fcntl"),
        .claim.kind = CLAIM_FCNTL,
        .claim.range_end = UINT64_MAX,
        .claim.mode = CLAIM_SHARED,
        .claim.owner = v == FCNTL_CONVERTED ? 30 : 31,
        .claim.ttl_ms = 10000,
    };
    struct command unlock = {
        .type = COMMAND_UNLOCK,
        .node = 1,
        .lock = LOCK_TABLE_ROOT,
        .name = span_of("fcntl"),
        .claim.kind = CLAIM_FCNTL,
        .claim.range_end = UINT64_MAX,
        .claim.owner = 31,
    };
    apply(world, acquire);
    apply(world, unlock);
    acquire.claim.kind = v == FCNTL_KIND ? CLAIM_FLOCK : CLAIM_FCNTL;
    acquire.claim.range_start = v == FCNTL_RANGE ? 1 : 0;
    acquire.claim.mode = v == FCNTL_MODE ? CLAIM_SHARED : CLAIM_EXCLUSIVE;
    acquire.claim.owner = v == FCNTL_OWNER ? 32 : 30;
    apply(world, acquire);
    acquire.handle = 33;
    acquire.claim.kind = CLAIM_FCNTL;
    acquire.claim.range_start = 0;
    acquire.claim.range_end = v == WAITER_RANGE ? 9 : UINT64_MAX;
    acquire.claim.mode = CLAIM_EXCLUSIVE;
    acquire.claim.owner = v == WAITER_OWNER ? 34 : 33;
    acquire.claim.ttl_ms = v == WAITER_TTL ? 20000 : 10000;
    acquire.claim.is_standby = v == WAITER_STANDBY;
    acquire.claim.real_user = v == WAITER_REAL_USER;
    acquire.claim.wait = true;
    apply(world, acquire);
}

static void add_delay(struct world *world, enum variation v)
{
    struct command start = {.type = COMMAND_INCARNATION, .node = 3, .incarnation = 300};
    struct command settings = {.set.release = RELEASE_CLOSE,
                               .set.delay_ms = v == DELAY_MS ? 2000 : 1000};
    uint64_t lock = add_lock(world, settings, "delayed");
    apply(world, start);
    apply(world, (struct command){.type = COMMAND_ACQUIRE,
                                  .node = 3,
                                  .handle = 1,
                                  .lock = lock,
                                  .name = span_of(v == DELAY_FILE ? "g" : "f"),
                                  .claim.kind = CLAIM_FLOCK,
                                  .claim.mode = CLAIM_EXCLUSIVE});
    start.incarnation = 301;
    start.start.replaces = 300;
    start.start.lapsed = true;
    start.start.last_reported_token = UINT64_MAX; /* callers have seen all grants */
    start.stamp_ms = v == DELAY_STAMP ? 41 : 40;
    apply(world, start);
    apply(world, (struct command){.type = COMMAND_SET_LOCK,
                                  .node = 1,
                                  .lock = lock,
                                  .set.attributes = ATTRIBUTE_DELAY});
    struct delay_view delay = {0};
    if (!lock_table_next_delay_in(world->table, 0, 0, &delay))
        tap_ok(false, "a delay began");
    apply(world, (struct command){.type = COMMAND_END_DELAY,
                                  .node = 1,
                                  .delay.id = v == DELAY_ENDED ? delay.id : delay.id + 1000});
}

/* The last command of node 4, and what a leader says of it. */
static void add_session(struct world *world, enum variation v)
{
    struct command start = {
        .type = COMMAND_INCARNATION,
        .node = 4,
        .incarnation = 400,
        .start.file_device = v == FILE_DEVICE ? 2 : 1,
        .start.file_inode = v == FILE_INODE ? 2 : 1,
    };
    struct command refused = {.type = COMMAND_REFUSED, .node = 4, .refused.error = -5};
    struct command leaders = {.session.node = 4, .session.incarnation = 400};
    apply(world, start);
    apply(world, refused);
    refused.acked = v == ACKED;
    refused.refused.error = v == RESULT ? -6 : -5;
    apply(world, refused);
    leaders.type = v == SUSPECTED ? COMMAND_SUSPECT
                   : v == EXPIRED ? COMMAND_EXPIRE_SESSION
                                  : COMMAND_SOUND;
    apply(world, leaders);
    apply(world, (struct command){.type = COMMAND_SETTINGS,
                                  .cluster.ttl_ms = v == SETTINGS_TTL ? 2 : 1,
                                  .cluster.election_ms = v == SETTINGS_ELECTION,
                                  .cluster.heartbeat_ms = v == SETTINGS_HEARTBEAT,
                                  .cluster.max_drift_permille = v == SETTINGS_DRIFT});
}

/* Node 3 starts once more, and then ends what it held before, or knows nothing of that. */
static void add_older(struct world *world, enum variation v)
{
    struct command start = {
        .type = COMMAND_INCARNATION, .node = 3, .incarnation = 300, .start.replaces = 301};
    apply(world, start);
    world->seqs[3] = 0;
    apply(world, (struct command){.type = COMMAND_ACQUIRE,
                                  .node = 3,
                                  .handle = 1,
                                  .lock = LOCK_TABLE_ROOT,
                                  .name = span_of("o"),
                                  .claim.kind = CLAIM_FLOCK,
                                  .claim.mode = CLAIM_EXCLUSIVE});
    start.incarnation = 302;
    start.start.replaces = 300;
    start.start.lapsed = v != OLDER;
    apply(world, start);
}

static void add_marks(struct world *world, enum variation v)
{
    struct command settings = {.set.limit = 0, .set.release = RELEASE_CLOSE};
    uint64_t lock = add_lock(world, settings, "marked");
    for (uint64_t i = 0; i < 2; i++)
        apply(world, (struct command){.type = COMMAND_ACQUIRE,
                                      .node = 1,
                                      .handle = 40 + i,
                                      .lock = lock,
                                      .name = span_of(i ? "f" : "g"),
                                      .claim.kind = CLAIM_CREATE,
                                      .claim.mode = CLAIM_EXCLUSIVE});
    apply(world, (struct command){.type = COMMAND_FORCE,
                                  .node = 1,
                                  .lock = lock,
                                  .name = span_of(v == REVOKED ? "f" : "g")});
    apply(world, (struct command){.type = COMMAND_RELEASE, .node = 1, .handle = 50});
}

static uint64_t digest_of(enum variation v)
{
    struct world world;
    uint64_t handle = v == HANDLE ? 77 : 1;
    struct command wait = {
        .type = COMMAND_ACQUIRE,
        .node = 2,
        .handle = 1,
        .name = span_of(v == WAITER_NAME ? "h" : "g"),
        .claim.kind = CLAIM_FLOCK,
        .claim.mode = v == WAITER_MODE ? CLAIM_SHARED : CLAIM_EXCLUSIVE,
        .claim.wait = true,
        .stamp_ms = 30,
    };
    struct command other_wait = wait;
    world_init(&world);
    apply(&world, (struct command){.type = COMMAND_INCARNATION,
                                   .node = 1,
                                   .incarnation = 100,
                                   .start.boot_id = {1, v == BOOT_ID}});
    apply(&world, (struct command){.type = COMMAND_INCARNATION, .node = 2, .incarnation = 200});
    /* Two commands of node 1 without effect, one of them before or after the mkdir. */
    apply(&world, (struct command){.type = COMMAND_RELEASE, .node = 1, .handle = 50});
    if (v == MKDIR_SEQ)
        apply(&world, (struct command){.type = COMMAND_RELEASE, .node = 1, .handle = 50});
    wait.lock = apply(&world,
                      (struct command){
                          .type = COMMAND_MKDIR,
                          .node = 1,
                          .lock = LOCK_TABLE_ROOT,
                          .name = span_of(v == MKDIR_NAME ? "b" : "a"),
                          .mkdir.mode = v == MKDIR_MODE ? 0700 : 0755,
                          .uid = v == MKDIR_UID,
                          .gid = v == MKDIR_GID,
                          .stamp_ms = 10,
                      })
                    .lock;
    /* One in which nothing comes or goes. */
    apply(&world, (struct command){.type = COMMAND_MKDIR,
                                   .node = 1,
                                   .lock = LOCK_TABLE_ROOT,
                                   .name = span_of("empty"),
                                   .stamp_ms = v == MKDIR_STAMP ? 11 : 10});
    other_wait.lock = wait.lock;
    if (v != MKDIR_SEQ)
        apply(&world, (struct command){.type = COMMAND_RELEASE, .node = 1, .handle = 50});
    apply(&world, (struct command){.type = COMMAND_SET_LOCK,
                                   .node = 1,
                                   .lock = LOCK_TABLE_ROOT,
                                   .set.attributes = ATTRIBUTE_MODE,
                                   .set.mode = v == ROOT_MODE ? 0755 : 01755});
    struct command create = {
        .type = COMMAND_ACQUIRE,
        .node = 1,
        .handle = handle,
        .lock = wait.lock,
        .name = span_of("f"),
        .claim.kind = v == FLOCK_KIND ? CLAIM_FLOCK : CLAIM_CREATE,
        .claim.mode = CLAIM_EXCLUSIVE,
        .process = {.pid = v == PID ? 6 : 5, .start = v == START ? 8 : 7},
        .claim.opener = {.pid = v == OPENER, .start = v == OPENER_START},
        .pid_namespace = {.pid = v == NAMESPACE, .start = v == NAMESPACE_START},
        .claim.file_mode = v == CREATE_MODE ? 0600 : 0644,
        .uid = v == CREATE_UID,
        .stamp_ms = v == CREATE_STAMP ? 21 : 20,
    };
    strcpy(create.process.comm, v == COMM ? "dash" : "bash");
    apply(&world, create);
    apply(&world, (struct command){.type = COMMAND_WRITE,
                                   .node = 1,
                                   .handle = handle,
                                   .write.data = span_of(v == DATA       ? "abd"
                                                         : v == DATA_LEN ? "abcd"
                                                                         : "abc")});
    apply(&world, (struct command){.type = COMMAND_TRUNCATE,
                                   .node = 1,
                                   .handle = handle,
                                   .set.size = v == ZEROS_AT_END || v == DATA_LEN ? 4 : 3});
    wait.handle = v == WAITER_HANDLE ? 77 : v == WAITERS_ORDER ? 2 : 1;
    other_wait.handle = v == WAITERS_ORDER ? 1 : 2;
    apply(&world, wait);
    apply(&world, other_wait);
    struct command flock = {
        .type = COMMAND_ACQUIRE,
        .node = 2,
        .handle = 3,
        .lock = LOCK_TABLE_ROOT,
        .name = span_of("r"),
        .claim.kind = CLAIM_FLOCK,
        .claim.mode = v == FLOCK_MODE ? CLAIM_SHARED : CLAIM_EXCLUSIVE,
    };
    apply(&world, flock);
    /* One number more, or one command, and nothing else. */
    flock.handle = 4;
    flock.name = span_of("s");
    struct command release = {.type = COMMAND_RELEASE, .node = 2, .handle = 4};
    apply(&world, v == TOKEN ? flock : release);
    apply(&world, release);
    add_settings(&world, v);
    add_fcntl(&world, v);
    add_delay(&world, v);
    add_session(&world, v);
    add_older(&world, v);
    add_marks(&world, v);
    if (v == SEQ)
        apply(&world, release);
    uint64_t digest = lock_table_digest(world.table);
    world_free(&world);
    return digest;
}

static void test_each_part_counts(void)
{
    uint64_t digests[VARIATIONS];
    for (int v = 0; v < VARIATIONS; v++)
        digests[v] = digest_of((enum variation)v);
    tap_ok(digests[0] == digest_of(AS_IT_IS), "the same commands give the same digest");
    for (int v = 1; v < VARIATIONS; v++) {
        bool alone = true;
        for (int other = 0; other < v; other++)
            alone &= digests[v] != digests[other];
        tap_ok(alone, "the digest depends on %s", variation_names[v]);
    }
}

/* Two locks, two nodes, and a claim, a wait and content in each, made in one order or the other as
 * far as that leaves no trace in numbers. */
static void two_sides(struct world *world)
{
    world_init(world);
    for (uint64_t node = 1; node <= 2; node++) {
        apply(world, (struct command){
                         .type = COMMAND_INCARNATION, .node = node, .incarnation = node * 100});
        world->locks[node - 1] =
            apply(world, (struct command){.type = COMMAND_MKDIR,
                                          .node = node,
                                          .lock = LOCK_TABLE_ROOT,
                                          .name = span_of(node == 1 ? "a" : "b")})
                .lock;
        for (uint64_t handle = 1; handle <= 3; handle++)
            apply(world,
                  (struct command){.type = COMMAND_ACQUIRE,
                                   .node = node,
                                   .handle = handle,
                                   .lock = handle == 3 ? LOCK_TABLE_ROOT : world->locks[node - 1],
                                   .name = span_of(handle != 3 ? "f"
                                                   : node == 1 ? "x"
                                                               : "y"),
                                   .claim.kind = CLAIM_FLOCK,
                                   .claim.mode = CLAIM_EXCLUSIVE,
                                   .claim.wait = true});
    }
}

/* One step of a node's, none of which meets anything of the other's. */
static void step_of_side(struct world *world, uint64_t node, int step)
{
    struct command command = {.node = node, .handle = 1, .stamp_ms = 99};
    switch (step) {
    case 0:
        command.type = COMMAND_WRITE;
        command.write.data = span_of("some text of a claim");
        break;
    case 1:
        command.type = COMMAND_SET_LOCK;
        command.lock = world->locks[node - 1];
        command.set.attributes = ATTRIBUTE_GID;
        command.set.gid = 5;
        break;
    case 2:
        command.type = COMMAND_WRITE;
        command.handle = 3;
        command.write.offset = 1000;
        command.write.data = span_of("more text");
        break;
    case 3: /* the waiter leaves */
        command.type = COMMAND_RELEASE;
        command.handle = 2;
        break;
    case 4: /* and the claims, with their files */
        command.type = COMMAND_RELEASE;
        break;
    default:
        command.type = COMMAND_UNLOCK;
        command.handle = 3;
        break;
    }
    apply(world, command);
}

static void test_path_leaves_no_trace(void)
{
    struct world one;
    struct world other;
    two_sides(&one);
    two_sides(&other);
    for (int step = 0; step < 6; step++) {
        step_of_side(&one, 1, step);
        step_of_side(&one, 2, step);
        step_of_side(&other, 2, step);
        step_of_side(&other, 1, step);
        tap_ok(lock_table_digest(one.table) == lock_table_digest(other.table),
               "the order of independent commands leaves no trace, step %d", step);
    }
    /* What was freed in another order is used again. */
    for (uint64_t handle = 10; handle < 14; handle++) {
        struct command acquire = {
            .type = COMMAND_ACQUIRE,
            .node = 1,
            .handle = handle,
            .lock = LOCK_TABLE_ROOT,
            .name = span_of(handle % 2 ? "a file" : "another file"),
            .claim.kind = CLAIM_FLOCK,
            .claim.mode = CLAIM_SHARED,
        };
        apply(&one, acquire);
        apply(&other, acquire);
    }
    tap_ok(lock_table_digest(one.table) == lock_table_digest(other.table),
           "the order in which memory was freed leaves no trace");
    world_free(&one);
    world_free(&other);
}

static void test_void_commands_leave_no_trace(void)
{
    struct world world;
    two_sides(&world);
    uint64_t digest = lock_table_digest(world.table);
    struct command command = {
        .type = COMMAND_RELEASE, .node = 1, .incarnation = 100, .seq = world.seqs[1], .handle = 1};
    lock_table_apply(world.table, &command, ignore_effect, NULL);
    tap_ok(lock_table_digest(world.table) == digest, "a command applied before changes nothing");
    command.seq = world.seqs[1] + 1;
    command.incarnation = 99;
    lock_table_apply(world.table, &command, ignore_effect, NULL);
    tap_ok(lock_table_digest(world.table) == digest,
           "a command of another incarnation changes nothing");
    command.incarnation = 100;
    lock_table_apply(world.table, &command, ignore_effect, NULL);
    tap_ok(lock_table_digest(world.table) != digest,
           "the next command in sequence changes the digest");
    world_free(&world);
}

/* Without `has_ended`, the report names no holder. */
static uint64_t digest_with_holder(struct holder_verdict verdict, bool has_ended)
{
    root_begin(&table_fixture_limits);
    root.holder = verdict;
    root_create("a.lock");
    root_submit((struct command){
        .type = COMMAND_HOLDER_ENDED,
        .holder_end.id = has_ended ? lock_table_next_holder(root.fixture->table, 0) : 0});
    return lock_table_digest(root.fixture->table);
}

static void test_holders_count(void)
{
    const struct holder_verdict usual = {.number = 7, .processes = {{7, 1}}};
    const uint64_t digest = digest_with_holder(usual, false);
    struct holder_verdict other = usual;
    tap_ok(digest_with_holder(usual, false) == digest, "equal holders give equal digests");
    tap_ok(digest_with_holder(usual, true) != digest, "the end of a holder changes the digest");
    other.number++;
    tap_ok(digest_with_holder(other, false) != digest, "a PID in a lockfile changes the digest");
    for (int i = 0; i < 2 * LIMIT_HOLDER_PROCESSES; i++) {
        other = usual;
        other.processes[i / 2].pid += i % 2 == 0;
        other.processes[i / 2].start += i % 2 == 1;
        tap_ok(digest_with_holder(other, false) != digest,
               "the %s of a holder's process %d changes the digest", i % 2 ? "start time" : "pid",
               i / 2);
    }
    tap_equal(root_wrong_snapshots, 0, "snapshots keep all parts of a holder");
    root_end();
}

int main(void)
{
    test_each_part_counts();
    test_path_leaves_no_trace();
    test_void_commands_leave_no_trace();
    test_holders_count();
    return tap_done();
}

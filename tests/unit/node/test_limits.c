/*
 * Tests every limit of fs/base/limits.h that the lock table and the node enforce. The tests check
 * the error at the limit, that claims can still be released (rule C10), and that requests succeed
 * when there is room again. They use the daemon's real limits where that takes only seconds.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "fs/node/node.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/span_of.h"
#include "tests/lib/tap.h"

/* The table alone */

enum { NODES = LIMIT_NODES + 2 };

struct world {
    void *memory;
    struct lock_table *table;
    uint64_t seqs[NODES]; /* by node */
    uint64_t incarnations[NODES];
    uint32_t granted; /* waiters */
    uint32_t ended;
};

static void count_effect(void *context, const struct effect *effect)
{
    struct world *world = context;
    world->granted += effect->type == EFFECT_GRANTED;
    world->ended += effect->type == EFFECT_ENDED;
}

static struct command_result apply(struct world *world, struct command command)
{
    command.node = command.node ? command.node : 1;
    if (command_is_leaders(command.type))
        command.node = 0;
    else if (command.type != COMMAND_INCARNATION)
        command.seq = ++world->seqs[command.node];
    if (command.type != COMMAND_INCARNATION)
        command.incarnation = world->incarnations[command.node];
    return lock_table_apply(world->table, &command, count_effect, world);
}

/* The node starts, or starts anew: on a filesystem where nothing is proved, if `unproved`. */
static int start(struct world *world, uint64_t node, bool unproved)
{
    uint64_t replaces = world->incarnations[node];
    int error = apply(world, (struct command){.type = COMMAND_INCARNATION,
                                              .node = node,
                                              .incarnation = replaces + 1,
                                              .start.replaces = replaces,
                                              .start.file_inode = unproved ? 0 : 1})
                    .error;
    if (!error) {
        world->incarnations[node] = replaces + 1;
        world->seqs[node] = 0;
    }
    return error;
}

static int join(struct world *world, uint64_t node)
{
    return start(world, node, false);
}

static struct world *world_open(const struct lock_table_limits *limits)
{
    struct world *world = calloc(1, sizeof *world);
    world->memory = calloc(1, lock_table_size(limits));
    world->table = lock_table_init(world->memory, limits);
    if (join(world, 1))
        tap_ok(false, "a node joins");
    return world;
}

static void world_close(struct world *world)
{
    free(world->memory);
    free(world);
}

static struct lock_table_counts counts(const struct world *world)
{
    const struct lock_table_counts counts = lock_table_get_counts(world->table);
    return counts;
}

/* A name for a number, `len` bytes long, or as long as it must be. */
static struct span numbered(char *buffer, uint32_t number, size_t len)
{
    int used = snprintf(buffer, sizeof "4294967295.", "%u.", number);
    if (len > (size_t)used)
        memset(buffer + used, 'n', len - (size_t)used);
    return (struct span){buffer, len > (size_t)used ? len : (size_t)used};
}

static struct command_result make(struct world *world, uint64_t parent, struct span name)
{
    return apply(world, (struct command){.type = COMMAND_MKDIR, .lock = parent, .name = name});
}

static int unmake(struct world *world, uint64_t parent, struct span name)
{
    return apply(world, (struct command){.type = COMMAND_RMDIR, .lock = parent, .name = name})
        .error;
}

/* One process makes all claims by creating: to end one takes no walk through the others. */
static struct command_result claim(struct world *world, uint64_t lock, struct span name,
                                   uint64_t handle, enum claim_kind kind, bool wait)
{
    const struct process process = {.pid = kind == CLAIM_CREATE ? 7 : 0, .start = 1};
    return apply(world, (struct command){.type = COMMAND_ACQUIRE,
                                         .lock = lock,
                                         .name = name,
                                         .handle = handle,
                                         .claim.kind = kind,
                                         .claim.mode = CLAIM_EXCLUSIVE,
                                         .process = process,
                                         .claim.wait = wait});
}

static int release(struct world *world, uint64_t handle)
{
    return apply(world, (struct command){.type = COMMAND_RELEASE, .handle = handle}).error;
}

static void test_locks(void)
{
    struct world *world = world_open(&node_limits_default.table);
    char name[LIMIT_NAME_BYTES + 1];
    uint32_t made = 1; /* the root */
    int error = 0;
    while (!error && made <= LIMIT_LOCKS) {
        error = make(world, LOCK_TABLE_ROOT, numbered(name, made, 0)).error;
        made += error == 0;
    }
    tap_equal(error, -ENOSPC, "one lock too many: ENOSPC");
    tap_equal(made, LIMIT_LOCKS, "the table takes %d locks", LIMIT_LOCKS);
    uint64_t first = lock_table_find(world->table, LOCK_TABLE_ROOT, span_of("1."));
    tap_equal(claim(world, first, span_of("f"), 7, CLAIM_CREATE, false).error, 0,
              "a claim succeeds in a table full of locks");
    tap_equal(release(world, 7), 0, "a release succeeds in a table full of locks");
    tap_equal(unmake(world, LOCK_TABLE_ROOT, span_of("2.")), 0,
              "rmdir succeeds in a table full of locks");
    tap_equal(make(world, first, span_of("child")).error, 0, "rmdir makes room for another lock");
    tap_equal(make(world, first, span_of("second")).error, -ENOSPC,
              "rmdir makes room for only one lock");
    world_close(world);
}

static void test_names_bytes(void)
{
    struct world *world = world_open(&node_limits_default.table);
    char name[LIMIT_NAME_BYTES + 1];
    uint32_t made = 0;
    while (!make(world, LOCK_TABLE_ROOT, numbered(name, made, LIMIT_NAME_BYTES)).error)
        made++;
    tap_equal(make(world, LOCK_TABLE_ROOT, numbered(name, made, LIMIT_NAME_BYTES)).error, -ENOSPC,
              "no room for the name of a lock: ENOSPC");
    tap_equal(made, LIMIT_NAMES_BYTES / LIMIT_NAME_BYTES, "the table takes %u names of %d bytes",
              made, LIMIT_NAME_BYTES);
    tap_equal(claim(world, LOCK_TABLE_ROOT, numbered(name, made, LIMIT_NAME_BYTES), 1, CLAIM_CREATE,
                    false)
                  .error,
              -ENOLCK, "no room for the name of a claim: ENOLCK");
    size_t rest = (size_t)LIMIT_NAMES_BYTES - (size_t)made * LIMIT_NAME_BYTES;
    struct span last = numbered(name, made, rest);
    tap_equal(claim(world, LOCK_TABLE_ROOT, last, 1, CLAIM_FLOCK, false).error, 0,
              "a name of %zu bytes fills the room for names", rest);
    tap_equal(claim(world, LOCK_TABLE_ROOT, span_of("w"), 2, CLAIM_FLOCK, true).error, -ENOLCK,
              "a name of one byte finds no room: ENOLCK");
    tap_ok(claim(world, LOCK_TABLE_ROOT, last, 2, CLAIM_FLOCK, true).queued,
           "a waiter on an existing name needs no room");
    tap_equal(release(world, 1), 0, "the holder releases while names are full");
    tap_equal(world->granted, 1, "the release grants the waiter while names are full");
    tap_equal(release(world, 2), 0, "the former waiter releases");
    tap_equal(claim(world, LOCK_TABLE_ROOT, span_of("w"), 3, CLAIM_FLOCK, false).error, 0,
              "the last release makes room for a name");
    tap_equal(unmake(world, LOCK_TABLE_ROOT, numbered(name, 0, LIMIT_NAME_BYTES)), 0,
              "rmdir succeeds while names are full");
    tap_equal(make(world, LOCK_TABLE_ROOT, numbered(name, made, LIMIT_NAME_BYTES)).error, 0,
              "rmdir makes room for a name");
    world_close(world);
}

/* Waiters become claims beyond the limit of claims: whoever was let into the queue has a place. */
static void test_claims_and_waiters(void)
{
    struct world *world = world_open(&node_limits_default.table);
    char name[LIMIT_NAME_BYTES + 1];
    uint32_t claims = 0;
    int error = 0;
    while (!error && claims <= LIMIT_CLAIMS) {
        error = claim(world, LOCK_TABLE_ROOT, numbered(name, claims, 0), claims + 1,
                      claims % 2 ? CLAIM_FLOCK : CLAIM_CREATE, false)
                    .error;
        claims += error == 0;
    }
    tap_equal(error, -ENOLCK, "one claim too many: ENOLCK");
    tap_equal(claims, LIMIT_CLAIMS, "the table takes %d claims", LIMIT_CLAIMS);
    tap_equal(claim(world, LOCK_TABLE_ROOT, span_of("1."), 2, CLAIM_FLOCK, false).error, 0,
              "a request for a claim already held needs no room");

    uint32_t waiters = 0;
    struct command_result result;
    do {
        result = claim(world, LOCK_TABLE_ROOT, numbered(name, waiters, 0),
                       UINT64_C(1) << 32 | waiters, CLAIM_FLOCK, true);
        waiters += result.queued;
    } while (result.queued && waiters <= LIMIT_WAITERS);
    tap_equal(result.error, -ENOLCK, "one waiter too many: ENOLCK");
    tap_equal(waiters, LIMIT_WAITERS, "the table takes %d waiters", LIMIT_WAITERS);
    tap_equal(release(world, 2), 0, "a release succeeds in a full table");
    tap_equal(world->granted, 1, "the release grants a waiter in a full table");
    tap_equal(counts(world).claims, LIMIT_CLAIMS, "the granted waiter fills the claims again");
    result = claim(world, LOCK_TABLE_ROOT, span_of("0."), 9999999, CLAIM_FLOCK, true);
    tap_equal(result.error, 0, "the granted waiter makes room for another waiter");
    tap_ok(result.queued, "the new waiter is queued");
    tap_equal(claim(world, LOCK_TABLE_ROOT, span_of("new"), 8888888, CLAIM_CREATE, false).error,
              -ENOLCK, "a new claim still finds no room");

    for (uint32_t i = 0; i < LIMIT_CLAIMS; i++)
        error |= i != 1 && release(world, i + 1);
    tap_equal(world->granted, LIMIT_WAITERS, "releasing all claims grants all waiters");
    for (uint32_t i = 0; i < LIMIT_WAITERS; i++)
        error |= release(world, UINT64_C(1) << 32 | i);
    tap_equal(counts(world).claims, 1, "only the last waiter's claim is left");
    release(world, 9999999);
    tap_equal(counts(world).claims + counts(world).waiters, 0, "no claim or waiter is left");
    tap_equal(claim(world, LOCK_TABLE_ROOT, span_of("new"), 1, CLAIM_CREATE, false).error, 0,
              "a claim succeeds in the emptied table");
    world_close(world);
}

static int claim_of_node(struct world *world, uint64_t node)
{
    char name[LIMIT_NAME_BYTES + 1];
    return apply(world, (struct command){.type = COMMAND_ACQUIRE,
                                         .node = node,
                                         .lock = LOCK_TABLE_ROOT,
                                         .name = numbered(name, (uint32_t)world->incarnations[node],
                                                          (size_t)(node % 200) + 10),
                                         .handle = 1,
                                         .claim.kind = CLAIM_FLOCK,
                                         .claim.mode = CLAIM_SHARED})
        .error;
}

static void test_sessions(void)
{
    struct world *world = world_open(&node_limits_default.table);
    uint64_t node = 1;
    while (node < LIMIT_NODES && !join(world, node + 1))
        node++;
    tap_equal(node, LIMIT_NODES, "the table takes %d nodes", LIMIT_NODES);
    tap_equal(join(world, node + 1), -ENOSPC, "one node too many: ENOSPC");
    tap_equal(claim_of_node(world, LIMIT_NODES), 0,
              "a node can claim while the table is full of nodes");
    tap_equal(join(world, LIMIT_NODES), 0, "a node can restart while the table is full of nodes");
    tap_equal(world->ended, 1, "the restart ends the node's claim");

    /* Nothing is known of the older ones. */
    bool same = true;
    for (node = 1; node <= LIMIT_NODES; node++)
        same = !claim_of_node(world, node) && !start(world, node, true) && same;
    tap_ok(same, "each node may have an older session");
    tap_equal(claim_of_node(world, 1), 0, "a node can claim while sessions are full");
    uint64_t digest = lock_table_digest(world->table);
    tap_equal(start(world, 1, true), -EAGAIN,
              "a new session must wait while sessions are full: EAGAIN");
    tap_ok(lock_table_digest(world->table) == digest, "the refused session changes nothing");
    tap_equal(claim_of_node(world, 2), 0, "other nodes can claim after the refused session");
    struct claim_view oldest;
    tap_ok(lock_table_next_claim(world->table, LOCK_TABLE_ROOT, 0, &oldest) && !oldest.current,
           "the oldest claim belongs to an older session");
    tap_equal(apply(world, (struct command){.type = COMMAND_EXPIRE_CLAIM,
                                            .token = oldest.token,
                                            .session.node = oldest.node,
                                            .session.incarnation = oldest.incarnation})
                  .error,
              0, "the claim of the older session expires");
    tap_equal(start(world, 1, true), 0, "the expiry makes room for a session");
    tap_equal(start(world, 2, true), -EAGAIN, "the expiry makes room for only one session");
    world_close(world);
}

/* A node has acknowledged no result, so the table keeps the latest ones. */
static void test_results(void)
{
    struct world *world = world_open(&node_limits_default.table);
    uint64_t bytes = lock_table_snapshot_bytes(world->table);
    for (int i = 0; i < LIMIT_WINDOW + 10; i++)
        apply(world, (struct command){.type = COMMAND_REFUSED, .refused.error = -1 - i % 100});
    struct command_result result;
    bool kept = true;
    for (uint64_t seq = 11; seq <= LIMIT_WINDOW + 10; seq++)
        kept = lock_table_get_result(world->table, 1, seq, &result) &&
               result.error == -1 - (int)((seq - 1) % 100) && kept;
    tap_ok(kept, "the results of the last %d commands are kept", LIMIT_WINDOW);
    tap_ok(!lock_table_get_result(world->table, 1, 10, &result), "older results are not kept");
    tap_ok(lock_table_snapshot_bytes(world->table) == bytes,
           "the snapshot size already counts the results");
    world_close(world);
}

static void test_depth(void)
{
    struct world *world = world_open(&node_limits_default.table);
    uint64_t lock = LOCK_TABLE_ROOT;
    uint64_t parent = lock;
    struct command_result result;
    int levels = 0;
    for (; !(result = make(world, lock, span_of("d"))).error; levels++) {
        parent = lock;
        lock = result.lock;
    }
    tap_equal(result.error, -ENAMETOOLONG, "one level too many: ENAMETOOLONG");
    tap_equal(levels, LIMIT_DEPTH, "locks nest %d levels deep", LIMIT_DEPTH);
    tap_equal(claim(world, lock, span_of("f"), 1, CLAIM_CREATE, false).error, 0,
              "a claim succeeds at the deepest level");
    tap_equal(release(world, 1), 0, "a release succeeds at the deepest level");
    tap_equal(unmake(world, parent, span_of("d")), 0, "the deepest lock is removed");
    tap_equal(make(world, parent, span_of("e")).error, 0,
              "another lock is made at the deepest level");
    world_close(world);
}

/* Ordinary files and their bytes. */
static void test_ordinary_files(void)
{
    struct world *world = world_open(&node_limits_default.table);
    const uint64_t top = make(world, LOCK_TABLE_ROOT, span_of("d")).lock;
    apply(world, (struct command){.type = COMMAND_SET_LOCK,
                                  .lock = top,
                                  .set.attributes = ATTRIBUTE_RELEASE,
                                  .set.release = RELEASE_NEVER});
    char name[16];
    struct command file = {.type = COMMAND_FILE_CREATE, .inode = top};
    struct command grow = {.type = COMMAND_FILE_SETATTR,
                           .file.set.attributes = ATTRIBUTE_SIZE,
                           .file.set.size = LIMIT_FILE_BYTES};
    uint32_t made = 0;
    for (; file.name = numbered(name, made, 0), (grow.inode = apply(world, file).lock); made++)
        apply(world, grow);
    tap_equal(made + 1, LIMIT_FILES, "there can be %u ordinary files beside their directory", made);
    tap_equal(apply(world, file).error, -ENOSPC, "one file too many: ENOSPC");
    tap_equal(counts(world).file_bytes, LIMIT_ALL_FILES_BYTES,
              "the files hold as many bytes as the limit allows");
    file.name = numbered(name, 0, 0);
    file.type = COMMAND_FILE_UNLINK;
    tap_equal(apply(world, file).error, 0, "unlink succeeds in a table full of files");
    file.type = COMMAND_FILE_CREATE;
    tap_equal(apply(world, file).error, 0, "unlink makes room for another file");
    world_close(world);
}

/* Resources that are delayed keep their names, and so their places in the table. */
static void test_delayed_files(void)
{
    const struct lock_table_limits limits = {.locks = 4,
                                             .claims = 3,
                                             .waiters = 1,
                                             .sessions = 2,
                                             .names_bytes = 1000,
                                             .contents_bytes = 1000};
    enum { FILES = 3 + 2 * 1 };
    struct world *world = world_open(&limits);
    char name[LIMIT_NAME_BYTES + 1];
    uint32_t delayed = 0;
    apply(world, (struct command){.type = COMMAND_SET_LOCK,
                                  .lock = LOCK_TABLE_ROOT,
                                  .set.attributes = ATTRIBUTE_DELAY,
                                  .set.delay_ms = 1000});
    int error = 0;
    while (delayed <= FILES) {
        error =
            claim(world, LOCK_TABLE_ROOT, numbered(name, delayed, 0), 1, CLAIM_CREATE, false).error;
        if (error)
            break;
        delayed++;
        join(world, 1);
    }
    tap_equal(error, -ENOLCK, "all places are delayed names: ENOLCK");
    tap_equal(delayed, FILES, "the delayed names number the claims plus twice the waiters");
    tap_equal(claim(world, LOCK_TABLE_ROOT, span_of("0."), 1, CLAIM_CREATE, false).error, -EEXIST,
              "a claim on a delayed name is refused for its delay");
    struct delay_view delay = {0};
    tap_ok(lock_table_next_delay_in(world->table, 0, 0, &delay), "the table lists a delay");
    tap_equal(apply(world, (struct command){.type = COMMAND_END_DELAY, .delay.id = delay.id}).error,
              0, "END_DELAY succeeds in a full table");
    tap_equal(claim(world, LOCK_TABLE_ROOT, span_of("other"), 1, CLAIM_CREATE, false).error, 0,
              "the end of a delay makes room for a name");
    world_close(world);
}

/* Thousands of names, all delayed: to go from one to the next, or to one by its id, is no walk
 * past all others, during which the daemon would serve nobody. */
static void test_many_delays(void)
{
    enum { FILES = 60000, SECONDS = 2 };
    const struct lock_table_limits limits = {.locks = 4,
                                             .claims = FILES,
                                             .waiters = 1,
                                             .sessions = 2,
                                             .batch = FILES,
                                             .names_bytes = 16 * FILES,
                                             .contents_bytes = 1000};
    struct world *world = world_open(&limits);
    char name[LIMIT_NAME_BYTES + 1];
    apply(world, (struct command){.type = COMMAND_SET_LOCK,
                                  .lock = LOCK_TABLE_ROOT,
                                  .set.attributes = ATTRIBUTE_DELAY,
                                  .set.delay_ms = 1000});
    for (uint32_t i = 0; i < FILES; i++)
        claim(world, LOCK_TABLE_ROOT, numbered(name, i, 0), i + 1, CLAIM_CREATE, false);
    join(world, 1);

    uint64_t *ids = calloc(FILES, sizeof *ids);
    struct delay_view delay = {0};
    uint32_t count = 0;
    clock_t start = clock();
    while (ids && count < FILES && lock_table_next_delay_in(world->table, 0, delay.id, &delay))
        ids[count++] = delay.id;
    tap_equal(count, FILES, "all names are delayed");
    for (uint32_t left = count; left; left--) {
        bool found = lock_table_next_delay_in(world->table, 0, ids[left - 1] - 1, &delay);
        count -= found && delay.id == ids[left - 1];
        apply(world, (struct command){.type = COMMAND_END_DELAY, .delay.id = ids[left - 1]});
    }
    tap_equal(count, 0, "each delay is found by its id, the last ones first");
    tap_ok(!lock_table_next_delay_in(world->table, 0, 0, &delay), "all delays have ended");
    tap_ok(clock() - start < SECONDS * CLOCKS_PER_SEC, "finding and ending all delays is fast");
    free(ids);
    world_close(world);
}

/* Through the node */

static int error_of(const struct node_reply *reply)
{
    return !reply ? -EINPROGRESS : reply->type == NODE_REPLY_ERROR ? reply->error : 0;
}

static int open_file(struct fixture *fixture, uint64_t inode, uint64_t *ret_handle)
{
    struct node_request request = {.op = NODE_OP_OPEN, .inode = inode, .open = {.write = true}};
    const struct node_reply *reply = fixture_request(fixture, request, 0, 7);
    if (error_of(reply) == 0)
        *ret_handle = reply->handle;
    return error_of(reply);
}

static void forget(struct fixture *fixture, uint64_t inode)
{
    fixture_step(fixture, &(struct node_event){.type = NODE_EVENT_FORGET, .forget = {inode, 1}});
}

static void no_harm(struct fixture *fixture)
{
    tap_ok(!fixture->failed, "the node has not failed: %s", fixture->failed ? fixture->failed : "");
}

/* All handles hold claims, so there is room for that many claims and their ends. */
static void test_handles(void)
{
    struct fixture *fixture = fixture_open(&node_limits_default);
    static uint64_t handles[LIMIT_HANDLES];
    static uint64_t inodes[LIMIT_HANDLES];
    char name[LIMIT_NAME_BYTES + 1];
    uint64_t inode, handle;
    uint32_t count = 0;
    int error = 0;
    while (!error && count < LIMIT_HANDLES) {
        snprintf(name, sizeof name, "f%u", count);
        error = fixture_create(fixture, NODE_ROOT_INODE, name, true, 7, &inodes[count],
                               &handles[count]);
        count += error == 0;
    }
    tap_equal(count, LIMIT_HANDLES, "the node takes %d handles, each with a claim", LIMIT_HANDLES);
    tap_equal(fixture_create(fixture, NODE_ROOT_INODE, "one-more", true, 7, NULL, NULL), -ENOLCK,
              "one more claim: ENOLCK");
    tap_equal(fixture_create(fixture, NODE_ROOT_INODE, "one-more", false, 7, NULL, NULL), -ENOLCK,
              "a plain open without a free handle: ENOLCK");
    fixture_lookup(fixture, NODE_ROOT_INODE, "waiters", &inode);
    tap_equal(open_file(fixture, inode, &handle), -ENOLCK,
              "opening a control file without a free handle: ENOLCK");
    struct node_request opendir = {.op = NODE_OP_OPENDIR, .inode = NODE_ROOT_INODE};
    tap_equal(error_of(fixture_request(fixture, opendir, 0, 7)), -ENOLCK,
              "opendir without a free handle: ENOLCK");
    tap_equal(fixture_lookup(fixture, NODE_ROOT_INODE, "f1", NULL), 0, "a lookup needs no handle");
    fixture_release(fixture, inodes[0], handles[0]);
    tap_equal(
        fixture_create(fixture, NODE_ROOT_INODE, "one-more", true, 7, &inodes[0], &handles[0]), 0,
        "a close makes room for another handle");
    fixture->auto_persist = false;
    for (uint32_t i = 0; i < LIMIT_HANDLES; i++)
        fixture_release(fixture, inodes[i], handles[i]);
    no_harm(fixture);
    fixture_persist(fixture);
    no_harm(fixture);
    tap_equal(node_claims_held(fixture->node), 0,
              "closing all handles at once releases all claims");
    fixture->auto_persist = true;
    tap_equal(fixture_create(fixture, NODE_ROOT_INODE, "f1", true, 7, NULL, NULL), 0,
              "a released name can be claimed again");
    fixture_close(fixture);
}

static void test_control_readers(void)
{
    struct fixture *fixture = fixture_open(&node_limits_default);
    static uint64_t handles[LIMIT_CONTROL_READERS];
    uint64_t inode, handle;
    uint32_t count = 0;
    int error = 0;
    fixture_lookup(fixture, NODE_ROOT_INODE, "waiters", &inode);
    while (!error && count < LIMIT_CONTROL_READERS) {
        error = open_file(fixture, inode, &handles[count]);
        count += error == 0;
    }
    tap_equal(count, LIMIT_CONTROL_READERS, "the node takes %d open control files",
              LIMIT_CONTROL_READERS);
    tap_equal(open_file(fixture, inode, &handle), -ENOLCK,
              "one open control file too many: ENOLCK");
    uint64_t claimed;
    tap_equal(fixture_create(fixture, NODE_ROOT_INODE, "f", true, 7, &claimed, &handle), 0,
              "a claim succeeds at the limit of open control files");
    fixture_release(fixture, claimed, handle);
    fixture_release(fixture, inode, handles[0]);
    tap_equal(open_file(fixture, inode, &handle), 0,
              "a close makes room for another open control file");
    fixture_close(fixture);
}

static void test_contents(void)
{
    enum { FILES = LIMIT_CONTENTS_BYTES / LIMIT_CONTENT_BYTES };
    struct fixture *fixture = fixture_open(&node_limits_default);
    static uint64_t handles[FILES + 1];
    static uint64_t inodes[FILES + 1];
    char text[LIMIT_CONTENT_BYTES + 2];
    char name[LIMIT_NAME_BYTES + 1];
    int error = 0;
    uint32_t written = 0;
    memset(text, 'x', sizeof text);
    text[LIMIT_CONTENT_BYTES] = 0;
    for (uint32_t i = 0; i <= FILES; i++) {
        snprintf(name, sizeof name, "f%u", i);
        error |= fixture_create(fixture, NODE_ROOT_INODE, name, true, 7, &inodes[i], &handles[i]);
    }
    tap_equal(error, 0, "%d claims are granted", FILES + 1);
    while (written < FILES && !fixture_write(fixture, inodes[written], handles[written], text))
        written++;
    tap_equal(written, FILES, "the table takes %d contents of %d bytes", FILES,
              LIMIT_CONTENT_BYTES);
    tap_equal(fixture_write(fixture, inodes[FILES], handles[FILES], "x"), -ENOSPC,
              "one byte of content too many: ENOSPC");
    struct node_request truncate = {.op = NODE_OP_SETATTR,
                                    .inode = inodes[FILES],
                                    .handle = handles[FILES],
                                    .setattr = {.valid = NODE_SET_SIZE, .size = 1}};
    tap_equal(error_of(fixture_request(fixture, truncate, 0, 7)), -ENOSPC,
              "ftruncate without room for contents: ENOSPC");
    struct node_request statfs = {.op = NODE_OP_STATFS, .inode = NODE_ROOT_INODE};
    const struct node_reply *reply = fixture_request(fixture, statfs, 0, 7);
    tap_equal(reply->statfs.blocks_free, 0, "statfs shows no free blocks");
    tap_equal(fixture_write(fixture, inodes[0], handles[0], "y"), 0,
              "existing content can be overwritten at the limit");
    text[LIMIT_CONTENT_BYTES] = 'x';
    text[LIMIT_CONTENT_BYTES + 1] = 0;
    tap_equal(fixture_write(fixture, inodes[0], handles[0], text), -EFBIG,
              "a content of 4097 bytes: EFBIG");
    fixture_release(fixture, inodes[1], handles[1]);
    tap_equal(fixture_write(fixture, inodes[FILES], handles[FILES], "x"), 0,
              "a release makes room for contents");
    tap_equal(fixture_create(fixture, NODE_ROOT_INODE, "new", true, 7, NULL, NULL), 0,
              "a claim without content needs no room for contents");
    for (uint32_t i = 0; i <= FILES; i++)
        fixture_release(fixture, inodes[i], handles[i]);
    const struct lock_table_counts counts = lock_table_get_counts(node_table(fixture->node));
    tap_equal(counts.contents_bytes, 0, "the releases free all contents");
    no_harm(fixture);
    fixture_close(fixture);
}

static void test_names_and_depth(void)
{
    struct fixture *fixture = fixture_open(&node_limits_default);
    char name[LIMIT_NAME_BYTES + 2];
    memset(name, 'n', sizeof name);
    name[LIMIT_NAME_BYTES + 1] = 0;
    static const enum node_op ops[] = {NODE_OP_LOOKUP,  NODE_OP_MKDIR,  NODE_OP_RMDIR,
                                       NODE_OP_UNLINK,  NODE_OP_RENAME, NODE_OP_LINK,
                                       NODE_OP_SYMLINK, NODE_OP_MKNOD,  NODE_OP_CREATE};
    for (size_t i = 0; i < sizeof ops / sizeof *ops; i++)
        tap_equal(fixture_named(fixture, ops[i], NODE_ROOT_INODE, name, 7), -ENAMETOOLONG,
                  "operation %d with a name of 256 bytes: ENAMETOOLONG", (int)ops[i]);
    name[LIMIT_NAME_BYTES] = 0;
    uint64_t lock = NODE_ROOT_INODE;
    int levels = 0;
    int error;
    while (!(error = fixture_mkdir(fixture, lock, name, &lock)))
        levels++;
    tap_equal(error, -ENAMETOOLONG, "one level too many: ENAMETOOLONG");
    tap_equal(levels, LIMIT_DEPTH, "locks nest %d levels deep with names of %d bytes", levels,
              LIMIT_NAME_BYTES);
    tap_equal(fixture_create(fixture, lock, name, true, 7, NULL, NULL), 0,
              "a claim succeeds below the longest path");
    fixture_close(fixture);
}

/* The table's limits, small: ENOLCK and ENOSPC come through, and what was half done is undone. */
static void test_small_node(void)
{
    struct node_limits limits = fixture_limits;
    limits.table.waiters = 2;
    limits.table.claims = 3;
    limits.table.names_bytes = 60;
    struct fixture *fixture = fixture_open(&limits);
    uint64_t inode, handles[5];
    char name[64];
    for (uint32_t i = 0; i < 5; i++)
        fixture_create(fixture, NODE_ROOT_INODE, "f", false, i + 1, &inode, &handles[i]);
    fixture_flock(fixture, 1, inode, handles[0], NODE_FLOCK_EXCLUSIVE, true, 1);
    for (uint32_t i = 1; i < 3; i++)
        tap_equal(
            fixture_flock(fixture, 1 + i, inode, handles[i], NODE_FLOCK_EXCLUSIVE, true, i + 1),
            -EINPROGRESS, "a waiter within the limit is queued");
    tap_equal(fixture_flock(fixture, 4, inode, handles[3], NODE_FLOCK_EXCLUSIVE, true, 4), -ENOLCK,
              "one waiter too many: ENOLCK");
    tap_equal(fixture_flock(fixture, 4, inode, handles[3], NODE_FLOCK_EXCLUSIVE, false, 4),
              -EWOULDBLOCK, "a non-blocking flock gets EWOULDBLOCK at the limit of waiters");
    fixture_release(fixture, inode, handles[0]);
    tap_equal(error_of(fixture_reply(fixture, 2)), 0, "a release grants the first waiter");
    tap_equal(fixture_flock(fixture, 4, inode, handles[3], NODE_FLOCK_EXCLUSIVE, true, 4),
              -EINPROGRESS, "the grant makes room for another waiter");
    fixture_step(fixture,
                 &(struct node_event){.type = NODE_EVENT_INTERRUPT, .interrupt = {.slot = 4}});
    tap_equal(fixture_flock(fixture, 5, inode, handles[4], NODE_FLOCK_EXCLUSIVE, true, 5),
              -EINPROGRESS, "an interrupt makes room for another waiter");

    numbered(name, 1, 50);
    name[50] = 0;
    tap_equal(fixture_create(fixture, NODE_ROOT_INODE, name, true, 7, NULL, NULL), 0,
              "a long name is claimed");
    tap_equal(fixture_mkdir(fixture, NODE_ROOT_INODE, "too-long-a-name", NULL), -ENOSPC,
              "no room for the name of a lock: ENOSPC");
    tap_equal(fixture_create(fixture, NODE_ROOT_INODE, "too-long-a-name", true, 7, NULL, NULL),
              -ENOLCK, "no room for the name of a claim: ENOLCK");
    tap_equal(fixture_lookup(fixture, NODE_ROOT_INODE, "too-long-a-name", NULL), -ENOENT,
              "the refused name does not exist");
    tap_equal(fixture_create(fixture, NODE_ROOT_INODE, "g", true, 7, NULL, NULL), 0,
              "a third claim succeeds");
    tap_equal(fixture_create(fixture, NODE_ROOT_INODE, "h", true, 7, NULL, NULL), -ENOLCK,
              "a fourth claim fails: ENOLCK");
    tap_equal(fixture_named(fixture, NODE_OP_UNLINK, NODE_ROOT_INODE, "g", 7), 0,
              "unlink succeeds at the limit of claims");
    tap_equal(fixture_create(fixture, NODE_ROOT_INODE, "h", true, 7, NULL, NULL), 0,
              "unlink makes room for a claim");
    no_harm(fixture);
    fixture_close(fixture);
}

static void test_inodes(void)
{
    struct node_limits limits = fixture_limits;
    limits.inodes = 8;
    struct fixture *fixture = fixture_open(&limits);
    uint64_t locks[8] = {0};
    char name[LIMIT_NAME_BYTES + 1];
    uint32_t made = 0;
    for (int error = 0; !error; made += error == 0) {
        snprintf(name, sizeof name, "d%u", made);
        error = fixture_mkdir(fixture, NODE_ROOT_INODE, name, &locks[made]);
        if (error)
            tap_equal(error, -ENOLCK, "mkdir without an inode: ENOLCK");
    }
    tap_equal(made + 1, limits.inodes, "mkdir succeeds until the node's inodes are used up");
    tap_equal(lock_table_find(node_table(fixture->node), LOCK_TABLE_ROOT, span_of(name)), 0,
              "the lock that was made is undone");
    tap_equal(fixture_create(fixture, NODE_ROOT_INODE, "f", true, 7, NULL, NULL), -ENOLCK,
              "create without an inode: ENOLCK");
    tap_equal(node_claims_held(fixture->node), 0, "the failed create holds nothing");
    tap_equal(fixture_lookup(fixture, NODE_ROOT_INODE, "d0", NULL), 0,
              "a lookup of a known name needs no new inode");
    forget(fixture, locks[0]);
    forget(fixture, locks[0]);
    tap_equal(fixture_create(fixture, NODE_ROOT_INODE, "f", true, 7, NULL, NULL), -ENOLCK,
              "create fails with only one of its two inodes free: ENOLCK");
    tap_equal(node_claims_held(fixture->node), 0, "the grant of the failed create is released");
    forget(fixture, locks[1]);
    tap_equal(fixture_create(fixture, NODE_ROOT_INODE, "f", true, 7, NULL, NULL), 0,
              "create succeeds with two inodes free");
    tap_equal(fixture_lookup(fixture, NODE_ROOT_INODE, "d0", NULL), -ENOLCK,
              "a lookup without a free inode: ENOLCK");
    no_harm(fixture);
    fixture_close(fixture);

    /* The room for their names. */
    fixture = fixture_open(&limits);
    uint64_t inodes[2], handles[2];
    for (uint32_t i = 0; i < 2; i++) {
        numbered(name, i, LIMIT_NAME_BYTES);
        name[LIMIT_NAME_BYTES] = 0;
        tap_equal(fixture_create(fixture, NODE_ROOT_INODE, name, false, 7, &inodes[i], &handles[i]),
                  0, "a long name is opened");
    }
    numbered(name, 2, LIMIT_NAME_BYTES);
    tap_equal(fixture_create(fixture, NODE_ROOT_INODE, name, true, 7, NULL, NULL), -ENOLCK,
              "create without room for its name: ENOLCK");
    tap_equal(fixture_mkdir(fixture, NODE_ROOT_INODE, name, NULL), -ENOLCK,
              "mkdir without room for its name: ENOLCK");
    fixture_release(fixture, inodes[0], handles[0]);
    forget(fixture, inodes[0]);
    tap_equal(fixture_create(fixture, NODE_ROOT_INODE, name, true, 7, NULL, NULL), 0,
              "a closed and forgotten file makes room for a name");
    no_harm(fixture);
    fixture_close(fixture);
}

/* Entries on their way into the log, and their bytes. */
static void test_pending(bool bytes)
{
    enum { HELD = 8 };
    struct node_limits limits = fixture_limits;
    limits.pending_entries = bytes ? 1024 : 64;
    limits.pending_bytes = bytes ? 128 << 10 : 1 << 20;
    struct fixture *fixture = fixture_open(&limits);
    uint64_t inodes[HELD], handles[HELD];
    char name[LIMIT_NAME_BYTES + 1];
    static char text[LIMIT_CONTENT_BYTES + 1];
    memset(text, 'x', LIMIT_CONTENT_BYTES);
    for (uint32_t i = 0; i < HELD; i++)
        fixture_create(fixture, NODE_ROOT_INODE, numbered(name, i, 0).data, true, 7, &inodes[i],
                       &handles[i]);
    fixture->auto_persist = false;
    uint32_t slot = 1;
    int error = -EINPROGRESS;
    while (error == -EINPROGRESS && slot < FIXTURE_SLOTS - HELD) {
        struct node_request mkdir = {
            .op = NODE_OP_MKDIR, .inode = NODE_ROOT_INODE, .name = numbered(name, 100 + slot, 0)};
        struct node_request write = {.op = NODE_OP_WRITE,
                                     .inode = inodes[0],
                                     .handle = handles[0],
                                     .write = {.data = span_of(text)}};
        error = error_of(fixture_request(fixture, bytes ? write : mkdir, slot++, 7));
    }
    tap_equal(error, -ENOLCK, "too many %s in flight: ENOLCK", bytes ? "bytes" : "entries");
    if (!bytes)
        tap_equal(fixture_create(fixture, NODE_ROOT_INODE, "f", true, 7, NULL, NULL), -ENOLCK,
                  "a new claim is refused while pending entries are full");
    for (uint32_t i = 0; i < HELD; i += 2) {
        struct node_request unlink = {
            .op = NODE_OP_UNLINK, .inode = NODE_ROOT_INODE, .name = numbered(name, i, 0)};
        tap_equal(error_of(fixture_request(fixture, unlink, slot++, 7)), -EINPROGRESS,
                  "an unlink finds room");
        fixture_release(fixture, inodes[i], handles[i]);
        fixture_release(fixture, inodes[i + 1], handles[i + 1]);
    }
    no_harm(fixture);
    fixture_persist(fixture);
    no_harm(fixture);
    tap_equal(node_claims_held(fixture->node), 0,
              "all claims are released despite full pending entries");
    fixture->auto_persist = true;
    tap_equal(fixture_create(fixture, NODE_ROOT_INODE, "f", true, 7, NULL, NULL), 0,
              "there is room again when the pending entries are durable");
    fixture_close(fixture);
}

int main(void)
{
    test_locks();
    test_names_bytes();
    test_claims_and_waiters();
    test_sessions();
    test_results();
    test_depth();
    test_ordinary_files();
    test_delayed_files();
    test_many_delays();
    test_handles();
    test_control_readers();
    test_contents();
    test_names_and_depth();
    test_small_node();
    test_inodes();
    test_pending(false);
    test_pending(true);
    return tap_done();
}

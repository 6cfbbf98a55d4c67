/*
 * Tests byte-range locks in the lock table. After individual cases, random commands are compared
 * with a model that tracks every byte, and the cost of many ranges is checked.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "fs/state/locks/conflict_queries.h"
#include "fs/state/saving/snapshot.h"
#include "fs/wire/command_codec.h"
#include "tests/lib/tap.h"

#define END UINT64_MAX

static const struct lock_table_limits limits = {
    .locks = 4,
    .claims = 40,
    .waiters = 20,
    .sessions = 4,
    .names_bytes = 1000,
    .contents_bytes = 1000,
};

struct world {
    void *memory;
    struct lock_table *table;
    uint64_t lock;
    uint64_t seq;
    struct effect effects[32]; /* of the last command; names are gone */
    size_t effects_count;
};

static void keep_effect(void *context, const struct effect *effect)
{
    struct world *world = context;
    if (world->effects_count < 32)
        world->effects[world->effects_count++] = *effect;
}

static struct command_result apply(struct world *world, struct command command)
{
    command.node = 1;
    command.incarnation = 100;
    if (command.type != COMMAND_INCARNATION)
        command.seq = ++world->seq;
    if (!command.lock)
        command.lock = world->lock;
    if (!command.name.len)
        command.name = (struct span){"f", 1};
    world->effects_count = 0;
    return lock_table_apply(world->table, &command, keep_effect, world);
}

static void world_init(struct world *world, const struct lock_table_limits *of)
{
    memset(world, 0, sizeof *world);
    world->memory = calloc(1, lock_table_size(of));
    world->table = lock_table_init(world->memory, of);
    world->lock = LOCK_TABLE_ROOT;
    apply(world, (struct command){.type = COMMAND_INCARNATION});
}

/* Another lock, of which so many may be held. */
static void use_lock(struct world *world, uint32_t limit)
{
    world->lock = apply(world, (struct command){.type = COMMAND_MKDIR, .name = {"lock", 4}}).lock;
    apply(world, (struct command){.type = COMMAND_SET_LOCK,
                                  .set.attributes = ATTRIBUTE_LIMIT,
                                  .set.limit = limit});
}

static struct command request(uint64_t owner, enum claim_mode mode, uint64_t start, uint64_t end)
{
    return (struct command){.type = COMMAND_ACQUIRE,
                            .handle = owner,
                            .claim.owner = owner,
                            .claim.kind = CLAIM_FCNTL,
                            .claim.mode = mode,
                            .claim.range_start = start,
                            .claim.range_end = end};
}

static struct command_result lock(struct world *world, uint64_t owner, enum claim_mode mode,
                                  uint64_t start, uint64_t end)
{
    return apply(world, request(owner, mode, start, end));
}

static struct command_result wait_for(struct world *world, uint64_t owner, enum claim_mode mode,
                                      uint64_t start, uint64_t end)
{
    struct command command = request(owner, mode, start, end);
    command.claim.wait = true;
    return apply(world, command);
}

static int unlock(struct world *world, uint64_t owner, uint64_t start, uint64_t end)
{
    struct command command = request(owner, CLAIM_SHARED, start, end);
    command.type = COMMAND_UNLOCK;
    return apply(world, command).error;
}

static void cancel(struct world *world, uint64_t handle, uint64_t seq)
{
    apply(world, (struct command){.type = COMMAND_CANCEL, .handle = handle, .cancel.seq = seq});
}

static bool read_lock(struct world *world, uint64_t start, uint64_t end, enum claim_mode mode,
                      struct claim_view *ret_view)
{
    struct fcntl_request by = {
        .node = 1, .handle = 999, .owner = 999, .mode = mode, .start = start, .end = end};
    return lock_table_get_obstacle(world->table, world->lock, (struct span){"f", 1}, &by, NULL,
                                   ret_view);
}

/* What an owner has of bytes 0 to 9, as another owner meets it: R, W, or -. */
static const char *bytes(struct world *world)
{
    static char text[11];
    for (uint64_t i = 0; i < 10; i++) {
        struct claim_view view;
        text[i] = '-';
        if (read_lock(world, i, i, CLAIM_EXCLUSIVE, &view))
            text[i] = view.claim_mode == CLAIM_SHARED ? 'R' : 'W';
    }
    return text;
}

static bool has_granted(const struct world *world, uint64_t owner)
{
    bool found = false;
    for (size_t i = 0; i < world->effects_count; i++)
        found =
            found || (world->effects[i].type == EFFECT_GRANTED && world->effects[i].owner == owner);
    return found;
}

static size_t count_effects(const struct world *world, enum effect_type type)
{
    size_t count = 0;
    for (size_t i = 0; i < world->effects_count; i++)
        count += world->effects[i].type == type;
    return count;
}

static void tap_bytes(struct world *world, const char *expected, const char *what)
{
    const char *got = bytes(world);
    tap_ok(strcmp(got, expected) == 0, "%s: %s", what, got);
}

/* POSIX rules */

static void test_own_ranges(void)
{
    struct world world;
    world_init(&world, &limits);
    uint64_t first = lock(&world, 1, CLAIM_SHARED, 0, 9).token;
    tap_ok(lock(&world, 1, CLAIM_EXCLUSIVE, 3, 5).token == first + 1, "a range has its own token");
    tap_bytes(&world, "RRRWWWRRRR", "a request replaces what its owner had of the range");
    tap_equal(count_effects(&world, EFFECT_ENDED), 0, "the rest of the replaced range stays held");
    struct range_view range;
    tap_ok(lock_table_next_range(world.table, first, 0, &range) && range.end == 2 &&
               lock_table_next_range(world.table, first, 3, &range) && range.start == 6 &&
               range.end == 9,
           "the rest is two byte ranges under the old token");
    unlock(&world, 1, 4, 7);
    tap_bytes(&world, "RRRW----RR", "an unlock cuts a hole");
    struct claim_view view;
    tap_ok(read_lock(&world, 0, END, CLAIM_SHARED, &view) && view.range_start == 3 &&
               view.range_end == 3 && view.claim_mode == CLAIM_EXCLUSIVE,
           "a reader conflicts with the write range");
    tap_ok(read_lock(&world, 0, END, CLAIM_EXCLUSIVE, &view) && view.range_start == 0 &&
               view.range_end == 2 && view.token == first,
           "a writer conflicts with the first range");
    tap_ok(lock(&world, 1, CLAIM_SHARED, 8, 8).already_held,
           "a request for held bytes is already held");
    struct command_result result = lock(&world, 1, CLAIM_SHARED, 3, 20);
    tap_ok(!result.already_held && result.converted,
           "a request for partly held bytes is a conversion");
    tap_ok(read_lock(&world, 1, 1, CLAIM_EXCLUSIVE, &view) && view.range_start == 0 &&
               view.range_end == 20 && view.token == first,
           "adjacent ranges are reported as one");
    unlock(&world, 1, 0, END);
    const struct lock_table_counts counts = lock_table_get_counts(world.table);
    tap_ok(!counts.claims && !counts.ranges, "unlocking all leaves nothing");
    tap_equal(count_effects(&world, EFFECT_ENDED), 2, "unlocking all ends each claim once");
    free(world.memory);
}

static void test_others_ranges(void)
{
    struct world world;
    world_init(&world, &limits);
    lock(&world, 1, CLAIM_EXCLUSIVE, 0, 4);
    tap_ok(lock(&world, 2, CLAIM_EXCLUSIVE, 5, END).token != 0, "disjoint ranges do not conflict");
    tap_equal(lock(&world, 3, CLAIM_SHARED, 4, 4).error, -EWOULDBLOCK,
              "overlapping ranges conflict");
    tap_equal(lock(&world, 3, CLAIM_SHARED, END, END).error, -EWOULDBLOCK,
              "ranges conflict on the last byte");
    struct command flock = {.type = COMMAND_ACQUIRE,
                            .handle = 7,
                            .claim.kind = CLAIM_FLOCK,
                            .claim.mode = CLAIM_SHARED};
    unlock(&world, 2, 0, END);
    tap_equal(apply(&world, flock).error, -EWOULDBLOCK, "flock conflicts with any range");
    unlock(&world, 1, 0, END);
    tap_ok(apply(&world, flock).token != 0, "flock is granted when all ranges are unlocked");
    tap_equal(lock(&world, 1, CLAIM_EXCLUSIVE, 9, 9).error, -EWOULDBLOCK,
              "a write range conflicts with a shared flock");
    tap_ok(lock(&world, 1, CLAIM_SHARED, 9, 9).token != 0,
           "a read range is granted beside a shared flock");
    free(world.memory);
}

static void test_resources(void)
{
    struct world world;
    world_init(&world, &limits);
    use_lock(&world, 1);
    lock(&world, 1, CLAIM_EXCLUSIVE, 0, 4);
    struct command other = request(2, CLAIM_EXCLUSIVE, 4, 9);
    other.name = (struct span){"g", 1};
    tap_equal(apply(&world, other).error, -EWOULDBLOCK, "limit 1: files compete by their bytes");
    other.claim.range_start = 5;
    tap_ok(apply(&world, other).token != 0,
           "limit 1: disjoint ranges of two files do not conflict");
    struct command set = {
        .type = COMMAND_SET_LOCK, .set.attributes = ATTRIBUTE_LIMIT, .set.limit = 2};
    tap_equal(apply(&world, set).error, -EINVAL, "a limit of 2 is refused while ranges are held");
    set.set.limit = 1;
    tap_equal(apply(&world, set).error, 0,
              "the current limit may be set again while ranges are held");
    unlock(&world, 1, 0, END);
    other.type = COMMAND_UNLOCK;
    apply(&world, other);
    set.set.limit = 2;
    tap_equal(apply(&world, set).error, 0, "a limit of 2 is accepted when the ranges are gone");
    tap_equal(lock(&world, 1, CLAIM_SHARED, 0, 4).error, -EINVAL,
              "limit 2: a lock of a range is refused");
    tap_equal(unlock(&world, 1, 0, 4), -EINVAL, "limit 2: an unlock of a range is refused");
    tap_ok(lock(&world, 1, CLAIM_EXCLUSIVE, 0, END).token != 0, "limit 2: a whole file is granted");
    tap_ok(lock(&world, 2, CLAIM_EXCLUSIVE, 0, END).token != 0,
           "limit 2: a second whole-file lock is granted");
    tap_equal(lock(&world, 3, CLAIM_SHARED, 0, END).error, -EWOULDBLOCK,
              "limit 2: a third lock is refused");
    free(world.memory);
}

/* Waiting */

static void test_waiters(void)
{
    struct world world;
    world_init(&world, &limits);
    lock(&world, 1, CLAIM_EXCLUSIVE, 0, 4);
    tap_ok(wait_for(&world, 2, CLAIM_EXCLUSIVE, 3, 6).queued, "a conflicting range waits");
    tap_ok(lock(&world, 3, CLAIM_EXCLUSIVE, 7, 9).token != 0, "a disjoint range passes the waiter");
    tap_ok(lock(&world, 4, CLAIM_EXCLUSIVE, 6, 6).token != 0,
           "a non-blocking request for a free byte passes the waiter");
    tap_equal(lock(&world, 8, CLAIM_SHARED, 6, 6).error, -EWOULDBLOCK,
              "a non-blocking request for a held byte is refused");
    lock(&world, 4, CLAIM_SHARED, 6, 6);
    tap_ok(lock(&world, 8, CLAIM_SHARED, 6, 6).token != 0,
           "a non-blocking reader joins a reader although a writer waits");
    unlock(&world, 8, 6, 6);
    unlock(&world, 4, 6, 6);
    tap_ok(wait_for(&world, 4, CLAIM_SHARED, 6, 6).queued &&
               wait_for(&world, 5, CLAIM_SHARED, 0, 0).queued,
           "a blocking request queues behind earlier waiters although the byte is free");
    tap_ok(lock(&world, 5, CLAIM_SHARED, 20, 20).token != 0 &&
               wait_for(&world, 6, CLAIM_SHARED, 6, 6).queued,
           "a second reader also queues behind the waiting writer");
    unlock(&world, 1, 0, 0);
    tap_ok(has_granted(&world, 5) && count_effects(&world, EFFECT_GRANTED) == 1,
           "an unlock grants only the waiter whose bytes are free");
    unlock(&world, 1, 0, END);
    tap_ok(has_granted(&world, 2) && count_effects(&world, EFFECT_GRANTED) == 1,
           "the next unlock grants the writer");
    unlock(&world, 2, 5, END);
    tap_ok(has_granted(&world, 4) && has_granted(&world, 6),
           "the writer's unlock grants both readers");
    free(world.memory);
}

static void test_row_18(void)
{
    struct world world;
    world_init(&world, &limits);
    lock(&world, 1, CLAIM_SHARED, 0, 9);
    tap_ok(wait_for(&world, 2, CLAIM_EXCLUSIVE, 0, 9).queued,
           "row 18: a writer waits for a reader");
    struct command_result result = wait_for(&world, 1, CLAIM_EXCLUSIVE, 0, 9);
    tap_ok(result.token && result.converted,
           "the reader's upgrade is granted before the waiting writer");
    unlock(&world, 1, 0, 9);
    tap_ok(has_granted(&world, 2), "the writer is granted after the reader's unlock");
    unlock(&world, 2, 0, 9);
    lock(&world, 1, CLAIM_SHARED, 0, 9);
    lock(&world, 3, CLAIM_SHARED, 0, 9);
    tap_ok(wait_for(&world, 1, CLAIM_EXCLUSIVE, 2, 5).queued,
           "an upgrade waits beside another reader");
    tap_bytes(&world, "RRRRRRRRRR", "a waiting upgrade keeps the read range");
    unlock(&world, 3, 0, 9);
    tap_ok(has_granted(&world, 1), "the upgrade is granted when the other reader unlocks");
    tap_bytes(&world, "RRWWWWRRRR", "the granted upgrade converts only its bytes");
    free(world.memory);
}

/* Giving up */

static void test_row_4(void)
{
    struct world world;
    world_init(&world, &limits);
    uint64_t first = lock(&world, 1, CLAIM_SHARED, 2, 5).token;
    uint64_t token = lock(&world, 1, CLAIM_EXCLUSIVE, 0, 9).token;
    cancel(&world, 1, world.seq);
    tap_bytes(&world, "--RRRR----", "row 4: an upgrade that is cancelled leaves the read range");
    tap_equal(count_effects(&world, EFFECT_ENDED), 0, "the cancelled upgrade ends no claim");
    struct claim_view view;
    tap_ok(!lock_table_find_token(world.table, first, &view) &&
               lock_table_find_token(world.table, token, &view) && view.claim_mode == CLAIM_SHARED,
           "the read range keeps the token of the cancelled upgrade");
    cancel(&world, 1, world.seq - 1);
    tap_bytes(&world, "--RRRR----", "a second cancel changes nothing");
    lock(&world, 2, CLAIM_SHARED, 9, 9);
    wait_for(&world, 1, CLAIM_EXCLUSIVE, 0, 9);
    cancel(&world, 1, world.seq);
    tap_equal(count_effects(&world, EFFECT_DROPPED), 1, "a cancel drops a waiting request");
    tap_bytes(&world, "--RRRR---R", "the cancel of a waiter changes no held byte");
    free(world.memory);
}

static void test_row_26(void)
{
    struct world world;
    world_init(&world, &limits);
    lock(&world, 1, CLAIM_EXCLUSIVE, 0, 9);
    lock(&world, 1, CLAIM_SHARED, 0, 9);
    uint64_t downgrade = world.seq;
    lock(&world, 2, CLAIM_SHARED, 0, 9);
    cancel(&world, 1, downgrade);
    tap_ok(lock(&world, 3, CLAIM_SHARED, 0, 9).token != 0,
           "row 26: a downgrade that is cancelled does not come back as a writer");
    unlock(&world, 1, 0, END);
    unlock(&world, 2, 0, END);
    unlock(&world, 3, 0, END);

    lock(&world, 1, CLAIM_EXCLUSIVE, 0, 9);
    uint64_t first = world.seq;
    tap_ok(lock(&world, 1, CLAIM_EXCLUSIVE, 3, 5).already_held,
           "a second thread finds a part held");
    cancel(&world, 1, first);
    tap_bytes(&world, "---WWW----", "the second thread's part stays when the first thread cancels");
    unlock(&world, 1, 0, END);

    lock(&world, 1, CLAIM_EXCLUSIVE, 0, 9);
    first = world.seq;
    lock(&world, 1, CLAIM_SHARED, 3, 5);
    unlock(&world, 1, 8, 8);
    cancel(&world, 1, first);
    tap_bytes(&world, "---RRR----",
              "a cancel keeps bytes locked since, and unlocked bytes stay free");
    cancel(&world, 1, first + 1);
    tap_bytes(&world, "---RRR----", "a cancelled conversion leaves the weaker mode");
    free(world.memory);
}

/* Room */

static void test_full(void)
{
    struct world world;
    world_init(&world, &limits);
    lock(&world, 1, CLAIM_EXCLUSIVE, 0, END);
    uint64_t at = 0;
    while (at < 1000 && !unlock(&world, 1, at * 2 + 1, at * 2 + 1))
        at++;
    struct lock_table_counts counts = lock_table_get_counts(world.table);
    tap_equal(at, (3 * (limits.claims + limits.waiters) - 2) / 2,
              "unlocks cut holes until the byte ranges are used up");
    tap_equal(unlock(&world, 1, at * 2 + 1, at * 2 + 1), -ENOLCK, "one hole too many: ENOLCK");
    tap_equal(counts.ranges, at + 1, "the refused unlock changes nothing");
    tap_equal(lock(&world, 2, CLAIM_EXCLUSIVE, 1, 1).error, -ENOLCK,
              "a grant is refused without room for byte ranges");
    tap_equal(wait_for(&world, 2, CLAIM_EXCLUSIVE, 0, 0).error, -ENOLCK,
              "a wait is refused without room for byte ranges");
    tap_equal(unlock(&world, 1, 0, 1), 0, "an unlock that needs no room succeeds");
    tap_equal(unlock(&world, 1, 0, END), 0, "an unlock of the whole file succeeds");
    counts = lock_table_get_counts(world.table);
    tap_ok(counts.ranges == 0 && counts.claims == 0,
           "the unlocks leave no byte range and no claim");

    /* A waiter that gets between many ranges of its own fills the gaps. */
    for (uint64_t i = 0; i < 8; i++)
        lock(&world, 1, CLAIM_SHARED, i * 4, i * 4);
    lock(&world, 2, CLAIM_SHARED, 40, 40);
    tap_ok(wait_for(&world, 1, CLAIM_EXCLUSIVE, 0, 100).queued,
           "a request over many byte ranges waits");
    at = 0;
    while (!lock(&world, 100 + at, CLAIM_SHARED, 200 + at * 2, 200 + at * 2).error)
        at++;
    tap_ok(at > 10, "%" PRIu64 " more ranges are granted until there is no room", at);
    unlock(&world, 2, 0, END);
    tap_ok(has_granted(&world, 1), "the waiter is granted although the byte ranges are used up");
    free(world.memory);
}

/* Snapshots and codec */

static bool copies(const struct lock_table *table)
{
    void *memory = calloc(1, lock_table_size(&limits));
    struct lock_table *copy = lock_table_init(memory, &limits);
    static struct lock_table_cursor cursor;
    static struct lock_table_restoring restoring;
    char buffer[LIMIT_SNAPSHOT_RECORD_BYTES];
    bool ok = true;
    size_t len;
    memset(&cursor, 0, sizeof cursor);
    memset(&restoring, 0, sizeof restoring);
    while (ok && (len = lock_table_save(table, &cursor, buffer)))
        ok = lock_table_restore(copy, &restoring, (struct span){buffer, len});
    ok = ok && restoring.is_complete && lock_table_digest(copy) == lock_table_digest(table);
    free(memory);
    return ok;
}

static void test_snapshot(void)
{
    struct world world;
    world_init(&world, &limits);
    lock(&world, 1, CLAIM_SHARED, 0, 9);
    lock(&world, 1, CLAIM_EXCLUSIVE, 3, END);
    unlock(&world, 1, 5, 5);
    unlock(&world, 1, 7, 7);
    lock(&world, 2, CLAIM_SHARED, 7, 7);
    wait_for(&world, 3, CLAIM_EXCLUSIVE, 7, 8);
    wait_for(&world, 1, CLAIM_EXCLUSIVE, 7, 7);
    uint64_t digest = lock_table_digest(world.table);
    tap_ok(copies(world.table), "ranges and waiters come back from a snapshot");
    lock(&world, 1, CLAIM_EXCLUSIVE, 6, 6);
    tap_ok(copies(world.table) && lock_table_digest(world.table) != digest,
           "a request for held bytes changes the digest and survives a snapshot");
    free(world.memory);
}

static void test_codec(void)
{
    static char buffer[LIMIT_COMMAND_BYTES];
    static struct codec_storage storage;
    struct command command = request(1, CLAIM_SHARED, 0, END);
    struct command back;
    command.name = (struct span){"f", 1};
    size_t whole = codec_encode_command(&command, buffer);
    tap_ok(codec_decode_command((struct span){buffer, whole}, &storage, &back) &&
               back.claim.range_start == 0 && back.claim.range_end == END,
           "a whole-file range survives the codec");
    command.claim.range_end = 0;
    size_t len = codec_encode_command(&command, buffer);
    tap_ok(len > whole && codec_decode_command((struct span){buffer, len}, &storage, &back) &&
               back.claim.range_start == 0 && back.claim.range_end == 0,
           "the first byte survives the codec, in a longer encoding");
    command.claim.range_start = command.claim.range_end = END;
    len = codec_encode_command(&command, buffer);
    tap_ok(codec_decode_command((struct span){buffer, len}, &storage, &back) &&
               back.claim.range_start == END && back.claim.range_end == END,
           "the last byte survives the codec");
    command.claim.range_end = END - 1;
    len = codec_encode_command(&command, buffer);
    tap_ok(!codec_decode_command((struct span){buffer, len}, &storage, &back),
           "a range that ends before it begins is no command");
}

/* At random */

enum { BYTES = 64, OWNERS = 5 };

static uint64_t random_state;

static uint64_t below(uint64_t n)
{
    random_state = random_state * 6364136223846793005U + 1442695040888963407U;
    return (random_state >> 33) % n;
}

static bool is_free(uint8_t held[OWNERS][BYTES], uint64_t owner, uint8_t mode, uint64_t start,
                    uint64_t end)
{
    for (uint64_t other = 0; other < OWNERS; other++)
        for (uint64_t i = start; other != owner && i <= end; i++)
            if (held[other][i] && (mode == CLAIM_EXCLUSIVE || held[other][i] == CLAIM_EXCLUSIVE))
                return false;
    return true;
}

/* Whether another owner meets what the model has: the first byte of each owner's. */
static bool agrees(struct world *world, uint8_t held[OWNERS][BYTES])
{
    uint64_t i = below(BYTES);
    struct claim_view view;
    bool found = read_lock(world, i, i, CLAIM_EXCLUSIVE, &view);
    bool expected = !is_free(held, OWNERS, CLAIM_EXCLUSIVE, i, i);
    if (found != expected || !found)
        return found == expected;
    const uint8_t *own = held[view.owner - 1];
    uint64_t start = i;
    uint64_t end = i;
    while (start && own[start - 1] == own[i])
        start--;
    while (end + 1 < BYTES && own[end + 1] == own[i])
        end++;
    return own[i] == view.claim_mode && start == view.range_start && end == view.range_end;
}

static void test_random(uint64_t steps)
{
    struct lock_table_limits large = limits;
    struct world world;
    uint8_t held[OWNERS][BYTES] = {{0}};
    bool ok = true;
    uint64_t step;
    uint64_t granted = 0;
    large.claims = 1000;
    world_init(&world, &large);
    for (step = 0; step < steps && ok; step++) {
        uint64_t owner = below(OWNERS);
        uint64_t start = below(BYTES);
        uint64_t end = start + below(BYTES - start);
        uint8_t mode = (uint8_t)below(3);
        if (below(3))
            end = start + below(end - start < 6 ? end - start + 1 : 6);
        if (!mode) {
            ok = unlock(&world, owner + 1, start, end) == 0;
        } else {
            struct command_result result = lock(&world, owner + 1, mode, start, end);
            bool free_for = is_free(held, owner, mode, start, end);
            ok = result.error == (free_for ? 0 : -EWOULDBLOCK);
            granted += !result.error;
            if (!free_for)
                continue;
        }
        for (uint64_t i = start; i <= end; i++)
            held[owner][i] = mode;
        ok = ok && agrees(&world, held);
    }
    for (uint64_t owner = 1; owner <= OWNERS; owner++)
        unlock(&world, owner, 0, END);
    const struct lock_table_counts counts = lock_table_get_counts(world.table);
    tap_ok(ok, "%" PRIu64 " of %" PRIu64 " random commands agree with single bytes", step, steps);
    tap_ok(granted > steps / 20 && !counts.claims && !counts.ranges,
           "%" PRIu64 " grants, and nothing is left", granted);
    free(world.memory);
}

/* Cost */

static double slowest; /* command, in seconds of CPU time */

static struct command_result timed(struct world *world, struct command command)
{
    clock_t start = clock();
    struct command_result result = apply(world, command);
    double seconds = (double)(clock() - start) / CLOCKS_PER_SEC;
    if (seconds > slowest)
        slowest = seconds;
    return result;
}

/* Many ranges on one file: of one owner, or each of another; then many who wait for them. */
static void test_cost(uint64_t ranges, bool one_owner)
{
    struct lock_table_limits large = limits;
    struct world world;
    int errors = 0;
    large.claims = 100000;
    large.waiters = 10000;
    slowest = 0;
    world_init(&world, &large);
    for (uint64_t i = 0; i < ranges; i++) {
        struct command command = request(one_owner ? 1 : 1 + i, CLAIM_EXCLUSIVE, i * 4, i * 4 + 1);
        command.handle = 1 + i % 100;
        errors += timed(&world, command).error != 0;
    }
    uint64_t waiters = ranges < LIMIT_RANGE_WAITERS ? ranges : LIMIT_RANGE_WAITERS;
    for (uint64_t i = 0; i < waiters; i++) {
        struct command command = request(1000000 + i, CLAIM_SHARED, i * 4, i * 4 + 3);
        command.handle = 1000 + i;
        command.claim.wait = true;
        errors += !timed(&world, command).queued;
    }
    struct command command = request(1, CLAIM_SHARED, 0, END);
    command.type = COMMAND_UNLOCK;
    for (uint64_t i = 0; i < (one_owner ? 1 : ranges); i++) {
        command.claim.owner = 1 + i;
        errors += timed(&world, command).error != 0;
    }
    const struct lock_table_counts counts = lock_table_get_counts(world.table);
    /* One command grants only a batch of the waiters. */
    tap_ok(!errors && counts.claims && counts.claims + counts.waiters == waiters,
           "%" PRIu64 " ranges of %s come and go", ranges, one_owner ? "one owner" : "many");
    tap_ok(slowest < 2, "no command takes long: %.3f s", slowest);
    free(world.memory);
}

int main(void)
{
    const char *seed = getenv("SEED");
    random_state = seed && *seed ? strtoull(seed, NULL, 0) : (uint64_t)time(NULL);
    tap_note("SEED=%" PRIu64, random_state);
    test_own_ranges();
    test_others_ranges();
    test_resources();
    test_waiters();
    test_row_18();
    test_row_4();
    test_row_26();
    test_full();
    test_snapshot();
    test_codec();
    test_random(100000);
    test_cost(LIMIT_FILE_RANGES - LIMIT_RANGE_WAITERS, true);
    test_cost(LIMIT_FILE_RANGES - LIMIT_RANGE_WAITERS, false);
    return tap_done();
}

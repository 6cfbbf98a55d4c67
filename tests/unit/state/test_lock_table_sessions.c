/* Sessions in the lock table, rule by rule: see fs/state/lock_table.h. Random commands meet the
 * same in test_lock_table_random. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "fs/state/lock_table.h"
#include "tests/lib/tap.h"

enum { NODES = 3, EFFECTS_MAX = 32 };

static const struct lock_table_limits limits = {
    .locks = 10,
    .claims = 50,
    .waiters = 20,
    .sessions = 8,
    .results = 4 * 4,
    .names_bytes = 1000,
    .contents_bytes = 20000,
    .files = 4,
};

struct world {
    void *memory;
    struct lock_table *table;
    uint64_t seqs[NODES + 1]; /* by node */
    uint64_t incarnations[NODES + 1];
    uint64_t lock; /* unlimited, with a delay */
    size_t effects_count;
    struct effect effects[EFFECTS_MAX]; /* of the last command */
};

static struct span span_of(const char *name)
{
    return (struct span){name, strlen(name)};
}

static void keep_effect(void *context, const struct effect *effect)
{
    struct world *world = context;
    if (world->effects_count < EFFECTS_MAX)
        world->effects[world->effects_count++] = *effect;
}

static struct command_result last_result;

static void keep_result(void *context, const struct command_result *result)
{
    (void)context;
    last_result = *result;
}

static struct command_result apply_as_it_is(struct world *world, const struct command *command)
{
    world->effects_count = 0;
    lock_table_apply_in_order(world->table, command, keep_result, keep_effect, world);
    return last_result;
}

/* The next command of its node, which is 1 unless it says so, or a leader's. */
static struct command_result apply(struct world *world, struct command command)
{
    if (!command_is_leaders(command.type)) {
        command.node = command.node ? command.node : 1;
        command.incarnation = world->incarnations[command.node];
        command.seq = ++world->seqs[command.node];
    }
    return apply_as_it_is(world, &command);
}

static const struct effect *find_effect(const struct world *world, enum effect_type type,
                                        uint64_t token)
{
    for (size_t i = 0; i < world->effects_count; i++)
        if (world->effects[i].type == type && (!token || world->effects[i].token == token))
            return &world->effects[i];
    return NULL;
}

static size_t count_effects(const struct world *world, enum effect_type type)
{
    size_t count = 0;
    for (size_t i = 0; i < world->effects_count; i++)
        count += world->effects[i].type == type;
    return count;
}

/* A start of a node, as the caller likes it. */
static int start_as(struct world *world, uint64_t node, struct command command)
{
    command.type = COMMAND_INCARNATION;
    command.node = node;
    command.incarnation = world->incarnations[node] + 10;
    command.replaces = world->incarnations[node];
    int error = apply_as_it_is(world, &command).error;
    if (!error) {
        world->incarnations[node] = command.incarnation;
        world->seqs[node] = 0;
    }
    return error;
}

static const struct command proved = {.boot_id = {1}, .file_device = 5, .file_inode = 6};

static struct command_result claim(struct world *world, uint64_t node, const char *name,
                                   uint64_t handle, enum claim_kind kind)
{
    return apply(world, (struct command){.type = COMMAND_ACQUIRE,
                                         .node = node,
                                         .lock = world->lock,
                                         .name = span_of(name),
                                         .handle = handle,
                                         .owner = handle,
                                         .kind = kind,
                                         .claim_mode = CLAIM_EXCLUSIVE,
                                         .ttl_ms = 10000,
                                         .wait = kind != CLAIM_CREATE});
}

static void set_delay(struct world *world, uint32_t delay_ms)
{
    apply(world, (struct command){.type = COMMAND_SET_LOCK,
                                  .lock = world->lock,
                                  .attributes = ATTRIBUTE_DELAY,
                                  .delay_ms = delay_ms});
}

static uint64_t created(struct world *world, const char *name, uint64_t handle)
{
    return claim(world, 1, name, handle, CLAIM_CREATE).token;
}

static bool is_held(const struct world *world, uint64_t token, struct claim_view *ret_view)
{
    return lock_table_find_token(world->table, token, ret_view);
}

static bool exists(const struct world *world, uint64_t token)
{
    struct claim_view view;
    return is_held(world, token, &view);
}

static uint32_t delays_count(const struct world *world)
{
    struct lock_table_counts counts;
    lock_table_get_counts(world->table, &counts);
    return counts.delays;
}

static int expire(struct world *world, uint64_t token, uint64_t node, uint64_t incarnation)
{
    return apply(world, (struct command){.type = COMMAND_EXPIRE_CLAIM,
                                         .token = token,
                                         .of_node = node,
                                         .of_incarnation = incarnation})
        .error;
}

static int of_session(struct world *world, enum command_type type, uint64_t node)
{
    return apply(world, (struct command){.type = type,
                                         .of_node = node,
                                         .of_incarnation = world->incarnations[node]})
        .error;
}

static struct world *world_open(void)
{
    struct world *world = calloc(1, sizeof *world);
    world->memory = calloc(1, lock_table_size(&limits));
    world->table = lock_table_init(world->memory, &limits);
    for (uint64_t node = 1; node <= NODES; node++)
        start_as(world, node, proved);
    world->lock = apply(world, (struct command){.type = COMMAND_MKDIR,
                                                .lock = LOCK_TABLE_ROOT,
                                                .name = span_of("lock")})
                      .lock;
    apply(world, (struct command){.type = COMMAND_SET_LOCK,
                                  .lock = world->lock,
                                  .attributes = ATTRIBUTE_LIMIT,
                                  .limit = 0});
    return world;
}

static void world_close(struct world *world)
{
    free(world->memory);
    free(world);
}

static void test_sequence(void)
{
    struct world *world = world_open();
    struct command command = {.type = COMMAND_RELEASE,
                              .node = 1,
                              .incarnation = world->incarnations[1],
                              .seq = world->seqs[1]};
    uint64_t digest = lock_table_digest(world->table);
    tap_equal(apply_as_it_is(world, &command).error, -EALREADY, "what was applied: EALREADY");
    command.seq += 2;
    tap_equal(apply_as_it_is(world, &command).error, -EPROTO, "a gap: EPROTO");
    command.seq = world->seqs[1] + 1;
    command.incarnation++;
    tap_equal(apply_as_it_is(world, &command).error, -ESTALE, "another incarnation: ESTALE");
    command.incarnation--;
    command.node = NODES + 1;
    tap_equal(apply_as_it_is(world, &command).error, -ESTALE, "a node without a session: ESTALE");
    tap_ok(lock_table_digest(world->table) == digest, "none of them changes anything");
    tap_equal(apply(world, (struct command){.type = COMMAND_REFUSED, .error = -ENOLCK}).error,
              -ENOLCK, "a refusal is the result");
    tap_equal(apply(world, (struct command){.type = COMMAND_RELEASE}).error, 0,
              "and takes a number");
    world_close(world);
}

static void test_results(void)
{
    struct world *world = world_open();
    struct command_result result;
    uint64_t token = claim(world, 2, "f", 1, CLAIM_CREATE).token;
    tap_ok(lock_table_get_result(world->table, 2, 1, &result) && result.token == token &&
               result.ttl_ms == 10000 && !result.error,
           "the result of a claim is kept");
    tap_ok(claim(world, 2, "f", 1, CLAIM_CREATE).error == -EEXIST &&
               lock_table_get_result(world->table, 2, 2, &result) && result.error == -EEXIST,
           "and of what is refused");
    claim(world, 3, "f", 1, CLAIM_FLOCK);
    tap_ok(lock_table_get_result(world->table, 3, 1, &result) && result.queued,
           "and of what waits");
    apply(world, (struct command){.type = COMMAND_RELEASE, .node = 2, .acked = 1});
    tap_ok(!lock_table_get_result(world->table, 2, 1, &result) &&
               lock_table_get_result(world->table, 2, 2, &result),
           "what is acknowledged is not");
    apply(world, (struct command){.type = COMMAND_RELEASE, .node = 2, .acked = UINT64_MAX});
    tap_ok(!lock_table_get_result(world->table, 2, 3, &result) &&
               lock_table_get_result(world->table, 2, 4, &result),
           "a command does not acknowledge itself");
    for (int i = 0; i < 4; i++)
        apply(world, (struct command){.type = COMMAND_RELEASE, .node = 3});
    tap_ok(!lock_table_get_result(world->table, 3, 1, &result) &&
               lock_table_get_result(world->table, 3, 2, &result),
           "the oldest goes where there is no more room");
    start_as(world, 3, proved);
    tap_ok(!lock_table_get_result(world->table, 3, 2, &result), "and all, with their session");
    apply(world, (struct command){.type = COMMAND_RELEASE, .node = 3});
    tap_ok(!lock_table_get_result(world->table, 3, 2, &result) &&
               lock_table_get_result(world->table, 3, 1, &result),
           "whose numbers begin anew");
    world_close(world);
}

static void test_void_incarnations(void)
{
    struct world *world = world_open();
    uint64_t token = claim(world, 1, "f", 1, CLAIM_FLOCK).token;
    struct command command = proved;
    command.type = COMMAND_INCARNATION;
    command.node = 1;
    command.incarnation = 1000;
    command.replaces = world->incarnations[1] + 1;
    uint64_t digest = lock_table_digest(world->table);
    tap_equal(apply_as_it_is(world, &command).error, -ESTALE, "it replaces another one: ESTALE");
    command.replaces = 0;
    tap_equal(apply_as_it_is(world, &command).error, -ESTALE, "it knows of no other one: ESTALE");
    command.replaces = command.incarnation = world->incarnations[1];
    tap_equal(apply_as_it_is(world, &command).error, -ESTALE, "it is that one: ESTALE");
    command.node = NODES + 1;
    command.incarnation = 1000;
    tap_equal(apply_as_it_is(world, &command).error, -ESTALE, "it replaces what is not: ESTALE");
    tap_ok(lock_table_digest(world->table) == digest && exists(world, token),
           "none of them changes anything");

    start_as(world, 1, (struct command){0});
    command.node = 1;
    command.replaces = world->incarnations[1];
    command.incarnation = world->incarnations[1] - 10;
    tap_equal(apply_as_it_is(world, &command).error, -ESTALE,
              "one that is there, and not current, does not return");
    world_close(world);
}

static void test_proved_dead(void)
{
    struct world *world = world_open();
    struct claim_view view;
    set_delay(world, 1000);
    uint64_t closes = created(world, "close", 1);
    uint64_t revoked = created(world, "revoked", 5);
    uint64_t flock = claim(world, 1, "flock", 2, CLAIM_FLOCK).token;
    claim(world, 2, "close", 1, CLAIM_FLOCK);
    claim(world, 2, "busy", 2, CLAIM_FLOCK);
    claim(world, 1, "busy", 6, CLAIM_FLOCK);
    apply(world,
          (struct command){
              .type = COMMAND_FORCE, .node = 2, .lock = world->lock, .name = span_of("revoked")});
    uint64_t older = world->incarnations[1];

    tap_equal(start_as(world, 1, proved), 0, "a daemon is proved dead");
    tap_equal(count_effects(world, EFFECT_ENDED), 3, "proved dead: its claims end");
    bool unclean = true;
    for (size_t i = 0; i < world->effects_count; i++) {
        const struct effect *effect = &world->effects[i];
        if (effect->type == EFFECT_ENDED)
            unclean = unclean && effect->unclean && effect->cause == CAUSE_INCARNATION &&
                      effect->same_boot && effect->incarnation == older;
    }
    tap_ok(unclean, "proved dead: as unclean, and of the older one");
    tap_ok(!exists(world, closes) && !exists(world, flock) && !exists(world, revoked),
           "proved dead: what ends with its handle, and what was revoked");
    tap_equal(count_effects(world, EFFECT_DELAYED), 3, "proved dead: leaves delays");
    tap_equal(count_effects(world, EFFECT_GRANTED), 0, "proved dead: so nobody gains by it");
    const struct effect *dropped = find_effect(world, EFFECT_DROPPED, 0);
    tap_ok(dropped && dropped->incarnation == older && dropped->cause == CAUSE_INCARNATION,
           "proved dead: the wait is over");
    struct session_view session;
    tap_ok(lock_table_get_session(world->table, 1, &session) && session.current &&
               !lock_table_next_claim_of(world->table, 1, older, 0, &view),
           "proved dead: nothing is left of the older one");
    world_close(world);
}

static void test_not_proved(void)
{
    const struct {
        uint64_t file_device;
        uint64_t file_inode;
        uint8_t boot_id;
    } otherwise[] = {
        {.boot_id = 2, .file_device = 5, .file_inode = 6},
        {.boot_id = 1, .file_device = 4, .file_inode = 6},
        {.boot_id = 1, .file_device = 5, .file_inode = 7},
        {.boot_id = 1},
    };
    for (size_t i = 0; i < sizeof otherwise / sizeof *otherwise; i++) {
        struct world *world = world_open();
        struct claim_view view;
        set_delay(world, 1000);
        uint64_t held = created(world, "f", 1);
        uint64_t other = claim(world, 1, "g", 2, CLAIM_FLOCK).token;
        claim(world, 2, "f", 1, CLAIM_FLOCK);
        claim(world, 2, "h", 2, CLAIM_FLOCK);
        claim(world, 1, "h", 3, CLAIM_FLOCK);
        uint64_t older = world->incarnations[1];
        const struct command starts = {.boot_id = {otherwise[i].boot_id},
                                       .file_device = otherwise[i].file_device,
                                       .file_inode = otherwise[i].file_inode};
        tap_equal(start_as(world, 1, starts), 0, "%zu: nothing is proved", i);
        tap_ok(world->effects_count == 1 && world->effects[0].type == EFFECT_DROPPED,
               "%zu: it only waits no more", i);
        tap_ok(is_held(world, held, &view) && !view.current && view.incarnation == older &&
                   view.handle == 1,
               "%zu: what it held it holds", i);
        apply(world, (struct command){.type = COMMAND_RELEASE, .handle = 1});
        apply(world, (struct command){.type = COMMAND_LOSE, .token = held});
        tap_equal(apply(world, (struct command){.type = COMMAND_UNLINK,
                                                .lock = world->lock,
                                                .name = span_of("f"),
                                                .token = held})
                      .error,
                  -EBUSY, "%zu: and the new one does not reach it", i);
        tap_ok(exists(world, held), "%zu: by no command", i);
        tap_equal(start_as(world, 1, proved), 0, "%zu: the next one", i);
        tap_ok(exists(world, held) && exists(world, other), "%zu: proves nothing of it either", i);
        tap_equal(expire(world, held, 1, world->incarnations[1]), -ESTALE,
                  "%zu: an expiry must name the session", i);
        tap_equal(expire(world, held, 1, older), 0, "%zu: its lease runs out", i);
        const struct effect *ended = find_effect(world, EFFECT_ENDED, held);
        tap_ok(ended && ended->unclean && ended->cause == CAUSE_EXPIRED &&
                   ended->incarnation == older && delays_count(world) == 1 &&
                   !find_effect(world, EFFECT_GRANTED, 0),
               "%zu: unclean, with a delay", i);
        tap_equal(apply(world, (struct command){.type = COMMAND_FORCE,
                                                .node = 2,
                                                .lock = world->lock,
                                                .name = span_of("g")})
                      .forced,
                  1, "%zu: FORCE reaches the other one", i);
        expire(world, other, 1, older);
        ended = find_effect(world, EFFECT_ENDED, other);
        tap_ok(ended && ended->cause == CAUSE_FORCED && ended->unclean,
               "%zu: which then ends as forced", i);
        uint32_t cursor = 0;
        struct session_view session;
        uint32_t sessions = 0;
        while (lock_table_walk_sessions(world->table, &cursor, &session))
            sessions++;
        tap_equal(sessions, NODES, "%zu: and the older session with it", i);
        world_close(world);
    }
}

static void test_lapsed(void)
{
    struct world *world = world_open();
    uint64_t held = created(world, "f", 1);
    uint64_t untold = created(world, "g", 2);
    struct command command = {.boot_id = {9}, .lapsed = true, .token = held};
    tap_equal(start_as(world, 1, command), 0, "a session has lapsed");
    const struct effect *ended = find_effect(world, EFFECT_ENDED, held);
    tap_ok(ended && ended->unclean && !ended->same_boot, "all that it held ends, as unclean");
    ended = find_effect(world, EFFECT_ENDED, untold);
    tap_ok(ended && !ended->unclean, "but what nobody was told of ends as clean");
    world_close(world);
}

static void test_expired_session(void)
{
    struct world *world = world_open();
    claim(world, 1, "f", 1, CLAIM_FLOCK);
    claim(world, 2, "f", 1, CLAIM_FLOCK);
    tap_equal(of_session(world, COMMAND_EXPIRE_SESSION, 1), -ESTALE, "a session with a claim");
    tap_equal(of_session(world, COMMAND_EXPIRE_SESSION, 2), 0, "one that only waits");
    const struct effect *dropped = find_effect(world, EFFECT_DROPPED, 0);
    tap_ok(dropped && dropped->cause == CAUSE_EXPIRED, "waits no more");
    tap_equal(of_session(world, COMMAND_EXPIRE_SESSION, 2), -ESTALE, "it has expired");
    tap_equal(of_session(world, COMMAND_SUSPECT, 2), -ESTALE, "it is no suspect");
    tap_equal(claim(world, 2, "g", 1, CLAIM_FLOCK).error, -ESTALE, "and says nothing");
    struct session_view session;
    tap_ok(lock_table_get_session(world->table, 2, &session) && session.ended && session.current,
           "its record stays");
    struct command command = {.type = COMMAND_INCARNATION, .node = 2, .incarnation = 999};
    tap_equal(apply_as_it_is(world, &command).error, -ESTALE, "to be named by the next one");
    tap_equal(start_as(world, 2, (struct command){0}), 0, "which begins");
    tap_equal(claim(world, 2, "g", 1, CLAIM_FLOCK).error, 0, "and goes on");
    world_close(world);
}

static void test_suspects(void)
{
    struct world *world = world_open();
    uint64_t held = claim(world, 1, "f", 1, CLAIM_FLOCK).token;
    claim(world, 2, "f", 1, CLAIM_FLOCK);
    claim(world, 3, "f", 1, CLAIM_FLOCK);
    struct claim_view view;
    tap_equal(of_session(world, COMMAND_SUSPECT, 2), 0, "the first in line is suspect");
    apply(world, (struct command){.type = COMMAND_RELEASE, .handle = 1});
    const struct effect *granted = find_effect(world, EFFECT_GRANTED, 0);
    tap_ok(!exists(world, held) && granted && granted->node == 3, "the second one is next");
    apply(world, (struct command){.type = COMMAND_RELEASE, .node = 3, .handle = 1});
    tap_equal(count_effects(world, EFFECT_GRANTED), 0, "a suspect is not granted what is free");
    tap_equal(claim(world, 3, "f", 2, CLAIM_CREATE).error, 0, "and is in nobody's way");
    tap_ok(lock_table_next_waiter(world->table, world->lock, 0, &view) && view.suspect,
           "it keeps its place");
    apply(world, (struct command){.type = COMMAND_RELEASE, .node = 3, .handle = 2});
    tap_equal(of_session(world, COMMAND_SOUND, 2), 0, "it is sound again");
    granted = find_effect(world, EFFECT_GRANTED, 0);
    tap_ok(granted && granted->node == 2, "and let in");
    apply(world, (struct command){.type = COMMAND_RELEASE, .node = 2, .handle = 1});

    struct command shared = {.type = COMMAND_ACQUIRE,
                             .lock = world->lock,
                             .name = span_of("f"),
                             .handle = 1,
                             .kind = CLAIM_FLOCK,
                             .claim_mode = CLAIM_SHARED,
                             .wait = true};
    apply(world, shared);
    claim(world, 2, "f", 1, CLAIM_FLOCK);
    shared.node = 3;
    tap_ok(apply(world, shared).queued, "a reader waits behind a writer");
    of_session(world, COMMAND_SUSPECT, 2);
    granted = find_effect(world, EFFECT_GRANTED, 0);
    tap_ok(granted && granted->node == 3, "until that is suspect");
    world_close(world);
}

static void test_force(void)
{
    struct world *world = world_open();
    set_delay(world, 1000);
    uint64_t token = created(world, "f", 1);
    uint64_t flock = claim(world, 1, "f", 1, CLAIM_FLOCK).token;
    struct command wait = {.type = COMMAND_ACQUIRE,
                           .node = 2,
                           .lock = world->lock,
                           .name = span_of("f"),
                           .handle = 1,
                           .kind = CLAIM_FCNTL,
                           .claim_mode = CLAIM_EXCLUSIVE,
                           .wait = true};
    apply(world, wait);
    struct command force = {.type = COMMAND_FORCE,
                            .node = 3,
                            .lock = world->lock,
                            .name = span_of("f"),
                            .token = flock};
    tap_equal(apply(world, force).forced, 2, "with a claim goes all that its handle holds");
    tap_equal(count_effects(world, EFFECT_REVOKED), 2, "its node learns of both");
    struct claim_view view;
    tap_ok(is_held(world, token, &view) && view.revoked, "they are held all the same");
    tap_equal(count_effects(world, EFFECT_GRANTED), 0, "and nobody gains by it");
    struct command_result again = apply(world, force);
    tap_ok(!again.error && again.forced == 0 && !world->effects_count, "once more: nothing new");
    force.token = token + 1000;
    tap_equal(apply(world, force).error, -ENODATA, "another one: ENODATA");
    tap_equal(
        apply(world, (struct command){.type = COMMAND_WRITE, .handle = 1, .data = span_of("x")})
            .error,
        -EPERM, "they are written to no more");
    apply(world, (struct command){.type = COMMAND_LOSE, .token = flock});
    apply(world, (struct command){.type = COMMAND_LOSE, .token = token});
    const struct effect *ended = find_effect(world, EFFECT_ENDED, token);
    tap_ok(ended && ended->cause == CAUSE_FORCED && !ended->unclean,
           "they end when their node says so");
    tap_ok(find_effect(world, EFFECT_GRANTED, 0) != NULL && delays_count(world) == 0,
           "as clean, for the next one");
    /* What a revoked handle waits for. */
    claim(world, 3, "g", 5, CLAIM_FLOCK);
    wait.name = span_of("g");
    wait.handle = 9;
    apply(world, wait);
    force.name = span_of("g");
    force.token = 0;
    force.node = 1;
    wait.node = 3;
    wait.handle = 5;
    wait.kind = CLAIM_FCNTL;
    apply(world, wait);
    tap_equal(apply(world, force).forced, 2, "a file: all claims on it");
    tap_equal(count_effects(world, EFFECT_DROPPED), 0, "others wait on");
    world_close(world);
}

static void test_force_drops_waits(void)
{
    struct world *world = world_open();
    struct command shared = {.type = COMMAND_ACQUIRE,
                             .lock = world->lock,
                             .name = span_of("f"),
                             .handle = 1,
                             .owner = 1,
                             .kind = CLAIM_FCNTL,
                             .claim_mode = CLAIM_SHARED,
                             .wait = true};
    apply(world, shared);
    shared.node = 2;
    apply(world, shared);
    shared.node = 1;
    shared.claim_mode = CLAIM_EXCLUSIVE;
    tap_ok(apply(world, shared).queued, "who holds waits for more");
    struct claim_view first;
    lock_table_next_claim(world->table, world->lock, 0, &first);
    apply(world, (struct command){.type = COMMAND_FORCE,
                                  .node = 3,
                                  .lock = world->lock,
                                  .name = span_of("f"),
                                  .token = first.token});
    const struct effect *dropped = find_effect(world, EFFECT_DROPPED, 0);
    tap_ok(dropped && dropped->cause == CAUSE_FORCED && dropped->node == 1,
           "which is over when it is forced");
    tap_equal(count_effects(world, EFFECT_REVOKED), 1, "others keep theirs");
    world_close(world);
}

static void test_lose(void)
{
    struct world *world = world_open();
    set_delay(world, 1000);
    uint64_t token = claim(world, 1, "f", 1, CLAIM_FLOCK).token;
    apply(world, (struct command){.type = COMMAND_LOSE, .node = 2, .token = token});
    tap_ok(exists(world, token), "nobody loses another one's claim");
    apply(world, (struct command){.type = COMMAND_LOSE, .token = token});
    const struct effect *ended = find_effect(world, EFFECT_ENDED, token);
    tap_ok(ended && ended->cause == CAUSE_LOST && ended->unclean && delays_count(world) == 1,
           "what is lost leaves a delay");
    token = claim(world, 1, "g", 1, CLAIM_FLOCK).token;
    apply(world, (struct command){.type = COMMAND_LOSE, .token = token, .clean = true});
    ended = find_effect(world, EFFECT_ENDED, token);
    tap_ok(ended && ended->cause == CAUSE_LOST && !ended->unclean && delays_count(world) == 1,
           "but not what nobody was told of");
    tap_equal(apply(world, (struct command){.type = COMMAND_LOSE, .token = token}).error, 0,
              "what is gone is gone");
    world_close(world);
}

static int set_ttl(struct world *world, uint32_t ttl_ms)
{
    return apply(world, (struct command){.type = COMMAND_SET_TTL, .ttl_ms = ttl_ms}).error;
}

static void test_default_directory(void)
{
    struct world *world = world_open();
    struct lock_view lock;
    struct command command = {
        .type = COMMAND_CREATE_DEFAULT_DIRECTORY, .name = {"f", 1}, .mode = 01777, .uid = 5};
    tap_equal(apply(world, command).error, 0, "a directory that a cluster begins with");
    const uint64_t made = lock_table_find(world->table, LOCK_TABLE_ROOT, command.name);
    tap_ok(lock_table_get_lock(world->table, made, &lock) && lock.mode == 01777 && lock.uid == 5 &&
               lock.release == RELEASE_NEVER,
           "is one for files");
    tap_equal(apply(world, (struct command){.type = COMMAND_RMDIR,
                                            .node = 1,
                                            .lock = LOCK_TABLE_ROOT,
                                            .name = command.name})
                  .error,
              0, "it is removed");
    tap_equal(apply(world, command).error, -EEXIST, "for good");
    command.name = (struct span){"g", 1};
    tap_equal(apply(world, command).error, -EEXIST, "there is one, whatever its name");
    world_close(world);

    world = world_open();
    const struct span taken = {"taken", 5};
    apply(world, (struct command){.type = COMMAND_MKDIR,
                                  .node = 1,
                                  .lock = LOCK_TABLE_ROOT,
                                  .name = taken,
                                  .mode = 0700});
    command.name = taken;
    tap_equal(apply(world, command).error, 0, "where its name is taken");
    lock_table_get_lock(world->table, lock_table_find(world->table, LOCK_TABLE_ROOT, taken), &lock);
    tap_ok(lock.limit == 1 && lock.mode == 0700, "what is there stays as it is");
    command.name = (struct span){"f", 1};
    tap_equal(apply(world, command).error, -EEXIST, "and none is made later");
    world_close(world);
}

static void test_settings(void)
{
    struct world *world = world_open();
    struct settings_view settings;
    struct command command = {
        .type = COMMAND_SETTINGS, .election_ms = 2, .heartbeat_ms = 3, .max_drift_permille = 4};
    tap_equal(claim(world, 1, "a", 1, CLAIM_FLOCK).ttl_ms, 10000, "the TTL that was asked for");
    tap_equal(apply(world, command).error, -EINVAL, "settings without a TTL: EINVAL");
    tap_equal(set_ttl(world, 20000), -EINVAL, "a TTL where there are no settings: EINVAL");
    command.ttl_ms = 20000;
    tap_equal(apply(world, command).error, 0, "settings");
    command.ttl_ms = 30000;
    tap_equal(apply(world, command).error, -EEXIST, "are made once: EEXIST");
    lock_table_get_settings(world->table, &settings);
    tap_ok(settings.ttl_ms == 20000 && settings.election_ms == 2 && settings.heartbeat_ms == 3 &&
               settings.max_drift_permille == 4,
           "the first ones stay");
    const struct command_result before = claim(world, 1, "b", 2, CLAIM_FLOCK);
    tap_equal(before.ttl_ms, 20000, "the cluster's TTL");
    tap_equal(set_ttl(world, 0), -EINVAL, "it cannot be 0");
    tap_equal(set_ttl(world, LIMIT_TTL_MS + 1), -EINVAL, "nor above the limit");
    tap_equal(set_ttl(world, LIMIT_TTL_MS), 0, "it can be the limit");
    tap_equal(set_ttl(world, 40000), 0, "or another one");
    lock_table_get_settings(world->table, &settings);
    tap_ok(settings.ttl_ms == 40000 && settings.election_ms == 2 && settings.heartbeat_ms == 3 &&
               settings.max_drift_permille == 4,
           "nothing else changes");
    tap_equal(claim(world, 1, "b2", 20, CLAIM_FLOCK).ttl_ms, 40000, "for later grants");
    struct claim_view held;
    tap_ok(lock_table_find_token(world->table, before.token, &held) && held.ttl_ms == 20000,
           "a claim keeps that of its grant");
    apply(world, (struct command){.type = COMMAND_SET_LOCK,
                                  .lock = world->lock,
                                  .attributes = ATTRIBUTE_TTL,
                                  .ttl_ms = 5000});
    tap_equal(claim(world, 1, "c", 3, CLAIM_FLOCK).ttl_ms, 5000, "the lock's");

    uint64_t token = claim(world, 1, "d", 4, CLAIM_FLOCK).token;
    command = (struct command){.type = COMMAND_TOKEN_FLOOR, .token = token + 1000};
    tap_equal(apply(world, command).error, 0, "a floor of tokens");
    command.token = 1;
    apply(world, command);
    tap_equal(claim(world, 1, "e", 5, CLAIM_FLOCK).token, token + 1001, "is never undercut");
    command.token = LIMIT_TOKEN_FLOOR + 1;
    tap_equal(apply(world, command).error, -EINVAL, "nor too high: EINVAL");
    world_close(world);
}

static void test_finds(void)
{
    struct world *world = world_open();
    struct claim_view view;
    uint64_t token = claim(world, 2, "f", 7, CLAIM_FLOCK).token;
    claim(world, 3, "f", 8, CLAIM_FLOCK);
    tap_ok(lock_table_find_claim(world->table, 2, 7, 1, &view) && view.token == token,
           "a claim by its command");
    tap_ok(!lock_table_find_claim(world->table, 2, 7, 2, &view) &&
               !lock_table_find_claim(world->table, 2, 8, 1, &view) &&
               !lock_table_find_claim(world->table, 3, 8, 1, &view),
           "and by no other");
    tap_ok(lock_table_find_waiter(world->table, 3, 8, 1, &view) && view.token == 0,
           "a waiter likewise");
    start_as(world, 2, (struct command){0});
    tap_ok(!lock_table_find_claim(world->table, 2, 7, 1, &view), "of the current session only");
    tap_ok(lock_table_find_token(world->table, token, &view), "but its number finds it");
    world_close(world);
}

int main(void)
{
    test_sequence();
    test_results();
    test_void_incarnations();
    test_proved_dead();
    test_not_proved();
    test_lapsed();
    test_expired_session();
    test_suspects();
    test_force();
    test_force_drops_waits();
    test_lose();
    test_default_directory();
    test_settings();
    test_finds();
    return tap_done();
}

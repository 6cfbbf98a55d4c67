/*
 * Tests each rule of fs/state/lock_table.h for sessions, which are the cluster's records of each
 * node's lease and claims. test_lock_table_random checks the same rules with random commands.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "fs/state/saving/snapshot.h"
#include "fs/state/sessions.h"
#include "tests/lib/span_of.h"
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
    command.start.replaces = world->incarnations[node];
    int error = apply_as_it_is(world, &command).error;
    if (!error) {
        world->incarnations[node] = command.incarnation;
        world->seqs[node] = 0;
    }
    return error;
}

static const struct command proved = {
    .start.boot_id = {1}, .start.file_device = 5, .start.file_inode = 6};

static struct command_result claim(struct world *world, uint64_t node, const char *name,
                                   uint64_t handle, enum claim_kind kind)
{
    return apply(world, (struct command){.type = COMMAND_ACQUIRE,
                                         .node = node,
                                         .lock = world->lock,
                                         .name = span_of(name),
                                         .handle = handle,
                                         .claim.owner = handle,
                                         .claim.kind = kind,
                                         .claim.mode = CLAIM_EXCLUSIVE,
                                         .claim.ttl_ms = 10000,
                                         .claim.wait = kind != CLAIM_CREATE});
}

static void set_delay(struct world *world, uint32_t delay_ms)
{
    apply(world, (struct command){.type = COMMAND_SET_LOCK,
                                  .lock = world->lock,
                                  .set.attributes = ATTRIBUTE_DELAY,
                                  .set.delay_ms = delay_ms});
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
    return lock_table_get_counts(world->table).delays;
}

static int expire(struct world *world, uint64_t token, uint64_t node, uint64_t incarnation)
{
    return apply(world, (struct command){.type = COMMAND_EXPIRE_CLAIM,
                                         .token = token,
                                         .session.node = node,
                                         .session.incarnation = incarnation})
        .error;
}

static int of_session(struct world *world, enum command_type type, uint64_t node)
{
    return apply(world, (struct command){.type = type,
                                         .session.node = node,
                                         .session.incarnation = world->incarnations[node]})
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
                                  .set.attributes = ATTRIBUTE_LIMIT,
                                  .set.limit = 0});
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
    tap_equal(apply_as_it_is(world, &command).error, -EALREADY, "a repeated command gets EALREADY");
    command.seq += 2;
    tap_equal(apply_as_it_is(world, &command).error, -EPROTO, "a command behind a gap gets EPROTO");
    command.seq = world->seqs[1] + 1;
    command.incarnation++;
    tap_equal(apply_as_it_is(world, &command).error, -ESTALE,
              "a command of another incarnation gets ESTALE");
    command.incarnation--;
    command.node = NODES + 1;
    tap_equal(apply_as_it_is(world, &command).error, -ESTALE,
              "a command of a node without a session gets ESTALE");
    tap_ok(lock_table_digest(world->table) == digest, "void commands change nothing");
    tap_equal(
        apply(world, (struct command){.type = COMMAND_REFUSED, .refused.error = -ENOLCK}).error,
        -ENOLCK, "the result of REFUSED is its error");
    tap_equal(apply(world, (struct command){.type = COMMAND_RELEASE}).error, 0,
              "REFUSED takes a sequence number");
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
           "the result of a refused claim is kept");
    claim(world, 3, "f", 1, CLAIM_FLOCK);
    tap_ok(lock_table_get_result(world->table, 3, 1, &result) && result.queued,
           "the result of a queued claim is kept");
    apply(world, (struct command){.type = COMMAND_RELEASE, .node = 2, .acked = 1});
    tap_ok(!lock_table_get_result(world->table, 2, 1, &result) &&
               lock_table_get_result(world->table, 2, 2, &result),
           "an acknowledged result is dropped");
    apply(world, (struct command){.type = COMMAND_RELEASE, .node = 2, .acked = UINT64_MAX});
    tap_ok(!lock_table_get_result(world->table, 2, 3, &result) &&
               lock_table_get_result(world->table, 2, 4, &result),
           "a command does not acknowledge itself");
    for (int i = 0; i < 4; i++)
        apply(world, (struct command){.type = COMMAND_RELEASE, .node = 3});
    tap_ok(!lock_table_get_result(world->table, 3, 1, &result) &&
               lock_table_get_result(world->table, 3, 2, &result),
           "the oldest result is dropped when there is no room");
    start_as(world, 3, proved);
    tap_ok(!lock_table_get_result(world->table, 3, 2, &result), "results end with their session");
    apply(world, (struct command){.type = COMMAND_RELEASE, .node = 3});
    tap_ok(!lock_table_get_result(world->table, 3, 2, &result) &&
               lock_table_get_result(world->table, 3, 1, &result),
           "sequence numbers restart with a new session");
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
    command.start.replaces = world->incarnations[1] + 1;
    uint64_t digest = lock_table_digest(world->table);
    tap_equal(apply_as_it_is(world, &command).error, -ESTALE,
              "an incarnation that replaces an unknown one gets ESTALE");
    command.start.replaces = 0;
    tap_equal(apply_as_it_is(world, &command).error, -ESTALE,
              "an incarnation that ignores the current one gets ESTALE");
    command.start.replaces = command.incarnation = world->incarnations[1];
    tap_equal(apply_as_it_is(world, &command).error, -ESTALE,
              "an incarnation that replaces itself gets ESTALE");
    command.node = NODES + 1;
    command.incarnation = 1000;
    tap_equal(apply_as_it_is(world, &command).error, -ESTALE,
              "an incarnation that replaces one of a node without any gets ESTALE");
    tap_ok(lock_table_digest(world->table) == digest && exists(world, token),
           "void incarnations change nothing");

    start_as(world, 1, (struct command){0});
    command.node = 1;
    command.start.replaces = world->incarnations[1];
    command.incarnation = world->incarnations[1] - 10;
    tap_equal(apply_as_it_is(world, &command).error, -ESTALE,
              "an older incarnation cannot become current again");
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
    tap_equal(count_effects(world, EFFECT_ENDED), 3, "proved dead: the daemon's claims end");
    bool unclean = true;
    for (size_t i = 0; i < world->effects_count; i++) {
        const struct effect *effect = &world->effects[i];
        if (effect->type == EFFECT_ENDED)
            unclean = unclean && effect->unclean && effect->cause == CAUSE_INCARNATION &&
                      effect->incarnation == older;
    }
    tap_ok(unclean, "proved dead: the claims end as unclean, under the older incarnation");
    tap_ok(!exists(world, closes) && !exists(world, flock) && !exists(world, revoked),
           "proved dead: created, flock and revoked claims are gone");
    tap_equal(count_effects(world, EFFECT_DELAYED), 3, "proved dead: each claim leaves a delay");
    tap_equal(count_effects(world, EFFECT_GRANTED), 0,
              "proved dead: no waiter is granted during the delays");
    const struct effect *dropped = find_effect(world, EFFECT_DROPPED, 0);
    tap_ok(dropped && dropped->incarnation == older && dropped->cause == CAUSE_INCARNATION,
           "proved dead: the wait is over");
    struct session_view session;
    tap_ok(lock_table_get_session(world->table, 1, &session) && session.current &&
               !lock_table_next_claim_of(world->table, 1, older, 0, &view),
           "proved dead: the older session is gone");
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
        const struct command starts = {.start.boot_id = {otherwise[i].boot_id},
                                       .start.file_device = otherwise[i].file_device,
                                       .start.file_inode = otherwise[i].file_inode};
        tap_equal(start_as(world, 1, starts), 0,
                  "case %zu: a start without proof of death is accepted", i);
        tap_ok(world->effects_count == 1 && world->effects[0].type == EFFECT_DROPPED,
               "case %zu: only the older session's wait is dropped", i);
        tap_ok(is_held(world, held, &view) && !view.current && view.incarnation == older &&
                   view.handle == 1,
               "case %zu: the older session keeps its claim", i);
        apply(world, (struct command){.type = COMMAND_RELEASE, .handle = 1});
        apply(world, (struct command){.type = COMMAND_LOSE, .token = held});
        tap_equal(apply(world, (struct command){.type = COMMAND_UNLINK,
                                                .lock = world->lock,
                                                .name = span_of("f"),
                                                .token = held})
                      .error,
                  -EBUSY, "case %zu: the new session cannot unlink the older claim", i);
        tap_ok(exists(world, held), "case %zu: no command of the new session ends the older claim",
               i);
        tap_equal(start_as(world, 1, proved), 0, "case %zu: a further start is accepted", i);
        tap_ok(exists(world, held) && exists(world, other),
               "case %zu: the further start leaves the oldest session's claims", i);
        tap_equal(expire(world, held, 1, world->incarnations[1]), -ESTALE,
                  "%zu: an expiry must name the session", i);
        tap_equal(expire(world, held, 1, older), 0,
                  "case %zu: the older claim expires by its lease", i);
        const struct effect *ended = find_effect(world, EFFECT_ENDED, held);
        tap_ok(ended && ended->unclean && ended->cause == CAUSE_EXPIRED &&
                   ended->incarnation == older && delays_count(world) == 1 &&
                   !find_effect(world, EFFECT_GRANTED, 0),
               "case %zu: the expiry is unclean and leaves a delay", i);
        tap_equal(apply(world, (struct command){.type = COMMAND_FORCE,
                                                .node = 2,
                                                .lock = world->lock,
                                                .name = span_of("g")})
                      .forced,
                  1, "case %zu: FORCE revokes the other claim of the older session", i);
        expire(world, other, 1, older);
        ended = find_effect(world, EFFECT_ENDED, other);
        tap_ok(ended && ended->cause == CAUSE_FORCED && ended->unclean,
               "case %zu: the revoked claim expires as forced", i);
        uint32_t cursor = 0;
        struct session_view session;
        uint32_t sessions = 0;
        while (lock_table_walk_sessions(world->table, &cursor, &session))
            sessions++;
        tap_equal(sessions, NODES, "case %zu: the older session ends with its last claim", i);
        world_close(world);
    }
}

static void test_lapsed(void)
{
    struct world *world = world_open();
    uint64_t held = created(world, "f", 1);
    uint64_t unreported = created(world, "g", 2);
    struct command command = {
        .start.boot_id = {9}, .start.lapsed = true, .start.last_reported_token = held};
    tap_equal(start_as(world, 1, command), 0, "a session has lapsed");
    const struct effect *ended = find_effect(world, EFFECT_ENDED, held);
    tap_ok(ended && ended->unclean, "a known claim of a lapsed session ends as unclean");
    ended = find_effect(world, EFFECT_ENDED, unreported);
    tap_ok(ended && !ended->unclean, "a grant that no caller saw ends as clean");
    world_close(world);
}

static void test_expired_session(void)
{
    struct world *world = world_open();
    claim(world, 1, "f", 1, CLAIM_FLOCK);
    claim(world, 2, "f", 1, CLAIM_FLOCK);
    tap_equal(of_session(world, COMMAND_EXPIRE_SESSION, 1), -ESTALE,
              "a session with a claim does not expire");
    tap_equal(of_session(world, COMMAND_EXPIRE_SESSION, 2), 0, "a session that only waits expires");
    const struct effect *dropped = find_effect(world, EFFECT_DROPPED, 0);
    tap_ok(dropped && dropped->cause == CAUSE_EXPIRED, "the expiry drops the session's wait");
    tap_equal(of_session(world, COMMAND_EXPIRE_SESSION, 2), -ESTALE,
              "a session does not expire twice");
    tap_equal(of_session(world, COMMAND_SUSPECT, 2), -ESTALE,
              "an expired session cannot become suspect");
    tap_equal(claim(world, 2, "g", 1, CLAIM_FLOCK).error, -ESTALE,
              "an expired session cannot claim");
    struct session_view session;
    tap_ok(lock_table_get_session(world->table, 2, &session) && session.ended && session.current,
           "the record of an expired session stays");
    struct command command = {.type = COMMAND_INCARNATION, .node = 2, .incarnation = 999};
    tap_equal(apply_as_it_is(world, &command).error, -ESTALE,
              "the next incarnation must name the expired one");
    tap_equal(start_as(world, 2, (struct command){0}), 0, "the next incarnation begins");
    tap_equal(claim(world, 2, "g", 1, CLAIM_FLOCK).error, 0, "the next incarnation can claim");
    world_close(world);
}

static void test_suspects(void)
{
    struct world *world = world_open();
    uint64_t held = claim(world, 1, "f", 1, CLAIM_FLOCK).token;
    claim(world, 2, "f", 1, CLAIM_FLOCK);
    claim(world, 3, "f", 1, CLAIM_FLOCK);
    struct claim_view view;
    tap_equal(of_session(world, COMMAND_SUSPECT, 2), 0, "the first waiter becomes suspect");
    apply(world, (struct command){.type = COMMAND_RELEASE, .handle = 1});
    const struct effect *granted = find_effect(world, EFFECT_GRANTED, 0);
    tap_ok(!exists(world, held) && granted && granted->node == 3,
           "the waiter behind the suspect is granted");
    apply(world, (struct command){.type = COMMAND_RELEASE, .node = 3, .handle = 1});
    tap_equal(count_effects(world, EFFECT_GRANTED), 0, "a suspect is not granted what is free");
    tap_equal(claim(world, 3, "f", 2, CLAIM_CREATE).error, 0,
              "a suspect waiter blocks no new claim");
    tap_ok(lock_table_next_waiter(world->table, world->lock, 0, &view) && view.suspect,
           "a suspect keeps its place");
    apply(world, (struct command){.type = COMMAND_RELEASE, .node = 3, .handle = 2});
    tap_equal(of_session(world, COMMAND_SOUND, 2), 0, "SOUND clears the suspicion");
    granted = find_effect(world, EFFECT_GRANTED, 0);
    tap_ok(granted && granted->node == 2, "the former suspect is granted");
    apply(world, (struct command){.type = COMMAND_RELEASE, .node = 2, .handle = 1});

    struct command shared = {.type = COMMAND_ACQUIRE,
                             .lock = world->lock,
                             .name = span_of("f"),
                             .handle = 1,
                             .claim.kind = CLAIM_FLOCK,
                             .claim.mode = CLAIM_SHARED,
                             .claim.wait = true};
    apply(world, shared);
    claim(world, 2, "f", 1, CLAIM_FLOCK);
    shared.node = 3;
    tap_ok(apply(world, shared).queued, "a reader waits behind a writer");
    of_session(world, COMMAND_SUSPECT, 2);
    granted = find_effect(world, EFFECT_GRANTED, 0);
    tap_ok(granted && granted->node == 3, "the reader is granted when the writer becomes suspect");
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
                           .claim.kind = CLAIM_FCNTL,
                           .claim.mode = CLAIM_EXCLUSIVE,
                           .claim.wait = true};
    apply(world, wait);
    struct command force = {.type = COMMAND_FORCE,
                            .node = 3,
                            .lock = world->lock,
                            .name = span_of("f"),
                            .token = flock};
    tap_equal(apply(world, force).forced, 2, "FORCE revokes all claims of the handle");
    tap_equal(count_effects(world, EFFECT_REVOKED), 2, "each revoked claim has an effect");
    struct claim_view view;
    tap_ok(is_held(world, token, &view) && view.revoked, "a revoked claim is still held");
    tap_equal(count_effects(world, EFFECT_GRANTED), 0, "a revocation grants no waiter");
    struct command_result again = apply(world, force);
    tap_ok(!again.error && again.forced == 0 && !world->effects_count,
           "a repeated FORCE changes nothing");
    force.token = token + 1000;
    tap_equal(apply(world, force).error, -ENODATA, "FORCE of an unknown token gets ENODATA");
    tap_equal(
        apply(world,
              (struct command){.type = COMMAND_WRITE, .handle = 1, .write.data = span_of("x")})
            .error,
        -EPERM, "a revoked claim cannot be written");
    apply(world, (struct command){.type = COMMAND_LOSE, .token = flock});
    apply(world, (struct command){.type = COMMAND_LOSE, .token = token});
    const struct effect *ended = find_effect(world, EFFECT_ENDED, token);
    tap_ok(ended && ended->cause == CAUSE_FORCED && !ended->unclean,
           "a revoked claim ends when its node confirms");
    tap_ok(find_effect(world, EFFECT_GRANTED, 0) != NULL && delays_count(world) == 0,
           "a confirmed revocation grants the next waiter without a delay");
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
    wait.claim.kind = CLAIM_FCNTL;
    apply(world, wait);
    tap_equal(apply(world, force).forced, 2,
              "FORCE without a token revokes all claims on the file");
    tap_equal(count_effects(world, EFFECT_DROPPED), 0, "FORCE drops no waits of others");
    world_close(world);
}

static void test_force_drops_waits(void)
{
    struct world *world = world_open();
    struct command shared = {.type = COMMAND_ACQUIRE,
                             .lock = world->lock,
                             .name = span_of("f"),
                             .handle = 1,
                             .claim.owner = 1,
                             .claim.kind = CLAIM_FCNTL,
                             .claim.mode = CLAIM_SHARED,
                             .claim.wait = true};
    apply(world, shared);
    shared.node = 2;
    apply(world, shared);
    shared.node = 1;
    shared.claim.mode = CLAIM_EXCLUSIVE;
    tap_ok(apply(world, shared).queued, "a holder waits for an upgrade");
    struct claim_view first;
    lock_table_next_claim(world->table, world->lock, 0, &first);
    apply(world, (struct command){.type = COMMAND_FORCE,
                                  .node = 3,
                                  .lock = world->lock,
                                  .name = span_of("f"),
                                  .token = first.token});
    const struct effect *dropped = find_effect(world, EFFECT_DROPPED, 0);
    tap_ok(dropped && dropped->cause == CAUSE_FORCED && dropped->node == 1,
           "FORCE drops the holder's wait");
    tap_equal(count_effects(world, EFFECT_REVOKED), 1, "FORCE leaves the claims of others");
    world_close(world);
}

static void test_lose(void)
{
    struct world *world = world_open();
    set_delay(world, 1000);
    uint64_t token = claim(world, 1, "f", 1, CLAIM_FLOCK).token;
    apply(world, (struct command){.type = COMMAND_LOSE, .node = 2, .token = token});
    tap_ok(exists(world, token), "LOSE from another node ends no claim");
    apply(world, (struct command){.type = COMMAND_LOSE, .token = token});
    const struct effect *ended = find_effect(world, EFFECT_ENDED, token);
    tap_ok(ended && ended->cause == CAUSE_LOST && ended->unclean && delays_count(world) == 1,
           "a lost claim leaves a delay");
    token = claim(world, 1, "g", 1, CLAIM_FLOCK).token;
    apply(world, (struct command){.type = COMMAND_LOSE, .token = token, .lose.clean = true});
    ended = find_effect(world, EFFECT_ENDED, token);
    tap_ok(ended && ended->cause == CAUSE_LOST && !ended->unclean && delays_count(world) == 1,
           "a clean loss leaves no delay");
    tap_equal(apply(world, (struct command){.type = COMMAND_LOSE, .token = token}).error, 0,
              "LOSE of an ended claim succeeds");
    world_close(world);
}

static int set_ttl(struct world *world, uint32_t ttl_ms)
{
    return apply(world, (struct command){.type = COMMAND_SET_TTL, .cluster.ttl_ms = ttl_ms}).error;
}

static void test_default_directory(void)
{
    struct world *world = world_open();
    struct lock_view lock;
    struct command command = {
        .type = COMMAND_CREATE_DEFAULT_DIRECTORY, .name = {"f", 1}, .mkdir.mode = 01777, .uid = 5};
    tap_equal(apply(world, command).error, 0, "the default directory is made");
    const uint64_t made = lock_table_find(world->table, LOCK_TABLE_ROOT, command.name);
    tap_ok(lock_table_get_lock(world->table, made, &lock) && lock.mode == 01777 && lock.uid == 5 &&
               lock.release == RELEASE_NEVER,
           "the default directory is a directory for files");
    tap_equal(apply(world, (struct command){.type = COMMAND_RMDIR,
                                            .node = 1,
                                            .lock = LOCK_TABLE_ROOT,
                                            .name = command.name})
                  .error,
              -EBUSY, "the default directory cannot be removed");
    tap_equal(apply(world, command).error, -EEXIST, "the default directory is not made twice");
    command.name = (struct span){"g", 1};
    tap_equal(apply(world, command).error, -EEXIST,
              "no second default directory is made under another name");
    world_close(world);

    world = world_open();
    const struct span taken = {"taken", 5};
    apply(world, (struct command){.type = COMMAND_MKDIR,
                                  .node = 1,
                                  .lock = LOCK_TABLE_ROOT,
                                  .name = taken,
                                  .mkdir.mode = 0700});
    command.name = taken;
    tap_equal(apply(world, command).error, 0,
              "the command succeeds where the default directory's name is taken");
    lock_table_get_lock(world->table, lock_table_find(world->table, LOCK_TABLE_ROOT, taken), &lock);
    tap_ok(lock.limit == 1 && lock.mode == 0700,
           "the lock that has the default directory's name is unchanged");
    command.name = (struct span){"f", 1};
    tap_equal(apply(world, command).error, -EEXIST,
              "no default directory is made after its name was taken");
    world_close(world);
}

static void test_settings(void)
{
    struct world *world = world_open();
    struct settings_view settings;
    struct command command = {.type = COMMAND_SETTINGS,
                              .cluster.election_ms = 2,
                              .cluster.heartbeat_ms = 3,
                              .cluster.max_drift_permille = 4};
    tap_equal(claim(world, 1, "a", 1, CLAIM_FLOCK).ttl_ms, 10000,
              "a claim gets the requested TTL while there are no settings");
    tap_equal(apply(world, command).error, -EINVAL, "settings without a TTL: EINVAL");
    tap_equal(set_ttl(world, 20000), -EINVAL, "a TTL where there are no settings: EINVAL");
    command.cluster.ttl_ms = 20000;
    tap_equal(apply(world, command).error, 0, "the first settings are accepted");
    command.cluster.ttl_ms = 30000;
    tap_equal(apply(world, command).error, -EEXIST, "second settings get EEXIST");
    settings = lock_table_get_settings(world->table);
    tap_ok(settings.ttl_ms == 20000 && settings.election_ms == 2 && settings.heartbeat_ms == 3 &&
               settings.max_drift_permille == 4,
           "the first settings stay");
    const struct command_result before = claim(world, 1, "b", 2, CLAIM_FLOCK);
    tap_equal(before.ttl_ms, 20000, "a claim gets the cluster's TTL");
    tap_equal(set_ttl(world, 0), -EINVAL, "the TTL cannot be 0");
    tap_equal(set_ttl(world, LIMIT_TTL_MS + 1), -EINVAL, "the TTL cannot exceed its limit");
    tap_equal(set_ttl(world, LIMIT_TTL_MS), 0, "the TTL can be at its limit");
    tap_equal(set_ttl(world, 40000), 0, "the TTL can be changed");
    settings = lock_table_get_settings(world->table);
    tap_ok(settings.ttl_ms == 40000 && settings.election_ms == 2 && settings.heartbeat_ms == 3 &&
               settings.max_drift_permille == 4,
           "a new TTL leaves the other settings");
    tap_equal(claim(world, 1, "b2", 20, CLAIM_FLOCK).ttl_ms, 40000, "later grants get the new TTL");
    struct claim_view held;
    tap_ok(lock_table_find_token(world->table, before.token, &held) && held.ttl_ms == 20000,
           "a claim keeps the TTL of its grant");
    apply(world, (struct command){.type = COMMAND_SET_LOCK,
                                  .lock = world->lock,
                                  .set.attributes = ATTRIBUTE_TTL,
                                  .set.ttl_ms = 5000});
    tap_equal(claim(world, 1, "c", 3, CLAIM_FLOCK).ttl_ms, 5000,
              "a lock's TTL overrides the cluster's");

    uint64_t token = claim(world, 1, "d", 4, CLAIM_FLOCK).token;
    command = (struct command){.type = COMMAND_TOKEN_FLOOR, .cluster.token_floor = token + 1000};
    tap_equal(apply(world, command).error, 0, "a floor of tokens is accepted");
    command.cluster.token_floor = 1;
    apply(world, command);
    tap_equal(claim(world, 1, "e", 5, CLAIM_FLOCK).token, token + 1001,
              "the next token is above the highest floor");
    command.cluster.token_floor = LIMIT_TOKEN_FLOOR + 1;
    tap_equal(apply(world, command).error, -EINVAL, "a floor above the limit gets EINVAL");
    world_close(world);
}

static void test_finds(void)
{
    struct world *world = world_open();
    struct claim_view view;
    uint64_t token = claim(world, 2, "f", 7, CLAIM_FLOCK).token;
    claim(world, 3, "f", 8, CLAIM_FLOCK);
    tap_ok(lock_table_find_claim(world->table, 2, 7, 1, &view) && view.token == token,
           "a claim is found by its command");
    tap_ok(!lock_table_find_claim(world->table, 2, 7, 2, &view) &&
               !lock_table_find_claim(world->table, 2, 8, 1, &view) &&
               !lock_table_find_claim(world->table, 3, 8, 1, &view),
           "a claim is not found by another command");
    start_as(world, 2, (struct command){0});
    tap_ok(!lock_table_find_claim(world->table, 2, 7, 1, &view),
           "a claim of an older session is not found by its command");
    tap_ok(lock_table_find_token(world->table, token, &view),
           "a claim of an older session is found by its token");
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

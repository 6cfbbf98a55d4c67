/*
 * Generates random commands for the lock table. It looks at the naive model, the table's reference
 * implementation, so that most commands refer to locks, claims and sessions that exist.
 */
#include "random_commands.h"

#include <stdio.h>
#include <string.h>

#include "rng.h"
#include "span_of.h"

static uint64_t below(struct random_commands *r, uint64_t n)
{
    return rng_advance(&r->random) % n;
}

static bool chance(struct random_commands *r, uint32_t percent)
{
    return below(r, 100) < percent;
}

/* Maps a small number to a handle or an owner. Two thirds are spread over all 64 bits, and the rest
 * stay small. */
static uint64_t spread(uint64_t n)
{
    return n % 3 == 0 ? n : n * 0x9e3779b97f4a7c15u;
}

static uint64_t handle_number(struct random_commands *r)
{
    return spread(below(r, r->profile->handles) + 1);
}

static uint64_t owner_number(struct random_commands *r)
{
    return spread(below(r, r->profile->owners) + 1);
}

static struct span name_of_file(struct random_commands *r)
{
    uint32_t half = r->profile->names / 2;
    return r->names[chance(r, 90) ? below(r, half) : below(r, r->profile->names)];
}

/* Locks mostly get other names than files, so that the two seldom collide. */
static struct span name_of_lock(struct random_commands *r)
{
    uint32_t half = r->profile->names / 2;
    return r->names[chance(r, 90) ? half + below(r, r->profile->names - half)
                                  : below(r, r->profile->names)];
}

static uint64_t some_lock(struct random_commands *r)
{
    if (chance(r, 2))
        return below(r, r->model->highest_lock + 3);
    if (chance(r, r->profile->at_root))
        return LOCK_TABLE_ROOT;
    return naive_lock_at(r->model, below(r, r->model->locks.count))->id;
}

static uint64_t deepest_lock(const struct random_commands *r)
{
    uint64_t deepest = LOCK_TABLE_ROOT;
    for (size_t i = 0; i < r->model->locks.count; i++) {
        uint64_t id = naive_lock_at(r->model, i)->id;
        if (naive_depth(r->model, id) > naive_depth(r->model, deepest))
            deepest = id;
    }
    return deepest;
}

/* Returns a random claim or waiter, or NULL if there is none. */
static const struct naive_claim *some_claim(struct random_commands *r)
{
    const struct naive_model *model = r->model;
    size_t count = model->claims.count + model->waiters.count;
    if (count == 0)
        return NULL;
    size_t n = below(r, count);
    return n < model->claims.count ? naive_claim_at(model, n)
                                   : naive_waiter_at(model, n - model->claims.count);
}

static const struct naive_claim *some_creator(struct random_commands *r)
{
    const struct naive_claim *claim = NULL;
    for (int tries = 0; tries < 5; tries++) {
        claim = some_claim(r);
        if (!claim || claim->kind == CLAIM_CREATE)
            break;
    }
    return claim;
}

static void choose_permissions(struct random_commands *r, uint32_t *mode, uint32_t *uid,
                               uint32_t *gid)
{
    *mode = (uint32_t)below(r, 010000);
    *uid = (uint32_t)below(r, 3) * 1000;
    *gid = (uint32_t)below(r, 3) * 100;
}

/* Returns a claim or waiter of this handle, or NULL. */
static const struct naive_claim *claim_of_handle(const struct random_commands *r, uint64_t node,
                                                 uint64_t handle)
{
    for (size_t i = 0; i < r->model->claims.count; i++) {
        const struct naive_claim *claim = naive_claim_at(r->model, i);
        if (claim->node == node && claim->handle == handle)
            return claim;
    }
    for (size_t i = 0; i < r->model->waiters.count; i++) {
        const struct naive_claim *waiter = naive_waiter_at(r->model, i);
        if (waiter->node == node && waiter->handle == handle)
            return waiter;
    }
    return NULL;
}

static bool has_created(const struct random_commands *r, uint64_t node, uint64_t handle)
{
    for (size_t i = 0; i < r->model->claims.count; i++) {
        const struct naive_claim *claim = naive_claim_at(r->model, i);
        if (claim->node == node && claim->handle == handle && claim->kind == CLAIM_CREATE)
            return true;
    }
    return false;
}

/* Chooses a handle and a file. A handle that is in use nearly always keeps its file. */
static void choose_place(struct random_commands *r, struct command *command)
{
    command->handle = handle_number(r);
    const struct naive_claim *on = claim_of_handle(r, command->node, command->handle);
    if (on && chance(r, 96)) {
        command->lock = on->lock;
        command->name = span_of(on->name);
    } else {
        command->lock = some_lock(r);
        command->name = name_of_file(r);
    }
}

/* Chooses the file of an existing claim or waiter, usually with another handle and often with the
 * same owner. */
static void choose_place_beside(struct random_commands *r, struct command *command,
                                const struct naive_claim *beside)
{
    command->node = beside->node;
    command->lock = beside->lock;
    command->name = span_of(beside->name);
    command->handle = beside->handle;
    if (beside->kind == CLAIM_FCNTL && chance(r, 60))
        command->claim.owner = beside->owner;
    for (int tries = 0; tries < 5 && chance(r, 75); tries++) {
        uint64_t handle = handle_number(r);
        const struct naive_claim *on = claim_of_handle(r, command->node, handle);
        if (on && (on->lock != beside->lock || strcmp(on->name, beside->name) != 0))
            continue;
        command->handle = handle;
        break;
    }
}

/* Chooses a byte range. Pools refuse partial ranges, so they rarely get one. */
static void choose_range(struct random_commands *r, struct command *command)
{
    const struct naive_lock *lock = naive_lock(r->model, command->lock);
    command->claim.range_end = UINT64_MAX;
    if (!chance(r, lock && lock->limit > 1 ? 2 : r->profile->ranges))
        return;
    command->claim.range_start = below(r, NAIVE_BYTES);
    command->claim.range_end =
        command->claim.range_start + below(r, NAIVE_BYTES - command->claim.range_start);
    if (command->claim.range_end == NAIVE_BYTES - 1)
        command->claim.range_end = UINT64_MAX;
}

static void choose_acquire(struct random_commands *r, struct command *command)
{
    static const char comm[LIMIT_COMM_BYTES + 1] = "a-long-command-";
    const struct profile *profile = r->profile;
    const struct naive_claim *beside = some_claim(r);
    bool fcntl = chance(r, profile->fcntls);
    command->claim.owner = owner_number(r);
    if (beside && chance(r, fcntl ? 60 : 5))
        choose_place_beside(r, command, beside);
    else
        choose_place(r, command);
    /* A handle can have only one O_EXCL claim, from the CREATE that opened it. */
    if (!has_created(r, command->node, command->handle) && chance(r, profile->creates))
        command->claim.kind = CLAIM_CREATE;
    else
        command->claim.kind = fcntl ? CLAIM_FCNTL : CLAIM_FLOCK;
    command->claim.mode = command->claim.kind != CLAIM_CREATE && chance(r, profile->shared)
                              ? CLAIM_SHARED
                              : CLAIM_EXCLUSIVE;
    command->claim.wait = chance(r, profile->waits);
    command->claim.bypasses_queue = chance(r, 5);
    command->claim.ttl_ms = 10000 + (uint32_t)below(r, 3);
    command->claim.ttl_is_chosen = command->claim.ttl_ms == 10001;
    command->claim.is_standby = command->claim.ttl_ms == 10002;
    const struct naive_claim *outer = some_claim(r);
    if (outer && chance(r, 30))
        command->claim.outer_token = outer->token;
    command->claim.yields = chance(r, 10);
    choose_range(r, command);
    /* Mostly use one of four processes, so that a process often has several claims. */
    command->process.pid = (uint32_t)below(r, chance(r, 70) ? 4 : 1000);
    command->process.start = command->process.pid < 4 ? 7 : rng_advance(&r->random);
    const size_t comm_len = below(r, sizeof(comm));
    memcpy(command->process.comm, comm, comm_len);
    if (comm_len % 3 == 0)
        command->claim.label = (struct label){{comm, comm_len}, {comm, comm_len % 2}};
    command->pid_namespace = (struct pid_namespace){command->process.pid % 3, 5};
    choose_permissions(r, &command->claim.file_mode, &command->uid, &command->gid);
}

/* Usually chooses the handle of an existing claim or waiter, and otherwise a random one. */
static void choose_handle(struct random_commands *r, struct command *command)
{
    const struct naive_claim *claim = some_claim(r);
    if (claim && chance(r, 85)) {
        command->node = claim->node;
        command->handle = claim->handle;
    } else {
        command->handle = handle_number(r);
    }
}

static void choose_unlock(struct random_commands *r, struct command *command)
{
    const struct naive_claim *claim = some_claim(r);
    command->claim.kind = chance(r, r->profile->fcntls) ? CLAIM_FCNTL : CLAIM_FLOCK;
    command->handle = handle_number(r);
    command->claim.owner = owner_number(r);
    command->lock = some_lock(r);
    command->name = name_of_file(r);
    choose_range(r, command);
    if (!claim || chance(r, 10))
        return;
    command->node = claim->node;
    command->handle = claim->handle;
    command->lock = claim->lock;
    command->name = span_of(claim->name);
    if (claim->kind == CLAIM_CREATE || chance(r, 10))
        return;
    command->claim.kind = claim->kind;
    command->claim.owner = claim->owner;
    if (claim->kind == CLAIM_FCNTL && chance(r, 50))
        command->handle = handle_number(r);
}

/* Chooses the target of a FORCE command. */
static void choose_forced(struct random_commands *r, struct command *command)
{
    const struct naive_claim *claim = some_claim(r);
    command->lock = some_lock(r);
    command->name = name_of_file(r);
    command->token = chance(r, 50) ? 0 : below(r, r->model->token + 2);
    if (!claim || chance(r, 5))
        return;
    command->lock = claim->lock;
    command->name = span_of(claim->name);
    if (chance(r, 55))
        command->token = claim->token;
}

/* Chooses the target of END_DELAY: a current delay, an ended one, or one that never existed. */
static void choose_delay(struct random_commands *r, struct command *command)
{
    const struct naive_model *model = r->model;
    command->delay.id =
        chance(r, 70) ? below(r, model->highest_delay + 1) : rng_advance(&r->random);
    if (model->delays.count == 0 || chance(r, 25))
        return;
    const struct naive_delay *delay = naive_delay_at(model, below(r, model->delays.count));
    command->delay.id = delay->id;
}

static void choose_settings(struct random_commands *r, struct command *command)
{
    command->lock = some_lock(r);
    for (int tries = 0; tries < 5 && chance(r, 40) && naive_is_asked_for(r->model, command->lock);
         tries++)
        command->lock = some_lock(r);
    command->set.attributes = (uint32_t)below(r, 128);
    if (chance(r, 50))
        command->set.attributes = ATTRIBUTE_LIMIT;
    if (command->set.attributes & ATTRIBUTE_GID) {
        command->set.attributes |= ATTRIBUTE_MTIME;
        command->set.mtime_ns = command->set.attributes;
    }
    choose_permissions(r, &command->set.mode, &command->set.uid, &command->set.gid);
    bool unlimited = chance(r, naive_is_asked_for(r->model, command->lock) ? 15 : 50);
    command->set.limit = unlimited ? 0 : 1 + (uint32_t)below(r, r->profile->limit);
    if (chance(r, 2))
        command->set.limit = chance(r, 50) ? LIMIT_CLAIMS + 1 : UINT32_MAX;
    command->set.ttl_ms = chance(r, 50) ? 0 : 20000 + (uint32_t)below(r, 5);
    command->set.release = RELEASE_CLOSE;
    if (chance(r, 3))
        command->set.release = chance(r, 50) ? 0 : RELEASE_NEVER + 1;
    command->set.delay_ms = chance(r, r->profile->delays) ? 1000 + (uint32_t)below(r, 5) : 0;
}

/* Chooses the O_EXCL claim for an UNLINK or SET_CLAIM command. */
static void choose_creator(struct random_commands *r, struct command *command)
{
    const struct naive_claim *claim = some_creator(r);
    command->lock = some_lock(r);
    command->name = name_of_file(r);
    command->token = below(r, r->model->token + 2);
    if (!claim)
        return;
    if (chance(r, 85))
        command->node = claim->node;
    if (chance(r, 95))
        command->lock = claim->lock;
    if (chance(r, 95))
        command->name = span_of(claim->name);
    if (chance(r, 90))
        command->token = claim->token;
}

static void choose_cancel(struct random_commands *r, struct command *command)
{
    const struct naive_claim *claim = some_claim(r);
    const struct naive_lock *lock = naive_lock_at(r->model, below(r, r->model->locks.count));
    const struct naive_session *session = naive_session(r->model, command->node);
    command->handle = handle_number(r);
    command->cancel.seq = below(r, session ? session->seq + 3 : 3);
    command->lock = some_lock(r);
    command->name = name_of_lock(r);
    if (chance(r, 40)) {
        if (lock->node)
            command->node = lock->node;
        command->lock = lock->parent;
        command->name = span_of(lock->name);
        command->cancel.seq = lock->seq;
        command->handle = 0;
    } else if (claim) {
        command->node = claim->node;
        if (chance(r, 90))
            command->handle = claim->handle;
        if (chance(r, 90))
            command->cancel.seq = claim->seq;
        if (chance(r, 60)) {
            command->lock = claim->lock;
            command->name = span_of(claim->name);
        }
    }
}

/* Chooses the arguments of a WRITE or TRUNCATE command. */
static void choose_data(struct random_commands *r, struct command *command)
{
    static char data[LIMIT_CONTENT_BYTES + 200];
    struct write_command write;
    uint64_t first = rng_advance(&r->random);
    choose_handle(r, command);
    write.append = chance(r, 30);
    write.offset = below(r, r->profile->data_bytes);
    write.data.len = chance(r, 80) ? below(r, 40) : below(r, r->profile->data_bytes);
    if (write.data.len > LIMIT_CONTENT_BYTES)
        write.data.len = LIMIT_CONTENT_BYTES;
    if (chance(r, 1))
        write.offset = UINT64_MAX - below(r, 3);
    if (chance(r, 3))
        write.offset = LIMIT_CONTENT_BYTES + below(r, 3) - 1;
    /* Avoid an empty write beyond the size limit, for which it is unspecified whether EFBIG
     * results. */
    if (write.data.len == 0 && write.offset > LIMIT_CONTENT_BYTES)
        write.data.len = 1;
    for (size_t i = 0; i < write.data.len; i++)
        data[i] = (char)(first >> (i % 8 * 8)) ^ (char)i;
    write.data.data = data;
    if (command->type == COMMAND_WRITE)
        command->write = write;
    else
        command->set.size = write.offset;
}

static void choose_incarnation(struct random_commands *r, struct command *command)
{
    const struct naive_session *session = naive_session(r->model, command->node);
    command->incarnation = ++r->incarnations * 0x9e3779b97f4a7c15u;
    command->seq = r->incarnations % 3 ? UINT32_MAX - r->incarnations % 20 : 0;
    command->start.replaces = session ? session->incarnation : 0;
    if (session && chance(r, 50))
        memcpy(command->start.boot_id, session->boot_id, BOOT_ID_BYTES);
    else
        command->start.boot_id[below(r, BOOT_ID_BYTES)] = (uint8_t)rng_advance(&r->random);
    /* The data directory usually stays the same. Inode 0 means that it is not on a local
     * filesystem. */
    command->start.file_device = 1 + chance(r, 5);
    command->start.file_inode = chance(r, 10) ? 0 : command->node + chance(r, 5);
    command->start.lapsed = chance(r, 10);
    static struct promised_handles promised;
    promised.len = 0;
    for (size_t i = 0; r->incarnations % 2 && i < r->model->claims.count; i += 3)
        promised_add(&promised, naive_claim_at(r->model, i)->handle);
    command->start.promised = (struct span){promised.bytes, promised.len};
    command->start.last_reported_token =
        chance(r, 50) ? r->model->token : r->model->token - below(r, 1 + r->model->token);
    if (chance(r, 10))
        command->start.replaces = chance(r, 50) ? 0 : rng_advance(&r->random);
    if (session && chance(r, 5)) {
        const struct naive_session *used =
            naive_session_at(r->model, below(r, r->model->sessions.count));
        command->incarnation = used->incarnation;
        if (chance(r, 80))
            command->node = used->node;
        session = naive_session(r->model, command->node);
        command->start.replaces = session ? session->incarnation : 0;
    }
}

/* Chooses a claim for LOSE or EXPIRE_CLAIM, preferably one that is revoked or belongs to a replaced
 * session. */
static const struct naive_claim *some_doomed(struct random_commands *r)
{
    const struct naive_claim *claim = NULL;
    for (int tries = 0; tries < 4; tries++) {
        claim = some_claim(r);
        if (!claim || claim->revoked ||
            !naive_session_of(r->model, claim->node, claim->incarnation)->current)
            break;
    }
    return claim;
}

static void choose_lost(struct random_commands *r, struct command *command)
{
    const struct naive_claim *claim = some_doomed(r);
    command->lose.clean = chance(r, 30);
    command->token = below(r, r->model->token + 2);
    if (!claim)
        return;
    command->token = claim->token;
    if (chance(r, 95))
        command->node = claim->node;
}

static void choose_expired_claim(struct random_commands *r, struct command *command)
{
    const struct naive_claim *claim = some_doomed(r);
    command->token = below(r, r->model->token + 2);
    if (!claim)
        return;
    command->token = claim->token;
    command->session.node = claim->node + chance(r, 5);
    command->session.incarnation = claim->incarnation + chance(r, 5);
}

/* Chooses the session for EXPIRE_SESSION, SUSPECT or SOUND. Sometimes turns the first into
 * COMMAND_HEARTBEAT_AGE. */
static void choose_session(struct random_commands *r, struct command *command)
{
    const struct naive_model *model = r->model;
    const struct naive_session *session = NULL;
    for (int tries = 0; tries < 5 && model->sessions.count; tries++) {
        session = naive_session_at(model, below(r, model->sessions.count));
        bool fits = command->type == COMMAND_SUSPECT ? !session->suspect
                    : command->type == COMMAND_SOUND ? session->suspect
                                                     : !naive_count_of(&model->claims, session);
        if (fits && session->current)
            break;
    }
    command->session.node = session ? session->node + chance(r, 3) : 1;
    command->session.incarnation = session ? session->incarnation + chance(r, 3) : 1;
    if (command->type == COMMAND_EXPIRE_SESSION && chance(r, 25)) {
        command->type = COMMAND_HEARTBEAT_AGE;
        command->token = model->token / (1 + below(r, 2));
        command->session.silent_ms = (uint32_t)below(r, 5);
    }
}

static void choose_ttl(struct random_commands *r, struct command *command)
{
    static const uint32_t odd[] = {0, 1, LIMIT_TTL_MS, LIMIT_TTL_MS + 1, UINT32_MAX};
    command->cluster.ttl_ms =
        chance(r, 20) ? odd[below(r, sizeof odd / sizeof *odd)] : 40000 + (uint32_t)below(r, 5);
}

/* Chooses the arguments of a SETTINGS or TOKEN_FLOOR command. */
static void choose_cluster(struct random_commands *r, struct command *command)
{
    command->cluster.ttl_ms = chance(r, 20) ? 0 : 30000 + (uint32_t)below(r, 5);
    /* With half of these election timeouts, a caller may choose a TTL of ten seconds. */
    command->cluster.election_ms = (uint32_t)rng_advance(&r->random) % 2000;
    command->cluster.heartbeat_ms = (uint32_t)rng_advance(&r->random);
    command->cluster.max_drift_permille = (uint32_t)rng_advance(&r->random);
    command->cluster.token_floor =
        chance(r, 90) ? below(r, r->model->token + 20) : LIMIT_TOKEN_FLOOR + 1;
}

static enum command_type choose_type(struct random_commands *r)
{
    const uint8_t *weights = r->profile->weights;
    uint32_t sum = 0;
    for (int i = 0; i < COMMAND_TYPES; i++)
        sum += weights[i];
    uint64_t n = below(r, sum);
    int type = 0;
    while (n >= weights[type])
        n -= weights[type++];
    return (enum command_type)type;
}

void random_commands_next(struct random_commands *r, struct command *command)
{
    memset(command, 0, sizeof(*command));
    command->type = choose_type(r);
    command->node = below(r, r->profile->nodes) + 1;
    if (!naive_session(r->model, command->node) && chance(r, 80))
        command->node = below(r, r->profile->nodes) + 1;
    const struct naive_session *talking = naive_session(r->model, command->node);
    if ((!talking || talking->ended) && chance(r, 50))
        command->type = COMMAND_INCARNATION;
    switch (command->type) {
    case COMMAND_INCARNATION:
        choose_incarnation(r, command);
        break;
    case COMMAND_MKDIR:
        command->lock = chance(r, r->profile->deep) ? deepest_lock(r) : some_lock(r);
        command->name = name_of_lock(r);
        choose_permissions(r, &command->mkdir.mode, &command->uid, &command->gid);
        break;
    case COMMAND_RMDIR: {
        const struct naive_lock *lock = naive_lock_at(r->model, below(r, r->model->locks.count));
        command->lock = chance(r, 95) ? lock->parent : some_lock(r);
        command->name = chance(r, 95) ? span_of(lock->name) : name_of_lock(r);
        break;
    }
    case COMMAND_ACQUIRE:
        choose_acquire(r, command);
        break;
    case COMMAND_RELEASE:
        choose_handle(r, command);
        break;
    case COMMAND_UNLOCK:
        choose_unlock(r, command);
        break;
    case COMMAND_UNLINK:
        choose_creator(r, command);
        break;
    case COMMAND_CANCEL:
        choose_cancel(r, command);
        break;
    case COMMAND_WRITE:
    case COMMAND_TRUNCATE:
        choose_data(r, command);
        break;
    case COMMAND_SET_LOCK:
        choose_settings(r, command);
        break;
    case COMMAND_SET_CLAIM:
        choose_creator(r, command);
        command->set.attributes = (uint32_t)below(r, 8);
        choose_permissions(r, &command->set.mode, &command->set.uid, &command->set.gid);
        break;
    case COMMAND_FORCE:
        choose_forced(r, command);
        break;
    case COMMAND_END_DELAY:
        choose_delay(r, command);
        break;
    case COMMAND_LOSE:
        choose_lost(r, command);
        break;
    case COMMAND_REFUSED:
        command->refused.error = -1 - (int)below(r, 60); /* neither EPROTO nor EALREADY */
        break;
    case COMMAND_SET_TTL:
        choose_ttl(r, command);
        break;
    case COMMAND_EXPIRE_CLAIM:
        choose_expired_claim(r, command);
        break;
    case COMMAND_EXPIRE_SESSION:
    case COMMAND_SUSPECT:
    case COMMAND_SOUND:
        choose_session(r, command);
        break;
    case COMMAND_SETTINGS:
    case COMMAND_TOKEN_FLOOR:
        choose_cluster(r, command);
        break;
    default:
        break;
    }
    command->stamp_ms = (int64_t)(++r->count * 10 + below(r, 1000));
    if (command_is_leaders(command->type))
        command->node = 0;
    if (command->type == COMMAND_INCARNATION || command_is_leaders(command->type))
        return;
    const struct naive_session *session = naive_session(r->model, command->node);
    command->incarnation = session ? session->incarnation : rng_advance(&r->random);
    command->seq = session ? session->seq + 1 : 1;
    uint64_t behind = below(r, chance(r, 90) ? 30 : 3);
    command->acked = command->seq + 1 > behind ? command->seq + 1 - behind : 0;
    if (below(r, 1000) < r->profile->wrong_permille) {
        if (chance(r, 50))
            command->incarnation -= chance(r, 50) ? 0x9e3779b97f4a7c15u : 1;
        else
            command->seq += below(r, 5) - 2;
        /* Sometimes send the command from an older session that still has a claim. */
        const struct naive_claim *claim = some_doomed(r);
        if (claim && chance(r, 30)) {
            command->node = claim->node;
            command->incarnation = claim->incarnation;
        }
    }
}

static void make_names(struct random_commands *r)
{
    uint32_t count = r->profile->names;
    for (uint32_t i = 0; i < count; i++) {
        char *name = r->names_bytes[i];
        size_t len = 1 + (size_t)(i * 7 % count) * (r->profile->name_bytes - 1) / (count - 1);
        int start = snprintf(name, 8, i < 26 ? "%c" : "%c%u", 'a' + i % 26, i / 26);
        if (len < (size_t)start)
            len = (size_t)start;
        for (size_t j = (size_t)start; j < len; j++)
            name[j] = (char)(0x80 + (i * 31 + j) % 0x80);
        r->names[i] = (struct span){name, len};
    }
}

void random_commands_init(struct random_commands *r, const struct profile *profile, uint64_t seed)
{
    memset(r, 0, sizeof(*r));
    r->profile = profile;
    r->random = seed;
    make_names(r);
}

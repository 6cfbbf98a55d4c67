/*
 * Counts the cases that random commands reach in the lock table, so that a test can check that it
 * has covered all of them.
 */
#include "random_stats.h"

#include <errno.h>
#include <string.h>

const char *const random_stat_names[RANDOM_STATS] = {
    [STAT_GRANTS] = "grants at once",
    [STAT_SHARED_GRANTS] = "of these shared",
    [STAT_PASSES] = "of these past waiters",
    [STAT_BESIDE] = "of these beside another owner, not all shared",
    [STAT_LOCK_TTL] = "of these with the lock's TTL",
    [STAT_AGAIN] = "flock claims asked for again",
    [STAT_EEXIST] = "refusals, EEXIST",
    [STAT_EWOULDBLOCK] = "refusals, EWOULDBLOCK",
    [STAT_WAITS] = "waits",
    [STAT_HAND_OFFS] = "hand-offs",
    [STAT_HAND_OFFS_PAST] = "of these past other waiters",
    [STAT_HAND_OFFS_AGAIN] = "waits for what was held by then",
    [STAT_CONVERSIONS] = "conversions",
    [STAT_RELEASES] = "claims released",
    [STAT_CANCELLED_WAITS] = "cancelled waits",
    [STAT_CANCELLED_CLAIMS] = "cancelled claims",
    [STAT_CANCELLED_MKDIRS] = "cancelled mkdirs",
    [STAT_CANCELLED_CONVERSIONS] = "cancelled upgrades",
    [STAT_FCNTL_GRANTS] = "fcntl grants at once",
    [STAT_FCNTL_AGAIN] = "fcntl claims asked for again",
    [STAT_UPGRADES] = "upgrades at once",
    [STAT_UPGRADES_PAST] = "of these past waiters",
    [STAT_DOWNGRADES] = "downgrades at once",
    [STAT_REFUSED_CONVERSIONS] = "refused conversions, the fcntl claim kept",
    [STAT_WAITING_CONVERSIONS] = "conversions that wait, the fcntl claim kept",
    [STAT_WAITING_CONVERSIONS_BEHIND] = "of these with others waiting",
    [STAT_WAITED_CONVERSIONS] = "fcntl conversions after a wait",
    [STAT_FCNTL_UNLOCKS] = "fcntl claims unlocked",
    [STAT_UNLOCKS_ELSEWHERE] = "of these through another handle",
    [STAT_LIMITS_RAISED] = "limits raised",
    [STAT_RAISED_HAND_OFFS] = "of these with a hand-off",
    [STAT_LIMITS_LOWERED] = "limits lowered",
    [STAT_LIMITS_HELD] = "limits changed while held",
    [STAT_LIMITS_WAITED_FOR] = "limits changed while waited for",
    [STAT_TO_UNLIMITED] = "limits from a number to unlimited",
    [STAT_TO_NUMBER] = "limits from unlimited to a number",
    [STAT_LIMITS_EINVAL] = "limits that cannot be now",
    [STAT_SETTINGS_EINVAL] = "settings that can never be",
    [STAT_FORCED_TOKENS] = "claims forced by token",
    [STAT_FORCED_FILES] = "files forced",
    [STAT_FORCED_CLAIMS] = "claims that these ended",
    [STAT_FORCED_WAITS] = "waits that these ended",
    [STAT_ENODATA] = "ENODATA",
    [STAT_DELAYS] = "delays",
    [STAT_DELAYS_ANEW] = "of these of what was delayed already",
    [STAT_DELAYED_REFUSALS] = "refusals under a delay",
    [STAT_DELAYED_WAITS] = "waits under a delay",
    [STAT_DELAYED_RMDIRS] = "rmdirs refused for a delay alone",
    [STAT_DELAYS_ENDED] = "delays ended",
    [STAT_DELAYS_ENDED_HAND_OFFS] = "of these with a hand-off",
    [STAT_DELAYS_DEAD] = "ends of delays that were over",
    [STAT_DELAYS_WRONG] = "ends of delays that never were",
    [STAT_OBSTACLES] = "obstacles seen",
    [STAT_NO_OBSTACLES] = "looks for obstacles without any",
    [STAT_MKDIRS] = "mkdirs",
    [STAT_RMDIRS] = "rmdirs",
    [STAT_UNLINKS] = "unlinks",
    [STAT_WRITES] = "writes",
    [STAT_INCARNATIONS] = "incarnations",
    [STAT_ENDED_BY_INCARNATION] = "claims and waits that these ended",
    [STAT_ENOLCK] = "ENOLCK",
    [STAT_ENOSPC] = "ENOSPC",
    [STAT_ENOSPC_SESSIONS] = "ENOSPC of sessions",
    [STAT_EFBIG] = "EFBIG",
    [STAT_ENAMETOOLONG] = "ENAMETOOLONG",
    [STAT_ENOTEMPTY] = "ENOTEMPTY",
    [STAT_EBUSY] = "EBUSY",
    [STAT_EPERM] = "EPERM",
    [STAT_EINVAL] = "EINVAL",
    [STAT_ENOENT] = "ENOENT",
    [STAT_ESTALE] = "ESTALE",
    [STAT_EPROTO] = "EPROTO",
    [STAT_RANGE_GRANTS] = "ranges granted at once",
    [STAT_RANGE_WAITS] = "ranges that wait",
    [STAT_RANGE_UNLOCKS] = "unlocks of parts",
    [STAT_EDEADLK] = "EDEADLK",
    [STAT_BYPASSES] = "requests granted out of turn, which others before them wait for",
    [STAT_LATE_BYPASSES] = "waiters let in likewise",
    [STAT_FREE_BYTES] = "requests that do not wait, granted bytes that others wait for",
    [STAT_DEADLOCKS] = "cycles that are told of",
    [STAT_EALREADY] = "EALREADY",
    [STAT_EAGAIN_SESSIONS] = "EAGAIN of sessions",
    [STAT_STAYED] = "sessions that stayed beside a new one",
    [STAT_LAPSED] = "sessions that lapsed",
    [STAT_LOST] = "claims lost",
    [STAT_LOST_CLEAN] = "of these clean",
    [STAT_REVOKED_LOST] = "revoked claims that were lost",
    [STAT_EXPIRED] = "claims that expired",
    [STAT_EXPIRED_OLD] = "of these of an older session",
    [STAT_EXPIRED_REVOKED] = "of these revoked",
    [STAT_EXPIRED_VOID] = "expiries of claims that are void",
    [STAT_EXPIRED_SESSIONS] = "sessions that expired",
    [STAT_EXPIRED_WAITS] = "waits that these ended",
    [STAT_SUSPECTS] = "suspects",
    [STAT_SUSPECT_HAND_OFFS] = "hand-offs past a suspect",
    [STAT_SOUND_HAND_OFFS] = "hand-offs to who is sound again",
    [STAT_PASSED_OVER] = "grants at once past suspects",
    [STAT_REVOKED_WRITES] = "writes through what is revoked",
    [STAT_SETTINGS] = "settings of the cluster",
    [STAT_TTLS_SET] = "TTLs of the cluster that were set",
    [STAT_TTLS_EINVAL] = "TTLs of the cluster that can never be",
    [STAT_FLOORS] = "floors of tokens",
    [STAT_REFUSED] = "commands refused for room",
    [STAT_FORCED_AGAIN] = "what was forced already",
};

static bool is_held(const struct naive_model *model, uint64_t lock)
{
    for (size_t i = 0; i < model->claims.count; i++) {
        if (naive_claim_at(model, i)->lock == lock)
            return true;
    }
    return false;
}

/* Returns true if the lock that the command requests has a waiter. */
static bool is_waited_for(const struct naive_model *model, const struct command *command)
{
    for (size_t i = 0; i < model->waiters.count; i++) {
        const struct naive_claim *waiter = naive_waiter_at(model, i);
        if (waiter->lock == command->lock && (naive_lock(model, command->lock)->limit != 0 ||
                                              naive_same_name(waiter->name, command->name)))
            return true;
    }
    return false;
}

static bool is_lock_waited_for(const struct naive_model *model, uint64_t lock)
{
    for (size_t i = 0; i < model->waiters.count; i++) {
        if (naive_waiter_at(model, i)->lock == lock)
            return true;
    }
    return false;
}

static bool has_locks(const struct naive_model *model, uint64_t lock)
{
    for (size_t i = 0; i < model->locks.count; i++) {
        if (naive_lock_at(model, i)->parent == lock)
            return true;
    }
    return false;
}

/* Returns true if the command's token or handle refers to a revoked claim. */
static bool is_revoked(const struct naive_model *model, const struct command *command)
{
    bool by_handle = command->type == COMMAND_WRITE || command->type == COMMAND_TRUNCATE;
    for (size_t i = 0; i < model->claims.count; i++) {
        const struct naive_claim *claim = naive_claim_at(model, i);
        if (claim->revoked &&
            (by_handle ? claim->node == command->node && claim->handle == command->handle &&
                             claim->incarnation == command->incarnation
                       : claim->token == command->token))
            return true;
    }
    return false;
}

/* Returns true if the requested lock has waiters, and all are on nodes that are suspected to be
 * down. */
static bool are_waiters_suspect(const struct naive_model *model, const struct command *command)
{
    bool any = false;
    for (size_t i = 0; i < model->waiters.count; i++) {
        const struct naive_claim *waiter = naive_waiter_at(model, i);
        if (waiter->lock != command->lock || (naive_lock(model, command->lock)->limit == 0 &&
                                              !naive_same_name(waiter->name, command->name)))
            continue;
        if (!naive_session_of(model, waiter->node, waiter->incarnation)->suspect)
            return false;
        any = true;
    }
    return any;
}

static bool is_fcntl(const struct command *command)
{
    return (command->type == COMMAND_ACQUIRE || command->type == COMMAND_UNLOCK) &&
           command->claim.kind == CLAIM_FCNTL;
}

void random_stats_before(struct random_stats *stats, const struct naive_model *model,
                         const struct command *command)
{
    const struct naive_lock *lock = naive_lock(model, command->lock);
    const struct naive_claim *held = is_fcntl(command)
                                         ? naive_fcntl_claim(model, command->lock, command->name,
                                                             command->node, command->claim.owner)
                                         : NULL;
    stats->token = model->token;
    stats->passes = model->passes;
    stats->locks = model->locks.count;
    stats->delays = model->delays.count;
    stats->sessions = model->sessions.count;
    stats->is_revoked = is_revoked(model, command);
    stats->passed_over =
        command->type == COMMAND_ACQUIRE && lock && are_waiters_suspect(model, command);
    stats->highest_delay = model->highest_delay;
    stats->is_held = held != NULL;
    stats->held_mode = held ? held->claim_mode : 0;
    stats->elsewhere =
        command->type == COMMAND_UNLOCK && stats->is_held && held->handle != command->handle;
    stats->is_delayed = false;
    if (command->type == COMMAND_ACQUIRE && lock) {
        for (size_t i = 0; i < model->delays.count; i++) {
            const struct naive_delay *delay = naive_delay_at(model, i);
            stats->is_delayed |= delay->lock == lock->id &&
                                 (lock->limit != 0 || naive_same_name(delay->name, command->name));
        }
    }
    stats->converted = false;
    for (size_t i = 0; command->type == COMMAND_CANCEL && i < model->claims.count; i++) {
        const struct naive_claim *claim = naive_claim_at(model, i);
        stats->converted |= claim->node == command->node && claim->handle == command->handle &&
                            claim->seq == command->cancel.seq && claim->converted &&
                            claim->claim_mode == CLAIM_EXCLUSIVE;
    }
    if (command->type == COMMAND_SET_LOCK && lock) {
        stats->limit = lock->limit;
        stats->in_use = is_held(model, lock->id);
        stats->waited_for = is_lock_waited_for(model, lock->id);
    }
    stats->only_delayed = false;
    if (command->type == COMMAND_RMDIR && lock) {
        const struct naive_lock *child = naive_child(model, lock->id, command->name);
        stats->only_delayed = child && !is_held(model, child->id) &&
                              !is_lock_waited_for(model, child->id) && !has_locks(model, child->id);
    }
}

static void count_effect(struct random_stats *stats, const struct command *command,
                         const struct effect *effect)
{
    uint64_t *counts = stats->counts;
    bool ended = effect->type == EFFECT_ENDED;
    bool dropped = effect->type == EFFECT_DROPPED;
    counts[STAT_DEADLOCKS] += effect->type == EFFECT_DEADLOCK;
    counts[STAT_HAND_OFFS] += effect->type == EFFECT_GRANTED && !effect->already_held;
    counts[STAT_HAND_OFFS_AGAIN] += effect->type == EFFECT_GRANTED && effect->already_held;
    counts[STAT_CONVERSIONS] += ended && effect->cause == CAUSE_CONVERTED;
    counts[STAT_WAITED_CONVERSIONS] += effect->type == EFFECT_GRANTED && effect->converted;
    counts[STAT_RELEASES] += ended && effect->cause == CAUSE_RELEASED;
    counts[STAT_FCNTL_UNLOCKS] += ended && command->type == COMMAND_UNLOCK &&
                                  effect->kind == CLAIM_FCNTL && effect->cause == CAUSE_RELEASED;
    counts[STAT_CANCELLED_CLAIMS] += ended && effect->cause == CAUSE_CANCELLED;
    counts[STAT_CANCELLED_WAITS] += dropped && effect->cause == CAUSE_CANCELLED;
    counts[STAT_ENDED_BY_INCARNATION] += effect->cause == CAUSE_INCARNATION;
    counts[STAT_FORCED_CLAIMS] += effect->type == EFFECT_REVOKED;
    counts[STAT_LOST] += ended && effect->cause == CAUSE_LOST;
    counts[STAT_LOST_CLEAN] += ended && effect->cause == CAUSE_LOST && !effect->unclean;
    counts[STAT_REVOKED_LOST] +=
        ended && effect->cause == CAUSE_FORCED && command->type == COMMAND_LOSE;
    counts[STAT_EXPIRED] += ended && command->type == COMMAND_EXPIRE_CLAIM;
    counts[STAT_EXPIRED_REVOKED] +=
        ended && effect->cause == CAUSE_FORCED && command->type == COMMAND_EXPIRE_CLAIM;
    counts[STAT_EXPIRED_WAITS] += dropped && effect->cause == CAUSE_EXPIRED;
    counts[STAT_SUSPECT_HAND_OFFS] +=
        effect->type == EFFECT_GRANTED && command->type == COMMAND_SUSPECT;
    counts[STAT_SOUND_HAND_OFFS] +=
        effect->type == EFFECT_GRANTED && command->type == COMMAND_SOUND;
    counts[STAT_FORCED_WAITS] += dropped && effect->cause == CAUSE_FORCED;
    counts[STAT_DELAYS] += effect->type == EFFECT_DELAYED;
}

static void count_error(struct random_stats *stats, const struct command *command, int error)
{
    static const enum random_stat by_error[] = {
        [EEXIST] = STAT_EEXIST,       [EWOULDBLOCK] = STAT_EWOULDBLOCK,
        [ENOLCK] = STAT_ENOLCK,       [ENOSPC] = STAT_ENOSPC,
        [EFBIG] = STAT_EFBIG,         [ENAMETOOLONG] = STAT_ENAMETOOLONG,
        [ENOTEMPTY] = STAT_ENOTEMPTY, [EBUSY] = STAT_EBUSY,
        [EPERM] = STAT_EPERM,         [EINVAL] = STAT_EINVAL,
        [ENOENT] = STAT_ENOENT,       [ESTALE] = STAT_ESTALE,
        [EPROTO] = STAT_EPROTO,       [EDEADLK] = STAT_EDEADLK,
        [ENODATA] = STAT_ENODATA,     [EALREADY] = STAT_EALREADY,
    };
    uint64_t *counts = stats->counts;
    counts[STAT_REVOKED_WRITES] +=
        command->type == COMMAND_WRITE && error == -EPERM && stats->is_revoked;
    counts[STAT_EXPIRED_VOID] += command->type == COMMAND_EXPIRE_CLAIM;
    if (command->type == COMMAND_REFUSED && error == command->refused.error)
        counts[STAT_REFUSED]++;
    else if (command->type == COMMAND_INCARNATION && error == -EAGAIN)
        counts[STAT_EAGAIN_SESSIONS]++;
    else if (command->type == COMMAND_INCARNATION && error == -ENOSPC)
        counts[STAT_ENOSPC_SESSIONS]++;
    else if (command->type == COMMAND_SET_LOCK && error == -EINVAL)
        counts[command->set.limit > LIMIT_CLAIMS || command->set.release != RELEASE_CLOSE
                   ? STAT_SETTINGS_EINVAL
                   : STAT_LIMITS_EINVAL]++;
    else if (command->type == COMMAND_SET_TTL && error == -EINVAL)
        counts[STAT_TTLS_EINVAL]++;
    else if (command->type == COMMAND_ACQUIRE || error != -EEXIST)
        counts[by_error[-error]]++;
    counts[STAT_DELAYED_REFUSALS] += command->type == COMMAND_ACQUIRE && stats->is_delayed &&
                                     (error == -EEXIST || error == -EWOULDBLOCK);
    counts[STAT_REFUSED_CONVERSIONS] +=
        command->type == COMMAND_ACQUIRE && stats->is_held && error == -EWOULDBLOCK;
    counts[STAT_DELAYED_RMDIRS] +=
        command->type == COMMAND_RMDIR && error == -ENOTEMPTY && stats->only_delayed;
}

static void count_acquire(struct random_stats *stats, const struct naive_model *model,
                          const struct command *command, const struct command_result *result)
{
    uint64_t *counts = stats->counts;
    const struct naive_lock *lock = naive_lock(model, command->lock);
    bool waited_for = is_waited_for(model, command);
    bool converts = stats->is_held && stats->held_mode != command->claim.mode;
    if (result->queued) {
        counts[STAT_WAITS]++;
        counts[STAT_DELAYED_WAITS] += stats->is_delayed;
        counts[STAT_WAITING_CONVERSIONS] += converts;
        for (size_t i = 0; converts && i < model->waiters.count; i++) {
            const struct naive_claim *waiter = naive_waiter_at(model, i);
            if (waiter->lock == command->lock && waiter->owner != command->claim.owner &&
                (lock->limit != 0 || naive_same_name(waiter->name, command->name))) {
                counts[STAT_WAITING_CONVERSIONS_BEHIND]++;
                break;
            }
        }
        return;
    }
    if (result->already_held) {
        counts[command->claim.kind == CLAIM_FCNTL ? STAT_FCNTL_AGAIN : STAT_AGAIN]++;
        return;
    }
    counts[STAT_GRANTS]++;
    counts[STAT_SHARED_GRANTS] += command->claim.mode == CLAIM_SHARED;
    counts[STAT_PASSES] += waited_for;
    counts[STAT_PASSED_OVER] += stats->passed_over;
    counts[STAT_LOCK_TTL] += lock->ttl_ms != 0;
    counts[STAT_FCNTL_GRANTS] += command->claim.kind == CLAIM_FCNTL;
    counts[STAT_UPGRADES] += converts && command->claim.mode == CLAIM_EXCLUSIVE;
    counts[STAT_UPGRADES_PAST] += converts && command->claim.mode == CLAIM_EXCLUSIVE && waited_for;
    counts[STAT_DOWNGRADES] += converts && command->claim.mode == CLAIM_SHARED;
    if (lock->limit > 1 && naive_held(model, lock->id, "") > 1)
        counts[STAT_BESIDE]++;
}

static void count_settings(struct random_stats *stats, const struct command *command,
                           size_t effects_count)
{
    uint64_t *counts = stats->counts;
    if (!(command->set.attributes & ATTRIBUTE_LIMIT) || command->set.limit == stats->limit)
        return;
    if (command->set.limit == 0) {
        counts[STAT_TO_UNLIMITED]++;
    } else if (stats->limit == 0) {
        counts[STAT_TO_NUMBER]++;
    } else {
        counts[STAT_LIMITS_RAISED] += command->set.limit > stats->limit;
        counts[STAT_RAISED_HAND_OFFS] += command->set.limit > stats->limit && effects_count > 0;
        counts[STAT_LIMITS_LOWERED] += command->set.limit < stats->limit;
        counts[STAT_LIMITS_HELD] += stats->in_use;
        counts[STAT_LIMITS_WAITED_FOR] += stats->waited_for;
    }
}

static void count_end_of_delay(struct random_stats *stats, const struct naive_model *model,
                               const struct command *command, size_t effects_count)
{
    uint64_t *counts = stats->counts;
    if (model->delays.count < stats->delays) {
        counts[STAT_DELAYS_ENDED]++;
        counts[STAT_DELAYS_ENDED_HAND_OFFS] += effects_count > 0;
    } else if (command->delay.id != 0 && command->delay.id <= stats->highest_delay) {
        counts[STAT_DELAYS_DEAD]++;
    } else {
        counts[STAT_DELAYS_WRONG]++;
    }
}

void random_stats_after(struct random_stats *stats, const struct naive_model *model,
                        const struct command *command, const struct command_result *result,
                        const struct effect *effects, size_t effects_count)
{
    uint64_t *counts = stats->counts;
    size_t begun = 0;
    for (size_t i = 0; i < effects_count; i++) {
        count_effect(stats, command, &effects[i]);
        begun += effects[i].type == EFFECT_DELAYED;
    }
    if (command->type != COMMAND_END_DELAY)
        counts[STAT_DELAYS_ANEW] += stats->delays + begun - model->delays.count;
    counts[STAT_HAND_OFFS_PAST] += model->passes - stats->passes;
    if (result->error) {
        count_error(stats, command, result->error);
        return;
    }
    bool range = is_fcntl(command) &&
                 (command->claim.range_start != 0 || command->claim.range_end != UINT64_MAX);
    counts[STAT_RANGE_UNLOCKS] += range && command->type == COMMAND_UNLOCK;
    counts[STAT_RANGE_GRANTS] += range && command->type == COMMAND_ACQUIRE && !result->queued;
    counts[STAT_RANGE_WAITS] += range && command->type == COMMAND_ACQUIRE && result->queued;
    switch (command->type) {
    case COMMAND_ACQUIRE:
        count_acquire(stats, model, command, result);
        break;
    case COMMAND_UNLOCK:
        counts[STAT_UNLOCKS_ELSEWHERE] += stats->elsewhere;
        break;
    case COMMAND_SET_LOCK:
        count_settings(stats, command, effects_count);
        break;
    case COMMAND_FORCE:
        counts[command->token ? STAT_FORCED_TOKENS : STAT_FORCED_FILES]++;
        counts[STAT_FORCED_AGAIN] += result->forced == 0;
        break;
    case COMMAND_END_DELAY:
        count_end_of_delay(stats, model, command, effects_count);
        break;
    case COMMAND_CANCEL:
        counts[STAT_CANCELLED_MKDIRS] += model->locks.count < stats->locks;
        counts[STAT_CANCELLED_CONVERSIONS] += stats->converted;
        break;
    case COMMAND_MKDIR:
        counts[STAT_MKDIRS]++;
        break;
    case COMMAND_RMDIR:
        counts[STAT_RMDIRS]++;
        break;
    case COMMAND_UNLINK:
        counts[STAT_UNLINKS]++;
        break;
    case COMMAND_WRITE:
        counts[STAT_WRITES]++;
        break;
    case COMMAND_INCARNATION:
        counts[STAT_INCARNATIONS]++;
        counts[STAT_STAYED] += command->start.replaces && model->sessions.count > stats->sessions;
        counts[STAT_LAPSED] += command->start.lapsed;
        break;
    case COMMAND_EXPIRE_CLAIM: {
        const struct naive_session *session = naive_session(model, command->session.node);
        counts[STAT_EXPIRED_OLD] += session && session->incarnation != command->session.incarnation;
        break;
    }
    case COMMAND_EXPIRE_SESSION:
        counts[STAT_EXPIRED_SESSIONS]++;
        break;
    case COMMAND_SUSPECT:
        counts[STAT_SUSPECTS]++;
        break;
    case COMMAND_SETTINGS:
        counts[STAT_SETTINGS]++;
        break;
    case COMMAND_TOKEN_FLOOR:
        counts[STAT_FLOORS] += model->token > stats->token;
        break;
    case COMMAND_SET_TTL:
        counts[STAT_TTLS_SET]++;
        break;
    default:
        break;
    }
}

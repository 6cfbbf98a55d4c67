/*
 * Sessions in the naive model, the reference implementation of the lock table: command sequence
 * numbers, daemon restarts, and the loss and expiry of claims.
 */
#include "naive_internal.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

struct naive_session *naive_session_at(const struct naive_model *model, size_t i)
{
    return model->sessions.items[i];
}

struct naive_session *naive_session_of(const struct naive_model *model, uint64_t node,
                                       uint64_t incarnation)
{
    for (size_t i = 0; i < model->sessions.count; i++) {
        struct naive_session *session = naive_session_at(model, i);
        if (session->node == node && session->incarnation == incarnation)
            return session;
    }
    return NULL;
}

struct naive_session *naive_session(const struct naive_model *model, uint64_t node)
{
    for (size_t i = 0; i < model->sessions.count; i++) {
        struct naive_session *session = naive_session_at(model, i);
        if (session->node == node && session->current)
            return session;
    }
    return NULL;
}

bool naive__is_of(const struct naive_claim *claim, uint64_t node, uint64_t incarnation)
{
    return claim->node == node && claim->incarnation == incarnation;
}

size_t naive_count_of(const struct naive_list *claims, const struct naive_session *session)
{
    size_t count = 0;
    for (size_t i = 0; i < claims->count; i++)
        count += naive__is_of(claims->items[i], session->node, session->incarnation);
    return count;
}

static void forget_first_result(struct naive_session *session)
{
    struct naive_result *kept = session->results.items[0];
    naive__remove(&session->results, kept);
    free(kept);
}

void naive__free_session(struct naive_session *session)
{
    while (session->results.count)
        forget_first_result(session);
    free(session->results.items);
    free(session);
}

/* Frees the sessions that have been replaced and have no claims left. */
void naive__forget_sessions(struct naive_model *model)
{
    for (size_t i = 0; i < model->sessions.count;) {
        struct naive_session *session = naive_session_at(model, i);
        if (session->current || naive_count_of(&model->claims, session)) {
            i++;
            continue;
        }
        naive__remove(&model->sessions, session);
        naive__free_session(session);
    }
}

/* Sequence numbers and retained results. */

static uint32_t nodes_max(const struct naive_model *model)
{
    uint32_t half = model->limits.sessions / 2;
    return half < LIMIT_NODES ? half : LIMIT_NODES;
}

uint32_t naive_window(const struct naive_model *model)
{
    uint32_t share = model->limits.results / nodes_max(model);
    return share < LIMIT_WINDOW ? share : LIMIT_WINDOW;
}

const struct command_result *naive_result(const struct naive_session *session, uint64_t seq)
{
    for (size_t i = 0; i < session->results.count; i++) {
        const struct naive_result *kept = session->results.items[i];
        if (kept->seq == seq)
            return &kept->result;
    }
    return NULL;
}

int naive__check_turn(struct naive_model *model, const struct command *command)
{
    if (command->type == COMMAND_INCARNATION || command_is_leaders(command->type))
        return 0;
    struct naive_session *session = naive_session(model, command->node);
    if (!session || session->incarnation != command->incarnation || session->ended)
        return -ESTALE;
    if (command->seq <= session->seq)
        return -EALREADY;
    if (command->seq != session->seq + 1)
        return -EPROTO;
    return 0;
}

void naive__keep_result(struct naive_model *model, const struct command *command,
                        const struct command_result *result)
{
    if (command->type == COMMAND_INCARNATION || command_is_leaders(command->type))
        return;
    struct naive_session *session = naive_session(model, command->node);
    session->seq = command->seq;
    /* A command can only acknowledge the results of earlier commands. */
    uint64_t acked = command->acked < command->seq ? command->acked : command->seq - 1;
    if (acked > session->acked)
        session->acked = acked;
    struct naive_result *kept = naive__allocate(sizeof(*kept));
    kept->seq = command->seq;
    kept->result = *result;
    naive__append(&session->results, kept);
    while (session->results.count > naive_window(model))
        forget_first_result(session);
    while (session->results.count &&
           ((struct naive_result *)session->results.items[0])->seq <= session->acked)
        forget_first_result(session);
}

/* The start of a new daemon (an incarnation). */

static size_t count_current(const struct naive_model *model)
{
    size_t count = 0;
    for (size_t i = 0; i < model->sessions.count; i++)
        count += naive_session_at(model, i)->current;
    return count;
}

static bool same_boot(const struct naive_session *session, const struct command *command)
{
    return memcmp(session->boot_id, command->start.boot_id, BOOT_ID_BYTES) == 0;
}

static bool is_proved_dead(const struct naive_session *session, const struct command *command)
{
    return same_boot(session, command) && command->start.file_inode != 0 &&
           session->file_inode == command->start.file_inode &&
           session->file_device == command->start.file_device;
}

static bool has_promised(const struct naive_model *model, const struct naive_session *older,
                         const struct command *command)
{
    for (size_t i = 0; i < model->claims.count; i++)
        if (naive__is_of(naive_claim_at(model, i), older->node, older->incarnation) &&
            promised_has(command->start.promised, naive_claim_at(model, i)->handle))
            return true;
    return false;
}

static void end_older(struct naive_model *model, struct naive_session *older,
                      const struct command *command)
{
    bool dead = is_proved_dead(older, command);
    for (size_t i = 0; i < model->claims.count; i++) {
        struct naive_claim *claim = naive_claim_at(model, i);
        if (!naive__is_of(claim, older->node, older->incarnation))
            continue;
        claim->unreported =
            command->start.lapsed && claim->since > command->start.last_reported_token;
        claim->doomed = command->start.lapsed ||
                        (dead && !promised_has(command->start.promised, claim->handle));
    }
    for (size_t i = 0; i < model->waiters.count; i++) {
        struct naive_claim *waiter = naive_waiter_at(model, i);
        waiter->doomed = naive__is_of(waiter, older->node, older->incarnation);
    }
    naive__sweep(model, CAUSE_INCARNATION, true, command->stamp_ms);
}

int naive__incarnation(struct naive_model *model, const struct command *command)
{
    struct naive_session *older = naive_session(model, command->node);
    if (naive_session_of(model, command->node, command->incarnation) ||
        command->start.replaces != (older ? older->incarnation : 0))
        return -ESTALE;
    if (!older && count_current(model) == nodes_max(model))
        return -ENOSPC;
    bool older_stays = older && naive_count_of(&model->claims, older) != 0 &&
                       !command->start.lapsed &&
                       (!is_proved_dead(older, command) || has_promised(model, older, command));
    if ((!older || older_stays) && model->sessions.count == model->limits.sessions)
        return -EAGAIN;
    struct naive_session *session = naive__allocate(sizeof(*session));
    session->node = command->node;
    session->incarnation = command->incarnation;
    session->seq = session->acked = command->seq;
    memcpy(session->boot_id, command->start.boot_id, BOOT_ID_BYTES);
    session->file_device = command->start.file_device;
    session->file_inode = command->start.file_inode;
    session->current = true;
    naive__append(&model->sessions, session);
    if (older) {
        older->current = false;
        end_older(model, older, command);
    }
    return 0;
}

/* Commands of a session about its claims. */

static struct naive_claim *claim_by_token(const struct naive_model *model, uint64_t token)
{
    for (size_t i = 0; i < model->claims.count; i++) {
        if (naive_claim_at(model, i)->token == token)
            return naive_claim_at(model, i);
    }
    return NULL;
}

static struct naive_claim *own_claim(const struct naive_model *model, const struct command *command)
{
    struct naive_claim *claim = claim_by_token(model, command->token);
    return claim && naive__is_of(claim, command->node, command->incarnation) ? claim : NULL;
}

void naive__lose(struct naive_model *model, const struct command *command)
{
    struct naive_claim *claim = own_claim(model, command);
    if (!claim)
        return;
    claim->doomed = true;
    if (claim->revoked)
        naive__sweep(model, CAUSE_FORCED, false, command->stamp_ms);
    else
        naive__sweep(model, command->lose.by_stop ? CAUSE_STOPPED : CAUSE_LOST,
                     !command->lose.clean, command->stamp_ms);
}

static bool is_forced(const struct naive_claim *claim, const struct command *command)
{
    return claim->lock == command->lock && naive_same_name(claim->name, command->name) &&
           (command->token == 0 || claim->token == command->token);
}

struct command_result naive__force(struct naive_model *model, const struct command *command)
{
    struct command_result result = {.error = -ENODATA};
    for (size_t i = 0; i < model->claims.count; i++) {
        const struct naive_claim *named = naive_claim_at(model, i);
        if (!is_forced(named, command))
            continue;
        result.error = 0;
        for (size_t j = 0; j < model->claims.count; j++) {
            struct naive_claim *claim = naive_claim_at(model, j);
            if (!naive__same_handle(claim, named) || claim->revoked)
                continue;
            claim->revoked = true;
            result.forced++;
            naive__tell(model, EFFECT_REVOKED, claim);
        }
        for (size_t j = 0; j < model->waiters.count; j++)
            naive_waiter_at(model, j)->doomed |=
                naive__same_handle(naive_waiter_at(model, j), named);
    }
    naive__sweep(model, CAUSE_FORCED, false, command->stamp_ms);
    return result;
}

/* Commands of a leader. */

int naive__expire_claim(struct naive_model *model, const struct command *command)
{
    struct naive_claim *claim = claim_by_token(model, command->token);
    if (!claim || !naive__is_of(claim, command->session.node, command->session.incarnation))
        return -ESTALE;
    claim->doomed = true;
    naive__sweep(model, claim->revoked ? CAUSE_FORCED : CAUSE_EXPIRED, true, command->stamp_ms);
    return 0;
}

static struct naive_session *living_session(const struct naive_model *model,
                                            const struct command *command)
{
    struct naive_session *session =
        naive_session_of(model, command->session.node, command->session.incarnation);
    return session && session->current && !session->ended ? session : NULL;
}

int naive__expire_session(struct naive_model *model, const struct command *command)
{
    struct naive_session *session = living_session(model, command);
    if (!session || naive_count_of(&model->claims, session) != 0)
        return -ESTALE;
    session->ended = true;
    for (size_t i = 0; i < model->waiters.count; i++) {
        struct naive_claim *waiter = naive_waiter_at(model, i);
        waiter->doomed = naive__is_of(waiter, session->node, session->incarnation);
    }
    naive__sweep(model, CAUSE_EXPIRED, false, command->stamp_ms);
    return 0;
}

int naive__suspect(struct naive_model *model, const struct command *command)
{
    struct naive_session *session = living_session(model, command);
    if (!session)
        return -ESTALE;
    session->suspect = command->type == COMMAND_SUSPECT;
    naive__let_in_beside(model, session, command->stamp_ms);
    return 0;
}

int naive__heartbeat_age(struct naive_model *model, const struct command *command)
{
    struct naive_session *session =
        naive_session_of(model, command->session.node, command->session.incarnation);
    if (!session)
        return -ESTALE;
    session->silent_ms = command->session.silent_ms;
    for (size_t i = 0; i < model->claims.count; i++) {
        const struct naive_claim *claim = naive_claim_at(model, i);
        if (claim->token > command->token &&
            naive_session_of(model, claim->node, claim->incarnation) == session)
            session->silent_ms = 0;
    }
    return 0;
}

int naive__settings(struct naive_model *model, const struct command *command)
{
    if (model->settings.ttl_ms != 0)
        return -EEXIST;
    if (command->cluster.ttl_ms == 0)
        return -EINVAL;
    model->settings.ttl_ms = command->cluster.ttl_ms;
    model->settings.election_ms = command->cluster.election_ms;
    model->settings.heartbeat_ms = command->cluster.heartbeat_ms;
    model->settings.max_drift_permille = command->cluster.max_drift_permille;
    return 0;
}

int naive__set_ttl(struct naive_model *model, const struct command *command)
{
    const bool allowed = command->cluster.ttl_ms >= 1 && command->cluster.ttl_ms <= LIMIT_TTL_MS;
    if (!allowed || model->settings.ttl_ms == 0)
        return -EINVAL;
    model->settings.ttl_ms = command->cluster.ttl_ms;
    return 0;
}

int naive__token_floor(struct naive_model *model, const struct command *command)
{
    if (command->cluster.token_floor > LIMIT_TOKEN_FLOOR)
        return -EINVAL;
    if (command->cluster.token_floor > model->token)
        model->token = command->cluster.token_floor;
    for (size_t i = 0; i < model->sessions.count; i++)
        naive_session_at(model, i)->silent_ms = 0;
    return 0;
}

/*
 * This node's session: how it begins, what it is renewed by, and how it ends (rule C1, C2, C5).
 *
 * The lease counts from the *sending* of the latest renewal that the leader has confirmed, and each
 * transmission is a renewal of its own. What it does not cover any more is lost here for good. So
 * the clock is checked first in each step (check_leases() in fs/node.c), before anything is
 * answered.
 */
#include <assert.h>
#include <errno.h>
#include <string.h>

#include "session_internal.h"

struct session *session_layout(struct arena *arena, const struct node_limits *limits)
{
    struct session counted = {0};
    struct session *taken = arena_take(arena, sizeof *taken);
    struct session *session = taken ? taken : &counted;
    *session = (struct session){.ready = false};
    session->outbox = arena_take(arena, sizeof *session->outbox * limits->pending_entries);
    chunks_layout(&session->outbox_chunks, arena, CHUNK_COMMAND_BYTES,
                  limits->pending_bytes / CHUNK_COMMAND_BYTES);
    quota_layout(&session->commands, arena, limits->pending_entries);
    session__leader_layout(&session->leader, arena, limits);
    return taken;
}

void session_init(struct session *session, struct step *step, struct lock_table *table,
                  struct replica *replica)
{
    session->step = step;
    session->table = table;
    session->replica = replica;
    session->own.renewal = session->own.confirmed = NODE_NUMBERS_BEGIN;
    session->incarnation = step->config.incarnation;
    session__outbox_clear(session);
}

uint64_t session_incarnation(const struct session *session)
{
    return session->incarnation;
}

uint64_t session_predecessor(const struct session *session)
{
    return session->own.predecessor;
}

bool session_has_begun(const struct session *session)
{
    return session->own.begun;
}

uint64_t session_seq(const struct session *session)
{
    return session->seq;
}

uint64_t session_applied_seq(const struct session *session)
{
    return session->own.applied;
}

bool session_leads(const struct session *session)
{
    return session->leader.leads;
}

bool session_is_stalled(const struct session *session)
{
    return session->stalled;
}

uint32_t session_claims_held(const struct session *session)
{
    return lock_table_count_held(session->table, session->step->config.id, session->incarnation);
}

uint32_t session_claims_hidden(const struct session *session)
{
    const uint32_t held = session_claims_held(session);
    return held > session->claims_told ? held - session->claims_told : 0;
}

uint32_t session_requests_counted(const struct session *session)
{
    return session->acquires;
}

const struct quota *session_commands(const struct session *session)
{
    return &session->commands;
}

struct settings_view session_settings(const struct session *session)
{
    const struct node_config *config = &session->step->config;
    struct settings_view settings;
    lock_table_get_settings(session->table, &settings);
    if (!settings.ttl_ms)
        settings = (struct settings_view){
            .ttl_ms = config->ttl_ms,
            .election_ms = step_election_ms(session->step),
            .heartbeat_ms = step_heartbeat_ms(session->step),
            .max_drift_permille = step_max_drift_permille(session->step),
        };
    return settings;
}

uint32_t session_ttl_ms(const struct session *session)
{
    return session_settings(session).ttl_ms;
}

/* For how long this node may count on a TTL: a leader's clock may be faster than ours. */
static uint64_t count_of(const struct session *session, uint64_t ttl_ms)
{
    uint64_t drift = step_max_drift_permille(session->step);
    return FS_MUTANT(NO_DRIFT_MARGIN) ? ttl_ms : ttl_ms * 1000 / (1000 + drift);
}

void session_stalls(struct session *session)
{
    const struct node_action notice = {.type = NODE_ACTION_NOTICE,
                                       .notice = {.type = NODE_NOTICE_STALLED}};
    if (!session->stalled)
        step_emit(session->step, &notice);
    session->stalled = true;
}

void session_answers(struct session *session)
{
    const struct node_action notice = {.type = NODE_ACTION_NOTICE,
                                       .notice = {.type = NODE_NOTICE_ANSWERED}};
    if (session->stalled)
        step_emit(session->step, &notice);
    session->stalled = false;
}

/* The lease */

static bool is_due(const struct session *session, uint64_t at_ms)
{
    return at_ms && session->step->now_ms >= at_ms;
}

/* Both clock readings are rounded down, so the last millisecond does not count. */
uint64_t session_lease_ms(const struct session *session, uint32_t ttl_ms)
{
    return count_of(session, ttl_ms) - 1;
}

static uint64_t lease_end_ms(const struct session *session, uint32_t ttl_ms)
{
    const uint64_t end_ms = session->own.lease_from_ms + session_lease_ms(session, ttl_ms);
    return end_ms > session->own.paused_ms ? end_ms - session->own.paused_ms : 1;
}

uint64_t session_lease_left_ms(const struct session *session, uint32_t ttl_ms)
{
    const uint64_t end_ms = lease_end_ms(session, ttl_ms);
    return session->own.lease_from_ms && end_ms > session->step->now_ms
               ? end_ms - session->step->now_ms
               : 0;
}

bool session_lease_covers(const struct session *session, uint32_t ttl_ms)
{
    return session_lease_left_ms(session, ttl_ms) > 0;
}

bool session_lease_ran_out(const struct session *session, uint32_t ttl_ms)
{
    return session->own.lease_from_ms && !session_lease_covers(session, ttl_ms);
}

void session_note_held(struct session *session, uint32_t ttl_ms)
{
    struct own_session *own = &session->own;
    if (!own->held_ms || ttl_ms < own->held_ms)
        own->held_ms = ttl_ms;
    session_note_ttl(session, ttl_ms);
}

void session_forget_held(struct session *session)
{
    session->own.held_ms = 0;
}

void session_note_ttl(struct session *session, uint32_t ttl_ms)
{
    struct own_session *own = &session->own;
    if (ttl_ms && (!own->shortest_ms || ttl_ms < own->shortest_ms))
        own->shortest_ms = ttl_ms;
}

/* A shorter TTL counts from the next renewal on, as it does for the leader. */
static uint32_t own_ttl_ms(const struct session *session)
{
    uint32_t ttl_ms = session_ttl_ms(session);
    return ttl_ms > session->own.lease_ttl_ms ? ttl_ms : session->own.lease_ttl_ms;
}

static void ttl_changed(struct session *session)
{
    session->own.lease_ttl_ms = own_ttl_ms(session);
    session__leader_ttl_changed(session);
}

/* When the lease is to be checked next; 0: never. */
static uint64_t loss_due_ms(const struct session *session)
{
    const struct own_session *own = &session->own;
    /* While anything is held, its session does not lapse. */
    uint32_t ttl_ms = own->held_ms ? own->held_ms : own_ttl_ms(session);
    if (!own->begun || !own->lease_from_ms)
        return 0;
    return lease_end_ms(session, ttl_ms);
}

uint64_t session_lease_from_ms(const struct session *session)
{
    const struct own_session *own = &session->own;
    return own->lease_from_ms > own->paused_ms ? own->lease_from_ms - own->paused_ms : 0;
}

uint64_t session_held_until_ms(const struct session *session)
{
    return session->own.held_ms ? loss_due_ms(session) : 0;
}

uint64_t session_takeover_due_ms(const struct session *session)
{
    const struct own_session *own = &session->own;
    const uint32_t ttl_ms = own->held_ms > own_ttl_ms(session) ? own->held_ms : own_ttl_ms(session);
    return session_held_until_ms(session) ? lease_end_ms(session, ttl_ms) : 0;
}

uint64_t session_shortest_lease_ms(const struct session *session)
{
    const uint32_t held_ms = session->own.held_ms;
    const uint32_t ttl_ms = session_ttl_ms(session);
    return count_of(session, held_ms && held_ms < ttl_ms ? held_ms : ttl_ms);
}

void session_note_told(struct session *session, uint64_t token)
{
    if (token > session->own.told)
        session->own.told = token;
}

bool session_lease_is_due(const struct session *session)
{
    return !FS_MUTANT(LATE_ACK_REVIVES) && session->own.begun &&
           is_due(session, loss_due_ms(session));
}

bool session_is_covered(const struct session *session)
{
    return session_lease_covers(session, own_ttl_ms(session));
}

void session_paused(struct session *session, uint64_t paused_ms)
{
    struct own_session *own = &session->own;
    own->paused_ms += paused_ms;
    /* Renewals that were sent before the pause extend nothing, and the next one is due now. */
    memset(own->sent_ms, 0, sizeof own->sent_ms);
    own->confirmations_count = 0;
    own->renewed_ms = 0;
    replica_step(session->replica, &(struct raft_event){.type = RAFT_EVENT_PAUSED});
}

bool session_was_paused(const struct session *session)
{
    return session->own.paused_ms != 0;
}

/* Renewals */

void session_renew(struct session *session)
{
    struct own_session *own = &session->own;
    if (session->step->failed || !session->own.begun)
        return;
    if (!FS_MUTANT(RENEWAL_RESENT) || own->confirmed == own->renewal)
        own->renewal++;
    own->sent_ms[own->renewal % RENEWALS_KEPT] = session->step->now_ms;
    own->renewed_ms = session->step->now_ms;
    own->sent_has_room = session__has_room_to_lead(session);
    struct session_message message = {.type = SESSION_RENEW,
                                      .from = session->step->config.id,
                                      .incarnation = session->incarnation,
                                      .number = own->renewal,
                                      .index = session->step->now_ms * SESSION_CLOCK +
                                               (own->sent_has_room ? SESSION_HAS_ROOM : 0)};
    session_tell_leader(session, &message);
}

void session_renew_soon(struct session *session)
{
    const struct own_session *own = &session->own;
    /* Renewals are limited in rate. Otherwise their send times would be overwritten before the
     * confirmations arrive. */
    if (own->confirmed == own->renewal ||
        session->step->now_ms >= own->renewed_ms + step_election_ms(session->step) / 4)
        session_renew(session);
}

void session_take_confirmations(struct session *session)
{
    struct own_session *own = &session->own;
    uint32_t kept = 0;
    for (uint32_t i = 0; i < own->confirmations_count; i++) {
        if (own->confirmations[i].index > replica_applied(session->replica)) {
            own->confirmations[kept++] = own->confirmations[i];
            continue;
        }
        uint64_t number = own->confirmations[i].number;
        uint64_t sent_ms =
            FS_MUTANT(LEASE_FROM_REPLY) ? session->step->now_ms : own->confirmations[i].sent_ms;
        if (sent_ms > own->lease_from_ms) {
            own->lease_from_ms = sent_ms;
            own->paused_ms = 0;
            own->lease_ttl_ms = session_ttl_ms(session);
            own->lease_grew = true;
        }
        if (number > own->confirmed)
            own->confirmed = number;
    }
    own->confirmations_count = kept;
}

bool session_lease_grew(struct session *session)
{
    const bool grew = session->own.lease_grew;
    session->own.lease_grew = false;
    return grew;
}

void session_renewed(struct session *session, uint64_t incarnation, uint64_t number, uint64_t index)
{
    struct own_session *own = &session->own;
    session_answers(session);
    if (!own->begun || incarnation != session->incarnation || number > own->renewal ||
        own->renewal - number >= RENEWALS_KEPT || own->confirmations_count == CONFIRMATIONS_KEPT)
        return;
    own->confirmations[own->confirmations_count].number = number;
    own->confirmations[own->confirmations_count].sent_ms = own->sent_ms[number % RENEWALS_KEPT];
    own->confirmations[own->confirmations_count++].index = index;
    session_take_confirmations(session);
}

/* The lease is renewed every tenth of the shortest TTL that is held or waited for. So most of it is
 * left whenever the network fails, and `lockfs run` need not end its command before half a TTL has
 * passed. A node that refuses new work asks more often, to learn soon that there is room again. */
static uint64_t renewal_due_ms(const struct session *session)
{
    const struct own_session *own = &session->own;
    uint32_t ttl_ms = session_ttl_ms(session);
    if (!own->begun)
        return 0;
    if (own->shortest_ms && own->shortest_ms < ttl_ms)
        ttl_ms = own->shortest_ms;
    if (session__refuses_all(session) && step_election_ms(session->step) < ttl_ms / 10)
        return own->renewed_ms + step_election_ms(session->step);
    return own->renewed_ms + ttl_ms / 10;
}

bool session_renewal_is_due(const struct session *session)
{
    return !session->step->failed && session->step->started &&
           is_due(session, renewal_due_ms(session));
}

void session_forget_ttls(struct session *session)
{
    session->own.shortest_ms = session->own.held_ms = 0;
}

/* Beginning */

/* Returns the n-th incarnation of this run of the daemon, counted from 0. */
static uint64_t incarnation_at(const struct session *session, uint64_t n)
{
    uint64_t number =
        n ? hash_number(session->step->config.incarnation + n) : session->step->config.incarnation;
    return number ? number : 1;
}

bool session_was_incarnation(const struct session *session, uint64_t incarnation)
{
    uint64_t n = session->own.starts;
    while (n && incarnation_at(session, n) != incarnation)
        n--;
    return incarnation_at(session, n) == incarnation;
}

static void propose_incarnation(struct session *session)
{
    struct own_session *own = &session->own;
    struct session_view view = {0};
    lock_table_get_session(session->table, session->step->config.id, &view);
    struct command command = {
        .type = COMMAND_INCARNATION,
        .node = session->step->config.id,
        .incarnation = session->incarnation,
        .seq = NODE_NUMBERS_BEGIN,
        .replaces = view.incarnation,
        .target = session->step->config.format,
        .stamp_ms = session->step->wall_ms,
        .file_device = session->step->config.file_device,
        .file_inode = session->step->config.file_inode,
        .lapsed = own->predecessor && own->predecessor == view.incarnation,
        .token = own->told_before,
    };
    if (!own->predecessor)
        command.data =
            (struct span){session->step->config.promised.bytes, session->step->config.promised.len};
    memcpy(command.boot_id, session->step->config.boot_id, BOOT_ID_BYTES);
    char buffer[LIMIT_COMMAND_BYTES];
    size_t len = codec_encode_command(&command, buffer);
    struct session_message message = {.type = SESSION_COMMAND,
                                      .from = session->step->config.id,
                                      .incarnation = session->incarnation,
                                      .index = SESSION_IS_RELEASE,
                                      .command = {buffer, len}};
    own->incarnation_sent_ms = session->step->now_ms;
    session_tell_leader(session, &message);
}

void session_begin(struct session *session)
{
    if (session->step->started && !session->own.begun && !session->step->catches_up &&
        !session->step->failed && raft_get_leader(replica_raft(session->replica)))
        propose_incarnation(session);
}

void session_incarnation_applied(struct session *session, const struct command_result *result)
{
    struct own_session *own = &session->own;
    struct session_view view = {0};
    if (own->begun)
        return; /* a duplicate */
    if (result->error) {
        lock_table_get_session(session->table, session->step->config.id, &view);
        bool fenced = own->predecessor && view.incarnation != own->predecessor;
        if (fenced)
            step_fence(session->step);
        else if (result->error == -ENOSPC)
            step_fail(session->step, "the cluster has no room for another node");
        else if (result->error != -EAGAIN)
            propose_incarnation(session); /* the incarnation to replace has changed */
        return; /* EAGAIN is retried later: claims of earlier incarnations must expire first */
    }
    own->begun = true;
    own->progress_ms = session->step->now_ms;
    if (!session->ready) {
        session->ready = true;
        step_emit(session->step, &(struct node_action){.type = NODE_ACTION_FORGET_PROMISES});
        struct node_action action = {.type = NODE_ACTION_READY};
        step_emit(session->step, &action);
    }
    session_renew(session);
    session__outbox_send(session);
}

void session_end(struct session *session)
{
    session->own.begun = false; /* the next INCARNATION ends all that the table has of this one */
}

void session_next(struct session *session)
{
    struct own_session *own = &session->own;
    const struct own_session fresh = {.starts = own->starts + 1,
                                      .predecessor = session->incarnation,
                                      .told_before = own->told,
                                      .applied = NODE_NUMBERS_BEGIN,
                                      .sent = NODE_NUMBERS_BEGIN,
                                      .paused_ms = own->paused_ms,
                                      .renewal = own->renewal,
                                      .confirmed = own->renewal,
                                      .leader = own->leader,
                                      .leader_term = own->leader_term};
    session__outbox_clear(session);
    *own = fresh;
    session->incarnation = incarnation_at(session, session->own.starts);
}

/* Whether the lock table will accept the command as the next one of the current session. */
static bool is_next(const struct session *session, const struct command *command)
{
    struct session_view view;
    return lock_table_get_session(session->table, command->node, &view) && !view.ended &&
           view.incarnation == command->incarnation && view.seq + 1 == command->seq;
}

bool session_is_own(const struct session *session, const struct command *command)
{
    return command->node == session->step->config.id &&
           command->incarnation == session->incarnation;
}

bool session_is_next(const struct session *session, const struct command *command)
{
    return session->own.begun && session_is_own(session, command) &&
           command->type != COMMAND_INCARNATION && is_next(session, command);
}

void session_take_result(struct session *session, const struct command *command,
                         const struct command *own, const struct command_result *result)
{
    session__leader_applied(session, command, result);
    if (command->type == COMMAND_COMPARE || (command->type == COMMAND_DIGEST && !result->error))
        session__compare(session, command);
    if (command->type == COMMAND_SET_TTL && !result->error)
        ttl_changed(session);
    /* Waiters on this lock now bound the renewal interval. */
    if (command->type == COMMAND_SET_LOCK && !result->error &&
        (command->attributes & ATTRIBUTE_TTL))
        session_note_ttl(session, command->ttl_ms);
    if (own)
        session_command_applied(session, own);
    /* The answer tells whether the leader refuses all new work. */
    if (own && command->type == COMMAND_REFUSED && command->error == -ENOSPC)
        session_renew_soon(session);
    if (command->type != COMMAND_INCARNATION || command->node != session->step->config.id)
        return;
    /* An incarnation of this node's id: the one that was asked for, or that of another daemon. */
    if (command->incarnation == session->incarnation)
        session_incarnation_applied(session, result);
    else if (!result->error && session->own.begun)
        step_fence(session->step);
}

bool session_has_ended(const struct session *session, const struct command *command)
{
    struct session_view view = {0};
    if (!session->own.begun || command->node == session->step->config.id)
        return false;
    lock_table_get_session(session->table, session->step->config.id, &view);
    return view.ended && view.incarnation == session->incarnation;
}

/* Survival of a change of leader */

void session_leader_found(struct session *session)
{
    if (!session->own.begun) {
        session_begin(session);
    } else {
        session_renew(session);
        session__outbox_resend(session);
    }
}

void session_advanced(struct session *session)
{
    session__outbox_send(session);
}

/* When to send again what was not answered. */
static uint64_t resend_due_ms(const struct session *session)
{
    const struct own_session *own = &session->own;
    if (!session->step->started || session->step->failed)
        return 0;
    if (!own->begun)
        return own->incarnation_sent_ms
                   ? own->incarnation_sent_ms + 2 * step_election_ms(session->step)
                   : 0;
    return session->seq > own->applied ? own->progress_ms + 2 * step_election_ms(session->step) : 0;
}

bool session_finds_leader(struct session *session)
{
    struct own_session *own = &session->own;
    const uint64_t leader = raft_get_leader(replica_raft(session->replica));
    const uint64_t term = raft_get_term(replica_raft(session->replica));
    if (session->step->failed || !session->step->started)
        return false;
    const bool found = leader && (leader != own->leader || term != own->leader_term);
    own->leader = leader;
    if (leader && term != session->last_led_term) {
        session->leader_changes++;
        session->last_led_term = term;
    }
    own->leader_term = term;
    return found;
}

uint64_t session_leader_changes(const struct session *session)
{
    return session->leader_changes;
}

void session_tick(struct session *session)
{
    struct own_session *own = &session->own;
    if (session->step->failed || !session->step->started)
        return;
    if (own->begun && own->sent_has_room != session__has_room_to_lead(session))
        session_renew_soon(session);
    session__describe(session);
    if (is_due(session, own->due_ms))
        session_send_all(session);
    if (is_due(session, resend_due_ms(session))) {
        if (own->begun)
            session__outbox_resend(session);
        else
            propose_incarnation(session);
    }
    step_arm_timer(session->step, own->due_ms);
    step_arm_timer(session->step, renewal_due_ms(session));
    step_arm_timer(session->step, resend_due_ms(session));
    step_arm_timer(session->step, loss_due_ms(session));
}

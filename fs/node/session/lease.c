/*
 * Computes how long this node may rely on its claims (rules C1 and C2).
 *
 * The lease counts from the moment when the node sent the latest renewal that the leader has
 * confirmed. It lasts for the TTL, shortened by the allowed clock drift. The leader counts the full
 * TTL from the renewal's arrival, so the node's lease always ends first. Each transmission is a
 * separate renewal with its own number.
 *
 * A claim that the lease no longer covers may have been granted to somebody else. So each step
 * checks the clock before it answers any caller (check_leases() in fs/node/node.c).
 */
#include <string.h>

#include "fs/base/lease_timeline.h"
#include "session_internal.h"

/* Shortens a TTL by the largest drift, because the leader's clock may be faster than this
 * node's. */
static uint64_t less_drift_ms(const struct session *session, uint64_t ttl_ms)
{
    uint64_t drift = step_max_drift_permille(session->step);
    return ttl_ms * 1000 / (1000 + drift);
}

/* Returns how long a lease with this TTL lasts. One millisecond is subtracted because clock
 * readings are rounded down. */
uint64_t session_lease_ms(const struct session *session, uint32_t ttl_ms)
{
    return less_drift_ms(session, ttl_ms) - 1;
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

int64_t session_heard_ms(const struct session *session)
{
    const struct own_session *own = &session->own;
    const uint64_t from_ms = own->lease_from_ms ? own->lease_from_ms : own->earlier_from_ms;
    if (!from_ms)
        return 0;
    return from_ms == own->paused_ms ? -1 : (int64_t)from_ms - (int64_t)own->paused_ms;
}

bool session_was_heard_within(const struct session *session, uint32_t period_ms)
{
    const int64_t heard_ms = session_heard_ms(session);
    return heard_ms && (int64_t)session->step->now_ms <
                           heard_ms + (int64_t)session_lease_ms(session, period_ms);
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

void session_review_claims_at(struct session *session, uint64_t at_ms)
{
    const uint64_t due_ms = at_ms > session->step->now_ms ? at_ms : session->step->now_ms;
    if (!session->own.review_ms || due_ms < session->own.review_ms)
        session->own.review_ms = due_ms;
}

void session_review_claims(struct session *session)
{
    if (session->own.review_ms)
        session_review_claims_at(session, 0);
}

void session_forget_held(struct session *session)
{
    session->own.review_ms = 0;
    session->own.held_ms = 0;
}

void session_note_ttl(struct session *session, uint32_t ttl_ms)
{
    struct own_session *own = &session->own;
    if (ttl_ms && (!own->shortest_ms || ttl_ms < own->shortest_ms))
        own->shortest_ms = ttl_ms;
}

void session_forget_ttls(struct session *session)
{
    session->own.shortest_ms = 0;
    session_forget_held(session);
}

/* Returns the TTL of this node's session. When the cluster's TTL is lowered, the old value applies
 * until the next renewal, as it does on the leader. */
uint32_t session__own_ttl_ms(const struct session *session)
{
    uint32_t ttl_ms = session_ttl_ms(session);
    return ttl_ms > session->own.lease_ttl_ms ? ttl_ms : session->own.lease_ttl_ms;
}

uint64_t session__loss_due_ms(const struct session *session)
{
    const struct own_session *own = &session->own;
    /* The session does not lapse while it has claims, so then only their TTLs matter. */
    uint32_t ttl_ms = own->held_ms ? own->held_ms : session__own_ttl_ms(session);
    if (!own->begun || !own->lease_from_ms)
        return 0;
    const uint64_t end_ms = lease_end_ms(session, ttl_ms);
    return own->review_ms && (!own->held_ms || own->review_ms < end_ms) ? own->review_ms : end_ms;
}

uint64_t session_lease_from_ms(const struct session *session)
{
    const struct own_session *own = &session->own;
    return own->lease_from_ms > own->paused_ms ? own->lease_from_ms - own->paused_ms : 0;
}

uint64_t session_held_until_ms(const struct session *session)
{
    const uint32_t held_ms = session->own.held_ms;
    return held_ms && session__loss_due_ms(session) ? lease_end_ms(session, held_ms) : 0;
}

uint64_t session_live_restart_due_ms(const struct session *session)
{
    const struct own_session *own = &session->own;
    const uint32_t ttl_ms =
        own->held_ms > session__own_ttl_ms(session) ? own->held_ms : session__own_ttl_ms(session);
    return session_held_until_ms(session) ? lease_end_ms(session, ttl_ms) : 0;
}

uint64_t session_shortest_lease_ms(const struct session *session)
{
    const uint32_t held_ms = session->own.held_ms;
    const uint32_t ttl_ms = session_ttl_ms(session);
    return less_drift_ms(session, held_ms && held_ms < ttl_ms ? held_ms : ttl_ms);
}

uint64_t session_lease_low_ms(const struct session *session)
{
    const uint32_t held_ms = session->own.held_ms;
    const uint32_t lockfile_ms = session_ttl_ms(session) + LIMIT_LOCKFILE_GRACE_MS;
    const uint32_t ttl_ms = held_ms && held_ms < lockfile_ms ? held_ms : lockfile_ms;
    if (!session_heard_ms(session))
        return 0;
    const int64_t lease_ms = (int64_t)session_lease_ms(session, ttl_ms);
    const int64_t low_ms =
        session_heard_ms(session) + lease_ms - lease_part_ms(lease_ms, LEASE_LOW);
    return low_ms > 0 ? (uint64_t)low_ms : 1;
}

void session_note_reported(struct session *session, uint64_t token)
{
    if (token > session->own.reported)
        session->own.reported = token;
}

bool session_lease_is_due(const struct session *session)
{
    return session->own.begun && session__is_due(session, session__loss_due_ms(session));
}

bool session_is_covered(const struct session *session)
{
    return session_lease_covers(session, session__own_ttl_ms(session));
}

void session_note_pause(struct session *session, uint64_t paused_ms)
{
    struct own_session *own = &session->own;
    own->paused_ms += paused_ms;
    /* Forget the renewals that were sent before the pause, so that they cannot extend the lease,
     * and make the next renewal due now. */
    memset(own->sent_ms, 0, sizeof own->sent_ms);
    own->confirmations_count = 0;
    own->renewed_ms = 0;
    replica_step(session->replica, &(struct raft_event){.type = RAFT_EVENT_PAUSED});
}

bool session_was_paused(const struct session *session)
{
    return session->own.paused_ms != 0;
}

void session_apply_confirmations(struct session *session)
{
    struct own_session *own = &session->own;
    uint32_t kept = 0;
    for (uint32_t i = 0; i < own->confirmations_count; i++) {
        if (own->confirmations[i].index > replica_applied(session->replica)) {
            own->confirmations[kept++] = own->confirmations[i];
            continue;
        }
        uint64_t number = own->confirmations[i].number;
        uint64_t sent_ms = own->confirmations[i].sent_ms;
        if (sent_ms > own->lease_from_ms) {
            own->lease_from_ms = sent_ms;
            own->paused_ms = 0;
            own->lease_ttl_ms = session_ttl_ms(session);
            own->lease_grew = true;
            session_review_claims(session);
        }
        if (number > own->confirmed)
            own->confirmed = number;
    }
    own->confirmations_count = kept;
}

bool session_take_renewed(struct session *session)
{
    const bool grew = session->own.lease_grew;
    session->own.lease_grew = false;
    return grew;
}

void session_note_confirmation(struct session *session, uint64_t incarnation, uint64_t number,
                               uint64_t index)
{
    struct own_session *own = &session->own;
    session_note_response(session);
    if (!own->begun || incarnation != session->incarnation || number > own->renewal ||
        own->renewal - number >= RENEWALS_KEPT || own->confirmations_count == CONFIRMATIONS_KEPT)
        return;
    own->confirmations[own->confirmations_count].number = number;
    own->confirmations[own->confirmations_count].sent_ms = own->sent_ms[number % RENEWALS_KEPT];
    own->confirmations[own->confirmations_count++].index = index;
    session_apply_confirmations(session);
}

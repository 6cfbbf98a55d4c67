/*
 * The leader expires the claims, lockfiles and sessions of nodes that have stopped renewing their
 * leases (rule C3). Before that, it marks such a session as suspect, so that its waiters are passed
 * over (rule C9). All of this is done by logging commands.
 *
 * A TTL counts from the latest of these: the start of the leader's term or the end of its last
 * stall (leader_heartbeat_age.c), the arrival of the session's last renewal, and the time when the
 * grant or the session's start was applied here. Some claims are resumable: they stay after their
 * TTL until somebody wants the lock, or until the setting `away` has passed.
 *
 * The work per step is bounded, so a scan ("survey") of claims or lockfiles may take several steps.
 */
#include <string.h>

#include "fs/base/lease_timeline.h"
#include "fs/state/locks/resumable_claims.h"
#include "session_internal.h"

/* The shortest TTL that can be configured (promise B4). */
static uint64_t ttl_min_ms(const struct session *session)
{
    return LIMIT_TTL_ELECTIONS * (uint64_t)step_election_ms(session->step);
}

/* Records when a grant was applied. Grants within a sixteenth of the shortest TTL share a
 * record. */
static void note_grant(struct session *session, struct tracked_session *tracked, uint64_t token)
{
    uint32_t count = tracked->grants_count;
    tracked->age.carried_ms = 0;
    if (count &&
        session->step->now_ms < tracked->grants[count - 1].first_ms + ttl_min_ms(session) / 16) {
        tracked->grants[count - 1].last_ms = session->step->now_ms;
        return;
    }
    if (count == GRANTS_KEPT) {
        tracked->before_ms = tracked->grants[0].last_ms;
        count--;
        memmove(tracked->grants, tracked->grants + 1, count * sizeof *tracked->grants);
    }
    tracked->grants[count].first_token = token;
    tracked->grants[count].first_ms = tracked->grants[count].last_ms = session->step->now_ms;
    tracked->grants_count = count + 1;
}

/* Returns the latest time at which the claim with this token can have been granted. */
static uint64_t granted_ms(const struct tracked_session *tracked, uint64_t token)
{
    uint32_t at = tracked->grants_count;
    while (at && token < tracked->grants[at - 1].first_token)
        at--;
    return at ? tracked->grants[at - 1].last_ms : tracked->before_ms;
}

void session__leader_ttl_changed(struct session *session)
{
    uint32_t ttl_ms = session_ttl_ms(session);
    for (uint32_t i = 0; i < session->leader.tracked_count; i++)
        if (session->leader.tracked[i].ttl_ms < ttl_ms)
            session->leader.tracked[i].ttl_ms = ttl_ms;
}

void session__note_start(struct session *session, uint64_t id, uint64_t incarnation)
{
    struct tracked_session *tracked =
        session_leads(session) ? session__track(session, id, incarnation) : NULL;
    if (tracked)
        tracked->before_ms = session->step->now_ms;
}

void session__note_grant(struct session *session, uint64_t id, uint64_t incarnation, uint64_t token)
{
    struct tracked_session *tracked =
        session_leads(session) ? session__track(session, id, incarnation) : NULL;
    if (tracked)
        note_grant(session, tracked, token);
}

static uint64_t counts_from(const struct session *session, const struct tracked_session *tracked)
{
    uint64_t own_ms = latest(tracked->renewed_ms, tracked->before_ms);
    return latest(own_ms, session->leader.period_ms);
}

/* Returns the time until which the result of a scan of claims or lockfiles stays valid, if the scan
 * completes now. Nothing that the scan has missed can expire before then. */
static uint64_t survey_until_ms(const struct session *session)
{
    return session->step->now_ms + ttl_min_ms(session) / 4;
}

static bool may_continue(const struct session *session)
{
    return session->leader.expiry.steps &&
           session__batch_has_room(session, &session->leader.expiry.batch);
}

static bool take_step(struct session *session)
{
    if (!may_continue(session))
        return false;
    session->leader.expiry.steps--;
    return true;
}

/* Records the log index of the expiry that was just logged, and counts it towards the limit on
 * unapplied expiries. `weight` is the cost of applying it, where the expiry of one claim costs
 * 1. */
static void note_expiry(struct session *session, struct tracked_session *tracked, uint32_t weight)
{
    tracked->expiring_index = raft_get_last_index(replica_raft(session->replica));
    session__add_to_batch(session, &session->leader.expiry.batch, weight);
}

/* Returns when a claim expires. One millisecond is added because the start time was rounded
 * down. */
static uint64_t claim_due_ms(const struct session *session, const struct tracked_session *tracked,
                             uint64_t token, uint64_t ttl_ms)
{
    return latest(counts_from(session, tracked), granted_ms(tracked, token)) +
           session__time_left_ms(session, tracked, ttl_ms) + 1;
}

/* Expires a resumable claim whose lock somebody wants, if its TTL has passed. If the log has no
 * room now, the expiry is retried at the next request for the lock or, if there is a waiter, at the
 * next scan of the session's claims. */
static void end_if_expired(struct session *session, uint64_t token)
{
    struct claim_view claim;
    if (!lock_table_find_token(session->table, token, &claim))
        return;
    struct tracked_session *tracked = session__track(session, claim.node, claim.incarnation);
    if (tracked && tracked->suspect && session__has_room(session, LIMIT_COMMAND_BYTES) &&
        session__batch_has_room(session, &session->leader.expiry.batch) &&
        session__has_counted_to(session, claim_due_ms(session, tracked, token, claim.ttl_ms)) &&
        session__log_about(session, COMMAND_EXPIRE_CLAIM, tracked, token))
        note_expiry(session, tracked, 1);
}

void session__expire_wanted(struct session *session, const struct command *command)
{
    uint64_t tokens[LIMIT_RESUMABLE_CLAIMS];
    if (!session->leader.expiry.has_suspects)
        return;
    session__skip_stall(session);
    const uint32_t count = lock_table_find_wanted(session->table, command, tokens);
    for (uint32_t i = 0; i < count; i++)
        end_if_expired(session, tokens[i]);
}

/* Logs the expiry of each of a session's claims whose TTL has passed. That log entry ends the claim
 * for all other nodes; the holder's node has already stopped relying on it. Returns false if claims
 * are left for a later step. */
static bool expire_claims(struct session *session, struct tracked_session *tracked)
{
    struct claim_survey *survey = &tracked->survey;
    struct claim_view claim = {.token = survey->token};
    const uint64_t away_ms = session_settings(session).away_ms;
    uint32_t logged = 0;
    while (lock_table_next_claim_of(session->table, tracked->node, tracked->incarnation,
                                    claim.token, &claim)) {
        if (logged == EXPIRIES_AT_A_TIME || !take_step(session))
            return false;
        uint64_t ttl_ms = claim.ttl_ms;
        uint64_t due_ms = claim_due_ms(session, tracked, claim.token, ttl_ms);
        if (session__has_counted_to(session, due_ms) &&
            lock_table_is_resumable(session->table, &claim)) {
            survey->has_resumable = true;
            session__log_age_soon(session, tracked, &claim);
            due_ms = claim_due_ms(session, tracked, claim.token, latest(ttl_ms, away_ms));
        }
        survey->shortest_ms = shorter(survey->shortest_ms, ttl_ms);
        if (session__has_counted_to(session, due_ms) &&
            session__log_about(session, COMMAND_EXPIRE_CLAIM, tracked, claim.token)) {
            logged++;
            note_expiry(session, tracked, 1);
        } else {
            survey->token = claim.token;
            survey->due_ms = shorter(survey->due_ms, due_ms);
        }
    }
    return true;
}

/* Finds the shortest TTL among the locks that the session waits for. Returns false if the scan must
 * continue in a later step. */
static bool survey_waits(struct session *session, struct tracked_session *tracked)
{
    struct claim_survey *survey = &tracked->survey;
    struct claim_view wait;
    struct lock_view lock;
    while (lock_table_next_waiter_of(session->table, tracked->node, tracked->incarnation,
                                     survey->position, &wait)) {
        if (!take_step(session))
            return false;
        survey->position = wait.position;
        if (lock_table_get_lock(session->table, wait.lock, &lock))
            survey->shortest_ms = shorter(survey->shortest_ms, lock.ttl_ms);
    }
    return true;
}

/* Continues the scan of a session's claims and waiters, unless the last result is still valid.
 * Returns when to call this again. */
static uint64_t survey_session(struct session *session, struct tracked_session *tracked)
{
    struct claim_survey *survey = &tracked->survey;
    if (session__is_due(session, survey->until_ms))
        *survey = (struct claim_survey){.token = 0};
    if (!survey->until_ms) {
        if (!expire_claims(session, tracked) || !survey_waits(session, tracked))
            return session->step->now_ms + 1;
        survey->until_ms = shorter(survey->due_ms, survey_until_ms(session));
    }
    /* Check expired but resumable claims regularly, because they must end soon after the conditions
     * for keeping them no longer hold. */
    return survey->has_resumable ? survey->until_ms : shorter(survey->due_ms, UINT64_MAX);
}

/* A session becomes suspect when nothing was heard from it for two thirds of its shortest TTL, as
 * measured by a slow clock, plus an election timeout (rule C9). */
static uint64_t suspect_after_ms(const struct session *session, uint64_t ttl_ms)
{
    uint64_t drift = step_max_drift_permille(session->step);
    const uint64_t part_ms = (uint64_t)lease_part_ms((int64_t)ttl_ms, LEASE_SUSPECT);
    return part_ms * (1000 + drift) / 1000 + step_election_ms(session->step);
}

/* Returns the time from which the lifetime of a session's lockfiles counts. */
static uint64_t silent_from(const struct session *session, const struct tracked_session *tracked)
{
    return latest(counts_from(session, tracked),
                  latest(tracked->received_ms, tracked->restarting_ms));
}

/* Logs the expiry of a session's lockfiles whose lifetime has run out. The lifetime counts from
 * `silent_ms`, when the session was last heard from (rule C21). Returns when to check again. */
static uint64_t expire_lockfiles(struct session *session, struct tracked_session *tracked,
                                 uint64_t silent_ms)
{
    const uint64_t now_ms = session->step->now_ms;
    struct expiry_pass *pass = &session->leader.expiry;
    uint32_t *lifetime_ms = &pass->lockfiles.lifetimes_ms[pass->cursor];
    const uint64_t first_ms =
        silent_ms + session__time_left_ms(session, tracked, LIMIT_LOCKFILE_GRACE_MS);
    if (now_ms < first_ms)
        return first_ms;
    if (!*lifetime_ms || now_ms >= pass->lockfiles_until_ms)
        pass->wants_lockfiles = true;
    if (!*lifetime_ms)
        return now_ms;
    if (*lifetime_ms == LOCKFILE_NEVER_EXPIRES)
        return UINT64_MAX;
    /* One millisecond is added because the start time was rounded down. */
    const uint64_t due_ms = silent_ms + session__time_left_ms(session, tracked, *lifetime_ms) + 1;
    if (!session__has_counted_to(session, due_ms))
        return due_ms;
    /* Log how long the session has been silent. The lock table itself compares that time with each
     * lockfile's lifetime, so an outdated scan does no harm. */
    const uint64_t over_ms = session__time_over_ms(session, tracked, now_ms - silent_ms - 1);
    struct command command = {.type = COMMAND_EXPIRE_LOCKFILES,
                              .session.node = tracked->node,
                              .session.incarnation = tracked->incarnation,
                              .session.silent_ms =
                                  (uint32_t)shorter(over_ms, LOCKFILE_NEVER_EXPIRES - 1)};
    if (session__log(session, &command)) {
        note_expiry(session, tracked, EXPIRIES_AT_A_TIME);
        *lifetime_ms = 0;
    }
    return now_ms + step_heartbeat_ms(session->step);
}

/* Logs what is due for a session: the expiry of its claims, its lockfiles or itself, or that it is
 * suspect. Returns when the session is to be checked next. */
static uint64_t expire_session(struct session *session, const struct session_view *view)
{
    struct tracked_session *tracked = session__track(session, view->node, view->incarnation);
    uint64_t later_ms = session->step->now_ms + ttl_min_ms(session) / 2;
    if (!tracked)
        return later_ms;
    /* If the cluster's TTL was lowered since the session's last renewal, use the old value, because
     * its node may not know the new one yet. */
    uint64_t ttl_ms = latest(tracked->ttl_ms, session_ttl_ms(session));
    /* Wait until the expiries that are already logged have been applied. */
    if (tracked->expiring_index > replica_applied(session->replica))
        return session__poll_ms(session);
    uint64_t from_ms = counts_from(session, tracked);
    uint64_t received_ms = latest(from_ms, tracked->received_ms);
    const uint64_t first_ms =
        received_ms + session__time_left_ms(session, tracked, ttl_min_ms(session) / 2);
    if (session->step->now_ms < first_ms) {
        tracked->survey = (struct claim_survey){.token = 0};
        return first_ms;
    }

    uint64_t next_ms = survey_session(session, tracked);
    if (view->lockfiles_count)
        next_ms =
            shorter(next_ms, expire_lockfiles(session, tracked, silent_from(session, tracked)));
    if (!view->current || view->ended)
        return next_ms;
    if (!view->claims_count &&
        session__has_counted_to(session,
                                latest(from_ms, granted_ms(tracked, UINT64_MAX)) + ttl_ms + 1)) {
        if (session__log_about(session, COMMAND_EXPIRE_SESSION, tracked, 0))
            note_expiry(session, tracked, 1 + view->waiters_count);
        return session->step->now_ms + 1;
    }
    if (tracked->suspect)
        return view->claims_count ? next_ms : shorter(next_ms, from_ms + ttl_ms + 1);
    ttl_ms = shorter(ttl_ms, tracked->survey.shortest_ms);
    uint64_t suspect_ms =
        received_ms + session__time_left_ms(session, tracked, suspect_after_ms(session, ttl_ms)) +
        1;
    if (session->step->now_ms >= suspect_ms)
        tracked->suspect = session__log_about(session, COMMAND_SUSPECT, tracked, 0);
    session->leader.expiry.has_suspects |= tracked->suspect && view->claims_count;
    return suspect_ms < next_ms ? suspect_ms : next_ms;
}

/* If a healthy node would have renewed by now, logs the time since the session's last heartbeat, so
 * that a later leader can continue the count. Returns when to call this again. */
static uint64_t check_heartbeat_age(struct session *session, const struct session_view *view)
{
    if (!view->claims_count && !view->waiters_count && !view->lockfiles_count)
        return UINT64_MAX;
    struct tracked_session *tracked = session__track(session, view->node, view->incarnation);
    if (!tracked)
        return UINT64_MAX;
    /* Every node renews its lease as soon as there is a new leader, so a first renewal is expected
     * within an election timeout. */
    if (!tracked->received_ms && !tracked->renewed_ms)
        return session__log_age_if_due(session, tracked, step_election_ms(session->step));
    const uint64_t ttl_ms = shorter(shorter(tracked->ttl_ms, tracked->survey.shortest_ms),
                                    view->lockfiles_count ? LIMIT_LOCKFILE_GRACE_MS : 0);
    return session__log_age_if_due(
        session, tracked,
        latest(ttl_ms * RENEWALS_MISSED / RENEWALS_PER_TTL, ttl_min_ms(session) / 2));
}

/* Continues the pass that checks all sessions for expiry. The sessions take turns, so that a
 * session with many claims cannot delay the others for long. Returns when to call this again. */
static uint64_t continue_pass(struct session *session)
{
    struct expiry_pass *pass = &session->leader.expiry;
    struct session_view view;
    const uint64_t soon_ms = session->step->now_ms + 1;
    if (pass->wants_lockfiles && !pass->cursor) {
        if (!lock_table_survey_lockfiles(session->table, &pass->lockfiles))
            return soon_ms;
        pass->wants_lockfiles = false;
        pass->lockfiles_until_ms = survey_until_ms(session);
    }
    /* If this pass began in an earlier step, schedule another pass right after it, because the
     * deadlines that the earlier steps found were not saved. */
    uint64_t next_ms = pass->cursor ? soon_ms : UINT64_MAX;
    pass->steps = LIMIT_TIMER_STEPS;
    while (may_continue(session)) {
        if (!lock_table_walk_sessions(session->table, &pass->cursor, &view)) {
            pass->cursor = 0;
            return pass->wants_lockfiles ? soon_ms : next_ms;
        }
        next_ms = shorter(next_ms, expire_session(session, &view));
        next_ms = shorter(next_ms, check_heartbeat_age(session, &view));
    }
    return pass->steps ? session__poll_ms(session) : soon_ms;
}

void session__expiry_begin(struct session *session)
{
    session->leader.expiry = (struct expiry_pass){.cursor = 0};
    session->leader.period_ms = session->leader.ran_ms = session->step->now_ms;
    session->leader.check_ms = session->step->now_ms + step_election_ms(session->step);
}

void session__expiry_tick(struct session *session)
{
    session__skip_stall(session);
    if (session->step->now_ms < session->leader.check_ms)
        return;
    if (session->step->now_ms > session->leader.check_ms + ttl_min_ms(session) / 2)
        session->leader.awake_ms = session->step->now_ms;
    uint64_t next_ms = continue_pass(session);
    /* Check again after half of the shortest TTL at the latest. That is soon enough for a session
     * that begins meanwhile, which cannot become suspect any earlier. */
    if (next_ms > session->step->now_ms + ttl_min_ms(session) / 2)
        next_ms = session->step->now_ms + ttl_min_ms(session) / 2;
    session->leader.check_ms =
        next_ms > session->step->now_ms ? next_ms : session->step->now_ms + 1;
}

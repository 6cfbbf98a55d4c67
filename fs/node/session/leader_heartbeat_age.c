/*
 * Tracks each session's heartbeat age: the time for which leaders have not heard from it. Time
 * counts only while the leader has a quorum. The leader logs the age, so that its successors
 * continue the count instead of starting again. Rule C1 in README.md explains why that is safe.
 *
 * The leader measures in periods. One begins with its term, and another whenever the leader itself
 * was stalled. At the start of a period, nodes get a grace period in which to renew. The age
 * carried over from earlier periods is dropped as soon as the session sends a message or is granted
 * a claim.
 */
#include "session_internal.h"

/* A leader with other members runs a step at least once per heartbeat. It counts as stalled after
 * this many election timeouts without one. */
enum { STALL_ELECTIONS = 2 };

/* Returns when this leader last heard from a quorum: the latest time T such that a majority of the
 * voters has answered at or after T. */
static uint64_t quorum_heard_ms(const struct session *session)
{
    const struct raft *raft = replica_raft(session->replica);
    const uint64_t now_ms = session->step->now_ms;
    uint64_t voters[RAFT_VOTERS_MAX];
    uint64_t heard_ms[RAFT_VOTERS_MAX];
    uint64_t found_ms = 0;
    const size_t count = raft_get_voters(raft, voters);
    for (size_t i = 0; i < count; i++)
        heard_ms[i] = voters[i] == session->step->config.id
                          ? now_ms
                          : now_ms - raft_get_reply_age_ms(raft, voters[i], now_ms);
    for (size_t i = 0; i < count; i++) {
        size_t since = 0;
        for (size_t other = 0; other < count; other++)
            since += heard_ms[other] >= heard_ms[i];
        if (since > count / 2)
            found_ms = latest(found_ms, heard_ms[i]);
    }
    return found_ms;
}

bool session__has_counted_to(struct session *session, uint64_t due_ms)
{
    if (session->step->now_ms < due_ms)
        return false;
    if (quorum_heard_ms(session) >= due_ms)
        return true;
    /* Schedule a heartbeat round now, so that a request for the expiring lock need not wait for the
     * next regular heartbeat. */
    if (replica_status(session->replica)->read_ready >= session->leader.read)
        session->leader.shared_read_ms = session->step->now_ms;
    return false;
}

/* Returns the time from which the session counts as silent. That is the latest of its last message,
 * its last grant, its start, and the start of the current measurement period. */
static uint64_t quiet_from_ms(const struct session *session, const struct tracked_session *tracked)
{
    const uint64_t granted_ms = tracked->grants_count
                                    ? tracked->grants[tracked->grants_count - 1].last_ms
                                    : tracked->before_ms;
    return latest(latest(latest(tracked->received_ms, tracked->restarting_ms), granted_ms),
                  latest(tracked->before_ms, session->leader.period_ms));
}

/* Returns the heartbeat age at `at_ms`, less one millisecond because the start time was rounded
 * down. */
static uint32_t heartbeat_age_at(const struct session *session,
                                 const struct tracked_session *tracked, uint64_t at_ms)
{
    const uint64_t from_ms = quiet_from_ms(session, tracked) + 1;
    const uint64_t sum_ms = tracked->age.carried_ms + (latest(at_ms, from_ms) - from_ms);
    return sum_ms < UINT32_MAX ? (uint32_t)sum_ms : UINT32_MAX;
}

void session__skip_stall(struct session *session)
{
    struct leader *leader = &session->leader;
    const uint64_t now_ms = session->step->now_ms;
    if (now_ms > leader->ran_ms + STALL_ELECTIONS * (uint64_t)step_election_ms(session->step) &&
        !raft_is_alone(replica_raft(session->replica))) {
        for (uint32_t i = 0; i < leader->tracked_count; i++)
            leader->tracked[i].age.carried_ms =
                heartbeat_age_at(session, &leader->tracked[i], leader->ran_ms);
        leader->period_ms = now_ms;
    }
    leader->ran_ms = now_ms;
}

static uint64_t grace_period_ms(const struct session *session)
{
    return latest(LIMIT_RENEWAL_GRACE_MS,
                  LIMIT_TTL_ELECTIONS * (uint64_t)step_election_ms(session->step));
}

uint64_t session__time_left_ms(const struct session *session, const struct tracked_session *tracked,
                               uint64_t ttl_ms)
{
    const uint64_t carried_ms = tracked->age.carried_ms;
    const uint64_t least_ms = shorter(grace_period_ms(session), ttl_ms);
    if (carried_ms <= ttl_ms)
        return latest(ttl_ms - carried_ms, least_ms);
    return latest(ttl_ms + least_ms, carried_ms) - carried_ms;
}

uint64_t session__time_over_ms(const struct session *session, const struct tracked_session *tracked,
                               uint64_t counted_ms)
{
    const uint64_t sum_ms = tracked->age.carried_ms + counted_ms;
    if (counted_ms >= grace_period_ms(session))
        return sum_ms;
    return latest(sum_ms, counted_ms + grace_period_ms(session)) - grace_period_ms(session);
}

static bool log_age(struct session *session, struct tracked_session *tracked, uint32_t silent_ms)
{
    const struct lock_table_counts counts = lock_table_get_counts(session->table);
    struct command command = {.type = COMMAND_HEARTBEAT_AGE,
                              .token = counts.token,
                              .session = {tracked->node, tracked->incarnation, silent_ms}};
    if (!session__log(session, &command))
        return false;
    tracked->age.is_logged = silent_ms != 0;
    tracked->age.index = raft_get_last_index(replica_raft(session->replica));
    return true;
}

bool session__reset_age(struct session *session, struct tracked_session *tracked)
{
    tracked->age.carried_ms = 0;
    tracked->age.next_ms = 0;
    return !tracked->age.is_logged || log_age(session, tracked, 0);
}

void session__inherit_age(struct session *session, struct tracked_session *tracked,
                          uint32_t silent_ms)
{
    tracked->age.is_logged = silent_ms != 0;
    if (tracked->renewed_ms)
        session__reset_age(session, tracked);
    else if (!session->leader.has_skipped_tokens)
        tracked->age.carried_ms = silent_ms;
}

bool session__is_age_reset(const struct session *session, const struct tracked_session *tracked)
{
    return !tracked->age.is_logged && tracked->age.index <= replica_applied(session->replica);
}

void session__log_age_soon(struct session *session, struct tracked_session *tracked,
                           const struct claim_view *claim)
{
    if (!claim->is_expired &&
        heartbeat_age_at(session, tracked, quorum_heard_ms(session)) >= claim->ttl_ms)
        tracked->age.next_ms = 0;
}

uint64_t session__log_age_if_due(struct session *session, struct tracked_session *tracked,
                                 uint64_t after_ms)
{
    const uint64_t now_ms = session->step->now_ms;
    const uint64_t from_ms = quiet_from_ms(session, tracked);
    const uint64_t due_ms = latest(from_ms + after_ms, tracked->age.next_ms);
    if (tracked->node == session->step->config.id && tracked->incarnation == session->incarnation)
        return UINT64_MAX;
    if (now_ms < due_ms)
        return due_ms;
    /* Log the age only while the disks have room. The entry must not use the space reserved for
     * releases (rule C10), and the session cannot renew while the entry is uncommitted. */
    if (tracked->age.index <= replica_applied(session->replica) &&
        session__has_room(session, LIMIT_COMMAND_BYTES) && !session__voters_lack_room(session) &&
        log_age(session, tracked, heartbeat_age_at(session, tracked, quorum_heard_ms(session))))
        session__add_to_batch(session, &session->leader.expiry.batch, 1);
    tracked->age.next_ms = now_ms + latest(step_election_ms(session->step),
                                           (now_ms - from_ms) / LIMIT_HEARTBEAT_AGE_PARTS);
    return tracked->age.next_ms;
}

/*
 * The leader confirms lease renewals (rule C1) and answers requests for linearizable reads (rule
 * C12).
 *
 * A renewal is confirmed when two conditions hold. All entries that were in the log when it arrived
 * are applied, so no expiry can contradict it (is_applied_for_renewal() has an exception for full
 * disks). And a quorum has answered a heartbeat that was sent after it arrived, so this node was
 * still the leader. A Raft read is used to wait for that heartbeat.
 */
#include "session_internal.h"

uint64_t session_read(struct session *session, bool by_round)
{
    struct raft_event event = {
        .type = RAFT_EVENT_READ,
        .read = {session->leader.read + 1, by_round || session_was_paused(session)}};
    if (raft_get_role(replica_raft(session->replica)) != RAFT_LEADER)
        return 0;
    session->leader.read++;
    replica_step(session->replica, &event);
    return session->leader.read;
}

bool session_knows_read_index(const struct session *session, uint64_t *ret_index)
{
    return !session_was_paused(session) &&
           (session_leads(session) || !replica_is_leader(session->replica)) &&
           raft_knows_read_index(replica_raft(session->replica), session->step->now_ms, ret_index);
}

/* Answers a read at once under the leader lease, and grants a read lease for further reads. Returns
 * false if the leader has no lease. A leaving member gets no read lease, because its removal would
 * block all commits until the lease expired. Neither does a member whose disk may be full: a
 * leaseholder may commit ahead of the leader, and all reads would then wait for its disk. */
static bool answer_by_lease(struct session *session, const struct tracked_session *tracked,
                            const struct session_message *read)
{
    const struct raft *raft = replica_raft(session->replica);
    struct session_message message = {.type = SESSION_READ_INDEX, .number = read->number};
    if (!session_knows_read_index(session, &message.index))
        return false;
    if (tracked->has_room && !lock_table_member(session->table, tracked->node)->leaves) {
        struct raft_event event = {
            .type = RAFT_EVENT_GRANT_LEASE,
            .grant_lease = {tracked->node, !session_trusts(session, tracked->node), &read->keys}};
        replica_step(session->replica, &event);
        message.leased_ms = raft_get_leased_ms(raft, tracked->node);
        message.keyed_ms =
            raft_get_keyed_ms(raft, tracked->node, &read->keys, &message.leased_keys);
        message.term = raft_get_term(raft);
    }
    session__send_to(session, tracked, message);
    return true;
}

/* Starts the Raft read that confirms a renewal. If the renewal is from an idle learner without
 * claims, nobody waits for it, so the read is postponed until the next regular heartbeat. An extra
 * heartbeat round would cost four times as many bytes as the renewal. */
static uint64_t read_for_renewal(struct session *session, const struct tracked_session *tracked)
{
    const struct raft *raft = replica_raft(session->replica);
    if (!raft_is_quiet(raft, tracked->node) ||
        lock_table_held_by(session->table, tracked->node).claims)
        return session_read(session, true);
    if (!session->leader.shared_read_ms)
        session->leader.shared_read_ms = raft_get_heartbeat_ms(raft);
    return READ_NOT_BEGUN;
}

void session__begin_shared_read(struct session *session)
{
    const uint64_t read = session_read(session, true);
    session->leader.shared_read_ms = 0;
    if (!read)
        return;                              /* no longer the leader, so the renewals are dropped */
    session->leader.may_have_answers = true; /* a single voter confirms the read at once */
    for (uint32_t i = 0; i < session->leader.tracked_count; i++) {
        struct tracked_session *tracked = &session->leader.tracked[i];
        for (uint32_t at = 0; at < tracked->acks_count; at++)
            if (tracked->acks[at].read == READ_NOT_BEGUN)
                tracked->acks[at].read = read;
    }
}

void session__note_caller(struct session *session, struct tracked_session *tracked)
{
    session__note_active(session, tracked);
    if (tracked->acks_count && tracked->acks[tracked->acks_count - 1].read == READ_NOT_BEGUN)
        session__begin_shared_read(session);
}

void session__take_renewal(struct session *session, const struct session_message *message,
                           struct tracked_session *tracked)
{
    tracked->renewed_ms = session->step->now_ms;
    tracked->has_room = message->has_room;
    if (message->format > tracked->format &&
        !lock_table_has_format(session->table, message->format))
        session->leader.members_ms = session->step->now_ms;
    tracked->format = message->format;
    if (tracked->node != session->step->config.id)
        session__compare_clocks(session, tracked, message->clock_ms);
    tracked->ttl_ms = session_ttl_ms(session);
    if (tracked->acks_count == ACKS_KEPT)
        return;
    uint32_t at = tracked->acks_count++;
    tracked->acks[at].number = message->number;
    tracked->acks[at].index = raft_get_last_index(replica_raft(session->replica));
    tracked->acks[at].read = read_for_renewal(session, tracked);
    session->leader.may_have_answers = true; /* a single voter confirms the read at once */
}

void session__take_read(struct session *session, const struct session_message *message,
                        struct tracked_session *tracked)
{
    if (answer_by_lease(session, tracked, message))
        return;
    if (tracked->reads_count == SESSION_READS_KEPT)
        return; /* drop the request; the node will retry */
    uint32_t at = tracked->reads_count++;
    tracked->reads[at].number = message->number;
    tracked->reads[at].read = session_read(session, false);
}

/* Whether the leader has applied enough of the log to confirm a renewal. Normally it must have
 * applied all entries up to `index`, the end of the log when the renewal arrived. But full disks
 * may keep those entries from being committed for longer than any lease. The renewal then waits
 * only for the expiries of its own session, which are the only entries that could contradict it. */
static bool is_applied_for_renewal(const struct session *session,
                                   const struct tracked_session *tracked, uint64_t index)
{
    const uint64_t applied = replica_applied(session->replica);
    return index <= applied ||
           (tracked->expiring_index <= applied && session__voters_lack_room(session));
}

static void answer_session(struct session *session, struct tracked_session *tracked)
{
    struct session_view view;
    uint32_t kept = 0;
    for (uint32_t i = 0; i < tracked->acks_count; i++) {
        bool ready = session_leads(session) &&
                     tracked->acks[i].read <= replica_status(session->replica)->read_ready &&
                     session__is_age_reset(session, tracked) &&
                     is_applied_for_renewal(session, tracked, tracked->acks[i].index);
        if (!ready)
            tracked->acks[kept++] = tracked->acks[i];
        else if (session__is_current(session, tracked, &view))
            session__answer(session, tracked, SESSION_RENEWED, tracked->acks[i].number,
                            replica_applied(session->replica));
    }
    tracked->acks_count = kept;
    kept = 0;
    for (uint32_t i = 0; i < tracked->reads_count; i++) {
        if (tracked->reads[i].read > replica_status(session->replica)->read_ready)
            tracked->reads[kept++] = tracked->reads[i];
        else
            session__answer(session, tracked, SESSION_READ_INDEX, tracked->reads[i].number,
                            replica_status(session->replica)->read_index);
    }
    tracked->reads_count = kept;
}

bool session_has_answers(const struct session *session)
{
    return session->leader.may_have_answers ||
           session->leader.reads_answered != replica_status(session->replica)->read_ready;
}

void session_answer_sessions(struct session *session)
{
    session->leader.may_have_answers = false;
    session->leader.reads_answered = replica_status(session->replica)->read_ready;
    if (!replica_is_leader(session->replica) || session->step->failed)
        return;
    for (uint32_t i = 0; i < session->leader.tracked_count; i++)
        if (session->leader.tracked[i].acks_count || session->leader.tracked[i].reads_count)
            answer_session(session, &session->leader.tracked[i]);
}

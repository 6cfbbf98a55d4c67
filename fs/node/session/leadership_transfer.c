/*
 * Decides when and to whom the leader transfers leadership, which spares the cluster an election
 * timeout. It does so when its daemon is about to stop (rule C13), and when its disk has no room
 * for new work but another voter's has.
 *
 * Each node reports in its renewals whether it has room. The threshold for that is twice the free
 * space at which a leader hands over, so leadership does not bounce between nodes. If no voter has
 * room, the leader stays.
 */
#include "session_internal.h"

/* Whether voter `a` is a better successor than `b`. The criteria, in order: it is not stopping, it
 * has disk space, it is healthy, it has the lower id. */
static bool comes_before(const struct session *session, uint64_t a, uint64_t b)
{
    const bool a_has_room = session__reported_room(session, a);
    const bool a_works = session_member_works(session, a);
    const bool b_stops = lock_table_member(session->table, b)->stops;
    if (lock_table_member(session->table, a)->stops != b_stops)
        return b_stops;
    if (a_has_room != session__reported_room(session, b))
        return a_has_room;
    return a_works == session_member_works(session, b) ? a < b : a_works;
}

/* Chooses the voter to transfer leadership to, avoiding the target of the last attempt if possible.
 * If `has_room` is set, a voter qualifies only if it has reported enough disk space to lead and is
 * not stuck. Returns 0 if no voter qualifies. */
static uint64_t next_transferee(const struct session *session, bool has_room)
{
    struct raft_member members[RAFT_MEMBERS_MAX];
    const size_t count = replica_members(session->replica, members);
    uint64_t transferee = 0;
    for (size_t i = 0; i < count; i++) {
        const uint64_t id = members[i].id;
        if (!members[i].voter || id == session->step->config.id ||
            (has_room && (!session__reported_room(session, id) || session_is_stuck(session, id))))
            continue;
        bool better = !transferee || transferee == session->transferee ||
                      (id != session->transferee && comes_before(session, id, transferee));
        if (better)
            transferee = id;
    }
    return transferee;
}

/* Starts a leadership transfer to `to`. Attempts are at least an election timeout apart, because
 * Raft abandons a transfer after that time. `*end_ms` must be 0 at first, and is set to the
 * deadline for waiting. Returns false if the deadline has passed, or if `to` is 0. */
static bool offer(struct session *session, uint64_t to, uint64_t *end_ms)
{
    const uint32_t election_ms = step_election_ms(session->step);
    if (!to)
        return false;
    if (!*end_ms)
        *end_ms = session->step->now_ms + 2 * (uint64_t)election_ms;
    if (session->step->now_ms >= session->next_offer_ms) {
        struct raft_event event = {.type = RAFT_EVENT_TRANSFER, .transfer = {to}};
        session->transferee = to;
        session->next_offer_ms = session->step->now_ms + election_ms;
        replica_step(session->replica, &event);
    }
    step_arm_timer(session->step, session->next_offer_ms);
    return session->step->now_ms < *end_ms;
}

void session_offer_leadership(struct session *session)
{
    uint64_t end_ms = 0;
    offer(session, next_transferee(session, false), &end_ms);
}

bool session_start_transfer_if_full(struct session *session)
{
    uint64_t transferee = 0;
    if (session_leads(session) && !session->step->failed &&
        !session__has_room(session, LIMIT_HANDOVER_BYTES))
        transferee = next_transferee(session, true);
    if (!transferee)
        session->room_end_ms = 0;
    return offer(session, transferee, &session->room_end_ms);
}

bool session_start_transfer_for_drain(struct session *session)
{
    return replica_is_leader(session->replica) && !session->step->failed &&
           !session__is_cut_off(session) &&
           offer(session, next_transferee(session, false), &session->drain_end_ms);
}

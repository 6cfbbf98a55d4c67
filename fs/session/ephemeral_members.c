/*
 * When an ephemeral member leaves (rule C15): it asks for that when its daemon stops, and the
 * leader decides it when the member has been silent for the cluster's setting `away`. Both only
 * mark the record, and members.c then removes the member like any other.
 *
 * A member stays while it has lockfiles, because they would survive a restart of its daemon under
 * the same id (rule C21).
 */
#include "session_internal.h"

/* A daemon that stops waits for so many election timeouts for its record to be marked. */
enum { LEAVE_ELECTIONS = 4 };
/* The leader checks for silent members once in so many election timeouts. The setting `away` is at
 * least ten timeouts. */
enum { CHECK_ELECTIONS = 2 };

bool session_ask_to_leave(struct session *session)
{
    const uint64_t id = session->step->config.id;
    struct command command = {.type = COMMAND_LEAVE, .member.id = id, .member.drains = true};
    struct member_view record;
    if (!lock_table_get_member(session->table, id, &record) || !record.ephemeral || record.leaves)
        return false;
    if (!session->leave_end_ms) {
        if (lock_table_held_by(session->table, id).lockfiles ||
            session_propose(session, &command, false, true) != 0)
            return false;
        session->leave_end_ms =
            session->step->now_ms + LEAVE_ELECTIONS * (uint64_t)step_election_ms(session->step);
    }
    step_arm_timer(session->step, session->leave_end_ms);
    return session->step->now_ms < session->leave_end_ms && session_wait_for_log(session);
}

/* Members that have left get no answers, so only their claims and lockfiles need a record. */
static void forget_lessees(struct session *session)
{
    struct leader *leader = &session->leader;
    for (uint32_t i = leader->lessees_count; i-- > 0;) {
        const uint64_t id = leader->lessees[i].node;
        if (id != session->step->config.id && session_member_has_left(session, id) &&
            !lock_table_held_by(session->table, id).all)
            leader->lessees[i] = leader->lessees[--leader->lessees_count];
    }
}

/* This needs no timer of its own, since a leader with other members sends heartbeats. */
void session__expire_members(struct session *session)
{
    struct leader *leader = &session->leader;
    struct member_view record = {.id = 0};
    if (session->step->now_ms < leader->ephemeral_ms ||
        replica_applied(session->replica) < leader->ephemeral_index)
        return;
    leader->ephemeral_ms =
        session->step->now_ms + CHECK_ELECTIONS * (uint64_t)step_election_ms(session->step);
    forget_lessees(session);
    while (lock_table_next_member(session->table, record.id, &record)) {
        if (!record.ephemeral || !session__is_away(session, record.id) ||
            !lock_table_member_can_expire(session->table, record.id))
            continue;
        /* The room that is reserved for releases does not cover these entries (rule C10). */
        struct command command = {.type = COMMAND_EXPIRE_MEMBER, .member.id = record.id};
        if (!session__has_room(session, LIMIT_COMMAND_BYTES) || !session__log(session, &command))
            return;
        leader->ephemeral_index = raft_get_last_index(replica_raft(session->replica));
    }
}

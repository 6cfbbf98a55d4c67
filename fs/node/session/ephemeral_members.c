/*
 * Ephemeral members leave the cluster automatically (rule C15). Such a member asks to leave when
 * its daemon stops, and the leader expires it when it has been down for as long as the setting
 * `away`. Both only mark the member's record, and members.c then removes it like any other member.
 *
 * A member does not ask to leave while it has lockfiles, because they would survive a restart of
 * its daemon under the same id. Its expiry waits only for those that will expire (rule C21).
 */
#include "session_internal.h"

/* A stopping daemon waits this many election timeouts for its request to leave to be applied. */
enum { LEAVE_ELECTIONS = 4 };
/* The interval, in election timeouts, at which the leader looks for ephemeral members that are
 * down. The setting `away` is at least ten timeouts. */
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
            session_propose(session, 0, &command, false, true) != 0)
            return false;
        session->leave_end_ms =
            session->step->now_ms + LEAVE_ELECTIONS * (uint64_t)step_election_ms(session->step);
    }
    step_arm_timer(session->step, session->leave_end_ms);
    return session->step->now_ms < session->leave_end_ms && session_wait_for_log(session);
}

/* Drops the leader's session records of members that have left, unless they still have claims or
 * lockfiles to expire. */
static void forget_tracked_sessions(struct session *session)
{
    struct leader *leader = &session->leader;
    for (uint32_t i = leader->tracked_count; i-- > 0;) {
        const uint64_t id = leader->tracked[i].node;
        if (id != session->step->config.id && session_member_has_left(session, id) &&
            !lock_table_held_by(session->table, id).all)
            leader->tracked[i] = leader->tracked[--leader->tracked_count];
    }
}

/* Periodically logs the expiry of ephemeral members that have been down for too long. No timer is
 * needed, because a leader with other members wakes up for each heartbeat anyway. */
void session__expire_members(struct session *session)
{
    struct leader *leader = &session->leader;
    struct member_view record = {.id = 0};
    if (session->step->now_ms < leader->ephemeral_ms ||
        replica_applied(session->replica) < leader->ephemeral_index)
        return;
    leader->ephemeral_ms =
        session->step->now_ms + CHECK_ELECTIONS * (uint64_t)step_election_ms(session->step);
    forget_tracked_sessions(session);
    while (lock_table_next_member(session->table, record.id, &record)) {
        if (!record.ephemeral || !session__is_away(session, record.id) ||
            !lock_table_member_can_expire(session->table, record.id))
            continue;
        /* Log the expiry only if there is room beyond the log space that is reserved for releases
         * (rule C10). */
        struct command command = {.type = COMMAND_EXPIRE_MEMBER, .member.id = record.id};
        if (!session__has_room(session, LIMIT_COMMAND_BYTES) || !session__log(session, &command))
            return;
        leader->ephemeral_index = raft_get_last_index(replica_raft(session->replica));
    }
}

/*
 * Decides how long a stopping node waits before it exits. Its releases should reach the log (rule
 * C13) and, if it is a voter, a spare should take over its vote (rule C23).
 */
#include "session_internal.h"

/* How many election timeouts to wait for a leader. An election takes up to two, and so does a
 * second attempt. */
enum { LEADERLESS_ELECTIONS = 4 };

/* A stopping node waits up to STOP_KNOWN_ELECTIONS election timeouts for its member record to show
 * the stop, and up to VOTE_MOVED_ELECTIONS for its demotion. The longer limit allows for both the
 * leader and its successor to pause membership changes for one timeout. */
enum { STOP_KNOWN_ELECTIONS = 2, VOTE_MOVED_ELECTIONS = 12 };

bool session_wait_for_log(struct session *session)
{
    if (raft_get_leader(replica_raft(session->replica))) {
        session->leaderless_ms = 0;
        return true;
    }
    if (!session->leaderless_ms)
        session->leaderless_ms = session->step->now_ms;
    const uint64_t end_ms =
        session->leaderless_ms + LEADERLESS_ELECTIONS * (uint64_t)step_election_ms(session->step);
    step_arm_timer(session->step, end_ms);
    return !session__is_cut_off(session) && session->step->now_ms < end_ms;
}

void session_stop(struct session *session)
{
    struct member_view record;
    if (raft_is_alone(replica_raft(session->replica)) || !session->step->config.host[0] ||
        !lock_table_get_member(session->table, session->step->config.id, &record) ||
        record.learner || record.leaves)
        return;
    session->stop_ms = session->step->now_ms;
    session->own.described = 0;
    session__describe(session);
}

/* Whether this node is a voter in the committed configuration, and the leader can be expected to
 * demote it: a spare is up, or one has been promoted already. */
static bool expects_demotion(const struct session *session)
{
    const struct raft *raft = replica_raft(session->replica);
    struct raft_member members[RAFT_MEMBERS_MAX];
    const size_t count = raft_get_members_at(raft, raft_get_commit(raft), members);
    struct member_view record;
    size_t voters = 0;
    bool has_spare = false;
    bool has_voter = false;
    for (size_t i = 0; i < count; i++) {
        if (members[i].id == session->step->config.id && !members[i].voter)
            return false;
        voters += members[i].voter;
        if (!lock_table_get_member(session->table, members[i].id, &record) || record.learner ||
            record.leaves || record.stops || !session_member_works(session, record.id))
            continue;
        has_voter = has_voter || members[i].voter;
        has_spare = has_spare || !members[i].voter;
    }
    return has_spare || (has_voter && voters % 2 == 0);
}

bool session_awaits_demotion(const struct session *session)
{
    if (!session->stop_ms || session->step->failed || session__is_cut_off(session))
        return false;
    const uint64_t election_ms = step_election_ms(session->step);
    const uint64_t waited_ms = session->step->now_ms - session->stop_ms;
    if (waited_ms >= VOTE_MOVED_ELECTIONS * election_ms || waited_ms >= LIMIT_STOP_MS / 2)
        return false;
    return expects_demotion(session) ||
           (!lock_table_member(session->table, session->step->config.id)->stops &&
            waited_ms < STOP_KNOWN_ELECTIONS * election_ms);
}

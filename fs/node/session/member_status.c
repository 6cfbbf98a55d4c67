/*
 * Queries about the members as this node sees them: which of them vote, are connected, have been
 * down for long, or have left.
 */
#include "session_internal.h"

bool session_is_voter(const struct session *session, uint64_t id)
{
    const struct raft_member *member = raft_get_member(replica_raft(session->replica), id);
    return member && member->voter;
}

bool session_may_vote(const struct session *session, uint64_t id)
{
    struct member_view record;
    return session_is_voter(session, id) ||
           (lock_table_get_member(session->table, id, &record) && !record.learner);
}

bool session__reaches_quorum_of(const struct session *session,
                                bool (*counts)(const struct session *, uint64_t))
{
    uint64_t voters[RAFT_VOTERS_MAX];
    const size_t count = raft_get_voters(replica_raft(session->replica), voters);
    size_t up = 0;
    for (size_t i = 0; i < count; i++)
        up += step_peer_is_up(session->step, voters[i]) && (!counts || counts(session, voters[i]));
    return up > count / 2;
}

bool session_reaches_quorum(const struct session *session)
{
    return session__reaches_quorum_of(session, NULL);
}

bool session__is_cut_off(const struct session *session)
{
    return session->step->config.io_peers_count && !session_reaches_quorum(session);
}

bool session_member_has_left(const struct session *session, uint64_t id)
{
    return !raft_get_member(replica_raft(session->replica), id) &&
           id <= lock_table_last_member(session->table) &&
           !lock_table_member(session->table, id)->id;
}

bool session__is_away(const struct session *session, uint64_t id)
{
    const uint64_t now_ms = session->step->now_ms;
    const uint64_t away_ms = session_settings(session).away_ms;
    const uint64_t absent_ms = raft_get_reply_age_ms(replica_raft(session->replica), id, now_ms);
    return now_ms >= session->leader.awake_ms + away_ms && absent_ms >= away_ms;
}

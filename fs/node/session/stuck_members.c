/*
 * Detects stuck members, which may send pings but store none of the entries that they lack, for
 * example because large packets do not reach them (rule C23). Only the leader can see this, so it
 * lists them in its pings. Voters and spares forward the list, because a stuck member may not get
 * the leader's pings.
 */
#include <assert.h>

#include "session_internal.h"

static_assert((int)LIMIT_STUCK_MEMBERS >= (int)RAFT_VOTERS_MAX, "every voter can be named");

static uint64_t timeout_ms(const struct session *session)
{
    const uint64_t ms = LIMIT_STUCK_ELECTIONS * (uint64_t)step_election_ms(session->step);
    return ms > LIMIT_STUCK_MS ? ms : LIMIT_STUCK_MS;
}

bool session_is_stuck(const struct session *session, uint64_t id)
{
    for (size_t i = 0; i < session->stuck.members.count; i++)
        if (session->stuck.members.ids[i] == id)
            return session->step->now_ms < session->stuck.until_ms;
    return false;
}

bool session__is_down(const struct session *session, uint64_t id)
{
    const uint64_t now_ms = session->step->now_ms;
    const uint64_t down_ms = timeout_ms(session);
    return now_ms >= session->leader.awake_ms + down_ms &&
           raft_get_standstill_ms(replica_raft(session->replica), id, now_ms) >= down_ms;
}

bool session_member_works(const struct session *session, uint64_t id)
{
    return step_peer_is_up(session->step, id) && session_disk_health(session, id) == DISK_WORKS &&
           !session_is_stuck(session, id);
}

/* Whether the list of stuck members came directly from the leader, and recently. Only such a list
 * is forwarded, since it could otherwise circulate forever. */
static bool is_first_hand(const struct session *session, uint64_t now_ms)
{
    return now_ms < session->stuck.judged_ms + LIMIT_SILENT_MS;
}

struct stuck_members session_stuck_members(const struct session *session)
{
    return is_first_hand(session, session->step->now_ms) ? session->stuck.members
                                                         : (struct stuck_members){.count = 0};
}

void session_note_stuck(struct session *session, uint64_t from, const struct stuck_members *stuck,
                        uint64_t now_ms)
{
    if (from == raft_get_leader(replica_raft(session->replica)))
        session->stuck.judged_ms = now_ms;
    else if (!stuck->count || is_first_hand(session, now_ms) || !session_trusts(session, from))
        return;
    session->stuck.members = *stuck;
    session->stuck.until_ms = now_ms + timeout_ms(session);
}

/* Whether the member has stored nothing for the whole timeout. A leader that has not led for that
 * long cannot tell, so it keeps the previous leader's verdict unless the member catches up. */
static bool stores_nothing(const struct session *session, uint64_t id)
{
    const struct raft *raft = replica_raft(session->replica);
    const uint64_t now_ms = session->step->now_ms;
    if (now_ms < session->leader.leads_ms + timeout_ms(session))
        return session_is_stuck(session, id) && !raft_has_caught_up(raft, id);
    return raft_get_standstill_ms(raft, id, now_ms) >= timeout_ms(session);
}

/* Rebuilds the list of stuck members, at most once per heartbeat interval. No timer is needed,
 * because a leader with other members wakes up for each heartbeat anyway. */
void session__find_stuck(struct session *session)
{
    struct raft_member members[RAFT_MEMBERS_MAX];
    if (session->step->now_ms < session->stuck.judged_ms + step_heartbeat_ms(session->step))
        return;
    struct stuck_members stuck = {.count = 0};
    const size_t count = replica_members(session->replica, members);
    for (size_t i = 0; i < count; i++)
        if (members[i].voter && stores_nothing(session, members[i].id))
            stuck.ids[stuck.count++] = members[i].id;
    for (size_t i = 0; i < count && stuck.count < LIMIT_STUCK_MEMBERS; i++)
        if (!members[i].voter && stores_nothing(session, members[i].id) &&
            !step_unheard_ms(session->step, members[i].id))
            stuck.ids[stuck.count++] = members[i].id;
    session_note_stuck(session, session->step->config.id, &stuck, session->step->now_ms);
}

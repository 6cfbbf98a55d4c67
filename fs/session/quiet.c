/*
 * Which learners the leader lets be quiet (raft/quiet.c): those where nobody asks and nobody waits.
 * A quiet learner may hold claims. It is told at once of all that concerns them.
 */
#include "session_internal.h"

static void set_quiet(struct session *session, uint64_t id, bool quiet)
{
    replica_step(session->replica,
                 &(struct raft_event){.type = RAFT_EVENT_QUIET, .quiet = {id, quiet}});
}

static bool is_active(const struct session *session, const struct lessee *lessee)
{
    return session->step->now_ms < lessee->active_until_ms;
}

/* Callers come in bursts, so a learner is not quiet for an election timeout after one. */
void session__note_active(struct session *session, struct lessee *lessee)
{
    if (!is_active(session, lessee))
        set_quiet(session, lessee->node, false);
    lessee->active_until_ms = session->step->now_ms + step_election_ms(session->step);
}

/* Whether a node has a session that this leader has heard, and no caller there asks or waits. */
static bool is_idle(const struct session *session, uint64_t id)
{
    struct session_view view;
    struct claim_view wait;
    bool has_renewed = false;
    if (!lock_table_get_session(session->table, id, &view) || view.ended ||
        lock_table_next_waiter_of(session->table, id, view.incarnation, 0, &wait))
        return false;
    for (uint32_t i = 0; i < session->leader.lessees_count; i++) {
        const struct lessee *lessee = &session->leader.lessees[i];
        if (lessee->node != id)
            continue;
        if (is_active(session, lessee))
            return false;
        has_renewed |= lessee->incarnation == view.incarnation && lessee->renewed_ms;
    }
    return has_renewed;
}

void session__decide_quiet(struct session *session, uint64_t id, bool is_needed)
{
    set_quiet(session, id, !is_needed && is_idle(session, id));
}

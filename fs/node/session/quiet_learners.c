/*
 * Decides which learners are quiet, which means that Raft sends them entries and heartbeats less
 * often (raft/quiet.c). A learner is quiet while its callers neither send requests nor wait for a
 * lock. It may still hold claims, and entries that concern those are sent to it at once.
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

/* Marks a node as active for one election timeout, because requests come in bursts. The mark is
 * also set on the node's session in the lock table. After a restart of the daemon, that is still
 * the old session until the new session has begun. */
void session__note_active(struct session *session, struct lessee *lessee)
{
    if (!is_active(session, lessee))
        set_quiet(session, lessee->node, false);
    lessee->active_until_ms = session->step->now_ms + step_election_ms(session->step);
    struct lessee *current = session__lessee_of(session, lessee->node);
    if (current)
        current->active_until_ms = lessee->active_until_ms;
}

/* Whether a node's session has sent this leader a renewal, has no waiters, and has sent no request
 * recently. */
static bool is_idle(const struct session *session, uint64_t id)
{
    struct session_view view;
    struct claim_view wait;
    if (!lock_table_get_session(session->table, id, &view) || view.ended ||
        lock_table_next_waiter_of(session->table, id, view.incarnation, 0, &wait))
        return false;
    const struct lessee *lessee = session__lessee_of(session, id);
    return lessee && lessee->renewed_ms && !is_active(session, lessee);
}

void session__decide_quiet(struct session *session, uint64_t id, bool is_needed)
{
    set_quiet(session, id, !is_needed && is_idle(session, id));
}

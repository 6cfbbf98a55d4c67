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

static bool is_active(const struct session *session, const struct tracked_session *tracked)
{
    return session->step->now_ms < tracked->active_until_ms;
}

/* Marks a node as active for one election timeout, because requests come in bursts. The mark is
 * also set on the node's session in the lock table. After a restart of the daemon, that is still
 * the old session until the new session has begun. */
void session__note_active(struct session *session, struct tracked_session *tracked)
{
    if (!is_active(session, tracked))
        set_quiet(session, tracked->node, false);
    tracked->active_until_ms = session->step->now_ms + step_election_ms(session->step);
    struct tracked_session *current = session__find_tracked(session, tracked->node);
    if (current)
        current->active_until_ms = tracked->active_until_ms;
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
    const struct tracked_session *tracked = session__find_tracked(session, id);
    return tracked && tracked->renewed_ms && !is_active(session, tracked);
}

void session__decide_quiet(struct session *session, uint64_t id, bool is_needed)
{
    set_quiet(session, id, !is_needed && is_idle(session, id));
}

/*
 * Limits the messages that a node accepts from learners, which may run a malicious daemon (rule
 * C24). The I/O layer has already authenticated each sender. fs/state/trust.c limits what their
 * commands may change.
 */
#include "session_internal.h"

/* Trusts every node except learners and removed members. The I/O layer's flag is checked too,
 * because that layer recognizes a learner by its key even before the member record is applied
 * here. */
bool session_trusts(const struct session *session, uint64_t id)
{
    const struct node_io_peer *peer = step_io_peer(session->step, id);
    return !(peer && peer->learner) && !lock_table_member(session->table, id)->learner &&
           !session_member_has_left(session, id);
}

/* From a learner, accept only replies to APPEND and SNAPSHOT, and only if their term is not above
 * this node's. Nothing is lost by that: a genuine new term comes from the voters, and this node
 * will hear of it from them. */
bool session_admits_raft(const struct session *session, const struct raft_message *message)
{
    const bool is_answer =
        message->type == RAFT_MESSAGE_APPEND_REPLY || message->type == RAFT_MESSAGE_SNAPSHOT_REPLY;
    return (is_answer && message->term <= raft_get_term(replica_raft(session->replica))) ||
           session_trusts(session, message->from);
}

bool session_admits(const struct session *session, const struct session_message *message)
{
    const bool asks_leader = message->type == SESSION_RENEW || message->type == SESSION_COMMAND ||
                             message->type == SESSION_READ;
    const uint64_t known_flags = SESSION_IS_RELEASE | SESSION_RESENT | SESSION_DEFERRED;
    return (asks_leader && !(message->flags & ~known_flags)) ||
           session_trusts(session, message->from);
}

struct tracked_session *session__find_unproven(struct session *session, uint64_t id)
{
    for (uint32_t i = 0; i < session->leader.tracked_count; i++) {
        struct tracked_session *tracked = &session->leader.tracked[i];
        if (tracked->node == id &&
            !lock_table_has_session(session->table, id, tracked->incarnation))
            return tracked;
    }
    return NULL;
}

static bool is_starting(const struct session *session, uint64_t id)
{
    for (uint32_t i = 0; i < session->leader.tracked_count; i++)
        if (session->leader.tracked[i].node == id &&
            session->leader.tracked[i].start_index > replica_applied(session->replica))
            return true;
    return false;
}

/* An honest node has at most LIMIT_WINDOW commands in flight. Allow twice that, because it may have
 * applied more than the leader has. */
bool session__is_in_window(const struct session *session, const struct session_message *message)
{
    struct session_view view = {.seq = 0};
    if (message->number == 0)
        return !is_starting(session, message->from);
    lock_table_get_session(session->table, message->from, &view);
    return message->number - view.seq <= 2 * (uint64_t)LIMIT_WINDOW;
}

/* Whether a learner's entry of `len` bytes leaves the other nodes' reserved log space intact. A
 * learner can flag any command as a release, and even a refusal takes log space. So of the reserve
 * it may use only the part for its own claims and waiters, plus half of the part for starting
 * sessions. */
bool session__spares_reserve(const struct session *session, uint64_t id, size_t len)
{
    struct session_view view = {.waiters_count = 0};
    lock_table_get_session(session->table, id, &view);
    const uint64_t own =
        (uint64_t)lock_table_held_by(session->table, id).claims + view.waiters_count;
    return session->step->log_room + own * LIMIT_RELEASE_BYTES + LIMIT_LOG_RESERVE_BYTES / 2 >=
           session_log_reserve(session) + len + LIMIT_RECORD_OVERHEAD_BYTES;
}

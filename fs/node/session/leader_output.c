/*
 * Appends the leader's own commands, such as expiries, to the log, and sends its replies to the
 * nodes' sessions.
 */
#include <assert.h>

#include "session_internal.h"

bool session__log(struct session *session, struct command *command)
{
    char buffer[LIMIT_COMMAND_BYTES];
    command->stamp_ms = session->step->wall_ms;
    size_t len = codec_encode_command(command, buffer);
    assert(command_is_leaders(command->type));
    if (!lock_table_has_format(session->table, command_since(command->type)))
        return false;
    if (!session_leads(session) || session__request_room(session, len, 0, true))
        return false;
    return replica_append(session->replica, (struct span){buffer, len},
                          lock_table_snapshot_growth(command), true) == RAFT_OK;
}

bool session__log_about(struct session *session, enum command_type type,
                        const struct tracked_session *tracked, uint64_t token)
{
    struct command command = {.type = type,
                              .session.node = tracked->node,
                              .session.incarnation = tracked->incarnation,
                              .token = token};
    return session__log(session, &command);
}

bool session__batch_has_room(const struct session *session, const struct timer_batch *batch)
{
    return batch->count < LIMIT_TIMER_ENTRIES || batch->index <= replica_applied(session->replica);
}

void session__add_to_batch(const struct session *session, struct timer_batch *batch,
                           uint32_t weight)
{
    if (batch->index <= replica_applied(session->replica))
        batch->count = 0;
    batch->count += weight;
    batch->index = raft_get_last_index(replica_raft(session->replica));
}

/* Returns when a timer should next check whether its log entries are applied. The interval is
 * longer while the voters' disks are full, because a commit may then take a long time. */
uint64_t session__poll_ms(const struct session *session)
{
    return session->step->now_ms +
           (session__voters_lack_room(session) ? step_heartbeat_ms(session->step) : 1);
}

void session__send_commit(struct session *session, uint64_t by, bool last)
{
    struct raft_event event = {.type = RAFT_EVENT_TELL, .tell = {by, last}};
    if (replica_is_leader(session->replica) && by != session->step->config.id)
        replica_step(session->replica, &event);
}

void session__commit_awaited(struct session *session, uint64_t by)
{
    session__send_commit(session, by, false);
}

void session__send_to(struct session *session, const struct tracked_session *tracked,
                      struct session_message message)
{
    session__commit_awaited(session, tracked->node);
    message.from = session->step->config.id;
    message.incarnation = tracked->incarnation;
    struct node_action action = {
        .type = NODE_ACTION_SEND_SESSION,
        .send_session = {
            tracked->node,
            {session->message_bytes, codec_encode_session(&message, session->message_bytes)}}};
    step_emit(session->step, &action);
}

void session__answer(struct session *session, const struct tracked_session *tracked,
                     enum session_message_type type, uint64_t number, uint64_t index)
{
    if (tracked->node == session->step->config.id) {
        if (type == SESSION_RENEWED)
            session_note_confirmation(session, tracked->incarnation, number, index);
        return; /* the leader's own reads go directly to Raft */
    }
    const bool full = type == SESSION_RENEWED && session_is_full(session);
    session__send_to(session, tracked,
                     (struct session_message){.type = type,
                                              .number = number,
                                              .index = index,
                                              .full = full,
                                              .refuses = full && session__refuses_all(session)});
}

/*
 * The leader's inbox. It receives the messages of all sessions, including its own, and appends each
 * session's commands to the log in the order of their sequence numbers (rule C6). An INCARNATION
 * command starts a session, and has the number 0.
 */
#include <errno.h>
#include <string.h>

#include "fs/base/own_join_token.h"
#include "session_internal.h"

/* Records that a message has arrived from a session. If the session was suspected of being down, a
 * SOUND command clears that before anything else from it is logged (rule C9). Returns false if the
 * log has no room. */
static bool note_received(struct session *session, struct tracked_session *tracked)
{
    tracked->received_ms = session->step->now_ms;
    if (!session__reset_age(session, tracked))
        return false;
    if (!tracked->suspect)
        return true;
    if (!session__log_about(session, COMMAND_SOUND, tracked, 0))
        return false;
    tracked->suspect = false;
    return true;
}

static void request_resend(struct session *session, struct tracked_session *tracked)
{
    /* Limit the rate of requests to resend. Every command that arrives after a missing one leads
     * here, but a single request covers them all. */
    if (tracked->wanted_ms + step_election_ms(session->step) / 4 > session->step->now_ms)
        return;
    tracked->wanted_ms = session->step->now_ms;
    session__answer(session, tracked, SESSION_WANT, tracked->next_seq, 0);
}

/* Logs REFUSED in place of a command that does not fit, so that the sequence has no gap. */
static bool refuse(struct session *session, const struct command *from, int error, bool urgent)
{
    char buffer[LIMIT_COMMAND_BYTES];
    struct command command = {.type = COMMAND_REFUSED,
                              .node = from->node,
                              .incarnation = from->incarnation,
                              .seq = from->seq,
                              .acked = from->acked,
                              .stamp_ms = from->stamp_ms,
                              .refused.error = error};
    size_t len = codec_encode_command(&command, buffer);
    return !session__request_room(session, len, 0, true) &&
           replica_append(session->replica, (struct span){buffer, len}, 0, urgent) == RAFT_OK;
}

static bool is_valid(const struct command *command, const struct session_message *message)
{
    const bool starts = message->number == 0;
    return command->node == message->from && command->incarnation == message->incarnation &&
           (starts || command->seq == message->number) && !command_is_leaders(command->type) &&
           command->type != COMMAND_REFUSED && (command->type == COMMAND_INCARNATION) == starts;
}

static void await_room(struct session *session)
{
    session->leader.awaits_room = true;
    step_arm_timer(session->step, session->step->now_ms + ROOM_PAUSE_MS);
}

/* Whether the command would create a lockfile for a member whose removal has begun. The sender may
 * not know about the removal yet (rule C15). */
static bool is_late_lockfile(const struct session *session, const struct command *command)
{
    return lock_table_may_make_lockfile(session->table, command) &&
           lock_table_member(session->table, command->node)->leaves;
}

/* Whether a copy of a member wants to replace that member, although the leader hears from it. The
 * admitting voter may merely have lost its own connection to the member (rule C15). */
static bool replaces_running_member(const struct session *session, const struct command *command)
{
    const uint64_t id =
        command->type == COMMAND_JOIN ? own_join_token_member(command->member.join_token) : 0;
    const struct node_io_peer *peer = id ? step_io_peer(session->step, id) : NULL;
    return id == session->step->config.id ||
           (peer && peer->heard_ms && !step_unheard_ms(session->step, id));
}

/* Logs the next command of a session, or its refusal. Returns false if it must be sent again. */
static bool log_command(struct session *session, const struct session_message *message,
                        struct tracked_session *tracked, const struct command *command)
{
    const bool starts = message->number == 0;
    const bool is_release = starts || (message->flags & SESSION_IS_RELEASE);
    const bool urgent = !(message->flags & SESSION_DEFERRED);
    /* An INCARNATION is accepted even on a full disk, because a node needs a session to release
     * anything. */
    uint64_t growth = starts ? 0 : lock_table_snapshot_growth(command);
    int error = session__request_room(session, message->command.len, growth, is_release);
    /* Refuse a command type that the cluster's format version lacks. The sender should have checked
     * this, but learners are not trusted (rule C24). */
    if (!lock_table_has_format(session->table, command_since(command->type)))
        error = -EOPNOTSUPP;
    if (is_late_lockfile(session, command))
        error = -ENOLCK;
    if (replaces_running_member(session, command))
        error = -EBUSY;
    if (error == -EAGAIN) {
        await_room(session);
        return false;
    }
    if (error == -ENOSPC && !is_release && session_start_transfer_if_full(session))
        return false; /* the sender will resend the command to the next leader */
    bool logged;
    if (!error)
        logged = replica_append(session->replica, message->command, growth, urgent) == RAFT_OK;
    else
        logged = !is_release && refuse(session, command, error, urgent);
    if (logged && !starts && message->number == tracked->next_seq)
        tracked->next_seq++;
    if (logged && starts)
        tracked->start_index = raft_get_last_index(replica_raft(session->replica));
    /* Send the new entry to the command's sender at once, which needs it to answer its caller.
     * Allow that node to commit the entry ahead of the leader only if its disk has room, because
     * all reads would then wait for that disk. */
    if (logged && urgent)
        session__send_commit(session, tracked->node, tracked->has_room);
    return logged;
}

/* Logs a command from a learner, which is not trusted. The timestamp is replaced, because a false
 * one could make a lockfile seem old (rule C21). A command that adds much to a snapshot does not
 * count as a release, whatever its flags say. */
static bool log_learners_command(struct session *session, const struct session_message *message,
                                 struct tracked_session *tracked, struct command *command)
{
    char buffer[LIMIT_COMMAND_BYTES];
    struct session_message checked = *message;
    command->stamp_ms = session->step->wall_ms;
    checked.command = (struct span){buffer, codec_encode_command(command, buffer)};
    if (lock_table_snapshot_growth(command) > LIMIT_SNAPSHOT_GROWTH_BYTES)
        checked.flags &= ~(uint64_t)SESSION_IS_RELEASE;
    if (!session__is_in_window(session, message))
        return false;
    if (session__spares_reserve(session, tracked->node, checked.command.len))
        return log_command(session, &checked, tracked, command);
    if (session__request_room(session, 0, 0, false) == -EAGAIN)
        await_room(session);
    return false;
}

/* Treats an attempt to start a new session as a sign of life from the node's old session, if the
 * machine has not rebooted. This keeps the old session's lockfiles from expiring while a restarted
 * daemon catches up, which may take a long time (rule C21). */
static void note_restart(struct session *session, const struct command *command)
{
    struct session_view view;
    struct tracked_session *older = session__find_tracked(session, command->node);
    if (older && lock_table_get_session(session->table, command->node, &view) &&
        memcmp(view.boot_id, command->start.boot_id, BOOT_ID_BYTES) == 0) {
        older->restarting_ms = session->step->now_ms;
        session__reset_age(session, older);
    }
}

/* Appends a received command to the log if it is valid and next in sequence. Returns true if the
 * command is in the log, whether by this call or an earlier one. */
static bool take_command(struct session *session, const struct session_message *message,
                         struct tracked_session *tracked)
{
    struct session_view view;
    struct command command;
    const bool starts = message->number == 0;
    /* Refuse to start a session for a member that was just removed. It would begin after the
     * member's record is deleted, and would never be cleaned up. */
    if (!session_leads(session) ||
        (starts && !raft_get_member(replica_raft(session->replica), message->from) &&
         message->from != session->step->config.id))
        return false;
    if (!starts) {
        if (!session__is_current(session, tracked, &view))
            return false;
        if (!tracked->next_seq)
            tracked->next_seq = view.seq + 1;
        if (message->number < tracked->next_seq)
            return true;
        if (message->number > tracked->next_seq) {
            request_resend(session, tracked);
            return false;
        }
    }
    if (!codec_decode_command(message->command, &session->leader.taken_storage, &command) ||
        !is_valid(&command, message))
        return false;
    if (starts)
        note_restart(session, &command);
    if (command.type == COMMAND_ACQUIRE || command.type == COMMAND_TEST_LOCK)
        session__expire_wanted(session, &command);
    return session_trusts(session, tracked->node)
               ? log_command(session, message, tracked, &command)
               : log_learners_command(session, message, tracked, &command);
}

bool session_receive(struct session *session, const struct session_message *message)
{
    struct tracked_session *tracked;
    if (!replica_is_leader(session->replica) || session_member_has_left(session, message->from) ||
        !(tracked = session__track(session, message->from, message->incarnation)))
        return false;
    if (session_leads(session) && !note_received(session, tracked))
        return false;
    switch (message->type) {
    case SESSION_RENEW:
        session__take_renewal(session, message, tracked);
        return true;
    case SESSION_READ:
        session__note_caller(session, tracked);
        session__take_read(session, message, tracked);
        return true;
    case SESSION_COMMAND:
        session__note_caller(session, tracked);
        return take_command(session, message, tracked);
    case SESSION_RENEWED:
    case SESSION_WANT:
    case SESSION_READ_INDEX:
        break;
    }
    return false;
}

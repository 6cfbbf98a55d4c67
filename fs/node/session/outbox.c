/*
 * The outbox numbers this node's commands, sends them to the leader in order, and keeps them until
 * they are applied here (rule C6). When the leader or the connection to it changes, it resends them
 * all. That is safe because the lock table applies each number only once, and none after a gap.
 *
 * At most LIMIT_WINDOW commands are in flight. A request that is queued for a lock counts as
 * applied, so waiters do not fill the window (row 34 of tests/unit/node/README.md).
 *
 * A release that nobody waits for is deferred until the next command, or for LIMIT_DEFERRED_MS.
 * Sent alone, it would cost every node messages and an fdatasync, which would delay the next
 * command.
 *
 * For the same reason a busy node has only one batch of commands in flight (group commit). New
 * commands wait until that batch is applied, or for LIMIT_DEFERRED_MS. They are then sent together
 * with the next commands of the callers that the batch has answered.
 *
 * Callers that queue for a busy directory produce their commands one at a time, and would only join
 * that queue again if they were answered at once. Their commands are therefore *collected* until
 * the queue is empty, or for LIMIT_COLLECT_MS (rule C34). Any other command takes them along.
 */
#include <assert.h>
#include <errno.h>
#include <string.h>

#include "session_internal.h"

static struct outgoing *outgoing_at(const struct session *session, uint64_t seq)
{
    assert(seq > session->own.applied && seq <= session->seq);
    const uint32_t at =
        (uint32_t)(seq - NODE_NUMBERS_BEGIN) & (session->step->limits.pending_entries - 1);
    checkpoint_mark(session->outbox_checkpointed, at);
    return &session->outbox[at];
}

static struct span read_back(const struct session *session, const struct outgoing *outgoing,
                             char *buffer)
{
    chunks_read(&session->outbox_chunks, outgoing->chunks, 0, buffer, outgoing->len);
    return (struct span){buffer, outgoing->len};
}

void session_get_command(struct session *session, uint64_t seq, struct command *ret_command)
{
    char buffer[LIMIT_COMMAND_BYTES];
    bool sound = codec_decode_command(read_back(session, outgoing_at(session, seq), buffer),
                                      &session->own_storage, ret_command);
    assert(sound); /* this node encoded the command itself */
}

bool session_has_proposed(struct session *session, const struct command *command)
{
    struct command proposed;
    if (command->seq > session->seq)
        return false;
    session_get_command(session, command->seq, &proposed);
    if (command->type == COMMAND_REFUSED)
        return true;
    if (proposed.type != command->type || proposed.handle != command->handle ||
        proposed.lock != command->lock || proposed.inode != command->inode ||
        proposed.name.len != command->name.len ||
        (command->name.len &&
         memcmp(proposed.name.data, command->name.data, command->name.len) != 0))
        return false;
    return (command->type != COMMAND_ACQUIRE && command->type != COMMAND_UNLOCK) ||
           (proposed.claim.mode == command->claim.mode &&
            proposed.claim.range_start == command->claim.range_start &&
            proposed.claim.range_end == command->claim.range_end);
}

static void forget(struct session *session, uint64_t seq)
{
    struct outgoing *outgoing = outgoing_at(session, seq);
    quota_give(&session->commands, outgoing->account, session_command_cost(session, outgoing->len));
    chunks_resize(&session->outbox_chunks, &outgoing->chunks, outgoing->len, 0);
    memset(outgoing, 0, sizeof *outgoing); /* a live restart need not load zeroed slots */
}

static void end_timing(struct session *session)
{
    if (session->step->now_ms - session->timing.sent_ms <= LIMIT_FAST_COMMIT_MS)
        session->timing.fast_until_ms = session->step->now_ms + LIMIT_BUSY_MS;
    session->timing.seq = 0;
}

void session_command_applied(struct session *session, const struct command *command)
{
    const uint64_t seq = command->seq;
    struct own_session *own = &session->own;
    assert(seq == own->applied + 1);
    forget(session, seq);
    if (seq == session->timing.seq)
        end_timing(session);
    own->applied = seq;
    if (own->sent < seq)
        own->sent = seq;
    own->progress_ms = session->step->now_ms;
}

void session__outbox_clear(struct session *session)
{
    for (uint64_t seq = session->own.applied + 1; seq <= session->seq; seq++)
        forget(session, seq);
    session->seq = session->own.applied = session->own.sent = NODE_NUMBERS_BEGIN;
    session->own.due = session->own.due_ms = 0;
    session->names_seq = session->batch.last = session->timing.seq = 0;
    session->batch.has_next = session->batch.has_collected = false;
}

/* Sending */

/* Whether this node has been unable to apply the log for longer than the setting `away`, for
 * example because its disk hangs. Its lease has then run out and its lock holders are paused, but
 * its renewals would keep everybody else from those locks forever. So a stuck node sends nothing
 * until it has caught up, and the leader expires its claims. */
static bool is_stuck(const struct session *session)
{
    const struct own_session *own = &session->own;
    return own->confirmations_count && own->confirmations[0].sent_ms &&
           session->step->now_ms - own->confirmations[0].sent_ms >
               session_settings(session).away_ms;
}

bool session_send_to_leader(struct session *session, const struct session_message *message)
{
    uint64_t leader = raft_get_leader(replica_raft(session->replica));
    if (leader == session->step->config.id)
        return session_receive(session, message);
    if (!leader)
        return false;
    if (is_stuck(session))
        return true; /* drop the message, as if the network had lost it */
    struct node_action action = {
        .type = NODE_ACTION_SEND_SESSION,
        .send_session = {
            leader,
            {session->message_bytes, codec_encode_session(message, session->message_bytes)}}};
    step_emit(session->step, &action);
    return true;
}

static bool send(struct session *session, uint64_t seq, bool is_resent)
{
    const struct outgoing *outgoing = outgoing_at(session, seq);
    char buffer[LIMIT_COMMAND_BYTES];
    struct session_message message = {
        .type = SESSION_COMMAND,
        .from = session->step->config.id,
        .incarnation = session->incarnation,
        .number = seq,
        .flags = (outgoing->is_release ? SESSION_IS_RELEASE : 0) |
                 (is_resent ? SESSION_RESENT : 0) | (outgoing->urgent ? 0 : SESSION_DEFERRED),
        .command = read_back(session, outgoing, buffer),
    };
    return session_send_to_leader(session, &message);
}

static uint64_t window(const struct session *session)
{
    return session->step->now_ms < session->narrow_window.until_ms ? session->narrow_window.commands
                                                                   : LIMIT_WINDOW;
}

static void narrow(struct session *session, uint64_t commands, uint64_t at_most)
{
    session->narrow_window.commands = commands < at_most ? commands : at_most;
    session->narrow_window.until_ms = session->step->now_ms + LIMIT_NARROW_WINDOW_MS;
}

/* Shrinks the window, which is the number of commands that may be in flight, after a command that
 * was expensive to apply. Every renewal in the cluster waits until the entries before it are
 * applied (rule C1), so a full window of expensive commands could make leases run out. */
void session_note_work(struct session *session, uint64_t work)
{
    if (work <= LIMIT_WINDOW_WORK / LIMIT_WINDOW)
        return;
    const uint64_t commands = work < LIMIT_WINDOW_WORK ? LIMIT_WINDOW_WORK / work : 1;
    /* Let the window grow by only one command at a time, because further expensive commands may be
     * waiting. */
    narrow(session, commands, window(session) + 1);
}

static void send_due(struct session *session, bool is_resent)
{
    struct own_session *own = &session->own;
    while (own->begun && own->sent < own->due && own->sent - own->applied < window(session)) {
        if (!send(session, own->sent + 1, is_resent))
            return;
        own->sent++;
        if (!session->timing.seq) {
            session->timing.seq = own->sent;
            session->timing.sent_ms = session->step->now_ms;
        }
    }
}

void session__outbox_send(struct session *session)
{
    send_due(session, false);
}

static void make_all_due(struct session *session)
{
    session->own.due = session->seq;
    session->own.due_ms = 0;
    session->batch.has_next = session->batch.has_collected = false;
}

void session_send_all(struct session *session)
{
    make_all_due(session);
    send_due(session, false);
}

static bool batch_is_in_flight(const struct session *session)
{
    return session->batch.last > session->own.applied;
}

/* Whether enough commands are in flight to count as a batch. A sole voter uses no batches, because
 * its commands already accumulate while a disk sync is running. */
static bool has_sent_batch(const struct session *session)
{
    return session->own.sent - session->own.applied >= LIMIT_BATCH_COMMANDS &&
           !raft_is_only_voter(replica_raft(session->replica));
}

/* If commits are slow, commands accumulate by themselves, and collecting them would only leave the
 * disks idle while the queue moves. */
bool session_may_collect(const struct session *session)
{
    return session->step->now_ms < session->timing.fast_until_ms &&
           !raft_is_only_voter(replica_raft(session->replica));
}

bool session_is_collecting(const struct session *session)
{
    return session->batch.has_collected;
}

void session_expect_more(struct session *session, bool expects_more)
{
    session->batch.expects_more = expects_more;
}

/* With enough callers for a batch, collected commands also wait for those in flight, whose callers
 * are about to fill the queue again. */
static bool goes_on_collecting(const struct session *session)
{
    return session->batch.expects_more ||
           (session->own.sent > session->own.applied &&
            session->seq - session->own.applied >= LIMIT_BATCH_COMMANDS);
}

static bool has_next_batch(const struct session *session)
{
    return session->batch.has_next ||
           (session->batch.has_collected && !goes_on_collecting(session));
}

bool session_wants_turn_end(const struct session *session)
{
    return !session->step->failed && !batch_is_in_flight(session) &&
           (has_next_batch(session) || has_sent_batch(session));
}

void session_end_turn(struct session *session)
{
    if (!session_wants_turn_end(session))
        return;
    if (has_next_batch(session))
        session_send_all(session);
    if (has_sent_batch(session))
        session->batch.last = session->own.sent;
}

void session__outbox_resend(struct session *session)
{
    session->own.sent = session->own.applied;
    session->own.progress_ms = session->step->now_ms;
    make_all_due(session);
    send_due(session, true);
}

void session_resend_from(struct session *session, uint64_t seq)
{
    if (seq > session->own.applied && seq <= session->own.sent) {
        session->own.sent = seq - 1;
        send_due(session, true);
    }
}

/* Per-user quotas */

uint32_t session_command_cost(const struct session *session, size_t len)
{
    const size_t unit =
        (size_t)session->step->limits.pending_bytes / session->step->limits.pending_entries;
    return 1 + (uint32_t)((len + CHUNK_COMMAND_BYTES) / unit);
}

static void count_room(struct session *session, uint32_t account, int change)
{
    if (change > 0)
        quota_take(&session->commands, account, LIMIT_RELEASE_COMMANDS * (uint32_t)change);
    else
        quota_give(&session->commands, account, LIMIT_RELEASE_COMMANDS * (uint32_t)-change);
}

void session_take_room(struct session *session, uint32_t account, size_t len)
{
    quota_take(&session->commands, account, session_command_cost(session, len));
}

void session_give_room(struct session *session, uint32_t account, size_t len)
{
    quota_give(&session->commands, account, session_command_cost(session, len));
}

void session_clear_room(struct session *session)
{
    assert(session->seq == session->own.applied);
    assert(!session->claims_reported);
    session->acquires = 0;
    quota_clear(&session->commands);
}

bool session_room_is_sound(const struct session *session, uint64_t others)
{
    uint64_t used = others + (uint64_t)LIMIT_RELEASE_COMMANDS *
                                 ((uint64_t)session->claims_reported + session->acquires);
    for (uint64_t seq = session->own.applied + 1; seq <= session->seq; seq++)
        used += session_command_cost(session, outgoing_at(session, seq)->len);
    return used == session->commands.used && quota_is_sound(&session->commands);
}

void session_count_claims(struct session *session, uint32_t account, int change)
{
    session->claims_reported += (uint32_t)change;
    count_room(session, account, change);
}

void session_count_requests(struct session *session, uint32_t account, int change)
{
    session->acquires += (uint32_t)change;
    count_room(session, account, change);
}

/* Accepting new commands */

static_assert((int)LIMIT_RELEASE_FIELDS_BYTES <= (int)CHUNK_COMMAND_BYTES &&
                  LIMIT_RELEASE_BYTES / CHUNK_COMMAND_BYTES >
                      LIMIT_RELEASE_COMMANDS + LIMIT_NAME_BYTES / CHUNK_COMMAND_BYTES,
              "the room of rule C10 has a chunk for each command, and whole chunks for a name");

static int check_outbox(const struct session *session, size_t len, bool is_release)
{
    const uint64_t ends =
        is_release ? 0 : (uint64_t)session_claims_held(session) + session->acquires + 1;
    const uint64_t kept = LIMIT_RELEASE_COMMANDS * ends;
    const uint64_t kept_bytes = LIMIT_RELEASE_BYTES * ends;
    uint64_t entries_free =
        session->step->limits.pending_entries - 1 - (session->seq - session->own.applied);
    uint64_t bytes_free =
        (uint64_t)(session->outbox_chunks.capacity - session->outbox_chunks.used) *
        CHUNK_COMMAND_BYTES;
    return entries_free <= kept || bytes_free < len + CHUNK_COMMAND_BYTES + kept_bytes ? -ENOLCK
                                                                                       : 0;
}

bool session_has_spare_room(const struct session *session)
{
    return !check_outbox(session, LIMIT_RELEASE_BYTES, false);
}

/* Checks a user's quota. Commands that unlock or remove something are exempt. The room
 * reserved for releasing claims that no caller holds is charged to no user, so this check adds it
 * to the command's cost. */
static bool is_within_quota(const struct session *session, uint32_t account,
                            const struct command *command, size_t len)
{
    const bool ends = command->type == COMMAND_UNLOCK || command->type == COMMAND_UNLINK ||
                      command->type == COMMAND_RMDIR || command->type == COMMAND_FILE_UNLINK;
    return ends || !account ||
           quota_allows(&session->commands, account,
                        session_command_cost(session, len) +
                            LIMIT_RELEASE_COMMANDS * session_claims_hidden(session));
}

/* Decides whether there is room for a command. A command that the leader is known to refuse is
 * refused here, because a REFUSED in the log would use the room for releases (rule C10). A leader
 * whose disk is full may start a transfer of leadership instead of refusing. */
static int admit(struct session *session, size_t len, uint64_t growth, bool is_release)
{
    int error = check_outbox(session, len, is_release);
    if (error || is_release)
        return error;
    const bool refuses_all = session__refuses_all(session);
    if (!session_leads(session))
        return refuses_all ? -ENOSPC : 0;
    if (!refuses_all && !(session->own.begun && session->own.sent == session->seq))
        return 0; /* the space is checked later, when the command is sent */
    error = session__request_room(session, len, growth, is_release);
    return error == -EAGAIN || (error == -ENOSPC && session_start_transfer_if_full(session))
               ? 0
               : error;
}

int session_propose(struct session *session, uint32_t account, struct command *command,
                    bool is_release, bool urgent)
{
    if (session->step->failed)
        return -ETIMEDOUT;
    if (!lock_table_has_format(session->table, command_since(command->type)))
        return -EOPNOTSUPP;
    /* A single voter does not defer the command here, because its log defers the write. */
    const bool is_deferred =
        is_release && !urgent && !raft_is_only_voter(replica_raft(session->replica));
    const bool is_collected = !is_release && !urgent && command_is_for_files(command->type);
    const bool waits = is_deferred || is_collected || batch_is_in_flight(session);
    if (!waits)
        session_send_all(session);
    command->node = session->step->config.id;
    command->incarnation = session->incarnation;
    command->seq = session->seq + 1;
    command->acked = session->own.applied;
    command->stamp_ms = session->step->wall_ms;
    const uint64_t growth = lock_table_snapshot_growth(command);
    if (growth && !command->account) /* releases omit the charged user, to keep them small */
        command->account = account;
    size_t len = codec_encode_command(command, session->encoded);
    int error = !is_release && !is_within_quota(session, account, command, len) ? -EDQUOT : 0;
    if (!error)
        error = admit(session, len, growth, is_release);
    if (error)
        return error;

    /* If this command may be expensive to apply, lower the limit on commands in flight now.
     * Otherwise a full window of such commands could be sent before the cost of the first is
     * known. */
    if (session->seq - session->own.applied >= LIMIT_CROWD_WINDOW &&
        lock_table_may_be_expensive(session->table, command))
        narrow(session, LIMIT_CROWD_WINDOW, window(session));
    session->seq++;
    if (command_is_for_names(command->type))
        session->names_seq = session->seq;
    struct outgoing *outgoing = outgoing_at(session, session->seq);
    quota_take(&session->commands, account, session_command_cost(session, len));
    /* A command that is deferred here counts as urgent, so that the leader does not defer it too.
     */
    *outgoing = (struct outgoing){.account = account,
                                  .len = (uint32_t)len,
                                  .urgent = urgent || is_deferred || is_collected,
                                  .is_release = is_release};
    bool fits = chunks_resize(&session->outbox_chunks, &outgoing->chunks, 0, len);
    assert(fits); /* check_outbox() has verified the room */
    chunks_write(&session->outbox_chunks, outgoing->chunks, 0,
                 (struct span){session->encoded, len});
    if (session->own.applied + 1 == session->seq)
        session->own.progress_ms = session->step->now_ms;
    session->batch.has_next |= !is_deferred && !is_collected;
    session->batch.has_collected |= is_collected;
    const uint64_t due_ms =
        session->step->now_ms + (is_collected ? LIMIT_COLLECT_MS : LIMIT_DEFERRED_MS);
    if (!waits)
        session_send_all(session);
    else if (!session->own.due_ms || due_ms < session->own.due_ms)
        session->own.due_ms = due_ms;
    step_arm_timer(session->step, session->own.due_ms);
    return 0;
}

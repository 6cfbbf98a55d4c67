/*
 * The leader's duties towards sessions: starting and ending a term, reacting to applied commands,
 * and periodic work.
 */
#include <assert.h>
#include <errno.h>

#include "fs/state/locks/conflict_queries.h"
#include "fs/state/settings.h"
#include "session_internal.h"

bool session_take_role_change(struct session *session)
{
    const bool leader = replica_is_leader(session->replica);
    if (leader == (session->leader.state != LEADER_NONE))
        return false;
    if (leader)
        session->leader.noop = raft_get_last_index(replica_raft(session->replica));
    session->leader.tracked_count = 0;
    session->leader.shared_read_ms = 0;
    session->leader.state = leader ? LEADER_ELECTED : LEADER_NONE;
    return true;
}

/* If the cluster has no settings yet, logs those that this node was started with. */
static void log_settings(struct session *session)
{
    struct settings_view settings = lock_table_get_settings(session->table);
    if (settings.ttl_ms)
        return;
    settings = session_settings(session);
    struct command command = {
        .type = COMMAND_SETTINGS,
        .cluster.ttl_ms = settings.ttl_ms,
        .cluster.election_ms = settings.election_ms,
        .cluster.heartbeat_ms = settings.heartbeat_ms,
        .cluster.max_drift_permille = settings.max_drift_permille,
        .cluster.fence = settings.fence,
    };
    session__log(session, &command);
}

/* Logs the command that creates the directory `files`, once in the life of a cluster. */
static void log_default_directory(struct session *session)
{
    struct lock_view root;
    const struct settings_view settings = lock_table_get_settings(session->table);
    if (!session->step->config.creates_default_directory || settings.default_directory_created ||
        !lock_table_get_lock(session->table, LOCK_TABLE_ROOT, &root))
        return;
    struct command command = {
        .type = COMMAND_CREATE_DEFAULT_DIRECTORY,
        .name = DEFAULT_DIRECTORY_NAME,
        .mkdir.mode = root.mode,
        .uid = root.uid,
        .gid = root.gid,
    };
    if (!session__log(session, &command))
        step_fail(session->step, "no room in the log to begin the cluster");
}

static void begin_term(struct session *session)
{
    struct session_view view;
    uint32_t cursor = 0;
    assert(session->leader.state == LEADER_ELECTED);
    session->leader.state = LEADER_SERVING;
    session->leader.leads_ms = session->step->now_ms;
    session__expiry_begin(session);
    session->leader.members_index = session->leader.ephemeral_index = 0;
    session->leader.last_old_member = lock_table_last_member(session->table);
    session->leader.wants_snapshot = false;
    session__skip_lost_tokens(session);
    session__timers_begin(session);
    session__members_changed(session);
    session__suspend_member_changes(session);
    session__comparison_begin(session);
    log_settings(session);
    log_default_directory(session);
    /* Asks every session to resend the commands that went to an earlier leader, or that arrived
     * before this one was ready. */
    while (lock_table_walk_sessions(session->table, &cursor, &view)) {
        struct tracked_session *tracked = session__track(session, view.node, view.incarnation);
        if (tracked)
            session__inherit_age(session, tracked, view.silent_ms);
        if (!tracked || !view.current || view.ended)
            continue;
        tracked->next_seq = view.seq + 1;
        tracked->suspect = view.suspect;
        session->leader.expiry.has_suspects |= view.suspect && view.claims_count;
        if (view.node != session->step->config.id)
            session__answer(session, tracked, SESSION_WANT, tracked->next_seq, 0);
    }
}

bool session_advance_leader(struct session *session)
{
    const bool begins = replica_is_leader(session->replica) && !session_leads(session) &&
                        replica_applied(session->replica) >= session->leader.noop;
    if (begins)
        begin_term(session);
    session->leader.may_have_answers =
        session->leader.may_have_answers || replica_is_leader(session->replica);
    return begins;
}

/* Sends the commit index to the nodes whose claims block a waiting command, or to all nodes if
 * there are many such claims. */
static void notify_holders(struct session *session, const struct command *command)
{
    struct lock_view lock;
    struct claim_view claim = {.token = 0};
    const bool is_one_resource =
        lock_table_get_lock(session->table, command->lock, &lock) && lock.limit;
    for (uint32_t notified = 0; notified <= HOLDERS_NOTIFIED; notified++) {
        if (is_one_resource
                ? !lock_table_next_claim(session->table, command->lock, claim.token, &claim)
                : !lock_table_prev_claim_on(session->table, command->lock, command->name,
                                            claim.token, &claim))
            return;
        session__commit_awaited(session, notified < HOLDERS_NOTIFIED ? claim.node : 0);
    }
}

/* Whether all nodes must learn of a command at once, because it changes data that they use without
 * asking the leader: permissions, settings, or the cluster's membership. */
static bool concerns_all(const struct command *command)
{
    const struct setting *setting = setting_of_type(command->type);
    return (command->type == COMMAND_SET_LOCK && !(command->set.attributes & ATTRIBUTE_MTIME)) ||
           (setting && !setting->can_wait) || command->type == COMMAND_LEAVE ||
           command->type == COMMAND_REPLACE || command->type == COMMAND_LEFT;
}

/* Whether the leader should check for a due membership change after applying a command of this
 * type. That is needed when a member's record or session, the format version or the setting `away`
 * has changed. An unnecessary check does no harm. */
static bool triggers_member_check(enum command_type type)
{
    switch (type) {
    case COMMAND_INCARNATION:
    case COMMAND_FORMAT:
    case COMMAND_SET_AWAY:
    case COMMAND_COMPARE:
    case COMMAND_DIGEST:
    case COMMAND_BACKED_UP:
    case COMMAND_QUARANTINE_LEFT:
    case COMMAND_END_QUARANTINE:
    case COMMAND_DECLARE_DEAD:
    case COMMAND_BEGIN_RUN:
    case COMMAND_END_RUN:
    case COMMAND_FORGET_JOB:
    case COMMAND_KEEP:
    case COMMAND_GIVE_BACK:
    case COMMAND_COUNT_TIME:
        return true;
    default:
        return command_is_for_members(type);
    }
}

/* Delays membership changes after a member was marked as leaving. For a voter or spare, all changes
 * pause for an election timeout. For a learner, only its own removal is delayed, and only once.
 * Otherwise no member would ever be removed while one learner after another leaves. */
static void note_leave(struct session *session, uint64_t id, bool is_repeated)
{
    struct session_view view;
    if (!lock_table_member(session->table, id)->learner) {
        session__suspend_member_changes(session);
    } else if (!is_repeated && lock_table_get_session(session->table, id, &view)) {
        struct tracked_session *tracked = session__track(session, id, view.incarnation);
        if (tracked)
            tracked->leaves_ms = session->step->now_ms + step_election_ms(session->step);
    }
}

static bool makes_member_leave(const struct command *command, const struct command_result *result)
{
    return !result->error && !result->already_leaving &&
           (command->type == COMMAND_LEAVE || command->type == COMMAND_REPLACE ||
            command->type == COMMAND_EXPIRE_MEMBER);
}

void session__leader_applied(struct session *session, const struct command *command,
                             const struct command_result *result)
{
    /* Send the new commit index at once to the nodes that need it. Normally that is the command's
     * sender. If the command has become the first waiter for a lock, notify the holders' nodes
     * instead, so that they do not defer the release. */
    if (concerns_all(command) && !result->error)
        session__commit_awaited(session, 0);
    else if (!result->queued)
        session__commit_awaited(session, command->node);
    else if (session_leads(session) &&
             lock_table_count_waiters(session->table, command->lock, command->name) == 1)
        notify_holders(session, command);
    /* Stop here if the command came from a learner that was not allowed to send it. Otherwise the
     * learner could suspend all membership changes, and so prevent its own removal. */
    if (result->distrusted)
        return;
    /* Check again for expired claims that block this request, because their TTL may have passed
     * while the request was in flight. */
    if ((result->queued || command->type == COMMAND_FORCE) && session_leads(session))
        session__expire_wanted(session, command);
    /* Start the new claim's TTL. For grants to waiters, session_take_effect() does this. */
    if (command->type == COMMAND_ACQUIRE && result->token && !result->already_held)
        session__note_grant(session, command->node, command->incarnation, result->token);
    if ((command->type == COMMAND_KEEP || command->type == COMMAND_COUNT_TIME) && !result->error &&
        session_leads(session))
        session__manual_times_changed(session);
    if (command->type == COMMAND_INCARNATION && !result->error) {
        session__note_start(session, command->node, command->incarnation);
        session__note_unstable(session, command->node);
    }
    if (triggers_member_check(command->type) && session_leads(session))
        session__members_changed(session);
    if (command->type == COMMAND_LEAVE && session_leads(session))
        note_leave(session, command->member.id, result->already_leaving);
    /* Entries that are already in the log may still give the leaving member a lockfile, so apply
     * them before deciding on its removal. */
    if (makes_member_leave(command, result) && session_leads(session))
        session->leader.members_index = raft_get_last_index(replica_raft(session->replica));
    const bool voter_stops = command->type == COMMAND_DESCRIBE && command->describe.stops &&
                             session_is_voter(session, command->node);
    if ((command->type == COMMAND_REPLACE || voter_stops) && session_leads(session))
        session__suspend_member_changes(session);
    if (command->type == COMMAND_LEAD && !result->error && session_leads(session)) {
        struct raft_event event = {.type = RAFT_EVENT_TRANSFER, .transfer = {command->member.id}};
        replica_step(session->replica, &event);
    }
}

void session_take_effect(struct session *session, const struct effect *effect)
{
    if (!session_leads(session))
        return;
    /* The commit of a forced release is sent to all nodes, since the caller who forced it may be on
     * any of them. */
    if (effect->node)
        session__commit_awaited(session, effect->cause == CAUSE_FORCED ? 0 : effect->node);
    switch (effect->type) {
    case EFFECT_GRANTED:
        if (!effect->already_held)
            session__note_grant(session, effect->node, effect->incarnation, effect->token);
        break;
    case EFFECT_DELAYED:
        session__time_delay(session, effect->delay);
        break;
    case EFFECT_ENDED:
        /* Write the deferred log entries now. They may include a request that the ended claim was
         * blocking, and that can now be granted. */
        if (replica_is_deferred(session->replica) &&
            !lock_table_count_waiters(session->table, effect->lock, effect->name))
            replica_write_deferred(session->replica);
        break;
    default:
        break;
    }
}

/* Commands are dropped while the log file is being extended. Once that has succeeded or failed,
 * this asks the sessions to resend them. */
static void end_wait_for_room(struct session *session)
{
    struct session_view view;
    if (session__request_room(session, 0, 0, false) == -EAGAIN) {
        step_arm_timer(session->step, session->step->now_ms + ROOM_PAUSE_MS);
        return;
    }
    session->leader.awaits_room = false;
    for (uint32_t i = 0; i < session->leader.tracked_count; i++) {
        const struct tracked_session *tracked = &session->leader.tracked[i];
        if (tracked->next_seq && session__is_current(session, tracked, &view))
            session__answer(session, tracked, SESSION_WANT, tracked->next_seq, 0);
    }
    session__outbox_send(session);
}

void session_leader_tick(struct session *session)
{
    if (!session_leads(session) || session->step->failed)
        return;
    if (session->leader.awaits_room)
        end_wait_for_room(session);
    session__expiry_tick(session);
    if (session->leader.shared_read_ms && session->step->now_ms >= session->leader.shared_read_ms)
        session__begin_shared_read(session);
    session__timers_tick(session);
    session__find_stuck(session);
    session__expire_members(session);
    session__members_tick(session);
    session__comparison_tick(session);
    step_arm_timer(session->step, session->leader.shared_read_ms);
    step_arm_timer(session->step, session->leader.check_ms);
    step_arm_timer(session->step, session->leader.timers_ms);
}

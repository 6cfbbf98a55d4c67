/*
 * The members compare their states. Equal logs lead to equal lock tables, unless there is a mistake
 * in lockfs, or a machine has lost a bit. From time to time the leader logs a COMPARE. Each node
 * takes the digest of its table at that entry, and logs it, so all nodes learn all digests. A node
 * whose table is not that of the majority discards it, and gets a snapshot from the leader. Without
 * a majority nobody knows who is right, and nobody discards anything (rule C16).
 */
#include "session_internal.h"

/* These divide the period between comparisons. A new leader compares SOON, because it may not lead
 * for a whole period. After a difference it compares AT_ONCE: the node that discards its state
 * needs a snapshot with a later entry, and an idle cluster would log no other. */
enum { SOON = 60, AT_ONCE = 3600 };

static size_t count_members(const struct session *session)
{
    struct raft_member members[RAFT_MEMBERS_MAX];
    return replica_members(session->replica, members);
}

static void compare_in(struct session *session, uint64_t part)
{
    const uint64_t period_ms = session->step->config.compare_ms;
    session->leader.compare_ms = period_ms ? session->step->now_ms + period_ms / part : 0;
}

void session__comparison_begin(struct session *session)
{
    compare_in(session, SOON);
}

void session__comparison_tick(struct session *session)
{
    if (session->leader.compare_ms && session->step->now_ms >= session->leader.compare_ms) {
        session->leader.compare_ms = session->step->now_ms + session->step->config.compare_ms;
        if (count_members(session) > 1)
            session__log(session, &(struct command){.type = COMMAND_COMPARE});
    }
    step_arm_timer(session->step, session->leader.compare_ms);
}

static void tell(struct session *session, uint64_t node)
{
    const struct node_action notice = {.type = NODE_ACTION_NOTICE,
                                       .notice = {.type = NODE_NOTICE_STATE_DIFFERS, .node = node}};
    session->differences++;
    step_emit(session->step, &notice);
    if (session->leader.leads)
        compare_in(session, node ? AT_ONCE : SOON);
}

/* Returns false if no digest is that of more than half of the members. */
static bool find_majority(const struct comparison *comparison, size_t members, uint64_t *ret_digest)
{
    for (size_t i = 0; i < comparison->count; i++) {
        size_t same = 0;
        for (size_t k = 0; k < comparison->count; k++)
            same += comparison->said[k].digest == comparison->said[i].digest;
        *ret_digest = comparison->said[i].digest;
        if (same > members / 2)
            return true;
    }
    return false;
}

/* Ends a comparison. Reports it if the digests differ and none has a majority, which can happen
 * while a member is down. */
static void conclude(struct session *session)
{
    struct comparison *comparison = &session->comparison;
    uint64_t digest;
    bool differ = false;
    for (size_t i = 1; i < comparison->count; i++)
        differ = differ || comparison->said[i].digest != comparison->said[0].digest;
    if (differ && !find_majority(comparison, count_members(session), &digest))
        tell(session, 0);
    comparison->count = 0;
}

static void judge(struct session *session)
{
    struct comparison *comparison = &session->comparison;
    const size_t members = count_members(session);
    uint64_t digest;
    if (!find_majority(comparison, members, &digest)) {
        if (comparison->count == members)
            conclude(session);
        return;
    }
    for (size_t i = 0; i < comparison->count; i++) {
        if (comparison->said[i].digest == digest || comparison->said[i].differs ||
            comparison->said[i].node == session->step->config.id)
            continue;
        comparison->said[i].differs = true;
        tell(session, comparison->said[i].node);
    }
    /* A wrong node discards its state at once, perhaps before its own digest is applied. */
    if (comparison->digest != digest && comparison->state == STATE_SOUND) {
        comparison->state = STATE_WRONG;
        tell(session, session->step->config.id);
    }
}

bool session_state_is_wrong(const struct session *session)
{
    return session->comparison.state == STATE_WRONG ||
           raft_is_discarding(replica_raft(session->replica));
}

void session_discard_wrong_state(struct session *session)
{
    struct raft_event event = {.type = RAFT_EVENT_DISCARD};
    const struct node_action notice = {.type = NODE_ACTION_NOTICE,
                                       .notice = {.type = NODE_NOTICE_STATE_REPLACED}};
    if (session->comparison.state == STATE_WRONG) {
        session->comparison = (struct comparison){.state = STATE_DISCARDED};
        replica_step(session->replica, &event);
    } else if (session->comparison.state == STATE_DISCARDED && !session_state_is_wrong(session)) {
        session->comparison.state = STATE_SOUND;
        step_emit(session->step, &notice);
    }
}

void session__compare(struct session *session, const struct command *command)
{
    struct comparison *comparison = &session->comparison;
    if (command->type == COMMAND_COMPARE) {
        conclude(session);
        *comparison = (struct comparison){.index = replica_applied(session->replica),
                                          .digest = lock_table_digest(session->table),
                                          .state = comparison->state};
        struct command digest = {
            .type = COMMAND_DIGEST, .target = comparison->index, .owner = comparison->digest};
        if (session_has_begun(session))
            session_propose(session, &digest, true, false);
    } else if (comparison->index == command->target && comparison->count < RAFT_MEMBERS_MAX) {
        comparison->said[comparison->count].node = command->node;
        comparison->said[comparison->count++].digest = command->owner;
        judge(session);
    }
}

uint64_t session_differences(const struct session *session)
{
    return session->differences;
}

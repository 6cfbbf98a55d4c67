/*
 * Detects and repairs a corrupt lock table (rule C16). Equal logs produce equal tables, unless
 * lockfs has a bug or a machine flips a bit.
 *
 * The leader periodically logs a COMPARE command. Each node computes a digest of its table at that
 * entry and logs it, so all nodes see all digests. A node that disagrees with the majority discards
 * its table and gets a snapshot from the leader. If no digest has a majority, nobody discards
 * anything. The digests of learners are checked, but do not count towards the majority because
 * learners are not trusted (rule C24).
 */
#include "session_internal.h"

/* The usual interval between state comparisons is divided by one of these. A new leader uses SOON,
 * because it may not stay leader for a whole interval. AT_ONCE is used after a mismatch: the node
 * that discards its state needs a snapshot with a later entry, and an idle cluster would not log
 * one otherwise. */
enum { SOON = 60, AT_ONCE = 3600 };

static size_t count_trusted(const struct session *session)
{
    struct raft_member members[RAFT_MEMBERS_MAX];
    const size_t count = replica_members(session->replica, members);
    size_t trusted = 0;
    for (size_t i = 0; i < count; i++)
        trusted += !lock_table_member(session->table, members[i].id)->learner;
    return trusted;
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
        if (raft_count_members(replica_raft(session->replica)) > 1)
            session__log(session, &(struct command){.type = COMMAND_COMPARE});
    }
    step_arm_timer(session->step, session->leader.compare_ms);
}

static void report_difference(struct session *session, uint64_t node)
{
    session->differences++;
    step_notice(session->step,
                (struct node_notice){.type = NODE_NOTICE_STATE_DIFFERS, .node = node});
    if (!session_leads(session))
        return;
    /* Schedule the next comparison early, but never later than it was already due. For a learner,
     * which is not trusted, use the longer interval, so that its wrong digests cannot cause a
     * comparison every second. */
    const uint64_t due_ms = session->leader.compare_ms;
    compare_in(session, node && session_trusts(session, node) ? AT_ONCE : SOON);
    if (due_ms < session->leader.compare_ms)
        session->leader.compare_ms = due_ms;
}

/* Finds the digest that more than half of the trusted members have reported. Returns false if there
 * is none. */
static bool find_majority(const struct comparison *comparison, size_t members, uint64_t *ret_digest)
{
    for (size_t i = 0; i < comparison->count; i++) {
        size_t same = 0;
        for (size_t k = 0; comparison->reports[i].is_trusted && k < comparison->count; k++)
            same += comparison->reports[k].is_trusted &&
                    comparison->reports[k].digest == comparison->reports[i].digest;
        *ret_digest = comparison->reports[i].digest;
        if (same > members / 2)
            return true;
    }
    return false;
}

/* Ends a comparison, and reports a mismatch if the digests differ and none has a majority. That can
 * happen while a member is down. */
static void conclude(struct session *session)
{
    struct comparison *comparison = &session->comparison;
    uint64_t digest;
    bool differ = false;
    const uint64_t *first = NULL;
    for (size_t i = 0; i < comparison->count; i++) {
        if (!comparison->reports[i].is_trusted)
            continue;
        first = first ? first : &comparison->reports[i].digest;
        differ = differ || comparison->reports[i].digest != *first;
    }
    if (differ && !find_majority(comparison, count_trusted(session), &digest))
        report_difference(session, 0);
    comparison->count = 0;
}

static void judge(struct session *session)
{
    struct comparison *comparison = &session->comparison;
    const size_t members = count_trusted(session);
    size_t answers = 0;
    uint64_t digest;
    for (size_t i = 0; i < comparison->count; i++)
        answers += comparison->reports[i].is_trusted;
    if (!find_majority(comparison, members, &digest)) {
        if (answers == members)
            conclude(session);
        return;
    }
    for (size_t i = 0; i < comparison->count; i++) {
        if (comparison->reports[i].digest == digest || comparison->reports[i].differs ||
            comparison->reports[i].node == session->step->config.id)
            continue;
        comparison->reports[i].differs = true;
        report_difference(session, comparison->reports[i].node);
    }
    /* If this node disagrees with the majority, it discards its table at once, even if its own
     * digest is not in the log yet. */
    if (comparison->has_digest && comparison->digest != digest &&
        comparison->state == STATE_SOUND) {
        comparison->state = STATE_WRONG;
        report_difference(session, session->step->config.id);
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
    if (session->comparison.state == STATE_WRONG) {
        session->comparison = (struct comparison){.state = STATE_DISCARDED};
        replica_step(session->replica, &event);
    } else if (session->comparison.state == STATE_DISCARDED && !session_state_is_wrong(session)) {
        session->comparison.state = STATE_SOUND;
        step_notice(session->step, (struct node_notice){.type = NODE_NOTICE_STATE_REPLACED});
    }
}

static bool has_answered(const struct comparison *comparison, uint64_t node)
{
    for (size_t i = 0; i < comparison->count; i++)
        if (comparison->reports[i].node == node)
            return true;
    return false;
}

void session_take_digest(struct session *session, uint64_t index, uint64_t value)
{
    struct command digest = {.type = COMMAND_DIGEST, .digest.index = index, .digest.value = value};
    if (index != session->comparison.index)
        return;
    session->comparison.digest = value;
    session->comparison.has_digest = true;
    if (session_has_begun(session))
        session_propose(session, 0, &digest, true, false);
}

void session__compare(struct session *session, const struct command *command)
{
    struct comparison *comparison = &session->comparison;
    if (command->type == COMMAND_COMPARE) {
        conclude(session);
        *comparison = (struct comparison){.index = replica_applied(session->replica),
                                          .state = comparison->state};
        if (lock_table_snapshot_bytes(session->table) <= LIMIT_DIGEST_BYTES)
            session_take_digest(session, comparison->index, lock_table_digest(session->table));
        else if (session_has_begun(session))
            step_emit(session->step, &(struct node_action){.type = NODE_ACTION_DIGEST,
                                                           .digest_index = comparison->index});
    } else if (comparison->index == command->digest.index && comparison->count < RAFT_MEMBERS_MAX &&
               !has_answered(comparison, command->node)) {
        comparison->reports[comparison->count].is_trusted =
            !lock_table_member(session->table, command->node)->learner;
        comparison->reports[comparison->count].node = command->node;
        comparison->reports[comparison->count++].digest = command->digest.value;
        judge(session);
    }
}

uint64_t session_differences(const struct session *session)
{
    return session->differences;
}

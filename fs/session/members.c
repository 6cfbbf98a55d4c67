/*
 * The members of the cluster, as a leader manages them. The lock table has a record of each; here
 * the configuration of the consensus core is changed, one member at a time, until it is what the
 * records say.
 *
 * Learners get a vote unless they were invited without one, and only so that the number of voters
 * becomes odd: one more than that would make the majority larger, and no further failure would be
 * survived.
 */
#include "members.h"

#include <string.h>

#include "fs/base/text.h"
#include "session_internal.h"

/* Between two steps of one change, such as the votes of two new members. */
enum { STEP_MS = 10 };

struct voters {
    size_t all;
    size_t ready;
    size_t stay; /* of all */
};

static struct voters count_voters(const struct member *members, size_t count)
{
    struct voters voters = {0, 0, 0};
    for (size_t i = 0; i < count; i++) {
        const bool votes = members[i].role == MEMBER_VOTER;
        voters.all += votes;
        voters.ready += votes && members[i].ready;
        voters.stay += votes && members[i].wanted != MEMBER_LEAVES;
    }
    return voters;
}

static bool may_promote(const struct member *member)
{
    return member->role == MEMBER_LEARNER && member->wanted == MEMBER_STAYS && member->ready;
}

static bool takes_more_voters(const struct voters *voters, size_t candidates)
{
    return voters->all < RAFT_VOTERS_MAX && (voters->stay % 2 == 0 || candidates >= 2);
}

/* Whether the member is to leave, and a majority of the remaining voters is ready. */
static bool may_remove(const struct member *member, const struct voters *voters)
{
    const size_t ready = voters->ready - member->ready;
    return member->wanted == MEMBER_LEAVES &&
           (member->role == MEMBER_LEARNER ||
            (member->role == MEMBER_VOTER && ready > (voters->all - 1) / 2));
}

bool members_next_change(const struct member *members, size_t count, struct raft_change *ret_change)
{
    const struct voters voters = count_voters(members, count);
    const struct member *unused = NULL;
    const struct member *living = NULL;
    const struct member *added = NULL;
    const struct member *promoted = NULL;
    size_t candidates = 0;
    for (size_t i = count; i-- > 0;) {
        const struct member *member = &members[i];
        if (may_remove(member, &voters) && (member->role == MEMBER_LEARNER || !member->ready))
            unused = member;
        else if (may_remove(member, &voters))
            living = member;
        else if (member->role == MEMBER_ABSENT &&
                 (member->wanted == MEMBER_STAYS || member->wanted == MEMBER_LEARNS))
            added = member;
        else if (may_promote(member) && !(promoted && promoted->succeeds))
            promoted = member;
        candidates += may_promote(member);
    }
    const bool more_voters = takes_more_voters(&voters, candidates);
    /* A dead voter is removed before another is promoted, or it would count against the majority. A
     * live one is removed last, so that the cluster tolerates as many failures meanwhile. */
    if (unused && !(FS_MUTANT(SUCCESSOR_VOTES_FIRST) && promoted && more_voters))
        *ret_change = (struct raft_change){RAFT_CHANGE_REMOVE, unused->id};
    else if (added)
        *ret_change = (struct raft_change){RAFT_CHANGE_ADD_LEARNER, added->id};
    else if (promoted && more_voters)
        *ret_change = (struct raft_change){RAFT_CHANGE_PROMOTE, promoted->id};
    else if (living)
        *ret_change = (struct raft_change){RAFT_CHANGE_REMOVE, living->id};
    else
        return false;
    return true;
}

/* What the leader goes by */

bool session_is_voter(const struct session *session, uint64_t id)
{
    const struct raft_member *member = raft_get_member(replica_raft(session->replica), id);
    return member && member->voter;
}

bool session__reaches_majority_of(const struct session *session,
                                  bool (*counts)(const struct session *, uint64_t))
{
    struct raft_member members[RAFT_MEMBERS_MAX];
    const size_t count = replica_members(session->replica, members);
    size_t voters = 0;
    size_t up = 0;
    for (size_t i = 0; i < count; i++) {
        voters += members[i].voter;
        up += members[i].voter && step_peer_is_up(session->step, members[i].id) &&
              (!counts || counts(session, members[i].id));
    }
    return up > voters / 2;
}

bool session_reaches_majority(const struct session *session)
{
    return session__reaches_majority_of(session, NULL);
}

bool session_member_has_left(const struct session *session, uint64_t id)
{
    struct member_view record;
    return !raft_get_member(replica_raft(session->replica), id) &&
           id <= lock_table_last_member(session->table) &&
           !lock_table_get_member(session->table, id, &record);
}

/* Whether a member is to leave, and its claims are not waited for any longer. */
static bool leaves_now(const struct session *session, const struct member_view *record)
{
    return record->leaves &&
           (!record->drains || !lock_table_count_claims_of(session->table, record->id) ||
            step_silent_ms(session->step, record->id) ||
            !raft_get_member(replica_raft(session->replica), record->id));
}

static enum member_wanted wanted_by(const struct session *session, const struct member_view *record)
{
    struct member_view replaced;
    if (record->leaves)
        return leaves_now(session, record) ? MEMBER_LEAVES : MEMBER_UNKNOWN;
    const bool awaits_vote = lock_table_get_member(session->table, record->replaces, &replaced) &&
                             !leaves_now(session, &replaced);
    return record->learner || awaits_vote ? MEMBER_LEARNS : MEMBER_STAYS;
}

/* The members of the latest configuration, and those that have a record only. */
static size_t list_members(const struct session *session, struct member *ret_members)
{
    const struct raft *raft = replica_raft(session->replica);
    struct raft_member configured[RAFT_MEMBERS_MAX];
    const size_t configured_count =
        raft_get_members_at(raft, raft_get_last_index(raft), configured);
    struct member_view record = {.id = 0};
    size_t count = 0;
    for (; count < configured_count; count++) {
        const uint64_t id = configured[count].id;
        const bool has_record = lock_table_get_member(session->table, id, &record);
        ret_members[count] =
            (struct member){.id = id,
                            .wanted = has_record ? wanted_by(session, &record) : MEMBER_UNKNOWN,
                            .succeeds = has_record && record.replaces,
                            .role = configured[count].voter ? MEMBER_VOTER : MEMBER_LEARNER,
                            .ready = raft_has_caught_up(raft, id)};
    }
    record.id = 0;
    while (lock_table_next_member(session->table, record.id, &record)) {
        size_t i = 0;
        while (i < configured_count && configured[i].id != record.id)
            i++;
        if (i == configured_count)
            ret_members[count++] =
                (struct member){.id = record.id, .wanted = wanted_by(session, &record)};
    }
    return count;
}

/* Logs the record of each member with which the cluster began, and the new address of this node.
 * The highest id comes first: a node that joins gets the next one. Returns false if there was
 * nothing to log. */
static bool log_records(struct session *session, const struct member *members, size_t count)
{
    bool logged = false;
    for (size_t i = count; i-- > 0;) {
        const struct node_edge_peer *peer = step_edge_peer(session->step, members[i].id);
        const bool is_self = members[i].id == session->step->config.id;
        struct member_view record;
        if (!peer || !peer->identity ||
            (lock_table_get_member(session->table, peer->id, &record) &&
             (!is_self ||
              text_equals((struct span){record.address, strlen(record.address)}, peer->address))))
            continue;
        struct command command = {.type = COMMAND_MEMBER,
                                  .target = peer->id,
                                  .owner = peer->identity,
                                  .data = {peer->address, strlen(peer->address)}};
        logged = true;
        if (!session__log(session, &command))
            break;
    }
    return logged;
}

/* Deletes the records of members that have left: of those that the configuration lacked when it was
 * committed last. */
static bool log_left(struct session *session, const struct member *members, size_t count)
{
    bool logged = false;
    for (size_t i = 0; i < count; i++) {
        struct command command = {.type = COMMAND_LEFT, .target = members[i].id};
        if (members[i].role == MEMBER_ABSENT && members[i].wanted == MEMBER_LEAVES)
            logged = session__log(session, &command) || logged;
    }
    return logged;
}

/* A member is replaced when its successor has caught up, and not before. */
static bool log_replacement(struct session *session, const struct member *members, size_t count)
{
    struct member_view record;
    for (size_t i = 0; i < count; i++) {
        struct command command = {.type = COMMAND_REPLACE, .target = members[i].id};
        if (members[i].succeeds && members[i].ready &&
            lock_table_get_member(session->table, members[i].id, &record) && !record.leaves &&
            lock_table_get_member(session->table, record.replaces, &record) && !record.leaves)
            return session__log(session, &command);
    }
    return false;
}

/* Raises the cluster's format to the latest one that every member knows. Members that are down
 * count too, because they must be able to return without an upgrade. */
static bool log_format(struct session *session, const struct member *members, size_t count)
{
    struct settings_view settings;
    struct session_view view;
    struct command command = {.type = COMMAND_FORMAT, .target = session->step->config.format};
    lock_table_get_settings(session->table, &settings);
    for (size_t i = 0; i < count; i++) {
        if (!lock_table_get_session(session->table, members[i].id, &view))
            return false;
        if (view.format < command.target && !FS_MUTANT(FORMAT_TOO_EARLY))
            command.target = view.format;
    }
    return command.target > settings.format && session__log(session, &command);
}

void session_change_members(struct session *session, const struct command *command)
{
    struct command numbered = *command;
    /* Without a leader, requests that are repeated would pile up. */
    if (session_has_begun(session) && session_is_covered(session))
        session_propose(session, &numbered, false, true);
}

void session__describe(struct session *session)
{
    const struct node_config *config = &session->step->config;
    const uint64_t changes = lock_table_member_changes(session->table) + 1;
    struct member_view member;
    if (session->own.described == changes || !config->host[0] || !session_has_begun(session) ||
        !session_is_covered(session))
        return;
    struct command command = {.type = COMMAND_DESCRIBE,
                              .name = {config->host, strlen(config->host)},
                              .data = {config->version, strlen(config->version)}};
    const bool lacks = lock_table_get_member(session->table, config->id, &member) &&
                       (!member.name[0] || !text_equals(command.data, member.version));
    if (!lacks || session_propose(session, &command, false, true) == 0)
        session->own.described = changes;
}

bool session_wants_snapshot(const struct session *session)
{
    return session->leader.leads && session->leader.wants_snapshot;
}

void session__members_changed(struct session *session)
{
    session->leader.members_ms = session->step->now_ms;
}

void session__members_listen(struct session *session)
{
    session->leader.members_known_ms = session->step->now_ms + step_election_ms(session->step) + 1;
}

/* Logs or changes what comes next. Returns false if there is nothing to do now. */
static bool advance(struct session *session, const struct member *members, size_t count)
{
    struct raft_change change;
    enum raft_error error = RAFT_OK;
    session->leader.wants_snapshot = false;
    if (!log_records(session, members, count) && !log_left(session, members, count) &&
        !log_replacement(session, members, count) && !log_format(session, members, count)) {
        if (!members_next_change(members, count, &change) ||
            (change.type != RAFT_CHANGE_ADD_LEARNER &&
             session->step->now_ms < session->leader.members_known_ms))
            return false;
        error = replica_change(session->replica, &change);
        session->leader.wants_snapshot = error == RAFT_ERR_SNAPSHOT;
    }
    if (!error)
        session->leader.members_index = raft_get_last_index(replica_raft(session->replica));
    return true;
}

/* Whether a change may become possible when members answer again or catch up, or a learner may
 * become quiet. */
static bool is_unsettled(const struct session *session, const struct member *members, size_t count)
{
    bool unsettled = session->step->now_ms < session->leader.members_known_ms;
    struct member_view record;
    for (size_t i = 0; i < count; i++)
        unsettled =
            unsettled || members[i].role == MEMBER_LEARNER ||
            (lock_table_get_member(session->table, members[i].id, &record) && record.leaves);
    return unsettled;
}

/* Whether a learner could get a vote, now or when a voter has left, if all had caught up. */
static bool seeks_voters(const struct session *session, const struct member *members, size_t count)
{
    struct member_view record;
    size_t candidates = 0;
    for (size_t i = 0; i < count; i++) {
        if (members[i].role == MEMBER_VOTER &&
            lock_table_get_member(session->table, members[i].id, &record) && record.leaves)
            return true;
        candidates += members[i].role != MEMBER_VOTER && members[i].wanted == MEMBER_STAYS;
    }
    const struct voters voters = count_voters(members, count);
    return takes_more_voters(&voters, candidates);
}

/* A quiet learner answers too seldom to count as ready, so one that a change needs is not quiet. */
static void choose_quiet(struct session *session, const struct member *members, size_t count)
{
    const bool seeks = seeks_voters(session, members, count);
    struct member_view record;
    for (size_t i = 0; i < count; i++) {
        if (members[i].role != MEMBER_LEARNER)
            continue;
        const bool is_needed = (seeks && members[i].wanted == MEMBER_STAYS) ||
                               (lock_table_get_member(session->table, members[i].id, &record) &&
                                lock_table_get_member(session->table, record.replaces, &record));
        session__decide_quiet(session, members[i].id, is_needed);
    }
}

void session__members_tick(struct session *session)
{
    struct member members[RAFT_MEMBERS_MAX + LIMIT_MEMBERS];
    const uint64_t now_ms = session->step->now_ms;
    if (session->leader.members_ms && now_ms >= session->leader.members_ms) {
        session->leader.members_ms = now_ms + STEP_MS;
        /* What this leader has logged decides what comes next. */
        if (replica_applied(session->replica) >= session->leader.members_index) {
            const size_t count = list_members(session, members);
            choose_quiet(session, members, count);
            if (!advance(session, members, count))
                session->leader.members_ms = is_unsettled(session, members, count)
                                                 ? now_ms + step_election_ms(session->step)
                                                 : 0;
        }
    }
    step_arm_timer(session->step, session->leader.members_ms);
}

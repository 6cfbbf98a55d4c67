/*
 * The simulated operator who adds and removes nodes, and the oracles for these changes (rule C15).
 * A server uses its id as the identity of its data directory, and a new member gets the next id, so
 * servers must join in the order of their creation.
 *
 * In the profile `operator`, each server gets its own join token, as a voter, a learner, an
 * ephemeral member or a replacement, and removals may wait for claims. In the other profiles, all
 * servers share one join token.
 */
#include "members.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "fs/wire/command_codec.h"
#include "fs/wire/session_codec.h"
#include "tests/lib/node_inspect.h"
#include "votes.h"

enum { COMMON_JOIN_TOKEN = 1 };

struct membership {
    uint64_t identities[SIM_IDS_MAX]; /* the first identity recorded for each member id */
    /* For each id: index of the entry that deleted its record, or 0. */
    uint64_t left_at[SIM_IDS_MAX];
    uint32_t uses[SIM_IDS_MAX]; /* remaining uses of each join token */
    /* The latest term in which a server has answered a leader, indexed by [leader's slot][server's
     * slot]. */
    uint64_t answered[SIM_SERVERS_MAX][SIM_SERVERS_MAX];
    uint64_t answered_us[SIM_SERVERS_MAX][SIM_SERVERS_MAX]; /* time of that answer */
    /* The addresses that each server has stored: [its id][a peer's slot] holds the id of that
     * peer. */
    uint16_t addresses[SIM_IDS_MAX][SIM_SERVERS_MAX];
};

static struct membership *membership_of(struct sim *sim)
{
    struct world *world = world_of(sim);

    if (world->membership == NULL) {
        world->membership = sim_alloc(sizeof(*world->membership));
        memset(world->membership, 0, sizeof(*world->membership));
    }
    return world->membership;
}

/* Returns the only voter that does not answer a leader, or 0. */
static uint64_t only_silent_voter(const struct node *node)
{
    const struct raft *raft = node_inspect_raft(node);
    struct raft_member members[RAFT_MEMBERS_MAX];
    const size_t count = raft_get_members_at(raft, raft_get_last_index(raft), members);
    uint64_t silent = 0;

    for (size_t i = 0; i < count; i++) {
        if (!members[i].voter || raft_has_caught_up(raft, members[i].id))
            continue;
        if (silent != 0)
            return 0;
        silent = members[i].id;
    }
    return silent;
}

/* The operator */

static struct command invite(uint64_t number, uint32_t uses)
{
    return (struct command){.type = COMMAND_INVITE,
                            .invite.number = number,
                            .invite.uses = uses,
                            .invite.valid_ms = INT64_MAX};
}

static bool has_ephemerals(const struct sim *sim)
{
    return sim->options.seed % 3 == 0;
}

/* Isolates an ephemeral member for about as long as its claims and the setting `away` last, since
 * such members expire instead of being removed. Returns false if the member is not ephemeral. */
static bool cut_off_ephemeral(struct sim *sim, const struct lock_table *table, uint64_t id)
{
    const struct server *server = server_by_id(sim, id);
    struct member_view record;

    if (server == NULL || !lock_table_get_member(table, id, &record) || !record.ephemeral)
        return false;
    const uint64_t until_us =
        sim->now_us + 1000 * rng_between(&sim->rng, 1, 3 * (uint64_t)sim->plan.ttl_ms);
    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++) {
        network_cut(sim, server->slot, slot, until_us);
        network_cut(sim, slot, server->slot, until_us);
    }
    return true;
}

/* Returns the command that creates a join token for server `id`, perhaps to replace `member`, or
 * that lets it join if the token exists. Sometimes the join uses the previous server's token, which
 * every leader must refuse. */
static struct command take_in(struct sim *sim, const struct lock_table *table, uint64_t id,
                              uint64_t member)
{
    const uint64_t draw = rng_below(&sim->rng, 6);
    struct command command = invite(id, 1);

    if (lock_table_check_join(table, id, id, 0) != -ENOKEY)
        return (struct command){
            .type = COMMAND_JOIN, .member.join_token = id - (draw == 0), .member.identity = id};
    const struct settings_view settings = lock_table_get_settings(table);
    if (has_ephemerals(sim) && !settings.away_ms)
        return (struct command){.type = COMMAND_SET_AWAY,
                                .cluster.away_ms = 3 * sim->plan.election_ms};
    command.invite.learner = draw == 0;
    command.invite.replaces = draw >= 3 ? member : 0;
    if (has_ephemerals(sim) && draw < 5) {
        command.invite.learner = false;
        command.invite.ephemeral = true;
        command.invite.replaces = 0;
    }
    return command;
}

bool members_operate(struct server *server, const struct raft_change *change,
                     struct command *ret_command)
{
    struct sim *sim = server->sim;
    const struct lock_table *table = node_table(node_kind_of(server)->node);
    const uint64_t next = lock_table_last_member(table) + 1;
    const bool is_operator = sim->plan.profile == PROFILE_OPERATOR && !sim->is_growing;
    const struct node *node = node_kind_of(server)->node;
    const uint64_t silent = is_operator && node_is_leader(node) ? only_silent_voter(node) : 0;

    if (sim->plan.profile == PROFILE_VOTES)
        return votes_operate(server, change, ret_command);
    if (change->type == RAFT_CHANGE_REMOVE && cut_off_ephemeral(sim, table, change->id))
        return false;
    /* The operator mostly removes what has failed, so that spare servers are there by then. */
    if (silent != 0 && rng_below(&sim->rng, 2) == 0) {
        *ret_command = (struct command){.type = COMMAND_LEAVE, .member.id = silent};
        return true;
    }
    if (change->type == RAFT_CHANGE_REMOVE && (!is_operator || rng_below(&sim->rng, 3) == 0)) {
        *ret_command =
            (struct command){.type = COMMAND_LEAVE,
                             .member.id = change->id,
                             .member.drains = sim->plan.profile == PROFILE_ROOT ||
                                              (is_operator && rng_below(&sim->rng, 3) == 0)};
        return true;
    }
    if (is_operator) {
        *ret_command = take_in(sim, table, next, change->id);
        return next > sim->plan.servers && next <= sim->ids;
    }
    if (lock_table_check_join(table, COMMON_JOIN_TOKEN, 0, 0) == -ENOKEY) {
        *ret_command = invite(COMMON_JOIN_TOKEN, UINT32_MAX);
        /* With most seeds the new members stay learners, so that read leases of learners are tested
         * too. */
        if ((sim->plan.profile == PROFILE_READ_LEASES && sim->options.seed % 4 != 0) ||
            sim->is_growing)
            ret_command->invite.learner = true;
        return true;
    }
    *ret_command = (struct command){.type = COMMAND_JOIN,
                                    .member.join_token = COMMON_JOIN_TOKEN,
                                    .member.identity = change->id};
    return change->type == RAFT_CHANGE_ADD_LEARNER && change->id == next;
}

/* Addresses. Like the real daemon, a server knows the addresses of the voters at the time of its
 * join, of the members in its lock table, and of the servers whose hellos it has accepted. */

static void store_address(struct sim *sim, uint64_t id, const struct server *of)
{
    if (of != NULL)
        membership_of(sim)->addresses[id][of->slot] = (uint16_t)of->id;
}

static bool has_address(const struct server *server, const struct server *of)
{
    struct sim *sim = server->sim;
    struct member_view record;

    if (membership_of(sim)->addresses[server->id][of->slot] == of->id)
        return true;
    return (server->id <= sim->plan.servers && of->id <= sim->plan.servers) ||
           (server->state == SERVER_UP &&
            lock_table_get_member(node_table(node_kind_of(server)->node), of->id, &record));
}

static bool accepts_hello(const struct server *server, const struct server *from)
{
    return has_address(from, server) &&
           (has_address(server, from) ||
            (server->state == SERVER_UP &&
             !node_member_has_left(node_kind_of(server)->node, from->id)));
}

bool members_connect(const struct server *one, const struct server *other)
{
    struct sim *sim = one->sim;

    if (!sim->options.nodes || sim->plan.profile != PROFILE_OPERATOR)
        return true;
    if (!accepts_hello(one, other) && !accepts_hello(other, one))
        return false;
    store_address(sim, one->id, other);
    store_address(sim, other->id, one);
    return true;
}

/* Gives a new member the voters' addresses, and checks that they would accept it even before they
 * hear of its join. It may become the leader, and a lagging voter could then learn of the join from
 * nobody else. */
static void welcome(struct sim *sim, uint64_t id)
{
    const struct machine *newest = &sim->oracles.newest;

    for (uint32_t i = 0; i < newest->members_count; i++) {
        const struct server *voter = server_by_id(sim, newest->members[i].id);
        if (!newest->members[i].voter || voter == NULL)
            continue;
        store_address(sim, id, voter);
        if (voter->state == SERVER_UP && node_kind_of(voter)->node != NULL &&
            node_member_has_left(node_kind_of(voter)->node, id))
            sim_fail(sim, SIM_LIVENESS, "server %" PRIu64 " would refuse the new member %" PRIu64,
                     voter->id, id);
    }
}

/* Checks of member records */

static void check_expired(struct sim *sim, const struct lock_table *table, uint64_t id)
{
    struct member_view record;

    sim->stats->members_expired++;
    if (!lock_table_get_member(table, id, &record) || !record.ephemeral ||
        lock_table_held_by(table, id).all > 0)
        sim_fail(sim, SIM_SAFETY,
                 "server %" PRIu64 " expires, and is not ephemeral or holds something", id);
}

void oracle_member_command(struct sim *sim, const struct lock_table *table, uint64_t index,
                           const struct command *command, int error)
{
    struct membership *known = membership_of(sim);
    struct member_view record;

    sim->stats->join_tokens_refused += command->type == COMMAND_JOIN && error == -EKEYREVOKED;
    sim->stats->members_replaced += command->type == COMMAND_REPLACE;
    if (error != 0)
        return;
    if (command->type == COMMAND_EXPIRE_MEMBER)
        check_expired(sim, table, command->member.id);
    if (command->type == COMMAND_INCARNATION && !command->start.lapsed &&
        lock_table_get_member(table, command->node, &record) && record.stops)
        sim_fail(sim, SIM_SAFETY, "server %" PRIu64 " has started, and counts as stopped",
                 record.id);
    if (command->type == COMMAND_INVITE)
        known->uses[command->invite.number] = command->invite.uses;
    if (command->type == COMMAND_LEFT && known->left_at[command->member.id] == 0)
        known->left_at[command->member.id] = index;
    if (command->type == COMMAND_JOIN && known->uses[command->member.join_token]-- == 0)
        sim_fail(sim, SIM_SAFETY, "join token %" PRIu64 " is used once too often",
                 command->member.join_token);
    if ((command->type != COMMAND_JOIN && command->type != COMMAND_MEMBER) ||
        !lock_table_find_member(table, command->member.identity, &record))
        return;
    if (known->identities[record.id] != 0 && known->identities[record.id] != record.identity)
        sim_fail(sim, SIM_SAFETY, "id %" PRIu64 " has a second data directory", record.id);
    known->identities[record.id] = record.identity;
    if (command->type == COMMAND_JOIN)
        welcome(sim, record.id);
}

bool members_is_to_leave(const struct server *server, uint64_t id)
{
    struct member_view record;

    return server->sim->options.nodes &&
           lock_table_get_member(node_table(node_kind_of(server)->node), id, &record) &&
           record.leaves;
}

bool members_has_left(const struct server *server)
{
    return membership_of(server->sim)->left_at[server->id] != 0;
}

void oracle_member_answer(const struct server *server, uint64_t to, struct span bytes)
{
    const uint64_t left_at = membership_of(server->sim)->left_at[to];
    struct session_message message;

    if (left_at != 0 && codec_decode_session(bytes, &message) && message.type == SESSION_RENEWED &&
        message.index >= left_at)
        sim_fail(server->sim, SIM_SAFETY, "the lease of the removed server %" PRIu64 " is renewed",
                 to);
}

/* Checks of Raft configurations */

static uint64_t *answered_term(const struct server *server, uint64_t from)
{
    return &membership_of(server->sim)->answered[server->slot][server->sim->slot_of_id[from]];
}

void oracle_member_received(const struct server *server, const struct raft_message *message)
{
    uint64_t *term = answered_term(server, message->from);

    oracle_votes_received(server, message);
    if (message->type == RAFT_MESSAGE_APPEND_REPLY && !message->append_reply.rejected &&
        message->term > *term)
        *term = message->term;
    if (message->type == RAFT_MESSAGE_APPEND_REPLY &&
        message->term == node_term(node_kind_of(server)->node) &&
        server_by_id(server->sim, message->from) != NULL)
        membership_of(server->sim)
            ->answered_us[server->slot][server->sim->slot_of_id[message->from]] =
            server->sim->now_us;
}

/* Checks that a leader does not expire a member that has answered recently. The limit is half of
 * the setting `away`, to allow for clock drift. */
void oracle_member_logged(const struct server *server, struct span bytes)
{
    static struct codec_storage storage;
    struct sim *sim = server->sim;
    const struct node *node = node_kind_of(server)->node;
    struct command command;

    if (sim->plan.profile != PROFILE_OPERATOR || !node_is_leader(node) ||
        !codec_decode_command(bytes, &storage, &command) || command.type != COMMAND_EXPIRE_MEMBER)
        return;
    const struct server *silent = server_by_id(sim, command.member.id);
    const struct settings_view settings = lock_table_get_settings(node_table(node));
    if (silent != NULL && *answered_term(server, silent->id) == node_term(node) &&
        sim->now_us < membership_of(sim)->answered_us[server->slot][silent->slot] +
                          UINT64_C(500) * settings.away_ms)
        sim_fail(sim, SIM_SAFETY, "server %" PRIu64 " expires, and has just answered", silent->id);
}

/* Returns a voter that is to leave at once and is the only one that does not answer, or 0. */
static uint64_t only_dead_voter(const struct node *node)
{
    const uint64_t dead = only_silent_voter(node);
    struct member_view record;

    return lock_table_get_member(node_table(node), dead, &record) && record.leaves &&
                   (!record.drains || lock_table_held_by(node_table(node), dead).all == 0)
               ? dead
               : 0;
}

void oracle_member_entry(const struct server *server, uint64_t index,
                         const struct raft_entry *entry)
{
    struct sim *sim = server->sim;
    const struct node_server *own = node_kind_of(server);
    const uint64_t id = entry->change.id;

    if (entry->type != RAFT_ENTRY_CHANGE || !node_is_leader(own->node))
        return;
    oracle_votes_entry(server, entry);
    if (sim->plan.profile != PROFILE_OPERATOR)
        return;
    /* Only one change may be uncommitted, so that the configurations in use differ by at most one
     * voter. */
    for (uint64_t at = raft_get_commit(node_inspect_raft(own->node)) + 1; at < index; at++)
        if (entries_at(&own->log, at)->raft.type == RAFT_ENTRY_CHANGE)
            sim_fail(sim, SIM_SAFETY,
                     "the configuration changes before entry %" PRIu64 " is committed", at);
    if (entry->change.type != RAFT_CHANGE_PROMOTE)
        return;
    if (*answered_term(server, id) < entry->term)
        sim_fail(sim, SIM_SAFETY, "server %" PRIu64 " gets a vote, and has confirmed no entry", id);
    if (only_dead_voter(own->node) != 0)
        sim_fail(sim, SIM_SAFETY,
                 "server %" PRIu64 " gets a vote before the dead voter %" PRIu64 " has left", id,
                 only_dead_voter(own->node));
}

/* Describes a membership change that the leader has yet to complete, or returns NULL. */
static const char *left_to_do(struct sim *sim, const struct node *leader)
{
    const struct lock_table *table = node_table(leader);
    struct member_view record = {.id = 0};
    struct member_view replaced;
    size_t records = 0;
    size_t voters = 0;
    size_t spares = 0;

    for (; lock_table_next_member(table, record.id, &record); records++) {
        const struct raft_member *member = raft_get_member(node_inspect_raft(leader), record.id);
        /* Callers leave some claims behind on purpose, and the removal waits for these. */
        if (record.drains && lock_table_held_by(table, record.id).all > 0)
            return NULL;
        if (member == NULL || record.leaves)
            return "a member is not added, or not removed";
        if (lock_table_member_can_expire(table, record.id) && server_by_id(sim, record.id) == NULL)
            return "an ephemeral member that is gone is not removed";
        if (lock_table_get_member(table, record.replaces, &replaced))
            return "a member is not replaced";
        if (member->voter && record.learner)
            return "a member votes that was invited as a learner";
        voters += member->voter;
        spares += !member->voter && !record.learner;
    }
    if (records != sim->oracles.newest.members_count)
        return "a member has no record";
    return voters < RAFT_VOTERS_MAX && spares > voters % 2 ? "a learner could vote" : NULL;
}

bool oracle_members_settled(struct sim *sim, char *ret_why, size_t why_size)
{
    if (sim->plan.profile != PROFILE_OPERATOR && sim->plan.profile != PROFILE_VOTES)
        return true;
    /* An operator's change may legitimately be waiting for a server that stays down. */
    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++)
        if (sim->servers[slot].held_down && sim->plan.profile == PROFILE_OPERATOR)
            return true;
    const struct server *leader = sim_leader(sim);
    const char *why = leader == NULL ? "nobody leads"
                      : sim->plan.profile == PROFILE_VOTES
                          ? oracle_votes_unsettled(leader)
                          : left_to_do(sim, node_kind_of(leader)->node);
    if (why != NULL)
        snprintf(ret_why, why_size, "%s", why);
    return why == NULL;
}

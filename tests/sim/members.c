/*
 * Members of a cluster of nodes (rule C15). A server's data directory has its id as identity, and a
 * new member gets the next id, so servers join in the order in which they are made.
 *
 * In the profile `operator` each server has an invitation of its own, as a voter, a learner or a
 * successor, and removals may wait for claims. In the others one invitation serves all.
 */
#include "members.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "fs/wire/session_codec.h"
#include "node_look.h"

enum { COMMON_INVITATION = 1 };

struct membership {
    uint64_t identities[SIM_IDS_MAX]; /* by id, as first recorded */
    uint64_t left_at[SIM_IDS_MAX];    /* by id: the entry that deleted its record; 0: none has */
    uint32_t uses[SIM_IDS_MAX];       /* by invitation: that are left */
    /* By the slots of a leader and of another server: the latest term in which that one answered.
     */
    uint64_t answered[SIM_SERVERS_MAX][SIM_SERVERS_MAX];
    /* By the id of a server and the slot of another one: the id whose address it has stored. */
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
    const struct raft *raft = node_look_raft(node);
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
    return (struct command){
        .type = COMMAND_INVITE, .token = number, .limit = uses, .offset = INT64_MAX};
}

/* Invites the server `id`, perhaps in place of `member`, or lets it join. Now and then it comes
 * with the invitation of the server before it, which any leader must refuse. */
static struct command take_in(struct sim *sim, const struct lock_table *table, uint64_t id,
                              uint64_t member)
{
    const uint64_t draw = rng_below(&sim->rng, 6);
    struct command command = invite(id, 1);

    if (lock_table_check_join(table, id, id, 0) != -ENOKEY)
        return (struct command){.type = COMMAND_JOIN, .token = id - (draw == 0), .owner = id};
    command.attributes = draw == 0 ? ATTRIBUTE_LEARNER : 0;
    command.target = draw >= 3 ? member : 0;
    return command;
}

bool members_operate(struct server *server, const struct raft_change *change,
                     struct command *ret_command)
{
    struct sim *sim = server->sim;
    const struct lock_table *table = node_table(node_kind_of(server)->node);
    const uint64_t next = lock_table_last_member(table) + 1;
    const bool is_operator = sim->plan.profile == PROFILE_OPERATOR;
    const struct node *node = node_kind_of(server)->node;
    const uint64_t silent = is_operator && node_is_leader(node) ? only_silent_voter(node) : 0;

    /* The operator mostly removes what has failed, so that spare servers are there by then. */
    if (silent != 0 && rng_below(&sim->rng, 2) == 0) {
        *ret_command = (struct command){.type = COMMAND_LEAVE, .target = silent};
        return true;
    }
    if (change->type == RAFT_CHANGE_REMOVE && (!is_operator || rng_below(&sim->rng, 3) == 0)) {
        *ret_command = (struct command){.type = COMMAND_LEAVE,
                                        .target = change->id,
                                        .wait = is_operator && rng_below(&sim->rng, 3) == 0};
        return true;
    }
    if (is_operator) {
        *ret_command = take_in(sim, table, next, change->id);
        return next > sim->plan.servers && next <= sim->ids;
    }
    if (lock_table_check_join(table, COMMON_INVITATION, 0, 0) == -ENOKEY) {
        *ret_command = invite(COMMON_INVITATION, UINT32_MAX);
        /* Mostly those who join stay learners, which borrow, too. */
        if (sim->plan.profile == PROFILE_LOANS && sim->options.seed % 4 != 0)
            ret_command->attributes = ATTRIBUTE_LEARNER;
        return true;
    }
    *ret_command =
        (struct command){.type = COMMAND_JOIN, .token = COMMON_INVITATION, .owner = change->id};
    return change->type == RAFT_CHANGE_ADD_LEARNER && change->id == next;
}

/* Addresses. As the daemon does, a server has those of the voters at its join, those in the records
 * that it has applied, and those of the servers whose hellos it has accepted. */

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
             node_accepts_stranger(node_kind_of(server)->node, from->id)));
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

static void welcome(struct sim *sim, uint64_t id)
{
    const struct machine *newest = &sim->oracles.newest;

    for (uint32_t i = 0; i < newest->members_count; i++)
        if (newest->members[i].voter)
            store_address(sim, id, server_by_id(sim, newest->members[i].id));
}

/* Records */

void oracle_member_command(struct sim *sim, const struct lock_table *table, uint64_t index,
                           const struct command *command, int error)
{
    struct membership *known = membership_of(sim);
    struct member_view record;

    sim->stats->invitations_refused += command->type == COMMAND_JOIN && error == -EKEYREVOKED;
    sim->stats->members_replaced += command->type == COMMAND_REPLACE;
    if (error != 0)
        return;
    if (command->type == COMMAND_INVITE)
        known->uses[command->token] = command->limit;
    if (command->type == COMMAND_LEFT && known->left_at[command->target] == 0)
        known->left_at[command->target] = index;
    if (command->type == COMMAND_JOIN && known->uses[command->token]-- == 0)
        sim_fail(sim, SIM_SAFETY, "invitation %" PRIu64 " is used once too often", command->token);
    if ((command->type != COMMAND_JOIN && command->type != COMMAND_MEMBER) ||
        !lock_table_find_member(table, command->owner, &record))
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

/* Configurations */

static uint64_t *answered_term(const struct server *server, uint64_t from)
{
    return &membership_of(server->sim)->answered[server->slot][server->sim->slot_of_id[from]];
}

void oracle_member_heard(const struct server *server, const struct raft_message *message)
{
    uint64_t *term = answered_term(server, message->from);

    if (message->type == RAFT_MESSAGE_APPEND_REPLY && !message->append_reply.rejected &&
        message->term > *term)
        *term = message->term;
}

/* Returns a voter that is to leave at once and is the only one that does not answer, or 0. */
static uint64_t only_dead_voter(const struct node *node)
{
    const uint64_t dead = only_silent_voter(node);
    struct member_view record;

    return lock_table_get_member(node_table(node), dead, &record) && record.leaves &&
                   (!record.drains || lock_table_count_claims_of(node_table(node), dead) == 0)
               ? dead
               : 0;
}

void oracle_member_entry(const struct server *server, uint64_t index,
                         const struct raft_entry *entry)
{
    struct sim *sim = server->sim;
    const struct node_server *own = node_kind_of(server);
    const uint64_t id = entry->change.id;

    if (entry->type != RAFT_ENTRY_CHANGE || !node_is_leader(own->node) ||
        sim->plan.profile != PROFILE_OPERATOR)
        return;
    /* An entry changes one member, so configurations that are in use differ by one voter. */
    for (uint64_t at = raft_get_commit(node_look_raft(own->node)) + 1; at < index; at++)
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

/* Returns NULL if nothing is left to do. */
static const char *left_to_do(struct sim *sim, const struct node *leader)
{
    const struct lock_table *table = node_table(leader);
    struct member_view record = {.id = 0};
    struct member_view replaced;
    size_t records = 0;
    size_t voters = 0;
    size_t spares = 0;

    for (; lock_table_next_member(table, record.id, &record); records++) {
        const struct raft_member *member = raft_get_member(node_look_raft(leader), record.id);
        /* Callers leave some claims behind on purpose, and the removal waits for these. */
        if (record.drains && lock_table_count_claims_of(table, record.id) > 0)
            return NULL;
        if (member == NULL || record.leaves)
            return "a member is not added, or not removed";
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
    if (sim->plan.profile != PROFILE_OPERATOR)
        return true;
    /* A change may rightly wait for a server that stays down. */
    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++)
        if (sim->servers[slot].held_down)
            return true;
    const struct server *leader = sim_leader(sim);
    const char *why = leader == NULL ? "nobody leads" : left_to_do(sim, node_kind_of(leader)->node);
    if (why != NULL)
        snprintf(ret_why, why_size, "%s", why);
    return why == NULL;
}

/*
 * The profile `votes`, which checks how a leader moves the votes of stopped or dead voters to
 * spares (rule C23). The cluster grows by up to four servers, so that it sometimes has spares. With
 * even seeds the servers are in zones, and with two seeds in five some die permanently. A server
 * stops by draining its node, as it does after SIGTERM.
 */
#include "votes.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "tests/lib/node_inspect.h"

enum { JOIN_TOKEN = 1, ZONES = 3, DOWN_ELECTIONS = 10, DRAIN_ELECTIONS = 15 };

/* The documented times: until a voter counts as down, until it is replaced, and until a vote may
 * move back. */
enum { DOWN_MS = 10 * 1000, REPLACED_MS = 30 * 1000, STABLE_MS = 10 * 60 * 1000 };

static bool has_zones(const struct sim *sim)
{
    return sim->options.seed % 2 == 0;
}

/* Half of the servers are in the first zone. */
static unsigned zone_of(const struct sim *sim, uint64_t id)
{
    return (unsigned)(rng_mix(sim->options.seed + 1000 * id) % (ZONES + 1) % ZONES);
}

void votes_configure(const struct server *server, struct node_config *config)
{
    if (server->sim->plan.profile != PROFILE_VOTES)
        return;
    snprintf(config->host, sizeof(config->host), "s%" PRIu64, server->id);
    if (has_zones(server->sim))
        config->zone[0] = (char)('a' + zone_of(server->sim, server->id));
}

/* Faults */

bool votes_operate(struct server *server, const struct raft_change *change,
                   struct command *ret_command)
{
    struct sim *sim = server->sim;
    const struct lock_table *table = node_table(node_of(server));
    const uint64_t next = lock_table_last_member(table) + 1;
    struct member_view record = {.id = 0};
    unsigned members = 0;

    const struct settings_view settings = lock_table_get_settings(table);
    while (lock_table_next_member(table, record.id, &record))
        members++;
    if (settings.away_ms == 0) /* set `away` at random: votes must not depend on it */
        *ret_command = (struct command){.type = COMMAND_SET_AWAY,
                                        .cluster.away_ms = (sim->options.seed % 3 ? 60 : 5) *
                                                           sim->plan.election_ms};
    else if (lock_table_check_join(table, JOIN_TOKEN, 0, 0) == -ENOKEY)
        *ret_command = (struct command){.type = COMMAND_INVITE,
                                        .invite.number = JOIN_TOKEN,
                                        .invite.uses = UINT32_MAX,
                                        .invite.valid_ms = INT64_MAX};
    else if (next > sim->plan.servers && next <= sim->ids &&
             members <= sim->plan.servers + sim->options.seed / 2 % 4)
        *ret_command = (struct command){
            .type = COMMAND_JOIN, .member.join_token = JOIN_TOKEN, .member.identity = next};
    else if (change->type == RAFT_CHANGE_REMOVE && rng_below(&sim->rng, 10) == 0)
        *ret_command = (struct command){.type = COMMAND_LEAVE, .member.id = change->id};
    else
        return false;
    return true;
}

/* Returns when a server comes back: between a quick reboot and twice the time after which its vote
 * moves. */
static uint64_t return_us(struct sim *sim)
{
    const uint64_t election_us = 1000 * (uint64_t)sim->plan.election_ms;

    return sim->now_us + rng_between(&sim->rng, election_us / 2, election_us * 2 * DOWN_ELECTIONS);
}

void votes_end_stop(struct server *server)
{
    struct sim *sim = server->sim;

    if (server->state != SERVER_UP)
        return;
    const struct node_server *own = node_kind_of(server);
    const uint64_t drain_us = UINT64_C(1000) * DRAIN_ELECTIONS * sim->plan.election_ms;
    if (own->stop_us == 0 ||
        !(own->drained || sim->recovering || sim->now_us > own->stop_us + drain_us))
        return;
    sim->stats->stops_completed += own->drained;
    server_crash(server, return_us(sim));
}

static bool is_dead(struct sim *sim, uint64_t id)
{
    const struct server *server = server_by_id(sim, id);

    return server != NULL && server->held_down;
}

/* Returns true if the cluster has at least three voters, and has recovered from all earlier faults.
 * A change in progress could legitimately depend on the server that is about to die. */
static bool must_survive_a_death(struct sim *sim)
{
    const struct server *leader = sim_leader(sim);
    struct member_view record = {.id = 0};
    size_t voters = 0;

    if (leader == NULL || leader->state != SERVER_UP)
        return false;
    const struct node *node = node_of(leader);
    const struct raft *raft = node_inspect_raft(node);
    while (lock_table_next_member(node_table(node), record.id, &record)) {
        const struct server *server = server_by_id(sim, record.id);
        const bool votes = node_has_voter(node, record.id);
        if (!votes && is_dead(sim, record.id))
            continue;
        if (server == NULL || server->state != SERVER_UP || node_kind_of(server)->stop_us != 0 ||
            record.stops || record.leaves || !raft_has_caught_up(raft, record.id) ||
            raft_get_commit(node_inspect_raft(node_of(server))) != raft_get_last_index(raft))
            return false;
        voters += votes;
    }
    const struct settings_view settings = lock_table_get_settings(node_table(node));
    return voters >= 3 && settings.away_ms != 0;
}

static bool kill_for_good(struct sim *sim)
{
    if (sim->options.seed % 5 / 2 != 1 || !must_survive_a_death(sim))
        return false;
    struct server *victim = &sim->servers[rng_below(&sim->rng, sim->plan.servers + 4)];
    if (victim->state != SERVER_UP)
        return false;
    sim->stats->dead_for_good++;
    victim->held_down = true;
    server_crash(victim, sim->now_us);
    return true;
}

void votes_strike(struct sim *sim)
{
    if (kill_for_good(sim))
        return;
    const uint64_t how = rng_below(&sim->rng, 16);
    const uint64_t chosen = rng_below(&sim->rng, sim->plan.servers + 4);

    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++) {
        struct server *server = &sim->servers[slot];
        votes_end_stop(server);
        if (server->state != SERVER_UP)
            continue;
        if (how == 0 || (how < 3 && rng_below(&sim->rng, 2) == 0) ||
            (how == 3 && server_leads(server)) || (how > 3 && how < 10 && slot == chosen))
            server_post(server, (struct item){.type = ITEM_CALL, .call = {.type = CALL_STOP}});
        else if (how >= 10 && how < 14 && slot == chosen)
            server_crash(server, return_us(sim));
        else if (how >= 14 && slot == chosen)
            adversary_isolate(server, return_us(sim));
    }
}

/* Oracles */

/* Returns a dead voter, if the leader has a quorum and a spare that all store its log; or 0. */
static uint64_t find_replaceable(const struct server *leader)
{
    const struct node *node = node_of(leader);
    const struct raft *raft = node_inspect_raft(node);
    struct member_view record = {.id = 0};
    uint64_t dead = 0;
    int margin = 0;
    bool has_spare = false;

    while (lock_table_next_member(node_table(node), record.id, &record)) {
        const bool works = raft_get_standstill_ms(raft, record.id, node_kind_of(leader)->now_ms) <
                           leader->sim->plan.election_ms;
        if (node_has_voter(node, record.id)) {
            margin += works ? 1 : -1;
            dead = is_dead(leader->sim, record.id) ? record.id : dead;
        } else if (works && record.name[0] && !record.stops && !record.leaves) {
            const struct server *spare = server_by_id(leader->sim, record.id);
            has_spare = has_spare || (spare != NULL && spare->state == SERVER_UP);
        }
    }
    return has_spare && margin > 0 ? dead : 0;
}

/* Checks that a spare replaces a dead voter within REPLACED_MS. A pause of the leader restarts that
 * time. */
static void check_replaced_in_time(const struct server *leader)
{
    struct node_server *own = node_kind_of(leader);
    const uint64_t dead = find_replaceable(leader);

    if (dead != own->replaceable.id || node_term(own->node) != own->replaceable.term ||
        own->now_ms > own->replaceable.checked_ms + leader->sim->plan.election_ms)
        own->replaceable.since_ms = own->now_ms;
    own->replaceable.id = dead;
    own->replaceable.term = node_term(own->node);
    own->replaceable.checked_ms = own->now_ms;
    if (dead != 0 && own->now_ms > own->replaceable.since_ms + REPLACED_MS)
        sim_fail(leader->sim, SIM_LIVENESS,
                 "the dead server %" PRIu64 " has kept its vote from a spare for 30 s", dead);
}

void oracle_votes_received(const struct server *server, const struct raft_message *message)
{
    struct node_server *own = node_kind_of(server);
    const unsigned slot = server->sim->slot_of_id[message->from];

    /* Only a reply that acknowledges the whole log counts, because a lagging voter may also be
     * treated as down. */
    if (slot < SIM_SERVERS_MAX && message->type == RAFT_MESSAGE_APPEND_REPLY &&
        message->append_reply.match == raft_get_last_index(node_inspect_raft(own->node)) &&
        node_is_leader(own->node) && message->term == node_term(own->node))
        own->answered_ms[slot] = own->now_ms;
    if (server->sim->plan.profile == PROFILE_VOTES && node_is_leader(own->node))
        check_replaced_in_time(server);
}

/* Numbers of members by state, according to a leader's configuration and member records. */
struct roll {
    size_t voters, ready, leaving;
    size_t gone;   /* voters that are stopping, or do not answer */
    size_t spares; /* spares that answer, and are not stopping */
};

static struct roll call_roll(const struct node *leader, uint64_t but)
{
    const struct raft *raft = node_inspect_raft(leader);
    struct raft_member members[RAFT_MEMBERS_MAX];
    const size_t count = raft_get_members_at(raft, raft_get_last_index(raft), members);
    struct roll roll = {.voters = 0};

    for (size_t i = 0; i < count; i++) {
        struct member_view record = {.id = 0};
        const bool is_ready = raft_has_caught_up(raft, members[i].id);
        if (members[i].id == but)
            continue;
        lock_table_get_member(node_table(leader), members[i].id, &record);
        roll.voters += members[i].voter;
        roll.ready += members[i].voter && is_ready;
        roll.leaving += members[i].voter && record.leaves;
        roll.gone += members[i].voter && (record.stops || !is_ready);
        roll.spares += !members[i].voter && is_ready && !record.stops && !record.leaves;
    }
    return roll;
}

static bool is_down(const struct server *leader, uint64_t id)
{
    const struct sim *sim = leader->sim;
    const struct node_server *own = node_kind_of(leader);
    const uint64_t down_ms = DOWN_ELECTIONS * (uint64_t)sim->plan.election_ms;

    return sim->slot_of_id[id] == SIM_SERVERS_MAX || own->answered_ms[sim->slot_of_id[id]] == 0 ||
           own->now_ms >=
               own->answered_ms[sim->slot_of_id[id]] + (down_ms > DOWN_MS ? down_ms : DOWN_MS);
}

/* Returns why the leader must not take this member's vote, or NULL if the demotion is justified. */
static const char *judge_demotion(const struct server *leader, const struct member_view *record)
{
    struct sim_stats *stats = leader->sim->stats;
    const struct roll others = call_roll(node_of(leader), record->id);
    const bool is_ready = raft_has_caught_up(node_inspect_raft(node_of(leader)), record->id);

    if (record->id == leader->id)
        return "while it leads";
    if (others.ready <= others.voters / 2 && others.ready + is_ready > (others.voters + 1) / 2)
        return "at the cost of the majority";
    if (has_zones(leader->sim) && is_ready && !record->stops && others.gone == 0) {
        stats->votes_spread++;
        return NULL;
    }
    if ((others.voters - others.leaving) % 2 == 0 && others.spares == 0)
        return "and no spare can get it";
    const struct server *demoted = server_by_id(leader->sim, record->id);
    if (demoted != NULL && demoted->state != SERVER_UP)
        node_kind_of(demoted)->lost_vote_us = leader->sim->now_us;
    if (record->stops)
        stats->votes_handed_over++;
    else if (is_down(leader, record->id))
        stats->votes_of_absent++;
    else if (is_ready || others.voters + 1 < RAFT_VOTERS_MAX || others.gone == 0)
        return "though it neither stops nor is down";
    return NULL;
}

/* Returns true if a rebooted server gets its vote back too soon, merely to balance the zones. The
 * limit is reduced by a quarter to allow for clock drift. */
static bool moves_back_early(const struct server *leader, uint64_t id)
{
    const struct roll others = call_roll(node_of(leader), id);
    const struct server *promoted = server_by_id(leader->sim, id);

    if (others.voters % 2 == 0 || others.gone + others.leaving + others.spares > 0 ||
        promoted == NULL || node_kind_of(promoted)->lost_vote_us == 0)
        return false;
    return leader->sim->now_us < node_kind_of(promoted)->lost_vote_us + UINT64_C(750) * STABLE_MS;
}

void oracle_votes_entry(const struct server *server, const struct raft_entry *entry)
{
    struct member_view record = {.id = entry->change.id};
    const char *fault = NULL;

    if (server->sim->plan.profile != PROFILE_VOTES)
        return;
    lock_table_get_member(node_table(node_of(server)), record.id, &record);
    if (entry->change.type == RAFT_CHANGE_PROMOTE && record.stops)
        sim_fail(server->sim, SIM_SAFETY, "server %" PRIu64 " stops, and gets a vote", record.id);
    if (entry->change.type == RAFT_CHANGE_PROMOTE && moves_back_early(server, record.id))
        sim_fail(server->sim, SIM_SAFETY, "server %" PRIu64 " gets its vote back too soon",
                 record.id);
    /* For a member that leaves, a demotion is the first step of the requested removal. */
    if (entry->change.type == RAFT_CHANGE_DEMOTE && !record.leaves)
        fault = judge_demotion(server, &record);
    if (fault != NULL)
        sim_fail(server->sim, SIM_SAFETY, "server %" PRIu64 " loses its vote %s", record.id, fault);
}

const char *oracle_votes_unsettled(const struct server *leader)
{
    const struct node *node = node_of(leader);
    struct member_view record = {.id = 0};
    size_t members_in[ZONES] = {0};
    size_t voters_in[ZONES] = {0};
    size_t members = 0;
    size_t voters = 0;
    bool dead_one_votes = false;

    while (lock_table_next_member(node_table(node), record.id, &record)) {
        const unsigned zone = has_zones(leader->sim) ? zone_of(leader->sim, record.id) : 0;
        if (is_dead(leader->sim, record.id)) {
            dead_one_votes = dead_one_votes || node_has_voter(node, record.id);
            continue;
        }
        if (record.stops)
            return "a member that runs counts as stopped";
        members++;
        members_in[zone]++;
        voters += node_has_voter(node, record.id);
        voters_in[zone] += node_has_voter(node, record.id);
    }
    if (dead_one_votes)
        return members > voters ? "a dead server keeps its vote from a spare" : NULL;
    if (members_in[0] == 0 || members_in[1] == 0 || members_in[2] == 0)
        return voters < RAFT_VOTERS_MAX && members - voters > voters % 2 ? "a spare could vote"
                                                                         : NULL;
    for (unsigned zone = 0; zone < ZONES; zone++)
        if (2 * voters_in[zone] >= voters)
            return "the loss of a zone could be survived, and is not";
    return NULL;
}

/*
 * Injects random faults, such as crashes, partitions, disk errors and membership changes. The run's
 * plan gives each type of fault a weight.
 */
#include <string.h>

#include "fences.h"
#include "members.h"
#include "root.h"
#include "sim.h"
#include "votes.h"

static struct server *random_server(struct sim *sim)
{
    struct server *up[SIM_SERVERS_MAX] = {NULL};
    size_t count = 0;

    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++)
        if (sim->servers[slot].state == SERVER_UP)
            up[count++] = &sim->servers[slot];
    /* With many learners, favour the first servers, or faults would almost never hit a voter. */
    if (sim->plan.learners != 0 && count > SIM_VOTERS_MAX && rng_below(&sim->rng, 2) == 0)
        count = SIM_VOTERS_MAX;
    return count == 0 ? NULL : up[rng_below(&sim->rng, count)];
}

static struct server *leader_or_random(struct sim *sim)
{
    struct server *leader = rng_below(&sim->rng, 5) == 0 ? NULL : sim_leader(sim);

    return leader != NULL ? leader : random_server(sim);
}

/* Returns a random duration, usually about one election timeout and sometimes much longer. */
static uint64_t some_time_us(struct sim *sim)
{
    const uint64_t election_us = 1000 * sim->plan.election_ms;

    return rng_skewed(&sim->rng, election_us / 10, election_us * 8);
}

/* Returns a random duration between 0.5 and 2.5 times the TTL. */
static uint64_t a_lease_us(struct sim *sim)
{
    return rng_between(&sim->rng, 500 * sim->plan.ttl_ms, 2500 * (uint64_t)sim->plan.ttl_ms);
}

static bool is_ahead_of_log(const struct server *server)
{
    if (server->state != SERVER_UP || server_leads(server))
        return false;
    const struct raft *raft = server->sim->kind->get_raft(server);
    return raft_get_commit(raft) > raft_get_durable(raft);
}

static void crash(struct sim *sim, struct server *server)
{
    uint64_t us = sim->now_us + rng_skewed(&sim->rng, 100, 4000 * sim->plan.election_ms);

    if (server != NULL)
        server_crash(server, us);
}

/* Hangs the server's disk for a while. If servers are nodes, this may outlast a lease. */
static void hang_disk(struct sim *sim, struct server *server)
{
    if (server == NULL)
        return;
    const bool is_long = sim->options.nodes && rng_below(&sim->rng, 4) == 0;
    sim->stats->disks_hung++;
    server->disk.stuck_until_us = sim->now_us + (is_long ? a_lease_us(sim) : some_time_us(sim));
}

static void lose_power(struct sim *sim)
{
    const bool all = rng_below(&sim->rng, 2) == 0;

    sim->stats->power_losses++;
    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++)
        if (all || is_ahead_of_log(&sim->servers[slot]) || rng_below(&sim->rng, 2) == 0) {
            sim->stats->power_lost_ahead += is_ahead_of_log(&sim->servers[slot]);
            sim->servers[slot].reboots = true;
            crash(sim, &sim->servers[slot]);
        }
}

static void partition(struct sim *sim, bool longer)
{
    const uint64_t sides = rng_next(&sim->rng);
    const uint64_t until = sim->now_us + (longer ? a_lease_us(sim) : some_time_us(sim));

    sim->stats->partitions++;
    trace_say(sim, NULL, "the network is in two parts until %llu us", until, 0, 0);
    for (unsigned from = 0; from < SIM_SERVERS_MAX; from++)
        for (unsigned to = 0; to < SIM_SERVERS_MAX; to++)
            if ((sides >> from % 64 & 1) != (sides >> to % 64 & 1))
                network_cut(sim, from, to, until);
}

static void cut_one_way(struct sim *sim)
{
    struct server *from = leader_or_random(sim);
    struct server *to = random_server(sim);

    if (from == NULL || to == NULL)
        return;
    if (rng_below(&sim->rng, 2) == 0) {
        struct server *other = from;
        from = to;
        to = other;
    }
    sim->stats->one_way_cuts++;
    trace_say(sim, from, "reaches %llu no more for a while", to->id, 0, 0);
    network_cut(sim, from->slot, to->slot, sim->now_us + some_time_us(sim));
}

static void fail_write(struct sim *sim, struct server *server)
{
    if (server == NULL)
        return;
    server->disk.fail_next = true;
    /* Cause a write, and slow the disk so that the entry is sent to the followers before the write
     * fails. */
    if (server_leads(server) && rng_below(&sim->rng, 2) == 0) {
        server->disk.slow_until_us = sim->now_us + some_time_us(sim);
        callers_propose(server, 1);
    }
}

/* Members */

void faults_ask_change(struct server *leader, enum raft_change_type type, uint64_t id)
{
    struct call call = {
        .type = CALL_CHANGE, .began_us = leader->sim->now_us, .change = {.type = type, .id = id}};

    server_post(leader, (struct item){.type = ITEM_CALL, .call = call});
}

static bool is_member(const struct machine *machine, uint64_t id)
{
    for (uint32_t i = 0; i < machine->members_count; i++)
        if (machine->members[i].id == id)
            return true;
    return false;
}

/* Occasionally wipes a removed server, which frees its slot for a new one. Until then it keeps its
 * disk, and may be added again under its old id. */
void faults_tidy_members(struct sim *sim)
{
    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++) {
        struct server *server = &sim->servers[slot];
        if (server->state == SERVER_UNUSED)
            continue;
        if (is_member(&sim->oracles.newest, server->id)) {
            server->was_member = true;
        } else if (server->was_member && rng_below(&sim->rng, 20) == 0 && !server->held_down) {
            trace_say(sim, server, "is wiped", 0, 0, 0);
            server_destroy(server);
        }
    }
}

static void change_members(struct sim *sim, struct server *leader)
{
    const struct raft *raft = sim->kind->get_raft(leader);
    struct raft_member members[RAFT_MEMBERS_MAX];
    const size_t count = raft_get_members_at(raft, raft_get_last_index(raft), members);
    const struct raft_member *member;
    size_t voters = 0;

    for (size_t i = 0; i < count; i++)
        voters += members[i].voter;
    if (rng_below(&sim->rng, 3) == 0) {
        /* Add an existing server, or create a new one. */
        const unsigned slot = (unsigned)rng_below(&sim->rng, SIM_SERVERS_MAX);
        struct server *server = &sim->servers[slot];
        if (server->state == SERVER_UNUSED) {
            if (sim->ids + 1 >= SIM_IDS_MAX || slot > plan_members(&sim->plan) + 3)
                return;
            server_create(sim, slot, false);
        }
        faults_ask_change(leader, RAFT_CHANGE_ADD_LEARNER, server->id);
        return;
    }
    if (count == 0)
        return;
    member = &members[rng_below(&sim->rng, count)];
    if (!member->voter && rng_below(&sim->rng, 4) != 0)
        faults_ask_change(leader, RAFT_CHANGE_PROMOTE, member->id);
    else if (!member->voter)
        faults_ask_change(leader, RAFT_CHANGE_REMOVE, member->id);
    else if (voters > 1 && (voters > sim->plan.servers || rng_below(&sim->rng, 3) == 0))
        faults_ask_change(leader,
                          rng_below(&sim->rng, 2) == 0 ? RAFT_CHANGE_DEMOTE : RAFT_CHANGE_REMOVE,
                          member->id);
}

/* Requests a membership change from every server that believes it leads. Sometimes requests several
 * at once, of which a leader may accept at most one. */
static void ask_changes(struct sim *sim)
{
    const uint64_t count = rng_below(&sim->rng, 3) == 0 ? rng_between(&sim->rng, 2, 8) : 1;

    faults_tidy_members(sim);
    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++)
        for (uint64_t i = 0; i < count && server_leads(&sim->servers[slot]); i++)
            change_members(sim, &sim->servers[slot]);
}

static void ask_transfer(struct sim *sim)
{
    struct server *leader = sim_leader(sim);

    if (leader == NULL)
        return;
    callers_transfer(leader);
    switch (rng_below(&sim->rng, 3)) {
    case 0: /* delay TimeoutNow, so that it may arrive after the transfer was abandoned */
        sim->network.slow_type = RAFT_MESSAGE_TIMEOUT_NOW;
        sim->network.slow_until = sim->now_us + some_time_us(sim);
        break;
    case 1:
        sim->adversary.hand_over_until = sim->now_us + some_time_us(sim);
        break;
    default:
        break;
    }
}

static void restart_daemon(struct sim *sim, struct server *server, bool reboots)
{
    sim->stats->daemons_restarted += !reboots;
    server->reboots = reboots;
    server_crash(server, sim->now_us + rng_skewed(&sim->rng, 100, 500 * sim->plan.election_ms));
}

/* Keeps a server from the cluster for about as long as its lockfiles last. It is isolated, paused
 * or crashed, or all other servers are paused. */
static void be_absent(struct sim *sim, struct server *server)
{
    const uint64_t kept_ms = sim->plan.ttl_ms + ROOT_GRACE_MS;
    const uint64_t until_us = sim->now_us + rng_between(&sim->rng, 700 * kept_ms, 1300 * kept_ms);
    const uint64_t how = rng_below(&sim->rng, 6);

    if (sim->now_us < sim->absent_until_us)
        return;
    sim->absent_until_us = until_us;
    if (how < 2)
        adversary_isolate(server, until_us);
    else if (how == 2)
        server_pause(server, until_us);
    else if (how < 5)
        server_crash(server, until_us);
    for (unsigned slot = 0; how == 5 && slot < SIM_SERVERS_MAX; slot++)
        if (slot != server->slot)
            server_pause(&sim->servers[slot], until_us);
}

/* Injects one of the faults that apply only to servers that run a node. */
static void strike_node(struct sim *sim, enum fault fault)
{
    struct server *server = rng_below(&sim->rng, 3) == 0 ? sim_leader(sim) : random_server(sim);

    if (server == NULL)
        return;
    switch (fault) {
    case FAULT_LONG_PAUSE:
        sim->stats->long_pauses++;
        server_pause(server, sim->now_us + a_lease_us(sim));
        break;
    case FAULT_LONG_PARTITION:
        partition(sim, true);
        break;
    case FAULT_LONG_CUT:
        sim->stats->long_cuts++;
        adversary_isolate(server, sim->now_us + a_lease_us(sim));
        break;
    case FAULT_RESTART_DAEMON:
    case FAULT_REBOOT:
        restart_daemon(sim, server, fault == FAULT_REBOOT);
        break;
    case FAULT_LATE_SESSION:
        sim->stats->session_delays++;
        sim->network.session_delay_us[server->slot] =
            100 * rng_between(&sim->rng, 1, 30) * sim->plan.election_ms;
        sim->network.session_delay_until[server->slot] = sim->now_us + a_lease_us(sim);
        schedule_add(sim, sim->now_us + a_lease_us(sim) / 2,
                     (struct event){.type = EVENT_STRIKE,
                                    .slot = server->slot,
                                    .boot = server->boot,
                                    .strike = STRIKE_SILENCE});
        break;
    case FAULT_ABSENCE:
        be_absent(sim, server);
        break;
    case FAULT_FENCES:
        workers_strike(server);
        break;
    case FAULT_VOTES:
        votes_strike(sim);
        break;
    case FAULT_SILENCE:
        waits_silence(server);
        break;
    case FAULT_FULL_LEADER:
        waits_fill(sim);
        break;
    case FAULT_LAG:
        for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++) {
            struct server *other = &sim->servers[slot];
            if (slot == server->slot)
                continue;
            network_cut(sim, slot, server->slot, sim->now_us + some_time_us(sim));
            server_post(other, (struct item){.type = ITEM_CALL, .call = {.type = CALL_SNAPSHOT}});
        }
        break;
    default:
        break;
    }
}

static void strike(struct sim *sim, enum fault fault)
{
    struct server *server;

    switch (fault) {
    case FAULT_CRASH:
        crash(sim, random_server(sim));
        break;
    case FAULT_CRASH_LEADER:
        crash(sim, leader_or_random(sim));
        break;
    case FAULT_POWER_LOSS:
        lose_power(sim);
        break;
    case FAULT_PAUSE:
    case FAULT_PAUSE_LEADER:
        server = fault == FAULT_PAUSE ? random_server(sim) : leader_or_random(sim);
        if (server != NULL)
            server_pause(server, sim->now_us + some_time_us(sim));
        break;
    case FAULT_STALL:
        server = leader_or_random(sim);
        if (server != NULL)
            server->stall_us = some_time_us(sim);
        break;
    case FAULT_PARTITION:
        partition(sim, false);
        break;
    case FAULT_ONE_WAY_CUT:
        cut_one_way(sim);
        break;
    case FAULT_ISOLATE_LEADER:
        server = leader_or_random(sim);
        if (server != NULL) {
            sim->stats->leaders_isolated++;
            adversary_isolate(server, sim->now_us + some_time_us(sim));
        }
        break;
    case FAULT_SLOW_TYPE:
        sim->network.slow_type = (enum raft_message_type)rng_between(
            &sim->rng, RAFT_MESSAGE_PRE_VOTE, RAFT_MESSAGE_TIMEOUT_NOW);
        sim->network.slow_until = sim->now_us + some_time_us(sim);
        break;
    case FAULT_LOSS:
        sim->network.lossy_until = sim->now_us + some_time_us(sim);
        break;
    case FAULT_WRITE_ERROR:
        fail_write(sim, random_server(sim));
        break;
    case FAULT_WRITE_ERROR_LEADER:
        fail_write(sim, leader_or_random(sim));
        break;
    case FAULT_SLOW_DISK:
        server = leader_or_random(sim);
        if (server != NULL) {
            sim->stats->slow_disks++;
            server->disk.slow_until_us = sim->now_us + some_time_us(sim);
        }
        if (rng_below(&sim->rng, 2) == 0)
            hang_disk(sim, random_server(sim));
        break;
    case FAULT_FULL_DISK:
        server = leader_or_random(sim);
        if (server != NULL) {
            sim->stats->full_disks++;
            server->disk.full_until_us = sim->now_us + some_time_us(sim);
        }
        break;
    case FAULT_RATE:
        server = random_server(sim);
        if (server != NULL) {
            sim->stats->rate_changes++;
            server_change_rate(server);
        }
        break;
    case FAULT_SNAPSHOT:
        server = leader_or_random(sim);
        if (server != NULL)
            server_post(server, (struct item){.type = ITEM_CALL, .call = {.type = CALL_SNAPSHOT}});
        break;
    case FAULT_CHANGE:
        ask_changes(sim);
        break;
    case FAULT_TRANSFER:
        ask_transfer(sim);
        break;
    case FAULT_WAKE_LEADER:
        adversary_begin_wake(sim);
        break;
    case FAULT_HUNT:
        sim->adversary.hunt_until = sim->now_us + 4 * some_time_us(sim);
        break;
    case FAULT_DUEL:
        adversary_begin_duel(sim);
        break;
    case FAULT_STRIKE:
        sim->adversary.strike_until = sim->now_us + some_time_us(sim);
        break;
    case FAULT_ATTACK:
        attack_begin(sim);
        break;
    case FAULT_DAMAGE:
        server = random_server(sim);
        if (server != NULL)
            damage_strike(server);
        break;
    case FAULT_READ_LEASES:
        read_leases_strike(sim);
        break;
    case FAULT_DEAFEN:
        adversary_deafen(sim);
        break;
    default:
        strike_node(sim, fault);
        break;
    }
}

void faults_event(struct sim *sim)
{
    const struct plan *plan = &sim->plan;
    uint64_t all = 0;
    uint64_t at;
    unsigned fault = 0;

    if (sim->recovering)
        return;
    for (unsigned i = 0; i < FAULTS_COUNT; i++)
        all += plan->weights[i];
    at = rng_below(&sim->rng, all);
    while (at >= plan->weights[fault])
        at -= plan->weights[fault++];
    /* Make a power failure likely while a follower has got ahead of its durable log. Chance alone
     * would almost never hit that moment. */
    for (unsigned slot = 0; slot < SIM_SERVERS_MAX && plan->weights[FAULT_POWER_LOSS]; slot++)
        if (is_ahead_of_log(&sim->servers[slot]) && rng_below(&sim->rng, 4) == 0)
            fault = FAULT_POWER_LOSS;
    strike(sim, (enum fault)fault);
    schedule_add(sim, sim->now_us + rng_between(&sim->rng, 1, 2 * plan->fault_us),
                 (struct event){.type = EVENT_FAULT});
}

/* Chooses a server that stays down during the recovery phase, or returns NULL. Every configuration
 * in use must keep a quorum without it, even after the removals in progress. */
static struct server *choose_victim(struct sim *sim)
{
    struct server *victim = &sim->servers[rng_below(&sim->rng, SIM_SERVERS_MAX)];

    /* A vote that is just being moved may depend on the victim, so the profile `votes` chooses its
     * own. */
    if (victim->state == SERVER_UNUSED || sim->plan.profile == PROFILE_VOTES ||
        rng_below(&sim->rng, 2) == 0)
        return NULL;
    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++) {
        const struct server *server = &sim->servers[slot];
        struct raft_member members[RAFT_MEMBERS_MAX];
        size_t voters = 0;
        size_t count;
        if (server->state == SERVER_UNUSED)
            continue;
        if (server->state != SERVER_UP) /* its configuration is unknown */
            return NULL;
        if (raft_lacks_tail(sim->kind->get_raft(server))) /* an election may need all voters */
            return NULL;
        count = raft_get_members_at(sim->kind->get_raft(server),
                                    raft_get_last_index(sim->kind->get_raft(server)), members);
        for (size_t i = 0; i < count; i++)
            voters += members[i].voter && !members_is_to_leave(server, members[i].id);
        if (count > 0 && voters < 3)
            return NULL;
    }
    return victim;
}

void faults_end(struct sim *sim)
{
    struct server *victim = choose_victim(sim);

    trace_say(sim, NULL, "all faults end", 0, 0, 0);
    network_heal(sim);
    adversary_end(sim);
    attack_end(sim);
    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++) {
        struct server *server = &sim->servers[slot];
        server->disk.slow_until_us = 0;
        server->disk.stuck_until_us = 0;
        server->disk.full_until_us = 0;
        server->disk.fail_next = false;
        server->stall_us = 0;
        server_resume(server);
    }
    if (victim != NULL) {
        trace_say(sim, victim, "stays down", 0, 0, 0);
        victim->held_down = true;
        server_crash(victim, sim->now_us);
    }
    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++)
        server_restart(&sim->servers[slot]);
}

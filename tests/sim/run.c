/*
 * Runs one seed: first a phase with faults, then a recovery phase without them, in which the
 * cluster must serve requests and converge.
 */
#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fs/base/defaults.h"
#include "node_kind.h"
#include "sim.h"

enum {
    EVENTS_AT_A_TIME_MAX = 1000000, /* limit on events without any advance of virtual time */
    /* Recovery may take this many election timeouts, plus RECOVERY_MS. The claims of a machine that
     * stays down are freed after their TTL, which can be 400 election timeouts plus 40,000 ms
     * (callers_control.c). A claim that nobody wants stays until the time `away` has passed. */
    RECOVERY_ELECTIONS = 600,
    RECOVERY_MS = 70000 + DEFAULT_AWAY_MS,
    RECOVERY_STEPS = 2000000, /* step limit for the recovery, which needs far fewer */
    CHECK_US = 2000,
    /* A recovery that has taken this long is usually waiting for a timeout, so it is checked less
     * often. */
    SLOW_RECOVERY_US = 60000000,
    SLOW_CHECK_US = 50000,
};

void *sim_alloc(size_t size)
{
    void *memory = malloc(size == 0 ? 1 : size);

    assert(memory != NULL);
    return memory;
}

void *sim_grow(void *list, size_t *capacity, size_t wanted, size_t item_size)
{
    size_t larger = *capacity < 16 ? 16 : *capacity;

    if (wanted <= *capacity)
        return list;
    while (larger < wanted)
        larger *= 2;
    list = realloc(list, larger * item_size);
    assert(list != NULL);
    *capacity = larger;
    return list;
}

static void create_cluster(struct sim *sim)
{
    const unsigned servers = sim->options.nodes ? sim->plan.servers : plan_members(&sim->plan);

    for (unsigned slot = 0; slot < servers; slot++)
        sim->first_members[slot] =
            (struct raft_member){.id = slot + 1, .voter = slot < sim->plan.servers};
    machine_init(&sim->oracles.newest, sim->first_members, servers);
    sim->oracles.newest.applied = sim->oracles.applied_count = sim->oracles.committed_count =
        sim->old.index;
    sim->oracles.newest.applied_term = sim->old.term;
    for (unsigned slot = 0; slot < servers; slot++)
        server_create(sim, slot, true);
}

static void handle(struct sim *sim, const struct event *event)
{
    switch (event->type) {
    case EVENT_DELIVER:
        network_deliver(sim, event->slot, event->message);
        break;
    case EVENT_CALL:
        callers_event(sim);
        break;
    case EVENT_FAULT:
        faults_event(sim);
        break;
    case EVENT_SCENARIO:
        adversary_wake_event(sim);
        break;
    case EVENT_STRIKE:
        adversary_strike(sim, event);
        break;
    case EVENT_DUEL:
        adversary_duel_event(sim);
        break;
    case EVENT_CHECK:
        break;
    case EVENT_ATTACK:
        attack_event(sim);
        break;
    case EVENT_DEPOSAL:
        deposal_event(sim);
        break;
    case EVENT_FENCER:
    case EVENT_FENCER_REPORT:
        fencer_event(&sim->servers[event->slot], event);
        break;
    case EVENT_PACKET:
        daemons_deliver(sim, event);
        break;
    case EVENT_CONNECT:
        network_connect(sim, event);
        break;
    default:
        server_event(&sim->servers[event->slot], event);
        break;
    }
}

static void next(struct sim *sim, unsigned *at_a_time)
{
    struct event event;

    if (!schedule_next(sim, &event))
        sim_fail(sim, SIM_LIVENESS, "nothing will ever happen again");
    for (struct sim *old = sim->old_cluster;
         old != NULL && old->schedule.count > 0 && old->schedule.heap[0].us <= event.us;)
        next(old, &(unsigned){0});
    *at_a_time = event.us == sim->now_us ? *at_a_time + 1 : 0;
    if (*at_a_time > EVENTS_AT_A_TIME_MAX)
        sim_fail(sim, SIM_LIVENESS, "virtual time stands still at %" PRIu64 " us", sim->now_us);
    sim->now_us = event.us;
    handle(sim, &event);
}

void sim_run_for(struct sim *sim, uint64_t us)
{
    const uint64_t check_us = sim->now_us + us;
    unsigned at_a_time = 0;

    schedule_add(sim, check_us, (struct event){.type = EVENT_CHECK});
    while (sim->now_us < check_us)
        next(sim, &at_a_time);
}

static bool is_any_done(const struct sim *sim, uint64_t after)
{
    for (uint64_t command = after + 1; command < sim->oracles.commands_capacity; command++)
        if (sim->oracles.commands[command].done_index != 0)
            return true;
    return false;
}

static bool is_served(struct sim *sim, uint64_t after)
{
    return sim->kind->is_served != NULL ? sim->kind->is_served(sim) : is_any_done(sim, after);
}

/* Runs the recovery phase. The load continues until a request made after the faults has succeeded,
 * and all members have caught up to that point. Then the callers stop, every waiter must be served,
 * and all servers must converge. */
static void recover(struct sim *sim)
{
    const uint64_t before = sim->callers.commands;
    const uint64_t steps_max =
        sim->stats->steps + (uint64_t)RECOVERY_STEPS * (1 + sim->plan.learners / 16);
    uint64_t deadline_us;
    char why[SIM_MESSAGE_CHARS / 2] = "no command is done";
    uint64_t mark = 0; /* entries applied when the first new request succeeded */

    sim->recovering = true;
    sim->recovering_us = sim->now_us;
    if (sim->plan.call_us > 500 * (uint64_t)sim->plan.election_ms)
        /* Progress is detected through calls, so they must be frequent. */
        sim->plan.call_us = 500 * (uint64_t)sim->plan.election_ms;
    faults_end(sim);
    deadline_us =
        sim->now_us + 1000 * (RECOVERY_MS + (uint64_t)RECOVERY_ELECTIONS * sim->plan.election_ms);
    while (sim->now_us < deadline_us && sim->stats->steps < steps_max) {
        sim_run_for(sim,
                    sim->now_us < sim->recovering_us + SLOW_RECOVERY_US ? CHECK_US : SLOW_CHECK_US);
        if (!sim->callers.stopped) {
            if (mark == 0 && is_served(sim, before))
                mark = sim->oracles.applied_count;
            sim->callers.stopped = mark != 0 && oracle_caught_up(sim, mark, why, sizeof(why));
        } else if ((sim->kind->wind_down == NULL || sim->kind->wind_down(sim, why, sizeof(why))) &&
                   oracle_converged(sim, why, sizeof(why)))
            return;
    }
    sim_fail(sim, SIM_LIVENESS, "no recovery without faults: %s", why);
}

static struct sim *make_sim(const struct options *options, struct sim_shared *shared)
{
    struct sim *sim = sim_alloc(sizeof(*sim));

    memset(sim, 0, sizeof(*sim));
    sim->options = *options;
    sim->shared = shared;
    sim->stats = sim_shared_stats(shared);
    sim->kind = options->daemons ? &server_daemon : options->nodes ? &server_node : &server_raft;
    mutants_choose(options->mutant, &sim->stats->assertions_failed);
    sim->rng.state = rng_mix(options->seed * 8 + 7);
    plan_make(&sim->plan, options);
    old_age_get(options->old, &sim->old);
    for (unsigned id = 0; id < SIM_IDS_MAX; id++)
        sim->slot_of_id[id] = SIM_SERVERS_MAX;
    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++) {
        sim->servers[slot].sim = sim;
        sim->servers[slot].slot = slot;
    }
    return sim;
}

/* Asks for the join of the next learner, unless that was done a moment ago. */
static void ask_to_join(struct sim *sim, uint64_t *again_us)
{
    struct server *leader = sim_leader(sim);
    const uint64_t id = leader ? lock_table_last_member(node_table(node_of(leader))) + 1 : 0;

    if (id <= sim->plan.servers || id > plan_members(&sim->plan) ||
        (id <= sim->ids && sim->now_us < *again_us))
        return;
    if (id > sim->ids)
        server_create(sim, (unsigned)id - 1, false);
    faults_ask_change(leader, RAFT_CHANGE_ADD_LEARNER, id);
    *again_us = sim->now_us + 1000 * sim->plan.election_ms;
}

/* Lets the planned learners join one by one with a join token, as real ones do. */
static void grow(struct sim *sim)
{
    const uint64_t steps_before = sim->stats->steps;
    uint64_t again_us = 0;
    uint64_t grown_us = sim->now_us;

    sim->is_growing = true;
    while (sim->oracles.newest.members_count < plan_members(&sim->plan)) {
        const uint32_t members = sim->oracles.newest.members_count;
        if (sim->now_us > grown_us + 1000 * (uint64_t)RECOVERY_ELECTIONS * sim->plan.election_ms)
            sim_fail(sim, SIM_LIVENESS, "the cluster does not grow beyond %u members", members);
        ask_to_join(sim, &again_us);
        sim_run_for(sim, CHECK_US);
        if (sim->oracles.newest.members_count > members)
            grown_us = sim->now_us;
    }
    sim->is_growing = false;
    sim->plan.events += sim->stats->steps - steps_before;
}

static void begin(struct sim *sim)
{
    create_cluster(sim);
    if (sim->options.nodes && sim->plan.learners != 0)
        grow(sim);
    schedule_add(sim, sim->now_us, (struct event){.type = EVENT_CALL});
    schedule_add(sim, sim->now_us + 1000 * sim->plan.election_ms,
                 (struct event){.type = EVENT_FAULT});
}

/* Runs a cluster for half of the events, destroys its quorum, and returns the cluster that is
 * restored from its backup. The new cluster starts with one server, and grows. */
static struct sim *run_until_restored(struct sim *old, unsigned *at_a_time)
{
    const uint64_t backup_step = rng_below(&old->rng, old->plan.events / 2 + 1);
    struct disaster *disaster = NULL;

    while (disaster == NULL || old->stats->steps < old->plan.events / 2) {
        next(old, at_a_time);
        if (disaster == NULL && old->stats->steps >= backup_step)
            disaster = disaster_prepare(old);
    }
    struct sim *sim = make_sim(&old->options, old->shared);
    sim->old_cluster = old;
    sim->plan.servers = 1;
    sim->plan.learners = 0;
    sim->plan.weights[FAULT_CHANGE] = 4;
    disaster_strike(disaster, sim);
    begin(sim);
    return sim;
}

static void destroy(struct sim *sim)
{
    if (sim->old_cluster != NULL) {
        disaster_destroy(sim->disaster);
        destroy(sim->old_cluster);
    }
    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++)
        server_destroy(&sim->servers[slot]);
    adversary_destroy(sim);
    attack_destroy(sim);
    schedule_destroy(sim);
    oracles_destroy(sim);
    if (sim->kind->end != NULL)
        sim->kind->end(sim);
    free(sim);
}

void sim_run(const struct options *options, struct sim_shared *shared)
{
    struct sim *sim = make_sim(options, shared);
    unsigned at_a_time = 0;

    if (options->daemons) {
        daemons_run(sim);
    } else {
        begin(sim);
        if (options->nodes && sim->plan.profile == PROFILE_RESTORE)
            sim = run_until_restored(sim, &at_a_time);
        while (sim->stats->steps < sim->plan.events)
            next(sim, &at_a_time);
        recover(sim);
    }
    sim->stats->virtual_ms = sim->now_us / 1000;
    destroy(sim);
}

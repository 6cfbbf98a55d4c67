/*
 * Simulated clients, which read and propose commands. Each command has a unique number. A proposal
 * succeeds only if its server logs it as the leader and then applies it; otherwise the client never
 * learns the outcome.
 */
#include "sim.h"

uint32_t callers_command_bytes(const struct sim *sim, uint64_t command)
{
    struct rng rng = {.state = sim->options.seed ^ (command << 20)};

    return (uint32_t)rng_skewed(&rng, 0, sim->plan.entry_bytes_max);
}

void callers_propose(struct server *server, uint32_t count)
{
    struct sim *sim = server->sim;
    struct call call = {.type = CALL_PROPOSE,
                        .began_us = sim->now_us,
                        .first = sim->callers.commands + 1,
                        .count = count};

    sim->callers.commands += count;
    server_post(server, (struct item){.type = ITEM_CALL, .call = call});
}

void callers_read(struct server *server)
{
    struct sim *sim = server->sim;
    struct call call = {.type = CALL_READ,
                        .began_us = sim->now_us,
                        .first = ++sim->callers.reads,
                        .floor = oracle_floor(sim),
                        .committed = sim->oracles.commit_max};

    server_post(server, (struct item){.type = ITEM_CALL, .call = call});
}

void callers_transfer(struct server *server)
{
    struct sim *sim = server->sim;
    struct call call = {.type = CALL_TRANSFER, .began_us = sim->now_us};
    const struct raft *raft = sim->kind->get_raft(server);
    struct raft_member members[RAFT_MEMBERS_MAX];
    const size_t count = raft_get_members_at(raft, raft_get_last_index(raft), members);

    if (count == 0)
        return;
    call.to = members[rng_below(&sim->rng, count)].id;
    server_post(server, (struct item){.type = ITEM_CALL, .call = call});
}

/* Returns a random running server. Unless `any` is set, it is nearly always one that believes it is
 * the leader. */
static struct server *pick_server(struct sim *sim, bool any)
{
    struct server *up[SIM_SERVERS_MAX];
    struct server *leading[SIM_SERVERS_MAX];
    size_t up_count = 0;
    size_t leading_count = 0;

    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++) {
        struct server *server = &sim->servers[slot];
        if (server->state == SERVER_UP)
            up[up_count++] = server;
        if (server_leads(server))
            leading[leading_count++] = server;
    }
    if (any && up_count > 0)
        return up[rng_below(&sim->rng, up_count)];
    if (leading_count > 0 && (sim->recovering || rng_below(&sim->rng, 20) != 0))
        return leading[rng_below(&sim->rng, leading_count)];
    return up_count == 0 ? NULL : up[rng_below(&sim->rng, up_count)];
}

void callers_event(struct sim *sim)
{
    const struct plan *plan = &sim->plan;
    uint64_t count = rng_below(&sim->rng, 30) == 0 ? rng_between(&sim->rng, 2, 30) : 1;

    if (sim->callers.stopped)
        return;
    waits_check(sim);
    for (uint64_t i = 0; i < count; i++) {
        /* Nodes serve callers whether or not they lead. */
        struct server *server = pick_server(sim, sim->options.nodes);
        if (server == NULL)
            break;
        if (rng_below(&sim->rng, 100) < plan->reads_percent ||
            (!sim->recovering && sim->now_us < sim->callers.quiet_until))
            callers_read(plan->profile == PROFILE_READ_LEASES ? pick_server(sim, true) : server);
        else
            callers_propose(server, (uint32_t)rng_skewed(&sim->rng, 1, plan->batch_max));
    }
    schedule_add(sim, sim->now_us + rng_between(&sim->rng, 1, 2 * plan->call_us),
                 (struct event){.type = EVENT_CALL});
}

/*
 * Checks that a waiter gets a free lock soon, although one server is silent or the leader's disk
 * is full (rules C9, C10), and that no table has an exclusive claim beside another claim.
 *
 * Waits are checked only in the profile `waits`, which has no other faults, and only in the
 * root, where no settings apply. A silent server is known not to hold a file if another claim on
 * it was exclusive while the server was already suspected.
 */
#include <inttypes.h>
#include <string.h>

#include "node_kind.h"

enum {
    GRANT_ELECTIONS = 3, /* election timeouts within which a free lock must be granted */
    /* Extra election timeouts until a silent server must be suspected, for messages in flight. */
    SUSPECT_ELECTIONS = 3,
    FULL_ELECTIONS = 30,
};

static uint64_t elections_us(const struct sim *sim, uint64_t count)
{
    return 1000 * count * sim->plan.election_ms;
}

/* Faults */

void waits_silence(struct server *server)
{
    struct sim *sim = server->sim;
    struct waits *waits = &sim->waits;

    if (sim->plan.profile != PROFILE_WAITS || waits->until_us > sim->now_us)
        return;
    waits->slot = server->slot;
    waits->until_us = sim->now_us + rng_between(&sim->rng, 1200 * (uint64_t)sim->plan.ttl_ms,
                                                2000 * (uint64_t)sim->plan.ttl_ms);
    sim->stats->silences++;
    trace_say(sim, server, "is silent until %llu us", waits->until_us, 0, 0);
    switch (rng_below(&sim->rng, 3)) {
    case 0:
        server_crash(server, waits->until_us);
        break;
    case 1:
        server_pause(server, waits->until_us);
        break;
    default:
        for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++) {
            network_cut(sim, server->slot, slot, waits->until_us);
            network_cut(sim, slot, server->slot, waits->until_us);
        }
        break;
    }
}

void waits_fill(struct sim *sim)
{
    struct server *leader = sim_leader(sim);

    if (sim->plan.profile != PROFILE_WAITS || leader == NULL)
        return;
    sim->stats->full_disks++;
    trace_say(sim, leader, "its disk is full", 0, 0, 0);
    leader->disk.full_until_us = (sim->now_us + elections_us(sim, FULL_ELECTIONS)) / 2 * 2;
}

/* Waits */

static bool is_silent(const struct sim *sim, unsigned slot)
{
    return slot == sim->waits.slot && sim->now_us < sim->waits.until_us;
}

/* Returns a hash of the term and of the servers' starts and reachability, since a change in any of
 * them can delay a grant. Returns 0 if delays are expected right now, for example without a
 * leader. */
static uint64_t state_of_cluster(const struct sim *sim)
{
    const struct server *leader = NULL;
    uint64_t state = 1;

    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++) {
        const struct server *server = &sim->servers[slot];
        if (server->state == SERVER_UNUSED)
            continue;
        if (is_silent(sim, slot)) {
            state = rng_mix(state + 1);
            continue;
        }
        if (!node_kind_can_be_asked(server))
            return 0;
        if (server_leads(server))
            leader = server;
        state = rng_mix(state + server->boot + 2);
    }
    if (leader == NULL)
        return 0;
    return rng_mix(state + raft_get_term(sim->kind->get_raft(leader))) | 1;
}

static uint64_t calm_from_us(const struct sim *sim)
{
    const uint64_t silent = (uint64_t)(sim->now_us < sim->waits.until_us);
    const uint64_t suspect_ms =
        (uint64_t)sim->plan.ttl_ms * 2 / 3 * (1000 + sim->plan.max_drift_permille) / 1000;

    return sim->waits.calm_us + elections_us(sim, SUSPECT_ELECTIONS) +
           silent * (1000 * suspect_ms + elections_us(sim, 1));
}

enum held {
    HELD_BY_NOBODY,
    HELD_PERHAPS,
    HELD_EXCLUSIVE,
};

static enum held how_is_held(const struct sim *sim, const struct place *place)
{
    enum held held = HELD_BY_NOBODY;

    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++) {
        const struct server *server = &sim->servers[slot];
        if (server->state != SERVER_UP || is_silent(sim, slot))
            continue;
        for (int i = 0; i < CALLERS_FILES; i++) {
            const struct caller_file *file = &callers_of(server)->files[i];
            const struct caller_request *ask = &callers_of(server)->asks[file->slot];
            if (!file->used || file->place.dir != place->dir || file->place.name != place->name)
                continue;
            if (file->mode == NODE_FLOCK_EXCLUSIVE && !file->unsure)
                return HELD_EXCLUSIVE;
            if (file->mode != 0 || (file->slot != 0 && !ask->waits) ||
                (file->slot == 0 && file->token != 0))
                held = HELD_PERHAPS;
        }
    }
    return held;
}

static void check_at(struct server *server, struct caller_request *ask, bool calm)
{
    struct sim *sim = server->sim;
    const enum held held = calm ? how_is_held(sim, &ask->place) : HELD_PERHAPS;

    if (!calm)
        ask->was_exclusive = false;
    if (held != HELD_BY_NOBODY)
        ask->free_us = 0;
    if (held == HELD_EXCLUSIVE)
        ask->was_exclusive = true;
    if (held != HELD_BY_NOBODY || !ask->was_exclusive)
        return;
    if (ask->free_us == 0) {
        ask->free_us = sim->now_us;
        sim->stats->waits_watched++;
    }
    if (sim->now_us > ask->free_us + elections_us(sim, GRANT_ELECTIONS))
        sim_fail(sim, SIM_LIVENESS,
                 "a caller of server %" PRIu64 " waits for f%" PRIu64
                 ", which nobody has held for %" PRIu64 " ms",
                 server->id, ask->place.name, (sim->now_us - ask->free_us) / 1000);
}

void waits_check(struct sim *sim)
{
    struct waits *waits = &sim->waits;
    uint64_t state;

    if (sim->plan.profile != PROFILE_WAITS || sim->recovering)
        return;
    state = state_of_cluster(sim);
    if (state == 0 || state != waits->state)
        waits->calm_us = sim->now_us;
    waits->state = state;
    const bool calm = sim->now_us > calm_from_us(sim);
    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++) {
        struct server *server = &sim->servers[slot];
        if (server->state != SERVER_UP || is_silent(sim, slot))
            continue;
        for (unsigned i = 1; i < CALLERS_SLOTS; i++) {
            struct caller_request *ask = &callers_of(server)->asks[i];
            if (ask->used && ask->waits && !ask->interrupted && ask->file >= 0 &&
                ask->place.dir == 0)
                check_at(server, ask, calm);
        }
    }
}

/* Tables */

static bool is_one_owner(const struct claim_view *a, const struct claim_view *b)
{
    return a->kind == CLAIM_FCNTL && b->kind == CLAIM_FCNTL && a->node == b->node &&
           a->incarnation == b->incarnation && a->owner == b->owner;
}

/* Returns true if two claims overlap in a byte that at least one of them holds exclusively. */
static bool do_conflict(const struct lock_table *table, uint64_t a, uint64_t b)
{
    struct range_view of_a;
    struct range_view of_b;

    for (uint64_t from_a = 0; lock_table_next_range(table, a, from_a, &of_a);
         from_a = of_a.end + 1) {
        for (uint64_t from_b = 0; lock_table_next_range(table, b, from_b, &of_b);
             from_b = of_b.end + 1) {
            if (of_a.start <= of_b.end && of_b.start <= of_a.end &&
                (of_a.mode == CLAIM_EXCLUSIVE || of_b.mode == CLAIM_EXCLUSIVE))
                return true;
            if (of_b.end == UINT64_MAX)
                break;
        }
        if (of_a.end == UINT64_MAX)
            break;
    }
    return false;
}

void oracle_no_conflict(struct server *server)
{
    const struct lock_table *table = node_table(node_of(server));
    struct claim_view claim = {.token = 0};

    while (lock_table_next_claim(table, LOCK_TABLE_ROOT, claim.token, &claim)) {
        const struct span name = {claim.name, claim.name_len};
        struct claim_view other = claim;
        while (lock_table_prev_claim_on(table, LOCK_TABLE_ROOT, name, other.token, &other))
            if (!is_one_owner(&claim, &other) && do_conflict(table, claim.token, other.token))
                sim_fail(server->sim, SIM_SAFETY,
                         "in the table of server %" PRIu64 ", claims %" PRIu64 " and %" PRIu64
                         " are beside each other, and one is exclusive",
                         server->id, other.token, claim.token);
    }
}

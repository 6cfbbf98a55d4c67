/*
 * Write sets for servers that run only the Raft core: the keys that a command changes, derived from
 * its number. The keys in use shift during a run, because a leader soon stops granting read leases
 * for keys that have delayed a commit (raft/loan_keys.c).
 */
#include "sim.h"

enum { KEYS_IN_USE = 16, KEYS_ASKED = 4, COMMANDS_PER_KEY = 2, PROPOSERS = 12 };

static uint32_t key_near(uint64_t command, uint64_t random)
{
    return (uint32_t)(command / COMMANDS_PER_KEY + random % KEYS_IN_USE);
}

struct raft_footprint footprint_of(uint64_t index, uint64_t command)
{
    struct raft_footprint footprint = {.index = index};
    struct rng rng = {rng_mix(command)};

    if (command == 0)
        return footprint;
    footprint.is_unbounded = rng_below(&rng, 16) == 0;
    footprint.known_to = rng_below(&rng, 4) == 0 ? rng_between(&rng, 1, PROPOSERS) : 0;
    footprint.count = footprint.is_unbounded ? 0 : (uint32_t)rng_below(&rng, 3);
    for (uint32_t i = 0; i < footprint.count; i++)
        footprint.keys[i] = key_near(command, rng_next(&rng));
    return footprint;
}

uint32_t footprints_draw_key(struct sim *sim)
{
    return key_near(sim->callers.commands, rng_next(&sim->rng));
}

struct raft_keys footprints_keys_from(uint32_t first)
{
    struct raft_keys keys = {.count = KEYS_ASKED};

    for (uint32_t i = 0; i < keys.count; i++)
        keys.items[i] = first + i;
    return keys;
}

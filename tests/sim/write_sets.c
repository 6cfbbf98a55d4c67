/*
 * Write sets for servers that run only the Raft core: the keys that a command changes, derived from
 * its number. The keys in use shift during a run, because a leader soon stops granting read leases
 * for keys that have delayed a commit (raft/read_lease_keys.c).
 */
#include "sim.h"

enum { KEYS_IN_USE = 16, KEYS_ASKED = 4, COMMANDS_PER_KEY = 2, PROPOSERS = 12 };

static uint32_t key_near(uint64_t command, uint64_t random)
{
    return (uint32_t)(command / COMMANDS_PER_KEY + random % KEYS_IN_USE);
}

struct raft_write_set write_set_of(uint64_t index, uint64_t command)
{
    struct raft_write_set write_set = {.index = index};
    struct rng rng = {rng_mix(command)};

    if (command == 0)
        return write_set;
    write_set.is_unbounded = rng_below(&rng, 16) == 0;
    write_set.known_to = rng_below(&rng, 4) == 0 ? rng_between(&rng, 1, PROPOSERS) : 0;
    write_set.count = write_set.is_unbounded ? 0 : (uint32_t)rng_below(&rng, 3);
    for (uint32_t i = 0; i < write_set.count; i++)
        write_set.keys[i] = key_near(command, rng_next(&rng));
    return write_set;
}

uint32_t write_sets_draw_key(struct sim *sim)
{
    return key_near(sim->callers.commands, rng_next(&sim->rng));
}

struct raft_keys write_sets_keys_from(uint32_t first)
{
    struct raft_keys keys = {.count = KEYS_ASKED};

    for (uint32_t i = 0; i < keys.count; i++)
        keys.items[i] = first + i;
    return keys;
}

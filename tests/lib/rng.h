/* Random numbers for tests: splitmix64. Equal seeds give equal numbers on every machine. */
#ifndef TESTS_RNG_H
#define TESTS_RNG_H

#include <stdbool.h>
#include <stdint.h>

struct rng {
    uint64_t state;
};

static inline uint64_t rng_mix(uint64_t x)
{
    x = (x ^ (x >> 30)) * 0xbf58476d1ce4e5b9u;
    x = (x ^ (x >> 27)) * 0x94d049bb133111ebu;
    return x ^ (x >> 31);
}

/* Returns the next number of the sequence. Any value is a valid first state. */
static inline uint64_t rng_advance(uint64_t *state)
{
    *state += 0x9e3779b97f4a7c15u;
    return rng_mix(*state);
}

static inline uint64_t rng_next(struct rng *rng)
{
    return rng_advance(&rng->state);
}

/* Returns a number from 0 to `count` - 1; `count` must not be 0. The modulo bias is too small for a
 * simulation to notice. */
static inline uint64_t rng_below(struct rng *rng, uint64_t count)
{
    return rng_next(rng) % count;
}

static inline uint64_t rng_between(struct rng *rng, uint64_t low, uint64_t high)
{
    return low + rng_below(rng, high - low + 1);
}

/* Returns a number that is usually near `low` and occasionally near `high`, like real delays and
 * sizes. */
static inline uint64_t rng_skewed(struct rng *rng, uint64_t low, uint64_t high)
{
    return rng_between(rng, low, rng_between(rng, low, rng_between(rng, low, high)));
}

static inline bool rng_chance(struct rng *rng, uint64_t of_a_million)
{
    return rng_below(rng, 1000000) < of_a_million;
}

#endif

/*
 * Random numbers with a global state. A test sets `random_state` to its seed, which must not be
 * 0.
 */
#ifndef TESTS_RANDOM_BELOW_H
#define TESTS_RANDOM_BELOW_H

#include <stdint.h>

static uint64_t random_state;

static uint64_t random_below(uint64_t end)
{
    /* xorshift64* (Vigna 2016) */
    random_state ^= random_state >> 12;
    random_state ^= random_state << 25;
    random_state ^= random_state >> 27;
    return ((random_state * 0x2545f4914f6cdd1dULL) >> 16) % end;
}

#endif

/* How long the random unit tests run. */
#ifndef TESTS_RUN_LENGTH_H
#define TESTS_RUN_LENGTH_H

#include <stdint.h>
#include <stdlib.h>

/* Returns the number in the environment variable `name`, or `otherwise` if it is unset or empty. */
static inline uint64_t from_environment(const char *name, uint64_t otherwise)
{
    const char *text = getenv(name);
    return text && *text ? strtoull(text, NULL, 0) : otherwise;
}

/* Returns the number in the environment variable `name`. If that is not set, returns `usual`, or
 * a quarter of it with SHORT=1, which `make check-sanitized` sets unless it is given FULL=1. */
static inline uint64_t run_length(const char *name, uint64_t usual)
{
    return from_environment(name, getenv("SHORT") ? (usual + 3) / 4 : usual);
}

#endif

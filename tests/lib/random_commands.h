/*
 * Generates random commands for the lock table. Most are valid in the current state of the naive
 * model.
 */
#ifndef TESTS_RANDOM_COMMANDS_H
#define TESTS_RANDOM_COMMANDS_H

#include "naive_model.h"

#define RANDOM_NAMES_MAX 64
#define COMMAND_TYPES    (COMMAND_TOKEN_FLOOR + 1)

/* A workload. The values are percentages unless their names imply otherwise. */
struct profile {
    const char *name;
    struct lock_table_limits limits;
    uint32_t steps_share;
    uint32_t run_steps; /* commands until the test starts again with empty tables */
    uint32_t check_steps;
    uint32_t nodes;
    uint32_t handles; /* number of handles per node */
    uint32_t names;
    uint32_t name_bytes;
    uint32_t data_bytes;
    uint32_t at_root;
    uint32_t waits;
    uint32_t shared;
    uint32_t creates;
    uint32_t fcntls; /* share of fcntl among the claims that do not use O_EXCL */
    uint32_t owners; /* number of fcntl owners per node */
    uint32_t ranges; /* share of fcntl requests that cover only part of a file */
    uint32_t deep;   /* share of MKDIRs that go into the deepest lock */
    uint32_t limit;  /* highest limit that a lock is given */
    uint32_t delays; /* share of delay settings that are not 0 */
    uint32_t wrong_permille;
    uint8_t weights[COMMAND_TYPES];
};

extern const struct profile random_profiles[];
extern const size_t random_profiles_count;

struct random_commands {
    const struct profile *profile;
    const struct naive_model *model;
    uint64_t random;
    uint64_t count;
    uint64_t incarnations;
    char names_bytes[RANDOM_NAMES_MAX][LIMIT_NAME_BYTES];
    struct span names[RANDOM_NAMES_MAX];
};

/* Initializes the generator. The caller must then set `model`, from which each command is derived,
 * and may replace it later. */
void random_commands_init(struct random_commands *commands, const struct profile *profile,
                          uint64_t seed);

/* Generates the next command. Its pointers are valid only until the model changes. */
void random_commands_next(struct random_commands *commands, struct command *ret_command);

#endif

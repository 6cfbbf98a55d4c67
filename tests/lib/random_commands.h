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
    uint32_t run_steps; /* after which the tables start anew */
    uint32_t check_steps;
    uint32_t nodes;
    uint32_t handles; /* of each node */
    uint32_t names;
    uint32_t name_bytes;
    uint32_t data_bytes;
    uint32_t at_root;
    uint32_t waits;
    uint32_t shared;
    uint32_t creates;
    uint32_t fcntls; /* of the claims that are not by creating */
    uint32_t owners; /* of these, of each node */
    uint32_t ranges; /* of these, those that are not of whole files */
    uint32_t deep;   /* MKDIRs that go to the deepest lock */
    uint32_t limit;  /* the highest one that is set */
    uint32_t delays; /* of the settings of a delay, those that are not 0 */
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

/* The caller sets `model`, and may replace it. Each new command is based on it. */
void random_commands_init(struct random_commands *commands, const struct profile *profile,
                          uint64_t seed);

/* The command's pointers are valid only until the model changes. */
void random_commands_next(struct random_commands *commands, struct command *ret_command);

#endif

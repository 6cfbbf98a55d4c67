/*
 * Shared parts of the tests that send random requests to one node: a seeded generator, failures
 * that print the seed, and random progress of the disk and the clock.
 *
 * SEED repeats a run, and STEPS sets its length.
 */
#ifndef TESTS_RANDOM_NODE_H
#define TESTS_RANDOM_NODE_H

#include "fs/node/node.h"
#include "node_fixture.h"

struct random_node {
    struct fixture *fixture;
    uint64_t seed;
    uint64_t steps_max;
    uint64_t step_number;
    const char *what; /* the current action, for failure messages */
    uint64_t rng_state;
    /* The test's callbacks. `stepped` runs after each step of the node, and `collect` after steps
     * that may have produced replies. */
    void (*stepped)(void);
    void (*collect)(void);
};

/* Takes the seed from SEED or picks one, and prints it. STEPS overrides `steps_max`. */
void random_node_begin(struct random_node *run, uint64_t steps_max);

uint64_t random_node_draw(struct random_node *run);
uint32_t random_node_below(struct random_node *run, uint32_t bound);
bool random_node_one_in(struct random_node *run, uint32_t n);

/* Reports a failure together with the seed, and ends the test. */
__attribute__((format(printf, 2, 3), noreturn)) void random_node_fail(const struct random_node *run,
                                                                      const char *format, ...);

void random_node_step(struct random_node *run, struct node_event event);
/* Makes the next `count` writes durable. At least that many must be pending. */
void random_node_persist(struct random_node *run, uint64_t count);
uint64_t random_node_unwritten(const struct random_node *run);
void random_node_let_time_pass(struct random_node *run, uint32_t ms);
/* Interrupts one of the slots 1 to FIXTURE_SLOTS - 1, preferably one that is in use. */
void random_node_interrupt(struct random_node *run, bool (*is_used)(uint32_t slot));
/* Checks that the node keeps nothing but `inodes` inodes, after all callers have closed their
 * files. */
void random_node_check_quiet(const struct random_node *run, uint32_t inodes);

#endif

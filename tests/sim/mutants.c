/*
 * Which deliberate bug the simulated code has. Compiled twice: for the simulator that runs what
 * ships, which has none, and for sim-mutants.
 */
#include "mutants.h"

#include <string.h>

#include "sim.h"

/* The Makefile defines it for sim-mutants, as X(NAME, "text") for each bug. */
#ifndef MUTANT_LIST
#define MUTANT_LIST(X)
#endif

#define X(name, text)                                                                              \
    extern bool mutant_##name;                                                                     \
    bool mutant_##name;
MUTANT_LIST(X)
#undef X

static const struct {
    const char *name;
    const char *text;
    bool *is_chosen;
} mutants[] = {{"", "", NULL},
#define X(name, text) {#name, text, &mutant_##name},
               MUTANT_LIST(X)
#undef X
};

static uint64_t *failed_assertions;

/* Called by counting/assert.h, which only the core with mutants is built with. */
void sim_count_failed_assertion(void);

void sim_count_failed_assertion(void)
{
    if (failed_assertions != NULL)
        ++*failed_assertions;
}

const char *mutants_name(unsigned at)
{
    return at + 1 < sizeof(mutants) / sizeof(mutants[0]) ? mutants[at + 1].name : NULL;
}

const char *mutants_text(unsigned at)
{
    return mutants[at + 1].text;
}

void mutants_choose(const char *name, uint64_t *failed)
{
    for (unsigned at = 0; mutants_name(at) != NULL; at++)
        *mutants[at + 1].is_chosen = name != NULL && strcmp(mutants_name(at), name) == 0;
    failed_assertions = failed;
}

bool mutants_read_clock_early(void)
{
    return MUTANT(ARRIVAL_BEFORE_EVENT);
}

bool mutants_slew_clock(void)
{
    return MUTANT(CLOCK_IS_SLEWED);
}

bool mutants_answer_before_commit(void)
{
    return MUTANT(ANSWER_BEFORE_COMMIT);
}

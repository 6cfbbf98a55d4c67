/*
 * Selects the mutant, a deliberate bug that the simulator must detect. This file is compiled twice:
 * without mutants for the normal simulator, and with all of them for sim-mutants.
 */
#include "mutants.h"

#include <string.h>

#include "sim.h"

/* For sim-mutants, the Makefile defines this list with one X(NAME, "text") for each bug. */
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

/* Called for a failed assertion in the mutated sources, which are built with counting/assert.h. */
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

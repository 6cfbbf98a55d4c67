/*
 * Which deliberate bug the simulated code has. Compiled twice: for the simulator that runs what
 * ships, which has none, and for sim-mutants.
 */
#include "mutants.h"

#include <string.h>

#include "sim.h"

enum mutant mutant_chosen;

/* In the order of enum mutant. */
static const struct {
    const char *name;
    const char *text;
} mutants[] = {{"", ""},
#define X(name, text) {#name, text},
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
    unsigned chosen = 0;

    for (unsigned at = 0; name != NULL && mutants_name(at) != NULL; at++)
        if (strcmp(mutants_name(at), name) == 0)
            chosen = at + 1;
    failed_assertions = failed;
    mutant_chosen = (enum mutant)chosen;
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

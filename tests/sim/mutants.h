/*
 * The switches of the deliberate bugs in tests/sim/mutants/. The Makefile includes this header in
 * the mutated copies of the sources, from which only sim-mutants is built.
 */
#ifndef TESTS_SIM_MUTANTS_H
#define TESTS_SIM_MUTANTS_H

/* The Makefile defines MUTANT_LIST(X) for sim-mutants, as X(NAME, "text") for each bug. */
#ifdef MUTANT_LIST
#define MUTANT(name) (mutant_chosen == MUTANT_##name)
#else
#define MUTANT_LIST(X)
#define MUTANT(name) false
#endif

enum mutant {
    MUTANT_NONE,
#define X(name, text) MUTANT_##name,
    MUTANT_LIST(X)
#undef X
};

extern enum mutant mutant_chosen;

/* The member that RELEASE_OVERTAKEN adds behind struct pending_part. */
#define HELD_BACK(requests) (*(uint64_t *)((requests)->pending + 1))

#endif

/*
 * Run-time switches for mutants, the deliberate bugs listed in tests/sim/mutants/. The Makefile
 * includes this header in the mutated copies of the sources, which are only used to build
 * sim-mutants.
 */
#ifndef TESTS_SIM_MUTANTS_H
#define TESTS_SIM_MUTANTS_H

#include <stdbool.h>

/* mutants.c defines the switches, and apply_mutants declares them in each copy. */
#ifdef WITH_MUTANTS
#define MUTANT(name) mutant_##name
#else
#define MUTANT(name) false
#endif

/* An extra field that the mutant RELEASE_OVERTAKEN stores after struct inflight_part. */
#define HELD_BACK(requests) (*(uint64_t *)((requests)->inflight + 1))

#endif

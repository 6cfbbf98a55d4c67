/*
 * Replaces the system's <assert.h> in builds with mutants (deliberate bugs). A failed assertion is
 * only counted, so that the simulator has to detect a mutant by the answers that callers get,
 * without help from the code's own assertions.
 */
#ifndef TESTS_SIM_COUNTING_ASSERT_H
#define TESTS_SIM_COUNTING_ASSERT_H

void sim_count_failed_assertion(void);

#define assert(condition) ((condition) ? (void)0 : sim_count_failed_assertion())
#define static_assert _Static_assert

#endif

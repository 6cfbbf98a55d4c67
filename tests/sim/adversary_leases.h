/*
 * Lets the oracles count "ghosts": the claims of an old daemon that is unreachable but still
 * running, while a new daemon has started from its data directory.
 */
#ifndef TESTS_SIM_ADVERSARY_LEASES_H
#define TESTS_SIM_ADVERSARY_LEASES_H

#include "node_kind.h"

uint32_t attack_count_ghosts(const struct sim *sim, const struct place *place);

#endif

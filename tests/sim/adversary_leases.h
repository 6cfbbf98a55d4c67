/* Tells the oracles of ghosts: claims of a daemon that still runs, but is unreachable. */
#ifndef TESTS_SIM_ADVERSARY_LEASES_H
#define TESTS_SIM_ADVERSARY_LEASES_H

#include "node_kind.h"

uint32_t attack_count_ghosts(const struct sim *sim, const struct place *place);

#endif

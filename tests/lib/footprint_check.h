/* Checks the footprint of a command (fs/state/footprint.h) against what the command really changes
 * in a small lock table. */
#ifndef TESTS_FOOTPRINT_CHECK_H
#define TESTS_FOOTPRINT_CHECK_H

#include "fs/state/footprint.h"

/* Call the first before the command is applied, and the second after it. The second returns what
 * has changed outside of the footprint, or NULL. A large table is not checked. */
void footprint_check_begin(struct lock_table *table, const struct command *command);
const char *footprint_check_end(const struct lock_table *table);

#endif

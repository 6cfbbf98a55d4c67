/*
 * Checks that a command changes nothing outside its write set, the keys that fs/state/footprint.h
 * predicts for it. Read leases rely on that prediction.
 */
#ifndef TESTS_FOOTPRINT_CHECK_H
#define TESTS_FOOTPRINT_CHECK_H

#include "fs/state/footprint.h"

/* Call the first before the command is applied, and the second afterwards. The second describes a
 * change outside the write set, or returns NULL. Large tables are not checked. */
void footprint_check_begin(struct lock_table *table, const struct command *command);
const char *footprint_check_end(const struct lock_table *table);

#endif

/*
 * Checks that a command changes nothing outside its write set, the keys that fs/state/write_set.h
 * predicts for it. Read leases rely on that prediction.
 */
#ifndef TESTS_LIB_WRITE_SET_CHECK_H
#define TESTS_LIB_WRITE_SET_CHECK_H

#include "fs/state/write_set.h"

/* Call the first before the command is applied, and the second afterwards. The second describes a
 * change outside the write set, or returns NULL. Large tables are not checked. */
void write_set_check_begin(struct lock_table *table, const struct command *command);
const char *write_set_check_end(const struct lock_table *table);

#endif

/* Checks what must hold for each name of a lock table in its phase (rule C21). */
#ifndef TESTS_LOCKFILE_INVARIANTS_H
#define TESTS_LOCKFILE_INVARIANTS_H

#include "fs/state/lock_table.h"

/* Returns the source location and text of the first broken invariant, or NULL. Call it between two
 * commands. A table with hundreds of names and holders is examined only after every few
 * commands. The table's count of work stays as it is. */
const char *lockfile_broken_invariant(const struct lock_table *table);
/* Like lockfile_broken_invariant(), but ends the test if an invariant is broken. */
void lockfile_require_invariants(const struct lock_table *table);

#endif

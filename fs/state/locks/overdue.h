/* The lock table: which claims may stay beyond their TTL while nobody wants them (rule C3). Only
 * the leader knows whether the TTL has passed. */
#ifndef FS_STATE_LOCKS_OVERDUE_H
#define FS_STATE_LOCKS_OVERDUE_H

#include "fs/state/queries.h"

/* Whether the holder of a claim could go on, and nothing waits for the end of that claim. */
bool lock_table_may_be_overdue(const struct lock_table *table, const struct claim_view *claim);

/* Finds the claims that may be overdue, and that an ACQUIRE, a TEST_LOCK or a FORCE wants to end.
 * Returns their number. */
uint32_t lock_table_find_wanted(const struct lock_table *table, const struct command *command,
                                uint64_t ret_tokens[LIMIT_OVERDUE_CLAIMS]);

#endif

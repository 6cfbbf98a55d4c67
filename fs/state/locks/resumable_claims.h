/*
 * Expired but resumable claims. A claim on an ordinary file may outlast its TTL as long as nobody
 * else wants the lock, so that its paused holder can resume if its node comes back (rule C3). These
 * queries say which claims qualify. Only the leader knows whether the TTL has actually passed.
 */
#ifndef FS_STATE_LOCKS_RESUMABLE_CLAIMS_H
#define FS_STATE_LOCKS_RESUMABLE_CLAIMS_H

#include "fs/state/queries.h"

/* Whether a claim may stay after its TTL: its holder could resume, and nothing is waiting for the
 * claim to end. */
bool lock_table_is_resumable(const struct lock_table *table, const struct claim_view *claim);

/* Finds the claims that may have expired and that are in the way of an ACQUIRE, TEST_LOCK or FORCE.
 * Stores their tokens in `ret_tokens`, and returns how many there are. */
uint32_t lock_table_find_wanted(const struct lock_table *table, const struct command *command,
                                uint64_t ret_tokens[LIMIT_RESUMABLE_CLAIMS]);

#endif

/* Writes the initial state of a data directory that does not begin empty, as after --restore. */
#ifndef FS_STORE_FIRST_STATE_H
#define FS_STORE_FIRST_STATE_H

#include "fs/node.h"

/* Writes a snapshot of `node` as of entry `index`, and an empty log behind it, into a directory
 * that has neither. The directory then looks like that of a follower that has received this
 * snapshot. Blocks until both are durable. Returns 0, or a negative errno with a sentence in
 * `message`. */
int first_state_store(const char *directory, const struct node *node, uint64_t index, uint64_t term,
                      char *message, size_t size);

#endif

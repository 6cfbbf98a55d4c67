/* Initializes a data directory with existing state, such as a backup loaded by --restore. */
#ifndef FS_IO_STORE_FIRST_STATE_H
#define FS_IO_STORE_FIRST_STATE_H

#include "fs/node/node.h"

/* Writes a snapshot of `node` at log position `index` and `term`, followed by an empty log, into a
 * directory that has neither yet. The result looks like the directory of a follower that has just
 * received this snapshot. Blocks until both are durable. Returns 0, or a negative errno with an
 * explanation in `message`. */
int first_state_store(const char *directory, const struct node *node, uint64_t index, uint64_t term,
                      char *message, size_t size);

#endif

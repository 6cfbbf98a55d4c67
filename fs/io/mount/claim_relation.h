/*
 * Finds out from /proc how a process that unlinks an O_EXCL claim is related to the claim's
 * creator. From that, fs/node/local_state/unlink_rights.c decides whether the unlink releases the
 * claim.
 */
#ifndef FS_IO_MOUNT_CLAIM_RELATION_H
#define FS_IO_MOUNT_CLAIM_RELATION_H

#include "fs/node/events/events.h"

/* Returns the present moment. The first call opens a file in /proc, which stays open. */
struct fork_moment fork_moment_now(void);
/* Whether the process was created after this moment. If it was created in the same clock tick and
 * the moment has no `last_pid`, the answer is yes. */
bool fork_moment_precedes(struct fork_moment moment, const struct process *process);

/* Returns the relation between the caller of an UNLINK and `needs->claim`, which another process
 * has created. The request must have its ancestors. `device` is the st_dev of the mount. */
enum claim_relation claim_relation_of(const struct node_request *request,
                                      const struct node_needs *needs, uint64_t device);

#endif

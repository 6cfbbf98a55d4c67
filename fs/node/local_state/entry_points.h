/*
 * The functions of this folder that fs/node/node.c calls directly. Most of its other calls go
 * through fs/node/requests/requests.h.
 */
#ifndef FS_NODE_LOCAL_STATE_ENTRY_POINTS_H
#define FS_NODE_LOCAL_STATE_ENTRY_POINTS_H

#include "fs/node/events/events.h"

struct requests;

/* Counts and logs that a request of `process` exceeded the quota of `account`
 * (NODE_EVENT_REFUSED). */
void requests_refused(struct requests *requests, enum node_resource what, uint32_t account,
                      uint32_t used, const struct process *process);

#endif

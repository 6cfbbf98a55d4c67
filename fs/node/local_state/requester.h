/*
 * Says on whose behalf the node uses one of its limited resources: a command, an open file or an
 * inode. Every function that charges such a resource to a quota takes a requester.
 */
#ifndef FS_NODE_LOCAL_STATE_REQUESTER_H
#define FS_NODE_LOCAL_STATE_REQUESTER_H

#include "fs/node/events/events.h"

struct requester {
    uint32_t account; /* the user whose quota is charged; 0 is exempt from quotas */
    /* The process that the log names if the quota is used up. It may be NULL if `account` is 0. */
    const struct process *process;
};

/* The caller of a struct node_request, or of a struct request that is in flight. */
#define REQUESTER_OF(request) ((struct requester){(request)->account, &(request)->process})
/* The node itself, which has no quota. */
#define REQUESTER_NODE ((struct requester){0, NULL})

#endif

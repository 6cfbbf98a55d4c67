/* What fs/node.c calls in pending/. The rest is in requests/requests.h. */
#ifndef FS_PENDING_ENTRY_POINTS_H
#define FS_PENDING_ENTRY_POINTS_H

#include "fs/view/entry_points.h"

/* Tells callers of grants that the lease covers now. */
void requests_answer_granted(struct requests *requests);
/* Handles NODE_EVENT_PROCESS_ENDED. */
void requests_process_ended(struct requests *requests, const struct process *process);
/* Tells the session the TTLs of what is held and waited for. */
void requests_note_ttls(struct requests *requests);
/* Takes away the claims that the lease does not cover. Returns how many handles still hold
 * something. */
uint32_t requests_lose_uncovered(struct requests *requests);

#endif

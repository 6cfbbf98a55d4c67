/* What fs/node.c calls in pending/. The rest is in requests/requests.h. */
#ifndef FS_PENDING_ENTRY_POINTS_H
#define FS_PENDING_ENTRY_POINTS_H

#include "fs/view/entry_points.h"

/* Answers the pending grants that the lease covers now. */
void requests_answer_granted(struct requests *requests);
/* Tells the session the TTLs of all claims that are held or requested. */
void requests_note_ttls(struct requests *requests);
/* Makes each handle whose lease and grace have run out lose its claims. Returns how many handles
 * still hold a claim. */
uint32_t requests_lose_uncovered(struct requests *requests);

#endif

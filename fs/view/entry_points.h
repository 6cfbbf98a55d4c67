/* What fs/node.c calls in view/. The rest is in requests/requests.h. */
#ifndef FS_VIEW_ENTRY_POINTS_H
#define FS_VIEW_ENTRY_POINTS_H

#include "fs/step/events.h"

struct requests;

/* Call this before a leader's snapshot replaces the lock table. The snapshot may skip the end of
 * claims of earlier incarnations, so their holders are noted as having lost them. */
void requests_before_snapshot(struct requests *requests);
/* Charges resources to this user's quota from now on. 0 stands for root and the node itself. */
void requests_serve_for(struct requests *requests, uint32_t account);
/* Handles NODE_EVENT_REFUSED. */
void requests_refused(struct requests *requests, enum node_resource what, uint32_t account,
                      uint32_t used, const struct process *process);

/* fs/node.h describes these. */
bool requests_next_lost_process(const struct requests *requests, uint32_t *cursor,
                                struct process *ret_process);
void requests_list_lost_processes(const struct requests *requests, node_note_lost_process *note,
                                  void *context);
void requests_add_fence(struct requests *requests, const struct fence *fence);
void requests_add_lost_process(struct requests *requests, const struct node_lost_process *loser);
void requests_add_lost_holder(struct requests *requests, const struct lost_holder *loser);
bool requests_lost_process(const struct requests *requests, uint64_t inode,
                           struct process *ret_process);

#endif

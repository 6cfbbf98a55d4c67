/* What fs/node.c calls in pending/. The rest is in requests/requests.h. */
#ifndef FS_PENDING_ENTRY_POINTS_H
#define FS_PENDING_ENTRY_POINTS_H

#include "fs/view/entry_points.h"

/* Answers the pending grants that the lease covers now. */
void requests_answer_granted(struct requests *requests);
/* Handles NODE_EVENT_PROCESS_ENDED. */
void requests_process_ended(struct requests *requests, const struct process *process);
/* Tells the session the TTLs of all claims that are held or requested. */
void requests_note_ttls(struct requests *requests);
/* Has the jobs of all fenced lockfiles killed, unless nothing can expire without this node. */
void requests_end_lockfile_jobs(struct requests *requests);
/* Counts up to `most` of the fenced lockfiles for which a drain waits. */
uint32_t requests_count_lockfile_jobs(const struct requests *requests, uint32_t most);
/* See node_add_killed(). */
void requests_add_killed(struct requests *requests, struct process_id process);
/* Handles NODE_EVENT_FENCED. */
void requests_fenced(struct requests *requests, const struct fence_report *report);
/* Keeps a report for the history, also if its fence has left the table. */
void requests_note_fenced(struct requests *requests, const struct fence_report *report);
/* Makes each handle whose lease and grace have run out lose its claims. Returns how many handles
 * still hold a claim. */
uint32_t requests_lose_uncovered(struct requests *requests);

#endif

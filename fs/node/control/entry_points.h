/*
 * The functions of this folder that fs/node/node.c calls directly. Most of its other calls go
 * through fs/node/requests/requests.h.
 */
#ifndef FS_NODE_CONTROL_ENTRY_POINTS_H
#define FS_NODE_CONTROL_ENTRY_POINTS_H

#include "fs/node/local_state/entry_points.h"

/* Stores the result of a command written to `.lockfs/members`, for its caller to read
 * (NODE_EVENT_MEMBER_ANSWER). */
void requests_member_answer(struct requests *requests, const struct node_event *event);
/* Answers a read of `.lockfs/backup` with the data from the I/O layer
 * (NODE_EVENT_BACKUP_ANSWER). */
void requests_backup_answer(struct requests *requests, const struct node_event *event);

/* These implement the node_*() functions of the same names: the metrics text, the reasons why the
 * node cannot commit or grant, and the event for a claim that was closed at once. */
size_t requests_write_metrics(const struct requests *requests, char *buffer);
const char *requests_log_problem(const struct requests *requests);
const char *requests_problem(const struct requests *requests);
void requests_short_claim(struct requests *requests, const struct node_notice *notice);

#endif

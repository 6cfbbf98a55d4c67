/*
 * A thread that writes the files `promises` and `removals`, so that the loop does not wait for the
 * disk. It carries the node's actions out in the order in which they came.
 *
 * A promise must be in its file before anybody relies on it. So this counts the promises in
 * `struct node_edge_counts`, and the node defers a request until its promise is written. Nothing
 * waits for the note of a removal: if it is lost in a crash, the lockfile only stays longer.
 */
#ifndef FS_DAEMON_SIDE_WRITER_H
#define FS_DAEMON_SIDE_WRITER_H

#include <uv.h>

#include "fs/node.h"

struct side_writer;

/* `data` is the path of `directory`, for messages. The loop calls `written` whenever
 * `counts->promises_written` has grown. Returns 0 or a negative errno. */
int side_writer_open(uv_loop_t *loop, int directory, const char *data,
                     struct node_edge_counts *counts, void (*written)(void *context), void *context,
                     struct side_writer **ret_writer);

/* Queues NODE_ACTION_PROMISE, NODE_ACTION_NOTE_REMOVAL, or one of the two that forget them. */
void side_writer_add(struct side_writer *self, const struct node_action *action);

bool side_writer_is_busy(const struct side_writer *self); /* NULL is allowed */

/* Writes what is still queued, and waits for that. NULL is allowed. */
void side_writer_close(struct side_writer *self);

#endif

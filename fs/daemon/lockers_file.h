/*
 * The file `lockers` of the data directory lists the processes that hold a lock on an ordinary
 * file, or have lost one. For the next daemon all of them are lost holders (rule C20). It could not
 * learn them from the log, which a leader's snapshot may replace before it is applied.
 *
 * A thread writes the file, so that a disk that hangs does not stop the loop. The file is never
 * synced, because no process outlives a reboot.
 */
#ifndef FS_DAEMON_LOCKERS_FILE_H
#define FS_DAEMON_LOCKERS_FILE_H

#include <uv.h>

#include "fs/node.h"

struct lockers;

/* Returns 0 or a negative errno. */
int lockers_open(uv_loop_t *loop, int directory, struct lockers **ret_lockers);

/* Passes the listed processes that are still alive, and those that have the file of an ended one
 * open, to `node`, which has not started yet, or is NULL after a takeover. The next lockers_write()
 * clears the rows that were not noted again. */
void lockers_load(struct lockers *lockers, struct node *node);

/* Carries out NODE_ACTION_SAVE_LOST_HOLDER in memory. */
void lockers_note(struct lockers *lockers, uint32_t row, const struct lost_holder *loser);

/* The first begins to write what has changed, and the second finishes that. NULL is allowed. */
void lockers_write(struct lockers *lockers);
void lockers_close(struct lockers *lockers);

#endif

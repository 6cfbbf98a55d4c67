/*
 * The file `losers` of the data directory lists the processes that have lost a claim (rule C20). A
 * daemon usually learns them from its snapshot and its log. A daemon that was removed or rolled
 * back leaves neither of these to its successor, so it writes this file.
 *
 * The file is never synced, because no process outlives a reboot.
 */
#ifndef FS_DAEMON_LOSERS_FILE_H
#define FS_DAEMON_LOSERS_FILE_H

#include "fs/node.h"

/* Returns 0 or a negative errno. */
int losers_save(int directory, const struct node *node);

/* Passes the listed processes that are still alive to a node that has not started yet. */
void losers_load(int directory, struct node *node);

#endif

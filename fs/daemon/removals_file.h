/*
 * The file `removals` of the data directory lists the lockfiles that programs have removed without
 * a majority, until that is in the log (rule C21). The next daemon continues these removals.
 *
 * The file is never synced, because the lockfiles of an earlier boot expire by themselves.
 */
#ifndef FS_DAEMON_REMOVALS_FILE_H
#define FS_DAEMON_REMOVALS_FILE_H

#include "fs/node.h"

/* Sets `removals` of a configuration. They are valid until the next call. */
void removals_load(int directory, struct node_config *config);

/* Carries out NODE_ACTION_NOTE_REMOVAL. Returns false if the note could not be written. */
bool removals_note(int directory, const struct node_removal *removal);

/* Carries out NODE_ACTION_FORGET_REMOVALS. */
void removals_forget(int directory);

#endif

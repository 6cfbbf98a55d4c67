/*
 * The file `promises` of the data directory lists the open files on which LOCKFS_IOC_LEASE was
 * answered. The next daemon leaves their claims alone until the leases run out, unless the holders
 * have ended (rule C5). Without the file it leaves all claims alone.
 *
 * The file is never synced, because no claim ends early after a reboot. A closed file stays listed
 * until its slot is used again, which does no harm, since it has no claims.
 */
#ifndef FS_DAEMON_PROMISES_FILE_H
#define FS_DAEMON_PROMISES_FILE_H

#include "fs/node.h"

/* Fills an empty list with the handles whose holders may still be alive. */
void promises_load(int directory, struct promised_handles *list);

/* Carries out NODE_ACTION_PROMISE. If that fails, it removes the file, which protects all claims.
 * Returns a negative errno if both fail. */
int promises_note(int directory, const struct node_action *action);

/* Removes the file. Returns 0 or a negative errno. */
int promises_protect_all(int directory);

/* Carries out NODE_ACTION_FORGET_PROMISES. If it fails, the next restart only frees locks later. */
void promises_forget(int directory);

#endif

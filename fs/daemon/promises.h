/*
 * The file `promises` of the data directory lists the open files on which LOCKFS_IOC_LEASE was
 * answered. The next daemon leaves their claims alone until the leases run out, unless the holders
 * have ended (rule C5). Without the file it leaves all claims alone.
 *
 * The file is never synced, because no claim ends early after a reboot. A closed file stays listed
 * until its slot is used again, which does no harm, since it has no claims.
 */
#ifndef FS_DAEMON_PROMISES_H
#define FS_DAEMON_PROMISES_H

#include "fs/node.h"

/* Adds the handles whose holders may live to an empty list. */
void promises_load(int directory, struct promised_handles *list);

/* Carries out NODE_ACTION_PROMISE, or else removes the file. Returns a negative errno if both fail.
 */
int promises_note(int directory, const struct node_action *action);

/* Carries out NODE_ACTION_FORGET_PROMISES. If it fails, the next restart only frees locks later. */
void promises_forget(int directory);

#endif

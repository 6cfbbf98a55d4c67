/*
 * Helpers for manual claims, which outlive the process that took them. `lockfs lock` first takes
 * the lock with flock(2), like any other program, and then converts its claim into a manual one.
 *
 * These functions may block in the mount. Those that return an int return 0 or a positive errno, or
 * an exit code if they take a struct failure.
 */
#ifndef MANUAL_H
#define MANUAL_H

#include "fs/lockfs.h"
#include "lock_path.h"

/* The command name that is shown for `lockfs lock` until it has converted its flock into a manual
 * claim. */
#define MANUAL_COMMAND "lockfs lock"

/* Like parse_text(), but rejects an empty value, which may come from an unset shell variable. */
bool manual_parse_text(const char *option, const char *text, char *ret_text, size_t size);
/* Returns the message for an errno from LOCKFS_IOC_KEEP or LOCKFS_IOC_GIVE_BACK. */
const char *manual_explain(int error);

/* If the claim has no holder name, sets the default USER@NODE#TAG. The tag identifies the machine,
 * since a node's name can pass to another machine when the node leaves. Returns 0 or an exit
 * code. */
int manual_name_holder(struct lockfs_manual *claim, const struct lock_path *lock_path,
                       struct failure *ret_failure);
/* Fails if the request has no token and its holder has several claims on the lock, so that it is
 * unclear which one is meant. Returns 0 or an exit code. */
int manual_refuse_ambiguous(const struct lockfs_manual *claim, const struct lock_path *lock_path,
                            struct failure *ret_failure);
/* If the lock path names a lock directory, sets its file to "manual.UID.HOLDER". */
void manual_name_file(const struct lockfs_manual *claim, struct lock_path *lock_path);
/* Parses the value of --token into `claim`. Prints a message and returns false if it is invalid. */
bool manual_parse_token(const char *option, const char *text, struct lockfs_manual *claim);

/* Converts the flock on `fd` into a manual claim (LOCKFS_IOC_KEEP). If `fd` holds no lock, renews
 * the holder's existing claim, or returns ENODATA. */
int manual_keep(int fd, struct lockfs_manual *claim);
/* Renews the holder's claim at the lock path, which must name a file, or returns ENODATA if there
 * is none. Suitable for polling: unlike manual_keep(), it adds nothing to the replicated log in
 * that case. */
int manual_renew(const struct lock_path *lock_path, struct lockfs_manual *claim);
/* Explains why a renewal of the lock at `path` has failed with ENODATA, and returns the exit code.
 * Usually the lock is lost, but a claim with the given token may also exist and be out of reach. */
int manual_fail_to_renew(const char *path, const struct lockfs_manual *claim,
                         const struct lock_path *lock_path, struct failure *ret_failure);
/* Whether another `lockfs lock` of this user holds the lock by flock(2), and is about to convert it
 * to a manual claim. */
bool manual_is_in_flight(const struct lock_path *lock_path);

#endif

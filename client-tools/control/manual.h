/*
 * Manual claims as `lockfs lock` makes them: it takes the lock by flock(2), like any other program,
 * and then turns that claim into one that outlives the process. Each of these calls may hang in the
 * mount. Those that return an int return 0 or a positive errno, unless they take a failure.
 */
#ifndef MANUAL_H
#define MANUAL_H

#include "fs/lockfs.h"
#include "lock_path.h"

/* What others see as the command, until the claim is a manual one. */
#define MANUAL_COMMAND "lockfs lock"

/* Like parse_text(), but an empty text is refused: it may come from a variable that is not set. */
bool manual_parse_text(const char *option, const char *text, char *ret_text, size_t size);
/* Like explain(), for LOCKFS_IOC_KEEP and LOCKFS_IOC_GIVE_BACK. */
const char *manual_explain(int error);

/* Gives the claim the holder USER@NODE#TAG if it has none. The name of a node is not enough, since
 * it passes to another machine when the node leaves. Returns 0 or an exit code. */
int manual_name_holder(struct lockfs_manual *claim, const struct lock_path *lock_path,
                       struct failure *ret_failure);
/* Refuses a request without a token if its holder has several slots. Returns 0 or an exit code. */
int manual_refuse_ambiguous(const struct lockfs_manual *claim, const struct lock_path *lock_path,
                            struct failure *ret_failure);
/* If the lock path is the directory of a lock, names the file of this user and holder in it. */
void manual_name_file(const struct lockfs_manual *claim, struct lock_path *lock_path);
/* Takes the value of --token. Prints a message and returns false if it is no token. */
bool manual_parse_token(const char *option, const char *text, struct lockfs_manual *claim);

/* LOCKFS_IOC_KEEP. On a descriptor that holds nothing it only renews, or returns ENODATA. */
int manual_keep(int fd, struct lockfs_manual *claim);
/* Renews the claim if its holder has one at the lock path, which names a file. Else returns
 * ENODATA. It is for polling: unlike manual_keep(), it adds nothing to the log while there is none.
 */
int manual_renew(const struct lock_path *lock_path, struct lockfs_manual *claim);
/* Whether another `lockfs lock` of this user has the lock by flock(2), and is about to make its
 * claim a manual one. */
bool manual_is_under_way(const struct lock_path *lock_path);

#endif

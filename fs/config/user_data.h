/*
 * Chooses the default data directory of an ordinary user, whose home may be shared by many
 * machines.
 *
 * It is BASE/HOST@ID/NAME, where ID is a hash of the machine ID, and NAME stands for the mount
 * point. Neither HOST nor ID would do alone: machines from one image have equal IDs or none, and
 * host names need not be unique. Both can also change, so a machine without a directory looks for
 * one that it has made under an earlier name. That directory is used in its place. Nothing is ever
 * moved or copied, so the directory's lock keeps a node from running twice.
 */
#ifndef FS_CONFIG_USER_DATA_H
#define FS_CONFIG_USER_DATA_H

#include <limits.h>
#include <stdbool.h>

/* A directory for the same mount point that was passed over, while this machine has none. */
struct other_data {
    char path[PATH_MAX]; /* empty if there is none */
    bool may_be_own;     /* it has the host name or the ID of this machine */
};

/* `joins` says that the daemon has a join token. Writes no file. Returns false if the path would be
 * too long. */
bool user_data_find(const char *base, const char *name, bool joins, char ret_path[PATH_MAX],
                    struct other_data *ret_other);

#endif

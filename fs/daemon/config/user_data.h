/*
 * Chooses the default data directory for an ordinary user, whose home directory may be shared by
 * many machines.
 *
 * The path is BASE/HOST@ID/NAME, where ID is a hash of the machine ID and NAME is derived from the
 * mount point. Both HOST and ID are needed, because machines created from one image have the same
 * ID or none, and host names need not be unique. Both can also change, so a machine that has no
 * directory looks for one that it created under an earlier name, and uses it where it is. Since
 * nothing is ever moved or copied, the directory's lock prevents a node from running twice.
 */
#ifndef FS_DAEMON_CONFIG_USER_DATA_H
#define FS_DAEMON_CONFIG_USER_DATA_H

#include <limits.h>
#include <stdbool.h>

/* Where to look for other machines' data directories for the same mount point. All zeros if --data
 * was given. */
struct other_data {
    char base[PATH_MAX];
    /* A directory that matches this machine's host name or ID, but was not chosen. */
    char similar[PATH_MAX];
};

/* Stores the path of this machine's data directory in `ret_path`, without creating anything.
 * `joins` is true if the daemon has a join token. Returns false if the path would be too long. */
bool user_data_find(const char *base, const char *name, bool joins, char ret_path[PATH_MAX],
                    struct other_data *ret_other);

/* Looks for a data directory of another machine for the same mount point as `own`. Returns true if
 * such a directory contains a node or is locked by a daemon; the caller must then not create a
 * second cluster. If two machines call this while each has its own directory locked, at least one
 * finds the other. */
bool user_data_find_other(const struct other_data *other, const char *own, char ret_path[PATH_MAX]);

#endif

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

/* Where the data of other machines for the same mount point may be. All zeros with --data. */
struct other_data {
    char base[PATH_MAX];
    char similar[PATH_MAX]; /* was passed over, but has the host name or the ID of this machine */
};

/* `joins` says that the daemon has a join token. Writes no file. Returns false if the path would be
 * too long. */
bool user_data_find(const char *base, const char *name, bool joins, char ret_path[PATH_MAX],
                    struct other_data *ret_other);

/* Finds a directory beside `own` that has a node, or that a daemon has locked. No cluster may be
 * created then. Of two machines that ask while their own directories are locked, at least one finds
 * the other. Returns false if there is none. */
bool user_data_find_other(const struct other_data *other, const char *own, char ret_path[PATH_MAX]);

#endif

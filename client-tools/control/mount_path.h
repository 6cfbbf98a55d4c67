/* Turns a name of the command line into a mount point and a path within it. Nothing is looked up in
 * the lockfs: the name may be gone, and without a majority a lookup would fail. */
#ifndef MOUNT_PATH_H
#define MOUNT_PATH_H

#include "client-tools/base/mount_table.h"
#include "lock_path.h"

struct mount_path {
    char mount[PATH_MAX]; /* shows the whole tree */
    char path[PATH_MAX];  /* begins with a slash, which stands for the mount point */
    /* A second reading of a name such as "a/b": from the mount point, as `lockfs jobs` lists it.
     * For
     * "/locks/a/b" or "./b" in a lockfs it equals `path`. */
    char listed[PATH_MAX];
};

/* Like location_find(), but follows a name through the symbolic links that lead to a lockfs. */
bool mount_path_follow(const char *name, struct location *ret_location);

/* Replaces the value of --mount, which is empty if none was given, by a mount point of the whole
 * tree of that lockfs. Returns 0 or an exit code. */
int mount_path_choose(char mount[PATH_MAX], struct failure *ret_failure);

/* A name that does not lead into a lockfs is relative to the mount point, and NULL means its root.
 * The mount point is `mount`, or that of lock_path_find_mount() if `mount` is NULL. Returns 0 or an
 * exit code. */
int mount_path_find(const char *mount, const char *name, struct mount_path *ret_found,
                    struct failure *ret_failure);

#endif

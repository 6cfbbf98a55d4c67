/*
 * Splits a name from the command line into a mount point and a path within the lockfs. Nothing is
 * looked up in the lockfs itself, because the name may no longer exist, and a lookup would fail
 * without a quorum.
 */
#ifndef MOUNT_PATH_H
#define MOUNT_PATH_H

#include "client-tools/base/mount_table.h"
#include "lock_path.h"

struct mount_path {
    char mount[PATH_MAX]; /* where the root directory of the lockfs is mounted */
    char path[PATH_MAX];  /* the path within the lockfs; "/" stands for the mount point */
    /* A second interpretation of the user's argument: like `path`, but with the argument taken as
     * relative to the mount point instead of the working directory. That is how `lockfs jobs` lists
     * names such as "a/b". For "/locks/a/b", or "./b" inside a lockfs, this equals `path`. */
    char listed[PATH_MAX];
};

/* Locates `name` in a lockfs, following symbolic links until the path enters one. Returns false if
 * it does not. */
bool mount_path_follow(const char *name, struct location *ret_location);

/* Chooses the mount point to use. On entry, `mount` is the value of --mount, or empty to find a
 * lockfs automatically. It is replaced by a path at which the root directory of that lockfs is
 * mounted. Returns 0 or an exit code. */
int mount_path_choose(char mount[PATH_MAX], struct failure *ret_failure);

/* Resolves `name`. A name that does not lead into a lockfs is taken as relative to the mount point,
 * and NULL means the root. The mount point is `mount`, or is found automatically if that is NULL.
 * Returns 0 or an exit code. */
int mount_path_find(const char *mount, const char *name, struct mount_path *ret_found,
                    struct failure *ret_failure);

/* Fills in the failure for a path on a read-only mount of a lockfs, and returns its exit code. */
int mount_path_fail_read_only(const char *path, struct failure *ret_failure);

#endif

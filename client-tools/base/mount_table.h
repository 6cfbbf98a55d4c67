/* The mounts that this process sees. A lockfs may appear in several of them: a bind mount shows the
 * whole tree, or only a part of it, which then has no `.lockfs`. */
#ifndef MOUNT_TABLE_H
#define MOUNT_TABLE_H

#include <limits.h>
#include <stdbool.h>

#include "fs/os/mountinfo.h"

#define LOCKFS_TYPE "fuse.lockfs"

/* The mount that a path without symbolic links leads into. It is never NULL. */
const struct mount_line *mount_table_find(const struct mount_table *table, const char *path);
/* The mount that shows the most of the same filesystem, or NULL if all are covered by others. */
const struct mount_line *mount_table_best(const struct mount_table *table,
                                          const struct mount_line *mount);

/* Where a path lies in a lockfs. */
struct location {
    char point[PATH_MAX]; /* of the mount that the path leads into */
    char whole[PATH_MAX]; /* a mount point of the whole tree, `point` if possible; empty: none */
    char path[PATH_MAX];  /* from the root of the tree, which is the empty path */
    char device[24];
};

/* Returns false if a path without symbolic links is not in a lockfs. Does not ask its daemon. */
bool location_find(const char *path, struct location *ret_location);
/* Returns `whole`, or else `point`. */
const char *location_top(const struct location *location);
/* Writes the name that a path without symbolic links has in a mount of the whole tree. Returns
 * false if there is none. */
bool path_in_whole(const char *path, char ret_path[PATH_MAX]);

/* Whether a lockfs admits only the ordinary user who runs its daemon. */
bool mount_is_personal(const struct mount_line *mount);
/* Whether that is another user. */
bool mount_is_of_other_user(const struct mount_line *mount);

/* Whether a mount was left by a daemon that has ended, as a bind mount is by a restart. */
bool mount_is_stale(const struct mount_table *table, const struct mount_line *mount);

#endif

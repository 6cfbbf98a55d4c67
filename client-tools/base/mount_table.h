/*
 * Finds lockfs filesystems among the mounts that this process sees. One lockfs may appear several
 * times because of bind mounts. A bind mount may show only a subtree, and then has no `.lockfs`.
 */
#ifndef MOUNT_TABLE_H
#define MOUNT_TABLE_H

#include <limits.h>
#include <stdbool.h>

#include "fs/io/os/mountinfo.h"

#define LOCKFS_TYPE "fuse.lockfs"

/* Returns the mount that contains `path`, which must be free of symbolic links. Never returns
 * NULL. */
const struct mount_line *mount_table_find(const struct mount_table *table, const char *path);
/* Searches all mounts of the same filesystem as `mount`, and returns the most useful: preferably an
 * accessible, writable mount of the whole tree. Returns NULL if all are hidden under other
 * mounts. */
const struct mount_line *mount_table_best(const struct mount_table *table,
                                          const struct mount_line *mount);

/* Where a path lies in a lockfs. */
struct location {
    char point[PATH_MAX]; /* the mount point of the mount that contains the path */
    char whole[PATH_MAX]; /* where the whole tree is mounted (preferably `point`), or "" */
    char path[PATH_MAX];  /* the path from the root of the tree; "" for the root itself */
    char device[24];
    bool is_read_only; /* the mount at `point` is read-only */
};

/* Locates `path`, which must be free of symbolic links, without contacting the daemon. Returns
 * false if it is not in a lockfs. */
bool location_find(const char *path, struct location *ret_location);
/* Returns the mount point of the whole tree if there is one, and otherwise `point`. */
const char *location_top(const struct location *location);
/* Translates `path`, which must be free of symbolic links, to the same file in a mount of the whole
 * tree. Returns false if there is no such path. */
bool path_in_whole(const char *path, char ret_path[PATH_MAX]);

/* Whether `mount` is a personal lockfs, which is accessible only to the ordinary user who runs its
 * daemon. */
bool mount_is_personal(const struct mount_line *mount);
/* Whether `mount` is the personal lockfs of a different user, and so inaccessible to us. */
bool mount_is_of_other_user(const struct mount_line *mount);

/* Whether the daemon behind `mount` has exited. A restart leaves bind mounts in this state. */
bool mount_is_stale(const struct mount_table *table, const struct mount_line *mount);

#endif

/*
 * Finds out what is mounted on a directory, using /proc/self/mountinfo. These functions never
 * access the mounted filesystem itself, because that would block on a FUSE mount whose daemon is
 * dead or unresponsive.
 */
#ifndef FS_IO_OS_MOUNTS_H
#define FS_IO_OS_MOUNTS_H

#include <stdbool.h>

#include "mountinfo.h"

struct mount_entry {
    int id;
    char type[64]; /* filesystem type, such as "tmpfs" or "fuse.lockfs" */
    char source[256];
};

enum { MOUNTS_STACK_MAX = 16 };

/* The mounts stacked on one directory, from bottom to top. Path lookups see the last one. */
struct mount_stack {
    size_t count;
    struct mount_entry entries[MOUNTS_STACK_MAX];
};

/* Like realpath(3), but accesses only the parent directory and never a filesystem mounted on `path`
 * itself. `path` must exist. `ret_path` needs PATH_MAX bytes, and receives a path without symlinks,
 * `.`, `..` or a trailing slash. Returns 0 or a negative errno. */
int mounts_resolve(const char *path, char *ret_path);

/* Lists the mounts on `path`, which must be a result of mounts_resolve() other than "/". Returns 0
 * or a negative errno, which is -E2BIG if there are more than MOUNTS_STACK_MAX. */
int mounts_on(const char *path, struct mount_stack *ret_stack);

/* Like mounts_on(), but for a given table. `parent_id` is the mount that contains the
 * parent directory of `path`. Mounts that are hidden by another one are left out. */
int mounts_collect(const struct mount_table *table, int parent_id, const char *path,
                   struct mount_stack *ret_stack);

/* Returns the topmost mount, or NULL if nothing is mounted. */
const struct mount_entry *mounts_top(const struct mount_stack *stack);

/* Returns the topmost mount on `path`, which must be a result of mounts_resolve(). If nothing is
 * mounted or the lookup fails, the ID is -1 and the strings are empty. */
struct mount_entry mounts_find_top(const char *path);

/* Unmounts the topmost mount on `path`, even if it is in use. Falls back to running fusermount3 if
 * this process lacks the privilege. Returns 0 or a negative errno. */
int mounts_detach(const char *path);

/* Whether a new mount on the resolved `path` would be invisible to PID 1, because PID 1 is in
 * another mount namespace to which the mount would not propagate. Returns false if that cannot be
 * determined. */
bool mounts_would_be_private(const char *path);

/* Makes the kernel drop the unused dentries and inodes of the filesystem mounted on `path`, which
 * it would otherwise cache until memory is short. A remount has the same effect, but also sets the
 * mount flags and wakes every program that watches the mount table, such as systemd. Returns false
 * if this process lacks the privilege to mount. */
bool mounts_drop_unused_names(const char *path);

#endif

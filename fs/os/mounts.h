/*
 * What is mounted where, according to /proc/self/mountinfo. Nothing here accesses a mounted
 * filesystem, because that would block if it is a FUSE mount whose daemon has died or does not
 * answer.
 */
#ifndef FS_OS_MOUNTS_H
#define FS_OS_MOUNTS_H

#include <stdbool.h>

#include "mountinfo.h"

struct mount_entry {
    int id;
    char type[64]; /* "tmpfs", "fuse.lockfs" */
    char source[256];
};

enum { MOUNTS_STACK_MAX = 16 };

/* The mounts on one directory, in order. A path leads to the last one. */
struct mount_stack {
    size_t count;
    struct mount_entry entries[MOUNTS_STACK_MAX];
};

/* Writes the real path of `path`, which must exist, into PATH_MAX bytes: without links, `.`, `..`,
 * and a slash at the end. Accesses only the parent directory, never a mount on `path` itself.
 * Returns 0 or a negative errno. */
int mounts_resolve(const char *path, char *ret_path);

/* Finds the mounts on `path`, which comes from mounts_resolve() and is not "/". Returns 0 or a
 * negative errno; -E2BIG if there are more than MOUNTS_STACK_MAX. */
int mounts_on(const char *path, struct mount_stack *ret_stack);

/* Like mounts_on(), but for a given table. `parent_id` is the mount that contains the
 * parent directory of `path`. Mounts that are hidden by another one are left out. */
int mounts_collect(const struct mount_table *table, int parent_id, const char *path,
                   struct mount_stack *ret_stack);

/* Returns the topmost mount, or NULL if nothing is mounted. */
const struct mount_entry *mounts_top(const struct mount_stack *stack);

/* Finds the topmost mount on `path`, as mounts_on() does. If there is none, or it cannot be found,
 * the id is -1 and the texts are empty. */
struct mount_entry mounts_find_top(const char *path);

/* Unmounts the topmost mount on `path`, even if it is in use. Without the privilege, fusermount3
 * does that. Returns 0 or a negative errno. */
int mounts_detach(const char *path);

/* Whether a new mount on `path`, which is a real path, would be invisible to pid 1: that process
 * has another mount namespace, and the mount would not propagate there. False if that is unknown.
 */
bool mounts_would_be_private(const char *path);

/* Makes the kernel drop the unused names of the filesystem that is mounted on `path`, and their
 * inodes, which it otherwise keeps until memory is short. A remount would do so too, but sets the
 * flags of the mount and wakes all who watch the table of mounts, such as systemd. Returns false
 * without the privilege to mount. */
bool mounts_drop_unused_names(const char *path);

#endif

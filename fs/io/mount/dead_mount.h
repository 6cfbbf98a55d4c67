/*
 * Creates a FUSE mount that no process serves, to cover the mount point while lockfsd is not
 * running. Every lookup in it fails with ENOTCONN, even for root. In any other empty filesystem
 * lookups would fail with ENOENT, which programs take to mean that a lock is free.
 */
#ifndef FS_IO_MOUNT_DEAD_MOUNT_H
#define FS_IO_MOUNT_DEAD_MOUNT_H

#include <stdbool.h>

/* Creates the mount on `path`, with `source` as its name in the mount table. stat(2) of `path`
 * itself still works, so that lockfs can be mounted on top. On failure, returns false and leaves
 * nothing mounted. */
bool dead_mount_make(const char *source, const char *path);

#endif

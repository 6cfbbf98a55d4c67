/*
 * A FUSE mount that has no server. Every name in it fails with ENOTCONN, for root too. In an empty
 * filesystem of any other kind names fail with ENOENT, which programs take for a free lock.
 */
#ifndef FS_MOUNT_DEAD_MOUNT_H
#define FS_MOUNT_DEAD_MOUNT_H

#include <stdbool.h>

/* Makes such a mount on `path`, under the name `source`. stat(2) of `path` itself still works, so
 * that something can be mounted on top. After a failure nothing is mounted. */
bool dead_mount_make(const char *source, const char *path);

#endif

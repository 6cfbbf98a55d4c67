/*
 * The guard protects the mount point while lockfsd is not running. It makes creating files there
 * fail, so that a program never silently takes a lock that exists on one machine only (promise B8).
 *
 * The guard has two parts. First, a mount in which every lookup fails (dead_mount.h) sits
 * underneath the lockfs mount, and stays when the daemon exits. Second, the directory itself is
 * made immutable if its filesystem supports that, which also survives a reboot. An ordinary user
 * can do neither, and instead removes all permissions from the directory (closed_directory.h).
 *
 * All functions take the mount point as the user wrote it. Those that return an int return 0, or a
 * negative errno with an explanation in `message`, without a newline. On success `message` is empty
 * or says what was done.
 */
#ifndef FS_IO_MOUNT_GUARD_H
#define FS_IO_MOUNT_GUARD_H

#include <stdbool.h>
#include <stddef.h>

#include "fs/base/defaults.h"

/* The filesystem type of a lockfs mount in /proc/self/mountinfo. */
#define GUARD_LOCKFS_TYPE "fuse.lockfs"

/* Checks that the mount point is an empty directory with nothing but the guard mounted on it. A
 * mount left by a dead lockfsd is unmounted. Returns -EBUSY if something else is mounted, such as a
 * running lockfs, and -ENOTEMPTY if mounting would hide files. */
int mount_point_prepare(const char *mount_point, char *message, size_t message_size);

/* Installs the guard, or keeps an existing one. `ret_immutable` says whether the directory is also
 * immutable. Returns -EPERM if the caller may neither mount nor change the directory's mode, and
 * -EBUSY if something else is mounted. */
int guard_install(const char *mount_point, bool *ret_immutable, char *message, size_t message_size);

/* Like guard_install(), for a machine that is not in a cluster yet. If this call creates the guard,
 * guard_has_served() returns false until guard_note_serving() is called. */
int guard_install_early(const char *mount_point, char *message, size_t message_size);
void guard_note_serving(const char *mount_point);
/* Marks the mount point as never used by a node with a cluster, so that guard_has_served() returns
 * false again. Does nothing while a lockfs is mounted there. */
void guard_note_unserved(const char *mount_point);

/* Whether any part of the guard exists. An ordinary user's guard cannot be detected while something
 * is mounted on it. */
bool guard_is_there(const char *mount_point);

/* Whether a node that belonged to a cluster has used this mount point. Returns false if no part of
 * the guard exists. */
bool guard_has_served(const char *mount_point);

/* Removes the guard, and succeeds if there is none. Returns -EBUSY if something else is mounted
 * there. */
int guard_remove(const char *mount_point, char *message, size_t message_size);

#endif

/*
 * Mounts on a closed directory: one without any permission, which is the guard of an ordinary user
 * (rule B8).
 *
 * fusermount3 mounts only where its caller could create files. So the directory changes places with
 * a closed placeholder, and is open only under another name. It returns with the mount on it. The
 * kernel renames a mount point only for a process that does not see the mount, so a child does that
 * in a mount namespace of its own. The child also finishes if the daemon is killed meanwhile.
 *
 * Without user namespaces, or the right to rename the directory, it is opened in its place. The
 * mount is then given up if anything was created in that moment. The same is done if several
 * machines share the directory.
 */
#ifndef FS_MOUNT_CLOSED_DIRECTORY_H
#define FS_MOUNT_CLOSED_DIRECTORY_H

#include <stdbool.h>
#include <stddef.h>

struct fuse_session;

/* Whether `path`, on which nothing is mounted, is a closed directory of this ordinary user. That
 * includes a guard that the daemon of another machine has opened just now, in order to mount. */
bool directory_is_closed(const char *path);

/* Finds any name in an open directory, which may have been closed since. Leaves `ret_name`
 * unchanged if there is none. Returns 0 or a negative errno. */
int directory_first_name(int directory, char *ret_name, size_t size);

/* Takes the flock of an open directory, so that two daemons take turns. The wait is limited,
 * because anybody who can read the directory could hold that lock. */
bool directory_lock(int directory, int timeout_ms);

/* Waits until no other daemon of an ordinary user, on any machine, is changing the mode of the
 * mount point with this absolute path. Returns a descriptor to close afterwards. Returns -1 for
 * root, if something is mounted there, or if the wait has failed. */
int directory_take_turn(const char *path);

/* Like fuse_session_mount(), but `path` may be closed. libfuse may then remember another path, so
 * the caller unmounts by mounts_detach(). Returns 0, -EIO if libfuse or fusermount3 has reported
 * the reason, or another negative errno with the reason in `message`. */
int closed_directory_mount(struct fuse_session *session, const char *path, char *message,
                           size_t message_size);

#endif

/*
 * Mounts lockfs on a "closed" directory, meaning one with no permission bits. An unprivileged
 * daemon keeps its mount point closed, so that nobody can create a purely local lock file there
 * while lockfs is not mounted (promise B8).
 *
 * The difficulty is that fusermount3 mounts only on a directory in which its caller could create
 * files. The directory is therefore exchanged with a closed placeholder, made accessible under the
 * temporary name, mounted on, and exchanged back. The kernel lets a process rename a mount point
 * only if that process does not see the mount, so a child does the renaming in a private mount
 * namespace. The child finishes its work even if the daemon is killed.
 *
 * If there are no user namespaces, the directory cannot be renamed, or several machines share it,
 * it is briefly made accessible in place. The mount is then abandoned if anything was created in
 * that moment.
 */
#ifndef FS_IO_MOUNT_CLOSED_DIRECTORY_H
#define FS_IO_MOUNT_CLOSED_DIRECTORY_H

#include <stdbool.h>
#include <stddef.h>

struct fuse_session;

/* Whether `path`, which must have nothing mounted on it, is a closed directory that belongs to this
 * unprivileged user. A shared mount point also counts while another machine's daemon has briefly
 * made it accessible in order to mount. */
bool directory_is_closed(const char *path);

/* Finds out whether the open directory `directory` is empty. If it is, `ret_name` is left
 * unchanged. Otherwise `ret_name` receives the name of an arbitrary entry. The directory's
 * permissions may have been removed since it was opened. Returns 0 or a negative errno. */
int directory_first_name(int directory, char *ret_name, size_t size);

/* Takes an exclusive flock on a directory descriptor, to serialize two daemons. Returns false on
 * failure or timeout. The timeout is needed because anybody who can read the directory could hold
 * the lock. */
bool directory_lock(int directory, int timeout_ms);

/* Takes the lock that serializes mode changes of the mount point `path` (an absolute path) among
 * unprivileged daemons on all machines. Returns a descriptor, which the caller closes to unlock.
 * Returns -1 if the caller is root, something is mounted there, or the lock could not be taken. */
int directory_take_turn(const char *path);

/* Like fuse_session_mount(), but also works if `path` is closed. libfuse may then remember the
 * temporary name, so the caller must unmount with mounts_detach(). Returns 0, -EIO if libfuse or
 * fusermount3 has already reported the error, or another negative errno with the reason in
 * `message`. */
int closed_directory_mount(struct fuse_session *session, const char *path, char *message,
                           size_t message_size);

#endif

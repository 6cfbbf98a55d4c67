/*
 * A placeholder filesystem for a machine that is not in a cluster yet, so that locking fails
 * instead of succeeding locally (promise B8). It contains only .lockfs/status and a file that
 * explains the situation. Every other lookup and every lock request fails with NO_CLUSTER_ERROR.
 */
#ifndef FS_IO_MOUNT_REFUSING_MOUNT_H
#define FS_IO_MOUNT_REFUSING_MOUNT_H

#include <stdbool.h>
#include <stddef.h>

#include "fs/base/retirement.h"

struct fuse_session;

/* Mounts the placeholder. On failure, returns NULL with the reason in `message`. */
struct fuse_session *refusing_mount_open(const char *mount_point, char *message,
                                         size_t message_size);

/* Sets the `join` line of .lockfs/status, which shows the progress of joining, to one of the words
 * in fs/base/no_cluster.h. NULL removes the line. If there is a `cause`, the mount says that the
 * node is retired, and not that it has no cluster. */
void refusing_mount_set_status(const char *join, enum retirement cause);

/* The descriptor that is readable when there is a request. */
int refusing_mount_fd(struct fuse_session *session);

/* Answers one request, if there is one. Returns false if the mount is gone. */
bool refusing_mount_answer(struct fuse_session *session);

void refusing_mount_close(struct fuse_session *session, const char *mount_point);

#endif

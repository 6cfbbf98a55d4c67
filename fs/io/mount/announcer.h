/*
 * The announcer is a helper process that makes inotify report changes from other nodes (rule C32).
 * The kernel generates inotify events only for local system calls, so the announcer repeats each
 * change as a call such as unlink(2) on the mount. fs/node/events/announcement.h describes these
 * calls.
 *
 * Each call waits for a reply from the worker process. A thread of the worker could not do this,
 * since a blocked thread would keep a dying worker alive, and /dev/fuse open. The announcer is an
 * ordinary client of the mount instead. Its only descriptor is a socket, nobody waits for it, and
 * it exits when the worker closes that socket.
 */
#ifndef FS_IO_MOUNT_ANNOUNCER_H
#define FS_IO_MOUNT_ANNOUNCER_H

#include <sys/types.h>

#include "fs/node/events/announcement.h"

/* If this environment variable is set, lockfsd runs as the announcer. The value is the mount point,
 * and standard input is the socket to the worker. */
#define ANNOUNCER_VARIABLE "LOCKFSD_ANNOUNCER"

/* The worker's connection to the announcer. Initialize it to zeros. */
struct announcer {
    pid_t pid; /* 0 if no announcer is running; `socket` is then invalid */
    int socket;
    uint64_t started_ms;
};

/* Sends an announcement, starting the announcer if necessary. Never blocks, and does not guarantee
 * delivery. */
void announcer_send(struct announcer *announcer, const char *mount_point,
                    const struct announcement *announcement);

void announcer_close(struct announcer *announcer);

/* The announcer's main function. */
void announcer_run(const char *mount_point);

#endif

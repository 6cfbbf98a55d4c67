/*
 * The announcer: a process that makes the system calls of step/announcement.h (rule C32).
 *
 * Each of these calls waits for the server. A thread that waited so would keep a dying server
 * alive, and with it /dev/fuse. The announcer is an ordinary caller instead: it has no descriptor
 * but a socket, nobody waits for it, and it exits when the server has closed that socket.
 */
#ifndef FS_MOUNT_ANNOUNCER_H
#define FS_MOUNT_ANNOUNCER_H

#include <sys/types.h>

#include "fs/step/announcement.h"

/* lockfsd is the announcer if it has this variable, whose value is the mount point. Its standard
 * input is then the socket. */
#define ANNOUNCER_VARIABLE "LOCKFSD_ANNOUNCER"

/* The server's side. All zeros at first. */
struct announcer {
    pid_t pid; /* 0: there is none, and no socket */
    int socket;
    uint64_t started_ms;
};

/* Starts an announcer unless one runs. Never waits. The announcement may be lost. */
void announcer_send(struct announcer *announcer, const char *mount_point,
                    const struct announcement *announcement);

void announcer_close(struct announcer *announcer);

/* The announcer's main function. */
void announcer_run(const char *mount_point);

#endif

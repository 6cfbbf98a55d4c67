/*
 * The flock blocker is a helper process that prevents anybody from getting a flock(2) on a
 * directory of the mount (promise B8).
 *
 * The kernel grants such a lock locally, without asking lockfs, so it would not exclude other
 * nodes. The blocker therefore opens every directory that somebody has open, and takes the kernel's
 * lock first. This is called a blocking flock.
 *
 * When the last descriptor of a blocking flock is closed, the kernel grants the lock to any waiter.
 * To survive a kill, the blocker runs as two processes that share one descriptor table, and each
 * restarts the other. It also outlives the daemon for as long as any process has a directory of the
 * mount open. If it cannot find that out, it keeps running. This happens for root without
 * CAP_SYS_PTRACE, and for an ordinary user under hidepid or while one of that user's processes is
 * not dumpable.
 *
 * As root, the blocker opens directories by inode number. An ordinary user may not do that, so the
 * worker also sends the path, and the blocker verifies that it leads to the right inode.
 *
 * A running blocker outlives upgrades of the daemon, so the meaning of the messages below must
 * never change.
 */
#ifndef FS_IO_MOUNT_FLOCK_BLOCKER_H
#define FS_IO_MOUNT_FLOCK_BLOCKER_H

#include <fcntl.h>
#include <limits.h>
#include <stdint.h>

/* If this environment variable is set, lockfsd runs as the flock blocker. The value is the mount's
 * device number, a space, and the mount point. Standard input is a listening SOCK_SEQPACKET socket,
 * to which a worker has already connected. */
#define FLOCK_BLOCKER_VARIABLE "LOCKFSD_FLOCK_BLOCKER"
/* The process name. It differs from the daemon's, so that `killall -9 lockfsd` does not release the
 * blocking flocks. */
#define FLOCK_BLOCKER_NAME "lockfs-block"
/* The worker recognizes the blocker's own FUSE requests by UID 0 with this GID, which only root can
 * assume. */
#define FLOCK_BLOCKER_GID UINT32_C(0xffff4c47)
/* The worker recognizes an unprivileged blocker's open(2) by the daemon's own UID together with
 * these flags, a combination that is otherwise useless for a directory. */
#define FLOCK_BLOCKER_FLAGS (O_DIRECTORY | O_NOFOLLOW | O_APPEND | O_DSYNC)

enum blocker_message_type {
    /* Asks for a blocking flock on the directory `inode`, which is open as `handle`. The reply is
     * the same message with `error` filled in. */
    BLOCKER_LOCK,
    BLOCKER_RELEASE, /* `handle` was closed, and no longer needs a blocking flock */
    /* After connecting, a worker sends BLOCKER_LOCK for every open directory. This message marks
     * the end of that list. */
    BLOCKER_LISTED,
    BLOCKER_WAITER, /* sent to the worker: process `pid` is waiting for the flock of a directory */
};

struct blocker_message {
    uint64_t handle;
    uint64_t inode;
    uint32_t type;    /* enum blocker_message_type */
    uint32_t request; /* request ID chosen by the worker, and echoed in the reply */
    int32_t error;    /* 0 or a positive errno */
    uint32_t pid;
};

/* A message as it is sent. BLOCKER_LOCK may be followed by the directory's path relative to the
 * root of the mount, without a terminating NUL. */
struct blocker_packet {
    struct blocker_message message;
    char path[PATH_MAX];
};

/* The flock blocker's main function. `variable` is the value of FLOCK_BLOCKER_VARIABLE. */
_Noreturn void flock_blocker_run(const char *variable);

#endif

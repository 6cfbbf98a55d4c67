/*
 * Checks that the kernel and the seccomp profile allow the system calls that lockfs cannot work
 * without.
 */
#ifndef FS_IO_OS_KERNEL_H
#define FS_IO_OS_KERNEL_H

#include <stdbool.h>

/* The oldest supported Linux. It is the first whose statx(2) reports mount IDs. */
#define KERNEL_OLDEST "5.8"

/* Groups of system calls to check, as bits for kernel_obstacle(). */
enum kernel_need {
    KERNEL_FOR_TOOL = 1 << 0,
    KERNEL_FOR_DAEMON = 1 << 1,
    KERNEL_FOR_MOUNT = 1 << 2,
    /* Needed to supervise the worker, to write snapshots, and to signal a holder that has lost its
     * lock. */
    KERNEL_FOR_PIDFDS = 1 << 3,
    /* The ioctls of fs/lockfs.h. An emulator such as qemu-user does not forward them to the
     * kernel. */
    KERNEL_FOR_IOCTLS = 1 << 4,
};

/* Whether `release`, as reported by uname(2), is older than KERNEL_OLDEST. */
bool kernel_is_too_old(const char *release);

/* Probes the system calls selected by `needs`, a mask of enum kernel_need. Returns NULL if all are
 * available. Otherwise returns an error message that names the first missing call and is valid
 * until the next call. Probing is more reliable than the kernel version, because distributions
 * backport features. */
const char *kernel_obstacle(unsigned needs);

#endif

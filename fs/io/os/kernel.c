/* Probes the system calls that lockfs requires, and explains to the user which one is missing. */
#include "kernel.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/random.h>
#include <sys/utsname.h>
#include <unistd.h>

#include "compat.h"
#include "fs/lockfs.h"

/* The try_*() probes have no side effects, and return 0 or an errno. Most pass invalid arguments on
 * purpose: any error other than ENOSYS and EPERM shows that the call is available. */

static int error_of(long result)
{
    return result < 0 ? errno : 0;
}

static int try_statx(void)
{
    struct sys_statx status;
    return error_of(sys_statx(-1, "", AT_EMPTY_PATH, 0, &status));
}

static int try_mount_ids(void)
{
    struct sys_statx status = {.stx_mask = 0};

    if (sys_statx(AT_FDCWD, "/", AT_STATX_DONT_SYNC, STATX_MNT_ID, &status) != 0)
        return errno;
    return status.stx_mask & STATX_MNT_ID ? 0 : ENOSYS;
}

static int try_getrandom(void)
{
    char byte;
    return error_of(getrandom(&byte, sizeof byte, GRND_NONBLOCK));
}

static int try_memfd_create(void)
{
    return error_of(memfd_create("", ~0U));
}

static int try_pidfd_open(void)
{
    return error_of(sys_pidfd_open(getpid(), ~0U));
}

static int try_pidfd_send_signal(void)
{
    return error_of(sys_pidfd_send_signal(-1, 0));
}

/* Tests whether lockfs's ioctls reach the kernel, and returns ENOSYS if not. The kernel rejects
 * descriptor -1 with EBADF before it looks at the request. ENOTTY therefore means that something
 * else, such as an emulator, has intercepted the ioctl. */
static int try_ioctl(void)
{
    __u64 token;
    const int error = error_of(ioctl(-1, LOCKFS_IOC_TOKEN, &token));

    return error == ENOTTY ? ENOSYS : error;
}

static const struct call {
    const char *name;
    unsigned needs;
    int (*trial)(void);
} calls[] = {
    {"statx(2)", KERNEL_FOR_TOOL | KERNEL_FOR_DAEMON, try_statx},
    {"statx(2) with mount ids", KERNEL_FOR_MOUNT, try_mount_ids},
    {"getrandom(2)", KERNEL_FOR_DAEMON, try_getrandom},
    {"memfd_create(2)", KERNEL_FOR_DAEMON, try_memfd_create},
    {"pidfd_open(2)", KERNEL_FOR_PIDFDS, try_pidfd_open},
    {"pidfd_send_signal(2)", KERNEL_FOR_PIDFDS, try_pidfd_send_signal},
    {"ioctl(2)", KERNEL_FOR_IOCTLS, try_ioctl},
};

bool kernel_is_too_old(const char *release)
{
    return strverscmp(release, KERNEL_OLDEST) < 0;
}

static const char *describe(const struct call *call, int error)
{
    static char text[256];
    struct utsname system;

    if (uname(&system) == 0 && kernel_is_too_old(system.release))
        snprintf(text, sizeof text,
                 "Linux %s is too old: it lacks %s; lockfs needs Linux " KERNEL_OLDEST " or later",
                 system.release, call->name);
    else
        snprintf(text, sizeof text,
                 "the system call %s is refused (%s): allow it in the seccomp profile or sandbox%s",
                 call->name, strerror(error),
                 call->needs & KERNEL_FOR_IOCTLS ? ", and do not run lockfs under qemu-user" : "");
    return text;
}

const char *kernel_obstacle(unsigned needs)
{
    for (size_t i = 0; i < sizeof calls / sizeof *calls; i++) {
        const int error = calls[i].needs & needs ? calls[i].trial() : 0;
        if (error == ENOSYS || error == EPERM)
            return describe(&calls[i], error);
    }
    return NULL;
}

/* Wrappers around syscall(2) for system calls that some supported C libraries lack. */
#include "compat.h"

#include <assert.h>
#include <stddef.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

static_assert(sizeof(struct sys_statx) == 256 && offsetof(struct sys_statx, stx_mnt_id) == 144,
              "the layout is the kernel's");

/* Processes */

int sys_pidfd_open(pid_t pid, unsigned flags)
{
    return (int)syscall(__NR_pidfd_open, pid, flags);
}

int sys_pidfd_send_signal(int pidfd, int signal_number)
{
    return (int)syscall(__NR_pidfd_send_signal, pidfd, signal_number, NULL, 0U);
}

int sys_tgkill(pid_t pid, pid_t tid, int signal_number)
{
    return (int)syscall(__NR_tgkill, pid, tid, signal_number);
}

/* The kernel's struct linux_dirent64, with just enough room for a descriptor number as the name. */
struct listed_descriptor {
    uint64_t inode, offset;
    uint16_t bytes;
    uint8_t type;
    char name[21];
};

/* Closes the descriptors from `first` on that /proc/self/fd lists. Uses getdents64(2) directly,
 * because opendir(3) allocates memory and is not async-signal-safe. */
static int close_listed(int first)
{
    const int directory = open("/proc/self/fd", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    struct listed_descriptor entry;
    long got;

    if (directory < 0)
        return -1;
    /* Each call returns a single entry: an entry takes at least 24 bytes, so two never fit into the
     * buffer. */
    while ((got = syscall(__NR_getdents64, directory, &entry, sizeof entry)) > 0) {
        int fd = 0;
        if (entry.name[0] == '.')
            continue;
        for (const char *digit = entry.name; *digit != '\0'; digit++)
            fd = 10 * fd + (*digit - '0');
        if (fd >= first && fd != directory)
            close(fd);
    }
    close(directory);
    return (int)got;
}

/* Tries close_range(2) first, and then the list in /proc/self/fd. Calling close(2) on every
 * possible descriptor is the last resort, because some containers set the descriptor limit to a
 * billion. */
int close_from(int first)
{
    struct rlimit limit;

    if (syscall(__NR_close_range, first, ~0U, 0U) == 0 || close_listed(first) == 0)
        return 0;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0)
        return -1;
    for (rlim_t fd = (rlim_t)first; fd < limit.rlim_max; fd++)
        close((int)fd);
    return 0;
}

/* Mounts */

int sys_fsopen(const char *type, unsigned flags)
{
    return (int)syscall(__NR_fsopen, type, flags);
}

int sys_fspick(int directory, const char *path, unsigned flags)
{
    return (int)syscall(__NR_fspick, directory, path, flags);
}

int sys_fsconfig(int context, unsigned command, const char *key, const char *value)
{
    return (int)syscall(__NR_fsconfig, context, command, key, value, 0);
}

int sys_fsmount(int context, unsigned flags, unsigned attributes)
{
    return (int)syscall(__NR_fsmount, context, flags, attributes);
}

int sys_open_tree(int directory, const char *path, unsigned flags)
{
    return (int)syscall(__NR_open_tree, directory, path, flags);
}

int sys_move_mount(int from, const char *from_path, int to, const char *to_path, unsigned flags)
{
    return (int)syscall(__NR_move_mount, from, from_path, to, to_path, flags);
}

/* Old headers lack these numbers. Recent system calls are numbered in the same sequence on all
 * architectures, so the numbers can be derived from that of open_tree(2). */
enum { NR_STATMOUNT = __NR_open_tree + 29, NR_LISTMOUNT };

struct mount_request {
    uint32_t size, unused;
    uint64_t mount, parameter, namespace;
};

int sys_statmount(uint64_t namespace, uint64_t mount, struct sys_statmount *ret_status)
{
    enum { SB_BASIC = 1, MNT_BASIC = 2 };
    struct mount_request request = {sizeof request, 0, mount, SB_BASIC | MNT_BASIC, namespace};
    return (int)syscall(NR_STATMOUNT, &request, ret_status, sizeof *ret_status, 0U);
}

int sys_listmount(uint64_t namespace, uint64_t mount, uint64_t *ret_mounts, size_t count)
{
    struct mount_request request = {sizeof request, 0, mount, 0, namespace};
    return (int)syscall(NR_LISTMOUNT, &request, ret_mounts, count, 0U);
}

/* Files */

int sys_statx(int directory, const char *path, int flags, unsigned mask,
              struct sys_statx *ret_status)
{
    return (int)syscall(__NR_statx, directory, path, flags, mask, ret_status);
}

const char *base_name(const char *path)
{
    const char *slash = strrchr(path, '/');

    return slash ? slash + 1 : path;
}

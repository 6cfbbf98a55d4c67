/*
 * Creates a FUSE mount that no process serves, so that every lookup in it fails with ENOTCONN.
 *
 * A short-lived child answers requests until the kernel has permanently cached the attributes of
 * the root directory. Only then is the mount attached to its path, so nobody sees it in an
 * unfinished state.
 */
#include "dead_mount.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "fs/io/os/compat.h"

/* Returns a descriptor of a new mount that is attached nowhere, or -1. */
static int mount_detached(const char *source, int device)
{
    const unsigned attributes =
        MOUNT_ATTR_RDONLY | MOUNT_ATTR_NODEV | MOUNT_ATTR_NOSUID | MOUNT_ATTR_NOEXEC;
    char number[16];
    const char *const options[][2] = {
        {"source", source}, {"fd", number},        {"rootmode", "40755"},         {"user_id", "0"},
        {"group_id", "0"},  {"allow_other", NULL}, {"default_permissions", NULL}, {"ro", NULL},
    };
    const int context = sys_fsopen("fuse", FSOPEN_CLOEXEC);
    bool fine = context >= 0;
    int mounted = -1;

    snprintf(number, sizeof number, "%d", device);
    for (size_t i = 0; fine && i < sizeof options / sizeof *options; i++)
        fine = sys_fsconfig(context, options[i][1] ? FSCONFIG_SET_STRING : FSCONFIG_SET_FLAG,
                            options[i][0], options[i][1]) == 0;
    if (fine && sys_fsconfig(context, FSCONFIG_CMD_CREATE, NULL, NULL) == 0)
        mounted = sys_fsmount(context, FSMOUNT_CLOEXEC, attributes);
    if (context >= 0)
        close(context);
    return mounted;
}

/* Reads one FUSE request, and sends `reply` if the request has the given opcode. Returns whether
 * the reply was sent. */
static bool answer(int device, uint32_t opcode, void *reply, size_t size)
{
    union {
        struct fuse_in_header head;
        char room[FUSE_MIN_READ_BUFFER];
    } request;
    ssize_t got;

    do
        got = read(device, &request, sizeof request);
    while (got < 0 && errno == EINTR);
    if (got < (ssize_t)sizeof request.head || request.head.opcode != opcode)
        return false;
    struct fuse_out_header head = {.len = (uint32_t)(sizeof head + size),
                                   .unique = request.head.unique};
    const struct iovec parts[] = {{&head, sizeof head}, {reply, size}};
    return writev(device, parts, 2) > 0;
}

static bool serve_root(int device)
{
    const uint64_t now = (uint64_t)time(NULL);
    struct fuse_init_out init = {.major = FUSE_KERNEL_VERSION, .minor = FUSE_KERNEL_MINOR_VERSION};
    struct fuse_attr_out root = {
        .attr_valid = UINT32_MAX,
        .attr = {.ino = FUSE_ROOT_ID,
                 .mode = S_IFDIR | 0755,
                 .nlink = 2,
                 .atime = now,
                 .mtime = now,
                 .ctime = now},
    };

    return answer(device, FUSE_INIT, &init, sizeof init) &&
           answer(device, FUSE_GETATTR, &root, sizeof root);
}

bool dead_mount_make(const char *source, const char *path)
{
    struct stat status;
    const int device = open("/dev/fuse", O_RDWR | O_CLOEXEC);

    if (device < 0)
        return false;
    const int mounted = mount_detached(source, device);
    const pid_t server = mounted < 0 ? -1 : fork();
    if (server == 0) {
        /* Leave the parent process with the only descriptor of the mount. If the parent dies, the
         * mount is then destroyed, which makes this child exit too. */
        close(mounted);
        _exit(!serve_root(device));
    }
    close(device);
    if (mounted < 0)
        return false;

    const bool served = server > 0 && fstatat(mounted, "", &status, AT_EMPTY_PATH) == 0;
    if (served)
        while (waitpid(server, NULL, 0) < 0 && errno == EINTR)
            continue;
    const bool made = served && fstatat(mounted, "", &status, AT_EMPTY_PATH) == 0 &&
                      sys_move_mount(mounted, "", AT_FDCWD, path, MOVE_MOUNT_F_EMPTY_PATH) == 0;
    close(mounted);
    if (server > 0 && !served)
        waitpid(server, NULL, 0);
    return made;
}

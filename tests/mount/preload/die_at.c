/*
 * LD_PRELOAD: kills the daemon's worker process at a chosen point. Each request passes four points:
 * after it is read, after it is handled but before the commit, before its reply is written, and
 * after that. If the file $LOCKFS_TEST_POINTS has n bytes, the worker dies at the n-th point. It
 * also dies at every request that contains the word "poison".
 *
 * With LOCKFS_TEST_ACCEPTS_TWICE, the kernel appears to accept a second reply to a request.
 *
 * If the file $LOCKFS_TEST_CALLS/NAME exists, the first process to make the call NAME removes the
 * file and dies. NAME is `umount2`, or `pidfd_open` for another process, which the supervisor calls
 * right after a fork. NAME can also be `release_private`, `release_image` or `release_fences`, for
 * the return of that memory to the kernel. If the file is NAME.reload, the worker requests a reload
 * instead of dying.
 */
#include <dlfcn.h>
#include <errno.h>
#include <limits.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/uio.h>
#include <unistd.h>

#include "raw_calls.h"

/* The beginning of libfuse's struct fuse_buf. */
struct buffer {
    size_t size;
    int flags;
    void *mem;
};

void fuse_session_process_buf(void *session, const struct buffer *buffer);

static void pass_point(void)
{
    const char *path = getenv("LOCKFS_TEST_POINTS");
    const int error = errno;
    struct stat status;
    if (path && stat(path, &status) == 0 && status.st_size > 0 &&
        truncate(path, status.st_size - 1) == 0 && status.st_size == 1)
        raise(SIGKILL);
    errno = error;
}

void fuse_session_process_buf(void *session, const struct buffer *buffer)
{
    void (*real)(void *, const struct buffer *) = dlsym(RTLD_NEXT, "fuse_session_process_buf");
    real(session, buffer);
    if (memmem(buffer->mem, buffer->size, "poison", 6))
        raise(SIGKILL);
    pass_point();
}

static bool is_fuse(int fd)
{
    struct stat status;
    return fstat(fd, &status) == 0 && status.st_rdev == makedev(10, 229);
}

ssize_t read(int fd, void *bytes, size_t len)
{
    const ssize_t got = syscall(SYS_read, fd, bytes, len);
    if (got > 0 && is_fuse(fd))
        pass_point();
    return got;
}

ssize_t writev(int fd, const struct iovec *parts, int count)
{
    if (!is_fuse(fd))
        return syscall(SYS_writev, fd, parts, count);
    pass_point();
    const ssize_t written = syscall(SYS_writev, fd, parts, count);
    pass_point();
    return written;
}

ssize_t write(int fd, const void *bytes, size_t len)
{
    const ssize_t written = syscall(SYS_write, fd, bytes, len);
    return written < 0 && errno == ENOENT && getenv("LOCKFS_TEST_ACCEPTS_TWICE") ? (ssize_t)len
                                                                                 : written;
}

static void pass_call(const char *name)
{
    const char *folder = getenv("LOCKFS_TEST_CALLS");
    char path[PATH_MAX];
    if (folder && snprintf(path, sizeof path, "%s/%s", folder, name) > 0 && unlink(path) == 0)
        raise(SIGKILL);
    if (folder && snprintf(path, sizeof path, "%s/%s.reload", folder, name) > 0 &&
        unlink(path) == 0)
        kill(getpid(), SIGUSR2);
}

int umount2(const char *path, int flags)
{
    pass_call("umount2");
    return (int)syscall(SYS_umount2, path, flags);
}

/* The worker keeps its checkpoint in the file "lockfs-shared". */
static bool is_in_image(const void *address)
{
    FILE *maps = fopen("/proc/self/maps", "re");
    char line[PATH_MAX];
    bool is_found = false;
    while (maps && !is_found && fgets(line, sizeof line, maps)) {
        char *end;
        is_found = strtoul(line, &end, 16) <= (unsigned long)address &&
                   (unsigned long)address < strtoul(end + 1, NULL, 16) &&
                   strstr(line, "lockfs-shared");
    }
    if (maps)
        fclose(maps);
    return is_found;
}

/* Dies after the call, and only if that has released more than a few stray pages. */
int madvise(void *address, size_t bytes, int advice)
{
    const int result = (int)syscall(SYS_madvise, address, bytes, advice);
    if (bytes >= 64 << 10 && advice == MADV_DONTNEED)
        pass_call("release_private");
    if (bytes >= 64 << 10 && advice == MADV_REMOVE)
        pass_call(is_in_image(address) ? "release_image" : "release_fences");
    return result;
}

static bool refuses_call(long number, const long *arguments)
{
    if (number == SYS_pidfd_open && (pid_t)arguments[0] != getpid())
        pass_call("pidfd_open");
    return false;
}

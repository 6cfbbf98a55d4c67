/*
 * LD_PRELOAD: logs reads of extended attributes whose names begin with $LOCKFS_TEST_XATTR, by
 * appending each name to the file $LOCKFS_TEST_NOTES. After a process has made $LOCKFS_TEST_READS
 * such reads, further ones fail with the errno $LOCKFS_TEST_ERRNO.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/xattr.h>
#include <unistd.h>

static bool may_read(const char *name)
{
    static long reads;
    const char *prefix = getenv("LOCKFS_TEST_XATTR");
    const char *notes = getenv("LOCKFS_TEST_NOTES");
    const char *most = getenv("LOCKFS_TEST_READS");
    const char *error = getenv("LOCKFS_TEST_ERRNO");

    if (prefix == NULL || strncmp(name, prefix, strlen(prefix)) != 0)
        return true;
    if (notes != NULL) {
        const int fd = open(notes, O_WRONLY | O_APPEND | O_CLOEXEC);
        if (fd < 0 || dprintf(fd, "%s\n", name) < 0)
            abort();
        close(fd);
    }
    if (most == NULL || error == NULL || reads++ < strtol(most, NULL, 10))
        return true;
    errno = (int)strtol(error, NULL, 10);
    return false;
}

ssize_t getxattr(const char *path, const char *name, void *value, size_t size)
{
    return may_read(name) ? syscall(SYS_getxattr, path, name, value, size) : -1;
}

ssize_t lgetxattr(const char *path, const char *name, void *value, size_t size)
{
    return may_read(name) ? syscall(SYS_lgetxattr, path, name, value, size) : -1;
}

ssize_t fgetxattr(int fd, const char *name, void *value, size_t size)
{
    return may_read(name) ? syscall(SYS_fgetxattr, fd, name, value, size) : -1;
}

/*
 * LD_PRELOAD: appends a byte to the file $LOCKFS_TEST_NOTES for each FUSE request, namely its
 * opcode, and a zero for each fsync(2) and fdatasync(2). It leaves out FORGET, for which nobody
 * waits, and whose number depends on when the kernel drops its inodes.
 */
#include <fcntl.h>
#include <linux/fuse.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static void note(uint8_t code)
{
    const char *path = getenv("LOCKFS_TEST_NOTES");
    const int fd = path ? open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0666) : -1;

    if (fd < 0 || write(fd, &code, 1) != 1)
        abort();
    close(fd);
}

ssize_t read(int fd, void *bytes, size_t size)
{
    const ssize_t got = syscall(SYS_read, fd, bytes, size);
    struct fuse_in_header header;
    struct stat file;

    if (got < (ssize_t)sizeof header)
        return got;
    memcpy(&header, bytes, sizeof header);
    if (header.len == got && fstat(fd, &file) == 0 && S_ISCHR(file.st_mode) &&
        header.opcode != FUSE_FORGET && header.opcode != FUSE_BATCH_FORGET)
        note((uint8_t)header.opcode);
    return got;
}

int fsync(int fd)
{
    note(0);
    return (int)syscall(SYS_fsync, fd);
}

int fdatasync(int fd)
{
    note(0);
    return (int)syscall(SYS_fdatasync, fd);
}

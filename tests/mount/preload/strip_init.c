/*
 * LD_PRELOAD: clears flags in the kernel's FUSE_INIT request, for example to imitate a kernel that
 * cannot forward locks. $LOCKFS_TEST_STRIP is a 64-bit mask of the flags to clear; its upper half
 * applies to `flags2`.
 */
#include <linux/fuse.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

ssize_t __read_chk(int fd, void *buffer, size_t size, size_t buffer_size);

static ssize_t strip(ssize_t got, void *buffer)
{
    const char *mask = getenv("LOCKFS_TEST_STRIP");
    struct fuse_in_header header;
    /* An old linux/fuse.h lacks `flags2`. */
    struct {
        uint32_t major, minor, max_readahead, flags, flags2;
    } init = {0};
    if (!mask || got < (ssize_t)sizeof(header))
        return got;
    memcpy(&header, buffer, sizeof(header));
    if (header.opcode != FUSE_INIT || header.len != (size_t)got)
        return got;
    char *body = (char *)buffer + sizeof(header);
    /* Before Linux 5.17 the request ends after `flags`. */
    const size_t sent = (size_t)got - sizeof(header);
    const size_t size = sent < sizeof init ? sent : sizeof init;
    memcpy(&init, body, size);
    init.flags &= ~(uint32_t)strtoull(mask, NULL, 0);
    init.flags2 &= ~(uint32_t)(strtoull(mask, NULL, 0) >> 32);
    memcpy(body, &init, size);
    return got;
}

ssize_t read(int fd, void *buffer, size_t size)
{
    return strip(syscall(SYS_read, fd, buffer, size), buffer);
}

ssize_t __read_chk(int fd, void *buffer, size_t size, size_t buffer_size)
{
    (void)buffer_size;
    return read(fd, buffer, size);
}

ssize_t readv(int fd, const struct iovec *vector, int count)
{
    ssize_t got = syscall(SYS_readv, fd, vector, count);
    return count == 1 ? strip(got, vector[0].iov_base) : got;
}

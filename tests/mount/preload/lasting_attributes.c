/*
 * LD_PRELOAD: extends attribute cache timeouts of a few milliseconds to one hour, so that a slow
 * machine sends no more GETATTR requests than a fast one.
 */
#include <linux/fuse.h>
#include <stdbool.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

enum { NS_PER_MS = 1000000, LASTING_S = 3600 };

struct reply {
    struct fuse_out_header header;
    union {
        struct fuse_attr_out attr;
        struct fuse_entry_out entry;
    };
    struct fuse_open_out open; /* only in the reply to CREATE */
};

static bool prolong(uint64_t *seconds, uint32_t ns)
{
    if (*seconds || !ns || ns % NS_PER_MS)
        return false;
    *seconds = LASTING_S;
    return true;
}

/* A reply does not name its operation, so it is recognized by its size. */
static bool prolong_reply(struct reply *reply, size_t size)
{
    if (reply->header.len != size)
        return false;
    if (size == sizeof reply->header + sizeof reply->attr)
        return prolong(&reply->attr.attr_valid, reply->attr.attr_valid_nsec);
    return (size == sizeof reply->header + sizeof reply->entry || size == sizeof *reply) &&
           prolong(&reply->entry.attr_valid, reply->entry.attr_valid_nsec);
}

ssize_t writev(int fd, const struct iovec *parts, int count)
{
    struct reply reply = {0};
    size_t size = 0;

    for (int i = 0; i < count; size += parts[i++].iov_len)
        if (parts[i].iov_len && size + parts[i].iov_len <= sizeof reply)
            memcpy((char *)&reply + size, parts[i].iov_base, parts[i].iov_len);
    return prolong_reply(&reply, size) ? syscall(SYS_write, fd, &reply, size)
                                       : syscall(SYS_writev, fd, parts, count);
}

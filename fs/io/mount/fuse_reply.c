/*
 * Encodes the node's replies in the FUSE wire format.
 *
 * libfuse's reply functions write to the kernel immediately. To allow live restarts, however, a
 * reply must be held back until the state behind it is committed to the checkpoint (rule C18).
 * Replies are therefore encoded here, and libfuse only frees the request objects.
 */
#include "fuse_internal.h"

/* Asks the kernel not to send FLUSH when the file is closed. Linux before 5.16 ignores the flag and
 * sends FLUSH anyway, which is harmless. */
#ifndef FOPEN_NOFLUSH
#define FOPEN_NOFLUSH (1 << 5)
#endif

#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <poll.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "fs/node/local_state/tree.h"

/* A reply without its header: a structure, followed by data. Both may be empty. */
struct body {
    int error; /* a positive errno */
    union {
        struct fuse_entry_out entry;
        struct fuse_attr_out attr;
        struct fuse_open_out open;
        struct created {
            struct fuse_entry_out entry;
            struct fuse_open_out open;
        } created;
        struct fuse_write_out write;
        struct fuse_statfs_out statfs;
        struct fuse_lk_out lock;
        struct fuse_ioctl_out ioctl;
        struct fuse_poll_out poll;
        struct fuse_getxattr_out xattr;
    } fixed;
    size_t fixed_len;
    struct span data;
};

/* A body that consists of one member of `fixed`, with the given initializer. */
#define BODY(member, ...)                                                                          \
    ((struct body){.fixed.member = __VA_ARGS__,                                                    \
                   .fixed_len = sizeof((struct body *)0)->fixed.member})

/* Whether an error may be sent to the caller. ENOSYS would permanently disable the operation, a
 * number of 512 or more would hang the caller, and EINTR without a real interrupt would make
 * callers retry. */
static bool is_allowed_errno(int error, const struct fuse_slot *slot)
{
    switch (-error) {
    case EPERM:
    case ENOENT:
    case EIO:
    case EBADF:
    case EAGAIN:
    case EACCES:
    case EBUSY:
    case EEXIST:
    case ENOTDIR:
    case EISDIR:
    case EINVAL:
    case EFBIG:
    case ENOSPC:
    case EROFS:
    case EDEADLK:
    case ENAMETOOLONG:
    case ENOLCK:
    case ENOTEMPTY:
    case ENODATA:
    case ETIMEDOUT:
    case EOPNOTSUPP:
    case ESTALE:
    case EDQUOT:
    case EMLINK:
    case ESPIPE:
    case EINPROGRESS:
        return true;
    case EINTR:
        return slot->interrupted;
    case EALREADY:
    case ECANCELED:
    case EXDEV:
    case ETIME:
        return slot->op == NODE_OP_IOC_BEGIN_RUN;
    default:
        return false;
    }
}

/* Converts a Unix time that is counted in units of 1/`per_s` seconds. */
static struct timespec timespec_of(int64_t time, int64_t per_s)
{
    int64_t rest = time % per_s;

    if (rest < 0)
        rest += per_s;
    return (struct timespec){.tv_sec = (time - rest) / per_s,
                             .tv_nsec = rest * (1000000000 / per_s)};
}

static mode_t type_bits(enum node_file_type type)
{
    return type == NODE_DIRECTORY ? S_IFDIR : type == NODE_SYMLINK ? S_IFLNK : S_IFREG;
}

static struct fuse_attr attr_of(const struct node_attr *attr)
{
    const struct timespec modified = attr->set_mtime_ns
                                         ? timespec_of(attr->set_mtime_ns, 1000000000)
                                         : timespec_of(attr->mtime_ms, 1000);
    const struct timespec changed = timespec_of(attr->ctime_ms, 1000);

    assert((attr->mode & ~07777u) == 0);
    return (struct fuse_attr){
        .ino = attr->ino,
        .mode = attr->mode | type_bits(attr->type),
        .nlink = attr->nlink,
        .uid = attr->uid,
        .gid = attr->gid,
        .size = attr->size,
        .blksize = 4096,
        .blocks = (attr->size + 511) / 512,
        .atime = (uint64_t)modified.tv_sec,
        .atimensec = (uint32_t)modified.tv_nsec,
        .mtime = (uint64_t)modified.tv_sec,
        .mtimensec = (uint32_t)modified.tv_nsec,
        .ctime = (uint64_t)changed.tv_sec,
        .ctimensec = (uint32_t)changed.tv_nsec,
    };
}

static uint32_t fraction_ns(uint32_t ms)
{
    return ms % 1000 * 1000000;
}

static struct fuse_entry_out entry_of(const struct node_reply *reply)
{
    assert(reply->inode != 0);
    return (struct fuse_entry_out){
        .nodeid = reply->inode,
        .attr = attr_of(&reply->attr),
        .attr_valid = reply->attr_valid_ms / 1000,
        .attr_valid_nsec = fraction_ns(reply->attr_valid_ms),
        .entry_valid = reply->entry_valid_ms / 1000,
        .entry_valid_nsec = fraction_ns(reply->entry_valid_ms),
    };
}

static struct fuse_open_out open_of(const struct fuse_io *io, const struct fuse_slot *slot,
                                    const struct node_reply *reply)
{
    struct fuse_open_out file = {.fh = reply->handle};

    assert(fuse_io__is_handle(io, reply->handle));
    /* Bypass the page cache, because other nodes change file contents without this kernel's
     * knowledge. */
    if (slot->op != NODE_OP_OPENDIR)
        file.open_flags |= FOPEN_DIRECT_IO;
    if (reply->no_flush)
        file.open_flags |= FOPEN_NOFLUSH;
    return file;
}

static struct body created_body(struct fuse_io *io, const struct fuse_slot *slot,
                                const struct node_reply *reply)
{
    struct created created = {entry_of(reply), open_of(io, slot, reply)};

    checkpoint_mark(io->pollers_checkpointed, (uint32_t)reply->handle);
    if (reply->entry_valid_ms && io->caches_names)
        io->pollers[(uint32_t)reply->handle].cached = reply->inode;
    else if (reply->entry_valid_ms)
        created.entry = (struct fuse_entry_out){.nodeid = reply->inode, .attr = created.entry.attr};
    return BODY(created, created);
}

static struct body ioctl_body(const void *data, size_t len)
{
    struct body body = BODY(ioctl, {.result = 0});

    body.data = (struct span){.data = data, .len = len};
    return body;
}

static struct body number_body(const struct fuse_slot *slot, const uint64_t *number)
{
    const unsigned ready = POLLIN | POLLOUT | POLLRDNORM | POLLWRNORM;

    if (slot->op == NODE_OP_POLL)
        return BODY(poll, {.revents = *number == 1 ? ready | POLLERR | POLLHUP : ready});
    assert(slot->op == NODE_OP_IOC_TOKEN || slot->op == NODE_OP_IOC_LEASE ||
           slot->op == NODE_OP_IOC_REVOKE);
    return ioctl_body(number, sizeof *number);
}

static struct body data_body(const struct fuse_slot *slot, struct span data)
{
    bool xattr = slot->op == NODE_OP_GETXATTR || slot->op == NODE_OP_LISTXATTR;

    /* Cut the symlink's target at the first NUL. A forged command in the log could have put one
     * there. */
    if (slot->op == NODE_OP_READLINK)
        return (struct body){.data = {.data = data.data, .len = strnlen(data.data, data.len)}};
    /* The data may be shorter than the ioctl's structure, and is sent without padding. The kernel
     * then leaves the rest of the caller's structure unchanged. */
    if (node_op_has_structure((enum node_op)slot->op))
        return ioctl_body(data.data, data.len);
    if (xattr && slot->size == 0)
        return BODY(xattr, {.size = (uint32_t)data.len});
    if (xattr && data.len > slot->size)
        return (struct body){.error = ERANGE};
    assert(xattr || slot->op == NODE_OP_READ);
    assert(data.len <= slot->size);
    return (struct body){.data = data};
}

static struct body dirents_body(struct fuse_io *io, const struct fuse_slot *slot,
                                const struct node_reply *reply)
{
    size_t room = slot->size < sizeof io->dirents ? slot->size : sizeof io->dirents;
    size_t used = 0;

    for (size_t i = 0; i < reply->dirents_count; i++) {
        const struct node_dirent *dirent = &reply->dirents[i];
        struct stat stat = {
            .st_ino = dirent->ino,
            .st_mode = type_bits(dirent->type),
        };
        char name[LIMIT_NAME_BYTES + 1];

        assert(dirent->name.len > 0 && dirent->name.len < sizeof name);
        memcpy(name, dirent->name.data, dirent->name.len);
        name[dirent->name.len] = '\0';
        size_t size = fuse_add_direntry(slot->request, io->dirents + used, room - used, name, &stat,
                                        (off_t)dirent->next);
        if (size > room - used)
            break;
        used += size;
    }
    /* Fail if not even one entry fits, since an empty reply would mean the end of the directory. */
    if (used == 0 && reply->dirents_count > 0)
        return (struct body){.error = EINVAL};
    return (struct body){.data = {.data = io->dirents, .len = used}};
}

static struct fuse_kstatfs statfs_of(const struct node_statfs *statfs)
{
    return (struct fuse_kstatfs){
        .bsize = 4096,
        .frsize = 4096,
        .blocks = statfs->blocks,
        .bfree = statfs->blocks_free,
        .bavail = statfs->blocks_free,
        .files = statfs->files,
        .ffree = statfs->files_free,
        .namelen = LIMIT_NAME_BYTES,
    };
}

static struct fuse_file_lock lock_of(const struct node_reply *reply)
{
    if (reply->number == NODE_FLOCK_UNLOCK)
        return (struct fuse_file_lock){.type = F_UNLCK};
    return (struct fuse_file_lock){.type = reply->number == NODE_FLOCK_SHARED ? F_RDLCK : F_WRLCK,
                                   .start = reply->range_start,
                                   .end = MIN(reply->range_end, (uint64_t)INT64_MAX),
                                   .pid = reply->pid};
}

static struct body body_of(struct fuse_io *io, const struct fuse_slot *slot,
                           const struct node_reply *reply)
{
    const struct body empty = {.error = 0};

    switch (reply->type) {
    case NODE_REPLY_ERROR:
        assert(is_allowed_errno(reply->error, slot));
        return (struct body){.error = fuse_io__errno((enum node_op)slot->op, reply->error)};
    case NODE_REPLY_DONE:
        return node_op_is_ioctl((enum node_op)slot->op) ? ioctl_body(NULL, 0) : empty;
    case NODE_REPLY_ENTRY:
        return BODY(entry, entry_of(reply));
    case NODE_REPLY_ATTR:
        return BODY(attr, {.attr = attr_of(&reply->attr),
                           .attr_valid = reply->attr_valid_ms / 1000,
                           .attr_valid_nsec = fraction_ns(reply->attr_valid_ms)});
    case NODE_REPLY_OPENED:
        assert(slot->op == NODE_OP_OPEN || slot->op == NODE_OP_OPENDIR);
        return BODY(open, open_of(io, slot, reply));
    case NODE_REPLY_CREATED:
        assert(slot->op == NODE_OP_CREATE);
        return created_body(io, slot, reply);
    case NODE_REPLY_DATA:
        return data_body(slot, reply->data);
    case NODE_REPLY_WRITTEN:
        assert(slot->op == NODE_OP_WRITE);
        return BODY(write, {.size = (uint32_t)reply->number});
    case NODE_REPLY_DIRENTS:
        assert(slot->op == NODE_OP_READDIR);
        return dirents_body(io, slot, reply);
    case NODE_REPLY_STATFS:
        return BODY(statfs, {.st = statfs_of(&reply->statfs)});
    case NODE_REPLY_NUMBER:
        return number_body(slot, &reply->number);
    case NODE_REPLY_LOCK:
        assert(slot->op == NODE_OP_GETLK);
        return BODY(lock, {.lk = lock_of(reply)});
    }
    assert(false);
    return empty;
}

static void send_body(struct fuse_io *io, uint64_t unique, const struct body *body, uint32_t slot)
{
    struct fuse_out_header head = {.len =
                                       (uint32_t)(sizeof head + body->fixed_len + body->data.len),
                                   .error = -body->error,
                                   .unique = unique};
    const struct iovec parts[] = {{&head, sizeof head},
                                  {(void *)(uintptr_t)&body->fixed, body->fixed_len},
                                  {(void *)(uintptr_t)body->data.data, body->data.len}};

    fuse_io__write(io, parts, 3, slot);
}

/*
 * Makes the kernel pass the next GETATTR reply for `inode` to the caller without storing it. The
 * kernel does that if the attributes were invalidated while the request was under way.
 *
 * This keeps the stored size of a control file from becoming 0. With that size, sendfile(2) and
 * splice(2) would send no READ, and so would miss errors and any text that the file gets later.
 */
static void keep_stored_size(struct fuse_io *io, uint64_t inode)
{
    struct fuse_notify_inval_inode_out notice = {.ino = inode, .off = -1};

    fuse_io__notify(io, FUSE_NOTIFY_INVAL_INODE, &notice, sizeof notice);
}

void fuse_io__send(struct fuse_io *io, struct fuse_slot *slot, const struct node_reply *reply)
{
    const struct body body = body_of(io, slot, reply);

    if (reply->type == NODE_REPLY_ATTR && tree_is_control(slot->inode) &&
        reply->attr.type == NODE_FILE && !reply->attr.size)
        keep_stored_size(io, slot->inode);
    fuse_reply_none(slot->request);
    slot->request = NULL;
    send_body(io, slot->unique, &body, reply->slot);
}

static void send_without_slot(fuse_req_t request, const struct body *body)
{
    struct fuse_io *io = fuse_req_userdata(request);
    const struct fuse_in_header *asked = io->buffer.mem;

    fuse_reply_none(request);
    send_body(io, asked->unique, body, FUSE_NO_SLOT);
}

void fuse_io__send_status(fuse_req_t request, int error)
{
    send_without_slot(request, &(struct body){.error = error});
}

void fuse_io__send_no_handle(fuse_req_t request)
{
    send_without_slot(request, &BODY(open, {.fh = 0}));
}

void fuse_io__notify(struct fuse_io *io, int code, void *notice, size_t len)
{
    struct fuse_out_header head = {.len = (uint32_t)(sizeof head + len), .error = code};
    const struct iovec parts[] = {{&head, sizeof head}, {notice, len}};

    fuse_io__write(io, parts, 2, FUSE_NO_SLOT);
}

int fuse_io__errno(enum node_op op, int error)
{
    /* close(2) never fails. Programs would take an error to mean lost data, and the locks are
     * released in any case. */
    if (op == NODE_OP_FLUSH)
        return 0;
    return op == NODE_OP_SETLK && error == -ENOLCK ? ETIMEDOUT : -error;
}

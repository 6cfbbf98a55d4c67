/*
 * The libfuse callbacks, which convert each FUSE request into an event for the node.
 *
 * If a callback is missing, libfuse replies ENOSYS, and from then on the kernel handles that
 * operation itself for the whole mount. Callbacks are therefore omitted only where this is
 * harmless: access (the mount has default_permissions), bmap, fallocate (fails with EOPNOTSUPP),
 * copy_file_range (falls back to read and write) and lseek.
 */
#include "fs/io/os/compat.h"
#include "fs/node/local_state/tree.h"
#include "fuse_internal.h"

#include <errno.h>
#include <linux/fuse.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>

#include "fs/io/os/logging.h"
#include "fs/lockfs.h"
#include "program_names.h"

static struct node_event request_event(fuse_req_t request, enum node_op op, fuse_ino_t inode)
{
    const struct fuse_ctx *caller = fuse_req_ctx(request);
    struct fuse_io *io = fuse_req_userdata(request);
    struct node_event event;

    io->shortages = proc_shortages();
    memset(&event, 0, sizeof event); /* an initialiser need not clear all of a union */
    event.type = NODE_EVENT_REQUEST;
    event.request.op = op;
    /* This is a thread ID. identify() replaces it for requests that need the process. */
    event.request.process.pid = (uint32_t)caller->pid;
    event.request.thread = (uint32_t)caller->pid;
    event.request.uid = caller->uid;
    event.request.gid = caller->gid;
    event.request.account =
        accounts_owner(&io->accounts, io->readable.loop, caller->uid, uv_now(io->readable.loop));
    event.request.inode = inode;
    return event;
}

/* Finds the process of the calling thread. If that fails, the PID is 0. */
static void identify(fuse_req_t request, struct process *ret_process)
{
    struct fuse_io *io = fuse_req_userdata(request);

    process_cache_identify(&io->processes, (uint32_t)fuse_req_ctx(request)->pid,
                           uv_now(io->readable.loop), ret_process);
}

static struct node_needs needs_of(const struct fuse_io *io, const struct node_request *asked)
{
    return io->handler->needs(io->context, asked);
}

/* Looks up the information about the caller that `needs` asks for, and submits the request to the
 * node. If `needs` asks for the caller's ancestor processes or PID namespace, identify() must have
 * been called first. */
static void submit_with(fuse_req_t request, struct node_event *event,
                        const struct node_needs *needs, size_t size)
{
    fuse_io__add_facts(request, &event->request, needs);
    fuse_io__submit(fuse_req_userdata(request), request, event, size);
}

static void submit(fuse_req_t request, struct node_event *event)
{
    const struct node_needs needs = needs_of(fuse_req_userdata(request), &event->request);

    submit_with(request, event, &needs, 0);
}

/* Submits a request that only reads. Its process is identified only if the answer depends on it. */
static void submit_query(fuse_req_t request, struct node_event *event, size_t size)
{
    const struct node_needs needs = needs_of(fuse_req_userdata(request), &event->request);

    if (needs.ancestors)
        identify(request, &event->request.process);
    submit_with(request, event, &needs, size);
}

/* Passes a request that closes a file to the node, and replies to the kernel immediately. No
 * request slot is used, because slots can run out and a close must never be refused (rule C7). */
static void give_up(fuse_req_t request, struct node_event *event)
{
    event->request.slot = NODE_NO_SLOT;
    fuse_io__deliver(fuse_req_userdata(request), event);
    fuse_io__send_status(request, 0);
}

static struct span name_span(const char *name)
{
    return (struct span){.data = name, .len = strlen(name)};
}

/* Builds the event for a request that creates or removes a name. Such events always identify the
 * calling process. */
static struct node_event change_event(fuse_req_t request, enum node_op op, fuse_ino_t parent,
                                      const char *name)
{
    struct node_event event = request_event(request, op, parent);

    identify(request, &event.request.process);
    event.request.name = name_span(name);
    return event;
}

static bool is_of_flock_blocker(fuse_req_t request)
{
    return fuse_req_ctx(request)->uid == 0 && fuse_req_ctx(request)->gid == FLOCK_BLOCKER_GID;
}

/* Names and attributes */

static void op_lookup(fuse_req_t request, fuse_ino_t parent, const char *name)
{
    struct node_event event = request_event(request, NODE_OP_LOOKUP, parent);

    event.request.name = name_span(name);
    submit_query(request, &event, 0);
}

static void forget(struct fuse_io *io, fuse_ino_t inode, uint64_t count)
{
    struct node_event event = {.type = NODE_EVENT_FORGET,
                               .forget = {.inode = inode, .count = count}};

    fuse_io__deliver(io, &event);
}

static void op_forget(fuse_req_t request, fuse_ino_t inode, uint64_t count)
{
    forget(fuse_req_userdata(request), inode, count);
    fuse_reply_none(request);
}

static void op_forget_multi(fuse_req_t request, size_t count, struct fuse_forget_data *forgets)
{
    for (size_t i = 0; i < count; i++)
        forget(fuse_req_userdata(request), forgets[i].ino, forgets[i].nlookup);
    fuse_reply_none(request);
}

static void op_getattr(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info *file)
{
    struct node_event event = request_event(request, NODE_OP_GETATTR, inode);

    event.request.getattr.may_be_stale = is_of_flock_blocker(request);
    event.request.getattr.seeks_end = file != NULL; /* fstat(2) does not pass its handle */
    submit_query(request, &event, 0);
}

/* Converts a time to nanoseconds. The time is clamped to 250 years before or after 1970, because an
 * overflow could make a lockfile dated far in the future look old. */
static int64_t ns_of(const struct timespec *time)
{
    const int64_t seconds_max = INT64_C(250) * 365 * 24 * 3600;

    if (time->tv_sec < -seconds_max || time->tv_sec > seconds_max)
        return (time->tv_sec < 0 ? -seconds_max : seconds_max) * 1000000000;
    return (int64_t)time->tv_sec * 1000000000 + time->tv_nsec;
}

static void op_setattr(fuse_req_t request, fuse_ino_t inode, struct stat *attr, int to_set,
                       struct fuse_file_info *file)
{
    struct node_event event = request_event(request, NODE_OP_SETATTR, inode);
    const int times = FUSE_SET_ATTR_ATIME | FUSE_SET_ATTR_MTIME;

    event.request.handle = file != NULL ? file->fh : 0;
    if (to_set & FUSE_SET_ATTR_MODE)
        event.request.setattr.valid |= NODE_SET_MODE;
    if (to_set & FUSE_SET_ATTR_UID)
        event.request.setattr.valid |= NODE_SET_UID;
    if (to_set & FUSE_SET_ATTR_GID)
        event.request.setattr.valid |= NODE_SET_GID;
    if (to_set & FUSE_SET_ATTR_SIZE)
        event.request.setattr.valid |= NODE_SET_SIZE;
    if (to_set & times)
        event.request.setattr.valid |= NODE_SET_TIMES;
    if (to_set & FUSE_SET_ATTR_MTIME)
        event.request.setattr.valid |=
            to_set & FUSE_SET_ATTR_MTIME_NOW ? NODE_SET_MTIME_NOW : NODE_SET_MTIME;
    identify(request, &event.request.process);
    if ((to_set & FUSE_SET_ATTR_MTIME) && !(to_set & FUSE_SET_ATTR_MTIME_NOW))
        event.request.setattr.mtime_ns = ns_of(&attr->st_mtim);
    event.request.mode = attr->st_mode & 07777;
    event.request.setattr.uid = attr->st_uid;
    event.request.setattr.gid = attr->st_gid;
    event.request.setattr.size = (uint64_t)attr->st_size;
    submit(request, &event);
}

static void op_mkdir(fuse_req_t request, fuse_ino_t parent, const char *name, mode_t mode)
{
    struct node_event event = change_event(request, NODE_OP_MKDIR, parent, name);

    event.request.mode = mode & 07777;
    submit(request, &event);
}

static void op_rmdir(fuse_req_t request, fuse_ino_t parent, const char *name)
{
    struct node_event event = change_event(request, NODE_OP_RMDIR, parent, name);

    submit(request, &event);
}

static void op_unlink(fuse_req_t request, fuse_ino_t parent, const char *name)
{
    struct node_event event = change_event(request, NODE_OP_UNLINK, parent, name);

    submit(request, &event);
}

static void op_rename(fuse_req_t request, fuse_ino_t parent, const char *name,
                      fuse_ino_t new_parent, const char *new_name, unsigned flags)
{
    struct node_event event = request_event(request, NODE_OP_RENAME, parent);

    /* RENAME_EXCHANGE and the other flags are not supported. Programs can do without them. */
    if ((flags & ~(unsigned)RENAME_NOREPLACE) != 0) {
        fuse_io__send_status(request, EINVAL);
        return;
    }
    identify(request, &event.request.process);
    event.request.name = name_span(name);
    event.request.rename.inode = new_parent;
    event.request.rename.name = name_span(new_name);
    event.request.rename.no_replace = (flags & RENAME_NOREPLACE) != 0;
    submit(request, &event);
}

static void op_link(fuse_req_t request, fuse_ino_t inode, fuse_ino_t new_parent,
                    const char *new_name)
{
    struct node_event event = change_event(request, NODE_OP_LINK, new_parent, new_name);

    event.request.link.inode = inode;
    submit(request, &event);
}

static void op_symlink(fuse_req_t request, const char *target, fuse_ino_t parent, const char *name)
{
    struct node_event event = change_event(request, NODE_OP_SYMLINK, parent, name);

    event.request.symlink.target = name_span(target);
    submit(request, &event);
}

static void op_readlink(fuse_req_t request, fuse_ino_t inode)
{
    struct node_event event = request_event(request, NODE_OP_READLINK, inode);

    submit(request, &event);
}

static void op_mknod(fuse_req_t request, fuse_ino_t parent, const char *name, mode_t mode,
                     dev_t device)
{
    struct node_event event = change_event(request, NODE_OP_MKNOD, parent, name);

    (void)device;
    event.request.mknod.regular = S_ISREG(mode);
    event.request.mode = mode & 07777;
    submit(request, &event);
}

static void op_statfs(fuse_req_t request, fuse_ino_t inode)
{
    struct node_event event = request_event(request, NODE_OP_STATFS, inode);
    const struct fuse_io *io = fuse_req_userdata(request);

    /* A fake STATFS from fuse_io__make_request(), which only wants the request object. */
    if (io->reviving)
        io->reviving->request = request;
    else
        submit(request, &event);
}

/* Files */

static bool opens_to_write(const struct fuse_file_info *file)
{
    return (file->flags & O_ACCMODE) != O_RDONLY;
}

static void op_create(fuse_req_t request, fuse_ino_t parent, const char *name, mode_t mode,
                      struct fuse_file_info *file)
{
    struct node_event event = change_event(request, NODE_OP_CREATE, parent, name);

    event.request.mode = mode & 07777;
    event.request.open.opener = program_is_mv(&event.request.process) ? OPENER_MV : OPENER_OTHER;
    event.request.open.exclusive = (file->flags & O_EXCL) != 0;
    event.request.open.unnamed = (file->flags & (O_ACCMODE | LOCKFS_O_UNNAMED)) == LOCKFS_O_UNNAMED;
    event.request.open.truncate = (file->flags & O_TRUNC) != 0;
    event.request.open.write = opens_to_write(file);
    submit(request, &event);
}

static void op_open(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info *file)
{
    struct node_event event = request_event(request, NODE_OP_OPEN, inode);

    identify(request, &event.request.process);
    event.request.open.write = opens_to_write(file);
    event.request.open.truncate = (file->flags & O_TRUNC) != 0;
    submit(request, &event);
}

/* Whether the current READ fills the page cache. All files are opened for direct I/O, and an
 * ordinary read(2) carries a lock owner. The kernel still uses its cache for mmap(2), splice(2) and
 * similar calls, and those READs carry no lock owner. */
static bool reads_into_cache(const struct fuse_io *io)
{
    struct fuse_read_in asked;

    memcpy(&asked, (const char *)io->buffer.mem + sizeof(struct fuse_in_header), sizeof asked);
    return (asked.read_flags & FUSE_READ_LOCKOWNER) == 0;
}

static void op_read(fuse_req_t request, fuse_ino_t inode, size_t size, off_t offset,
                    struct fuse_file_info *file)
{
    struct fuse_io *io = fuse_req_userdata(request);
    struct node_event event = request_event(request, NODE_OP_READ, inode);

    event.request.handle = file->fh;
    event.request.read.offset = (uint64_t)offset;
    event.request.read.size = (uint32_t)size;
    if (reads_into_cache(io))
        fuse_io__submit_cached_read(io, request, &event);
    else
        submit_query(request, &event, size);
}

static void op_write(fuse_req_t request, fuse_ino_t inode, const char *data, size_t size,
                     off_t offset, struct fuse_file_info *file)
{
    const struct fuse_io *io = fuse_req_userdata(request);
    struct node_event event = request_event(request, NODE_OP_WRITE, inode);

    event.request.handle = file->fh;
    event.request.write.offset = (uint64_t)offset;
    event.request.write.append = (file->flags & O_APPEND) != 0;
    event.request.write.data = (struct span){.data = data, .len = size};
    const struct node_needs needs = needs_of(io, &event.request);
    /* Identify the writing process if the node needs facts about it, or if it writes to a control
     * file. Such a write may change a setting or a member, and the cluster's history records which
     * process did that. It also records who was refused a lockfile, which any small file may have
     * become by the time the write is applied. */
    if ((tree_is_control(inode) && tree_control(inode) != CONTROL_TOKEN) ||
        (inode & TREE_ORDINARY && offset <= LIMIT_LOCKFILE_BYTES) || needs.ancestors ||
        needs.pid_namespace)
        identify(request, &event.request.process);
    submit_with(request, &event, &needs, 0);
}

static void op_flush(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info *file)
{
    struct fuse_io *io = fuse_req_userdata(request);
    struct node_event event = request_event(request, NODE_OP_FLUSH, inode);

    event.request.handle = file->fh;
    event.request.fcntl.owner = file->lock_owner;
    const struct node_needs needs = needs_of(io, &event.request);
    if (needs.closer_pid)
        process_cache_pid(&io->processes, event.request.thread, &event.request.process.pid);
    /* Normally close(2) is answered only after its fcntl locks are released. Answer a killed
     * process at once, however: it closes its files one after another, so waiting would cost a
     * separate Raft commit for each file (promise B4). */
    if (io->slots_used < io->slots_max && needs.slot_for_flush &&
        !process_was_killed(event.request.thread))
        fuse_io__submit(io, request, &event, 0);
    else
        give_up(request, &event);
}

static void op_fsync(fuse_req_t request, fuse_ino_t inode, int data_only,
                     struct fuse_file_info *file)
{
    struct node_event event = request_event(request, NODE_OP_FSYNC, inode);

    (void)data_only;
    event.request.handle = file->fh;
    submit(request, &event);
}

static void op_release(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info *file)
{
    struct node_event event = request_event(request, NODE_OP_RELEASE, inode);

    event.request.handle = file->fh;
    fuse_io__forget_size(fuse_req_userdata(request), file->fh);
    fuse_io__set_poller(fuse_req_userdata(request), file->fh, NULL);
    give_up(request, &event);
}

/* Directories */

static void op_opendir(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info *file)
{
    struct fuse_io *io = fuse_req_userdata(request);
    struct node_event event = request_event(request, NODE_OP_OPENDIR, inode);
    int refusal = 0;

    if (is_of_flock_blocker(request) ||
        (io->blocker.needs_paths && fuse_req_ctx(request)->uid == geteuid() &&
         (file->flags & FLOCK_BLOCKER_FLAGS) == FLOCK_BLOCKER_FLAGS)) {
        fuse_io__send_no_handle(request);
        return;
    }
    if ((file->flags & (O_DIRECTORY | O_NOFOLLOW | O_NONBLOCK)) == 0) {
        identify(request, &event.request.process);
        event.request.open.opener = program_as_opener(&event.request.process, io->mount_point);
    }
    if (!io->blocker.is_enabled && event.request.open.opener != OPENER_LOCKER)
        refusal = fuse_io__refuse_unblocked(io, EPERM, (uint32_t)file->flags, event.request.thread);
    if (refusal)
        fuse_io__send_status(request, refusal);
    else
        submit(request, &event);
}

static void op_readdir(fuse_req_t request, fuse_ino_t inode, size_t size, off_t offset,
                       struct fuse_file_info *file)
{
    struct node_event event = request_event(request, NODE_OP_READDIR, inode);

    event.request.handle = file->fh;
    event.request.readdir.offset = (uint64_t)offset;
    fuse_io__submit(fuse_req_userdata(request), request, &event, size);
}

static void op_releasedir(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info *file)
{
    struct node_event event = request_event(request, NODE_OP_RELEASEDIR, inode);

    if (file->fh == 0) { /* opened by the flock blocker process, so the node has no handle for it */
        fuse_io__send_status(request, 0);
        return;
    }
    event.request.handle = file->fh;
    fuse_io__unblock_flock(fuse_req_userdata(request), file->fh);
    give_up(request, &event);
}

static void op_fsyncdir(fuse_req_t request, fuse_ino_t inode, int data_only,
                        struct fuse_file_info *file)
{
    (void)inode;
    (void)data_only;
    (void)file;
    fuse_io__send_status(request, 0); /* every acknowledged change is already durable */
}

/* Locks */

static void op_flock(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info *file, int how)
{
    struct node_event event = request_event(request, NODE_OP_FLOCK, inode);

    event.request.handle = file->fh;
    switch (how & ~LOCK_NB) {
    case LOCK_SH:
        event.request.flock.how = NODE_FLOCK_SHARED;
        break;
    case LOCK_EX:
        event.request.flock.how = NODE_FLOCK_EXCLUSIVE;
        break;
    case LOCK_UN:
        event.request.flock.how = NODE_FLOCK_UNLOCK;
        break;
    default:
        fuse_io__send_status(request, EINVAL);
        return;
    }
    if (event.request.flock.how != NODE_FLOCK_UNLOCK) {
        event.request.flock.wait = (how & LOCK_NB) == 0;
        identify(request, &event.request.process);
    }
    submit(request, &event);
}

static void read_range(struct node_request *asked, const struct fuse_file_info *file,
                       const struct flock *range)
{
    asked->handle = file->fh;
    asked->fcntl.owner = file->lock_owner;
    /* libfuse gives offsets from the start of the file. A length of 0 means that the range has no
     * end. */
    asked->fcntl.start = (uint64_t)range->l_start;
    asked->fcntl.end =
        range->l_len == 0 ? UINT64_MAX : (uint64_t)range->l_start + (uint64_t)range->l_len - 1;
    asked->fcntl.how = range->l_type == F_UNLCK   ? NODE_FLOCK_UNLOCK
                       : range->l_type == F_RDLCK ? NODE_FLOCK_SHARED
                                                  : NODE_FLOCK_EXCLUSIVE;
}

static void op_setlk(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info *file,
                     struct flock *range, int wait)
{
    struct node_event event = request_event(request, NODE_OP_SETLK, inode);

    read_range(&event.request, file, range);
    event.request.fcntl.wait = wait != 0;
    if (event.request.fcntl.how != NODE_FLOCK_UNLOCK)
        identify(request, &event.request.process);
    submit(request, &event);
}

static void op_getlk(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info *file,
                     struct flock *range)
{
    struct node_event event = request_event(request, NODE_OP_GETLK, inode);

    read_range(&event.request, file, range);
    submit(request, &event);
}

static_assert(LOCKFS_LOCKFILE == NODE_LOCKFILE && LOCKFS_IDLE_FILE == NODE_IDLE_FILE,
              "the number is passed on as it is");

static const struct {
    unsigned command;
    enum node_op op;
} ioctls[] = {
    {LOCKFS_IOC_TOKEN, NODE_OP_IOC_TOKEN},
    {LOCKFS_IOC_LEASE, NODE_OP_IOC_LEASE},
    {LOCKFS_IOC_ON_LOSS, NODE_OP_IOC_ON_LOSS},
    {LOCKFS_IOC_FORCE, NODE_OP_IOC_FORCE},
    {LOCKFS_IOC_REVOKE, NODE_OP_IOC_REVOKE},
    {LOCKFS_IOC_DEAD, NODE_OP_IOC_DEAD},
    {LOCKFS_IOC_LABEL, NODE_OP_IOC_LABEL},
    {LOCKFS_IOC_BEGIN_RUN, NODE_OP_IOC_BEGIN_RUN},
    {LOCKFS_IOC_END_RUN, NODE_OP_IOC_END_RUN},
    {LOCKFS_IOC_KEEP, NODE_OP_IOC_KEEP},
    {LOCKFS_IOC_GIVE_BACK, NODE_OP_IOC_GIVE_BACK},
    {LOCKFS_IOC_TTL, NODE_OP_IOC_TTL},
    {LOCKFS_IOC_BEGIN_CRON_RUN, NODE_OP_IOC_BEGIN_RUN},
    {LOCKFS_IOC_STANDBY, NODE_OP_IOC_STANDBY},
    {LOCKFS_IOC_SLOT, NODE_OP_IOC_SLOT},
    {LOCKFS_IOC_NESTING, NODE_OP_IOC_NESTING},
    {LOCKFS_IOC_ROLE, NODE_OP_IOC_ROLE},
};

/* Converts a lockfs ioctl into a request for the node. Unknown ioctls, and all ioctls on a
 * directory, fail with ENOTTY. 32-bit programs need no special handling, because they send the same
 * commands and data. */
static void op_ioctl(fuse_req_t request, fuse_ino_t inode, unsigned command, void *argument,
                     struct fuse_file_info *file, unsigned flags, const void *in, size_t in_size,
                     size_t out_size)
{
    const size_t size = _IOC_SIZE(command);
    size_t i = 0;

    (void)argument;
    while (i < sizeof ioctls / sizeof *ioctls && ioctls[i].command != command)
        i++;
    if (i == sizeof ioctls / sizeof *ioctls || flags & FUSE_IOCTL_DIR) {
        fuse_io__send_status(request, ENOTTY);
        return;
    }
    if ((_IOC_DIR(command) & _IOC_WRITE && in_size < size) ||
        (_IOC_DIR(command) & _IOC_READ && out_size < size)) {
        fuse_io__send_status(request, EINVAL);
        return;
    }
    struct node_event event = request_event(request, ioctls[i].op, inode);
    struct node_request *asked = &event.request;
    asked->handle = file->fh;
    if (asked->op != NODE_OP_IOC_TOKEN)
        identify(request, &asked->process);
    if (node_op_has_structure(asked->op)) {
        asked->structure = (struct span){in, size};
    } else if (asked->op == NODE_OP_IOC_ON_LOSS) {
        memcpy(&asked->signal.number, in, sizeof asked->signal.number);
        asked->signal.sender = process_sender(asked->process.pid, asked->uid);
    } else if (_IOC_DIR(command) & _IOC_WRITE) {
        memcpy(&asked->force.token, in, sizeof asked->force.token);
    }
    submit(request, &event);
}

static void op_poll(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info *file,
                    struct fuse_pollhandle *pollhandle)
{
    struct node_event event = request_event(request, NODE_OP_POLL, inode);

    event.request.handle = file->fh;
    if (pollhandle != NULL)
        fuse_io__set_poller(fuse_req_userdata(request), file->fh, pollhandle);
    submit(request, &event);
}

/* Extended attributes. Only lockfs's own attributes exist. Requests for others are rejected here
 * without involving the node, because write, ftruncate and ls cause many of them. Replying ENOSYS
 * would disable our own attributes as well. */

/* Warns if an attribute name reveals an overlayfs on top of lockfs. overlayfs asks for these
 * attributes no later than its first lookup of a file. On kernels with FUSE_PASSTHROUGH,
 * fuse_init.c prevents such a mount altogether. */
static void warn_of_overlay(const char *name)
{
    static struct report_limit limit;

    if (strncmp(name, "trusted.overlay.", 16) == 0 || strncmp(name, "user.overlay.", 13) == 0)
        report_limited(&limit, REPORT_WARNING,
                       "an overlay filesystem (overlayfs) was mounted above this mount: it grants "
                       "flock and fcntl without asking lockfs, so nothing is locked through it");
}

static bool is_own_xattr(const char *name)
{
    return strncmp(name, NAMES_XATTR_PREFIX, strlen(NAMES_XATTR_PREFIX)) == 0;
}

static void op_getxattr(fuse_req_t request, fuse_ino_t inode, const char *name, size_t size)
{
    struct node_event event = request_event(request, NODE_OP_GETXATTR, inode);

    if (!is_own_xattr(name)) {
        /* Answer EOPNOTSUPP for SELinux labels and ACLs, so that ls(1) stops asking for them on
         * every file. */
        const bool is_unsupported =
            strcmp(name, "security.selinux") == 0 || strncmp(name, "system.", 7) == 0;
        warn_of_overlay(name);
        fuse_io__send_status(request, is_unsupported ? EOPNOTSUPP : ENODATA);
        return;
    }
    event.request.name = name_span(name);
    const struct node_needs needs = needs_of(fuse_req_userdata(request), &event.request);
    submit_with(request, &event, &needs, size);
}

static void op_listxattr(fuse_req_t request, fuse_ino_t inode, size_t size)
{
    struct node_event event = request_event(request, NODE_OP_LISTXATTR, inode);

    const struct node_needs needs = needs_of(fuse_req_userdata(request), &event.request);
    submit_with(request, &event, &needs, size);
}

static void op_setxattr(fuse_req_t request, fuse_ino_t inode, const char *name, const char *value,
                        size_t size, int flags)
{
    (void)inode;
    (void)value;
    (void)size;
    (void)flags;
    fuse_io__send_status(request, is_own_xattr(name) ? EPERM : EOPNOTSUPP);
}

static void op_removexattr(fuse_req_t request, fuse_ino_t inode, const char *name)
{
    (void)inode;
    fuse_io__send_status(request, is_own_xattr(name) ? EPERM : EOPNOTSUPP);
}

const struct fuse_lowlevel_ops fuse_io__ops = {
    .init = fuse_io__init,
    .lookup = op_lookup,
    .forget = op_forget,
    .forget_multi = op_forget_multi,
    .getattr = op_getattr,
    .setattr = op_setattr,
    .mkdir = op_mkdir,
    .rmdir = op_rmdir,
    .unlink = op_unlink,
    .rename = op_rename,
    .link = op_link,
    .symlink = op_symlink,
    .readlink = op_readlink,
    .mknod = op_mknod,
    .statfs = op_statfs,
    .create = op_create,
    .open = op_open,
    .read = op_read,
    .write = op_write,
    .flush = op_flush,
    .fsync = op_fsync,
    .release = op_release,
    .opendir = op_opendir,
    .readdir = op_readdir,
    .releasedir = op_releasedir,
    .fsyncdir = op_fsyncdir,
    .flock = op_flock,
    .setlk = op_setlk,
    .getlk = op_getlk,
    .ioctl = op_ioctl,
    .poll = op_poll,
    .getxattr = op_getxattr,
    .listxattr = op_listxattr,
    .setxattr = op_setxattr,
    .removexattr = op_removexattr,
};

/*
 * Serves the requests that read ordinary files, which behave as on a local disk (rule A6,
 * fs/state/files/inodes.h). ordinary_changes.c serves those that change them.
 *
 * The kernel knows such a file by its inode id in the lock table, so this node needs no inode
 * record for it, and no FORGET to free one. The kernel may not cache its name. An open file is a
 * handle on the internal name under which its inode is locked, so flock, fcntl and the loss of a
 * lock work as in lock directories.
 *
 * An inode that was unlinked after the kernel's LOOKUP is still served. The system call then
 * appears to have happened before the unlink, as is also possible on a local disk.
 */
#include <errno.h>

#include "operations.h"

bool operations__is_closed_or_lost(const struct requests *requests, uint64_t number)
{
    const struct handle *handle = local__handle(requests, number);
    return !handle || !handle_is_open(handle) || handle_is_lost(handle);
}

static int read_content(struct requests *requests, uint32_t slot, uint64_t id, uint64_t offset,
                        uint32_t size)
{
    struct inode_view inode;
    if (!lock_table_get_readable(requests->table, id, &inode))
        return -ESTALE;
    const size_t len =
        lock_table_read_inode(requests->table, inode.id, offset, requests->data, size);
    return local__reply_data(requests, slot, (struct span){requests->data, len});
}

/* Lists an ordinary directory. The directory position after a name is that name's id. These ids are
 * all larger than 1 and 2, which are the positions after "." and "..". */
int operations__readdir_ordinary(struct requests *requests, const struct node_request *request,
                                 uint64_t id)
{
    const uint64_t end = operations__end_of_list(requests, request);
    struct dentry_view dentry = {.id = operations__list_position(requests, request, id)};
    struct inode_view directory;
    struct lock_view lock;
    size_t count = 0;
    if (!lock_table_get_inode(requests->table, id, &directory) || !directory.links)
        return -ENOENT;
    if (!directory.parent && lock_table_get_lock(requests->table, id, &lock))
        directory.parent = lock.parent;
    for (; dentry.id < 2; dentry.id++)
        operations__add_dirent(requests, count++, (struct span){"..", dentry.id + 1},
                               ino_of_id(dentry.id ? directory.parent : id), NODE_DIRECTORY,
                               dentry.id + 1);
    while (count < LIMIT_DIRENTS &&
           lock_table_next_dentry(requests->table, id, dentry.id, &dentry) && dentry.id < end)
        if (!lockfiles_is_removed(requests, dentry.id))
            operations__add_dirent(requests, count++, (struct span){dentry.name, dentry.name_len},
                                   ino_of_id(dentry.inode), local__node_type(dentry.type),
                                   dentry.id);
    return operations__reply_dirents(requests, request, count);
}

int operations__lookup_ordinary(struct requests *requests, const struct node_request *request,
                                uint64_t id)
{
    const uint64_t found = lock_table_look_up(requests->table, id, request->name);
    if (found &&
        lockfiles_is_removed(requests, lock_table_name_id(requests->table, id, request->name)))
        return -ENOENT;
    return found ? local__reply_ordinary(requests, request, found) : -ENOENT;
}

int operations__getattr_ordinary(struct requests *requests, const struct node_request *request,
                                 uint64_t id)
{
    /* Fail the stat(2) if a link to the file is about to be undone or removed. A program whose
     * link(2) has failed checks the link count to find out whether it holds the lock anyway, and
     * must not count such a link. */
    return lockfiles_is_inode_removed(requests, id) || inflight__undoes_link_to(requests, id)
               ? -ETIMEDOUT
               : operations__getattr(requests, request);
}

int operations__getxattr_ordinary(struct requests *requests, const struct node_request *request,
                                  uint64_t id)
{
    (void)id;
    return operations__getxattr(requests, request);
}

int operations__listxattr_ordinary(struct requests *requests, const struct node_request *request,
                                   uint64_t id)
{
    /* Reply with an empty list, because `cp -a` and `mv` would try to copy any listed attribute. */
    return read_content(requests, request->slot, id, 0, 0);
}

int operations__readlink_ordinary(struct requests *requests, const struct node_request *request,
                                  uint64_t id)
{
    return read_content(requests, request->slot, id, 0, LIMIT_CONTENT_BYTES);
}

int operations__read_ordinary(struct requests *requests, const struct node_request *request,
                              uint64_t id)
{
    if (operations__is_closed_or_lost(requests, request->handle))
        return -ESTALE;
    return read_content(requests, request->slot, id, request->read.offset, request->read.size);
}

int operations__open_ordinary(struct requests *requests, const struct node_request *request,
                              uint64_t id)
{
    return request->open.truncate ? operations__change_ordinary(requests, request, id)
                                  : local__reply_ordinary(requests, request, id);
}

int operations__rename_ordinary(struct requests *requests, const struct node_request *request,
                                uint64_t id)
{
    local__notice_refused_name(requests, request, request->rename.inode, request->rename.name);
    return operations__change_ordinary(requests, request, id);
}

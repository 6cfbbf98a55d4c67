/*
 * `lockfs break` of an idle file, which is empty and not locked by anybody (rule C4). flock(1) and
 * `lockfs run` leave such files behind, and they block every program that locks by creating the
 * same name.
 */
#include <errno.h>

#include "fs/state/lock_table_internal.h"

static bool is_idle_and_empty(const struct lock_table *table, const struct inode *inode)
{
    return inode->type == FILE_PLAIN && inode->links == 1 && !inode->content_len &&
           !lock_table__locks_of(table, inode) && !lock_table__lockfile_of(table, inode);
}

/* Checks the caller's permission to remove the file. The request is an ioctl, so the kernel has
 * checked nothing. The caller's supplementary groups are not known here. */
static bool may_break(const struct command *command, const struct inode *inode,
                      struct permissions directory)
{
    const uint32_t write_bits = command->gid == directory.gid ? 020 : 022;
    return command->uid == 0 || command->uid == directory.uid ||
           ((directory.mode & write_bits) == write_bits &&
            lock_table__is_owner(inode->uid, inode->charged_user.account, command->uid,
                                 command->account));
}

static int unlink_from_root(struct applying *applying, struct span name)
{
    const struct command *command = applying->command;
    struct command unlink = *command;
    unlink.type = COMMAND_FILE_UNLINK;
    unlink.inode = LOCK_TABLE_ROOT;
    unlink.name = name;
    applying->command = &unlink;
    const int error = lock_table__change_file(applying);
    applying->command = command;
    return error;
}

int lock_table__break_idle_file(struct applying *applying)
{
    const struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    const struct inode *inode = inode_at(table, lock_table__inode(table, command->inode));
    if (inode->lock != command->lock || !is_idle_and_empty(table, inode))
        return -ENODATA;
    const uint32_t slot = inode->names.head;
    const struct dentry *dentry = dentry_at(table, slot);
    char buffer[LIMIT_NAME_BYTES];
    const struct span name = {buffer, dentry->name_len};
    chunks_read(&table->chunks, dentry->name, 0, buffer, name.len);
    if (inode->lock != LOCK_TABLE_ROOT && !inode->was_locked &&
        !lock_table__has_full_lockfile_name(table, slot))
        return -ENODATA;
    if (!may_break(command, inode,
                   lock_table__permissions(table, inode_at(table, dentry->directory))))
        return -EPERM;
    /* A program may have opened the file and be about to lock it. In the root directory a normal
     * unlink is safe, because the removed file shares its lock with the next file of that name
     * (rule C22). Elsewhere, withdraw the name, which makes that program's attempt to lock fail
     * with ESTALE (rule C19). */
    if (inode->lock == LOCK_TABLE_ROOT)
        return unlink_from_root(applying, name);
    if (lock_table__is_name_protected(applying, slot))
        return -EBUSY;
    lock_table__withdraw_name(applying, slot);
    return 0;
}

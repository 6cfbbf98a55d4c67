/*
 * Passes the lock of a file that was unlinked from the root to the next file of that name (rule
 * C22).
 *
 * Scripts often remove a file while others have it open. On a local disk the next script then
 * creates a new inode, and two scripts hold the lock on the same name at once. Here the *unlinked*
 * inode remembers its *former name*, and a file that is *recreated* under that name is locked under
 * the same lock number. Of the inodes that share a lock, the newest is the *current* one, and the
 * lock lasts as long as that inode does.
 *
 * An older inode can be deleted unless a claim is held or awaited through it. So a lock that is
 * always in use does not accumulate all its old files.
 */
#include <errno.h>

#include "fs/state/lock_table_internal.h"

/* Returns the unlinked inode that used to have the command's `name` in `directory` and still
 * remembers it, or 0. */
static uint32_t removed_file(const struct applying *applying, uint32_t directory)
{
    const struct lock_table *table = applying->table;
    return dentry_at(table, lock_table__former_name(table, directory, applying->command->name))
        ->inode;
}

static void supersede(struct lock_table *table, struct inode *inode)
{
    inode->role = ROLE_SUPERSEDED;
    lock_table__drop_dentry(table, inode->former_name);
}

void lock_table__pass_lock(struct lock_table *table, uint32_t slot, uint32_t recreated)
{
    const struct inode *inode = inode_at(table, slot);
    const enum inode_role role = inode_at(table, recreated)->role;
    lock_table__drop_dentry(table, inode->former_name);
    lock_table__set_lock_number(table, slot, lock_number_of(inode), ROLE_UNLINKED);
    lock_table__set_lock_number(table, recreated, lock_number_of(inode),
                                role == ROLE_UNLINKED ? ROLE_FLOCK_FILE : role);
}

/* Whether the name of `removed`, an unlinked file that is still locked, may be given to a file with
 * a different lock. This is allowed if `removed` had content, because programs must be able to
 * replace data files. It is never allowed for a command from a learner. */
static bool may_divert(const struct applying *applying, const struct inode *removed)
{
    return removed->content_len && !applying->learner;
}

/* Whether O_EXCL, link or symlink must fail because `lockfs lock` or `lockfs run` has reserved the
 * name by locking an unnamed file. The tool has already checked that no lockfile exists, and relies
 * on that. */
static bool is_reserved(const struct applying *applying, const struct inode *removed)
{
    return removed->awaits_name && command_can_be_undone(applying->command);
}

/* Whether a file that is being linked or renamed must keep its own lock instead of inheriting the
 * lock of its new name. A locked file keeps its lock, because two queues would have to be merged.
 * So does a file that is linked by a caller without read permission, who could otherwise lock the
 * file through the inherited lock. */
static bool keeps_own_lock(const struct applying *applying, const struct inode *inode)
{
    const struct command *command = applying->command;
    return lock_table__locks_of(applying->table, inode) ||
           (command->type == COMMAND_FILE_LINK &&
            !lock_table__may_access_current(command, inode_at(applying->table, 0), inode, 4));
}

int lock_table__take_former_name(struct applying *applying, uint32_t directory, uint32_t recreated)
{
    struct lock_table *table = applying->table;
    const uint32_t slot = removed_file(applying, directory);
    struct inode *removed = inode_at(table, slot);
    if (!slot)
        return 0;
    if (lock_table__locks_of(table, removed)) {
        const bool has_own_lock = keeps_own_lock(applying, inode_at(table, recreated));
        const bool diverts = has_own_lock || inode_at(table, recreated)->type != FILE_PLAIN;
        if (!recreated || is_reserved(applying, removed) ||
            (diverts && !may_divert(applying, removed)))
            return -EEXIST;
        if (!has_own_lock) {
            lock_table__pass_lock(table, slot, recreated);
            lock_table__relist(table, slot);
            lock_table__relist(table, recreated);
            return 0;
        }
    }
    supersede(table, removed);
    return 0;
}

int lock_table__check_former_name(const struct applying *applying, uint32_t directory)
{
    const struct inode *removed = inode_at(applying->table, removed_file(applying, directory));
    const bool diverts = applying->command->file.type != FILE_PLAIN;
    if (!lock_table__locks_of(applying->table, removed))
        return 0;
    return is_reserved(applying, removed) || (diverts && !may_divert(applying, removed)) ? -EEXIST
                                                                                         : 0;
}

void lock_table__inherit(struct applying *applying, uint32_t directory, uint32_t recreated)
{
    struct lock_table *table = applying->table;
    const uint32_t slot = removed_file(applying, directory);
    struct inode *removed = inode_at(table, slot);
    struct inode *made = inode_at(table, recreated);
    if (!slot)
        return;
    if (lock_table__locks_of(table, removed)) {
        made->awaits_name = made->awaits_name && removed->awaits_name;
        /* Copy `was_locked` from one flock file (an empty file that exists only to be locked) to
         * the next. The recreated file then counts towards the limit on unused flock files, even if
         * it is never locked itself. */
        made->was_locked = made->role == ROLE_FLOCK_FILE && removed->role == ROLE_FLOCK_FILE &&
                           removed->was_locked;
        lock_table__pass_lock(table, slot, recreated);
        lock_table__relist(table, slot);
    } else if (made->type == FILE_PLAIN && made->uid == removed->uid &&
               !(removed->mode & ~made->mode & MODE_OTHERS_READ)) {
        lock_table__pass_lock(table, slot, recreated);
    } else {
        supersede(table, removed);
    }
}

/* The caller's groups are not known here. The caller is assumed to be in the group of the file that
 * it has opened, unless that file grants the permission to everybody. */
bool lock_table__may_access_current(const struct command *command, const struct inode *opened,
                                    const struct inode *current, uint32_t right)
{
    const bool is_in_group = opened->id && opened->gid == current->gid && !(opened->mode & right);
    return !command->uid || command->uid == current->uid ||
           current->mode >> (is_in_group ? 3 : 0) & right;
}

bool lock_table_is_unnamed(const struct lock_table *table, uint64_t id)
{
    const struct inode *inode = inode_at(table, lock_table__inode(table, id));
    return inode_at(table, lock_table__current_inode(table, lock_number_of(inode)))->former_name &&
           !inode->content_len;
}

/*
 * The lock table: flock files, the small files in the root that exist in order to be locked (rule
 * C22).
 *
 * Scripts remove such a file while others have it open. On a disk the next one then makes a new
 * inode, and two hold the name. Here the inode remembers its *former name*, and whoever creates
 * that name again gets the same inode.
 */
#include <errno.h>

#include "lock_table_internal.h"

static const size_t in_idle = offsetof(struct inode, in_idle);

static bool looks_like_flock_file(const struct inode *inode, struct span name)
{
    return !inode->content_len || (inode->content_len <= LIMIT_LOCKFILE_BYTES &&
                                   (inode->was_locked || lockfile_has_name(name)));
}

bool lock_table__keeps_former_name(const struct inode *inode, struct span name)
{
    return inode->role == ROLE_FLOCK_FILE && looks_like_flock_file(inode, name) &&
           !FS_MUTANT(FLOCK_FILE_FORGOTTEN);
}

/* Whether somebody who has the old inode open could do what the mode of a new file would forbid
 * him: read it, or change it as its owner. */
static bool is_exposed(const struct applying *applying, const struct inode *directory,
                       const struct inode *inode)
{
    const struct command *command = applying->command;
    const struct permissions above = lock_table__permissions(applying->table, directory);
    const uint32_t gid = above.mode & MODE_SETGID ? above.gid : command->gid;
    const uint32_t of_old_owner = command->mode >> (inode->gid == gid ? 3 : 0);
    return inode->mode & ~command->mode & MODE_OTHERS_READ ||
           (inode->uid != command->uid && inode->uid != 0 && (of_old_owner & 6) != 6);
}

int lock_table__meet_former_name(struct applying *applying, uint32_t directory, uint32_t *ret_inode)
{
    struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    const uint32_t slot = lock_table__former_name(table, directory, command->name);
    *ret_inode = 0;
    if (!slot)
        return 0;
    struct inode *inode = inode_at(table, dentry_at(table, slot)->inode);
    const bool is_locked = lock_table__locks_of(table, inode);
    /* A file that has been filled since its unlink is somebody's temporary file. */
    if (looks_like_flock_file(inode, command->name)) {
        const bool opens = command->type == COMMAND_FILE_CREATE &&
                           command->file_type == FILE_PLAIN && !command->exclusive;
        const bool exposes = is_exposed(applying, inode_at(table, directory), inode);
        /* Another user's old descriptors must not lead to a file that seems private to its maker.
         */
        if (opens && is_locked && exposes && command->writes)
            return -EACCES;
        /* A file that nobody has ever locked may be a temporary one that is still empty. */
        if (opens && (is_locked || (inode->was_locked && inode->uid == command->uid && !exposes))) {
            *ret_inode = dentry_at(table, slot)->inode;
            return 0;
        }
        if (is_locked)
            return -EEXIST;
    }
    inode->role = ROLE_SUPERSEDED;
    lock_table__drop_dentry(table, slot);
    return 0;
}

/* Idle files */

static bool is_only_for_locking(const struct inode *inode)
{
    return inode->role == ROLE_FLOCK_FILE && inode->was_locked && inode->links == 1 &&
           !inode->content_len;
}

bool lock_table_is_only_for_locking(const struct lock_table *table, uint64_t id)
{
    return is_only_for_locking(inode_at(table, lock_table__ordinary(table, id)));
}

void lock_table__list_if_idle(struct lock_table *table, uint32_t slot)
{
    struct inode *inode = inode_at(table, slot);
    inode->is_idle = is_only_for_locking(inode) && !lock_table__locks_of(table, inode);
    if (!inode->is_idle)
        return;
    struct usage *usage = lock_table__usage(table, inode->account);
    list_append(&table->inodes, in_idle, &usage->idle_files, slot);
    usage->idle_count++;
}

void lock_table__unlist_if_idle(struct lock_table *table, uint32_t slot)
{
    const struct inode *inode = inode_at(table, slot);
    if (!inode->is_idle)
        return;
    struct usage *usage = lock_table__usage(table, inode->account);
    list_remove(&table->inodes, in_idle, &usage->idle_files, slot);
    usage->idle_count--;
}

uint32_t lock_table__idle_file_to_remove(struct applying *applying)
{
    const struct lock_table *table = applying->table;
    const uint32_t account = applying->command->account;
    const struct usage *usage = lock_table__usage(table, account);
    if (!usage->idle_count)
        return 0;
    const bool has_room = !lock_table__check_file_room(applying, account, 1, 0);
    applying->over_quota = 0; /* nothing was refused yet */
    return has_room && usage->idle_count < table->limits.idle_files
               ? 0
               : inode_at(table, usage->idle_files.head)->names.head;
}

/*
 * The lock table: flock files, the small files in the root that exist in order to be locked (rule
 * C22).
 *
 * Scripts remove such a file while others have it open. On a local disk the next script then
 * creates a new inode, and two scripts hold the same name at once. Here the inode remembers its
 * *former name*, and a script that creates that name again gets the same inode.
 */
#include <errno.h>

#include "lock_table_internal.h"

static const size_t in_idle = offsetof(struct inode, in_idle);

static bool looks_like_flock_file(const struct inode *inode, struct span name)
{
    return !inode->content_len ||
           (inode->content_len <= LIMIT_LOCKFILE_BYTES &&
            (inode->was_locked || inode->was_locked_by_reader || lockfile_has_name(name)));
}

bool lock_table__keeps_former_name(const struct inode *inode, struct span name)
{
    return inode->role == ROLE_FLOCK_FILE && looks_like_flock_file(inode, name);
}

uint32_t lock_table__gid_of_new_file(const struct applying *applying, const struct inode *directory)
{
    const struct permissions above = lock_table__permissions(applying->table, directory);
    return above.mode & MODE_SETGID ? above.gid : applying->command->gid;
}

bool lock_table__would_expose(const struct applying *applying, const struct inode *directory,
                              const struct inode *inode)
{
    const struct command *command = applying->command;
    const uint32_t gid = lock_table__gid_of_new_file(applying, directory);
    const uint32_t of_old_owner = command->file.mode >> (inode->gid == gid ? 3 : 0);
    return inode->mode & ~command->file.mode & MODE_OTHERS_READ ||
           (inode->uid != command->uid && inode->uid != 0 && (of_old_owner & 6) != 6);
}

uint32_t lock_table__inode_to_reuse(const struct applying *applying, uint32_t directory)
{
    const struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    if (command->type != COMMAND_FILE_CREATE || command->file.type != FILE_PLAIN ||
        command->file.exclusive)
        return 0;
    const uint32_t former = lock_table__former_name(table, directory, command->name);
    if (!former)
        return 0;
    const uint32_t slot = dentry_at(table, former)->inode;
    const struct inode *inode = inode_at(table, slot);
    /* A file that has been filled since its unlink is somebody's temporary file. */
    if (!looks_like_flock_file(inode, command->name))
        return 0;
    if (lock_table__locks_of(table, inode))
        return slot;
    /* A file that nobody has ever locked may be a temporary one that is still empty. */
    return inode->was_locked && inode->uid == command->uid &&
                   !lock_table__would_expose(applying, inode_at(table, directory), inode)
               ? slot
               : 0;
}

int lock_table__drop_former_name(struct applying *applying, uint32_t directory)
{
    struct lock_table *table = applying->table;
    const struct span name = applying->command->name;
    const uint32_t former = lock_table__former_name(table, directory, name);
    if (!former)
        return 0;
    struct inode *inode = inode_at(table, dentry_at(table, former)->inode);
    if (looks_like_flock_file(inode, name) && lock_table__locks_of(table, inode))
        return -EEXIST;
    inode->role = ROLE_SUPERSEDED;
    lock_table__drop_dentry(table, former);
    return 0;
}

bool lock_table_is_unnamed(const struct lock_table *table, uint64_t id)
{
    const struct inode *inode = inode_at(table, lock_table__inode(table, id));
    return inode->former_name && !inode->content_len;
}

/* Idle files */

static bool is_only_for_locking(const struct inode *inode)
{
    return inode->role == ROLE_FLOCK_FILE && inode->was_locked && inode->links == 1 &&
           !inode->content_len;
}

bool lock_table_is_only_for_locking(const struct lock_table *table, uint64_t id)
{
    return is_only_for_locking(inode_at(table, lock_table__inode(table, id)));
}

void lock_table__list_if_idle(struct lock_table *table, uint32_t slot)
{
    struct inode *inode = inode_at(table, slot);
    inode->is_idle = is_only_for_locking(inode) && !lock_table__locks_of(table, inode);
    if (!inode->is_idle)
        return;
    struct usage *usage = lock_table__usage(table, inode->payer.account);
    list_append(&table->inodes, in_idle, &usage->idle_files, slot);
    usage->idle_count++;
}

void lock_table__unlist_if_idle(struct lock_table *table, uint32_t slot)
{
    const struct inode *inode = inode_at(table, slot);
    if (!inode->is_idle)
        return;
    struct usage *usage = lock_table__usage(table, inode->payer.account);
    list_remove(&table->inodes, in_idle, &usage->idle_files, slot);
    usage->idle_count--;
}

uint32_t lock_table__idle_file_to_remove(struct applying *applying)
{
    const struct lock_table *table = applying->table;
    const uint32_t account = applying->command->account;
    const struct usage *usage = lock_table__usage(table, account);
    /* The idle files may be outside the path to which a learner is confined. */
    if (!usage->idle_count || (applying->learner && applying->learner->only[0]))
        return 0;
    const bool has_room = !lock_table__check_file_room(applying, 1, 0);
    applying->over_quota = 0; /* nothing was refused yet */
    return has_room && usage->idle_count < table->limits.idle_files
               ? 0
               : inode_at(table, usage->idle_files.head)->names.head;
}

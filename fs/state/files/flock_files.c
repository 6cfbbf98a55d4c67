/*
 * Flock files are the empty files in the root that exist only to be locked, such as those that
 * flock(1) leaves behind. One that nobody holds or waits for is *idle*. Each user may keep a
 * limited number of idle files; beyond that, the least recently locked one is evicted (rule C22).
 */
#include "fs/state/lock_table_internal.h"

static const size_t in_idle = offsetof(struct inode, in_idle);

static bool is_only_for_locking(const struct inode *inode)
{
    return inode->role == ROLE_FLOCK_FILE && inode->was_locked && inode->links == 1 &&
           !inode->content_len;
}

bool lock_table_is_only_for_locking(const struct lock_table *table, uint64_t id)
{
    const struct inode *inode = inode_at(table, lock_table__inode(table, id));
    if (inode->lock == LOCK_TABLE_ROOT)
        return is_only_for_locking(inode);
    return inode->was_locked && inode->links == 1 && !inode->content_len;
}

bool lock_table_is_flock_file(const struct lock_table *table, uint64_t id)
{
    return inode_at(table, lock_table__inode(table, id))->role == ROLE_FLOCK_FILE;
}

void lock_table__list_if_idle(struct lock_table *table, uint32_t slot)
{
    struct inode *inode = inode_at(table, slot);
    inode->is_idle = is_only_for_locking(inode) && !lock_table__locks_of(table, inode);
    if (!inode->is_idle)
        return;
    struct usage *usage = lock_table__usage(table, inode->charged_user.account);
    list_append(&table->inodes, in_idle, &usage->idle_files, slot);
    usage->idle_count++;
}

void lock_table__unlist_if_idle(struct lock_table *table, uint32_t slot)
{
    const struct inode *inode = inode_at(table, slot);
    if (!inode->is_idle)
        return;
    struct usage *usage = lock_table__usage(table, inode->charged_user.account);
    list_remove(&table->inodes, in_idle, &usage->idle_files, slot);
    usage->idle_count--;
}

uint32_t lock_table__idle_file_to_remove(struct applying *applying)
{
    const struct lock_table *table = applying->table;
    const uint32_t account = applying->command->account;
    const struct usage *usage = lock_table__usage(table, account);
    /* A learner that is confined to a path evicts nothing, since the idle files may be outside that
     * path. */
    if (!usage->idle_count || (applying->learner && applying->learner->only[0]))
        return 0;
    const bool has_room = !lock_table__check_file_room(applying, 1, 0);
    applying->over_quota = 0; /* the check above was only a probe, not a refusal */
    return has_room && usage->idle_count < table->limits.idle_files
               ? 0
               : inode_at(table, usage->idle_files.head)->names.head;
}

/*
 * Accounts for the space that ordinary files take, and deletes orphans when space is needed. An
 * orphan is an inode that has no name and is not locked. It is kept for a while because a process
 * may still have it open.
 */
#include <assert.h>

#include "fs/state/lock_table_internal.h"

static const size_t in_list = offsetof(struct inode, in_list);

static bool is_locked(const struct lock_table *table, const struct inode *inode)
{
    return inode->role == ROLE_UNLINKED ? inode->claims_count : lock_table__locks_of(table, inode);
}

void lock_table__list_inode(struct lock_table *table, uint32_t slot)
{
    struct inode *inode = inode_at(table, slot);
    const bool in_use = inode->links || is_locked(table, inode);
    inode->list = in_use               ? INODES_IN_USE
                  : inode->content_len ? INODES_ORPHANED
                                       : INODES_ORPHANED_EMPTY;
    struct inode_list *list = &table->inode_lists[inode->list];
    list_append(&table->inodes, in_list, &list->inodes, slot);
    list->count++;
    list->files += files_of(inode);
    list->bytes += inode->content_len;
    if (inode->list == INODES_IN_USE) {
        lock_table__charge(table, inode->charged_user, POOL_FILES, files_of(inode));
        lock_table__charge(table, inode->charged_user, POOL_FILE_BYTES, inode->content_len);
    }
    lock_table__list_if_idle(table, slot);
}

void lock_table__begin_change(struct lock_table *table, uint32_t slot)
{
    lock_table__unlist_if_idle(table, slot);
    const struct inode *inode = inode_at(table, slot);
    struct inode_list *list = &table->inode_lists[inode->list];
    list_remove(&table->inodes, in_list, &list->inodes, slot);
    list->count--;
    list->files -= files_of(inode);
    list->bytes -= inode->content_len;
    if (inode->list == INODES_IN_USE) {
        lock_table__refund(table, inode->charged_user, POOL_FILES, files_of(inode));
        lock_table__refund(table, inode->charged_user, POOL_FILE_BYTES, inode->content_len);
    }
}

void lock_table__end_inode(struct lock_table *table, uint32_t slot)
{
    struct inode *inode = inode_at(table, slot);
    assert(!inode->dentries.head);
    if (inode->former_name)
        lock_table__drop_dentry(table, inode->former_name);
    lock_table__begin_change(table, slot);
    lock_table__set_size(table, inode, 0);
    lock_table__set_lock_number(table, slot, 0, ROLE_NONE);
    lock_table__set_former_id(table, slot, 0);
    index_remove(&table->inodes_by_id, lock_table__id_hash(inode->id), slot);
    slab_give(&table->inodes, slot);
}

static uint32_t oldest_orphan(const struct lock_table *table)
{
    const uint32_t full = table->inode_lists[INODES_ORPHANED].inodes.head;
    const uint32_t empty = table->inode_lists[INODES_ORPHANED_EMPTY].inodes.head;
    if (!full || !empty)
        return full ? full : empty;
    return inode_at(table, full)->last_use < inode_at(table, empty)->last_use ? full : empty;
}

void lock_table__end_change(struct lock_table *table, uint32_t slot)
{
    struct inode *inode = inode_at(table, slot);
    if (!inode->links)
        inode->last_use = table->next_id++;
    lock_table__list_inode(table, slot);
    while (lock_table__all_inodes(table).bytes > table->limits.file_bytes)
        lock_table__end_inode(table, table->inode_lists[INODES_ORPHANED].inodes.head);
    while (lock_table__all_inodes(table).files > table->limits.files)
        lock_table__end_inode(table, oldest_orphan(table));
}

/* Deletes orphans before their space is needed. To decide when, each orphan beyond the first
 * LIMIT_BATCH is treated as LIMIT_ORPHAN_EXTRA_BYTES larger than it is. Otherwise a single growing
 * file could have to delete one tiny orphan for each byte that it gains, which is too much work for
 * one command (rule C28). */
void lock_table__thin_orphans(struct lock_table *table)
{
    const struct inode_list *orphans = &table->inode_lists[INODES_ORPHANED];
    while (orphans->count > LIMIT_BATCH &&
           lock_table__all_inodes(table).bytes +
                   (uint64_t)(orphans->count - LIMIT_BATCH) * LIMIT_ORPHAN_EXTRA_BYTES >
               table->limits.file_bytes)
        lock_table__end_inode(table, orphans->inodes.head);
}

uint64_t lock_table_oldest_orphan(const struct lock_table *table)
{
    const uint32_t slot = oldest_orphan(table);
    return slot ? inode_at(table, slot)->last_use : 0;
}

void lock_table__end_orphans(struct lock_table *table, uint64_t used_before)
{
    for (uint32_t slot, left = lock_table_batch(table);
         left && (slot = oldest_orphan(table)) && inode_at(table, slot)->last_use < used_before;
         left--)
        lock_table__end_inode(table, slot);
}

void lock_table__relist(struct lock_table *table, uint32_t slot)
{
    lock_table__begin_change(table, slot);
    lock_table__end_change(table, slot);
}

/* Updates the accounting of the inode whose claims are stored under `name`. The inode may have
 * become an orphan, or may have stopped being one. Call this after the struct file with that name
 * was created or deleted. */
static void locks_changed(struct lock_table *table, struct span name)
{
    const uint32_t slot = lock_table__current_inode(table, inode_of_lock_name(name));
    if (slot)
        lock_table__relist(table, slot);
}

void lock_table__count_claim(struct lock_table *table, const struct claim *claim, int change)
{
    const uint32_t slot = lock_table__inode_of_claim(table, claim);
    struct inode *inode = inode_at(table, slot);
    if (!slot)
        return;
    inode->claims_count += (uint32_t)change;
    if (inode->role == ROLE_UNLINKED && is_locked(table, inode) != (inode->list == INODES_IN_USE))
        lock_table__relist(table, slot);
}

void lock_table__note_locked(struct lock_table *table, uint64_t id)
{
    const uint32_t slot = lock_table__inode(table, id);
    if (slot)
        inode_at(table, slot)->was_locked = true;
}

uint32_t lock_table__make_file(struct lock_table *table, uint32_t lock, struct span name,
                               struct charged_user charged_user)
{
    uint32_t slot = lock_table__put_file(table, lock, name, table->next_id, charged_user);
    table->next_id += slot != 0;
    locks_changed(table, name);
    return slot;
}

void lock_table__drop_file_if_unused(struct lock_table *table, uint32_t slot)
{
    const struct file *file = file_at(table, slot);
    if (file->claims_count || file->waiters_count || file->queue.delay)
        return;
    char bytes[LIMIT_NAME_BYTES];
    chunks_read(&table->chunks, file->name, 0, bytes, file->name_len);
    const struct span name = {bytes, file->name_len};
    lock_table__drop_file(table, slot, name);
    locks_changed(table, name);
}

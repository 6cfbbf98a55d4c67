/*
 * Adds, renames and deletes the directory entries (dentries) of ordinary files. The callers keep
 * the link counts of the inodes up to date.
 */
#include <assert.h>

#include "lockfile_phases.h"

static const size_t siblings = offsetof(struct dentry, siblings);
static const size_t in_inode = offsetof(struct dentry, in_inode);
static const size_t in_order = offsetof(struct dentry, in_order);

static uint64_t creator_hash(const struct lock_table *table, uint64_t incarnation, uint64_t seq)
{
    return hash_number(secret_hash(table, incarnation) ^ seq);
}

static bool is_set_aside(const struct lock_table *table, const struct dentry *dentry)
{
    char prefix[sizeof SET_ASIDE_PREFIX - 1];
    if (dentry->name_len < sizeof prefix)
        return false;
    chunks_read(&table->chunks, dentry->name, 0, prefix, sizeof prefix);
    return text_equals((struct span){prefix, sizeof prefix}, SET_ASIDE_PREFIX);
}

static void store_name(struct lock_table *table, uint32_t slot, struct span name)
{
    struct dentry *dentry = dentry_at(table, slot);
    dentry->name_len = (uint32_t)name.len;
    const bool fits = chunks_resize(&table->chunks, &dentry->name, 0, name.len);
    assert(fits); /* there are enough chunks even if all names have the maximum length */
    chunks_write(&table->chunks, dentry->name, 0, name);
    table->dentry_names_bytes += name.len;
    table->set_aside_count += is_set_aside(table, dentry);
    index_add(&table->dentries_by_name, lock_table__dentry_hash(table, dentry->directory, name),
              slot);
}

static void free_name(struct lock_table *table, uint32_t slot)
{
    struct dentry *dentry = dentry_at(table, slot);
    index_remove(&table->dentries_by_name, dentry->by_name.hash, slot);
    table->set_aside_count -= is_set_aside(table, dentry);
    table->dentry_names_bytes -= dentry->name_len;
    chunks_resize(&table->chunks, &dentry->name, dentry->name_len, 0);
}

void lock_table__rename_dentry(struct lock_table *table, uint32_t slot, struct span name)
{
    free_name(table, slot);
    store_name(table, slot, name);
    dentry_at(table, slot)->matches_only_pattern = false;
}

uint32_t lock_table__put_dentry(struct lock_table *table, const struct dentry *from,
                                struct span name)
{
    const uint32_t slot = slab_take(&table->dentries);
    assert(slot); /* there is a dentry for each name that the limit `files` allows */
    struct dentry *dentry = dentry_at(table, slot);
    struct inode *directory = inode_at(table, from->directory);
    *dentry = *from;
    store_name(table, slot, name);
    index_add(&table->dentries_by_id, hash_number(dentry->id), slot);
    if (dentry->creator_seq)
        index_add(&table->dentries_by_creator,
                  creator_hash(table, dentry->creator_incarnation, dentry->creator_seq), slot);
    list_append(&table->dentries, in_order, &table->dentries_in_order, slot);
    if (dentry->is_former) {
        inode_of_dentry(table, slot)->former_name = slot;
        return slot;
    }
    list_append(&table->dentries, siblings, &directory->dentries, slot);
    list_append(&table->dentries, in_inode, &inode_of_dentry(table, slot)->names, slot);
    directory->subdirectories += inode_of_dentry(table, slot)->type == FILE_DIRECTORY;
    return slot;
}

void lock_table__forget_creator(struct lock_table *table, uint32_t slot)
{
    struct dentry *dentry = dentry_at(table, slot);
    if (dentry->creator_seq)
        index_remove(&table->dentries_by_creator, dentry->by_creator.hash, slot);
    dentry->creator_incarnation = dentry->creator_seq = 0;
}

void lock_table__detach_dentry(struct lock_table *table, uint32_t slot)
{
    struct inode *directory = inode_at(table, dentry_at(table, slot)->directory);
    directory->subdirectories -= inode_of_dentry(table, slot)->type == FILE_DIRECTORY;
    list_remove(&table->dentries, in_inode, &inode_of_dentry(table, slot)->names, slot);
    list_remove(&table->dentries, siblings, &directory->dentries, slot);
    lock_table__advance_lockfile(table, slot, LOCKFILE_REMOVED, 0);
    lock_table__note_fence_change(table, dentry_at(table, name_above(table, slot))->holder);
    lock_table__forget_creator(table, slot);
}

void lock_table__drop_dentry(struct lock_table *table, uint32_t slot)
{
    struct dentry *dentry = dentry_at(table, slot);
    if (dentry->is_former)
        inode_of_dentry(table, slot)->former_name = 0;
    else
        lock_table__detach_dentry(table, slot);
    list_remove(&table->dentries, in_order, &table->dentries_in_order, slot);
    index_remove(&table->dentries_by_id, dentry->by_id.hash, slot);
    free_name(table, slot);
    slab_give(&table->dentries, slot);
}

uint32_t lock_table__name_to_undo(const struct applying *applying)
{
    const struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    uint32_t slot = index_first(&table->dentries_by_creator,
                                creator_hash(table, command->undo.incarnation, command->undo.seq));
    while (slot && (dentry_at(table, slot)->creator_incarnation != command->undo.incarnation ||
                    dentry_at(table, slot)->creator_seq != command->undo.seq))
        slot = index_next(&table->dentries_by_creator, slot);
    return slot;
}

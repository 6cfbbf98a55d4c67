/*
 * The records (struct file) of the files in a lock that are claimed or waited for, and their
 * contents. The claims on an ordinary file are also stored in such a record, whose name is derived
 * from the inode.
 */
#include <assert.h>
#include <errno.h>

#include "fs/state/lock_table_internal.h"

static uint64_t file_hash(const struct lock_table *table, uint32_t lock, struct span name)
{
    return hash_keyed(table->limits.secret, lock_at(table, lock)->id, name.data, name.len);
}

uint32_t lock_table__file(const struct lock_table *table, uint32_t lock, struct span name)
{
    if (!lock_at(table, lock)->files.head)
        return 0;
    uint32_t slot = index_first(&table->files_by_name, file_hash(table, lock, name));
    for (; slot; slot = index_next(&table->files_by_name, slot)) {
        const struct file *file = file_at(table, slot);
        if (file->lock == lock && chunks_equal(&table->chunks, file->name, file->name_len, name))
            return slot;
    }
    return 0;
}

uint32_t lock_table__put_file(struct lock_table *table, uint32_t lock, struct span name,
                              uint64_t id, struct charged_user charged_user)
{
    uint32_t chunks;
    /* Check for a free file record. There is one for every possible claim and waiter, but a file
     * also keeps its record during the delay that follows a lost claim. */
    if (table->files.used == table->files.capacity || !lock_table__store_name(table, name, &chunks))
        return 0;
    uint32_t slot = slab_take(&table->files);
    struct file *file = file_at(table, slot);
    file->id = id;
    file->lock = lock;
    file->name = chunks;
    file->name_len = (uint32_t)name.len;
    file->charged_user = charged_user;
    lock_table__charge(table, charged_user, POOL_NAMES, name.len);
    file->locks_inode = inode_of_lock_name(name) != 0;
    index_add(&table->files_by_id, hash_number(file->id), slot);
    index_add(&table->files_by_name, file_hash(table, lock, name), slot);
    list_append(&table->files, offsetof(struct file, siblings), &lock_at(table, lock)->files, slot);
    return slot;
}

uint32_t lock_table__file_by_id(const struct lock_table *table, uint64_t id)
{
    return index_find(&table->files_by_id, offsetof(struct file, id), id);
}

void lock_table__drop_file(struct lock_table *table, uint32_t slot, struct span name)
{
    struct file *file = file_at(table, slot);
    assert(!file->content_len);
    index_remove(&table->files_by_id, hash_number(file->id), slot);
    index_remove(&table->files_by_name, file_hash(table, file->lock, name), slot);
    list_remove(&table->files, offsetof(struct file, siblings), &lock_at(table, file->lock)->files,
                slot);
    lock_table__refund(table, file->charged_user, POOL_NAMES, file->name_len);
    lock_table__free_name(table, &file->name, file->name_len);
    slab_give(&table->files, slot);
}

int lock_table__resize_content(struct lock_table *table, uint32_t slot, uint64_t len)
{
    struct file *file = file_at(table, slot);
    if (len > LIMIT_CONTENT_BYTES)
        return -EFBIG;
    if (len > file->content_len &&
        len - file->content_len > table->limits.contents_bytes - table->contents_bytes)
        return -ENOSPC;
    bool fits = chunks_resize(&table->chunks, &file->content, file->content_len, (size_t)len);
    assert(fits); /* there are enough chunks for the limit that was checked above */
    table->contents_bytes = table->contents_bytes - file->content_len + len;
    lock_table__refund(table, file->content_charged_user, POOL_CONTENTS, file->content_len);
    lock_table__charge(table, file->content_charged_user, POOL_CONTENTS, len);
    if (!len)
        file->content_charged_user = (struct charged_user){0};
    file->content_len = (uint32_t)len;
    return 0;
}

void lock_table__set_content_charged_user(struct lock_table *table, uint32_t slot,
                                          struct charged_user charged_user)
{
    struct file *file = file_at(table, slot);
    lock_table__refund(table, file->content_charged_user, POOL_CONTENTS, file->content_len);
    file->content_charged_user = file->content_len ? charged_user : (struct charged_user){0};
    lock_table__charge(table, charged_user, POOL_CONTENTS, file->content_len);
}

uint32_t lock_table__locks_of(const struct lock_table *table, const struct inode *inode)
{
    char buffer[INODE_LOCK_NAME_BYTES];
    const uint32_t lock = lock_table__lock(table, inode->lock);
    return lock ? lock_table__file(table, lock, inode_lock_name(lock_number_of(inode), buffer)) : 0;
}

/* Returns the number under which the claim's inode is locked, or 0 if the claim is not on an
 * ordinary file. */
static uint64_t lock_number_of_claim(const struct lock_table *table, const struct claim *claim)
{
    const struct file *file = file_at(table, claim->file);
    char name[INODE_LOCK_NAME_BYTES];
    if (!file->locks_inode)
        return 0;
    chunks_read(&table->chunks, file->name, 0, name, file->name_len);
    return inode_of_lock_name((struct span){name, file->name_len});
}

uint32_t lock_table__inode_of_claim(const struct lock_table *table, const struct claim *claim)
{
    const uint64_t number = lock_number_of_claim(table, claim);
    const uint32_t slot = lock_table__inode(table, claim->recreated ? claim->recreated : number);
    return slot && lock_number_of(inode_at(table, slot)) == number ? slot : 0;
}

uint64_t lock_table__opened_id(const struct applying *applying)
{
    const struct command *command = applying->command;
    const uint64_t number = inode_of_lock_name(command->name);
    return number && command->type == COMMAND_ACQUIRE && command->claim.recreated
               ? command->claim.recreated
               : number;
}

/* Count the loss on two inodes: the holder may be writing to the file that it has locked, or to one
 * that was since recreated under the same name. */
void lock_table__count_loss(struct lock_table *table, const struct claim *claim)
{
    const uint32_t slot = lock_table__current_inode(table, lock_number_of_claim(table, claim));
    const uint32_t opened = lock_table__inode_of_claim(table, claim);
    if (slot)
        inode_at(table, slot)->losses++;
    if (opened && opened != slot)
        inode_at(table, opened)->losses++;
}

bool lock_table__has_manual_claim(const struct lock_table *table, const struct inode *inode)
{
    /* A manual claim is exclusive, so it is enough to check the file's first claim. */
    const uint32_t file = table->manuals.used ? lock_table__locks_of(table, inode) : 0;
    return claim_at(table, file_at(table, file)->claims.head)->manual;
}

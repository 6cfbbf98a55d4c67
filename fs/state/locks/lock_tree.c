/*
 * The tree of lock directories: looks them up by id and by name, adds and removes them, and stores
 * their names.
 */
#include <assert.h>

#include "fs/state/lock_table_internal.h"

uint32_t lock_table__lock(const struct lock_table *table, uint64_t id)
{
    return lock_table__find_id(table, &table->locks_by_id, id);
}

static uint64_t child_hash(const struct lock_table *table, uint32_t parent, struct span name)
{
    return hash_keyed(table->limits.secret, lock_at(table, parent)->id, name.data, name.len);
}

uint32_t lock_table__child(const struct lock_table *table, uint32_t parent, struct span name)
{
    if (!lock_at(table, parent)->locks_count)
        return 0;
    uint32_t slot = index_first(&table->locks_by_name, child_hash(table, parent, name));
    for (; slot; slot = index_next(&table->locks_by_name, slot)) {
        const struct lock *lock = lock_at(table, slot);
        if (lock->parent == parent &&
            chunks_equal(&table->chunks, lock->name, lock->name_len, name))
            return slot;
    }
    return 0;
}

static void charge_lock(struct lock_table *table, const struct lock *lock)
{
    lock_table__charge(table, lock->charged_user, POOL_LOCKS, 1);
    lock_table__charge(table, lock->charged_user, POOL_NAMES, lock->name_len);
}

static void refund_lock(struct lock_table *table, const struct lock *lock)
{
    lock_table__refund(table, lock->charged_user, POOL_LOCKS, 1);
    lock_table__refund(table, lock->charged_user, POOL_NAMES, lock->name_len);
}

void lock_table__set_lock_charged_user(struct lock_table *table, struct lock *lock,
                                       struct charged_user charged_user)
{
    refund_lock(table, lock);
    lock->charged_user = charged_user;
    charge_lock(table, lock);
}

void lock_table__add_lock(struct lock_table *table, uint32_t slot, struct span name)
{
    const struct lock *lock = lock_at(table, slot);
    struct lock *parent = lock_at(table, lock->parent);
    index_add(&table->locks_by_id, lock_table__id_hash(lock->id), slot);
    index_add(&table->locks_by_name, child_hash(table, lock->parent, name), slot);
    list_append(&table->locks, offsetof(struct lock, siblings), &parent->locks, slot);
    parent->locks_count++;
    charge_lock(table, lock);
}

void lock_table__drop_lock(struct lock_table *table, uint32_t slot, struct span name)
{
    struct lock *lock = lock_at(table, slot);
    struct lock *parent = lock_at(table, lock->parent);
    index_remove(&table->locks_by_id, lock_table__id_hash(lock->id), slot);
    index_remove(&table->locks_by_name, child_hash(table, lock->parent, name), slot);
    list_remove(&table->locks, offsetof(struct lock, siblings), &parent->locks, slot);
    parent->locks_count--;
    refund_lock(table, lock);
    lock_table__free_name(table, &lock->name, lock->name_len);
    slab_give(&table->locks, slot);
}

bool lock_table__store_name(struct lock_table *table, struct span name, uint32_t *ret_chunks)
{
    assert(name.len && name.len <= LIMIT_NAME_BYTES);
    if (name.len > table->limits.names_bytes - table->names_bytes)
        return false;
    *ret_chunks = 0;
    bool fits = chunks_resize(&table->chunks, ret_chunks, 0, name.len);
    assert(fits); /* there are enough chunks for the limit that was checked above */
    chunks_write(&table->chunks, *ret_chunks, 0, name);
    table->names_bytes += name.len;
    return true;
}

void lock_table__free_name(struct lock_table *table, uint32_t *chunks, size_t len)
{
    chunks_resize(&table->chunks, chunks, len, 0);
    table->names_bytes -= len;
}

uint32_t lock_table__walk(const struct lock_table *table, uint32_t slot)
{
    const struct lock *lock = lock_at(table, slot);
    if (lock->locks.head)
        return lock->locks.head;
    while (!lock->siblings.next && lock->parent)
        lock = lock_at(table, lock->parent);
    return lock->siblings.next;
}

uint64_t lock_table_find(const struct lock_table *table, uint64_t lock, struct span name)
{
    uint32_t parent = lock_table__lock(table, lock);
    uint32_t slot = parent ? lock_table__child(table, parent, name) : 0;
    return slot ? lock_at(table, slot)->id : 0;
}

enum fence_mode lock_table_fence_of(const struct lock_table *table, uint64_t lock)
{
    const uint32_t slot = lock_table__lock(table, lock);
    if (!slot || lock_at(table, slot)->is_unfenced || table->settings.fence == FENCE_OFF)
        return FENCE_OFF;
    return lock_at(table, slot)->fences_all ? FENCE_ALL : table->settings.fence;
}

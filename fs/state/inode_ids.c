/*
 * Allocates and looks up the ids of locks and ordinary files. Ids have 64 bits, but the inode
 * numbers derived from them have only 32 (fs/base/inode_numbers.h). The two indexes by id hash the
 * inode number, so that they can be searched by either.
 */
#include "fs/base/inode_numbers.h"
#include "fs/state/lock_table_internal.h"

uint64_t lock_table__id_hash(uint64_t id)
{
    return hash_number(ino_of_id(id));
}

static uint64_t id_at(const struct lock_table *table, const struct index *index, uint32_t slot)
{
    return index == &table->locks_by_id ? lock_at(table, slot)->id : inode_at(table, slot)->id;
}

uint32_t lock_table__find_id(const struct lock_table *table, const struct index *index, uint64_t id)
{
    uint32_t slot = index_first(index, lock_table__id_hash(id));
    while (slot && id_at(table, index, slot) != id)
        slot = index_next(index, slot);
    return slot;
}

/* Returns the id of the lock or inode in `index` that has the inode number `ino`, or 0. */
static uint64_t find_ino(const struct lock_table *table, const struct index *index, uint64_t ino)
{
    uint32_t slot = index_first(index, lock_table__id_hash(ino));
    while (slot && ino_of_id(id_at(table, index, slot)) != ino)
        slot = index_next(index, slot);
    return slot ? id_at(table, index, slot) : 0;
}

uint64_t lock_table_id_of_ino(const struct lock_table *table, uint64_t ino)
{
    if (ino < INO_FOLDED || ino >= INO_NAMES)
        return ino;
    const uint64_t id = find_ino(table, &table->inodes_by_id, ino);
    return id ? id : find_ino(table, &table->locks_by_id, ino);
}

uint64_t lock_table__new_inode_id(struct lock_table *table)
{
    while (table->next_id >= INO_NAMES && lock_table_id_of_ino(table, ino_of_id(table->next_id)))
        table->next_id++;
    return table->next_id++;
}

/*
 * A fixed-size cache with 64-bit keys. When it is full, it evicts the item that was least recently
 * put. Each item must begin with a struct recent.
 */
#ifndef FS_BASE_RECENT_H
#define FS_BASE_RECENT_H

#include "checkpoint.h"

struct recent {
    uint64_t key;
    struct chain by_key;
    struct link in_order;
};

struct recent_table {
    struct slab items;
    struct index by_key;
    struct list in_order;
};

void recent_layout(struct recent_table *table, struct arena *arena, size_t item_bytes,
                   uint32_t capacity);

/* Registers the table with a checkpoint, which copies the items as opaque bytes. `name` must be a
 * string literal. */
#define RECENT_CHECKPOINT(table, checkpoint, name)                                                 \
    do {                                                                                           \
        checkpoint_add_slab(checkpoint, name ".items", &(table)->items, NULL);                     \
        checkpoint_add_index(checkpoint, name ".by_key", &(table)->by_key);                        \
        CHECKPOINT_VALUE(checkpoint, name, table, in_order);                                       \
    } while (0)

bool recent_has(const struct recent_table *table, uint64_t key);
/* Returns the item with this key, or NULL. The eviction order does not change. */
void *recent_get(const struct recent_table *table, uint64_t key);
/* Returns the item with this key, and marks it as the newest. If there is none, a zeroed item is
 * created. */
void *recent_put(struct recent_table *table, uint64_t key);
/* Removes the item with this key, if there is one. */
void recent_forget(struct recent_table *table, uint64_t key);

#endif

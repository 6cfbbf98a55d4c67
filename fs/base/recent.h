/* A table that keeps the items which were put into it last, and forgets the oldest one when it is
 * full. Each item begins with a struct recent. */
#ifndef FS_BASE_RECENT_H
#define FS_BASE_RECENT_H

#include "mirror.h"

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

/* `name` is a string literal. The items are mirrored as bytes. */
#define RECENT_MIRROR(table, mirror, name)                                                         \
    do {                                                                                           \
        mirror_add_slab(mirror, name ".items", &(table)->items, NULL);                             \
        mirror_add_index(mirror, name ".by_key", &(table)->by_key);                                \
        MIRROR_VALUE(mirror, name, table, in_order);                                               \
    } while (0)

bool recent_has(const struct recent_table *table, uint64_t key);
/* Returns the item with this key without making it newer, or NULL. */
void *recent_get(const struct recent_table *table, uint64_t key);
/* Returns the item with this key, which is now the newest. An item that is made for it is zeroed.
 */
void *recent_put(struct recent_table *table, uint64_t key);
/* Does nothing if no item has this key. */
void recent_forget(struct recent_table *table, uint64_t key);

#endif

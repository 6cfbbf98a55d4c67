/* A fixed-size cache: a hash table for lookups, and a list that orders the items for eviction. */
#include "recent.h"

static const size_t in_order = offsetof(struct recent, in_order);

void recent_layout(struct recent_table *table, struct arena *arena, size_t item_bytes,
                   uint32_t capacity)
{
    slab_layout(&table->items, arena, item_bytes, capacity);
    index_layout(&table->by_key, arena, &table->items, offsetof(struct recent, by_key));
}

static uint32_t find(const struct recent_table *table, uint64_t key)
{
    return table->items.used ? index_find(&table->by_key, offsetof(struct recent, key), key) : 0;
}

static void drop(struct recent_table *table, uint32_t slot)
{
    const struct recent *item = slab_at(&table->items, slot);
    index_remove(&table->by_key, hash_number(item->key), slot);
    list_remove(&table->items, in_order, &table->in_order, slot);
    slab_give(&table->items, slot);
}

bool recent_has(const struct recent_table *table, uint64_t key)
{
    return find(table, key) != 0;
}

void *recent_get(const struct recent_table *table, uint64_t key)
{
    const uint32_t slot = find(table, key);
    return slot ? slab_at(&table->items, slot) : NULL;
}

void *recent_put(struct recent_table *table, uint64_t key)
{
    uint32_t slot = find(table, key);
    if (slot) {
        list_remove(&table->items, in_order, &table->in_order, slot);
    } else {
        if (table->items.used == table->items.capacity)
            drop(table, table->in_order.head);
        slot = slab_take(&table->items);
        struct recent *made = slab_at(&table->items, slot);
        made->key = key;
        index_add(&table->by_key, hash_number(key), slot);
    }
    list_append(&table->items, in_order, &table->in_order, slot);
    return slab_at(&table->items, slot);
}

void recent_forget(struct recent_table *table, uint64_t key)
{
    const uint32_t slot = find(table, key);
    if (slot)
        drop(table, slot);
}

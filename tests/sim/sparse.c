/*
 * A map from 64-bit keys to items of a fixed size, stored as a sorted array. Insertion is fast
 * because a new key is nearly always the largest.
 */
#include <stdlib.h>
#include <string.h>

#include "sim.h"

static size_t lower_bound(const struct sparse *sparse, uint64_t key)
{
    size_t low = 0;
    size_t high = sparse->count;

    while (low < high) {
        const size_t middle = low + (high - low) / 2;
        if (sparse->keys[middle] < key)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

void *sparse_at(struct sparse *sparse, uint64_t key, size_t item_size)
{
    const size_t at = lower_bound(sparse, key);

    if (at == sparse->count || sparse->keys[at] != key) {
        const size_t behind = sparse->count++ - at;
        sparse->keys = sim_grow(sparse->keys, &sparse->keys_capacity, sparse->count, sizeof key);
        sparse->items = sim_grow(sparse->items, &sparse->items_capacity, sparse->count, item_size);
        memmove(sparse->keys + at + 1, sparse->keys + at, behind * sizeof key);
        memmove(sparse->items + (at + 1) * item_size, sparse->items + at * item_size,
                behind * item_size);
        sparse->keys[at] = key;
        memset(sparse->items + at * item_size, 0, item_size);
    }
    return sparse->items + at * item_size;
}

void sparse_free(struct sparse *sparse)
{
    free(sparse->keys);
    free(sparse->items);
}

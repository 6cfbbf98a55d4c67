/* Binary search in an array that is sorted by a 64-bit key. */
#ifndef FS_BASE_SORTED_H
#define FS_BASE_SORTED_H

#include <stddef.h>
#include <stdint.h>

/* The index of the first item whose key is not below `key`, or `count` if there is none. Each item
 * has `size` bytes, and begins with its key, a uint64_t. */
static inline size_t sorted_lower_bound(const void *items, size_t count, size_t size, uint64_t key)
{
    size_t from = 0;
    size_t to = count;
    while (from < to) {
        const size_t middle = from + (to - from) / 2;
        if (*(const uint64_t *)(const void *)((const char *)items + middle * size) < key)
            from = middle + 1;
        else
            to = middle;
    }
    return from;
}

#endif

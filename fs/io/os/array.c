/* Grows heap arrays by doubling their capacity. */
#include "array.h"

#include <stdlib.h>
#include <string.h>

enum { FIRST_BYTES = 4096 };

bool array_reserve(void *pointer, size_t *capacity, size_t count, size_t item_bytes)
{
    size_t larger = *capacity ? *capacity : (FIRST_BYTES + item_bytes - 1) / item_bytes;
    void *items;

    while (larger < count)
        larger *= 2;
    if (larger == *capacity)
        return true;
    memcpy(&items, pointer, sizeof items);
    void *moved = realloc(items, larger * item_bytes);
    if (!moved)
        return false;
    memcpy(pointer, &moved, sizeof moved);
    *capacity = larger;
    return true;
}

void *array_grow(void *items, size_t count, size_t item_bytes)
{
    return count & (count - 1) ? items : reallocarray(items, count ? 2 * count : 1, item_bytes);
}

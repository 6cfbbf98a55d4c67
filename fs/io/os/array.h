/* Heap-allocated arrays that grow on demand. */
#ifndef FS_IO_OS_ARRAY_H
#define FS_IO_OS_ARRAY_H

#include <stdbool.h>
#include <stddef.h>

/* Grows an array, by doubling its capacity, until it can hold `count` items in total. `pointer` is
 * the address of the caller's array pointer. An empty array is a NULL pointer with a capacity of 0.
 * Returns false and changes nothing if memory runs out. */
bool array_reserve(void *pointer, size_t *capacity, size_t count, size_t item_bytes);

/* Makes room for one more item in an array of `count` items that does not record its capacity. The
 * array doubles whenever `count` is a power of two. Returns what realloc(3) does. */
void *array_grow(void *items, size_t count, size_t item_bytes);

#endif

/*
 * Memory for the pure part. All of it is allocated from one block at the start. Objects refer to
 * each other by slot numbers (uint32_t, 0 for none), so the same events lead to the same bytes on
 * every node.
 */
#ifndef FS_BASE_MEMORY_H
#define FS_BASE_MEMORY_H

#include <stdbool.h>

#include "hash.h"
#include "span.h"

/* Allocates consecutively from a block of memory. If `base` is NULL it only counts, so a layout
 * function runs once to find the size and once to place the objects. */
struct arena {
    char *base;
    size_t used;
};

/* 16-byte aligned; NULL while counting. */
void *arena_take(struct arena *arena, size_t bytes);

/* Notes that an item of a mirrored array may change: see mirror.h. NULL is allowed. */
struct mirror_array;
void mirror_mark(struct mirror_array *array, uint32_t item);

/* Items of one size. */
struct slab {
    char *items;
    struct mirror_array *mirrored; /* NULL: it has no mirror */
    uint64_t *visits;              /* counts each access to an item; NULL: they are not counted */
    uint64_t secret;               /* see range_tree.h */
    uint32_t item_bytes;
    uint32_t capacity;
    uint32_t used;
    uint32_t touched; /* slots that were ever used; memory after them was never written */
    uint32_t free_head;
};

void slab_layout(struct slab *slab, struct arena *arena, size_t item_bytes, uint32_t capacity);

/* Returns a zeroed item, or 0 if all are in use. */
uint32_t slab_take(struct slab *slab);
void slab_give(struct slab *slab, uint32_t slot);

static inline void *slab_at(const struct slab *slab, uint32_t slot)
{
    if (slab->mirrored)
        mirror_mark(slab->mirrored, slot);
    if (slab->visits)
        ++*slab->visits;
    return slab->items + (size_t)slot * slab->item_bytes;
}

/* Like slab_at(), but faster, for a slab with `visits` and without a mirror whose items are of this
 * type. */
#define SLAB_ITEM(type, slab, slot) (++*(slab)->visits, (type *)(void *)(slab)->items + (slot))

/* Doubly linked lists through items of a slab. `offset` is the position of a struct link in the
 * item. */
struct link {
    uint32_t prev;
    uint32_t next;
};

struct list {
    uint32_t head;
    uint32_t tail;
};

void list_append(const struct slab *slab, size_t offset, struct list *list, uint32_t slot);
/* Inserts after `before`, which is in the list; 0: at the head. */
void list_insert(const struct slab *slab, size_t offset, struct list *list, uint32_t before,
                 uint32_t slot);
void list_remove(const struct slab *slab, size_t offset, struct list *list, uint32_t slot);

/* Hash tables through items of a slab, with chains and linear hashing (Litwin 1980): they grow and
 * shrink by one bucket at a time, so no step takes long, and a small table touches little memory.
 * `offset` is the position of a struct chain in the item. */
struct chain {
    uint32_t next;
    uint32_t hash;
};

/* For tables in which many items may have the same hash. Removing one does not search the chain. */
struct shared_chain {
    struct chain chain;
    uint32_t before; /* 0: the first of its bucket */
};

/* The number of bucket heads that a mirror treats as one item. */
enum { INDEX_HEADS_OF_ITEM = 2 };

struct index {
    uint32_t *heads;
    struct mirror_array *mirrored; /* NULL: it has no mirror */
    uint32_t buckets;
    uint32_t buckets_max;
    uint32_t count;
    size_t offset;
    bool shared;
    const struct slab *slab;
};

void index_layout(struct index *index, struct arena *arena, const struct slab *slab, size_t offset);
/* `offset` is the position of a struct shared_chain. */
void index_layout_shared(struct index *index, struct arena *arena, const struct slab *slab,
                         size_t offset);
/* Removes all items. */
void index_clear(struct index *index);
/* Sizes an empty table for `count` items. Growing step by step would cost more than adding the
 * items. */
void index_expect(struct index *index, uint64_t count);
void index_add(struct index *index, uint64_t hash, uint32_t slot);
void index_remove(struct index *index, uint64_t hash, uint32_t slot);
/* The items that may have this hash, one after another; 0 at the end. */
uint32_t index_first(const struct index *index, uint64_t hash);
uint32_t index_next(const struct index *index, uint32_t slot);
/* The item whose uint64_t at `key_offset` is `key`, and that was added with hash_number(key); 0:
 * there is none. */
uint32_t index_find(const struct index *index, size_t key_offset, uint64_t key);

/* Byte strings, such as names and contents, as chains of small chunks. There is no fragmentation,
 * so whether a string fits does not depend on earlier ones. The owner keeps the head and the
 * length; the head of an empty string is 0. */
enum {
    CHUNK_DATA_BYTES = 28,     /* of a chunk for names and contents */
    CHUNK_COMMAND_BYTES = 124, /* of one for commands: most need only one, which is faster */
};

/* `data_bytes` is one of those two; `capacity` counts chunks. */
void chunks_layout(struct slab *chunks, struct arena *arena, size_t data_bytes, uint64_t capacity);
/* Changes the length. Added bytes are zero. Returns false, without any change, if there are not
 * enough chunks. */
bool chunks_resize(struct slab *chunks, uint32_t *head, size_t old_len, size_t new_len);
void chunks_write(const struct slab *chunks, uint32_t head, size_t offset, struct span data);
void chunks_read(const struct slab *chunks, uint32_t head, size_t offset, char *buffer, size_t len);
bool chunks_equal(const struct slab *chunks, uint32_t head, size_t len, struct span data);

#endif

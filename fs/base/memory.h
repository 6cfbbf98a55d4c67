/*
 * Fixed-capacity containers for the pure core, which must not call malloc(3): slabs, lists, hash
 * tables and byte strings.
 *
 * All memory is carved out of one block at startup by the `_layout` functions. Objects refer to
 * each other by slot number (a uint32_t, where 0 means none) rather than by pointer, so the same
 * events produce the same bytes on every node.
 *
 * Free slots and empty buckets contain only zeros. So the I/O layer can return unused memory to the
 * kernel without knowing these containers: it releases pages of zeros (fs/io/os/zero_pages.h).
 *
 * Under ASan, free slots and a gap after each table are poisoned, so that an access is reported.
 */
#ifndef FS_BASE_MEMORY_H
#define FS_BASE_MEMORY_H

#include <stdbool.h>

#include "hash.h"
#include "raft/poison.h"
#include "span.h"

/* A bump allocator. If `base` is NULL, it only adds up sizes. A layout function therefore runs
 * twice: once to compute the size of the block, and once to place the objects in it. */
struct arena {
    char *base;
    size_t used;
};

/* Returns 16-byte aligned memory, or NULL if the arena is only adding up sizes. */
void *arena_take(struct arena *arena, size_t bytes);

/* Marks an item as dirty, so that the next commit copies it to the checkpoint (checkpoint.h). Does
 * nothing if `array` is NULL. */
struct checkpoint_array;
void checkpoint_mark(struct checkpoint_array *array, uint32_t item);

/* A pool of equally sized items, addressed by slot numbers from 1 to `capacity`. */
struct slab {
    char *items;
    /* Bit N is set if slot N + 1 is in use. The words after the one for `touched` are undefined. */
    uint64_t *in_use;
    /* `items` and `in_use` as arrays of a checkpoint; NULL if the slab is not part of one. */
    struct checkpoint_array *checkpointed;
    struct checkpoint_array *in_use_checkpointed;
    uint64_t *visits; /* counts accesses to items, as a measure of the work done; may be NULL */
    uint64_t secret;  /* randomizes the shape of range trees (range_tree.h) */
    uint32_t item_bytes;
    uint32_t capacity;
    uint32_t used;
    uint32_t touched;    /* the highest slot ever used; memory beyond it was never written */
    uint32_t full_words; /* at least this many words at the start of `in_use` have no free slot */
};

/* Returns how many words of `in_use` cover the slots from 1 to `last`. */
static inline uint32_t slab_words(uint32_t last)
{
    return last / 64 + (last % 64 != 0);
}

void slab_layout(struct slab *slab, struct arena *arena, size_t item_bytes, uint32_t capacity);

/* Allocates a zeroed item and returns its slot, or 0 if the slab is full. It takes the lowest free
 * slot, so that the pages which a peak has filled stay empty afterwards. */
uint32_t slab_take(struct slab *slab);
/* Frees an item, and zeroes it. A free item must not be accessed. */
void slab_give(struct slab *slab, uint32_t slot);

/* Whether `slot`, which may be any number, is in use. */
static inline bool slab_has(const struct slab *slab, uint32_t slot)
{
    const uint32_t bit = slot - 1;
    return bit < slab->touched && slab->in_use[bit / 64] >> bit % 64 & 1;
}

/* Returns the lowest slot in use that is higher than `after`, or 0 if there is none. */
uint32_t slab_next(const struct slab *slab, uint32_t after);
/* Advances `*cursor`, which starts at 0, to the next slot in use. At the end it returns false, and
 * leaves the cursor as it is. */
bool slab_advance(const struct slab *slab, uint32_t *cursor);
/* Loops over the slots in use, in ascending order. The body may free any of them. */
#define EACH_SLOT(slot, slab) for (uint32_t slot = 0; ((slot) = slab_next(slab, slot));)

/* Poisons the items from `first` to `last`. It is for code that discards items without
 * slab_give(). */
static inline void slab_poison(const struct slab *slab, uint32_t first, uint32_t last)
{
    if (first <= last && last <= slab->capacity)
        POISON(slab->items + (size_t)first * slab->item_bytes,
               ((size_t)last - first + 1) * slab->item_bytes);
}

static inline void *slab_at(const struct slab *slab, uint32_t slot)
{
    if (slab->checkpointed)
        checkpoint_mark(slab->checkpointed, slot);
    if (slab->visits)
        ++*slab->visits;
    return slab->items + (size_t)slot * slab->item_bytes;
}

/* A faster slab_at() for items of a known type. The slab must have a `visits` counter, and must not
 * be part of a checkpoint. */
#define SLAB_ITEM(type, slab, slot) (++*(slab)->visits, (type *)(void *)(slab)->items + (slot))

/* Intrusive doubly linked lists of slab items. In the functions below, `offset` is the offset of
 * the struct link within the item. */
struct link {
    uint32_t prev;
    uint32_t next;
};

struct list {
    uint32_t head;
    uint32_t tail;
};

void list_append(const struct slab *slab, size_t offset, struct list *list, uint32_t slot);
/* Inserts `slot` after the list element `before`, or at the head if `before` is 0. */
void list_insert(const struct slab *slab, size_t offset, struct list *list, uint32_t before,
                 uint32_t slot);
void list_remove(const struct slab *slab, size_t offset, struct list *list, uint32_t slot);

/* An index is an intrusive, chained hash table of slab items. It uses linear hashing (Litwin 1980)
 * to grow and shrink by one bucket at a time, so no operation takes long and a small table touches
 * little memory. `offset` is the offset of the struct chain within the item. */
struct chain {
    uint32_t next;
    uint32_t hash;
};

/* A doubly linked chain, for tables in which many items may have the same hash. An item can be
 * removed without searching its bucket. */
struct shared_chain {
    struct chain chain;
    uint32_t before; /* the previous item, or 0 for the first in its bucket */
};

/* The number of bucket heads that a checkpoint treats as one item. */
enum { INDEX_HEADS_OF_ITEM = 2 };

struct index {
    uint32_t *heads;
    struct checkpoint_array *checkpointed; /* NULL if the index is not part of a checkpoint */
    uint32_t buckets;
    uint32_t buckets_max;
    uint32_t count;
    size_t offset;
    bool shared;
    const struct slab *slab;
};

void index_layout(struct index *index, struct arena *arena, const struct slab *slab, size_t offset);
/* Like index_layout(), for items that have a struct shared_chain at `offset`. */
void index_layout_shared(struct index *index, struct arena *arena, const struct slab *slab,
                         size_t offset);
/* Removes all items. */
void index_clear(struct index *index);
/* Sizes an empty table for `count` items. Growing step by step would cost more than adding the
 * items. */
void index_expect(struct index *index, uint64_t count);
void index_add(struct index *index, uint64_t hash, uint32_t slot);
void index_remove(struct index *index, uint64_t hash, uint32_t slot);
/* Iterate over the bucket for `hash`, and return 0 at its end. The caller must compare the keys. */
uint32_t index_first(const struct index *index, uint64_t hash);
uint32_t index_next(const struct index *index, uint32_t slot);
/* Returns the slot of the item whose uint64_t at `key_offset` equals `key`, or 0. The item must
 * have been added with hash_number(key). */
uint32_t index_find(const struct index *index, size_t key_offset, uint64_t key);

/* Byte strings, such as names and file contents, are stored as linked lists of small chunks. This
 * avoids fragmentation, so whether a string fits does not depend on the history of allocations. The
 * caller keeps the string's first slot (`head`, 0 if empty) and its length. */
enum {
    CHUNK_DATA_BYTES = 28,     /* the payload of a chunk for names and contents */
    CHUNK_COMMAND_BYTES = 124, /* larger for commands, so that most need only one chunk */
};

/* Lays out a slab of `capacity` chunks. `data_bytes` is CHUNK_DATA_BYTES or CHUNK_COMMAND_BYTES. */
void chunks_layout(struct slab *chunks, struct arena *arena, size_t data_bytes, uint64_t capacity);
/* Truncates a string or extends it with zeros. Returns false, and changes nothing, if there are not
 * enough free chunks. */
bool chunks_resize(struct slab *chunks, uint32_t *head, size_t old_len, size_t new_len);
void chunks_write(const struct slab *chunks, uint32_t head, size_t offset, struct span data);
void chunks_read(const struct slab *chunks, uint32_t head, size_t offset, char *buffer, size_t len);
bool chunks_equal(const struct slab *chunks, uint32_t head, size_t len, struct span data);

#endif

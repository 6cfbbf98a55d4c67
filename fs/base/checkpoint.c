/*
 * Writes and loads the image of a checkpoint: a copy of registered values and arrays, in memory
 * that outlives the process. A commit copies the items that are marked as dirty, and keeps an undo
 * log so that the next process can roll back an interrupted commit.
 */
#include "checkpoint.h"

#include <assert.h>
#include <string.h>

#include "limits.h"

/* These numbers and the three structures below are the format of the image. */
enum { FORMAT = 1, ARRAYS = 128, VALUES = 256, FIELDS = 768 };
/* Positions in the image's array of 64-bit words. It contains the checksum, the extent of each
 * array (the number of items up to the last one ever written), the single values, the arrays, and
 * finally the undo log. */
enum {
    SUM_AT = 0,
    EXTENTS_AT = 1,
    VALUES_AT = EXTENTS_AT + ARRAYS,
    ARRAYS_AT = VALUES_AT + VALUES
};

/* Describes a single value, or one struct member of an array's items. */
struct field {
    uint64_t name;   /* a hash of the scope and the name */
    uint32_t offset; /* a member's offset in its item, or a single value's index */
    uint16_t bytes;
    uint16_t array; /* the index of the array, or ARRAYS for a single value */
};

struct layout {
    uint64_t format;
    uint64_t constants; /* a hash of all numbers passed to checkpoint_add_constant() */
    uint64_t undo_at;
    uint32_t arrays_count;
    uint32_t fields_count;
    struct {
        uint64_t at;
        uint32_t item_words;
        uint32_t count;
    } arrays[ARRAYS];
    struct field fields[FIELDS];
};

struct checkpoint_image {
    struct layout layout;
    uint64_t layout_sum;
    uint64_t undo_count; /* entries in the undo log; each is a word's position and its old value */
    uint64_t words[];
};

/* Stored in `undo_count` when the undo log is full, so that the current commit cannot be undone. */
#define UNDO_OVERFLOW UINT64_MAX

/* The first LISTED dirty items are kept in a list. If there are more, a commit scans the bitmaps of
 * all arrays. */
enum { LISTED = 4096, MARK_WORDS = LIMIT_CHECKPOINT_ITEMS / 64 };

enum { CACHE_LINE_BYTES = 64 };

struct checkpoint_array {
    struct checkpoint *checkpoint;
    char *items;
    uint64_t *marks; /* a bit for each item that may have changed since the last commit */
    uint32_t end;    /* one past the highest item that was ever marked */
    uint32_t number;
    const char *copies; /* the array's copy in the image; NULL before the first commit */
    size_t item_bytes;
    struct slab *slab; /* NULL unless the array has the items of a slab */
    /* An image of release 0.12.0 lacks the field for a slab's `in_use`, and has the head of a list
     * of its free items instead. In our own images that is always 0. */
    uint64_t in_use_name;
    uint32_t free_head;
};

struct checkpoint {
    /* The image that commits write to; NULL before the first commit. */
    struct checkpoint_image *image;
    bool logs_undo;
    uint64_t sum;
    void (*wrote)(void *context);
    void *context;
    uint32_t values_count;
    uint32_t marked;
    uint32_t mark_words;
    struct {
        void *at;
        size_t bytes;
    } values[VALUES];
    struct checkpoint_array arrays[ARRAYS];
    struct layout layout;
    struct {
        uint32_t array;
        uint32_t item;
    } listed[LISTED];
    uint64_t marks[MARK_WORDS];
};

size_t checkpoint_size(void)
{
    return sizeof(struct checkpoint);
}

struct checkpoint *checkpoint_init(void *memory)
{
    struct checkpoint *checkpoint = memory;
    checkpoint->layout.format = FORMAT;
    checkpoint->layout.undo_at = ARRAYS_AT;
    return checkpoint;
}

/* Registering data */

/* Hashes a name with the same function that the indexes use. A build with a different hash
 * function, which could not use the saved indexes, thus recognizes no name and refuses the
 * image. */
static uint64_t name_of(const char *scope, const char *name)
{
    return hash_bytes(hash_bytes(0, scope, strlen(scope)), name, strlen(name));
}

static const struct field *find(const struct layout *layout, uint64_t name)
{
    for (uint32_t i = 0; i < layout->fields_count; i++)
        if (layout->fields[i].name == name)
            return &layout->fields[i];
    return NULL;
}

static void add_field(struct checkpoint *checkpoint, const char *scope,
                      const struct checkpoint_member *member, uint32_t array)
{
    struct layout *layout = &checkpoint->layout;
    const uint64_t name = name_of(scope, member->name);
    assert(!checkpoint->image && layout->fields_count < FIELDS && member->bytes <= UINT16_MAX);
    assert(!find(layout, name));
    layout->fields[layout->fields_count++] =
        (struct field){name, member->offset, (uint16_t)member->bytes, (uint16_t)array};
}

void checkpoint_add_value(struct checkpoint *checkpoint, const char *scope, const char *name,
                          void *value, size_t bytes)
{
    const uint32_t number = checkpoint->values_count++;
    assert(number < VALUES && (bytes == 1 || bytes == 4 || bytes == 8));
    checkpoint->values[number].at = value;
    checkpoint->values[number].bytes = bytes;
    add_field(checkpoint, scope, &(struct checkpoint_member){name, number, (uint32_t)bytes},
              ARRAYS);
}

struct checkpoint_array *checkpoint_add_array(struct checkpoint *checkpoint, const char *name,
                                              void *items, size_t item_bytes, uint32_t count,
                                              const struct checkpoint_member *members)
{
    struct layout *layout = &checkpoint->layout;
    const uint32_t number = layout->arrays_count++;
    assert(number < ARRAYS && item_bytes % 8 == 0);
    checkpoint->arrays[number] =
        (struct checkpoint_array){.checkpoint = checkpoint,
                                  .items = items,
                                  .marks = checkpoint->marks + checkpoint->mark_words,
                                  .number = number,
                                  .item_bytes = item_bytes};
    checkpoint->mark_words += count / 64 + 1;
    assert(checkpoint->mark_words <= MARK_WORDS);
    layout->arrays[number].at = layout->undo_at;
    layout->arrays[number].item_words = (uint32_t)(item_bytes / 8);
    layout->arrays[number].count = count;
    layout->undo_at += (uint64_t)count * (item_bytes / 8);
    if (!members)
        add_field(checkpoint, name, &(struct checkpoint_member){"", 0, (uint32_t)item_bytes},
                  number);
    for (; members && members->name; members++)
        add_field(checkpoint, name, members, number);
    return &checkpoint->arrays[number];
}

void checkpoint_add_slab(struct checkpoint *checkpoint, const char *name, struct slab *slab,
                         const struct checkpoint_member *members)
{
    static const struct checkpoint_member word[] = {{"slots_in_use", 0, 8}, {NULL, 0, 0}};
    /* Require a registered member to cover an item's first four bytes. Release 0.12.0 keeps the
     * link of its free list there, and only registered members are loaded. */
    assert(!members || (members->offset == 0 && members->bytes >= sizeof(uint32_t)));
    struct checkpoint_array *items = checkpoint_add_array(
        checkpoint, name, slab->items, slab->item_bytes, slab->capacity + 1, members);
    items->slab = slab;
    items->in_use_name = name_of(name, word->name);
    slab->checkpointed = items;
    slab->in_use_checkpointed = checkpoint_add_array(
        checkpoint, name, slab->in_use, sizeof *slab->in_use, slab_words(slab->capacity), word);
    CHECKPOINT_VALUE(checkpoint, name, slab, used);
    CHECKPOINT_VALUE(checkpoint, name, slab, touched);
    CHECKPOINT_VALUE(checkpoint, name, items, free_head);
    for (uint32_t slot = 1; slot <= slab->touched; slot++)
        checkpoint_mark(slab->checkpointed, slot);
    for (uint32_t i = 0; i < slab_words(slab->touched); i++)
        checkpoint_mark(slab->in_use_checkpointed, i);
}

void checkpoint_add_index(struct checkpoint *checkpoint, const char *name, struct index *index)
{
    index->checkpointed = checkpoint_add_array(
        checkpoint, name, index->heads, INDEX_HEADS_OF_ITEM * sizeof *index->heads,
        (index->buckets_max - 1) / INDEX_HEADS_OF_ITEM + 1, NULL);
    CHECKPOINT_VALUE(checkpoint, name, index, buckets);
    CHECKPOINT_VALUE(checkpoint, name, index, count);
    for (uint32_t bucket = 0; bucket < index->buckets; bucket++)
        checkpoint_mark(index->checkpointed, bucket / INDEX_HEADS_OF_ITEM);
}

void checkpoint_add_constant(struct checkpoint *checkpoint, uint64_t number)
{
    checkpoint->layout.constants = hash_bytes(checkpoint->layout.constants, &number, sizeof number);
}

/* Tracking dirty items */

static uint64_t bit_of(uint32_t item)
{
    return UINT64_C(1) << item % 64;
}

void checkpoint_mark(struct checkpoint_array *array, uint32_t item)
{
    if (!array || array->marks[item / 64] & bit_of(item))
        return;
    struct checkpoint *checkpoint = array->checkpoint;
    array->marks[item / 64] |= bit_of(item);
    if (item >= array->end)
        array->end = item + 1;
    if (checkpoint->marked < LISTED) {
        checkpoint->listed[checkpoint->marked].array = array->number;
        checkpoint->listed[checkpoint->marked].item = item;
    }
    checkpoint->marked++;
    /* Prefetch the item and its copy. Otherwise a commit spends most of its time on cache misses
     * while it compares them. */
    for (size_t at = 0; array->copies && at < array->item_bytes + CACHE_LINE_BYTES - 8;
         at += CACHE_LINE_BYTES) {
        __builtin_prefetch(array->items + item * array->item_bytes + at, 1);
        __builtin_prefetch(array->copies + item * array->item_bytes + at, 1);
    }
}

/* Calls `visit` for each marked item, and removes the marks. */
static void take_marked(struct checkpoint *checkpoint,
                        void (*visit)(struct checkpoint *, uint32_t array, uint32_t item))
{
    for (uint32_t i = 0; i < checkpoint->marked && i < LISTED; i++) {
        const uint32_t array = checkpoint->listed[i].array;
        const uint32_t item = checkpoint->listed[i].item;
        checkpoint->arrays[array].marks[item / 64] &= ~bit_of(item);
        visit(checkpoint, array, item);
    }
    for (uint32_t array = 0; checkpoint->marked > LISTED && array < checkpoint->layout.arrays_count;
         array++) {
        uint64_t *marks = checkpoint->arrays[array].marks;
        for (uint32_t first = 0; first < checkpoint->arrays[array].end; first += 64, marks++)
            for (; *marks; *marks &= *marks - 1)
                visit(checkpoint, array, first + (uint32_t)__builtin_ctzll(*marks));
    }
    checkpoint->marked = 0;
}

static size_t item_bytes_of(const struct layout *layout, uint32_t array)
{
    return (size_t)layout->arrays[array].item_words * 8;
}

static char *item_at(const struct checkpoint *checkpoint, uint32_t array, uint32_t item)
{
    return checkpoint->arrays[array].items + item * item_bytes_of(&checkpoint->layout, array);
}

static uint64_t position_of(const struct layout *layout, uint32_t array, uint32_t item)
{
    return layout->arrays[array].at + (uint64_t)item * layout->arrays[array].item_words;
}

static bool is_zero(const char *bytes, size_t len)
{
    return !bytes[0] && memcmp(bytes, bytes + 1, len - 1) == 0;
}

/* Writing an image */

size_t checkpoint_image_size(const struct checkpoint *checkpoint)
{
    return sizeof(struct checkpoint_image) +
           (checkpoint->layout.undo_at + 2 * (size_t)LIMIT_CHECKPOINT_UNDO_WORDS) * 8;
}

void checkpoint_observe(struct checkpoint *checkpoint, void (*wrote)(void *context), void *context)
{
    checkpoint->wrote = wrote;
    checkpoint->context = context;
}

/* Writes one word of the image. `volatile` is enough to keep the writes in order, because nobody
 * reads them until this process is dead. */
static inline void store(const struct checkpoint *checkpoint, volatile uint64_t *word,
                         uint64_t value)
{
    *word = value;
    if (checkpoint->wrote && checkpoint->logs_undo)
        checkpoint->wrote(checkpoint->context);
}

/* Returns the factor by which the word at position `at` is multiplied in the checksum. The factor
 * is an odd number, except that it is 0 for the word that stores the checksum. Because the checksum
 * is the sum of these products, a commit can update it without reading other words, and any change
 * to a single word changes the checksum. */
static uint64_t weight_of(uint64_t at)
{
    return at == SUM_AT ? 0 : (2 * at + 1) * UINT64_C(0x9e3779b97f4a7c15);
}

/* Copies `count` words to position `at` of the image. Unchanged words are skipped, and the others
 * are first saved in the undo log. */
static inline void put_words(struct checkpoint *checkpoint, uint64_t at, const char *from,
                             size_t count)
{
    struct checkpoint_image *image = checkpoint->image;
    uint64_t *undo = &image->words[checkpoint->layout.undo_at];
    uint64_t undo_count = image->undo_count;
    uint64_t sum = checkpoint->sum;
    for (; count; count--, at++, from += 8) {
        const uint64_t before = image->words[at];
        uint64_t value;
        memcpy(&value, from, 8);
        if (value == before)
            continue;
        if (undo_count >= LIMIT_CHECKPOINT_UNDO_WORDS) {
            store(checkpoint, &image->undo_count, UNDO_OVERFLOW);
        } else if (checkpoint->logs_undo) {
            store(checkpoint, &undo[2 * undo_count], at);
            store(checkpoint, &undo[2 * undo_count + 1], before);
            store(checkpoint, &image->undo_count, ++undo_count);
        }
        store(checkpoint, &image->words[at], value);
        sum += (value - before) * weight_of(at);
    }
    checkpoint->sum = sum;
}

static void put(struct checkpoint *checkpoint, uint64_t at, uint64_t value)
{
    put_words(checkpoint, at, (const char *)&value, 1);
}

static void put_item(struct checkpoint *checkpoint, uint32_t array, uint32_t item)
{
    const uint64_t *words = checkpoint->image->words;
    const char *from = item_at(checkpoint, array, item);
    const size_t bytes = item_bytes_of(&checkpoint->layout, array);
    uint64_t at = position_of(&checkpoint->layout, array, item);
    /* Skip an all-zero item that lies beyond the last item ever written. The image is already zero
     * there, and merely reading that page would make the kernel allocate it. */
    if (item >= words[EXTENTS_AT + array]) {
        if (is_zero(from, bytes))
            return;
        put(checkpoint, EXTENTS_AT + array, item + 1);
    }
    if (memcmp(from, &words[at], bytes) != 0)
        put_words(checkpoint, at, from, bytes / 8);
}

/* A free item is copied too, so that it becomes zero in the image as well. */
static void put_used_or_free_item(struct checkpoint *checkpoint, uint32_t array, uint32_t item)
{
#if HAS_ASAN
    const struct slab *slab = checkpoint->arrays[array].slab;
    if (slab && item <= slab->capacity &&
        HAS_POISON(item_at(checkpoint, array, item), slab->item_bytes)) {
        UNPOISON(item_at(checkpoint, array, item), slab->item_bytes);
        put_item(checkpoint, array, item);
        slab_poison(slab, item, item);
        return;
    }
#endif
    put_item(checkpoint, array, item);
}

static uint64_t get_value(const void *at, size_t bytes)
{
    uint32_t half;
    uint64_t word;
    if (bytes == 4) {
        memcpy(&half, at, 4);
        return half;
    }
    if (bytes == 1)
        return *(const uint8_t *)at;
    memcpy(&word, at, 8);
    return word;
}

static void set_value(void *at, size_t bytes, uint64_t word)
{
    const uint32_t half = (uint32_t)word;
    if (bytes == 4)
        memcpy(at, &half, 4);
    else if (bytes == 1)
        *(uint8_t *)at = (uint8_t)word;
    else
        memcpy(at, &word, 8);
}

void checkpoint_commit(struct checkpoint *checkpoint, struct checkpoint_image *image)
{
    assert(!checkpoint->image || checkpoint->image == image);
    checkpoint->image = image;
    for (uint32_t i = 0, count = checkpoint->values_count; i < count; i++) {
        const uint64_t value = get_value(checkpoint->values[i].at, checkpoint->values[i].bytes);
        if (value != image->words[VALUES_AT + i])
            put(checkpoint, VALUES_AT + i, value);
    }
    take_marked(checkpoint, put_used_or_free_item);
    if (checkpoint->sum != image->words[SUM_AT])
        put(checkpoint, SUM_AT, checkpoint->sum);
    const size_t logged =
        image->undo_count == UNDO_OVERFLOW ? LIMIT_CHECKPOINT_UNDO_WORDS : image->undo_count;
    /* Emptying the undo log is the commit point. Only then may its entries be zeroed, which allows
     * the pages of a long log to be returned to the kernel. */
    *(volatile uint64_t *)&image->undo_count = 0;
    __atomic_signal_fence(__ATOMIC_SEQ_CST);
    memset(&image->words[checkpoint->layout.undo_at], 0, 2 * logged * 8);
    if (!checkpoint->logs_undo) {
        image->layout = checkpoint->layout;
        image->layout_sum = hash_bytes(0, &image->layout, sizeof image->layout);
        checkpoint->logs_undo = true;
        for (uint32_t i = 0; i < checkpoint->layout.arrays_count; i++)
            checkpoint->arrays[i].copies =
                (char *)&image->words[position_of(&checkpoint->layout, i, 0)];
    }
}

/* Reading an image */

static bool has_layout(const struct checkpoint_image *image, size_t size)
{
    return size >= sizeof *image && image->layout.format == FORMAT &&
           image->layout_sum == hash_bytes(0, &image->layout, sizeof image->layout) &&
           image->layout.undo_at <= (size - sizeof *image) / 8;
}

bool checkpoint_can_load(const struct checkpoint *checkpoint, const struct checkpoint_image *image,
                         size_t size)
{
    if (!has_layout(image, size) || image->layout.constants != checkpoint->layout.constants)
        return false;
    for (uint32_t i = 0; i < image->layout.fields_count; i++) {
        const struct field *theirs = &image->layout.fields[i];
        const struct field *ours = find(&checkpoint->layout, theirs->name);
        if (!ours || ours->bytes != theirs->bytes ||
            (ours->array == ARRAYS) != (theirs->array == ARRAYS))
            return false;
        if (ours->array == ARRAYS)
            continue;
        /* Refuse the image if its array is larger than ours, or if its first struct member is not
         * first in this build. In release 0.12.0, that member holds the link of a free list. */
        if ((theirs->offset == 0 && ours->offset != 0) ||
            checkpoint->layout.arrays[ours->array].count <
                image->layout.arrays[theirs->array].count)
            return false;
    }
    return true;
}

static uint64_t sum_of(const struct checkpoint_image *image, uint64_t at, uint64_t end)
{
    uint64_t sum = 0;
    for (; at < end; at++)
        sum += image->words[at] * weight_of(at);
    return sum;
}

bool checkpoint_recover(struct checkpoint_image *image, size_t size)
{
    const struct layout *layout = &image->layout;
    if (!has_layout(image, size) ||
        image->undo_count > ((size - sizeof *image) / 8 - layout->undo_at) / 2)
        return false;
    /* The undo log is left intact, so that the next process can repeat the rollback if this one
     * dies. */
    for (uint64_t i = image->undo_count; i > 0; i--) {
        const uint64_t *undo = &image->words[layout->undo_at + 2 * (i - 1)];
        if (undo[0] >= layout->undo_at)
            return false;
        image->words[undo[0]] = undo[1];
    }
    uint64_t sum = sum_of(image, 0, ARRAYS_AT);
    for (uint32_t array = 0; array < layout->arrays_count; array++) {
        const uint64_t extent = image->words[EXTENTS_AT + array];
        if (extent > layout->arrays[array].count)
            return false;
        sum += sum_of(image, position_of(layout, array, 0),
                      position_of(layout, array, (uint32_t)extent));
    }
    return sum == image->words[SUM_AT];
}

static uint64_t peek(const struct checkpoint_image *image, uint64_t name)
{
    const struct field *field = find(&image->layout, name);
    return field ? image->words[VALUES_AT + field->offset] : 0;
}

uint64_t checkpoint_peek(const struct checkpoint_image *image, const char *scope, const char *name)
{
    return peek(image, name_of(scope, name));
}

static void clear_item(struct checkpoint *checkpoint, uint32_t array, uint32_t item)
{
    UNPOISON(item_at(checkpoint, array, item), checkpoint->arrays[array].item_bytes);
    memset(item_at(checkpoint, array, item), 0, item_bytes_of(&checkpoint->layout, array));
}

/* Loads one array, member by member. `array` is its index in the image, which may differ from its
 * index in this build. */
static void load_array(struct checkpoint *checkpoint, const struct checkpoint_image *image,
                       uint32_t array)
{
    const struct layout *layout = &image->layout;
    struct {
        uint32_t from, to, bytes;
    } copies[FIELDS];
    uint32_t count = 0;
    uint32_t own_array = 0;
    for (uint32_t i = 0; i < layout->fields_count; i++) {
        if (layout->fields[i].array != array)
            continue;
        const struct field *ours = find(&checkpoint->layout, layout->fields[i].name);
        assert(ours);
        own_array = ours->array;
        copies[count].from = layout->fields[i].offset;
        copies[count].to = ours->offset;
        copies[count++].bytes = ours->bytes;
    }
    for (uint32_t item = 0; item < image->words[EXTENTS_AT + array]; item++) {
        const char *from = (const char *)&image->words[position_of(layout, array, item)];
        if (is_zero(from, item_bytes_of(layout, array)))
            continue;
        char *to = item_at(checkpoint, own_array, item);
        UNPOISON(to, checkpoint->arrays[own_array].item_bytes);
        for (uint32_t i = 0; i < count; i++)
            memcpy(to + copies[i].to, from + copies[i].from, copies[i].bytes);
        checkpoint_mark(&checkpoint->arrays[own_array], item);
    }
}

/* Derives `in_use` from a free list of release 0.12.0, which is linked through the first four bytes
 * of the items, and zeroes these items. */
static void convert_free_list(struct checkpoint_array *array)
{
    const struct slab *slab = array->slab;
    for (uint32_t bit = 0; bit < slab->touched; bit++) {
        slab->in_use[bit / 64] |= bit_of(bit);
        checkpoint_mark(slab->in_use_checkpointed, bit / 64);
    }
    for (uint32_t slot; (slot = array->free_head);) {
        assert(slab_has(slab, slot));
        slab->in_use[(slot - 1) / 64] &= ~bit_of(slot - 1);
        memcpy(&array->free_head, item_at(array->checkpoint, array->number, slot), sizeof slot);
        clear_item(array->checkpoint, array->number, slot);
    }
}

/* Restores what the image does not record about a slab whose arrays and values are loaded. */
static void complete_slab(struct checkpoint_array *array, const struct checkpoint_image *image)
{
    struct slab *slab = array->slab;
    slab->full_words = 0;
    UNPOISON(slab->items, ((size_t)slab->touched + 1) * slab->item_bytes);
    if (!find(&image->layout, array->in_use_name))
        convert_free_list(array);
    for (uint32_t slot = 1; HAS_ASAN && slot <= slab->touched; slot++)
        if (!slab_has(slab, slot))
            slab_poison(slab, slot, slot);
}

void checkpoint_load(struct checkpoint *checkpoint, const struct checkpoint_image *image)
{
    assert(!checkpoint->image);
    take_marked(checkpoint, clear_item);
    for (uint32_t i = 0; i < checkpoint->layout.fields_count; i++) {
        const struct field *field = &checkpoint->layout.fields[i];
        /* A value that the image lacks keeps its initial value. */
        if (field->array == ARRAYS && find(&image->layout, field->name))
            set_value(checkpoint->values[field->offset].at, field->bytes, peek(image, field->name));
    }
    for (uint32_t array = 0; array < image->layout.arrays_count; array++)
        load_array(checkpoint, image, array);
    for (uint32_t array = 0; array < checkpoint->layout.arrays_count; array++)
        if (checkpoint->arrays[array].slab)
            complete_slab(&checkpoint->arrays[array], image);
}

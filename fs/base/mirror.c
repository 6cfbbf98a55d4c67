/*
 * Writes and loads the image of a checkpoint: a copy of registered values and arrays, in memory
 * that outlives the process. A commit copies the items that are marked as dirty, and keeps an undo
 * log so that the next process can roll back an interrupted commit.
 */
#include "mirror.h"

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
    uint64_t constants; /* a hash of all numbers passed to mirror_add_constant() */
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

struct mirror_image {
    struct layout layout;
    uint64_t layout_sum;
    uint64_t undo_count; /* entries in the undo log; each is a word's position and its old value */
    uint64_t words[];
};

/* Stored in `undo_count` when the undo log is full, so that the current commit cannot be undone. */
#define UNDO_OVERFLOW UINT64_MAX

/* The first LISTED dirty items are kept in a list. If there are more, a commit scans the bitmaps of
 * all arrays. */
enum { LISTED = 4096, MARK_WORDS = LIMIT_MIRROR_ITEMS / 64 };

enum { CACHE_LINE_BYTES = 64 };

struct mirror_array {
    struct mirror *mirror;
    char *items;
    uint64_t *marks; /* a bit for each item that may have changed since the last commit */
    uint32_t end;    /* one past the highest item that was ever marked */
    uint32_t number;
    const char *copies; /* the array's copy in the image; NULL before the first commit */
    size_t item_bytes;
};

struct mirror {
    struct mirror_image *image; /* NULL before the first commit */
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
    struct mirror_array arrays[ARRAYS];
    struct layout layout;
    struct {
        uint32_t array;
        uint32_t item;
    } listed[LISTED];
    uint64_t marks[MARK_WORDS];
};

size_t mirror_size(void)
{
    return sizeof(struct mirror);
}

struct mirror *mirror_init(void *memory)
{
    struct mirror *mirror = memory;
    mirror->layout.format = FORMAT;
    mirror->layout.undo_at = ARRAYS_AT;
    return mirror;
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

static void add_field(struct mirror *mirror, const char *scope, const struct mirror_member *member,
                      uint32_t array)
{
    struct layout *layout = &mirror->layout;
    const uint64_t name = name_of(scope, member->name);
    assert(!mirror->image && layout->fields_count < FIELDS && member->bytes <= UINT16_MAX);
    assert(!find(layout, name));
    layout->fields[layout->fields_count++] =
        (struct field){name, member->offset, (uint16_t)member->bytes, (uint16_t)array};
}

void mirror_add_value(struct mirror *mirror, const char *scope, const char *name, void *value,
                      size_t bytes)
{
    const uint32_t number = mirror->values_count++;
    assert(number < VALUES && (bytes == 1 || bytes == 4 || bytes == 8));
    mirror->values[number].at = value;
    mirror->values[number].bytes = bytes;
    add_field(mirror, scope, &(struct mirror_member){name, number, (uint32_t)bytes}, ARRAYS);
}

struct mirror_array *mirror_add_array(struct mirror *mirror, const char *name, void *items,
                                      size_t item_bytes, uint32_t count,
                                      const struct mirror_member *members)
{
    struct layout *layout = &mirror->layout;
    const uint32_t number = layout->arrays_count++;
    assert(number < ARRAYS && item_bytes % 8 == 0);
    mirror->arrays[number] = (struct mirror_array){.mirror = mirror,
                                                   .items = items,
                                                   .marks = mirror->marks + mirror->mark_words,
                                                   .number = number,
                                                   .item_bytes = item_bytes};
    mirror->mark_words += count / 64 + 1;
    assert(mirror->mark_words <= MARK_WORDS);
    layout->arrays[number].at = layout->undo_at;
    layout->arrays[number].item_words = (uint32_t)(item_bytes / 8);
    layout->arrays[number].count = count;
    layout->undo_at += (uint64_t)count * (item_bytes / 8);
    if (!members)
        add_field(mirror, name, &(struct mirror_member){"", 0, (uint32_t)item_bytes}, number);
    for (; members && members->name; members++)
        add_field(mirror, name, members, number);
    return &mirror->arrays[number];
}

void mirror_add_slab(struct mirror *mirror, const char *name, struct slab *slab,
                     const struct mirror_member *members)
{
    /* The first four bytes of a free item link it into the free list, so a member must cover
     * them. */
    assert(!members || (members->offset == 0 && members->bytes >= sizeof slab->free_head));
    slab->mirrored =
        mirror_add_array(mirror, name, slab->items, slab->item_bytes, slab->capacity + 1, members);
    MIRROR_VALUE(mirror, name, slab, used);
    MIRROR_VALUE(mirror, name, slab, touched);
    MIRROR_VALUE(mirror, name, slab, free_head);
    for (uint32_t slot = 1; slot <= slab->touched; slot++)
        mirror_mark(slab->mirrored, slot);
}

void mirror_add_index(struct mirror *mirror, const char *name, struct index *index)
{
    index->mirrored =
        mirror_add_array(mirror, name, index->heads, INDEX_HEADS_OF_ITEM * sizeof *index->heads,
                         (index->buckets_max - 1) / INDEX_HEADS_OF_ITEM + 1, NULL);
    MIRROR_VALUE(mirror, name, index, buckets);
    MIRROR_VALUE(mirror, name, index, count);
    for (uint32_t bucket = 0; bucket < index->buckets; bucket++)
        mirror_mark(index->mirrored, bucket / INDEX_HEADS_OF_ITEM);
}

void mirror_add_constant(struct mirror *mirror, uint64_t number)
{
    mirror->layout.constants = hash_bytes(mirror->layout.constants, &number, sizeof number);
}

/* Tracking dirty items */

static uint64_t bit_of(uint32_t item)
{
    return UINT64_C(1) << item % 64;
}

void mirror_mark(struct mirror_array *array, uint32_t item)
{
    if (!array || array->marks[item / 64] & bit_of(item))
        return;
    struct mirror *mirror = array->mirror;
    array->marks[item / 64] |= bit_of(item);
    if (item >= array->end)
        array->end = item + 1;
    if (mirror->marked < LISTED) {
        mirror->listed[mirror->marked].array = array->number;
        mirror->listed[mirror->marked].item = item;
    }
    mirror->marked++;
    /* Prefetch the item and its copy. Otherwise a commit spends most of its time on cache misses
     * while it compares them. */
    for (size_t at = 0; array->copies && at < array->item_bytes + CACHE_LINE_BYTES - 8;
         at += CACHE_LINE_BYTES) {
        __builtin_prefetch(array->items + item * array->item_bytes + at, 1);
        __builtin_prefetch(array->copies + item * array->item_bytes + at, 1);
    }
}

/* Calls `visit` for each marked item, and removes the marks. */
static void take_marked(struct mirror *mirror,
                        void (*visit)(struct mirror *, uint32_t array, uint32_t item))
{
    for (uint32_t i = 0; i < mirror->marked && i < LISTED; i++) {
        const uint32_t array = mirror->listed[i].array;
        const uint32_t item = mirror->listed[i].item;
        mirror->arrays[array].marks[item / 64] &= ~bit_of(item);
        visit(mirror, array, item);
    }
    for (uint32_t array = 0; mirror->marked > LISTED && array < mirror->layout.arrays_count;
         array++) {
        uint64_t *marks = mirror->arrays[array].marks;
        for (uint32_t first = 0; first < mirror->arrays[array].end; first += 64, marks++)
            for (; *marks; *marks &= *marks - 1)
                visit(mirror, array, first + (uint32_t)__builtin_ctzll(*marks));
    }
    mirror->marked = 0;
}

static size_t item_bytes_of(const struct layout *layout, uint32_t array)
{
    return (size_t)layout->arrays[array].item_words * 8;
}

static char *item_at(const struct mirror *mirror, uint32_t array, uint32_t item)
{
    return mirror->arrays[array].items + item * item_bytes_of(&mirror->layout, array);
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

size_t mirror_image_size(const struct mirror *mirror)
{
    return sizeof(struct mirror_image) +
           (mirror->layout.undo_at + 2 * (size_t)LIMIT_MIRROR_UNDO_WORDS) * 8;
}

void mirror_observe(struct mirror *mirror, void (*wrote)(void *context), void *context)
{
    mirror->wrote = wrote;
    mirror->context = context;
}

/* Writes one word of the image. `volatile` is enough to keep the writes in order, because nobody
 * reads them until this process is dead. */
static inline void store(const struct mirror *mirror, volatile uint64_t *word, uint64_t value)
{
    *word = value;
    if (mirror->wrote && mirror->logs_undo)
        mirror->wrote(mirror->context);
}

/* The checksum is the sum of all words, each multiplied by an odd weight. So a commit updates it
 * without reading other words, and any change of one word changes it. */
static uint64_t weight_of(uint64_t at)
{
    return at == SUM_AT ? 0 : (2 * at + 1) * UINT64_C(0x9e3779b97f4a7c15);
}

/* Copies `count` words to position `at` of the image. Unchanged words are skipped, and the others
 * are first saved in the undo log. */
static inline void put_words(struct mirror *mirror, uint64_t at, const char *from, size_t count)
{
    struct mirror_image *image = mirror->image;
    uint64_t *undo = &image->words[mirror->layout.undo_at];
    uint64_t undo_count = image->undo_count;
    uint64_t sum = mirror->sum;
    for (; count; count--, at++, from += 8) {
        const uint64_t before = image->words[at];
        uint64_t value;
        memcpy(&value, from, 8);
        if (value == before)
            continue;
        if (undo_count >= LIMIT_MIRROR_UNDO_WORDS) {
            store(mirror, &image->undo_count, UNDO_OVERFLOW);
        } else if (mirror->logs_undo) {
            store(mirror, &undo[2 * undo_count], at);
            store(mirror, &undo[2 * undo_count + 1], before);
            store(mirror, &image->undo_count, ++undo_count);
        }
        store(mirror, &image->words[at], value);
        sum += (value - before) * weight_of(at);
    }
    mirror->sum = sum;
}

static void put(struct mirror *mirror, uint64_t at, uint64_t value)
{
    put_words(mirror, at, (const char *)&value, 1);
}

static void put_item(struct mirror *mirror, uint32_t array, uint32_t item)
{
    const uint64_t *words = mirror->image->words;
    const char *from = item_at(mirror, array, item);
    const size_t bytes = item_bytes_of(&mirror->layout, array);
    uint64_t at = position_of(&mirror->layout, array, item);
    /* Skip zero items beyond the extent: merely reading their page in the image would make the
     * kernel allocate it. */
    if (item >= words[EXTENTS_AT + array]) {
        if (is_zero(from, bytes))
            return;
        put(mirror, EXTENTS_AT + array, item + 1);
    }
    if (memcmp(from, &words[at], bytes) != 0)
        put_words(mirror, at, from, bytes / 8);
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

void mirror_commit(struct mirror *mirror, struct mirror_image *image)
{
    assert(!mirror->image || mirror->image == image);
    mirror->image = image;
    for (uint32_t i = 0, count = mirror->values_count; i < count; i++) {
        const uint64_t value = get_value(mirror->values[i].at, mirror->values[i].bytes);
        if (value != image->words[VALUES_AT + i])
            put(mirror, VALUES_AT + i, value);
    }
    take_marked(mirror, put_item);
    if (mirror->sum != image->words[SUM_AT])
        put(mirror, SUM_AT, mirror->sum);
    /* Emptying the undo log is the commit point. */
    *(volatile uint64_t *)&image->undo_count = 0;
    if (!mirror->logs_undo) {
        image->layout = mirror->layout;
        image->layout_sum = hash_bytes(0, &image->layout, sizeof image->layout);
        mirror->logs_undo = true;
        for (uint32_t i = 0; i < mirror->layout.arrays_count; i++)
            mirror->arrays[i].copies = (char *)&image->words[position_of(&mirror->layout, i, 0)];
    }
}

/* Reading an image */

static bool has_layout(const struct mirror_image *image, size_t size)
{
    return size >= sizeof *image && image->layout.format == FORMAT &&
           image->layout_sum == hash_bytes(0, &image->layout, sizeof image->layout) &&
           image->layout.undo_at <= (size - sizeof *image) / 8;
}

bool mirror_can_load(const struct mirror *mirror, const struct mirror_image *image, size_t size)
{
    if (!has_layout(image, size) || image->layout.constants != mirror->layout.constants)
        return false;
    for (uint32_t i = 0; i < image->layout.fields_count; i++) {
        const struct field *theirs = &image->layout.fields[i];
        const struct field *ours = find(&mirror->layout, theirs->name);
        if (!ours || ours->bytes != theirs->bytes ||
            (ours->array == ARRAYS) != (theirs->array == ARRAYS))
            return false;
        if (ours->array == ARRAYS)
            continue;
        /* The first member must remain first, because it holds the link of a slab's free list. */
        if ((theirs->offset == 0 && ours->offset != 0) ||
            mirror->layout.arrays[ours->array].count < image->layout.arrays[theirs->array].count)
            return false;
    }
    return true;
}

static uint64_t sum_of(const struct mirror_image *image, uint64_t at, uint64_t end)
{
    uint64_t sum = 0;
    for (; at < end; at++)
        sum += image->words[at] * weight_of(at);
    return sum;
}

bool mirror_recover(struct mirror_image *image, size_t size)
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

static uint64_t peek(const struct mirror_image *image, uint64_t name)
{
    const struct field *field = find(&image->layout, name);
    return field ? image->words[VALUES_AT + field->offset] : 0;
}

uint64_t mirror_peek(const struct mirror_image *image, const char *scope, const char *name)
{
    return peek(image, name_of(scope, name));
}

static void clear_item(struct mirror *mirror, uint32_t array, uint32_t item)
{
    memset(item_at(mirror, array, item), 0, item_bytes_of(&mirror->layout, array));
}

/* Loads one array, member by member. `array` is its index in the image, which may differ from its
 * index in this build. */
static void load_array(struct mirror *mirror, const struct mirror_image *image, uint32_t array)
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
        const struct field *ours = find(&mirror->layout, layout->fields[i].name);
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
        char *to = item_at(mirror, own_array, item);
        for (uint32_t i = 0; i < count; i++)
            memcpy(to + copies[i].to, from + copies[i].from, copies[i].bytes);
        mirror_mark(&mirror->arrays[own_array], item);
    }
}

void mirror_load(struct mirror *mirror, const struct mirror_image *image)
{
    assert(!mirror->image);
    take_marked(mirror, clear_item);
    for (uint32_t i = 0; i < mirror->layout.fields_count; i++) {
        const struct field *field = &mirror->layout.fields[i];
        /* A value that the image lacks keeps its initial value. */
        if (field->array == ARRAYS && find(&image->layout, field->name))
            set_value(mirror->values[field->offset].at, field->bytes, peek(image, field->name));
    }
    for (uint32_t array = 0; array < image->layout.arrays_count; array++)
        load_array(mirror, image, array);
}

/*
 * Tests the checkpoint, from which a new worker process takes over in a live restart. It must stay
 * consistent if its writer dies after any single write, and damage must be detected. A build whose
 * structs have more members can load a checkpoint, but a build with fewer cannot.
 */
#include <setjmp.h>
#include <string.h>

#include "fs/base/checkpoint.h"
#include "fs/base/limits.h"
#include "tests/lib/tap.h"

enum { ITEMS = 6000 };

struct item {
    uint64_t key;
    struct chain by_key;
};
#define ITEM(X, T) X(T, key) X(T, by_key)

struct later_item {
    uint64_t key;
    uint64_t added;
    struct chain by_key;
};
#define LATER_ITEM(X, T) X(T, key) X(T, added) X(T, by_key)

/* It has the keys from `first` up to, but not including, `end`. */
struct program {
    uint32_t first;
    uint64_t end;
    void *memory;
    struct slab items;
    struct index by_key;
    struct checkpoint *checkpoint;
    struct checkpoint_image *image;
    size_t size;
};

static void *zeroed(size_t bytes)
{
    void *memory = calloc(1, bytes);
    assert(memory);
    return memory;
}

static void start(struct program *program, bool later)
{
    struct arena arena = {zeroed(ITEMS * 64), 0};
    CHECKPOINT_MEMBERS(members, struct item, ITEM);
    CHECKPOINT_MEMBERS(later_members, struct later_item, LATER_ITEM);
    *program = (struct program){.memory = arena.base,
                                .checkpoint = checkpoint_init(zeroed(checkpoint_size()))};
    slab_layout(&program->items, &arena, later ? sizeof(struct later_item) : sizeof(struct item),
                ITEMS);
    index_layout(&program->by_key, &arena, &program->items,
                 later ? offsetof(struct later_item, by_key) : offsetof(struct item, by_key));
    checkpoint_add_slab(program->checkpoint, "items", &program->items,
                        later ? later_members : members);
    checkpoint_add_index(program->checkpoint, "by_key", &program->by_key);
    CHECKPOINT_VALUE(program->checkpoint, "program", program, first);
    CHECKPOINT_VALUE(program->checkpoint, "program", program, end);
    program->size = checkpoint_image_size(program->checkpoint);
}

static void commit(struct program *program)
{
    if (!program->image)
        program->image = zeroed(program->size);
    checkpoint_commit(program->checkpoint, program->image);
}

static void stop(struct program *program)
{
    free(program->memory);
    free(program->checkpoint);
    free(program->image);
}

static uint32_t find(const struct program *program, uint64_t key)
{
    uint32_t slot = index_first(&program->by_key, hash_number(key));
    while (slot && *(uint64_t *)slab_at(&program->items, slot) != key)
        slot = index_next(&program->by_key, slot);
    return slot;
}

static void advance(struct program *program, uint32_t first, uint64_t end)
{
    for (; program->end < end; program->end++) {
        const uint32_t slot = slab_take(&program->items);
        *(uint64_t *)slab_at(&program->items, slot) = program->end;
        index_add(&program->by_key, hash_number(program->end), slot);
    }
    for (; program->first < first; program->first++) {
        const uint32_t slot = find(program, program->first);
        index_remove(&program->by_key, hash_number(program->first), slot);
        slab_give(&program->items, slot);
    }
}

/* Whether the next program finds exactly these keys, whatever it had before, and can add more. */
static bool next_finds(const struct program *dead, bool later, uint32_t first, uint64_t end)
{
    struct program next;
    start(&next, later);
    advance(&next, 0, 100);
    bool found = checkpoint_can_load(next.checkpoint, dead->image, dead->size) &&
                 checkpoint_recover(dead->image, dead->size);
    if (found) {
        checkpoint_load(next.checkpoint, dead->image);
        found = next.first == first && next.end == end && next.items.used == end - first;
        advance(&next, first, end + 50);
    }
    for (uint64_t key = 0; found && key < end + 100; key++)
        found = (find(&next, key) != 0) == (key >= first && key < end + 50);
    stop(&next);
    return found;
}

static jmp_buf death;
static uint64_t writes_left;

static void count_write(void *context)
{
    (void)context;
    if (--writes_left == 0)
        longjmp(death, 1);
}

static bool dies_in_commit(struct program *program, uint64_t writes)
{
    writes_left = writes;
    checkpoint_observe(program->checkpoint, count_write, NULL);
    if (setjmp(death))
        return true;
    commit(program);
    return false;
}

static void test_every_write(void)
{
    unsigned writes = 0;
    unsigned wrong = 0;
    for (bool died = true; died;) {
        struct program program;
        start(&program, false);
        advance(&program, 2, 15);
        commit(&program);
        advance(&program, 6, 22);
        died = dies_in_commit(&program, ++writes);
        for (int successor = 0; successor < 2; successor++)
            wrong += !next_finds(&program, successor, died ? 2 : 6, died ? 15 : 22);
        stop(&program);
    }
    tap_ok(writes > 100 && !wrong, "a death behind each of %u writes leaves the commit before",
           writes - 1);
}

static void test_builds(void)
{
    struct program program;
    start(&program, true);
    commit(&program);
    advance(&program, 10, 5000);
    commit(&program);
    tap_ok(next_finds(&program, true, 10, 5000), "a commit of thousands of items is complete");
    tap_equal(checkpoint_peek(program.image, "program", "end"), 5000,
              "one value can be read alone");
    tap_ok(!next_finds(&program, false, 10, 5000), "a build that lacks a member refuses the image");

    unsigned unnoticed = 0;
    for (size_t at = 0; at < 120000; at += 509) {
        ((char *)program.image)[at] ^= 4;
        unnoticed += checkpoint_recover(program.image, program.size);
        ((char *)program.image)[at] ^= 4;
    }
    tap_equal(unnoticed, 0, "a changed bit is noticed");
    tap_ok(!checkpoint_recover(program.image, 20000), "a truncated image is noticed");
    tap_ok(!checkpoint_recover(program.image, 8), "an image without a whole layout is noticed");
    checkpoint_add_constant(program.checkpoint, 7);
    tap_ok(!checkpoint_can_load(program.checkpoint, program.image, program.size),
           "a build with other constants refuses the image");
    stop(&program);
}

/* Whether a build can load the image of a build that has two items with a key of 8 bytes at their
 * beginning. If `count` is 0, the loading build has the key as a single value. */
static bool can_load_with(uint32_t count, uint32_t offset, uint32_t bytes)
{
    uint64_t items[3][2] = {{0}};
    const struct checkpoint_member before[] = {{"key", 0, 8}, {0}};
    const struct checkpoint_member after[] = {{"key", offset, bytes}, {0}};
    struct program old, next;

    start(&old, false);
    checkpoint_add_array(old.checkpoint, "more", items, sizeof *items, 2, before);
    old.size = checkpoint_image_size(old.checkpoint);
    commit(&old);
    start(&next, false);
    if (count)
        checkpoint_add_array(next.checkpoint, "more", items, sizeof *items, count, after);
    else
        checkpoint_add_value(next.checkpoint, "more", "key", items, bytes);
    const bool can = checkpoint_can_load(next.checkpoint, old.image, old.size);
    stop(&old);
    stop(&next);
    return can;
}

static void test_layouts(void)
{
    tap_ok(can_load_with(3, 0, 8), "a build with a longer array accepts the image");
    tap_ok(!can_load_with(1, 0, 8), "a build with a shorter array refuses the image");
    tap_ok(!can_load_with(2, 0, 4), "a build with a narrower member refuses the image");
    tap_ok(!can_load_with(2, 8, 8), "a build that has moved the first member refuses the image");
    tap_ok(!can_load_with(0, 0, 8), "a build with a value in place of an array refuses the image");
}

/* An image begins with its format, and its layout is followed by a hash of it. */
static void test_other_format(void)
{
    struct program program;
    size_t count = 1;

    start(&program, false);
    commit(&program);
    uint64_t *words = (uint64_t *)program.image;
    while (words[count] != hash_bytes(0, words, count * 8))
        count++;
    words[0]++;
    words[count] = hash_bytes(0, words, count * 8);
    tap_ok(!checkpoint_can_load(program.checkpoint, program.image, program.size),
           "an intact image of another format is refused");
    stop(&program);
}

static void test_undo_limit(void)
{
    enum { WORDS = LIMIT_CHECKPOINT_UNDO_WORDS + 1024 };
    for (int dies = 0; dies < 2; dies++) {
        struct program program;
        void *words = zeroed((size_t)WORDS * 8);
        start(&program, false);
        struct checkpoint_array *array =
            checkpoint_add_array(program.checkpoint, "words", words, 8192, WORDS / 1024, NULL);
        program.size = checkpoint_image_size(program.checkpoint);
        commit(&program);
        memset(words, 1, (size_t)WORDS * 8);
        for (uint32_t item = 0; item < WORDS / 1024; item++)
            checkpoint_mark(array, item);
        dies_in_commit(&program, dies ? 4 * (uint64_t)LIMIT_CHECKPOINT_UNDO_WORDS + 2 : UINT64_MAX);
        tap_equal(checkpoint_recover(program.image, program.size), !dies,
                  "beyond the undo log, a commit is %s",
                  dies ? "invalid while it lasts" : "valid at its end");
        stop(&program);
        free(words);
    }
}

/* Makes the image that release 0.12.0 writes for a slab of five items. `links` has the first four
 * bytes of each slot. Returns the slots that a new build finds in use, as bits. */
static unsigned load_old_slab(const uint64_t links[6], uint32_t used, uint32_t free_head,
                              uint32_t *ret_next_slot)
{
    struct item items[ITEMS + 1] = {{0}};
    uint32_t touched = 5;
    struct checkpoint *old = checkpoint_init(zeroed(checkpoint_size()));
    CHECKPOINT_MEMBERS(members, struct item, ITEM);
    struct checkpoint_array *array =
        checkpoint_add_array(old, "items", items, sizeof *items, ITEMS + 1, members);
    checkpoint_add_value(old, "items", "used", &used, sizeof used);
    checkpoint_add_value(old, "items", "touched", &touched, sizeof touched);
    checkpoint_add_value(old, "items", "free_head", &free_head, sizeof free_head);
    for (uint32_t slot = 1; slot <= touched; slot++) {
        items[slot] = (struct item){.key = links[slot], .by_key.hash = 1};
        checkpoint_mark(array, slot);
    }
    struct checkpoint_image *image = zeroed(checkpoint_image_size(old));
    checkpoint_commit(old, image);

    /* The slab is passed on once more, since the first new build must not leave a free list. */
    struct program first, second;
    unsigned in_use = 0;
    start(&first, true);
    start(&second, true);
    assert(checkpoint_can_load(first.checkpoint, image, checkpoint_image_size(old)));
    checkpoint_load(first.checkpoint, image);
    commit(&first);
    checkpoint_load(second.checkpoint, first.image);
    EACH_SLOT (slot, &second.items)
        in_use |= 1u << slot;
    *ret_next_slot = slab_take(&second.items);
    stop(&first);
    stop(&second);
    free(image);
    free(old);
    return in_use;
}

static void test_free_lists(void)
{
    uint32_t next;
    tap_ok(load_old_slab((uint64_t[]){0, 9, 0, 9, 2, 4}, 2, 5, &next) == 0x0a && next == 2,
           "the items in a free list of release 0.12.0 become free");
    tap_ok(load_old_slab((uint64_t[]){0, 9, 0, 9, 2, 4}, 5, 0, &next) == 0x3e && next == 6,
           "all items are in use if that list is empty");
    tap_ok(load_old_slab((uint64_t[]){0, 0, 1, 2, 3, 4}, 0, 5, &next) == 0 && next == 1,
           "none is in use if that list has them all");
}

static size_t count_nonzero_words(const struct program *program)
{
    size_t count = 0;
    for (size_t i = 0; i < program->size / 8; i++)
        count += ((const uint64_t *)program->image)[i] != 0;
    return count;
}

static void test_after_peak(void)
{
    struct program program;
    start(&program, false);
    commit(&program);
    const size_t before = count_nonzero_words(&program);
    advance(&program, 0, 5000);
    commit(&program);
    advance(&program, 5000, 5000);
    commit(&program);
    tap_ok(count_nonzero_words(&program) < before + 16,
           "a peak leaves only zeros in the image and its undo log, apart from a few counters");
    stop(&program);
}

int main(void)
{
    test_every_write();
    test_builds();
    test_layouts();
    test_other_format();
    test_undo_limit();
    test_free_lists();
    test_after_peak();
    return tap_done();
}

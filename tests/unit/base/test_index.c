/*
 * Tests the hash index over the items of a slab: an inserted item must be found after any sequence
 * of other insertions and removals.
 */
#include <stdlib.h>
#include <string.h>

#include "fs/base/memory.h"
#include "tests/lib/random_below.h"
#include "tests/lib/tap.h"

enum { ITEMS = 5000, STEPS = 200000 };

struct item {
    uint64_t key; /* 0: it is not in */
    struct shared_chain chain;
};

struct world {
    struct slab items;
    struct index index;
    uint32_t by_key[ITEMS + 1]; /* how many are in */
};

static struct item *item_at(const struct world *world, uint32_t slot)
{
    return slab_at(&world->items, slot);
}

static void lay_out(struct world *world, struct arena *arena, bool shared)
{
    slab_layout(&world->items, arena, sizeof(struct item), ITEMS);
    if (shared)
        index_layout_shared(&world->index, arena, &world->items, offsetof(struct item, chain));
    else
        index_layout(&world->index, arena, &world->items, offsetof(struct item, chain));
}

static bool is_whole(const struct world *world, uint64_t key)
{
    uint32_t found = 0;
    uint32_t slot = index_first(&world->index, hash_number(key));
    for (; slot; slot = index_next(&world->index, slot))
        found += item_at(world, slot)->key == key;
    return found == world->by_key[key];
}

/* Up to `held` items at a time, of `keys` keys. */
static bool run(struct world *world, uint64_t keys, uint32_t held)
{
    for (uint32_t step = 0; step < STEPS; step++) {
        uint32_t slot = (uint32_t)random_below(held) + 1;
        struct item *item = item_at(world, slot);
        uint64_t key = item->key;
        if (key) {
            item->key = 0;
            index_remove(&world->index, hash_number(key), slot);
            world->by_key[key]--;
        } else {
            item->key = key = random_below(keys) + 1;
            index_add(&world->index, hash_number(key), slot);
            world->by_key[key]++;
        }
        /* To go through a long chain takes as long as that is. */
        if ((keys > held / 10 || step % 1000 == 0) && !is_whole(world, key))
            return false;
    }
    return true;
}

static void empty(struct world *world)
{
    for (uint32_t slot = 1; slot <= ITEMS; slot++) {
        struct item *item = item_at(world, slot);
        if (item->key)
            index_remove(&world->index, hash_number(item->key), slot);
        item->key = 0;
    }
    memset(world->by_key, 0, sizeof world->by_key);
}

static void test(bool shared)
{
    static struct world world;
    struct arena arena = {NULL, 0};
    lay_out(&world, &arena, shared);
    void *memory = calloc(1, arena.used);
    arena = (struct arena){memory, 0};
    memset(&world, 0, sizeof world);
    lay_out(&world, &arena, shared);
    const char *kind = shared ? "shared chains" : "chains";
    random_state = 1;
    tap_ok(run(&world, ITEMS, ITEMS), "%s: items are found among many keys with few items each",
           kind);
    empty(&world);
    tap_ok(run(&world, ITEMS, 20), "%s: items are found after the index has shrunk", kind);
    empty(&world);
    tap_ok(run(&world, 3, ITEMS), "%s: items are found among few keys with many items each", kind);
    empty(&world);
    tap_equal(world.index.count, 0, "%s: the index is empty in the end", kind);
    free(memory);
}

int main(void)
{
    test(false);
    test(true);
    return tap_done();
}

/* Tests which slot a slab allocates, how its slots are found again, and what a free slot holds. */
#include <assert.h>
#include <string.h>

#include "fs/base/memory.h"
#include "tests/lib/tap.h"
#include "tests/lib/unchecked.h"

enum { SLOTS = 200, ITEM_BYTES = 24, BYTES = 32 << 10 };

static struct slab slab;

/* Lays out an empty slab in memory that is filled with `byte`. The caller frees the result. */
static void *open_slab(int byte)
{
    struct arena arena = {malloc(BYTES), 0};
    assert(arena.base);
    memset(arena.base, byte, BYTES);
    slab_layout(&slab, &arena, ITEM_BYTES, SLOTS);
    assert(arena.used <= BYTES);
    return arena.base;
}

static bool is_zero(uint32_t slot)
{
    char copy[ITEM_BYTES];
    unchecked_copy(copy, slab_at(&slab, slot), sizeof copy);
    return memcmp(copy, (char[ITEM_BYTES]){0}, sizeof copy) == 0;
}

static bool lists(const bool is_used[SLOTS + 2])
{
    uint32_t cursor = 0;
    for (uint32_t slot = 0; slot <= SLOTS + 1; slot++)
        if (slab_has(&slab, slot) != is_used[slot] ||
            (is_used[slot] && (!slab_advance(&slab, &cursor) || cursor != slot)))
            return false;
    return !slab_next(&slab, cursor);
}

/* The slab is filled and emptied in turns, so that it passes through both extremes. */
static void test_against_model(int byte)
{
    void *memory = open_slab(byte);
    bool is_used[SLOTS + 2] = {false};
    unsigned not_lowest = 0, not_zero = 0, not_listed = 0, refusals = 0;

    for (uint64_t step = 0; step < 20000; step++) {
        const uint64_t dice = hash_number(step + 1);
        uint32_t slot = 1;
        if (dice % 8 < (step / 2000 % 2 ? 0 : 6)) {
            while (is_used[slot])
                slot++;
            not_lowest += slab_take(&slab) != (slot <= SLOTS ? slot : 0);
            refusals += slot > SLOTS;
            if (slot > SLOTS)
                continue;
            not_zero += !is_zero(slot);
            memset(slab_at(&slab, slot), 0x5a, ITEM_BYTES);
            is_used[slot] = true;
        } else if (is_used[slot = 1 + (uint32_t)(dice >> 8) % SLOTS]) {
            slab_give(&slab, slot);
            not_zero += !is_zero(slot);
            is_used[slot] = false;
        }
        not_listed += !lists(is_used);
    }
    tap_ok(!not_lowest && refusals, "in memory of 0x%02x, the lowest free slot is taken", byte);
    tap_equal(not_zero, 0, "a new item and a free item are zero");
    tap_equal(not_listed, 0, "exactly the slots in use are found");
    tap_ok(!slab_has(&slab, UINT32_MAX) && !slab_next(&slab, UINT32_MAX),
           "a number beyond the slab is no slot");
    free(memory);
}

int main(void)
{
    test_against_model(0);
    test_against_model(0xff);
    return tap_done();
}

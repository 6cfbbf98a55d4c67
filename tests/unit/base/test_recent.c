/* Tests that a full table of recently used items evicts the oldest item, and no other. */
#include <stdlib.h>

#include "fs/base/recent.h"
#include "tests/lib/tap.h"

struct item {
    struct recent recent;
    uint64_t value;
};

int main(void)
{
    struct recent_table table = {0};
    struct arena arena = {0};
    recent_layout(&table, &arena, sizeof(struct item), 3);
    arena = (struct arena){.base = calloc(1, arena.used)};
    recent_layout(&table, &arena, sizeof(struct item), 3);

    for (uint64_t key = 1; key <= 3; key++)
        ((struct item *)recent_put(&table, key))->value = key;
    tap_ok(((struct item *)recent_put(&table, 1))->value == 1, "an item that is put again is kept");
    tap_ok(((struct item *)recent_put(&table, 4))->value == 0, "a new item is zeroed");
    tap_ok(!recent_has(&table, 2), "a full table forgets the item that was put longest ago");
    tap_ok(recent_has(&table, 1) && recent_has(&table, 3), "a full table keeps the other items");
    recent_forget(&table, 3);
    recent_forget(&table, 3);
    tap_ok(!recent_has(&table, 3) && recent_has(&table, 4), "only the forgotten item is gone");
    free(arena.base);
    return tap_done();
}

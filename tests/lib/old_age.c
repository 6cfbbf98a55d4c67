/*
 * Builds the snapshot of a cluster that is empty, but whose tokens, ids, terms and log indices are
 * already very large.
 */
#include "old_age.h"

#include <assert.h>
#include <sys/mman.h>

#include "fs/state/records_internal.h"

enum {
    /* How far below a power of two each counter starts, so that tests see values on both sides of
     * it. */
    BEFORE = 40,
    BEFORE_ENTRIES = 200,
    BEFORE_TERMS = 2,
};

bool old_age_get(uint64_t age, struct old_age *ret_old)
{
    const uint64_t power = UINT64_C(1) << (age & 63);
    if (age != 33 && age != 62)
        return false;
    /* Tokens can jump when a backup is restored. The other counters grow in small steps, so they
     * get smaller values. */
    *ret_old = (struct old_age){.token = power - BEFORE,
                                .id = (UINT64_C(1) << (age == 33 ? 32 : 53)) - BEFORE,
                                .index = (UINT64_C(1) << 32) - BEFORE_ENTRIES,
                                .term = (UINT64_C(1) << 32) - BEFORE_TERMS};
    return true;
}

void old_age_save(const struct old_age *old, const struct node_limits *limits,
                  const struct node_config *config, old_age_visitor *visitor, void *context)
{
    const size_t size = node_size(limits);
    void *memory = mmap(NULL, size, PROT_READ | PROT_WRITE,
                        MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    assert(memory != MAP_FAILED);
    struct node *young = node_init(memory, limits, config);
    assert(young);
    node_first_table(young)->token = old->token;
    node_first_table(young)->next_id = old->id + 1;
    struct node_cursor cursor = {.part = 0};
    char record[LIMIT_SNAPSHOT_RECORD_BYTES];
    for (size_t len; (len = node_save(young, &cursor, record)) > 0;)
        visitor(context, (struct span){record, len});
    munmap(memory, size);
}

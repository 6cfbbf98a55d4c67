/*
 * Helpers that show which entries and files a write-ahead log has on a simulated disk, and that
 * repeat a test on many random disks.
 */
#include "wal_inspect.h"

#include <stdlib.h>
#include <string.h>

#include "fs/io/store/wal_internal.h"
#include "run_length.h"
#include "tap.h"
#include "wal_rig.h"

enum { FILES_MAX = 1000 };

static void on_state(void *context, uint64_t term, uint64_t vote)
{
    struct wal_found *found = context;
    found->term = term;
    found->vote = vote;
}

static void on_entry(void *context, uint64_t index, uint64_t term, uint32_t type, const char *data,
                     size_t len)
{
    struct wal_found *found = context;
    (void)type;
    (void)data;
    (void)len;
    found->out_of_order = found->out_of_order || (found->first && index != found->last + 1);
    found->first = found->first ? found->first : index;
    found->last = index;
    found->last_term = term;
}

static void on_durable(void *context, uint64_t write)
{
    ((struct wal_found *)context)->durable = write;
}

static void on_failed(void *context, int error, const char *file)
{
    (void)context;
    tap_ok(false, "%s: %s", file, strerror(-error));
}

const struct wal_handler wal_inspect_handler = {on_state, on_entry, on_durable, on_failed};

bool wal_inspect_files(struct powerless_disk *disk, const char *directory, uint64_t *ret_first,
                       uint64_t *ret_last)
{
    char byte;
    uint64_t count = 0;
    *ret_first = *ret_last = 0;
    for (uint64_t number = 1; number < FILES_MAX; number++) {
        struct wal__path path = wal__path(directory, number, "");
        if (!powerless_disk_peek(disk, path.text, 0, &byte, 1))
            continue;
        count++;
        *ret_first = *ret_first ? *ret_first : number;
        *ret_last = number;
    }
    return count && count == *ret_last - *ret_first + 1;
}

bool wal_inspect_disks(const char *name, uint64_t starts_default, const uint64_t *starts,
                       bool (*one_disk)(uint64_t seed))
{
    const uint64_t wanted = run_length(name, starts_default);
    const uint64_t seed = rig_seed();
    bool good = true;
    tap_note("SEED=%llu", (unsigned long long)seed);
    for (uint64_t disk = 0; *starts < wanted && good; disk++)
        good = one_disk(seed + disk);
    return good;
}

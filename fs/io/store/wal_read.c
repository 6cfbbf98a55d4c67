/* Reads entries back from the write-ahead log, skipping those that later records have replaced. */
#include "wal_internal.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "fs/base/sorted.h"
#include "fs/io/os/logging.h"

/* An entry is still valid unless the log was later truncated at or below its index. It is enough to
 * check the first truncation in `cuts` that follows the record, because later truncations have
 * higher indexes. */
bool wal__is_live(const struct wal *wal, uint64_t number, uint64_t index)
{
    const size_t next =
        sorted_lower_bound(wal->cuts, wal->cuts_count, sizeof *wal->cuts, number + 1);

    return next == wal->cuts_count || index < wal->cuts[next].index;
}

/* Finds the last segment whose first entry has an index of at most `index`. Appending that first
 * entry discarded all existing entries with the same or a higher index, so no earlier segment can
 * hold the current entry at `index`. */
size_t wal__find_segment(const struct wal *wal, uint64_t index)
{
    for (size_t i = wal->segments_count; i > 0; i--) {
        uint64_t first = wal->segments[i - 1].first_index;
        if (first && first <= index)
            return i - 1;
    }
    return 0;
}

struct walk {
    struct wal *wal;
    uint64_t next;
    uint64_t last;
    wal_visitor *visitor;
    void *context;
    bool stopped;
};

/* Passes the requested entries in one segment to the visitor. Returns 0, a negative errno, or 1 if
 * a record is damaged, in which case its offset is stored in `ret_offset`. */
static int walk_segment(struct walk *walk, const struct wal__segment *segment, uint64_t *ret_offset)
{
    const struct wal *wal = walk->wal;
    struct disk_window window;
    struct wal__record record;
    uint64_t end = segment->end; /* copied, because the visitor may append to the log */

    int error =
        disk_window_open(&window, wal->disk, wal__path(wal->directory, segment->number, "").text);
    if (error)
        return error;
    window.size = segment->size;
    for (uint64_t at = WAL__SEGMENT_HEADER_BYTES; at < end; at += record.bytes) {
        int found = wal__record_at(&window, segment->mark, at, &record);
        if (found <= 0) {
            *ret_offset = at;
            error = found < 0 ? found : 1;
            break;
        }
        if (record.kind != WAL__ENTRY || record.index != walk->next ||
            !wal__is_live(wal, record.number, record.index))
            continue;
        walk->stopped = !walk->visitor(walk->context, record.index, record.term, record.entry_type,
                                       record.data, record.len) ||
                        walk->next == walk->last;
        walk->next++;
        if (walk->stopped)
            break;
    }
    disk_window_close(&window);
    return error;
}

int wal_read(struct wal *wal, uint64_t first, uint64_t last, wal_visitor *visitor, void *context,
             char *message, size_t message_size)
{
    struct walk walk = {
        .wal = wal,
        .next = first,
        .last = last,
        .visitor = visitor,
        .context = context,
        .stopped = first > last,
    };

    for (size_t i = wal__find_segment(wal, first); i < wal->segments_count && !walk.stopped; i++) {
        struct wal__path path = wal__path(wal->directory, wal->segments[i].number, "");
        uint64_t offset = 0;
        if (wal->segments[i].end == WAL__SEGMENT_HEADER_BYTES)
            break;
        int error = walk_segment(&walk, &wal->segments[i], &offset);
        if (error > 0)
            return describe_error(message, message_size, -EBADMSG,
                                  "%s, byte %" PRIu64 ": a record is damaged", path.text, offset);
        if (error)
            return describe_error(message, message_size, error,
                                  "%s: cannot read this file of the log: %s", path.text,
                                  strerror(-error));
    }
    if (!walk.stopped)
        return describe_error(message, message_size, -ENODATA,
                              "%s: entry %" PRIu64 " is not in the log", wal->directory, walk.next);
    return 0;
}

static void *duplicate(const void *bytes, size_t len)
{
    void *copy = malloc(len + 1);
    return copy && len ? memcpy(copy, bytes, len) : copy;
}

struct wal *wal_copy_for_reading(const struct wal *wal)
{
    struct wal *copy = malloc(sizeof *copy);
    if (!copy)
        return NULL;
    *copy = (struct wal){
        .disk = wal->disk,
        .directory = wal->directory,
        .segments = duplicate(wal->segments, wal->segments_count * sizeof *wal->segments),
        .segments_count = wal->segments_count,
        .cuts = duplicate(wal->cuts, wal->cuts_count * sizeof *wal->cuts),
        .cuts_count = wal->cuts_count,
    };
    if (copy->segments && copy->cuts)
        return copy;
    wal_free_copy(copy);
    return NULL;
}

bool wal_copy_is_outdated(const struct wal *copy, const struct wal *wal)
{
    return wal->dropping.stage != WAL__IDLE || copy->segments[0].number != wal->segments[0].number;
}

void wal_free_copy(struct wal *copy)
{
    if (!copy)
        return;
    free(copy->segments);
    free(copy->cuts);
    free(copy);
}

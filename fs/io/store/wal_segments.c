/*
 * Tracks which entries each log segment contains and how much space is left, and preallocates new
 * segments.
 */

#include "fs/io/os/array.h"
#include "wal_internal.h"

struct wal__segment wal__next_segment(const struct wal *wal)
{
    size_t count = wal->segments_count;
    return (struct wal__segment){
        .number = count ? wal->segments[count - 1].number + 1 : 1,
        .size = wal->segment_bytes,
        .file = -1,
    };
}

/* Notes that record `number` replaces the entries from `index` on. */
static bool note_cut(struct wal *wal, uint64_t number, uint64_t index)
{

    while (wal->cuts_count && wal->cuts[wal->cuts_count - 1].index >= index)
        wal->cuts_count--;
    if (!array_reserve(&wal->cuts, &wal->cuts_capacity, wal->cuts_count + 1, sizeof *wal->cuts))
        return false;
    wal->cuts[wal->cuts_count++] = (struct wal__cut){.number = number, .index = index};
    return true;
}

bool wal__note_entry(struct wal *wal, size_t segment, uint64_t number, uint64_t index)
{
    if (!wal->segments[segment].first_index)
        wal->segments[segment].first_index = index;
    if (index <= wal->last_index && !note_cut(wal, number, index))
        return false;
    if (index <= wal->durable_index)
        wal->durable_index = index - 1;
    wal->last_index = index;
    return true;
}

bool wal__note_reset(struct wal *wal, uint64_t number, uint64_t index)
{
    if (!note_cut(wal, number, 0))
        return false;
    wal->durable_index = 0;
    wal->base_index = wal->last_index = index;
    return true;
}

bool wal__reserve_segment(struct wal *wal)
{
    return array_reserve(&wal->segments, &wal->segments_capacity, wal->segments_count + 1,
                         sizeof *wal->segments);
}

/* The last WAL__RECORD_BYTES_MAX bytes of each segment are not counted, because they stay unused if
 * the next record does not fit. */
uint64_t wal_room(const struct wal *wal)
{
    uint64_t room = 0;

    if (wal->error || wal->out_of_memory)
        return 0;
    for (size_t i = wal->segment; i < wal->segments_count; i++) {
        uint64_t used = i == wal->segment ? wal->offset : WAL__SEGMENT_HEADER_BYTES;
        uint64_t rest = wal->segments[i].size - used;
        if (rest > WAL__RECORD_BYTES_MAX)
            room += rest - WAL__RECORD_BYTES_MAX;
    }
    return room;
}

void wal_want_room(struct wal *wal, uint64_t bytes)
{
    struct wal__work *work = &wal->making;
    bool has_spare = wal->segment + 1 < wal->segments_count;

    wal->wanted_bytes = bytes;
    if (work->stage != WAL__IDLE || wal->error || (has_spare && wal_room(wal) >= bytes))
        return;
    uint64_t now_ms = uv_hrtime() / 1000000;
    if (now_ms < wal->retry_at_ms)
        return;
    if (!wal__reserve_segment(wal)) {
        wal->retry_at_ms = now_ms + WAL__RETRY_MS;
        return;
    }
    work->error = 0;
    work->segment = wal__next_segment(wal);
    work->stage = WAL__ON_POOL;
    pool_task_begin(work->task);
}

void wal__make_on_pool(void *context)
{
    struct wal *wal = context;

    wal->making.error = wal__make_segment(wal->disk, wal->directory, &wal->making.segment);
}

/* Failing to create a segment is not fatal. The log merely gains no space, and retries later. */
void wal__made(void *context)
{
    struct wal *wal = context;
    struct wal__work *work = &wal->making;

    work->stage = WAL__IDLE;
    wal->short_of_room = work->error != 0;
    if (work->error) {
        wal->retry_at_ms = uv_hrtime() / 1000000 + WAL__RETRY_MS;
        return;
    }
    wal->segments[wal->segments_count++] = work->segment;
    wal_want_room(wal, wal->wanted_bytes);
}

bool wal_is_short_of_room(const struct wal *wal)
{
    return wal->short_of_room;
}

uint64_t wal_disk_bytes(const struct wal *wal)
{
    uint64_t bytes = 0;
    for (size_t i = 0; i < wal->segments_count; i++)
        bytes += wal->segments[i].size;
    return bytes;
}

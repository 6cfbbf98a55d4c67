/*
 * Deletes log segments that a snapshot covers or that precede a reset of the log. They are deleted
 * oldest first, and each deletion is synced before the next, so the remaining files form a valid
 * log after any crash.
 */
#include "wal_internal.h"

#include <errno.h>
#include <string.h>

void wal_drop_until(struct wal *wal, uint64_t index)
{
    assert(index && index <= wal->last_index);
    if (index > wal->drop_index)
        wal->drop_index = index;
    wal__drop(wal);
}

/* Returns the first segment that is being written or will still be written to. */
static size_t first_busy(const struct wal *wal)
{
    if (wal->writing.batch)
        return wal->writing.batch->segment;
    return wal->queue ? wal->queue->segment : wal->segment;
}

static bool has_state_from(const struct wal *wal, size_t segment)
{
    for (size_t i = segment; i < wal->segments_count; i++)
        if (wal->segments[i].has_state)
            return true;
    return !wal->summary.term;
}

void wal__drop(struct wal *wal)
{
    struct wal__work *work = &wal->dropping;

    if (!wal->drop_index || work->stage != WAL__IDLE || wal->error || wal->out_of_memory ||
        uv_hrtime() / 1000000 < wal->drop_retry_at_ms)
        return;
    size_t count = wal__find_segment(wal, wal->drop_index);
    if (count == 0) {
        wal->drop_index = 0;
        return;
    }
    if (count > first_busy(wal))
        count = first_busy(wal);
    if (count == 0 || wal->segments[count].end == WAL__SEGMENT_HEADER_BYTES)
        /* Retry after the next batch, since the first remaining segment must have a record. */
        return;
    if (!has_state_from(wal, count)) {
        /* The term and vote are stored only in segments that are about to be deleted, so append
         * them again first. The new record reuses the last write number, so this has to wait until
         * `wal->write` is nonzero. */
        if (!wal->state_queued && wal->write && wal_room(wal) > 0) {
            wal->state_queued = true;
            wal__append_state_again(wal);
            wal_flush(wal);
        }
        return; /* retry once term and vote are durable */
    }
    work->error = 0;
    work->first_number = wal->segments[0].number;
    work->count = count;
    work->dropped = 0;
    work->stage = WAL__ON_POOL;
    pool_task_begin(work->task);
}

void wal__drop_on_pool(void *context)
{
    struct wal *wal = context;
    struct wal__work *work = &wal->dropping;
    const struct disk *disk = wal->disk;

    while (work->dropped < work->count && !work->error) {
        struct wal__path path = wal__path(wal->directory, work->first_number + work->dropped, "");
        work->error = disk->unlink(disk->context, path.text);
        if (!work->error || work->error == -ENOENT)
            work->error = disk->sync_directory(disk->context, wal->directory);
        if (!work->error)
            work->dropped++;
    }
}

/* Removes the first `count` segments from the list in memory. */
static void forget_segments(struct wal *wal, size_t count)
{
    assert(count <= first_busy(wal));
    for (size_t i = 0; i < count; i++)
        if (wal->segments[i].file >= 0)
            wal->disk->close(wal->disk->context, wal->segments[i].file);
    wal->segments_count -= count;
    memmove(wal->segments, wal->segments + count, wal->segments_count * sizeof *wal->segments);
    wal->segment -= count;
    if (wal->writing.batch)
        wal->writing.batch->segment -= count;
    for (struct wal__batch *batch = wal->queue; batch; batch = batch->next)
        batch->segment -= count;
}

void wal__dropped(void *context)
{
    struct wal *wal = context;
    struct wal__work *work = &wal->dropping;

    work->stage = WAL__IDLE;
    forget_segments(wal, work->dropped);
    if (work->error)
        wal->drop_retry_at_ms = uv_hrtime() / 1000000 + WAL__RETRY_MS;
    if (work->dropped) {
        wal->retry_at_ms = 0; /* disk space was freed, so allow creating a segment again at once */
        wal_want_room(wal, wal->wanted_bytes);
    }
    wal__drop(wal);
}

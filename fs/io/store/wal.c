/* Opens and closes the write-ahead log, and writes its batches of records on a dedicated thread. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fs/io/os/logging.h"
#include "wal_internal.h"

enum {
    BATCH_BYTES_KEPT = 256 << 10,            /* larger batch buffers are freed, not reused */
    START_BYTES = 2 * WAL__RECORD_BYTES_MAX, /* log space for the records of one startup */
};

static_assert((int)LIMIT_LOG_RESERVE_BYTES >= (int)LIMIT_LOG_START_BYTES, "base/limits.h");
static_assert((int)LIMIT_LOG_START_BYTES >= 3 * (int)START_BYTES / 2, "many starts on a full disk");

static void write_batch(void *context);
static void written(void *context);

/* Opening and closing */

/* Creates one more segment. This blocks, so only wal_open() may use it. */
static int add_segment(struct wal *wal)
{
    struct wal__segment segment = wal__next_segment(wal);
    if (!wal__reserve_segment(wal))
        return -ENOMEM;
    int error = wal__make_segment(wal->disk, wal->directory, &segment);
    if (!error)
        wal->segments[wal->segments_count++] = segment;
    return error;
}

/* Creates segments until the log has LIMIT_LOG_RESERVE_BYTES of free space. On a full disk the
 * daemon still starts if START_BYTES are left. A new log also gets one extra segment if
 * possible. */
static int prepare_room(struct wal *wal, char *message, size_t message_size)
{
    bool is_new = wal->segments_count == 0;
    int error = 0;

    while (!error && wal_room(wal) < LIMIT_LOG_RESERVE_BYTES)
        error = add_segment(wal);
    if (!error && is_new)
        (void)add_segment(wal); /* if this fails, the extra segment is created later */
    if (!error || wal_room(wal) >= START_BYTES)
        return 0;
    snprintf(message, message_size, "%s: cannot create a file of %llu bytes for the log: %s",
             wal->directory, (unsigned long long)wal->segment_bytes, strerror(-error));
    return error == -EDQUOT ? -ENOSPC : error;
}

static int start_writer(struct wal *wal, char *message, size_t message_size)
{
    int error = runner_open(wal->loop, write_batch, written, wal, &wal->writer);
    if (error)
        snprintf(message, message_size, "%s: cannot create a thread for the log: %s",
                 wal->directory, strerror(-error));
    return error;
}

int wal_open(uv_loop_t *loop, const struct disk *disk, const char *directory,
             const struct wal_options *options, const struct wal_handler *handler, void *context,
             char *message, size_t message_size, struct wal **ret_wal)
{
    static const struct wal_options defaults;
    uint64_t segment_bytes;
    int error = -ENOMEM;

    if (!options)
        options = &defaults;
    segment_bytes = options->segment_bytes ? options->segment_bytes : LIMIT_SEGMENT_BYTES;
    assert(segment_bytes >= WAL__SEGMENT_HEADER_BYTES + 2 * WAL__RECORD_BYTES_MAX);
    assert(segment_bytes % WAL__ALIGNMENT == 0);
    snprintf(message, message_size, "%s: out of memory", directory);
    if (strlen(directory) + WAL__NAME_BYTES > sizeof((struct wal__path *)0)->text)
        return describe_error(message, message_size, -ENAMETOOLONG, "%s: the name is too long",
                              directory);
    struct wal *wal = calloc(1, sizeof *wal);
    if (!wal)
        return error;
    wal->loop = loop;
    wal->disk = disk;
    wal->handler = handler;
    wal->context = context;
    wal->segment_bytes = segment_bytes;
    wal->snapshot_index = options->snapshot_index;
    wal->snapshot_received = options->snapshot_received;
    wal->was_left_durable = options->was_left_durable;
    wal->access = options->access;
    wal->sync_times = options->sync_times;
    wal->offset = WAL__SEGMENT_HEADER_BYTES;
    wal->number = 1;
    wal->directory = strdup(directory);
    wal->making.task = pool_task_open(loop, wal__make_on_pool, wal__made, wal);
    wal->dropping.task = pool_task_open(loop, wal__drop_on_pool, wal__dropped, wal);
    if (wal->directory && wal->making.task && wal->dropping.task)
        error = start_writer(wal, message, message_size);
    if (!error)
        error = wal__recover(wal, message, message_size);
    if (!error && wal->access == WAL_READ_WRITE)
        error = prepare_room(wal, message, message_size);
    if (error) {
        wal_close(wal);
        return error;
    }
    *ret_wal = wal;
    return 0;
}

static void free_batch(struct wal__batch *batch)
{
    if (batch)
        free(batch->bytes);
    free(batch);
}

void wal_close(struct wal *wal)
{
    if (!wal)
        return;
    runner_close(wal->writer);
    free_batch(wal->writing.batch);
    if (pool_task_close(wal->making.task) && !wal->making.error)
        wal->disk->close(wal->disk->context, wal->making.segment.file);
    pool_task_close(wal->dropping.task);
    while (wal->queue) {
        struct wal__batch *batch = wal->queue;
        wal->queue = batch->next;
        free_batch(batch);
    }
    free_batch(wal->idle_batch);
    for (size_t i = 0; i < wal->segments_count; i++) {
        if (wal->segments[i].file >= 0)
            wal->disk->close(wal->disk->context, wal->segments[i].file);
    }
    free(wal->segments);
    free(wal->cuts);
    free(wal->directory);
    if (wal->writing.stage == WAL__REPORTING)
        wal->writing.stage = WAL__CLOSED;
    else
        free(wal);
}

uint64_t wal_durable_index(const struct wal *wal)
{
    return wal->durable_index;
}

/* Writing */

/* Writes and syncs one batch. Runs on the writer thread. */
static void write_batch(void *context)
{
    struct wal *wal = context;
    const struct disk *disk = wal->disk;
    struct wal__work *work = &wal->writing;
    const struct wal__batch *batch = work->batch;

    if (!work->error)
        work->error =
            disk->write(disk->context, work->segment.file, batch->bytes, batch->len, batch->offset);
    /* Write the summary after the records, so that a process killed in between never leaves a
     * summary that claims more than the log contains. */
    if (!work->error)
        work->error = wal__write_summary(disk, &work->segment, &batch->summary);
    if (!work->error)
        work->error = disk->sync(disk->context, work->segment.file);
    work->ended_ns = uv_hrtime();
}

/* Frees a batch, or keeps it to reuse its buffer. */
static void give_back(struct wal *wal, struct wal__batch *batch)
{
    if (!wal->idle_batch && batch && batch->capacity <= BATCH_BYTES_KEPT)
        wal->idle_batch = batch;
    else
        free_batch(batch);
}

/* Closes the segments before `segment`, which are never written again. */
static void close_full_segments(struct wal *wal, size_t segment)
{
    for (size_t i = segment; i > 0 && wal->segments[i - 1].file >= 0; i--) {
        wal->disk->close(wal->disk->context, wal->segments[i - 1].file);
        wal->segments[i - 1].file = -1;
    }
}

/* Notes that a batch is durable. Entries that a queued batch will replace do not count as
 * durable. */
static void note_durable(struct wal *wal, const struct wal__batch *batch)
{
    struct wal__segment *segment = &wal->segments[batch->segment];

    segment->end = batch->offset + batch->len;
    if (batch->has_state) {
        segment->has_state = true;
        wal->state_queued = false;
    }
    if (batch->reset_index) {
        segment->first_index = 1;
        if (batch->reset_index > wal->drop_index)
            wal->drop_index = batch->reset_index;
    }
    wal->durable_index = batch->last_index;
    for (const struct wal__batch *next = wal->queue; next; next = next->next)
        if (next->lowest_index && next->lowest_index <= wal->durable_index)
            wal->durable_index = next->lowest_index - 1;
}

static void written(void *context)
{
    struct wal *wal = context;
    struct wal__work *work = &wal->writing;
    struct wal__batch *batch = work->batch;

    work->batch = NULL;
    work->stage = WAL__REPORTING;
    if (work->error) {
        struct wal__path path = wal__path(wal->directory, work->segment.number, "");
        free_batch(batch);
        wal->error = work->error;
        wal->handler->failed(wal->context, work->error, path.text);
    } else {
        uint64_t write = batch->write;
        bool has_news = !batch->split || write > wal->reported_write;
        if (wal->sync_times)
            histogram_add(wal->sync_times, (work->ended_ns - work->begun_ns) / 1000);
        note_durable(wal, batch);
        close_full_segments(wal, batch->segment);
        give_back(wal, batch);
        if (has_news)
            wal->reported_write = write;
        if (has_news && wal->handler->durable)
            wal->handler->durable(wal->context, write);
    }
    if (work->stage == WAL__CLOSED) {
        free(wal);
        return;
    }
    work->stage = WAL__IDLE;
    wal__drop(wal);
    wal__write_next(wal);
}

uint64_t wal_write_ms(const struct wal *wal)
{
    const struct wal__work *work = &wal->writing;
    return work->stage == WAL__WRITING ? (uv_hrtime() - work->begun_ns) / 1000000 : 0;
}

/*
 * Collects log records into batches in memory, and decides when the next batch is written. The
 * caller gives each record a write number, which is reported back once all records with that number
 * are durable.
 */
#include <errno.h>
#include <stdlib.h>

#include "fs/io/os/array.h"
#include "wal_internal.h"

static struct wal__batch *new_batch(struct wal *wal)
{
    struct wal__batch *batch = wal->idle_batch;
    wal->idle_batch = NULL;
    if (!batch)
        batch = calloc(1, sizeof *batch);
    if (!batch)
        return NULL;
    *batch = (struct wal__batch){
        .segment = wal->segment,
        .offset = wal->offset,
        .first_number = wal->number,
        .capacity = batch->capacity,
        .bytes = batch->bytes,
    };
    if (wal->queue_tail)
        wal->queue_tail->next = batch;
    else
        wal->queue = batch;
    wal->queue_tail = batch;
    return batch;
}

/* Returns the batch for the next record, with room for it, or NULL if there is no memory. */
static struct wal__batch *batch_for(struct wal *wal, size_t bytes)
{
    struct wal__batch *batch = wal->queue_tail;
    if (!batch || batch->segment != wal->segment)
        batch = new_batch(wal);
    if (!batch || !array_reserve(&batch->bytes, &batch->capacity, batch->len + bytes, 1))
        return NULL;
    return batch;
}

static void enter_next_segment(struct wal *wal, uint64_t write)
{
    /* The caller has checked wal_room(), so the next segment exists. */
    assert(wal->segment + 1 < wal->segments_count);
    wal->segment++;
    wal->offset = WAL__SEGMENT_HEADER_BYTES;
    if (wal->queue_tail && wal->queue_tail->write == write) {
        wal->queue_tail->split = true;
        wal->queue_tail->write = wal->previous_write;
    }
    wal_want_room(wal, wal->wanted_bytes);
}

/* Updates the bookkeeping of log and batch for a new record. Returns false if memory is
 * exhausted. */
static bool note(struct wal *wal, struct wal__batch *batch, const struct wal__record *record)
{
    switch (record->kind) {
    case WAL__STATE:
        batch->has_state = true;
        break;
    case WAL__ENTRY:
        if (!batch->lowest_index || record->index < batch->lowest_index)
            batch->lowest_index = record->index;
        return wal__note_entry(wal, wal->segment, wal->number, record->index);
    case WAL__RESET:
        batch->reset_index = record->index;
        batch->lowest_index = 1;
        return wal__note_reset(wal, wal->number, record->index);
    }
    return true;
}

static void append(struct wal *wal, uint64_t write, struct wal__record *record)
{
    size_t bytes = wal__record_bytes(record->len);

    assert(write >= wal->write);
    assert(record->len <= LIMIT_COMMAND_BYTES);
    if (wal->error || wal->out_of_memory)
        return;
    if (wal->offset + bytes > wal->segments[wal->segment].size)
        enter_next_segment(wal, write);
    struct wal__batch *batch = batch_for(wal, bytes);
    if (!batch || !note(wal, batch, record)) {
        wal->out_of_memory = true;
        return;
    }
    record->number = wal->number;
    record->batch = batch->first_number;
    wal__encode_record(record, wal->segments[wal->segment].mark, batch->bytes + batch->len);
    wal__summarize(&wal->summary, record);
    batch->summary = wal->summary;
    batch->last_index = wal->last_index;
    wal->written_bytes += bytes;
    batch->len += bytes;
    batch->write = write;
    wal->number++;
    wal->offset += bytes;
    if (write != wal->write)
        wal->previous_write = wal->write;
    wal->write = write;
}

void wal_append_state(struct wal *wal, uint64_t write, uint64_t term, uint64_t vote)
{
    append(wal, write, &(struct wal__record){.kind = WAL__STATE, .term = term, .vote = vote});
}

/* The new record of term and vote reuses the last write number, but the log's owner does not need
 * to wait for this record. So if the record starts a new batch, let the previous batch report that
 * write number as durable. */
void wal__append_state_again(struct wal *wal)
{
    struct wal__batch *before = wal->queue_tail;

    assert(wal->summary.term && wal->write);
    wal_append_state(wal, wal->write, wal->summary.term, wal->summary.vote);
    if (before && before->next) {
        before->split = false;
        before->write = wal->write;
    }
}

void wal_append_entry(struct wal *wal, uint64_t write, uint64_t index, uint64_t term, uint32_t type,
                      const char *data, size_t len)
{
    assert(index > wal->base_index &&
           (!wal->last_index || index <= wal->last_index + 1 || wal->error || wal->out_of_memory));
    append(wal, write,
           &(struct wal__record){
               .kind = WAL__ENTRY,
               .index = index,
               .term = term,
               .entry_type = type,
               .data = data,
               .len = len,
           });
}

void wal_append_reset(struct wal *wal, uint64_t write, uint64_t index, uint64_t term)
{
    assert(index && index >= wal->base_index);
    append(wal, write, &(struct wal__record){.kind = WAL__RESET, .index = index, .term = term});
}

void wal__write_next(struct wal *wal)
{
    struct wal__work *work = &wal->writing;

    if (!wal->urgent || wal->held || wal->halted || work->stage != WAL__IDLE || wal->error)
        return;
    if (wal->out_of_memory) {
        /* Hand the out-of-memory error to the writer thread, so that it comes back to the event
         * loop and is reported like any failed write. */
        work->error = -ENOMEM;
        work->segment = wal->segments[wal->segment];
    } else {
        struct wal__batch *batch = wal->queue;
        wal->queue = batch->next;
        if (!wal->queue) {
            wal->queue_tail = NULL;
            wal->urgent = false;
        }
        batch->next = NULL;
        work->error = 0;
        work->batch = batch;
        work->segment = wal->segments[batch->segment];
    }
    work->stage = WAL__WRITING;
    work->begun_ns = uv_hrtime();
    runner_begin(wal->writer);
}

void wal_flush(struct wal *wal)
{
    wal->urgent = wal->queue || wal->out_of_memory;
    wal->held = false;
    wal__write_next(wal);
}

void wal_hold(struct wal *wal)
{
    wal->held = true;
}

void wal_resume(struct wal *wal)
{
    wal->held = false;
    wal__write_next(wal);
}

void wal_settle(struct wal *wal)
{
    uint64_t write = wal->write;

    while (!wal->error && !wal->halted && wal->reported_write < write) {
        wal_flush(wal);
        uv_run(wal->loop, UV_RUN_ONCE);
    }
}

void wal_halt(struct wal *wal)
{
    wal->halted = true;
}

bool wal_is_idle(const struct wal *wal)
{
    return wal->writing.stage == WAL__IDLE && wal->making.stage == WAL__IDLE &&
           wal->dropping.stage == WAL__IDLE;
}

uint64_t wal_written_bytes(const struct wal *wal)
{
    return wal->written_bytes;
}

/*
 * Sequences the snapshot tasks that run on libuv's thread pool, and reports their results.
 *
 * A locally written snapshot and one received from the leader can become complete at the same time.
 * They are never renamed concurrently: the second waits for the rename of the first, and is then
 * discarded unless it is newer.
 */
#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "snapshot_file_internal.h"

/* Records a new latest snapshot. `written_bytes` is wal_written_bytes() from when it was begun. */
static void set_last(struct snapshot_writer *writer, const struct snapshot_info *info,
                     uint64_t written_bytes)
{
    writer->last = *info;
    writer->last_ms = snapshot_file__now_ms();
    writer->last_written_bytes = written_bytes;
    writer->last_work = writer->current_work;
}

static bool is_renaming_received(const struct snapshot_writer *writer)
{
    return writer->storing.step == SNAPSHOT__RENAME_RECEIVED;
}

static bool is_renaming_written(const struct snapshot_writer *writer)
{
    return writer->stage == SNAPSHOT__ON_POOL && writer->finishing.work == SNAPSHOT__RENAME_WRITTEN;
}

bool snapshot_writer_is_renaming(const struct snapshot_writer *writer)
{
    return is_renaming_written(writer) || is_renaming_received(writer);
}

/* Locally written snapshots */

void snapshot_file__finish(struct snapshot_writer *writer, enum snapshot_file__work work)
{
    struct snapshot_file__finishing *finishing = &writer->finishing;

    finishing->error = 0;
    finishing->work = work;
    finishing->reserve_there = work == SNAPSHOT__RESERVE_ONLY ? writer->reserve_bytes : 0;
    finishing->reserve_wanted = snapshot_file__wanted_reserve(writer);
    writer->stage = SNAPSHOT__ON_POOL;
    pool_task_begin(finishing->task);
}

/* A node may apply entries before they are on its own disk, and recovery rejects a log that ends
 * before the node's own snapshot. The snapshot therefore keeps its temporary name until the log has
 * caught up. It is discarded if a snapshot received in the meantime is at least as new. */
void snapshot_file__finish_written(struct snapshot_writer *writer)
{
    writer->rename_waits = is_renaming_received(writer) ||
                           (writer->current.index > writer->last.index &&
                            writer->current.index > node_get_progress(writer->node).index);
    if (writer->rename_waits)
        return;
    snapshot_file__finish(writer, writer->current.index > writer->last.index
                                      ? SNAPSHOT__RENAME_WRITTEN
                                      : SNAPSHOT__OVERTAKEN);
}

void snapshot_file__finished(void *context)
{
    struct snapshot_writer *writer = context;
    const struct snapshot_file__finishing *finishing = &writer->finishing;

    writer->stage = SNAPSHOT__IDLE;
    writer->reserve_bytes = finishing->reserve_there;
    writer->reserve_retry_at_ms = finishing->reserve_there < finishing->reserve_wanted
                                      ? snapshot_file__now_ms() + SNAPSHOT__RETRY_MS_MIN
                                      : 0;
    if (finishing->work == SNAPSHOT__RESERVE_ONLY || finishing->work == SNAPSHOT__OVERTAKEN)
        return;
    if (finishing->error)
        snprintf(writer->why, sizeof writer->why, "%s: it cannot get its name: %s",
                 writer->directory, strerror(-finishing->error));
    bool failed = finishing->error || finishing->work == SNAPSHOT__GIVE_UP;
    if (failed) {
        writer->retry_at_ms = snapshot_file__now_ms() + writer->retry_ms;
        writer->retry_ms = writer->retry_ms * 2 < SNAPSHOT__RETRY_MS_MAX ? writer->retry_ms * 2
                                                                         : SNAPSHOT__RETRY_MS_MAX;
    } else {
        writer->retry_ms = SNAPSHOT__RETRY_MS_MIN;
        writer->current.bytes = finishing->bytes;
        set_last(writer, &writer->current, writer->current_written_bytes);
    }
    snapshot_file__continue_receiving(writer);
    if (failed)
        writer->handler->failed(writer->context, writer->why);
    else
        writer->handler->done(writer->context, writer->last.index);
}

/* Snapshots received from the leader */

static void submit(struct snapshot_writer *writer, enum snapshot_file__step step)
{
    struct snapshot_file__storing *storing = &writer->storing;

    storing->step = step;
    storing->error = 0;
    storing->path = snapshot_file__unfinished_path(writer);
    pool_task_begin(storing->task);
}

void snapshot_file__continue_receiving(struct snapshot_writer *writer)
{
    struct snapshot_file__receiving *receiving = &writer->receiving;
    const bool names_own = is_renaming_written(writer);

    if (writer->storing.step != SNAPSHOT__NOTHING)
        return;
    if (receiving->progress == SNAPSHOT__PARTIAL)
        return;
    if (!receiving->rejected && receiving->progress == SNAPSHOT__CHECKED && names_own)
        return; /* wait until the local snapshot is renamed, then see which is newer */
    if (receiving->index <= writer->last.index)
        snapshot_file__reject(
            writer, "snapshot %" PRIu64 " was received, and snapshot %" PRIu64 " is there",
            receiving->index, writer->last.index);
    if (receiving->rejected)
        submit(writer, SNAPSHOT__REMOVE);
    else
        submit(writer, receiving->progress == SNAPSHOT__CHECKED ? SNAPSHOT__RENAME_RECEIVED
                                                                : SNAPSHOT__CHECK);
}

static void named(struct snapshot_writer *writer)
{
    struct snapshot_file__storing *storing = &writer->storing;
    struct snapshot_info info = storing->info;

    info.received = true;
    set_last(writer, &info, writer->written_bytes);
    writer->receiving = (struct snapshot_file__receiving){.index = 0};
    if (writer->rename_waits)
        snapshot_file__finish_written(writer);
    writer->handler->received(writer->context, &info, storing->members, storing->members_count);
    submit(writer, SNAPSHOT__FORGET);
}

static void refused(struct snapshot_writer *writer)
{
    char why[sizeof writer->receiving.why];

    memcpy(why, writer->receiving.why, sizeof why);
    writer->receiving = (struct snapshot_file__receiving){.index = 0};
    writer->handler->refused(writer->context, why);
}

void snapshot_file__stored(void *context)
{
    struct snapshot_writer *writer = context;
    struct snapshot_file__storing *storing = &writer->storing;
    const enum snapshot_file__step step = storing->step;

    storing->step = SNAPSHOT__NOTHING;
    switch (step) {
    case SNAPSHOT__NOTHING:
    case SNAPSHOT__FORGET:
        break;
    case SNAPSHOT__CHECK:
        assert(writer->receiving.progress == SNAPSHOT__WHOLE);
        if (storing->error)
            snapshot_file__reject(writer, "%s", storing->message);
        else
            writer->receiving.progress = SNAPSHOT__CHECKED;
        break;
    case SNAPSHOT__RENAME_RECEIVED:
        if (!storing->error) {
            named(writer);
            return;
        }
        snapshot_file__reject(writer, "%s: a received snapshot cannot get its name: %s",
                              writer->directory, strerror(-storing->error));
        if (writer->rename_waits)
            snapshot_file__finish_written(writer);
        break;
    case SNAPSHOT__REMOVE:
        refused(writer);
        return;
    }
    snapshot_file__continue_receiving(writer);
}

void snapshot_receive_chunk(struct snapshot_writer *writer, uint64_t index, uint64_t term,
                            uint64_t offset, const char *data, size_t len, bool done)
{
    snapshot_file__take_chunk(writer, index, term, offset, data, len, done);
    snapshot_file__continue_receiving(writer);
}

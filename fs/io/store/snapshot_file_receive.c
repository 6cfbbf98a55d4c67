/*
 * Stores a snapshot received from the leader. Its chunks are collected in memory. Then libuv's
 * thread pool writes and syncs the file, verifies it by loading it into a second lock table, and
 * renames it. snapshot_file_tasks.c sequences these steps.
 */
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "fs/io/os/lazy_memory.h"
#include "fs/io/os/logging.h"
#include "snapshot_file_internal.h"

struct snapshot_file__path snapshot_file__unfinished_path(const struct snapshot_writer *writer)
{
    return snapshot_file__path(writer->directory, writer->receiving.index,
                               SNAPSHOT__RECEIVED SNAPSHOT__UNFINISHED);
}

__attribute__((format(printf, 2, 3))) void snapshot_file__reject(struct snapshot_writer *writer,
                                                                 const char *format, ...)
{
    struct snapshot_file__receiving *receiving = &writer->receiving;
    va_list arguments;

    if (receiving->rejected)
        return;
    receiving->rejected = true;
    va_start(arguments, format);
    vsnprintf(receiving->why, sizeof receiving->why, format, arguments);
    va_end(arguments);
}

static void free_bytes(struct snapshot_file__receiving *receiving)
{
    free(receiving->bytes);
    receiving->bytes = NULL;
    receiving->capacity = 0;
}

static bool make_room(struct snapshot_file__receiving *receiving, size_t bytes)
{
    if (bytes <= receiving->capacity)
        return true;
    const size_t capacity = bytes + bytes / 4;
    char *grown = realloc(receiving->bytes, capacity);
    if (!grown)
        return false;
    receiving->bytes = grown;
    receiving->capacity = capacity;
    return true;
}

void snapshot_file__take_chunk(struct snapshot_writer *writer, uint64_t index, uint64_t term,
                               uint64_t offset, const char *data, size_t len, bool done)
{
    struct snapshot_file__receiving *receiving = &writer->receiving;

    assert(index && term && receiving->progress == SNAPSHOT__PARTIAL);
    if (offset == 0) {
        free_bytes(receiving);
        *receiving = (struct snapshot_file__receiving){.index = index, .term = term};
    }
    assert(index == receiving->index && term == receiving->term && offset == receiving->offset);
    if (!receiving->rejected && len) {
        if (make_room(receiving, offset + len))
            memcpy(receiving->bytes + offset, data, len);
        else
            snapshot_file__reject(writer, "snapshot %" PRIu64 ": out of memory", index);
    }
    receiving->offset += len;
    receiving->progress = done ? SNAPSHOT__WHOLE : SNAPSHOT__PARTIAL;
}

/* Functions that run on the thread pool */

static bool take_record(void *context, struct span record)
{
    struct snapshot_writer *writer = context;
    struct snapshot_file__storing *storing = &writer->storing;

    if (!node_restore(writer->node, &storing->restoring, record))
        return false;
    return storing->members_count == storing->restoring.members ||
           node_read_members(record, storing->members, &storing->members_count);
}

static int write_and_sync(struct snapshot_writer *writer, int file)
{
    struct snapshot_file__storing *storing = &writer->storing;
    const struct snapshot_file__receiving *receiving = &writer->receiving;
    const struct disk *disk = writer->disk;

    for (uint64_t at = 0; at < receiving->offset; at += SNAPSHOT__SYNC_BYTES) {
        const size_t len = MIN(receiving->offset - at, SNAPSHOT__SYNC_BYTES);
        int error = disk->write(disk->context, file, receiving->bytes + at, len, at);
        if (error)
            return describe_error(storing->message, sizeof storing->message, error,
                                  "%s, byte %" PRIu64 ": it cannot be written: %s",
                                  storing->path.text, at, strerror(-error));
        error = disk->sync(disk->context, file);
        if (error)
            return describe_error(storing->message, sizeof storing->message, error,
                                  "%s: it cannot be synced: %s", storing->path.text,
                                  strerror(-error));
    }
    return 0;
}

static int write_received(struct snapshot_writer *writer)
{
    struct snapshot_file__storing *storing = &writer->storing;
    const struct disk *disk = writer->disk;

    /* An earlier failure may have left this file. */
    disk->unlink(disk->context, storing->path.text);
    const int file = disk->open(disk->context, storing->path.text, O_RDWR | O_CREAT | O_EXCL);
    if (file < 0)
        return describe_error(storing->message, sizeof storing->message, file,
                              "%s: it cannot be created: %s", storing->path.text, strerror(-file));
    const int error = write_and_sync(writer, file);
    disk->close(disk->context, file);
    return error;
}

static int check(struct snapshot_writer *writer)
{
    struct snapshot_file__storing *storing = &writer->storing;
    const struct snapshot_file__receiving *receiving = &writer->receiving;
    const struct disk *disk = writer->disk;
    struct snapshot_file__path path = snapshot_file__unfinished_path(writer);

    storing->restoring = (struct node_restoring){0};
    storing->members_count = 0;
    node_begin_restore(writer->node);
    int error = snapshot_file__read(disk, path.text, receiving->index, take_record, writer,
                                    &storing->info, storing->message, sizeof storing->message);
    if (error == -ENOMEM)
        return describe_error(storing->message, sizeof storing->message, error, "%s: out of memory",
                              path.text);
    if (error)
        return error;
    if (storing->info.term != receiving->term)
        return describe_error(storing->message, sizeof storing->message, -EBADMSG,
                              "%s, byte 24: it has another term than was announced", path.text);
    if (!node_is_restored(writer->node, &storing->restoring))
        return describe_error(storing->message, sizeof storing->message, -EBADMSG,
                              "%s: records of the snapshot are missing", path.text);
    if (!storing->members_count)
        return describe_error(storing->message, sizeof storing->message, -EBADMSG,
                              "%s: the snapshot names no members", path.text);
    return 0;
}

/* Loading a received snapshot takes a second lock table. This returns the memory of the table that
 * is no longer in use to the kernel, because it can be large and is rarely needed. */
static void forget_restored(struct node *node)
{
    size_t bytes;
    void *memory = node_end_restore(node, &bytes);
    lazy_memory_forget(memory, bytes);
}

void snapshot_file__store_on_pool(void *context)
{
    struct snapshot_writer *writer = context;
    struct snapshot_file__storing *storing = &writer->storing;
    struct snapshot_file__path path;

    switch (storing->step) {
    case SNAPSHOT__NOTHING:
        break;
    case SNAPSHOT__CHECK:
        storing->error = write_received(writer);
        free_bytes(&writer->receiving);
        if (!storing->error)
            storing->error = check(writer);
        break;
    case SNAPSHOT__RENAME_RECEIVED:
        path = snapshot_file__path(writer->directory, writer->receiving.index, SNAPSHOT__RECEIVED);
        storing->error = snapshot_file__rename(writer, storing->path.text, path.text);
        break;
    case SNAPSHOT__REMOVE:
        free_bytes(&writer->receiving);
        writer->disk->unlink(writer->disk->context, storing->path.text);
        forget_restored(writer->node);
        break;
    case SNAPSHOT__FORGET:
        forget_restored(writer->node);
        break;
    }
}

void snapshot_file__close_receiving(struct snapshot_writer *writer)
{
    pool_task_close(writer->storing.task);
    free_bytes(&writer->receiving);
    if (writer->receiving.progress != SNAPSHOT__PARTIAL)
        writer->disk->unlink(writer->disk->context, snapshot_file__unfinished_path(writer).text);
}

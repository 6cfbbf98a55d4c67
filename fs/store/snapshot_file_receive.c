/*
 * The file operations for a snapshot from a leader: writing its chunks, and then checking,
 * restoring, syncing and renaming it on libuv's pool. snapshot_file_jobs.c orders these steps.
 */
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fs/os/lazy_memory.h"
#include "snapshot_file_internal.h"

struct snapshot_file__storing *snapshot_file__new_storing(struct snapshot_writer *writer)
{
    struct snapshot_file__storing *storing = calloc(1, sizeof *storing);

    if (!storing)
        return NULL;
    if (uv_sem_init(&storing->ended, 0)) {
        free(storing);
        return NULL;
    }
    storing->request.data = storing;
    storing->writer = writer;
    return storing;
}

void snapshot_file__free_storing(struct snapshot_file__storing *storing)
{
    uv_sem_destroy(&storing->ended);
    free(storing);
}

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

/* Discards the chunks that have arrived so far. */
static void abandon(struct snapshot_writer *writer)
{
    struct snapshot_file__receiving *receiving = &writer->receiving;
    const struct disk *disk = writer->disk;

    if (receiving->file >= 0) {
        disk->close(disk->context, receiving->file);
        disk->unlink(disk->context, snapshot_file__unfinished_path(writer).text);
    }
    *receiving = (struct snapshot_file__receiving){.file = -1};
}

static void begin(struct snapshot_writer *writer, uint64_t index, uint64_t term)
{
    struct snapshot_file__receiving *receiving = &writer->receiving;
    const struct disk *disk = writer->disk;

    abandon(writer);
    receiving->index = index;
    receiving->term = term;
    struct snapshot_file__path path = snapshot_file__unfinished_path(writer);
    disk->unlink(disk->context, path.text); /* a leftover of an earlier failure */
    receiving->file = disk->open(disk->context, path.text, O_RDWR | O_CREAT | O_EXCL);
    if (receiving->file < 0)
        snapshot_file__reject(writer, "%s: it cannot be made: %s", path.text,
                              strerror(-receiving->file));
}

void snapshot_file__write_chunk(struct snapshot_writer *writer, uint64_t index, uint64_t term,
                                uint64_t offset, const char *data, size_t len, bool done)
{
    struct snapshot_file__receiving *receiving = &writer->receiving;
    const struct disk *disk = writer->disk;

    assert(index && term && receiving->progress == SNAPSHOT__PARTIAL);
    if (offset == 0)
        begin(writer, index, term);
    assert(index == receiving->index && term == receiving->term && offset == receiving->offset);
    if (!receiving->rejected && len) {
        int error = disk->write(disk->context, receiving->file, data, len, offset);
        if (error)
            snapshot_file__reject(writer, "%s, byte %" PRIu64 ": it cannot be written: %s",
                                  snapshot_file__unfinished_path(writer).text, offset,
                                  strerror(-error));
    }
    receiving->offset += len;
    receiving->progress = done ? SNAPSHOT__WHOLE : SNAPSHOT__PARTIAL;
}

/* On the pool */

static bool take_record(void *context, struct span record)
{
    struct snapshot_file__storing *storing = context;

    if (!node_restore(storing->writer->node, &storing->restoring, record))
        return false;
    return storing->members_count == storing->restoring.members ||
           node_read_members(record, storing->members, &storing->members_count);
}

__attribute__((format(printf, 3, 4))) static int complain(struct snapshot_file__storing *storing,
                                                          int error, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(storing->message, sizeof storing->message, format, arguments);
    va_end(arguments);
    return error;
}

static int check(struct snapshot_file__storing *storing)
{
    const struct snapshot_writer *writer = storing->writer;
    const struct snapshot_file__receiving *receiving = &writer->receiving;
    const struct disk *disk = writer->disk;
    struct snapshot_file__path path = snapshot_file__unfinished_path(writer);

    storing->members_count = 0;
    storing->restoring = (struct node_restoring){0};
    storing->members_count = 0;
    node_begin_restore(writer->node);
    int error = snapshot_file__read(disk, path.text, receiving->index, take_record, storing,
                                    &storing->info, storing->message, sizeof storing->message);
    if (error == -ENOMEM)
        return complain(storing, error, "%s: out of memory", path.text);
    if (error)
        return error;
    if (storing->info.term != receiving->term)
        return complain(storing, -EBADMSG, "%s, byte 24: it has another term than was announced",
                        path.text);
    if (!node_is_restored(writer->node, &storing->restoring))
        return complain(storing, -EBADMSG, "%s: records of the snapshot are missing", path.text);
    if (!storing->members_count)
        return complain(storing, -EBADMSG, "%s: the snapshot names no members", path.text);
    error = disk->sync(disk->context, receiving->file);
    if (error)
        complain(storing, error, "%s: it cannot be synced: %s", path.text, strerror(-error));
    return error;
}

/* Syncs through a descriptor of its own, because the loop may close the other one meanwhile. */
static int sync_part(const struct snapshot_file__storing *storing)
{
    const struct disk *disk = storing->writer->disk;
    int file = disk->open(disk->context, storing->path.text, O_RDWR);
    if (file < 0)
        return 0; /* it is gone */
    int error = disk->sync(disk->context, file);
    disk->close(disk->context, file);
    return error;
}

/* Returns the second lock table's memory to the kernel. It can be large, and is rarely needed. */
static void forget_restored(struct node *node)
{
    size_t bytes;
    void *memory = node_end_restore(node, &bytes);
    lazy_memory_forget(memory, bytes);
}

void snapshot_file__store_on_pool(uv_work_t *request)
{
    struct snapshot_file__storing *storing = request->data;
    const struct snapshot_writer *writer = storing->writer;
    struct snapshot_file__path path;

    switch (storing->step) {
    case SNAPSHOT__NOTHING:
        break;
    case SNAPSHOT__SYNC_PART:
        storing->error = sync_part(storing);
        break;
    case SNAPSHOT__CHECK:
        storing->error = check(storing);
        break;
    case SNAPSHOT__RENAME_RECEIVED:
        path = snapshot_file__path(writer->directory, writer->receiving.index, SNAPSHOT__RECEIVED);
        storing->error = snapshot_file__rename(writer, storing->path.text, path.text);
        break;
    case SNAPSHOT__REMOVE:
        if (writer->receiving.file >= 0)
            writer->disk->close(writer->disk->context, writer->receiving.file);
        writer->disk->unlink(writer->disk->context, storing->path.text);
        forget_restored(writer->node);
        break;
    case SNAPSHOT__FORGET:
        forget_restored(writer->node);
        break;
    }
    uv_sem_post(&storing->ended);
}

void snapshot_file__close_receiving(struct snapshot_writer *writer)
{
    struct snapshot_file__storing *storing = writer->storing;

    if (storing && storing->step != SNAPSHOT__NOTHING) {
        if (uv_cancel((uv_req_t *)&storing->request) != 0) {
            uv_sem_wait(&storing->ended);
            if (storing->step == SNAPSHOT__REMOVE)
                writer->receiving.file = -1;
        }
        storing->writer = NULL; /* its callback frees it */
    } else if (storing) {
        snapshot_file__free_storing(storing);
    }
    writer->storing = NULL;
    abandon(writer);
}

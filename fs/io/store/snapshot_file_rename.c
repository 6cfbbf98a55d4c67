/* Renames a complete snapshot to its final name. The work runs on libuv's thread pool. */
#include <fcntl.h>
#include <unistd.h>

#include "snapshot_file_internal.h"

static int size_of(const struct disk *disk, const char *path, uint64_t *ret_bytes)
{
    int file = disk->open(disk->context, path, O_RDONLY);
    if (file < 0)
        return file;
    int error = disk->size(disk->context, file, ret_bytes);
    disk->close(disk->context, file);
    return error;
}

int snapshot_file__rename(const struct snapshot_writer *writer, const char *unfinished,
                          const char *path)
{
    const struct disk *disk = writer->disk;
    struct snapshot_file__path older = snapshot_file__info_path(writer->directory, &writer->last);

    int error = disk->rename(disk->context, unfinished, path);
    if (!error)
        error = disk->sync_directory(disk->context, writer->directory);
    /* If this fails, the next start removes the older file. */
    if (!error && writer->last.index)
        disk->unlink(disk->context, older.text);
    /* After a failure the new file can be removed, because the log has not been compacted yet. */
    if (error)
        disk->unlink(disk->context, path);
    return error;
}

static void finish_current(struct snapshot_writer *writer)
{
    struct snapshot_file__finishing *finishing = &writer->finishing;
    const struct disk *disk = writer->disk;
    struct snapshot_file__path reserve = snapshot_file__reserve_path(writer->directory);
    struct snapshot_file__path unfinished =
        snapshot_file__path(writer->directory, writer->current.index, ".new");
    struct snapshot_file__path path =
        snapshot_file__path(writer->directory, writer->current.index, "");
    int error = 0;

    if (finishing->work == SNAPSHOT__RENAME_WRITTEN) {
        error = size_of(disk, unfinished.text, &finishing->bytes);
        if (!error)
            error = snapshot_file__rename(writer, unfinished.text, path.text);
    }
    if (error || finishing->work != SNAPSHOT__RENAME_WRITTEN)
        disk->rename(disk->context, unfinished.text, reserve.text);
    finishing->error = error;
}

void snapshot_file__finish_on_pool(void *context)
{
    struct snapshot_writer *writer = context;
    struct snapshot_file__finishing *finishing = &writer->finishing;

    if (finishing->work != SNAPSHOT__RESERVE_ONLY)
        finish_current(writer);
    finishing->reserve_there = snapshot_file__reserve(
        writer->disk, writer->directory, finishing->reserve_there, finishing->reserve_wanted);
}

/* Reads the newest snapshot for nodes that lack the entries that it covers. See snapshot_file.h. */
#include <errno.h>
#include <fcntl.h>

#include "snapshot_file_internal.h"

void snapshot_file__close_sending(struct snapshot_writer *writer)
{
    if (writer->sending_file >= 0)
        writer->disk->close(writer->disk->context, writer->sending_file);
    writer->sending_file = -1;
}

/* The file stays open until a newer snapshot is reported, because the pool may unlink it before
 * that. */
static int open_last(struct snapshot_writer *writer)
{
    struct snapshot_file__path path = snapshot_file__info_path(writer->directory, &writer->last);

    if (writer->sending_file < 0)
        writer->sending_file = writer->disk->open(writer->disk->context, path.text, O_RDONLY);
    return writer->sending_file < 0 ? writer->sending_file : 0;
}

int snapshot_read(struct snapshot_writer *writer, uint64_t index, uint64_t offset, char *buffer,
                  size_t size, size_t *ret_len, bool *ret_done)
{
    const struct disk *disk = writer->disk;

    if (!index || index != writer->last.index || offset > writer->last.bytes)
        return -ESTALE;
    uint64_t rest = writer->last.bytes - offset;
    size_t len = rest < size ? (size_t)rest : size;
    int error = open_last(writer);
    if (!error && len)
        error = disk->read(disk->context, writer->sending_file, buffer, len, offset);
    if (error)
        return error;
    *ret_len = len;
    *ret_done = len == rest;
    return 0;
}

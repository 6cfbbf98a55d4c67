/*
 * Reads parts of the newest snapshot, so that it can be sent to a node that lacks the entries it
 * covers.
 */
#include <fcntl.h>

#include "snapshot_file_internal.h"

bool snapshot_find_part(const struct snapshot_writer *writer, uint64_t index, uint64_t offset,
                        size_t size, struct snapshot_part *ret_part)
{
    if (!index || index != writer->last.index || offset > writer->last.bytes)
        return false;
    const uint64_t rest = writer->last.bytes - offset;
    *ret_part = (struct snapshot_part){.disk = writer->disk,
                                       .directory = writer->directory,
                                       .info = writer->last,
                                       .offset = offset,
                                       .len = rest < size ? (size_t)rest : size,
                                       .done = rest <= size};
    return true;
}

int snapshot_read_part(const struct snapshot_part *part, char *buffer)
{
    const struct disk *disk = part->disk;
    const int file = disk->open(
        disk->context, snapshot_file__info_path(part->directory, &part->info).text, O_RDONLY);

    if (file < 0)
        return file;
    const int error =
        part->len ? disk->read(disk->context, file, buffer, part->len, part->offset) : 0;
    disk->close(disk->context, file);
    return error;
}

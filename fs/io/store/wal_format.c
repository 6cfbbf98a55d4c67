/*
 * Encodes and decodes log records and segment headers, and creates segment files. wal_internal.h
 * shows the layout.
 */
#include "wal_internal.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "disk_format.h"

static const char magic[8] = {'l', 'o', 'c', 'k', 'f', 's', '\n', 'L'};

enum {
    HEADER_USED_BYTES = 48,
    HEADER_CRC_AT = 8,
    HEADER_CRC_FROM = 12,
    ZEROS_BYTES = 64 << 10,
};

static const char zeros[ZEROS_BYTES];

struct wal__path wal__path(const char *directory, uint64_t segment, const char *suffix)
{
    struct wal__path path;
    int len = snprintf(path.text, sizeof path.text, "%s/log-%016" PRIu64 "%s", directory, segment,
                       suffix);
    assert(len > 0 && (size_t)len < sizeof path.text);
    return path;
}

/* Records */

size_t wal__record_bytes(size_t len)
{
    return (WAL__RECORD_FIXED_BYTES + len + WAL__ALIGNMENT - 1) / WAL__ALIGNMENT * WAL__ALIGNMENT;
}

void wal__encode_record(const struct wal__record *record, uint64_t mark, char *bytes)
{
    size_t size = wal__record_bytes(record->len);
    bool has_index = record->kind != WAL__STATE;

    assert(record->len <= LIMIT_COMMAND_BYTES);
    memset(bytes + size - WAL__ALIGNMENT, 0, WAL__ALIGNMENT);
    put32(bytes + 4, (uint32_t)(WAL__FIXED_PAYLOAD_BYTES + record->len));
    put64(bytes + 8, record->number);
    put64(bytes + 16, record->batch);
    put64(bytes + 24, mark);
    put32(bytes + 32, record->kind);
    put32(bytes + 36, record->entry_type);
    put64(bytes + 40, has_index ? record->index : record->term);
    put64(bytes + 48, has_index ? record->term : record->vote);
    if (record->len)
        memcpy(bytes + WAL__RECORD_FIXED_BYTES, record->data, record->len);
    put32(bytes, crc32c(0, bytes + 4, size - 4));
}

int wal__record_at(struct disk_window *window, uint64_t mark, uint64_t offset,
                   struct wal__record *ret_record)
{
    char *bytes;

    assert(offset % WAL__ALIGNMENT == 0);
    if (offset + WAL__RECORD_FIXED_BYTES > window->size)
        return 0;
    int error = disk_window_at(window, offset, WAL__RECORD_FIXED_BYTES, &bytes);
    if (error)
        return error;
    uint32_t payload = get32(bytes + 4);
    if (payload < WAL__FIXED_PAYLOAD_BYTES ||
        payload > WAL__FIXED_PAYLOAD_BYTES + LIMIT_COMMAND_BYTES || mark == 0 ||
        get64(bytes + 24) != mark)
        return 0;
    size_t len = payload - WAL__FIXED_PAYLOAD_BYTES;
    size_t size = wal__record_bytes(len);
    if (offset + size > window->size)
        return 0;
    error = disk_window_at(window, offset, size, &bytes);
    if (error)
        return error;
    if (get32(bytes) != crc32c(0, bytes + 4, size - 4))
        return 0;

    uint32_t kind = get32(bytes + 32);
    if (kind != WAL__STATE && kind != WAL__ENTRY && kind != WAL__RESET)
        return 0;
    struct wal__record record = {
        .number = get64(bytes + 8),
        .batch = get64(bytes + 16),
        .kind = kind,
        .entry_type = get32(bytes + 36),
        .data = bytes + WAL__RECORD_FIXED_BYTES,
        .len = len,
        .bytes = size,
    };
    if (kind != WAL__STATE) {
        record.index = get64(bytes + 40);
        record.term = get64(bytes + 48);
    } else {
        record.term = get64(bytes + 40);
        record.vote = get64(bytes + 48);
    }
    *ret_record = record;
    return 1;
}

bool wal__is_zero(const char *bytes, size_t len)
{
    while (len) {
        size_t part = len < ZEROS_BYTES ? len : ZEROS_BYTES;
        if (memcmp(bytes, zeros, part) != 0)
            return false;
        bytes += part;
        len -= part;
    }
    return true;
}

/* Segments */

int wal__write_zeros(const struct disk *disk, int file, uint64_t offset, uint64_t end)
{
    while (offset < end) {
        size_t part = end - offset < ZEROS_BYTES ? (size_t)(end - offset) : ZEROS_BYTES;
        int error = disk->write(disk->context, file, zeros, part, offset);
        if (error)
            return error;
        offset += part;
    }
    return 0;
}

int wal__write_header(const struct disk *disk, int file, const struct wal__segment *segment)
{
    char bytes[HEADER_USED_BYTES] = {0};
    memcpy(bytes, magic, sizeof magic);
    put32(bytes + 12, WAL__VERSION);
    put64(bytes + 16, segment->number);
    put64(bytes + 24, segment->size);
    put64(bytes + 32, segment->mark);
    put32(bytes + HEADER_CRC_AT,
          crc32c(0, bytes + HEADER_CRC_FROM, HEADER_USED_BYTES - HEADER_CRC_FROM));
    return disk->write(disk->context, file, bytes, sizeof bytes, 0);
}

enum wal__header wal__decode_header(char *bytes, struct wal__segment *ret_segment,
                                    uint32_t *ret_version)
{
    if (wal__is_zero(bytes, WAL__SEGMENT_HEADER_BYTES))
        return WAL__HEADER_ZERO;
    if (memcmp(bytes, magic, sizeof magic) != 0 ||
        get32(bytes + HEADER_CRC_AT) !=
            crc32c(0, bytes + HEADER_CRC_FROM, HEADER_USED_BYTES - HEADER_CRC_FROM))
        return WAL__HEADER_BAD;
    *ret_version = get32(bytes + 12);
    if (*ret_version != WAL__VERSION)
        return WAL__HEADER_OTHER_VERSION;
    ret_segment->number = get64(bytes + 16);
    ret_segment->size = get64(bytes + 24);
    ret_segment->mark = get64(bytes + 32);
    return WAL__HEADER_GOOD;
}

/* The file has a temporary name, which recovery deletes, until its zeros are durable. So a segment
 * with its final name always has its full size. */
int wal__make_segment(const struct disk *disk, const char *directory, struct wal__segment *segment)
{
    struct wal__path name = wal__path(directory, segment->number, "");
    struct wal__path temporary = wal__path(directory, segment->number, ".new");
    struct wal__segment made = *segment;
    const char *left = temporary.text;

    int error = disk_random_id(&made.mark);
    if (error)
        return error;
    made.end = WAL__SEGMENT_HEADER_BYTES;
    made.first_index = 0;
    disk->unlink(disk->context, temporary.text); /* an earlier failure may have left this file */
    made.file = disk->open(disk->context, temporary.text, O_RDWR | O_CREAT | O_EXCL);
    if (made.file < 0)
        return made.file;
    error = wal__write_zeros(disk, made.file, 0, made.size);
    if (!error)
        error = wal__write_header(disk, made.file, &made);
    if (!error)
        error = disk->sync(disk->context, made.file);
    if (!error)
        error = disk->rename(disk->context, temporary.text, name.text);
    if (!error) {
        left = name.text;
        error = disk->sync_directory(disk->context, directory);
    }
    if (error) {
        disk->close(disk->context, made.file);
        disk->unlink(disk->context, left);
        return error;
    }
    *segment = made;
    return 0;
}

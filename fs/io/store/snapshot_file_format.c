/*
 * Writes and reads a complete snapshot file: a header, one checksummed frame per record, and an end
 * frame. snapshot_file_internal.h shows the layout.
 */
#include "snapshot_file_internal.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "disk_format.h"
#include "fs/io/os/logging.h"

static const char magic[8] = {'l', 'o', 'c', 'k', 'f', 's', '\n', 'S'};

enum {
    CRC_AT = 8,
    CRC_FROM = 12,
};

static_assert(SNAPSHOT__BUFFER_BYTES >= LIMIT_SNAPSHOT_RECORD_BYTES + SNAPSHOT__FRAME_BYTES,
              "a record fits into an empty buffer");
static_assert((int)SNAPSHOT__FRAME_BYTES == (int)LIMIT_SNAPSHOT_FRAME_BYTES &&
                  SNAPSHOT__HEADER_BYTES + SNAPSHOT__FRAME_BYTES + SNAPSHOT__COUNT_BYTES <=
                      (int)LIMIT_SNAPSHOT_ENDS_BYTES,
              "what node_snapshot_bytes() counts");

struct snapshot_file__path snapshot_file__path(const char *directory, uint64_t index,
                                               const char *suffix)
{
    struct snapshot_file__path path;
    int len = snprintf(path.text, sizeof path.text, "%s/snapshot-%016" PRIu64 "%s", directory,
                       index, suffix);
    assert(len > 0 && (size_t)len < sizeof path.text);
    return path;
}

struct snapshot_file__path snapshot_file__info_path(const char *directory,
                                                    const struct snapshot_info *info)
{
    return snapshot_file__path(directory, info->index, info->received ? SNAPSHOT__RECEIVED : "");
}

/* Writing */

static int flush(struct snapshot_file__output *output)
{
    const struct disk *disk = output->disk;
    int error = 0;

    if (output->used)
        error =
            disk->write(disk->context, output->file, output->buffer, output->used, output->offset);
    output->offset += output->used;
    output->used = 0;
    if (!error && output->offset - output->synced >= SNAPSHOT__SYNC_BYTES) {
        error = disk->sync(disk->context, output->file);
        output->synced = output->offset;
    }
    return error;
}

/* Returns room for `bytes` in the buffer, flushing it if necessary. Returns NULL if that fails. */
static char *reserve(struct snapshot_file__output *output, size_t bytes, int *ret_error)
{
    *ret_error = 0;
    if (output->used + bytes > sizeof output->buffer)
        *ret_error = flush(output);
    return *ret_error ? NULL : output->buffer + output->used;
}

static void put_header(struct snapshot_file__output *output, uint64_t index, uint64_t term)
{
    char *header = output->buffer;
    memset(header, 0, SNAPSHOT__HEADER_BYTES);
    memcpy(header, magic, sizeof magic);
    put32(header + 12, SNAPSHOT__VERSION);
    put64(header + 16, index);
    put64(header + 24, term);
    output->crc = crc32c(0, header + CRC_FROM, SNAPSHOT__HEADER_BYTES - CRC_FROM);
    put32(header + CRC_AT, output->crc);
    output->used = SNAPSHOT__HEADER_BYTES;
}

/* Writes the frame header before the `payload` bytes that are already in the buffer. */
static void put_frame(struct snapshot_file__output *output, uint32_t length, size_t payload)
{
    char *frame = output->buffer + output->used;
    put32(frame + 4, length);
    output->crc = crc32c(output->crc, frame + 4, 4 + payload);
    put32(frame, output->crc);
    output->used += SNAPSHOT__FRAME_BYTES + payload;
}

static int put_records(struct snapshot_file__output *output, const struct node *node)
{
    struct node_cursor cursor = {0};
    int error;

    for (;;) {
        char *frame = reserve(output, SNAPSHOT__FRAME_BYTES + LIMIT_SNAPSHOT_RECORD_BYTES, &error);
        if (!frame)
            return error;
        size_t len = node_save(node, &cursor, frame + SNAPSHOT__FRAME_BYTES);
        if (len == 0)
            break;
        put_frame(output, (uint32_t)len, len);
        output->count++;
    }
    put64(output->buffer + output->used + SNAPSHOT__FRAME_BYTES, output->count);
    put_frame(output, SNAPSHOT__END, SNAPSHOT__COUNT_BYTES);
    return 0;
}

int snapshot_file__write(struct snapshot_file__output *output, const struct disk *disk,
                         const char *path, const struct node *node, uint64_t index, uint64_t term)
{
    output->disk = disk;
    output->offset = output->synced = output->count = 0;
    output->file = disk->open(disk->context, path, O_RDWR | O_CREAT);
    if (output->file < 0)
        return output->file;
    put_header(output, index, term);
    int error = put_records(output, node);
    if (!error)
        error = flush(output);
    if (!error)
        error = disk->truncate(disk->context, output->file, output->offset);
    if (!error)
        error = disk->sync(disk->context, output->file);
    disk->close(disk->context, output->file);
    return error;
}

/* Reading */

struct input {
    struct disk_window window;
    const char *path;
    uint64_t offset; /* file offset of the next byte to read */
    uint32_t crc;
    uint64_t count;
    char *message;
    size_t message_size;
};

static int refuse_damage(struct input *input, uint64_t offset, const char *what)
{
    return describe_error(input->message, input->message_size, -EBADMSG, "%s, byte %" PRIu64 ": %s",
                          input->path, offset, what);
}

/* Consumes the next `len` bytes. The caller has checked that the file is long enough. */
static int take(struct input *input, size_t len, char **ret_bytes)
{
    const int error = disk_window_at(&input->window, input->offset, len, ret_bytes);

    if (error)
        return describe_error(input->message, input->message_size, error,
                              "%s, byte %" PRIu64 ": cannot be read: %s", input->path,
                              input->offset, strerror(-error));
    input->offset += len;
    return 0;
}

static int read_header(struct input *input, uint64_t index, struct snapshot_info *ret_info)
{
    char *header;

    if (input->window.size < SNAPSHOT__HEADER_BYTES)
        return refuse_damage(input, input->window.size,
                             "the snapshot ends here, which is too early");
    int error = take(input, SNAPSHOT__HEADER_BYTES, &header);
    if (error)
        return error;
    input->crc = crc32c(0, header + CRC_FROM, SNAPSHOT__HEADER_BYTES - CRC_FROM);
    if (memcmp(header, magic, sizeof magic) != 0 || get32(header + CRC_AT) != input->crc)
        return refuse_damage(input, 0, "the header of the snapshot is damaged");
    if (get32(header + 12) != SNAPSHOT__VERSION)
        return describe_error(input->message, input->message_size, -EPROTO,
                              "%s: format version %" PRIu32
                              ", but this lockfsd knows version %d only",
                              input->path, get32(header + 12), SNAPSHOT__VERSION);
    *ret_info = (struct snapshot_info){
        .index = get64(header + 16), .term = get64(header + 24), .bytes = input->window.size};
    if (ret_info->index != index || !ret_info->term)
        return refuse_damage(input, 0, "the header is that of another snapshot");
    return 0;
}

/* Reads and checks the next frame. The last one has the length SNAPSHOT__END. */
static int read_frame(struct input *input, uint32_t *ret_length, struct span *ret_payload)
{
    uint64_t at = input->offset;
    char *frame;

    if (input->window.size - at < SNAPSHOT__FRAME_BYTES)
        return refuse_damage(input, at, "the snapshot ends here, which is too early");
    int error = take(input, SNAPSHOT__FRAME_BYTES, &frame);
    if (error)
        return error;
    uint32_t length = get32(frame + 4);
    size_t payload = length == SNAPSHOT__END ? SNAPSHOT__COUNT_BYTES : length;
    if (payload > LIMIT_SNAPSHOT_RECORD_BYTES)
        return refuse_damage(input, at, "a record of the snapshot is damaged");
    if (input->window.size - input->offset < payload)
        return refuse_damage(input, at, "the snapshot ends in this record");
    input->offset = at;
    error = take(input, SNAPSHOT__FRAME_BYTES + payload, &frame);
    if (error)
        return error;
    input->crc = crc32c(input->crc, frame + 4, 4 + payload);
    if (get32(frame) != input->crc)
        return refuse_damage(input, at, "a record of the snapshot is damaged");
    *ret_length = length;
    *ret_payload = (struct span){frame + SNAPSHOT__FRAME_BYTES, payload};
    return 0;
}

static int read_records(struct input *input, snapshot_file__visitor *visitor, void *context)
{
    struct span payload;
    uint32_t length = 0;

    for (;;) {
        uint64_t at = input->offset;
        int error = read_frame(input, &length, &payload);
        if (error)
            return error;
        if (length == SNAPSHOT__END)
            break;
        if (!visitor(context, payload))
            return refuse_damage(input, at, "a record of the snapshot is invalid here");
        input->count++;
    }
    if (get64(payload.data) != input->count || input->offset != input->window.size)
        return refuse_damage(input, input->offset, "the end of the snapshot does not fit the rest");
    return 0;
}

int snapshot_file__read(const struct disk *disk, const char *path, uint64_t index,
                        snapshot_file__visitor *visitor, void *context,
                        struct snapshot_info *ret_info, char *message, size_t message_size)
{
    struct snapshot_info info = {.index = 0};
    struct input input = {.path = path, .message = message, .message_size = message_size};

    int error = disk_window_open(&input.window, disk, path);
    if (!error)
        error = disk->size(disk->context, input.window.file, &input.window.size);
    if (error)
        snprintf(message, message_size, "%s: cannot open this snapshot: %s", path,
                 strerror(-error));
    if (!error)
        error = read_header(&input, index, &info);
    if (!error)
        error = read_records(&input, visitor, context);
    if (!error)
        *ret_info = info;
    disk_window_close(&input.window);
    return error;
}

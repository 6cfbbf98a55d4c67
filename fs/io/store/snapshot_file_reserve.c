/*
 * Manages the file "reserve", which preallocates disk space so that the next snapshot can be
 * written even if the disk fills up.
 */
#include <assert.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "snapshot_file_internal.h"

/* The reserve grows in steps. The step size is halved whenever an allocation fails. */
enum { STEP_BYTES_MAX = 4 << 20, STEP_BYTES_MIN = 64 << 10 };

struct snapshot_file__path snapshot_file__reserve_path(const char *directory)
{
    struct snapshot_file__path path;
    int len = snprintf(path.text, sizeof path.text, "%s/reserve", directory);
    assert(len > 0 && (size_t)len < sizeof path.text);
    return path;
}

uint64_t snapshot_file__reserve(const struct disk *disk, const char *directory, uint64_t there,
                                uint64_t wanted)
{
    struct snapshot_file__path path = snapshot_file__reserve_path(directory);
    uint64_t step = STEP_BYTES_MAX;

    int file = disk->open(disk->context, path.text, O_RDWR | O_CREAT);
    if (file < 0)
        return there;
    while (there < wanted && step >= STEP_BYTES_MIN) {
        uint64_t bytes = step < wanted - there ? step : wanted - there;
        if (disk->allocate(disk->context, file, there, bytes) == 0)
            there += bytes;
        else
            step /= 2;
    }
    uint64_t size;
    if (disk->size(disk->context, file, &size) == 0 && size > wanted)
        disk->truncate(disk->context, file, wanted);
    disk->close(disk->context, file);
    return there < wanted ? there : wanted;
}

static uint64_t ahead_of(const struct snapshot_writer *writer)
{
    return writer->needed_bytes / 8 + writer->options.ahead_bytes;
}

uint64_t snapshot_file__wanted_reserve(const struct snapshot_writer *writer)
{
    return writer->needed_bytes + ahead_of(writer);
}

bool snapshot_file__is_reserve_short(const struct snapshot_writer *writer)
{
    return writer->reserve_bytes < writer->needed_bytes + ahead_of(writer) / 4 * 3 &&
           snapshot_file__now_ms() >= writer->reserve_retry_at_ms;
}

bool snapshot_file__is_reserve_excessive(const struct snapshot_writer *writer)
{
    return writer->reserve_bytes > snapshot_file__wanted_reserve(writer) + 4 * ahead_of(writer);
}

/*
 * Recovers the write-ahead log at startup. It finds the valid records, truncates a last batch that
 * was torn by a crash, and rejects the log if the disk has lost records that were once durable.
 *
 * Each segment header has a random salt, the mark, that every valid record repeats. It also has a
 * summary with the latest term and vote and the furthest position that the log has reached.
 */
#include "wal_internal.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fs/io/os/array.h"
#include "fs/io/os/logging.h"

struct recovery {
    struct wal *wal;
    char *message;
    size_t message_size;

    /* The numbers of the segment files found in the directory. */
    uint64_t *numbers;
    size_t numbers_count;
    size_t numbers_capacity;
    uint64_t *leftovers; /* numbers of segments that were never finished */
    size_t leftovers_count;
    size_t leftovers_capacity;
    int list_error;

    struct disk_window window;
    uint64_t mark; /* salt of the segment that `window` is reading */
    /* Where the last valid batch starts. `batch_number` is 0 if there is none. */
    uint64_t batch_number;
    size_t batch_segment;
    uint64_t batch_offset;
    uint64_t first_index;       /* lowest index of a valid entry; 0 if none */
    struct wal__summary stored; /* the summaries of all segments, merged */
};

/* Describes a failed system call in the message, and returns `error`. */
static int refuse_call(struct recovery *recovery, const char *what, const char *path, int error)
{
    return describe_error(recovery->message, recovery->message_size, error, "%s: cannot %s: %s",
                          path, what, strerror(-error));
}

/* Describes damage to the log in the message. Returns -EBADMSG. */
static int refuse_damage(struct recovery *recovery, size_t segment, uint64_t offset,
                         const char *what)
{
    const struct wal *wal = recovery->wal;
    return describe_error(
        recovery->message, recovery->message_size, -EBADMSG, "%s, byte %" PRIu64 ": %s",
        wal__path(wal->directory, wal->segments[segment].number, "").text, offset, what);
}

/* Listing the segment files */

static bool note_number(uint64_t **numbers, size_t *count, size_t *capacity, uint64_t number)
{
    if (!array_reserve(numbers, capacity, *count + 1, sizeof **numbers))
        return false;
    (*numbers)[(*count)++] = number;
    return true;
}

/* Records a directory entry if it is a finished or unfinished segment. Other files are ignored. */
static void note_name(void *context, const char *name)
{
    struct recovery *recovery = context;
    const char *digits = "0123456789";
    bool noted = true;

    if (strncmp(name, "log-", 4) != 0 || strspn(name + 4, digits) != 16)
        return;
    uint64_t number = strtoull(name + 4, NULL, 10);
    if (name[20] == '\0')
        noted = note_number(&recovery->numbers, &recovery->numbers_count,
                            &recovery->numbers_capacity, number);
    else if (strcmp(name + 20, ".new") == 0)
        noted = note_number(&recovery->leftovers, &recovery->leftovers_count,
                            &recovery->leftovers_capacity, number);
    if (!noted)
        recovery->list_error = -ENOMEM;
}

static int compare_numbers(const void *a, const void *b)
{
    uint64_t left = *(const uint64_t *)a;
    uint64_t right = *(const uint64_t *)b;
    return (left > right) - (left < right);
}

static int list_segments(struct recovery *recovery)
{
    const struct wal *wal = recovery->wal;
    int error = wal->disk->list(wal->disk->context, wal->directory, note_name, recovery);
    if (!error)
        error = recovery->list_error;
    if (error)
        return refuse_call(recovery, "list this directory", wal->directory, error);
    if (recovery->numbers_count)
        qsort(recovery->numbers, recovery->numbers_count, sizeof *recovery->numbers,
              compare_numbers);
    /* Check that the segment numbers are consecutive. They must start at 1 unless there is a
     * snapshot, in which case the oldest segments may have been deleted. */
    uint64_t first = wal->snapshot_index && recovery->numbers_count ? recovery->numbers[0] : 1;
    for (size_t i = 0; i < recovery->numbers_count; i++) {
        if (recovery->numbers[i] == first + i)
            continue;
        return describe_error(recovery->message, recovery->message_size, -EBADMSG,
                              "%s: this file of the log is missing, while later ones are there",
                              wal__path(wal->directory, first + i, "").text);
    }
    return 0;
}

static int remove_leftovers(struct recovery *recovery)
{
    const struct wal *wal = recovery->wal;
    for (size_t i = 0; i < recovery->leftovers_count; i++) {
        struct wal__path path = wal__path(wal->directory, recovery->leftovers[i], ".new");
        int error = wal->disk->unlink(wal->disk->context, path.text);
        if (error && error != -ENOENT)
            return refuse_call(recovery, "remove this unfinished file", path.text, error);
    }
    if (wal->was_left_durable)
        return 0;
    /* Sync the directory, because a killed daemon may have renamed a segment, a snapshot or the
     * file `cluster` without doing so. */
    int error = wal->disk->sync_directory(wal->disk->context, wal->directory);
    return error ? refuse_call(recovery, "sync this directory", wal->directory, error) : 0;
}

/* Reading the segment headers */

/* Points the read window at a segment. */
static int look_at(struct recovery *recovery, size_t segment)
{
    const struct wal *wal = recovery->wal;
    const struct wal__path path = wal__path(wal->directory, wal->segments[segment].number, "");

    disk_window_close(&recovery->window);
    const int error = disk_window_open(&recovery->window, wal->disk, path.text);
    recovery->window.size = wal->segments[segment].size;
    recovery->mark = wal->segments[segment].mark;
    return error ? refuse_call(recovery, "open this file of the log", path.text, error) : 0;
}

static int refuse_read(struct recovery *recovery, size_t segment, int error)
{
    const struct wal *wal = recovery->wal;
    return refuse_call(recovery, "read this file of the log",
                       wal__path(wal->directory, wal->segments[segment].number, "").text, error);
}

/* Reads and checks the header of a segment. The file is not kept open, because there may be more
 * segments than descriptors. */
static int open_segment(struct recovery *recovery, uint64_t number)
{
    struct wal *wal = recovery->wal;
    size_t at = wal->segments_count;
    char *bytes;
    uint32_t version;

    if (!wal__reserve_segment(wal))
        return -ENOMEM;
    struct wal__segment *segment = &wal->segments[at];
    *segment = (struct wal__segment){
        .number = number,
        .end = WAL__SEGMENT_HEADER_BYTES,
        .file = -1,
    };
    int error = look_at(recovery, at);
    if (error)
        return error;
    error = wal->disk->size(wal->disk->context, recovery->window.file, &segment->size);
    if (error)
        return refuse_read(recovery, at, error);
    wal->segments_count++;
    recovery->window.size = segment->size;
    if (segment->size < WAL__SEGMENT_HEADER_BYTES)
        return refuse_damage(recovery, at, segment->size, "the file ends here, which is too early");
    error = disk_window_at(&recovery->window, 0, WAL__SEGMENT_HEADER_BYTES, &bytes);
    if (error)
        return refuse_read(recovery, at, error);

    struct wal__segment header;
    switch (wal__decode_header(bytes, &header, &version)) {
    case WAL__HEADER_GOOD:
        break;
    case WAL__HEADER_ZERO:
        return 0; /* an unused segment; if it does have data, search_later() reports the damage */
    case WAL__HEADER_OTHER_VERSION:
        return describe_error(recovery->message, recovery->message_size, -EPROTO,
                              "%s: format version %" PRIu32
                              ", but this lockfsd knows version %d only",
                              wal__path(wal->directory, number, "").text, version, WAL__VERSION);
    default:
        return refuse_damage(recovery, at, 0, "the header is damaged");
    }
    if (header.number != number)
        return refuse_damage(recovery, at, 0, "the header is that of another file");
    if (header.size != segment->size)
        return refuse_damage(recovery, at, segment->size,
                             "the file ends here, and its header says otherwise");
    if (!wal__read_summary(bytes, header.mark, &recovery->stored))
        return refuse_damage(recovery, at, 0, "the summary in the header is damaged");
    segment->mark = header.mark;
    return 0;
}

static int open_segments(struct recovery *recovery)
{
    for (size_t i = 0; i < recovery->numbers_count; i++) {
        int error = open_segment(recovery, recovery->numbers[i]);
        if (error)
            return error;
    }
    return 0;
}

/* Scanning the records */

/* Whether a record with a valid checksum is the next one of the log. */
static bool continues(const struct recovery *recovery, const struct wal__record *record)
{
    const struct wal *wal = recovery->wal;
    if (record->number != wal->number)
        return false;
    if (record->batch == record->number)
        return true;
    return record->batch == recovery->batch_number && recovery->batch_segment == wal->segment;
}

/* Returns 1 if the segment ends cleanly here, 0 if other bytes than zeros follow, or a negative
 * errno. */
static int ends_segment(struct recovery *recovery)
{
    char *bytes;
    const struct wal *wal = recovery->wal;
    if (wal->offset + WAL__RECORD_HEADER_BYTES > recovery->window.size)
        return 1;
    int error = disk_window_at(&recovery->window, wal->offset, WAL__RECORD_HEADER_BYTES, &bytes);
    return error ? error : wal__is_zero(bytes, WAL__RECORD_HEADER_BYTES);
}

/* Finds the next record of the log, which may be in the next segment. Returns 1 if there is one, 0
 * if not, or a negative errno. */
static int find_next(struct recovery *recovery, struct wal__record *ret_record)
{
    struct wal *wal = recovery->wal;

    int found = wal__record_at(&recovery->window, recovery->mark, wal->offset, ret_record);
    if (found < 0 || (found && continues(recovery, ret_record)))
        return found;
    int ends = ends_segment(recovery);
    if (ends <= 0 || wal->segment + 1 == wal->segments_count)
        return ends < 0 ? ends : 0;
    int error = look_at(recovery, wal->segment + 1);
    if (error)
        return error;
    found =
        wal__record_at(&recovery->window, recovery->mark, WAL__SEGMENT_HEADER_BYTES, ret_record);
    if (found <= 0 || ret_record->number != wal->number || ret_record->batch != wal->number)
        return found < 0 ? found : 0;
    wal->segment++;
    wal->offset = WAL__SEGMENT_HEADER_BYTES;
    return 1;
}

static int note_entry(struct recovery *recovery, const struct wal__record *record)
{
    struct wal *wal = recovery->wal;

    if (record->index <= wal->base_index ||
        (wal->last_index && record->index > wal->last_index + 1))
        return refuse_damage(recovery, wal->segment, wal->offset,
                             "an entry does not follow the one before it");
    if (!recovery->first_index || record->index < recovery->first_index)
        recovery->first_index = record->index;
    return wal__note_entry(wal, wal->segment, record->number, record->index) ? 0 : -ENOMEM;
}

static int note_reset(struct recovery *recovery, const struct wal__record *record)
{
    struct wal *wal = recovery->wal;

    if (record->index == 0 || record->index < wal->base_index)
        return refuse_damage(recovery, wal->segment, wal->offset,
                             "the log begins anew before it did so the last time");
    recovery->first_index = 0;
    wal->segments[wal->segment].first_index = 1;
    return wal__note_reset(wal, record->number, record->index) ? 0 : -ENOMEM;
}

static int note(struct recovery *recovery, const struct wal__record *record)
{
    struct wal *wal = recovery->wal;

    wal__summarize(&wal->summary, record);
    if (record->kind == WAL__ENTRY)
        return note_entry(recovery, record);
    if (record->kind == WAL__RESET)
        return note_reset(recovery, record);
    wal->segments[wal->segment].has_state = true;
    return 0;
}

static int take(struct recovery *recovery, const struct wal__record *record)
{
    struct wal *wal = recovery->wal;

    if (record->batch == record->number) {
        recovery->batch_number = record->number;
        recovery->batch_segment = wal->segment;
        recovery->batch_offset = wal->offset;
    }
    int error = note(recovery, record);
    if (error)
        return error;
    wal->number++;
    wal->written_bytes += record->bytes;
    wal->offset += record->bytes;
    wal->segments[wal->segment].end = wal->offset;
    return 0;
}

/* Distinguishing a torn last batch from lost data */

/* Searches a segment from `offset` on for a record of a batch later than the first missing record.
 * Such a record proves that the missing record was once durable, and has been lost. If the
 * segment's `mark` is unknown, records cannot be recognized, so any nonzero byte counts. Returns 1
 * if found, 0 if not, or a negative errno. */
static int search_later(struct recovery *recovery, size_t segment, uint64_t offset)
{
    const struct wal *wal = recovery->wal;
    struct disk_window *window = &recovery->window;
    struct wal__record record;
    char *bytes;

    while (offset < window->size) {
        uint64_t rest = WAL__SEGMENT_HEADER_BYTES - offset % WAL__SEGMENT_HEADER_BYTES;
        size_t len = (size_t)(rest < window->size - offset ? rest : window->size - offset);
        int error = disk_window_at(window, offset, len, &bytes);
        if (error)
            return error;
        if (wal__is_zero(bytes, len)) {
            offset += len;
            continue;
        }
        if (!wal->segments[segment].mark)
            return 1;
        for (uint64_t end = offset + len; offset < end; offset += WAL__ALIGNMENT) {
            int found = wal__record_at(window, recovery->mark, offset, &record);
            if (found < 0)
                return found;
            if (found && record.batch > wal->number)
                return 1;
        }
    }
    return 0;
}

/* Reports lost data. The message normally points at the end of the valid records. If their segment
 * ends cleanly and the next segment begins with a damaged record, it points at the damaged record
 * instead. */
static int refuse_lost(struct recovery *recovery)
{
    const struct wal *wal = recovery->wal;
    const char *what = "a record is lost or damaged, and later ones are there";
    struct wal__record record;
    char *bytes;

    int ends = look_at(recovery, wal->segment);
    if (!ends)
        ends = ends_segment(recovery);
    if (ends > 0 && wal->segment + 1 < wal->segments_count &&
        !look_at(recovery, wal->segment + 1)) {
        struct disk_window *window = &recovery->window;
        int found = wal__record_at(window, recovery->mark, WAL__SEGMENT_HEADER_BYTES, &record);
        int error =
            disk_window_at(window, WAL__SEGMENT_HEADER_BYTES, WAL__RECORD_HEADER_BYTES, &bytes);
        if (!found && !error && !wal__is_zero(bytes, WAL__RECORD_HEADER_BYTES))
            return refuse_damage(recovery, wal->segment + 1, WAL__SEGMENT_HEADER_BYTES, what);
    }
    return refuse_damage(recovery, wal->segment, wal->offset, what);
}

static int check_tail(struct recovery *recovery)
{
    const struct wal *wal = recovery->wal;
    if (wal->access == WAL_READ_IN_USE)
        return 0;
    for (size_t i = wal->segment; i < wal->segments_count; i++) {
        int found = look_at(recovery, i);
        if (found)
            return found;
        found = search_later(recovery, i,
                             i == wal->segment ? wal->offset : (uint64_t)WAL__SEGMENT_HEADER_BYTES);
        if (found < 0)
            return refuse_read(recovery, i, found);
        if (found)
            return refuse_lost(recovery);
    }
    return 0;
}

/* Reads all valid records, and leaves the position for the next append in `wal`. */
static int scan(struct recovery *recovery)
{
    struct wal *wal = recovery->wal;
    struct wal__record record;
    int found;

    int error = look_at(recovery, 0);
    if (error)
        return error;
    if (wal->segments[0].number > 1) {
        found =
            wal__record_at(&recovery->window, recovery->mark, WAL__SEGMENT_HEADER_BYTES, &record);
        if (found > 0)
            wal->number = record.number;
    }
    while ((found = find_next(recovery, &record)) > 0) {
        error = take(recovery, &record);
        if (error)
            return error;
    }
    if (found < 0)
        return refuse_read(recovery, wal->segment, found);
    wal__merge_summary(&wal->summary, &recovery->stored);
    return check_tail(recovery);
}

/* Whether the log is consistent with the snapshot. A locally written snapshot covers only entries
 * that were durable in this log, so the log must still have the last of them. After a snapshot from
 * a leader, the log may end anywhere, but it must exist and must not leave a gap after the
 * snapshot. */
static bool fits_snapshot(const struct recovery *recovery)
{
    const struct wal *wal = recovery->wal;
    const uint64_t first = recovery->first_index;

    if (!wal->snapshot_index)
        return true;
    if (wal->snapshot_received)
        return wal->segments_count && first <= wal->snapshot_index + 1;
    return first && first <= wal->snapshot_index && wal->last_index >= wal->snapshot_index;
}

static int check_snapshot(struct recovery *recovery)
{
    struct wal *wal = recovery->wal;
    const uint64_t first = recovery->first_index;

    if (wal->base_index > wal->snapshot_index)
        return describe_error(recovery->message, recovery->message_size, -EBADMSG,
                              "%s: the log begins behind entry %" PRIu64
                              ", and the snapshot that should cover it ends with entry %" PRIu64,
                              wal->directory, wal->base_index, wal->snapshot_index);
    if (fits_snapshot(recovery)) {
        wal->durable_index = wal->last_index;
        return 0;
    }
    snprintf(recovery->message, recovery->message_size,
             "%s: the log has entries %" PRIu64 " to %" PRIu64
             ", and the snapshot ends with entry %" PRIu64 ", which should be one of them",
             wal->directory, first, wal->last_index, wal->snapshot_index);
    return -EBADMSG;
}

/* Repair: making the valid records durable, and erasing all that follows them */

/* Whether the unused part of a segment must be overwritten with zeros even if it already reads as
 * zeros. After a kill or a failed write, the page cache may differ from the disk, which could still
 * hold a torn batch. That batch would be in the current segment, or in the next segment if the
 * current one is nearly full. */
static bool may_hide_torn_batch(const struct recovery *recovery, size_t segment)
{
    const struct wal *wal = recovery->wal;
    uint64_t rest = wal->segments[wal->segment].size - wal->offset;
    return segment == wal->segment || (segment == wal->segment + 1 && rest < WAL__RECORD_BYTES_MAX);
}

static int rewrite(struct recovery *recovery, int file, uint64_t offset, uint64_t end)
{
    const struct disk *disk = recovery->wal->disk;
    char *bytes;
    while (offset < end) {
        size_t part = end - offset < DISK_WINDOW_BYTES ? (size_t)(end - offset) : DISK_WINDOW_BYTES;
        int error = disk_window_at(&recovery->window, offset, part, &bytes);
        if (!error)
            error = disk->write(disk->context, file, bytes, part, offset);
        if (error)
            return error;
        offset += part;
    }
    return 0;
}

static int zero_what_is_not(struct recovery *recovery, int file, uint64_t offset, uint64_t end,
                            bool *ret_changed)
{
    char *bytes;
    while (offset < end) {
        size_t part = end - offset < DISK_WINDOW_BYTES ? (size_t)(end - offset) : DISK_WINDOW_BYTES;
        int error = disk_window_at(&recovery->window, offset, part, &bytes);
        if (error)
            return error;
        if (!wal__is_zero(bytes, part)) {
            *ret_changed = true;
            error = wal__write_zeros(recovery->wal->disk, file, offset, offset + part);
            if (error)
                return error;
        }
        offset += part;
    }
    return 0;
}

static int repair_segment(struct recovery *recovery, size_t at)
{
    const struct wal *wal = recovery->wal;
    const struct disk *disk = wal->disk;
    struct wal__segment *segment = &wal->segments[at];
    bool changed = false;
    int error = 0;

    if (!segment->mark) {
        error = disk_random_id(&segment->mark);
        if (!error)
            error = wal__write_header(disk, segment->file, segment);
        changed = true;
    }
    if (!error && recovery->batch_number && at == recovery->batch_segment) {
        error = rewrite(recovery, segment->file, recovery->batch_offset, segment->end);
        changed = true;
    }
    /* Rewrite the summary as well. It may exist only in the page cache, or may not include the last
     * batch. */
    if (!error && at == wal->segment)
        error = wal__write_summary(disk, segment, &wal->summary);
    if (!error && at >= wal->segment) {
        if (may_hide_torn_batch(recovery, at)) {
            error = wal__write_zeros(disk, segment->file, segment->end, segment->size);
            changed = true;
        } else {
            error =
                zero_what_is_not(recovery, segment->file, segment->end, segment->size, &changed);
        }
    }
    return error || !changed ? error : disk->sync(disk->context, segment->file);
}

static int repair(struct recovery *recovery)
{
    struct wal *wal = recovery->wal;
    size_t first = recovery->batch_number ? recovery->batch_segment : wal->segment;

    for (size_t i = first; i < wal->segments_count; i++) {
        struct wal__path path = wal__path(wal->directory, wal->segments[i].number, "");
        int file = wal->disk->open(wal->disk->context, path.text, O_RDWR);
        if (file < 0)
            return refuse_call(recovery, "open this file of the log for writing", path.text, file);
        wal->segments[i].file = file;
        if (wal->was_left_durable && wal->segments[i].mark)
            continue;
        int error = look_at(recovery, i);
        if (error)
            return error;
        error = repair_segment(recovery, i);
        if (error)
            return refuse_call(recovery, "repair this file of the log", path.text, error);
    }
    return 0;
}

/* Passing the recovered records to the owner */

static int hand_over(struct recovery *recovery)
{
    struct wal *wal = recovery->wal;
    struct wal__record record;

    if (wal->summary.term && wal->handler->state)
        wal->handler->state(wal->context, wal->summary.term, wal->summary.vote);
    for (size_t i = 0; wal->segments_count && i <= wal->segment; i++) {
        int error = look_at(recovery, i);
        if (error)
            return error;
        for (uint64_t at = WAL__SEGMENT_HEADER_BYTES; at < wal->segments[i].end;
             at += record.bytes) {
            int found = wal__record_at(&recovery->window, recovery->mark, at, &record);
            if (found < 0)
                return refuse_read(recovery, i, found);
            if (!found)
                return refuse_damage(recovery, i, at, "a record has changed since it was checked");
            if (record.kind == WAL__ENTRY && wal__is_live(wal, record.number, record.index))
                wal->handler->entry(wal->context, record.index, record.term, record.entry_type,
                                    record.data, record.len);
        }
    }
    return 0;
}

int wal__recover(struct wal *wal, char *message, size_t message_size)
{
    struct recovery recovery = {
        .wal = wal,
        .message = message,
        .message_size = message_size,
        .window = {.file = -1},
    };
    int error = list_segments(&recovery);
    if (!error && wal->access == WAL_READ_WRITE)
        error = remove_leftovers(&recovery);
    if (!error)
        error = open_segments(&recovery);
    if (!error && wal->segments_count)
        error = scan(&recovery);
    if (!error)
        error = check_snapshot(&recovery);
    if (!error && wal->segments_count && wal->access == WAL_READ_WRITE)
        error = repair(&recovery);
    if (!error)
        error = hand_over(&recovery);
    disk_window_close(&recovery.window);
    free(recovery.numbers);
    free(recovery.leftovers);
    return error;
}

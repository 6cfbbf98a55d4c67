/*
 * Dispatches reads and writes of control files to the functions listed in CONTROL_FILES
 * (fs/base/reserved_names.h). Most files are generated line by line as they are read, and this file
 * does the buffering and seeking for them.
 */
#include <assert.h>
#include <errno.h>
#include <string.h>

#include "control.h"
#include "fs/state/jobs/event_names.h"

/* The handlers of one control file. If `read` is set, it serves all reads. Otherwise the file
 * consists of the output of `show` followed by the lines from `next_line`, and either function may
 * be NULL. If `write` is NULL, a write fails with EPERM. */
struct control_file {
    control_show *show;
    control_next_line *next_line;
    control_read *read;
    control_write *write;
};

/* Small files */

static void show_last(const struct rendering *file, struct text *text)
{
    text_number(text, file->lock->last_token);
    text_string(text, "\n");
}

static void show_limit(const struct rendering *file, struct text *text)
{
    if (file->lock->limit)
        text_number(text, file->lock->limit);
    else
        text_string(text, "unlimited");
    text_string(text, "\n");
}

static void show_ttl(const struct rendering *file, struct text *text)
{
    text_seconds(text,
                 file->lock->ttl_ms ? file->lock->ttl_ms : session_ttl_ms(file->requests->session));
    text_string(text, "\n");
}

static void show_release(const struct rendering *file, struct text *text)
{
    text_string(text, lock_table_release_name(file->lock->release));
    text_string(text, "\n");
}

static void show_delay(const struct rendering *file, struct text *text)
{
    text_seconds(text, file->lock->delay_ms);
    text_string(text, "\n");
}

static void show_fence(const struct rendering *file, struct text *text)
{
    text_string(text, fence_mode_name(lock_table_fence_of(file->requests->table, file->lock->id)));
    text_string(text, "\n");
}

static bool next_user(const struct rendering *file, struct text *line)
{
    return local__next_user(file->requests, &file->reader->key, line);
}

/* Renders `.lockfs/backup` from the live table. This is used only to measure the file's size within
 * one step. */
static bool next_of_backup(const struct rendering *file, struct text *line)
{
    return backup_save(file->requests->table, &file->reader->backup, file->requests->step->wall_ms,
                       line);
}

/* Serves a write that chooses where reading starts: "after SEQ" for `history`, and "below INODE"
 * for `locks`. */
static int write_start(struct requests *requests, const struct node_request *request,
                       const struct handle *handle)
{
    struct reader *reader = slab_at(&requests->readers, handle->control.reader);
    const char *word = handle->control.file == CONTROL_HISTORY ? "after" : "below";
    struct span rest;
    uint64_t start;
    if (!text_begins_with_word(request->write.data, word, &rest) ||
        !text_parse_number(rest, &start))
        return -EINVAL;
    *reader = (struct reader){.start = start};
    return local__reply_written(requests, request->slot, request->write.data.len);
}

#define ROW(id, name, mode, ...) [CONTROL_##id] = {__VA_ARGS__},
static const struct control_file files[CONTROL_COUNT] = {CONTROL_FILES(ROW)};

/* Reading */

/* Adds the next lines of a control file to `line`. Returns false at the end of the file. */
static bool render(enum control control, const struct rendering *file, struct text *line)
{
    if (files[control].show && !file->reader->has_head) {
        file->reader->has_head = true;
        files[control].show(file, line);
    }
    return line->len || (files[control].next_line && files[control].next_line(file, line));
}

/* Whether a control file has too many lines for its exact size to be computed. Without this limit,
 * opening the file would get slower with each claim that any user acquires. */
static bool has_many_lines(enum control control, const struct lock_view *lock)
{
    const uint32_t lines = control == CONTROL_WAITERS   ? lock->waiters_count
                           : control == CONTROL_HOLDERS ? lock->claims_count + lock->delays_count
                           : control == CONTROL_TOKEN && lock->limit != 1 ? lock->claims_count
                                                                          : 0;
    return lines > LIMIT_MEASURED_LINES;
}

bool control__measure(struct requests *requests, const struct node_request *request,
                      uint64_t *ret_size)
{
    const enum control control = tree_control(request->inode);
    const struct kernel_inode *inode = tree_inode(&requests->tree, request->inode);
    struct reader reader = {.started = true, .steps = LIMIT_LOCKS_STEPS};
    struct lock_view lock;
    uint64_t len = 0;
    bool more = control != CONTROL_LOCKFS && control != CONTROL_EVENTS && inode &&
                lock_table_get_lock(requests->table, inode->lock, &lock);
    /* Report size 0 for the files whose length depends on the reader. An estimate would be so large
     * that rsync(1) seeks in them, and then gives up its whole transfer. */
    if (control == CONTROL_JOBS || control == CONTROL_HISTORY || control == CONTROL_LOCKS) {
        *ret_size = 0;
        return false;
    }
    const bool is_long = more && has_many_lines(control, &lock);
    const struct rendering file = {
        .requests = requests, .lock = &lock, .reader = &reader, .request = request};
    const uint64_t before = local__work(requests);
    while (more && !is_long && len <= NODE_DATA_BYTES && !reader.pauses &&
           !local__must_pause(requests, before)) {
        struct text line = {.data = requests->control->line, .size = LIMIT_CONTROL_LINE_BYTES};
        more = render(control, &file, &line);
        len += more ? line.len : 0;
    }
    /* Estimate the size of the rest. Except for `metrics`, the bound is the size of the lock
     * table's snapshot, each byte of which takes up to four bytes as text. */
    if (more)
        len += control == CONTROL_METRICS ? NODE_METRICS_BYTES
                                          : 4 * lock_table_snapshot_bytes(requests->table);
    *ret_size = len;
    return !more;
}

/* Appends a line to the reader's buffer, whose contents must all have been read. If the line does
 * not fit, the older part of the buffer is discarded first. */
static void append_line(const struct requests *requests, struct reader *reader, struct span line)
{
    char *text = control__line_of(requests, reader);
    const size_t room = LIMIT_CONTROL_LINE_BYTES - line.len;
    assert(line.len <= LIMIT_CONTROL_LINE_BYTES);
    assert(reader->line_used == reader->line_len);
    if (reader->line_len > room) {
        const size_t kept = room < LIMIT_CONTROL_KEPT_BYTES ? room : LIMIT_CONTROL_KEPT_BYTES;
        memmove(text, text + reader->line_len - kept, kept);
        reader->line_len = reader->line_used = kept;
    }
    memcpy(text + reader->line_len, line.data, line.len);
    reader->line_len += line.len;
}

/* Moves the reader to `offset` if the text there is still in its buffer, and otherwise returns
 * false. This matters for bash(1), which reads ahead and seeks back after each line. If the file
 * were generated again for such a seek, the offset could fall in the middle of another line. */
static bool seek_in_text(struct reader *reader, uint64_t offset)
{
    const uint64_t begin = reader->offset - reader->line_used;
    if (offset < begin || offset - begin > reader->line_len)
        return false;
    reader->line_used = (size_t)(offset - begin);
    reader->offset = offset;
    return true;
}

/* Appends the next line of the file to the reader's buffer. Returns false at the end of the
 * file. */
static bool refill(enum control control, const struct rendering *file)
{
    struct reader *reader = file->reader;
    struct text line = {.data = file->requests->control->line, .size = LIMIT_CONTROL_LINE_BYTES};
    const bool more = !reader->ended && render(control, file, &line);
    if (!more) {
        reader->ended = true;
        return false;
    }
    append_line(file->requests, reader, (struct span){line.data, line.len});
    return true;
}

/* Copies up to `size` bytes of the file into `buffer`, or skips them if `buffer` is NULL. Returns
 * the number of bytes. */
static size_t take(enum control control, const struct rendering *file, char *buffer, uint64_t size)
{
    struct reader *reader = file->reader;
    const uint64_t before = local__work(file->requests);
    size_t taken = 0;
    assert(reader->line_used <= reader->line_len && reader->line_len <= LIMIT_CONTROL_LINE_BYTES);
    while (taken < size) {
        if (reader->line_used == reader->line_len && !refill(control, file))
            break;
        size_t len = reader->line_len - reader->line_used;
        if (len > size - taken)
            len = (size_t)(size - taken);
        if (buffer)
            memcpy(buffer + taken, control__line_of(file->requests, reader) + reader->line_used,
                   len);
        reader->line_used += len;
        taken += len;
        if ((reader->pauses || (taken && local__must_pause(file->requests, before))) &&
            reader->line_used == reader->line_len) {
            reader->pauses = false;
            break;
        }
    }
    reader->offset += taken;
    return taken;
}

/* Skips text until a reader that was reset to the start of the file reaches `offset` or the end of
 * the file. Returns false if there is too much text to skip. Only files that were short at open(2)
 * are seekable, so this fails only if the file has grown since. */
static bool skip_to(enum control control, const struct rendering *file, uint64_t offset)
{
    if (offset > file->reader->offset)
        take(control, file, NULL,
             offset < LIMIT_CONTROL_SEEK_BYTES ? offset : LIMIT_CONTROL_SEEK_BYTES);
    return offset == file->reader->offset || file->reader->ended;
}

int control__read(struct requests *requests, const struct node_request *request,
                  struct handle *handle)
{
    assert(handle->type == HANDLE_CONTROL);
    const struct kernel_inode *inode = tree_at(&requests->tree, handle->inode);
    struct reader *reader = slab_at(&requests->readers, handle->control.reader);
    struct lock_view lock;
    if (!lock_table_get_lock(requests->table, inode->lock, &lock))
        return -ESTALE;
    if (reader->answers)
        return control__read_answer(requests, request, reader);
    if (files[handle->control.file].read)
        return files[handle->control.file].read(requests, request, reader);
    uint32_t size = request->read.size < NODE_DATA_BYTES ? request->read.size : NODE_DATA_BYTES;
    const bool begins = !reader->started || !request->read.offset;
    const uint64_t offset =
        request->read.offset == CONTROL_READ_ON && handle->control.file == CONTROL_ALL_HOLDERS
            ? reader->offset
            : request->read.offset;
    const bool is_at_end = !begins && reader->ended && offset == reader->offset &&
                           reader->line_used == reader->line_len;
    uint64_t own = 0;
    if (handle->control.file == CONTROL_TOKEN && !is_at_end) {
        int found = local__own_token(requests, inode, request, &own);
        if (found < 0)
            return found;
    }
    /* In `history` and `locks`, let the text begin at the offset of the first read. A preceding
     * write of the starting point (see write_start()) has advanced the file offset. */
    const uint64_t first =
        !reader->started && files[handle->control.file].write == write_start ? offset : 0;
    if (begins || !seek_in_text(reader, offset))
        *reader = (struct reader){.started = true, .offset = first, .start = reader->start};
    const struct rendering file = {requests, &lock, reader, own, request, NAMING_IN_LOCK};
    reader->steps = LIMIT_LOCKS_STEPS;
    const bool has_arrived = skip_to(handle->control.file, &file, offset);
    const size_t len = has_arrived ? take(handle->control.file, &file, requests->data, size) : 0;
    if (!has_arrived)
        return -ESTALE;
    if (!len && size && !reader->ended && handle->control.file == CONTROL_ALL_HOLDERS)
        return -EINPROGRESS;
    if (!len && !request->read.offset && handle->control.file == CONTROL_TOKEN)
        return -ENODATA;
    return local__reply_data(requests, request->slot, (struct span){requests->data, len});
}

int control__write(struct requests *requests, const struct node_request *request,
                   struct handle *handle)
{
    assert(handle->type == HANDLE_CONTROL);
    struct lock_view lock;
    if (files[handle->control.file].write)
        return files[handle->control.file].write(requests, request, handle);
    return lock_table_get_lock(requests->table, tree_at(&requests->tree, handle->inode)->lock,
                               &lock)
               ? -EPERM
               : -ESTALE;
}

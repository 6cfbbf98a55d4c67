/*
 * Dispatches reads and writes of control files to the functions listed in CONTROL_FILES
 * (fs/base/reserved_names.h). Most files are generated line by line as they are read, and this file
 * does the buffering and seeking for them. It finds the size of a file by generating it.
 */
#include <assert.h>
#include <errno.h>
#include <string.h>

#include "control.h"
#include "fs/state/settings.h"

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

/* Shows the value that is in effect, which for `.ttl` and `.fence` may be the cluster's. */
static void show_setting(enum control control, const struct rendering *file, struct text *text)
{
    const struct lock_table *table = file->requests->table;
    const struct setting *setting = setting_of_control(control);
    uint32_t value = control == CONTROL_FENCE
                         ? lock_table_fence_of(table, file->lock->id)
                         : lock_table_setting_of(table, file->lock->id, setting);
    if (control == CONTROL_TTL && !value)
        value = session_ttl_ms(file->requests->session);
    setting_show(setting, value, text);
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
    *reader =
        (struct reader){.start = start, .offset = request->write.offset + request->write.data.len};
    return local__reply_written(requests, request->slot, request->write.data.len);
}

#define SETTING_ROW(id, ...)             [CONTROL_##id] = {.write = control__write_setting},
#define ROW(id, number, name, mode, ...) [CONTROL_##id] = {__VA_ARGS__},
static const struct control_file files[CONTROL_COUNT] = {
    CONTROL_FILES(ROW) LOCK_SETTINGS(SETTING_ROW, SETTING_ROW)};

/* Adds the next lines of a control file to `line`. Returns false at the end of the file. */
static bool render(enum control control, const struct rendering *file, struct text *line)
{
    if ((files[control].show || names_is_setting(control)) && !file->reader->has_head) {
        file->reader->has_head = true;
        if (files[control].show)
            files[control].show(file, line);
        else
            show_setting(control, file, line);
    }
    return line->len || (files[control].next_line && files[control].next_line(file, line));
}

/* Names and sizes */

/* How much of a file has been measured. `key` and `tree` are those of struct reader. */
struct measurement {
    uint64_t size;
    uint64_t key;
    struct tree_cursor tree;
    bool may_be_shorter_for_others;
};

static_assert(sizeof(struct measurement) <= LIMIT_NAME_BYTES,
              "a waiting GETATTR saves its progress in the space for a name");

/* Continues to measure the text that the caller would read, as far as one step allows. Returns
 * whether it has reached the end. */
static bool measure(struct requests *requests, const struct node_request *request,
                    enum control control, struct measurement *done)
{
    const struct kernel_inode *inode = tree_inode(&requests->tree, request->inode);
    struct reader reader = {
        .started = true, .steps = LIMIT_LOCKS_STEPS, .key = done->key, .tree = done->tree};
    struct lock_view lock;
    struct rendering file = {
        .requests = requests, .lock = &lock, .reader = &reader, .request = request};
    /* The tool opens these files to ask for a small part of them, and must not have to wait until
     * the rest has been generated. */
    if (control == CONTROL_JOBS || control == CONTROL_HISTORY || control == CONTROL_LOCKS)
        return false;
    if (control == CONTROL_EVENTS)
        done->size = requests->events.end;
    bool more = lock_table_get_lock(requests->table, inode->lock, &lock) &&
                (control != CONTROL_TOKEN ||
                 local__own_token(requests, inode, request, &file.own_token) >= 0);
    const uint64_t before = local__work(requests);
    done->may_be_shorter_for_others =
        control == CONTROL_ALL_HOLDERS ||
        (more && control == CONTROL_TOKEN && lock.limit != 1 && !file.own_token);
    const uint64_t size_max = done->size + NODE_DATA_BYTES;
    uint32_t lines_left = names_lists_claims(control) ? LIMIT_MEASURED_LINES : UINT32_MAX;
    while (more && lines_left-- && done->size <= size_max && !reader.pauses &&
           !local__must_pause(requests, before)) {
        struct text line = {.data = requests->control->line, .size = LIMIT_CONTROL_LINE_BYTES};
        more = render(control, &file, &line);
        done->size += more ? line.len : 0;
    }
    done->key = reader.key;
    done->tree = reader.tree;
    return !more;
}

/* Returns 0 if the lock has a file `token`. A free lock has none: the result is then -ESTALE for a
 * caller that has lost its claim, and -ENOENT for others. */
static int find_token_file(const struct requests *requests, const struct node_request *request)
{
    const struct kernel_inode *inode = tree_inode(&requests->tree, request->inode);
    uint64_t token;
    const int own = local__own_token(requests, inode, request, &token);
    if (own > 0 || local__may_be_held(requests, inode->lock))
        return 0;
    return own ? own : -ENOENT;
}

int control__lookup(struct requests *requests, const struct node_request *request,
                    enum control control)
{
    const uint32_t lock = tree_slot(request->inode);
    struct node_reply reply = {
        .slot = request->slot, .type = NODE_REPLY_ENTRY, .inode = tree_number(lock, control)};
    struct measurement done = {.size = 0};
    int error = control == CONTROL_TOKEN ? find_token_file(requests, request) : 0;
    if (!error)
        error = local__attr(requests, reply.inode, &reply.attr);
    if (error)
        return error;
    /* The kernel stores this size, and another process may be about to seek by it. */
    if (measure(requests, request, control, &done) && done.size)
        reply.attr.size = done.size;
    /* The name of a list of claims is not cached. `token` disappears with the last claim, and the
     * kernel learns the mode and owner of an empty file only from a LOOKUP. */
    if (!names_lists_claims(control))
        reply.entry_valid_ms = local__cache_lock_name(requests, REQUESTER_OF(request), lock);
    tree_at(&requests->tree, lock)->lookups++;
    return local__reply(requests, &reply);
}

/* Returns the size to show for a file in `.lockfs` that was not measured. That is 0, as in /proc.
 * Only `backup` shows an upper bound, so that a program which trusts the size fails instead of
 * saving an empty backup. Each byte of a snapshot takes up to four bytes as text. */
static uint64_t unknown_size(const struct requests *requests, enum control control)
{
    return control == CONTROL_BACKUP
               ? NODE_DATA_BYTES + 4 * lock_table_snapshot_bytes(requests->table)
               : 0;
}

int control__getattr(struct requests *requests, const struct node_request *request)
{
    const enum control control = tree_control(request->inode);
    struct node_reply reply = {.slot = request->slot, .type = NODE_REPLY_ATTR};
    struct measurement done = {.size = 0};
    const int error = local__attr(requests, request->inode, &reply.attr);
    if (error || reply.attr.type != NODE_FILE)
        return error ? error : local__reply(requests, &reply);
    if (request->getattr.progress.len)
        memcpy(&done, request->getattr.progress.data, sizeof done);
    const bool is_measured = measure(requests, request, control, &done);
    /* The kernel seeks by the size that it has stored last, which another caller's request may have
     * set. After this error, tail(1) and similar programs read the file from its beginning. */
    if (request->getattr.seeks_end && (!is_measured || done.may_be_shorter_for_others))
        return -ESPIPE;
    if (!is_measured && names_lists_claims(control)) {
        memcpy(requests->data, &done, sizeof done);
        return -EINPROGRESS;
    }
    reply.attr.size = is_measured ? done.size : unknown_size(requests, control);
    if (!names_shows_claims(control))
        reply.attr.mtime_ms = reply.attr.ctime_ms = requests->control->settings_ms;
    return local__reply(requests, &reply);
}

struct node_request control__rest_of(const struct requests *requests,
                                     const struct node_request *request)
{
    struct node_request rest = *request;
    assert(request->op == NODE_OP_READ || request->op == NODE_OP_GETATTR);
    if (request->op == NODE_OP_READ)
        rest.read.is_resumed = true;
    else
        rest.getattr.progress = (struct span){requests->data, sizeof(struct measurement)};
    return rest;
}

/* Reading */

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

/* Skips text until the reader reaches `offset` or the end of the file. Returns false if that is
 * more work than one step allows. */
static bool skip_to(enum control control, const struct rendering *file, uint64_t offset)
{
    const uint64_t distance = offset - file->reader->offset;
    assert(offset >= file->reader->offset);
    take(control, file, NULL,
         distance < LIMIT_CONTROL_SEEK_BYTES ? distance : LIMIT_CONTROL_SEEK_BYTES);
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
    const uint64_t offset = request->read.offset;
    const bool begins = !reader->started || !offset;
    const bool is_at_end = !begins && reader->ended && offset == reader->offset &&
                           reader->line_used == reader->line_len;
    uint64_t own = 0;
    if (handle->control.file == CONTROL_TOKEN && !is_at_end) {
        int found = local__own_token(requests, inode, request, &own);
        if (found < 0)
            return found;
    }
    /* After write_start(), the text begins at the file offset where that write has ended. */
    const uint64_t first = !reader->started && offset == reader->offset ? offset : 0;
    /* Another read of this descriptor has gone past the offset meanwhile. If this one started
     * again, the two could undo each other's work forever. */
    if (request->read.is_resumed && offset < reader->offset)
        return -ESTALE;
    if (!request->read.is_resumed && (begins || !seek_in_text(reader, offset)))
        *reader = (struct reader){.started = true, .offset = first, .start = reader->start};
    const struct rendering file = {requests, &lock, reader, own, request, NAMING_IN_LOCK};
    reader->steps = LIMIT_LOCKS_STEPS;
    const bool has_arrived = skip_to(handle->control.file, &file, offset);
    const size_t len = has_arrived ? take(handle->control.file, &file, requests->data, size) : 0;
    /* An empty reply would mean the end of the file. */
    if (!len && size && !reader->ended && names_lists_claims(handle->control.file))
        return -EINPROGRESS;
    if (!has_arrived)
        return -ESTALE;
    if (!len && !offset && handle->control.file == CONTROL_TOKEN)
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

/*
 * Classifies a lockfile by its content: does it contain its holder's PID, or is it really
 * a data file (rule C21)? For a lockfile that is a directory, the content is that of the files in
 * it. Such a directory never has subdirectories.
 */
#include <string.h>

#include "fs/state/lock_table_internal.h"
#include "fs/wire/format.h"
#include "pid_files.h"

static char char_at(struct span text, size_t at)
{
    if (at < text.len)
        return text.data[at];
    return '\0';
}

static bool has_at(struct span text, size_t at, const char *lower_case)
{
    for (; *lower_case; lower_case++, at++) {
        const char c = char_at(text, at);
        if ((c >= 'A' && c <= 'Z' ? c - 'A' + 'a' : c) != *lower_case)
            return false;
    }
    return true;
}

static bool is_one_of(char c, const char *characters)
{
    while (*characters && *characters != c)
        characters++;
    return *characters != 0;
}

static size_t skip(struct span text, size_t at, const char *characters)
{
    while (is_one_of(char_at(text, at), characters))
        at++;
    return at;
}

static struct span read_text(const struct lock_table *table, const struct inode *inode,
                             char *buffer, size_t size)
{
    return (struct span){buffer, lock_table_read_inode(table, inode->id, 0, buffer, size)};
}

/* PIDs in lockfiles */

#define WHITE_SPACE " \t\r\n\v\f"
#define DIGITS      "0123456789"
#define AFTER_LABEL " \t:=\"'"

enum { LABEL_LEN = sizeof "pid" - 1 };

/* Returns the PID that begins at `start`, after any blanks, or 0. */
static uint32_t pid_at(struct span text, size_t start)
{
    uint32_t number = 0;
    text = (struct span){text.data + start, text.len - start};
    if (text.len > LIMIT_PID_TEXT_BYTES)
        text.len = LIMIT_PID_TEXT_BYTES;
    size_t at = skip(text, 0, " \t");
    for (; is_digit(char_at(text, at)) && number <= LIMIT_PID; at++)
        number = 10 * number + (uint32_t)(text.data[at] - '0');
    /* Reject a hash, version, address or date, whose first digits may equal a PID by chance. */
    const char next = char_at(text, at);
    if (is_letter(next) || ((next == '.' || next == '-') && is_digit(char_at(text, at + 1))))
        return 0;
    return number <= LIMIT_PID ? number : 0;
}

/* Returns the end of the next label "pid" after `at` that is followed by a number, or 0. */
static size_t next_label(struct span text, size_t at)
{
    for (; at < text.len; at++)
        if (has_at(text, at, "pid") && (!at || !is_letter(text.data[at - 1])) &&
            is_digit(char_at(text, skip(text, at + LABEL_LEN, AFTER_LABEL))))
            return at + LABEL_LEN;
    return 0;
}

static bool is_in_host_name(char c)
{
    return is_letter(c) || is_digit(c) || is_one_of(c, ".-_");
}

static struct found_pid pid_after_host(struct span text, size_t start)
{
    size_t end = start;
    while (is_in_host_name(char_at(text, end)))
        end++;
    return (struct found_pid){end > start ? pid_at(text, skip(text, end, WHITE_SPACE ":,")) : 0,
                              {text.data + start, end - start}};
}

static void prefer(struct found_pid *best, struct found_pid next, uint32_t expected)
{
    if (next.number && (!best->number || (next.number == expected && best->number != expected)))
        *best = next;
}

struct found_pid lockfile_find_pid(struct span text, enum pid_syntax syntax, uint32_t expected)
{
    struct found_pid found = {.number = 0};
    const size_t start = syntax == PID_FIRST_WORD ? 0 : skip(text, 0, WHITE_SPACE);
    if (!text.len || syntax == PID_NOWHERE ||
        (syntax == PID_ALONE && skip(text, skip(text, start, DIGITS), WHITE_SPACE) < text.len))
        return found;
    found.number = pid_at(text, start);
    if (syntax != PID_IN_TEXT || (expected && found.number == expected))
        return found;
    /* A time such as "10:15", or the label "parent_pid", counts only if there is nothing better. */
    struct found_pid doubtful = {.number = 0};
    if (!is_one_of(char_at(text, skip(text, start, DIGITS)), WHITE_SPACE)) {
        doubtful = found;
        found.number = 0;
    }
    for (size_t at = 0; (at = next_label(text, at));) {
        const bool has_prefix = at > LABEL_LEN && is_one_of(text.data[at - LABEL_LEN - 1], "_-");
        prefer(has_prefix ? &doubtful : &found,
               (struct found_pid){.number = pid_at(text, skip(text, at, AFTER_LABEL))}, expected);
    }
    prefer(&found, doubtful, expected);
    prefer(&found, pid_after_host(text, start), expected);
    return found;
}

enum pid_syntax lock_table_exclusive_syntax(const struct lock_table *table)
{
    return lock_table_has_format(table, FORMAT_PID_FILES) ? PID_IN_TEXT : PID_FIRST_WORD;
}

/* The holder's node has checked the host name when it accepted `number`. */
bool lock_table__contains_pid(const struct lock_table *table, uint32_t slot,
                              const struct inode *inode, uint32_t number)
{
    char buffer[LIMIT_LOCKFILE_BYTES];
    const enum pid_syntax syntax =
        dentry_at(table, slot)->lockfile.is_plain ? PID_ALONE : lock_table_exclusive_syntax(table);
    for (uint32_t in = inode->dentries.head; in; in = dentry_at(table, in)->siblings.next)
        if (lock_table__contains_pid(table, slot, inode_of_dentry(table, in), number))
            return true;
    return number &&
           lockfile_find_pid(read_text(table, inode, buffer, sizeof buffer), syntax, number)
                   .number == number;
}

bool lock_table__has_no_bytes(const struct lock_table *table, const struct inode *inode)
{
    uint32_t slot = inode->dentries.head;
    while (slot && !inode_of_dentry(table, slot)->content_len)
        slot = dentry_at(table, slot)->siblings.next;
    return !slot && !inode->content_len;
}

bool lock_table__shows_pid(const struct lock_table *table, uint32_t slot)
{
    return lock_table__contains_pid(table, slot, inode_of_dentry(table, slot),
                                    holder_at(table, dentry_at(table, slot)->holder)->number);
}

bool lock_table__has_pid(const struct lock_table *table, uint32_t slot)
{
    /* An emptied lockfile still counts as having its PID, because the holder may truncate the file
     * in order to rewrite it. */
    return holder_at(table, dentry_at(table, slot)->holder)->number &&
           (lock_table__has_no_bytes(table, inode_of_dentry(table, slot)) ||
            lock_table__shows_pid(table, slot));
}

bool lock_table__may_get_pid(const struct lock_table *table, const struct inode *inode)
{
    uint32_t slot = inode->dentries.head;
    while (slot && inode_of_dentry(table, slot)->content_len)
        slot = dentry_at(table, slot)->siblings.next;
    return slot || (!inode->content_len && !inode->dentries.head);
}

bool lock_table__begins_with_digit(const struct lock_table *table, const struct inode *inode)
{
    char buffer[LIMIT_PID_TEXT_BYTES];
    for (uint32_t slot = inode->dentries.head; slot; slot = dentry_at(table, slot)->siblings.next)
        if (lock_table__begins_with_digit(table, inode_of_dentry(table, slot)))
            return true;
    const struct span text = read_text(table, inode, buffer, sizeof buffer);
    return is_digit(char_at(text, skip(text, 0, " \t")));
}

/* Recognizing data files */

/* Whether the content is several lines of text. Before FORMAT_PID_FILES, a line such as "pid: 4711"
 * made it a lockfile all the same, although that process was not taken for its holder. */
static bool is_document(const struct lock_table *table, struct span text)
{
    bool has_lines = false;
    for (size_t at = 0; at < text.len; at++) {
        if (!text.data[at])
            return false;
        has_lines |= at && text.data[at - 1] == '\n' && text.data[at] != '\n';
    }
    return has_lines && (lock_table_has_format(table, FORMAT_PID_FILES) || !next_label(text, 0));
}

/* Removes the first component and the slashes after it from a path, and returns that component. */
static struct span take_name(struct span *path)
{
    const char *slash = memchr(path->data, '/', path->len);
    const struct span name = {path->data, slash ? (size_t)(slash - path->data) : path->len};
    const size_t taken = skip(*path, name.len, "/");
    *path = (struct span){path->data + taken, path->len - taken};
    return name;
}

#define HARD_TO_FIND UINT64_MAX

/* Returns the id of the file or lock at a relative path, 0 if there is none, or HARD_TO_FIND. */
static uint64_t find_path(const struct lock_table *table, uint64_t directory, struct span path)
{
    for (int depth = 0; directory && path.len && depth < LIMIT_DEPTH; depth++) {
        const uint32_t slot = lock_table__inode(table, directory);
        const struct span name = take_name(&path);
        if (inode_at(table, slot)->type != FILE_DIRECTORY || text_equals(name, ".."))
            return HARD_TO_FIND;
        if (text_equals(name, "."))
            continue;
        const uint64_t lock = lock_table_find(table, directory, name);
        directory = lock ? lock : lock_table_look_up(table, directory, name);
    }
    return directory;
}

/* Likewise for the target of a symbolic link. The lock table does not know where it is mounted, nor
 * any other filesystem, so each suffix of an absolute target is looked up in the table. If none is
 * found, `ret_name` is the last component that was skipped. */
static uint64_t find_target(const struct lock_table *table, uint64_t directory, struct span target,
                            struct span *ret_name)
{
    uint64_t id = 0;
    if (char_at(target, 0) != '/')
        return find_path(table, directory, target);
    *ret_name = take_name(&target);
    for (int depth = 0; !id && target.len && depth < LIMIT_DEPTH; depth++) {
        id = find_path(table, LOCK_TABLE_ROOT, target);
        *ret_name = take_name(&target);
    }
    return id;
}

uint64_t lock_table_link_target(const struct lock_table *table, uint64_t id)
{
    const struct inode *link = inode_at(table, lock_table__inode(table, id));
    char buffer[LIMIT_LOCKFILE_BYTES];
    struct span name;
    if (link->type != FILE_SYMLINK || !link->names.head)
        return 0;
    id = find_target(table, inode_at(table, dentry_at(table, link->names.head)->directory)->id,
                     read_text(table, link, buffer, sizeof buffer), &name);
    return id == HARD_TO_FIND ? 0 : id;
}

/* Whether a symbolic link points to a file, rather than serving as a lock. The target of a link
 * that serves as a lock is not a path, but a text with a PID or thread id. */
static bool leads_to_file(const struct lock_table *table, uint64_t directory, struct span target)
{
    struct span name = {NULL, 0};
    if (lockfile_has_name(target) || find_target(table, directory, target, &name))
        return true;
    if (char_at(target, 0) != '/')
        return false;
    size_t at = 0;
    while (at < name.len && !is_digit(name.data[at]))
        at++;
    return at == name.len;
}

static bool has_data(const struct lock_table *table, uint32_t slot)
{
    const struct inode *inode = inode_of_dentry(table, slot);
    char buffer[LIMIT_LOCKFILE_BYTES];
    const struct span text = read_text(table, inode, buffer, sizeof buffer);
    if (inode->type == FILE_SYMLINK)
        return leads_to_file(table, inode_at(table, dentry_at(table, slot)->directory)->id, text);
    for (slot = inode->dentries.head; slot; slot = dentry_at(table, slot)->siblings.next)
        if (has_data(table, slot))
            return true;
    return is_document(table, text);
}

bool lock_table__is_data(const struct lock_table *table, uint32_t slot)
{
    const bool names_holder =
        dentry_at(table, slot)->holder
            ? lock_table__has_pid(table, slot)
            : lock_table__begins_with_digit(table, inode_of_dentry(table, slot));
    return !names_holder && has_data(table, slot);
}

bool lock_table__is_alias(const struct lock_table *table, uint32_t slot)
{
    const uint32_t oldest = inode_of_dentry(table, slot)->names.head;
    return dentry_at(table, slot)->holder && !is_lockfile(table, oldest) &&
           lock_table__has_full_lockfile_name(table, oldest) && !lock_table__has_pid(table, slot);
}

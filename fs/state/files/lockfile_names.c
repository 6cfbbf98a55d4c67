/*
 * Decides which names may be those of lockfiles (rule C21): the built-in names, the bare names
 * `lock` and `pid`, and those that match a pattern of the cluster setting `lockfiles`.
 *
 * A name is compared with the patterns when it is created, and its dentry keeps the result. A
 * change of the setting therefore has no effect on existing files.
 */
#include <errno.h>
#include <string.h>

#include "fs/state/lock_table_internal.h"

/* Built-in names */

static bool ends_with(struct span name, const char *lower_case)
{
    if (name.len < strlen(lower_case))
        return false;
    for (size_t at = name.len - strlen(lower_case); at < name.len; at++) {
        const char c = name.data[at];
        if ((c >= 'A' && c <= 'Z' ? c - 'A' + 'a' : c) != *lower_case++)
            return false;
    }
    return true;
}

bool lockfile_has_name(struct span name)
{
    static const char uucp[] = "LCK..";
    return ends_with(name, ".lock") || ends_with(name, ".lck") || ends_with(name, ".pid") ||
           (name.len >= sizeof uucp - 1 && memcmp(name.data, uucp, sizeof uucp - 1) == 0);
}

bool lockfile_has_bare_name(struct span name)
{
    return (name.len == 4 && ends_with(name, "lock")) || (name.len == 3 && ends_with(name, "pid"));
}

/* Patterns */

/* Removes the first pattern from a list, and returns it. The result is empty at the end. */
static struct span take_pattern(struct span *list)
{
    *list = text_trim(*list);
    struct span pattern = {list->data, 0};
    for (; list->len && *list->data != ' ' && *list->data != '\t'; list->data++, list->len--)
        pattern.len++;
    return pattern;
}

/* A pattern needs a character that is not a wildcard, or it would match every name of some length.
 * The shell's other special characters are refused, because a pattern that silently matched nothing
 * would leave a program unprotected. */
static bool is_valid_pattern(struct span pattern)
{
    static const char refused[] = "/\\[]{}'\"";
    bool has_literal = false;
    for (size_t i = 0; i < pattern.len; i++) {
        if (memchr(refused, pattern.data[i], sizeof refused - 1))
            return false;
        has_literal |= pattern.data[i] != '*' && pattern.data[i] != '?';
    }
    return has_literal && text_is_plain(pattern);
}

bool lockfile_patterns_are_valid(struct span list)
{
    size_t count = 0;
    if (list.len > LIMIT_LOCKFILE_PATTERNS_BYTES || (list.len && memchr(list.data, '\n', list.len)))
        return false;
    for (struct span pattern; (pattern = take_pattern(&list)).len; count++)
        if (!is_valid_pattern(pattern))
            return false;
    return count <= LIMIT_LOCKFILE_PATTERNS;
}

int lock_table__set_patterns(struct lock_table *table, struct span list)
{
    struct text text = {.data = table->lockfile_patterns, .size = LIMIT_LOCKFILE_PATTERNS_BYTES};
    if (!lockfile_patterns_are_valid(list))
        return -EINVAL;
    for (struct span pattern; (pattern = take_pattern(&list)).len;) {
        text_string(&text, text.len ? " " : "");
        text_add(&text, pattern);
    }
    table->lockfile_patterns[text.len] = '\0';
    return 0;
}

const char *lock_table_lockfile_patterns(const struct lock_table *table)
{
    return table->lockfile_patterns;
}

/* Compares bytes, so that the result does not depend on a node's locale. After a mismatch only the
 * latest `*` takes another byte, which limits the cost to the product of the two lengths. */
static bool matches(struct span pattern, struct span name)
{
    size_t next = 0;       /* in the pattern */
    size_t after_star = 0; /* in the pattern; 0 before the first `*` */
    size_t star_end = 0;   /* in the name: the end of what that `*` has taken */
    for (size_t at = 0; at < name.len;) {
        if (next < pattern.len && pattern.data[next] == '*') {
            after_star = ++next;
            star_end = at;
        } else if (next < pattern.len &&
                   (pattern.data[next] == '?' || pattern.data[next] == name.data[at])) {
            next++;
            at++;
        } else if (after_star) {
            next = after_star;
            at = ++star_end;
        } else {
            return false;
        }
    }
    while (next < pattern.len && pattern.data[next] == '*')
        next++;
    return next == pattern.len;
}

/* Names that are being created */

bool lock_table__matches_only_pattern(const struct lock_table *table, struct span name)
{
    struct span list = {table->lockfile_patterns, strlen(table->lockfile_patterns)};
    for (struct span pattern; (pattern = take_pattern(&list)).len;)
        if (matches(pattern, name))
            return !lockfile_has_name(name);
    return false;
}

bool lock_table_is_full_lockfile_name(const struct lock_table *table, struct span name)
{
    return lockfile_has_name(name) || lock_table__matches_only_pattern(table, name);
}

bool lock_table_is_lockfile_name(const struct lock_table *table, struct span name)
{
    return lockfile_has_bare_name(name) || lock_table_is_full_lockfile_name(table, name);
}

bool lock_table_may_make_lockfile(const struct lock_table *table, const struct command *command)
{
    if (!command_can_be_undone(command))
        return false;
    return command->file.type == FILE_DIRECTORY
               ? lock_table_is_full_lockfile_name(table, command->name)
               : lock_table_is_lockfile_name(table, command->name);
}

/* Existing names */

static bool is_named(const struct lock_table *table, uint32_t slot, bool (*test)(struct span))
{
    const struct dentry *dentry = dentry_at(table, slot);
    char name[LIMIT_NAME_BYTES];
    chunks_read(&table->chunks, dentry->name, 0, name, dentry->name_len);
    return test((struct span){name, dentry->name_len});
}

bool lock_table__has_full_lockfile_name(const struct lock_table *table, uint32_t dentry)
{
    return dentry_at(table, dentry)->matches_only_pattern ||
           is_named(table, dentry, lockfile_has_name);
}

bool lock_table__has_lockfile_name(const struct lock_table *table, uint32_t dentry)
{
    return lock_table__has_full_lockfile_name(table, dentry) ||
           is_named(table, dentry, lockfile_has_bare_name);
}

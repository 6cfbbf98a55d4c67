/* A lock and all locks below it. See lock_tree.h. */
#include "lock_tree.h"

#include <errno.h>
#include <linux/limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/xattr.h>

#include "client-tools/base/fields.h"
#include "client-tools/base/tool.h"
#include "fs/base/reserved_names.h"
#include "fs/base/text.h"

/* A reading begins again if the lock at which a page begins has been removed. */
enum { READINGS_MAX = 3 };

enum reading { READING_WHOLE, READING_BROKEN_OFF, READING_FAILED };

/* Writes all pages without their last lines. */
static enum reading copy_pages(const char *directory, FILE *out)
{
    static char page[XATTR_SIZE_MAX + 1];
    char name[XATTR_NAME_MAX + 1] = NAMES_XATTR_TREE "0";

    for (bool is_first = true;; is_first = false) {
        const ssize_t length = getxattr(directory, name, page, sizeof page - 1);
        if (length <= 0)
            return length < 0 && errno == ENODATA && !is_first ? READING_BROKEN_OFF
                                                               : READING_FAILED;
        expect_more_answers();
        page[length - 1] = '\0';
        const char *newline = strrchr(page, '\n');
        const char *last = newline != NULL ? newline + 1 : page;
        fwrite(page, 1, (size_t)(last - page), out);
        if (sscanf(last, "next %63s", name + strlen(NAMES_XATTR_TREE)) != 1)
            return strcmp(last, "end") == 0 ? READING_WHOLE : READING_FAILED;
    }
}

/* Returns NULL after a failure. */
static char *read_text(const char *directory)
{
    enum reading reading = READING_BROKEN_OFF;

    for (int i = 0; i < READINGS_MAX && reading == READING_BROKEN_OFF; i++) {
        char *text = NULL;
        size_t size;
        FILE *out = open_memstream(&text, &size);
        if (out == NULL)
            return NULL;
        reading = copy_pages(directory, out);
        const int error = errno;
        const bool is_written = !ferror(out);
        if (fclose(out) == 0 && is_written && reading == READING_WHOLE)
            return text;
        free(text);
        errno = reading == READING_BROKEN_OFF ? ESTALE : error;
    }
    return NULL;
}

/* Ends `text` before the first line that begins with what follows the newline in `mark`. Returns
 * what follows the mark, or NULL if there is none. */
static char *cut_at(char *text, const char *mark)
{
    char *found = strstr(text, mark);

    if (found == NULL)
        return NULL;
    *found = '\0';
    return found + strlen(mark);
}

/* Takes what follows the word "lock", up to the next one. */
static bool parse_lock(char *text, struct tree_lock *ret_lock)
{
    char *path = strsep(&text, " ");

    if (text == NULL || path[0] != '/')
        return false;
    field_decode(path);
    char *waiters = cut_at(text, "\nwaiters");
    char *holders = cut_at(text, "\n");
    *ret_lock = (struct tree_lock){.path = path[1] != '\0' ? path : path + 1,
                                   .closed = waiters == NULL ? text : NULL,
                                   .is_unlimited = strcmp(text, "unlimited") == 0,
                                   .holders = holders != NULL ? holders : strchr(text, '\0'),
                                   .waiters = waiters};
    return true;
}

/* A slash comes before all other characters, so that "a/b" comes before "a-b". */
static int rank_of(char c)
{
    return c == '\0' ? 0 : c == '/' ? 1 : 1 + (unsigned char)c;
}

static int compare_paths(const char *a, const char *b)
{
    while (*a != '\0' && *a == *b) {
        a++;
        b++;
    }
    return rank_of(*a) - rank_of(*b);
}

static int compare_locks(const void *a, const void *b)
{
    return compare_paths(((const struct tree_lock *)a)->path, ((const struct tree_lock *)b)->path);
}

static int compare_with_lock(const void *path, const void *lock)
{
    return compare_paths(path, ((const struct tree_lock *)lock)->path);
}

static bool parse(struct lock_tree *tree)
{
    size_t lines = 1;

    if (strncmp(tree->text, "lock ", strlen("lock ")) != 0)
        return false;
    for (const char *c = tree->text; *c != '\0'; c++)
        lines += *c == '\n';
    tree->locks = calloc(lines, sizeof *tree->locks);
    if (tree->locks == NULL)
        return false;
    for (char *text = tree->text + strlen("lock "), *rest; text != NULL; text = rest) {
        rest = cut_at(text, "\nlock ");
        if (!parse_lock(text, &tree->locks[tree->count++]))
            return false;
    }
    qsort(tree->locks, tree->count, sizeof *tree->locks, compare_locks);
    return true;
}

bool lock_tree_read(const char *directory, struct lock_tree *ret_tree)
{
    struct lock_tree tree = {.text = read_text(directory)};

    if (tree.text == NULL || !parse(&tree)) {
        const int error = tree.text == NULL ? errno : ENOMEM;
        lock_tree_free(&tree);
        errno = error;
        return false;
    }
    *ret_tree = tree;
    return true;
}

static void print_lines(FILE *out, const char *word, const char *path, const char *lines)
{
    char buffer[4 * LIMIT_PATH_BYTES];
    struct text field = {buffer, sizeof buffer, 0};

    text_field(&field, (struct span){path, strlen(path)});
    if (field.len == 0)
        text_string(&field, "/");
    while (*(lines += strspn(lines, "\n")) != '\0') {
        const size_t length = strcspn(lines, "\n");
        fprintf(out, "%s %.*s %.*s\n", word, (int)field.len, buffer, (int)length, lines);
        lines += length;
    }
}

char *lock_tree_as_locks(const struct lock_tree *tree)
{
    char *text = NULL;
    size_t size;
    FILE *out = open_memstream(&text, &size);

    if (out == NULL)
        return NULL;
    for (const struct tree_lock *lock = tree->locks; lock < tree->locks + tree->count; lock++) {
        if (lock->closed != NULL)
            continue;
        print_lines(out, "holder", lock->path, lock->holders);
        print_lines(out, "waiter", lock->path, lock->waiters);
    }
    const bool is_written = !ferror(out);
    if (fclose(out) == 0 && is_written)
        return text;
    free(text);
    return NULL;
}

const struct tree_lock *lock_tree_find(const struct lock_tree *tree, const char *path)
{
    return tree->count > 0
               ? bsearch(path, tree->locks, tree->count, sizeof *tree->locks, compare_with_lock)
               : NULL;
}

void lock_tree_free(struct lock_tree *tree)
{
    free(tree->locks);
    free(tree->text);
    *tree = (struct lock_tree){.text = NULL};
}

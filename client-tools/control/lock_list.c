/* Parses `.lockfs/locks` into a list of locks with their holders and waiters. */
#include "lock_list.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "control_file.h"

/* Adds a line whose first word is "lock", "holder" or "waiter" to the list. */
static void take_line(struct lock_list *list, const char *word, char *path, char *rest)
{
    struct listed_lock *last = list->count > 0 ? &list->locks[list->count - 1] : NULL;
    struct row *row = &list->rows.rows[list->rows.count];
    const bool is_lock = strcmp(word, "lock") == 0;
    const bool waits = strcmp(word, "waiter") == 0;

    /* Start a new entry for each lock. Also do so if a holder follows a waiter of the same path:
     * holders are listed first, so the lock must have been removed and recreated. */
    if (is_lock || last == NULL || strcmp(last->path, path) != 0 ||
        (!waits && last->waiters.count > 0)) {
        last = &list->locks[list->count++];
        *last = (struct listed_lock){.path = path, .holders.rows = row, .waiters.rows = row};
    }
    if (is_lock) {
        last->is_unlimited = strcmp(rest, "unlimited") == 0;
        last->closed = last->is_unlimited || strcmp(rest, "limited") == 0 ? NULL : rest;
    } else if (row_parse(rest, row)) {
        list->rows.count++;
        (waits ? &last->waiters : &last->holders)->count++;
        last->waiters.rows = last->holders.rows + last->holders.count;
    }
}

int lock_list_parse(char *text, struct lock_list *ret_list)
{
    const size_t lines = count_lines(text);

    *ret_list = (struct lock_list){.locks = calloc(lines, sizeof *ret_list->locks),
                                   .rows = {text, calloc(lines, sizeof(struct row)), 0}};
    if (ret_list->locks == NULL || ret_list->rows.rows == NULL)
        return -ENOMEM;
    for (char *line; (line = strsep(&text, "\n")) != NULL;) {
        const char *word = strsep(&line, " ");
        char *path = strsep(&line, " ");
        uint64_t age_ms;
        if (line != NULL && path[0] == '/')
            take_line(ret_list, word, path, line);
        else if (line != NULL && strcmp(strsep(&line, " "), "age_ms") == 0 && line != NULL &&
                 parse_number(line, &age_ms))
            ret_list->age_ms = MAX(ret_list->age_ms, age_ms);
    }
    return 0;
}

int lock_list_read(const char *mount, const char *below, struct lock_list *ret_list)
{
    struct stat status = {.st_ino = 0};
    char *text;

    *ret_list = (struct lock_list){.count = 0};
    if (below != NULL && stat_by_lookup(AT_FDCWD, below, &status) != 0)
        return -errno;
    const int error = control_file_read_from(mount, "locks", "below", status.st_ino, &text);
    return error != 0 ? error : lock_list_parse(text, ret_list);
}

void lock_list_free(struct lock_list *list)
{
    free(list->locks);
    rows_free(&list->rows);
    *list = (struct lock_list){.count = 0};
}

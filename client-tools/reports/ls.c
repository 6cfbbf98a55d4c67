/* lockfs ls: lists all locks below a path with their holders, one per line. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "client-tools/control/lock_list.h"
#include "client-tools/control/mount_path.h"
#include "client-tools/subcommands.h"
#include "fs/base/json.h"

static const struct option_row option_rows[] = {
    {"json", 0, NULL, "print a JSON array with one object per lock", .take = option_take_flag},
    {0},
};

const struct syntax ls_syntax = {
    .usage = "Usage: lockfs ls [--json] [PATH]\n"
             "List the locks below PATH with their holders, one per line: lock directories,\n"
             "lockfiles, and files that are locked or waited for. PATH defaults to the mount.\n"
             "A lockfile is marked if the process whose PID it contains has exited, or if its\n"
             "holder would not be paused in a network cut. If PATH is any other file, show\n"
             "which node created it.\n",
    .options = option_rows,
    .notes = "Unprintable characters are shown as \\ooo, except in a lock's path in JSON.\n"
             "\n"
             "Example: lockfs ls /locks\n"
             "\n"
             "Exit status: 0 all listed, 64 usage error, 66 no such lock, 69 lockfs\n"
             "unavailable, 77 permission denied for some or all locks.\n",
    .argument = "path",
    .argument_is_optional = true,
};

struct listing {
    bool as_json;
    struct json json;
    int code; /* the exit code for the last lock that could not be read */
};

static void list(struct listing *listing, const struct lock_path *lock_path);

int ls_main(int argc, char *argv[])
{
    struct listing listing = {.json = json_to_stdout()};
    struct failure failure = {.code = 0};
    struct lock_path lock_path;
    char mount[PATH_MAX];
    int code = syntax_parse(&ls_syntax, argc, argv, &listing.as_json);

    if (code >= 0)
        return code;
    if (optind == argc && lock_path_find_mount(mount, sizeof mount, &failure) != 0)
        return failure_print(&failure);
    const char *path = optind < argc ? argv[optind] : mount;
    /* A file need not exist, but a mistyped mount point must be reported. */
    const bool is_found = lock_path_find(path, &lock_path, &failure) == 0;
    if (!is_found && access(path, F_OK) != 0 && errno == ENOENT)
        return print_fatal(failure.code, "%s: no such file or directory", path);
    if (!is_found || lock_path_refuse_reserved(path, &lock_path, &failure) != 0)
        return failure_print(&failure);
    if (listing.as_json)
        json_open(&listing.json, NULL, '[');
    list(&listing, &lock_path);
    if (listing.as_json)
        json_close(&listing.json, ']');
    code = finish_output();
    return code != 0 ? code : listing.code;
}

/* Prints a path with unprintable characters and backslashes escaped as \ooo. */
static void print_path(const char *path)
{
    for (; *path != '\0'; path++) {
        unsigned char c = (unsigned char)*path;
        if (c < ' ' || c > '~' || c == '\\')
            printf("\\%03o", c);
        else
            putchar(c);
    }
}

static void print_lock(struct listing *listing, const char *path, const struct rows *holders,
                       const struct rows *waiters, const struct presence *presence)
{
    struct json *json = &listing->json;
    char text[ROWS_WORDS_BYTES];

    if (listing->as_json) {
        json_open(json, NULL, '{');
        json_string(json, "lock", path);
        presence_print_json(json, presence);
        rows_print_json(json, "holders", holders);
        rows_print_json(json, "waiters", waiters);
        json_close(json, '}');
        return;
    }
    rows_describe(holders, waiters, presence, text, sizeof text);
    print_path(path);
    const char *mark = "";
    for (size_t i = 0; i < holders->count; i++)
        if (holders->rows[i].unfenced && !holders->rows[i].stranded)
            mark = holders->rows[i].stays
                       ? "; unfenced: would neither be paused nor expire in a network cut"
                       : "; unfenced: would not be paused in a network cut";
    printf(": %s%s\n", text, mark);
}

/* Prints the files at and below the lock path that have holders or waiters, and returns their
 * number. */
static size_t print_files(struct listing *listing, const struct lock_path *lock_path,
                          const struct rows *holders, const struct rows *waiters)
{
    const size_t length = strlen(lock_path->file);
    size_t count = 0;

    for (struct file_rows rows = {.file = NULL}; rows_next_file(holders, waiters, &rows);) {
        char name[4 * NAME_MAX + 1];
        char path[PATH_MAX];
        field_copy_decoded(name, sizeof name, rows.file);
        if ((length > 0 && (strncmp(name, lock_path->file, length) != 0 ||
                            (name[length] != '\0' && name[length] != '/'))) ||
            !lock_path_join(lock_path, name, path, sizeof path))
            continue;
        struct presence presence = {.type = NULL};
        struct lock_path named = *lock_path;
        if (rows.holders.count == 0 &&
            snprintf(named.file, sizeof named.file, "%s", name) < (int)sizeof named.file)
            presence = lock_path_presence(&named);
        print_lock(listing, path, &rows.holders, &rows.waiters, &presence);
        count++;
    }
    return count;
}

/* Lists a subdirectory, unless it has just been removed or is an ordinary directory, whose locks
 * were listed with its parent. */
static void list_directory(struct listing *listing, const char *path)
{
    struct failure failure = {.code = 0};
    struct lock_path lock_path;
    const int code = lock_path_find(path, &lock_path, &failure);

    if (code == 0 && lock_path.file[0] == '\0')
        list(listing, &lock_path);
    else if (code != 0 && code != EXIT_NO_LOCK)
        listing->code = failure_print(&failure);
}

static int compare_entries(const struct dirent **a, const struct dirent **b)
{
    return strcmp((*a)->d_name, (*b)->d_name);
}

static int is_directory(const struct dirent *entry)
{
    return entry->d_type == DT_DIR && strcmp(entry->d_name, ".") != 0 &&
           strcmp(entry->d_name, "..") != 0 && strcmp(entry->d_name, ".lockfs") != 0;
}

static void list_below(struct listing *listing, const char *directory)
{
    struct dirent **entries;
    int count = scandir(directory, &entries, is_directory, compare_entries);

    if (count < 0 && errno != ENOENT)
        listing->code = print_errno(directory, errno);
    for (int i = 0; i < count; i++) {
        char path[PATH_MAX];
        int length = snprintf(path, sizeof path, "%s/%s", directory, entries[i]->d_name);
        free(entries[i]);
        if (length < (int)sizeof path) /* skip a path that is too long to be a lock */
            list_directory(listing, path);
    }
    if (count >= 0)
        free(entries);
}

static bool may_read(const char *directory)
{
    return faccessat(AT_FDCWD, directory, R_OK, AT_EACCESS) == 0 || errno != EACCES;
}

/* Prints a lock or, for a directory in which each file is a lock, each file that is in use. */
static void print_lock_path(struct listing *listing, const char *path,
                            const struct lock_path *lock_path, const struct rows *holders,
                            const struct rows *waiters, const struct presence *presence)
{
    const struct rows none = {.text = NULL};

    if (!lock_path->unlimited || !presence->is_directory)
        print_lock(listing, path, holders, waiters, presence);
    else if (print_files(listing, lock_path, holders, waiters) == 0 && lock_path->file[0] != '\0')
        print_lock(listing, path, &none, &none, presence);
}

/* The slow way of listing: reads the control files of the lock and then of each subdirectory. It
 * takes many requests, but depends neither on `.lockfs` nor on the daemon's own permission
 * checks. */
static void list_by_control_files(struct listing *listing, const struct lock_path *lock_path)
{
    struct rows holders = {.text = NULL};
    struct rows waiters = {.text = NULL};
    struct lock_path lock = *lock_path;
    char path[PATH_MAX];
    const struct presence presence = lock_path_presence(lock_path);
    bool is_file = lock_path->file[0] != '\0';

    if (!is_file)
        strcpy(path, lock_path->directory);
    if (presence.is_directory)
        lock.file[0] = '\0'; /* also list the locked files inside an ordinary directory */
    int error = is_file && !lock_path_join(lock_path, lock_path->file, path, sizeof path)
                    ? -ENAMETOOLONG
                    : 0;
    if (error == 0)
        error = rows_read_both(&lock, &holders, &waiters);
    have_answers();
    if (error != 0)
        listing->code = print_errno(path, -error);
    else
        print_lock_path(listing, path, lock_path, &holders, &waiters, &presence);
    rows_free(&holders);
    rows_free(&waiters);
    /* Do not descend into an unreadable lock, which would only repeat the error message. */
    if (!is_file && (error != -EACCES || may_read(path)))
        list_below(listing, path);
}

/* Returns the sort key of a character in a path. A slash sorts before all other characters, so that
 * "a/b" comes before "a-b". */
static int rank_of(char c)
{
    return c == '\0' ? 0 : c == '/' ? 1 : 1 + (unsigned char)c;
}

static int compare_locks(const void *a_lock, const void *b_lock)
{
    const char *a = ((const struct listed_lock *)a_lock)->path;
    const char *b = ((const struct listed_lock *)b_lock)->path;

    while (*a != '\0' && *a == *b) {
        a++;
        b++;
    }
    return rank_of(*a) - rank_of(*b);
}

/* Prints the locks from `.lockfs/locks`. The daemon hides the contents of locks that it thinks we
 * may not read (`closed`), but it does not know about capabilities, so the kernel may still allow
 * access. Such a lock is therefore read through its own control files, unless access to a lock with
 * the same owner, group and mode was just refused. */
static void list_tree(struct listing *listing, const struct lock_path *top, struct lock_list *tree)
{
    const char *above = strcmp(top->directory, "/") == 0 ? "" : top->directory;
    const char *refused = "";
    struct own_node own;

    own_node_read(&own, top);
    have_answers();
    for (size_t i = 0; i < tree->count; i++)
        field_decode(tree->locks[i].path);
    qsort(tree->locks, tree->count, sizeof *tree->locks, compare_locks);
    const size_t top_length = strcmp(tree->locks->path, "/") == 0 ? 0 : strlen(tree->locks->path);
    for (struct listed_lock *lock = tree->locks; lock < tree->locks + tree->count; lock++) {
        struct lock_path lock_path = {.unlimited = lock->is_unlimited};
        if (lock > tree->locks && strcmp(lock->path, lock[-1].path) == 0)
            continue; /* a duplicate: the lock was recreated between two reads */
        if (snprintf(lock_path.directory, sizeof lock_path.directory, "%s%s",
                     lock > tree->locks ? above : top->directory,
                     lock > tree->locks ? lock->path + top_length : "") >=
            (int)sizeof lock_path.directory)
            continue; /* no lock has such a long path */
        if (lock->closed == NULL) {
            const struct presence presence = lock_path_presence(&lock_path);
            rows_mark_ended(&lock->holders, &own);
            print_lock_path(listing, lock_path.directory, &lock_path, &lock->holders,
                            &lock->waiters, &presence);
        } else if (strcmp(lock->closed, refused) == 0 || !may_read(lock_path.directory)) {
            refused = lock->closed;
            listing->code = print_errno(lock_path.directory, EACCES);
        } else {
            list_directory(listing, lock_path.directory);
        }
    }
}

static void list(struct listing *listing, const struct lock_path *lock_path)
{
    struct failure failure = {.code = 0};
    struct lock_list tree = {.count = 0};
    struct mount_path where;

    if (lock_path->file[0] == '\0' &&
        mount_path_find(NULL, lock_path->directory, &where, &failure) == 0)
        lock_list_read(where.mount, lock_path->directory, &tree);
    if (tree.count > 0)
        list_tree(listing, lock_path, &tree);
    else
        list_by_control_files(listing, lock_path);
    lock_list_free(&tree);
}

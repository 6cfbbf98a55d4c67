/*
 * Parses the lines ("rows") of a lock's `holders` and `waiters` files, and prints them as text or
 * JSON.
 */
#include "rows.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client-tools/base/display.h"
#include "client-tools/base/processes.h"
#include "fs/io/proc/proc.h"

const char *const column_names[COLUMN_COUNT] = {"token", "mode",    "node", "pid",
                                                "uid",   "seconds", "file", "command"};

/* The optional words without a value. Each sets a bool in struct row, and is also its JSON key. */
static const struct {
    const char *word;
    size_t offset;
} flags[] = {
    {"unfenced", offsetof(struct row, unfenced)}, {"lost", offsetof(struct row, lost)},
    {"stays", offsetof(struct row, stays)},       {"stranded", offsetof(struct row, stranded)},
    {"deadlock", offsetof(struct row, deadlock)}, {"standby", offsetof(struct row, standby)},
    {"down", offsetof(struct row, down)},         {"expired", offsetof(struct row, expired)},
    {"ended", offsetof(struct row, ended)},
};

/* Whether the row names another hard link to the lock path's file. `own` caches the status of that
 * file; an st_nlink of 0 means that it has not been read yet. */
static bool is_of_link(const struct row *row, const struct lock_path *lock_path, struct stat *own)
{
    char name[ROW_FILE_BYTES];
    struct stat other;

    if (!own->st_nlink &&
        !(lock_path->unlimited && lock_path_stat(lock_path, lock_path->file, own) == 0))
        own->st_nlink = 1;
    if (own->st_nlink < 2)
        return false;
    return lock_path_stat(lock_path, row_decode_file(row, name), &other) == 0 &&
           other.st_ino == own->st_ino;
}

/* Splits `rows->text`, and keeps the rows that concern the lock path. */
static int parse(const struct lock_path *lock_path, struct rows *rows)
{
    struct stat own = {.st_nlink = 0};
    char *text = rows->text;

    rows->rows = calloc(count_lines(text), sizeof *rows->rows);
    if (rows->rows == NULL)
        return -ENOMEM;
    for (char *line; (line = strsep(&text, "\n")) != NULL && line[0] != '\0';) {
        struct row *row = &rows->rows[rows->count];
        if (!row_parse(line, row))
            return -EBADMSG;
        rows->count += row_is_of(row, lock_path) || is_of_link(row, lock_path, &own);
    }
    return 0;
}

/* Reads a control file of the lock. In the root, `holders` is a symbolic link to the holders of all
 * locks, so the root's own list is read from `.lockfs`. */
static ssize_t read_own_file(const struct lock_path *lock_path, const char *name, char **ret_text)
{
    char in_lockfs[32];

    snprintf(in_lockfs, sizeof in_lockfs, ".lockfs/%s", name);
    int fd = lock_path_open(lock_path, name, O_NONBLOCK);
    if (fd == -ELOOP)
        fd = lock_path_open(lock_path, in_lockfs, O_NONBLOCK);
    if (fd < 0)
        return fd;
    const ssize_t length = read_to_end(fd, false, ret_text);
    close(fd);
    return length;
}

int rows_read(const struct lock_path *lock_path, const char *name, struct rows *ret_rows)
{
    struct rows rows = {.text = NULL};

    if (lock_path->route == ROUTE_IN_PART)
        return -PART_ONLY_ERROR;
    const ssize_t length = read_own_file(lock_path, name, &rows.text);
    const int error = length < 0 ? (int)length : parse(lock_path, &rows);
    if (error != 0)
        rows_free(&rows);
    else
        *ret_rows = rows;
    return error;
}

int rows_read_both(const struct lock_path *lock_path, struct rows *ret_holders,
                   struct rows *ret_waiters)
{
    struct own_node own;

    *ret_holders = *ret_waiters = (struct rows){.text = NULL};
    int error = rows_read(lock_path, "holders", ret_holders);
    if (error == 0)
        error = rows_read(lock_path, "waiters", ret_waiters);
    if (error == 0 && ret_holders->count > 0) {
        own_node_read(&own, lock_path);
        rows_mark_ended(ret_holders, &own);
    }
    return error;
}

int rows_read_holders(const struct lock_path *lock_path, struct rows *ret_rows)
{
    struct lock_path lock = *lock_path;

    if (!lock.unlimited)
        lock.file[0] = '\0';
    return rows_read(&lock, "holders", ret_rows);
}

/* Parses one of the optional words after the fixed columns. Unknown words, which later versions may
 * add, are ignored. */
static void take_word(struct row *row, char *word)
{
    const char *key = strsep(&word, "=");

    if (word == NULL) {
        for (size_t i = 0; i < sizeof flags / sizeof *flags; i++)
            if (strcmp(key, flags[i].word) == 0)
                *(bool *)((char *)row + flags[i].offset) = true;
        return;
    }
    field_make_readable(word);
    if (strcmp(key, "reason") == 0)
        row->reason = word;
    else if (strcmp(key, "holder") == 0)
        row->holder = word;
    else if (strcmp(key, "left") == 0)
        parse_number(word, &row->left_s);
    else if (strcmp(key, "slot") == 0)
        parse_number(word, &row->slot);
}

bool row_parse(char *line, struct row *ret_row)
{
    struct row row = {.token = 0};
    uint64_t uid;

    for (size_t i = 0; i < COLUMN_COUNT; i++) {
        if (line == NULL)
            return false;
        row.columns[i] = strsep(&line, " ");
    }
    const char *mode = row.columns[COLUMN_MODE];
    row.kind = strcmp(mode, "lockfile") == 0 ? ROW_LOCKFILE
               : strcmp(mode, "delay") == 0  ? ROW_DELAY
                                             : ROW_CLAIM;
    row.token = strtoull(row.columns[COLUMN_TOKEN], NULL, 10);
    row.node = row.columns[COLUMN_NODE];
    row.pid = (pid_t)strtol(row.columns[COLUMN_PID], NULL, 10);
    row.uid = parse_number(row.columns[COLUMN_UID], &uid) ? (int64_t)uid : -1;
    row.seconds = strtoull(row.columns[COLUMN_SECONDS], NULL, 10);
    row.file = row.columns[COLUMN_FILE];
    row.command = row.columns[COLUMN_COMMAND];
    field_make_readable(row.columns[COLUMN_COMMAND]);
    while (line != NULL)
        take_word(&row, strsep(&line, " "));
    *ret_row = row;
    return true;
}

/* Sorts rows by file. Comparing their addresses in the text keeps the sort stable. */
static int compare_files(const void *a, const void *b)
{
    const char *const files[] = {((const struct row *)a)->file, ((const struct row *)b)->file};
    const int order = strcmp(files[0], files[1]);

    return order != 0 ? order : (files[0] > files[1]) - (files[0] < files[1]);
}

/* Advances `part`, a slice of `all`, past the rows that it covers, and leaves it empty. The first
 * call sorts `all` by file and starts at its beginning. Returns the file name of the next row, or
 * NULL at the end. */
static const char *begin_part(const struct rows *all, struct rows *part)
{
    if (all->count == 0)
        return NULL;
    if (part->rows == NULL)
        qsort(all->rows, all->count, sizeof *all->rows, compare_files);
    *part = (struct rows){.rows = part->rows == NULL ? all->rows : part->rows + part->count};
    return part->rows < all->rows + all->count ? part->rows->file : NULL;
}

static void extend_part(const struct rows *all, struct rows *part, const char *file)
{
    while (all->count > 0 && part->rows + part->count < all->rows + all->count &&
           strcmp(part->rows[part->count].file, file) == 0)
        part->count++;
}

bool rows_next_file(const struct rows *holders, const struct rows *waiters,
                    struct file_rows *cursor)
{
    const char *held = begin_part(holders, &cursor->holders);
    const char *awaited = begin_part(waiters, &cursor->waiters);

    cursor->file = held == NULL || (awaited != NULL && strcmp(awaited, held) < 0) ? awaited : held;
    if (cursor->file == NULL)
        return false;
    extend_part(holders, &cursor->holders, cursor->file);
    extend_part(waiters, &cursor->waiters, cursor->file);
    return true;
}

const char *row_decode_file(const struct row *row, char ret_name[ROW_FILE_BYTES])
{
    return field_copy_decoded(ret_name, ROW_FILE_BYTES, row->file);
}

const char *row_user(const struct row *row)
{
    return row->uid >= 0 ? user_name((uid_t)row->uid) : "-";
}

bool row_is_lockfile(const struct row *row)
{
    return row->kind == ROW_LOCKFILE;
}

bool row_is_manual(const struct row *row)
{
    return row->holder != NULL;
}

const struct row *rows_find_manual(const struct rows *holders)
{
    for (size_t i = 0; i < holders->count; i++) {
        if (row_is_manual(&holders->rows[i]))
            return &holders->rows[i];
    }
    return NULL;
}

const struct row *rows_find_lasting(const struct rows *holders)
{
    const struct row *found = rows_find_manual(holders);

    for (size_t i = 0; i < holders->count && found == NULL; i++) {
        if (row_is_lockfile(&holders->rows[i]) &&
            (holders->rows[i].ended || holders->rows[i].stranded))
            found = &holders->rows[i];
    }
    return found;
}

bool row_has_holder(const struct row *row, const char *holder)
{
    char decoded[ROWS_WORDS_BYTES];

    return row_is_manual(row) &&
           strcmp(field_copy_decoded(decoded, sizeof decoded, row->holder), holder) == 0;
}

bool row_is_of_user(const struct row *row, uid_t uid)
{
    return row->uid == uid;
}

bool row_is_of(const struct row *row, const struct lock_path *lock_path)
{
    char name[ROW_FILE_BYTES];

    /* A delay row (the lock is unavailable after a lost holder) applies to every file if it names
     * none. */
    return lock_path->file[0] == '\0' || strcmp(row_decode_file(row, name), lock_path->file) == 0 ||
           (row->kind == ROW_DELAY && strcmp(name, "-") == 0);
}

void own_node_init(struct own_node *own, const struct node_status *status)
{
    struct stat ours;

    *own = (struct own_node){.name = ""};
    if (stat("/proc/self/ns/pid", &ours) == 0 && (int64_t)ours.st_ino == status->pid_namespace)
        strcpy(own->name, status->node);
}

/* Whether the holder's process has exited. For a lockfile, the daemon reports that on every node.
 * For a claim, we can only check local processes. */
static bool row_has_ended(const struct row *row, struct own_node *own)
{
    const pid_t pid = row->pid;

    if (row_is_lockfile(row))
        return row->ended;
    if (pid <= 0 || row->kind == ROW_DELAY || strcmp(row->node, own->name) != 0)
        return false;
    if (pid != own->last_pid)
        own->last_ended = !process_alive((uint32_t)pid, PROC_ANY_START);
    own->last_pid = pid;
    return own->last_ended;
}

void own_node_read(struct own_node *own, const struct lock_path *lock_path)
{
    struct node_status status;

    *own = (struct own_node){.name = ""};
    if (lock_path_read_status(lock_path, &status) == 0)
        own_node_init(own, &status);
}

void rows_mark_ended(struct rows *holders, struct own_node *own)
{
    for (size_t i = 0; i < holders->count; i++)
        holders->rows[i].ended = row_has_ended(&holders->rows[i], own);
}

void row_find_openers(const struct lock_path *lock_path, struct row *row)
{
    char path[PATH_MAX];
    char file[ROW_FILE_BYTES];

    if (!row->ended || row_is_lockfile(row))
        return;
    row->openers = calloc(OPENERS_MAX, sizeof *row->openers);
    row_decode_file(row, file);
    if (row->openers != NULL && lock_path_join(lock_path, file, path, sizeof path))
        row->openers_count = openers_find(path, row->openers);
}

void rows_free(struct rows *rows)
{
    for (size_t i = 0; i < rows->count; i++) {
        free(rows->rows[i].openers);
        free(rows->rows[i].forecast);
    }
    free(rows->rows);
    free(rows->text);
    *rows = (struct rows){.text = NULL};
}

/* Appends formatted words to `text`, as far as they fit. */
__attribute__((format(printf, 2, 3))) static void add(struct text *text, const char *format, ...)
{
    char words[ROWS_WORDS_BYTES];
    va_list args;

    va_start(args, format);
    vsnprintf(words, sizeof words, format, args);
    va_end(args);
    text_string(text, words);
}

void row_describe(const struct row *row, struct text *text)
{
    add(text, "%s (user %s", row_is_manual(row) ? row->holder : row->command, row_user(row));
    if (!row_is_manual(row))
        add(text, ", PID %s", row->columns[COLUMN_PID]);
    add(text, " on node %s", row->node);
    if (row->ended)
        text_string(text, ", which has exited");
    /* After `exec 9<LOCK; flock 9`, flock(1) has exited but the shell still holds the lock, so the
     * message must not suggest that it is abandoned. */
    if (row->ended && !row_is_lockfile(row))
        text_string(text, "; another process may have inherited the lock");
    text_string(text, ")");
}

void row_describe_times(const struct row *row, struct text *text)
{
    add(text, " for %s", display_seconds(row->seconds).text);
    if (row->left_s != 0)
        add(text, ", %s left", display_seconds(row->left_s).text);
    else
        text_string(text, ", until it is unlocked");
}

void row_describe_reason(const struct row *row, struct text *text)
{
    if (row->reason != NULL)
        add(text, "; reason: %s", row->reason);
}

static void describe_down(const struct rows *rows, const char *role, struct text *text)
{
    size_t count = 0;

    for (size_t i = 0; i < rows->count; i++)
        count += rows->rows[i].down;
    if (count > 0 && rows->count == 1)
        add(text, "; the %s's node is down", role);
    else if (count > 0)
        add(text, "; %ss whose node is down: %zu", role, count);
}

void rows_describe(const struct rows *holders, const struct rows *waiters,
                   const struct presence *presence, char *ret_text, size_t size)
{
    struct text text = {.data = ret_text, .size = size - 1};
    const struct row *lasting = rows_find_lasting(holders);
    const struct row *row = lasting != NULL ? lasting : holders->rows;
    bool deadlock = false;

    /* Prefer a claim that has not expired, so that the lock is described as expired only if all its
     * claims are. */
    for (size_t i = 1; i < holders->count && row->expired; i++)
        row = holders->rows[i].expired ? row : &holders->rows[i];
    if (holders->count == 0 && (presence->type == NULL || presence->is_lock)) {
        text_string(&text, "free");
    } else if (holders->count == 0) {
        add(&text, "free, but exists as a %s", presence->type);
        text_string(&text, presence->creator[0] != '\0' ? " created on node " : "");
        text_string(&text, presence->creator);
    } else if (row->kind == ROW_DELAY) {
        add(&text, "in its delay after a lost holder, for %s so far",
            display_seconds(row->seconds).text);
    } else if (row_is_manual(row)) {
        text_string(&text, "held manually by ");
        row_describe(row, &text);
        row_describe_times(row, &text);
        if (holders->count > 1)
            add(&text, ", and by %zu more", holders->count - 1);
    } else {
        text_string(&text, row_is_lockfile(row) ? "held by a lockfile of "
                           : row->expired       ? "expired, was held by "
                                                : "held by ");
        row_describe(row, &text);
        add(&text, " for %s", display_seconds(row->seconds).text);
        if (holders->count > 1)
            add(&text, " and %zu more", holders->count - 1);
    }
    for (size_t i = 0; i < waiters->count; i++)
        deadlock = deadlock || waiters->rows[i].deadlock;
    if (waiters->count > 0)
        add(&text, ", %zu waiting%s", waiters->count, deadlock ? ", deadlock" : "");
    if (holders->count != 1 || !row->stranded) /* STRANDED_ADVICE says so too */
        describe_down(holders, "holder", &text);
    describe_down(waiters, "waiter", &text);
    if (holders->count > 0)
        row_describe_reason(row, &text);
    if (lasting != NULL && row_is_lockfile(lasting))
        add(&text, "; %s", lasting->stranded ? STRANDED_ADVICE : ENDED_ADVICE);
    ret_text[text.len] = '\0';
}

static void print_text(struct text *text)
{
    fwrite(text->data, 1, text->len, stdout);
    text->len = 0;
}

struct json json_to_stdout(void)
{
    static char buffer[256];
    return (struct json){.text = {buffer, sizeof buffer, 0}, .flush = print_text, .indents = true};
}

void json_number_or_string(struct json *json, const char *key, const char *value)
{
    uint64_t number;
    if (parse_number(value, &number) && (value[0] != '0' || value[1] == '\0'))
        json_number(json, key, number);
    else
        json_string(json, key, value);
}

/* Prints a reason or a holder name without octal escapes, since both are known to be plain text. */
static void print_text_json(struct json *json, const char *key, const char *readable)
{
    char text[ROWS_WORDS_BYTES];

    if (readable != NULL)
        json_string(json, key, field_copy_decoded(text, sizeof text, readable));
}

static void print_names_json(struct json *json, const struct row *row)
{
    if (row->uid < 0)
        json_literal(json, "user", "null");
    else
        json_string(json, "user", row_user(row));
    print_text_json(json, "reason", row->reason);
    print_text_json(json, "holder", row->holder);
    if (row->left_s != 0)
        json_number(json, "left", row->left_s);
    if (row->slot != 0)
        json_number(json, "slot", row->slot);
}

static void print_forecast_json(struct json *json, const struct forecast *forecast)
{
    json_open(json, "fencing", '{');
    json_number(json, "count", forecast->count);
    json_open(json, "stops", '[');
    for (size_t i = 0; i < forecast->named; i++)
        json_string(json, NULL, forecast->stops[i]);
    json_close(json, ']');
    if (forecast->spares[0] != '\0')
        json_string(json, "spares", forecast->spares);
    if (forecast->why != NULL)
        json_string(json, "why", forecast->why);
    json_close(json, '}');
}

void rows_print_json(struct json *json, const char *key, const struct rows *rows)
{
    json_open(json, key, '[');
    for (size_t i = 0; i < rows->count; i++) {
        const struct row *row = &rows->rows[i];
        json_open(json, NULL, '{');
        for (size_t column = 0; column < COLUMN_COUNT; column++) {
            const char *field = row->columns[column];
            if (column == COLUMN_FILE || column == COLUMN_COMMAND)
                json_string(json, column_names[column], field);
            else if (strcmp(field, "-") == 0)
                json_literal(json, column_names[column], "null");
            else
                json_number_or_string(json, column_names[column], field);
        }
        print_names_json(json, row);
        for (size_t j = 0; j < sizeof flags / sizeof *flags; j++)
            if (*(const bool *)((const char *)row + flags[j].offset))
                json_literal(json, flags[j].word, "true");
        if (row->forecast != NULL)
            print_forecast_json(json, row->forecast);
        if (row->openers != NULL) {
            json_open(json, "open_in", '[');
            for (size_t j = 0; j < row->openers_count; j++)
                json_string(json, NULL, row->openers[j]);
            json_close(json, ']');
        }
        json_close(json, '}');
    }
    json_close(json, ']');
}

void presence_print_json(struct json *json, const struct presence *presence)
{
    if (presence->type != NULL)
        json_string(json, "exists", presence->type);
    if (presence->creator[0] != '\0')
        json_number_or_string(json, "creator", presence->creator);
}

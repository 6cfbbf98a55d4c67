/* The lines of `holders` and `waiters`. See rows.h. */
#include "rows.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "fs/base/text.h"
#include "processes.h"

const char *const column_names[COLUMN_COUNT] = {"token", "mode",    "node", "pid",
                                                "uid",   "seconds", "file", "command"};

int rows_read(const struct place *place, const char *name, struct rows *ret_rows)
{
    struct rows rows = {.text = NULL};
    char path[PATH_MAX];
    size_t lines = 1;

    if (!place_join(place, name, path, sizeof path))
        return -ENAMETOOLONG;
    ssize_t length = read_whole_file(path, &rows.text);
    if (length < 0)
        return (int)length;
    for (const char *c = rows.text; *c != '\0'; c++)
        lines += *c == '\n';
    rows.rows = calloc(lines, sizeof *rows.rows);
    if (rows.rows == NULL) {
        free(rows.text);
        return -ENOMEM;
    }
    char *rest = rows.text;
    char *line;
    while ((line = strsep(&rest, "\n")) != NULL) {
        struct row *row = &rows.rows[rows.count];
        if (line[0] == '\0')
            continue;
        if (!row_parse(line, row))
            *row = (struct row){.note = line};
        else if (!row_is_of(row, place))
            continue;
        rows.count++;
    }
    *ret_rows = rows;
    return 0;
}

bool row_parse(char *line, struct row *ret_row)
{
    static const char mark[] = "deadlock";
    struct row row = {.note = NULL};
    char *last = line;
    size_t blanks = 0;

    for (char *c = line; *c != '\0'; c++) {
        if (*c == ' ') {
            blanks++;
            last = c + 1;
        }
    }
    row.deadlock = blanks == COLUMN_COUNT && strcmp(last, mark) == 0;
    if (row.deadlock)
        last[-1] = '\0';
    else if (blanks != COLUMN_COUNT - 1)
        return false;
    for (size_t i = 0; i < COLUMN_COUNT; i++)
        row.columns[i] = strsep(&line, " ");
    *ret_row = row;
    return true;
}

bool row_is_lockfile(const struct row *row)
{
    const char *mode = row->columns[COLUMN_MODE];

    return mode != NULL && strcmp(mode, "lockfile") == 0;
}

bool row_is_of(const struct row *row, const struct place *place)
{
    if (place->file[0] == '\0')
        return true;
    char *name = strdup(row->columns[COLUMN_FILE]);
    if (name == NULL)
        return false;
    field_decode(name);
    /* A delay that names no file covers the whole lock. */
    bool same = strcmp(name, place->file) == 0 ||
                (strcmp(name, "-") == 0 && strcmp(row->columns[COLUMN_MODE], "delay") == 0);
    free(name);
    return same;
}

void own_node_init(struct own_node *own, const char *status)
{
    struct stat ours;
    char daemons[24];

    *own = (struct own_node){.name = ""};
    status_value(status, "pid_namespace", daemons, sizeof daemons);
    if (stat("/proc/self/ns/pid", &ours) == 0 && ours.st_ino == strtoull(daemons, NULL, 10))
        status_value(status, "node", own->name, sizeof own->name);
}

static bool process_ended(pid_t pid)
{
    struct process process;

    if (!process_read(pid, &process))
        return kill(pid, 0) != 0 && errno == ESRCH; /* /proc may hide other users */
    return process.ended;
}

bool row_has_ended(const struct row *row, struct own_node *own)
{
    const pid_t pid = (pid_t)strtol(row->columns[COLUMN_PID], NULL, 10);

    if (pid <= 0 || row_is_lockfile(row) || strcmp(row->columns[COLUMN_MODE], "delay") == 0 ||
        strcmp(row->columns[COLUMN_NODE], own->name) != 0)
        return false;
    if (pid != own->last_pid)
        own->last_ended = process_ended(pid);
    own->last_pid = pid;
    return own->last_ended;
}

void rows_find_ended(const struct place *place, struct rows *holders)
{
    struct own_node own;
    char status[4096];

    if (holders->count == 0 || place_read_status(place, status, sizeof status) < 0)
        return;
    own_node_init(&own, status);
    for (size_t i = 0; i < holders->count; i++) {
        struct row *row = &holders->rows[i];
        row->ended = row->note == NULL && row_has_ended(row, &own);
    }
}

void row_find_openers(const struct place *place, struct row *row)
{
    char path[PATH_MAX];
    char file[4 * NAME_MAX + 1];

    if (!row->ended)
        return;
    row->openers = calloc(OPENERS_MAX, sizeof *row->openers);
    snprintf(file, sizeof file, "%s", row->columns[COLUMN_FILE]);
    field_decode(file);
    if (row->openers != NULL && place_join(place, file, path, sizeof path))
        row->openers_count = openers_find(path, row->openers);
}

void rows_free(struct rows *rows)
{
    for (size_t i = 0; i < rows->count; i++)
        free(rows->rows[i].openers);
    free(rows->rows);
    free(rows->text);
    *rows = (struct rows){.text = NULL};
}

void rows_describe(const struct rows *holders, const struct rows *waiters,
                   const struct presence *presence, char *ret_text, size_t size)
{
    struct text text = {.data = ret_text, .size = size - 1};
    const struct row *row = holders->rows;
    bool deadlock = false;

    if (holders->count == 0) {
        text_string(&text, presence->type != NULL ? "free, but exists as a " : "free");
        text_string(&text, presence->type != NULL ? presence->type : "");
        text_string(&text, presence->maker[0] != '\0' ? " made on node " : "");
        text_string(&text, presence->maker);
    } else if (row->note != NULL) {
        text_string(&text, row->note);
    } else if (strcmp(row->columns[COLUMN_MODE], "delay") == 0) {
        text_string(&text, "delayed after a loss, for ");
        text_string(&text, row->columns[COLUMN_SECONDS]);
        text_string(&text, " s so far");
    } else {
        const char *const words[] = {row_is_lockfile(row) ? "held by a lockfile of " : "held by ",
                                     row->columns[COLUMN_COMMAND],
                                     " (process ",
                                     row->columns[COLUMN_PID],
                                     " on node ",
                                     row->columns[COLUMN_NODE],
                                     row->ended ? ", which has ended) for " : ") for ",
                                     row->columns[COLUMN_SECONDS],
                                     " s"};
        for (size_t i = 0; i < sizeof words / sizeof *words; i++)
            text_string(&text, words[i]);
        if (holders->count > 1) {
            text_string(&text, " and ");
            text_number(&text, holders->count - 1);
            text_string(&text, " more");
        }
    }
    for (size_t i = 0; i < waiters->count; i++)
        deadlock = deadlock || waiters->rows[i].deadlock;
    if (waiters->count > 0) {
        text_string(&text, ", ");
        text_number(&text, waiters->count);
        text_string(&text, deadlock ? " waiting, deadlock" : " waiting");
    }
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

void rows_print_json(struct json *json, const char *key, const struct rows *rows)
{
    json_open(json, key, '[');
    for (size_t i = 0; i < rows->count; i++) {
        const struct row *row = &rows->rows[i];
        json_open(json, NULL, '{');
        if (row->note != NULL)
            json_string(json, "note", row->note);
        for (size_t column = 0; column < COLUMN_COUNT && row->note == NULL; column++) {
            const char *field = row->columns[column];
            if (column == COLUMN_FILE || column == COLUMN_COMMAND)
                json_string(json, column_names[column], field);
            else if (strcmp(field, "-") == 0)
                json_literal(json, column_names[column], "null");
            else
                json_number_or_string(json, column_names[column], field);
        }
        if (row->deadlock)
            json_literal(json, "deadlock", "true");
        if (row->ended)
            json_literal(json, "ended", "true");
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
    if (presence->maker[0] != '\0')
        json_number_or_string(json, "maker", presence->maker);
}

static bool is_octal(char c)
{
    return c >= '0' && c <= '7';
}

void field_decode(char *field)
{
    char *out = field;

    while (*field != '\0') {
        if (field[0] == '\\' && is_octal(field[1]) && is_octal(field[2]) && is_octal(field[3])) {
            int byte = (field[1] - '0') * 64 + (field[2] - '0') * 8 + (field[3] - '0');
            *out++ = (char)(unsigned char)byte;
            field += 4;
        } else {
            *out++ = *field++;
        }
    }
    *out = '\0';
}

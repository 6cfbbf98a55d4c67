/* The lines of `holders` and `waiters`. */
#ifndef ROWS_H
#define ROWS_H

#include <stdbool.h>
#include <stddef.h>

#include "fs/base/json.h"
#include "tool.h"

enum column {
    COLUMN_TOKEN, /* "-" for a waiter */
    COLUMN_MODE,
    COLUMN_NODE,
    COLUMN_PID,
    COLUMN_UID,
    COLUMN_SECONDS,
    COLUMN_FILE, /* odd characters as \ooo */
    COLUMN_COMMAND,
    COLUMN_COUNT,
};

extern const char *const column_names[COLUMN_COUNT];

struct row {
    char *columns[COLUMN_COUNT]; /* into the text of the file */
    bool deadlock;               /* a waiter that closes a cycle of waits */
    char *note;                  /* a line of another kind; the columns are NULL */
    bool ended;                  /* a holder whose process is gone, see rows_find_ended() */
    size_t openers_count;
    char (*openers)[40]; /* if `ended`: local processes with the file open */
};

struct rows {
    char *text;
    struct row *rows;
    size_t count;
};

/* Reads the control file `name`, "holders" or "waiters". If the place names a file, only its rows
 * are kept. Returns 0 or a negative errno. */
int rows_read(const struct place *place, const char *name, struct rows *ret_rows);
void rows_free(struct rows *rows);
/* Whether a line of `holders` is that of a lockfile. It has no token, and outlives its process. */
bool row_is_lockfile(const struct row *row);
/* Whether a row of the place's directory concerns the place. */
bool row_is_of(const struct row *row, const struct place *place);

/* The node whose processes this one can look at, and the latest answer, since a process may hold
 * many locks. */
struct own_node {
    char name[80]; /* empty: none, as in a container, where processes have other numbers */
    pid_t last_pid;
    bool last_ended;
};

void own_node_init(struct own_node *own, const char *status);
/* Whether the process of a holder is known to have ended. */
bool row_has_ended(const struct row *row, struct own_node *own);
/* Marks the holders of which that is true. */
void rows_find_ended(const struct place *place, struct rows *holders);
/* Finds the processes that keep the claim of such a holder alive through an inherited descriptor.
 * It reads all descriptors of the machine. */
void row_find_openers(const struct place *place, struct row *row);

/* Splits a line, given without its newline, in place. Returns false and leaves it unchanged if it
 * has another form. */
bool row_parse(char *line, struct row *ret_row);

/* Who holds a lock and how many wait, in words: "held by cp (process 7 on node 1) for 3 s". Of a
 * free lock it also says what has its name. */
void rows_describe(const struct rows *holders, const struct rows *waiters,
                   const struct presence *presence, char *ret_text, size_t size);

/* An array with an object for each row. */
void rows_print_json(struct json *json, const char *key, const struct rows *rows);
/* The keys "exists" and "maker", where they are known. */
void presence_print_json(struct json *json, const struct presence *presence);
struct json json_to_stdout(void);
/* Writes a decimal integer as a number, and anything else as a string. */
void json_number_or_string(struct json *json, const char *key, const char *value);

/* Turns \ooo into the character it stands for, in place. */
void field_decode(char *field);

#endif

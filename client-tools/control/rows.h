/* The lines of `holders` and `waiters`. */
#ifndef ROWS_H
#define ROWS_H

#include "client-tools/base/fields.h"
#include "fs/base/json.h"
#include "fs/base/limits.h"
#include "lock_path.h"

enum column {
    COLUMN_TOKEN, /* "-" for a waiter */
    COLUMN_MODE,
    COLUMN_NODE,
    COLUMN_PID,
    COLUMN_UID,
    COLUMN_SECONDS,
    COLUMN_FILE,
    COLUMN_COMMAND,
    COLUMN_COUNT,
};

extern const char *const column_names[COLUMN_COUNT];

/* Whom fencing would stop for a holder: see client-tools/reports/forecast.h. */
struct forecast {
    size_t count;
    size_t named;
    char stops[LIMIT_FENCE_NAMED][32];
    char spares[32]; /* the first process that is left out; empty: none */
    /* Why that is, or why none is named: as a word, and for people. NULL: there is nothing to
     * explain. */
    const char *why;
    const char *text;
};

enum row_kind {
    ROW_CLAIM,
    ROW_LOCKFILE, /* it has no token, and outlives its process */
    ROW_DELAY,
};

struct row {
    enum row_kind kind;
    uint64_t token; /* 0: none */
    const char *node;
    pid_t pid;   /* 0: none */
    int64_t uid; /* -1: none */
    uint64_t seconds;
    const char *file;            /* odd characters as \ooo, see row_decode_file() */
    const char *command;         /* see field_make_readable() */
    char *columns[COLUMN_COUNT]; /* the same as the file has them, for printing */
    const char *reason;          /* readable, as the command is; NULL: none was given */
    const char *holder;          /* of a manual claim, readable; else NULL */
    uint64_t slot;               /* of a manual claim in a lock with a limit; 0: none */
    uint64_t left_s;             /* until a manual claim ends by itself; 0: it does not */
    bool deadlock;               /* a waiter that closes a cycle of waits */
    bool standby;                /* a waiter that is meant to wait for long */
    bool expired;                /* a claim whose node has been silent for the TTL */
    bool ended;                  /* a holder whose process is gone, see rows_mark_ended() */
    size_t openers_count;
    char (*openers)[40];       /* if `ended`: local processes with the file open */
    struct forecast *forecast; /* NULL: there is none */
};

struct rows {
    char *text;
    struct row *rows;
    size_t count;
};

/* Splits a line in place. Returns false if it has too few columns. */
bool row_parse(char *line, struct row *ret_row);
/* Reads the control file `name`, "holders" or "waiters". If the lock path names a file, only its
 * rows are kept. Returns 0 or a negative errno. */
int rows_read(const struct lock_path *lock_path, const char *name, struct rows *ret_rows);
/* Reads the holders that keep others out of the lock path. Where the limit is a number, those are
 * the claims on any file of the lock. */
int rows_read_holders(const struct lock_path *lock_path, struct rows *ret_rows);
/* Reads both files, and sets `ended` in the holders. The caller frees both rows in any case. */
int rows_read_both(const struct lock_path *lock_path, struct rows *ret_holders,
                   struct rows *ret_waiters);
void rows_free(struct rows *rows);
bool row_is_lockfile(const struct row *row);
bool row_is_manual(const struct row *row);
/* The first manual claim, or NULL. */
const struct row *rows_find_manual(const struct rows *holders);
/* The first holder that stays until somebody acts: a manual claim, or else a lockfile whose holder
 * has ended. NULL: there is none. */
const struct row *rows_find_lasting(const struct rows *holders);
bool row_has_holder(const struct row *row, const char *holder);
bool row_is_of_user(const struct row *row, uid_t uid);
/* Whether a row of the lock path's directory concerns the lock path. */
bool row_is_of(const struct row *row, const struct lock_path *lock_path);

/* The node whose pids are valid in this process. The latest lookup is cached, since one process may
 * hold many locks. */
struct own_node {
    char name[80]; /* empty: none, as in a container, where processes have other numbers */
    pid_t last_pid;
    bool last_ended;
};

void own_node_init(struct own_node *own, const struct node_status *status);
/* The same with the status of the lock path's mount. */
void own_node_read(struct own_node *own, const struct lock_path *lock_path);
/* Sets `ended` in each holder whose process is known to have ended. */
void rows_mark_ended(struct rows *holders, struct own_node *own);
/* Finds the processes that keep the claim of such a holder alive through an inherited descriptor.
 * It reads all descriptors of the machine. */
void row_find_openers(const struct lock_path *lock_path, struct row *row);

/* The rows of one file in an unlimited directory. */
struct file_rows {
    const char *file; /* as in a row */
    struct rows holders;
    struct rows waiters;
};

/* Advances to the next file by name that has holders or waiters. `cursor` is zero at first, and the
 * rows are then sorted by file. Returns false at the end. */
bool rows_next_file(const struct rows *holders, const struct rows *waiters,
                    struct file_rows *cursor);

enum { ROW_FILE_BYTES = 4 * LIMIT_PATH_BYTES + 1 };

/* Writes the real name of the row's file, and returns it. */
const char *row_decode_file(const struct row *row, char ret_name[ROW_FILE_BYTES]);

/* The name of its user, as user_name() gives it, or "-" for a delay. */
const char *row_user(const struct row *row);

/* What to do about a lockfile whose holder has ended. */
#define ENDED_ADVICE                                                                               \
    "check that none of its children is still running, then remove the lockfile with 'lockfs "     \
    "break'"

/* Room for the words of the following functions. */
enum { ROWS_WORDS_BYTES = 2048 };

/* Adds the holder in words: "cp (user ann, process 7 on node web1)", or for a manual claim
 * "ann@web1 (user ann on node web1)". */
void row_describe(const struct row *row, struct text *text);
/* Adds the age of a manual claim, and the time that it has left. */
void row_describe_times(const struct row *row, struct text *text);
/* Adds "; reason: " and its reason, if it has one. */
void row_describe_reason(const struct row *row, struct text *text);
/* Describes the holders of a lock, with ages and reasons, and counts its waiters. For a free lock
 * it describes the file that has its name. */
void rows_describe(const struct rows *holders, const struct rows *waiters,
                   const struct presence *presence, char *ret_text, size_t size);

/* Prints an array with an object for each row. */
void rows_print_json(struct json *json, const char *key, const struct rows *rows);
/* Prints the keys "exists" and "maker", where they are known. */
void presence_print_json(struct json *json, const struct presence *presence);
struct json json_to_stdout(void);
/* Writes a decimal integer as a number, and anything else as a string. */
void json_number_or_string(struct json *json, const char *key, const char *value);

#endif

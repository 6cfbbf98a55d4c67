/*
 * Parses and describes the control files `holders` and `waiters` of a lock.
 *
 * Each line is a "row". It stands for a claim, a waiter, a lockfile, or a delay: the time for which
 * a lock stays unavailable after its holder was lost.
 */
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

/* The processes that fencing would pause and kill if a holder lost its lock.
 * client-tools/reports/fence_forecast.h computes this. */
struct forecast {
    size_t count;
    size_t named;
    char stops[LIMIT_FENCE_NAMED][32];
    char spares[32]; /* the first process that would be left running, or "" */
    /* Why a process is left running, or why none is listed: as a keyword, and as a sentence. Both
     * are NULL if there is nothing to explain. */
    const char *why;
    const char *text;
};

enum row_kind {
    ROW_CLAIM,
    ROW_LOCKFILE, /* a lockfile has no token, and outlives its process */
    ROW_DELAY,
};

struct row {
    enum row_kind kind;
    uint64_t token; /* the fencing token, or 0 if there is none */
    const char *node;
    pid_t pid;   /* 0 if there is no process */
    int64_t uid; /* -1 if there is no user */
    uint64_t seconds;
    const char *file;            /* the file name, with \ooo escapes; see row_decode_file() */
    const char *command;         /* the command name, with unsafe characters escaped */
    char *columns[COLUMN_COUNT]; /* the columns as text, for printing */
    const char *reason;          /* why the lock was taken, escaped like `command`, or NULL */
    const char *holder;          /* the printable holder name of a manual claim, else NULL */
    uint64_t slot;               /* a manual claim's slot number in a lock with a limit, or 0 */
    uint64_t left_s;             /* seconds until a manual claim expires; 0 means never */
    bool deadlock;               /* a waiter that is part of a deadlock */
    bool standby;                /* a waiter that is expected to wait for a long time */
    bool down;                   /* the node of this holder or waiter is down */
    bool expired;                /* a claim whose node has been down for longer than the TTL */
    bool ended;                  /* the holder's process has exited */
    bool unfenced;               /* a lockfile whose holder would not be paused in a network cut */
    bool lost;     /* a lockfile that was taken from its holder, but kept because it was locked */
    bool stays;    /* a lockfile that would not expire, because its holder would not be stopped */
    bool stranded; /* a lockfile that stays, and whose node is down */
    size_t openers_count;
    char (*openers)[40];       /* if `ended`: local processes with the file open */
    struct forecast *forecast; /* what fencing would stop; NULL before forecast_make() */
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
/* Reads the holders that block the lock path. In a lock with a numeric limit, these are the claims
 * on any of its files. */
int rows_read_holders(const struct lock_path *lock_path, struct rows *ret_rows);
/* Reads `holders` and `waiters`, and marks holders whose process has exited. The caller must free
 * both results, even on failure. */
int rows_read_both(const struct lock_path *lock_path, struct rows *ret_holders,
                   struct rows *ret_waiters);
void rows_free(struct rows *rows);
bool row_is_lockfile(const struct row *row);
bool row_is_manual(const struct row *row);
/* The first manual claim, or NULL. */
const struct row *rows_find_manual(const struct rows *holders);
/* Returns the first holder that remains until a person intervenes: a manual claim, or else a
 * lockfile whose process has exited. Returns NULL if there is none. */
const struct row *rows_find_lasting(const struct rows *holders);
bool row_has_holder(const struct row *row, const char *holder);
bool row_is_of_user(const struct row *row, uid_t uid);
/* Whether a row, read from the lock path's directory, applies to the lock path's file. Always true
 * if the lock path has no file. */
bool row_is_of(const struct row *row, const struct lock_path *lock_path);

/* Identifies the local node, whose PIDs this process can look up. The latest lookup is cached,
 * since one process may hold many locks. */
struct own_node {
    char name[80]; /* the node's name; empty if lockfsd is in another PID namespace (container) */
    pid_t last_pid;
    bool last_ended;
};

void own_node_init(struct own_node *own, const struct node_status *status);
/* Like own_node_init(), but first reads the status from the lock path's mount. */
void own_node_read(struct own_node *own, const struct lock_path *lock_path);
/* Sets `ended` in each holder whose process is known to have ended. */
void rows_mark_ended(struct rows *holders, struct own_node *own);
/* For a holder whose process has exited, finds the processes that keep the claim alive through an
 * inherited descriptor. This scans all descriptors on the machine. */
void row_find_openers(const struct lock_path *lock_path, struct row *row);

/* The rows of one file, in a directory where each file is a separate lock. */
struct file_rows {
    const char *file; /* the file name, with \ooo escapes */
    struct rows holders;
    struct rows waiters;
};

/* Iterates over the files that have holders or waiters, in order of name. Zero `cursor` before the
 * first call, which sorts the rows. Returns false at the end. */
bool rows_next_file(const struct rows *holders, const struct rows *waiters,
                    struct file_rows *cursor);

enum { ROW_FILE_BYTES = 4 * LIMIT_PATH_BYTES + 1 };

/* Decodes the escapes in the row's file name into `ret_name`, and returns `ret_name`. */
const char *row_decode_file(const struct row *row, char ret_name[ROW_FILE_BYTES]);

/* Returns the name of the row's user, or "-" for a delay. The result is valid until the next
 * call. */
const char *row_user(const struct row *row);

/* What to do about a lockfile whose holder has ended. */
#define ENDED_ADVICE                                                                               \
    "check that none of its children is still running, then remove the lockfile with 'lockfs "     \
    "break'"

/* What to do about a lockfile whose node is down. */
#define STRANDED_ADVICE                                                                            \
    "its node is down, and the lockfile will stay because its work may be going on there; if you " \
    "know that it is not, free it with 'lockfs break'"

/* A buffer size that suffices for the descriptions below. */
enum { ROWS_WORDS_BYTES = 2048 };

/* Appends a description of the holder: "cp (user ann, PID 7 on node web1)", or for a manual claim
 * "ann@web1 (user ann on node web1)". */
void row_describe(const struct row *row, struct text *text);
/* Adds the age of a manual claim, and the time that it has left. */
void row_describe_times(const struct row *row, struct text *text);
/* Appends "; reason: " and the row's reason, if it has one. */
void row_describe_reason(const struct row *row, struct text *text);
/* Describes the holders of a lock, with ages and reasons, and counts its waiters. For a free lock,
 * it describes any ordinary file that exists under its name. */
void rows_describe(const struct rows *holders, const struct rows *waiters,
                   const struct presence *presence, char *ret_text, size_t size);

/* Prints an array with an object for each row. */
void rows_print_json(struct json *json, const char *key, const struct rows *rows);
/* Prints the file's type and the node that created it as JSON members, if they are known. */
void presence_print_json(struct json *json, const struct presence *presence);
/* Returns a JSON writer that pretty-prints to stdout. */
struct json json_to_stdout(void);
/* Writes a decimal integer as a number, and anything else as a string. */
void json_number_or_string(struct json *json, const char *key, const char *value);

#endif

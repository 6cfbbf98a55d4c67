/*
 * Parses control files that have one JSON object per line, such as `.lockfs/jobs` and
 * `.lockfs/history`. fs/node/control/json_lines.c writes them.
 */
#ifndef RECORD_LINES_H
#define RECORD_LINES_H

#include "client-tools/base/fields.h"
#include "control_file.h"
#include "fs/base/json.h"

/* A value of "kind" that the reader understands, with its required keys. A line that lacks one of
 * them counts as damaged. */
struct record_kind {
    const char *name;
    const char *keys[3];
};

struct record_lines {
    char *rest;                      /* the unread text, which is changed in place */
    const struct record_kind *kinds; /* terminated by an entry with a NULL name */
    size_t number;                   /* the number of the line that was read last */
    size_t damaged;
    size_t first_damaged;  /* the line number of the first damaged line */
    size_t damaged_others; /* damaged lines that do not look like the record of a job's run */
    size_t unknown;        /* lines whose kind is not in `kinds` */
    bool is_stale;         /* the node has no quorum, so the data may be `stale_ms` old */
    int64_t stale_ms;
};

/* Parses one object, and overwrites the line with its keys and decoded values. Members that are
 * neither strings nor integers are left out. Returns false if the line is damaged. */
bool record_parse(char *line, struct fields *ret_fields);
/* Parses the next intact line of a known kind, and counts the lines that it skips. Returns false at
 * the end. */
bool record_lines_next(struct record_lines *lines, struct fields *ret_fields);
/* Prints on stderr what was skipped in `file`, and whether it is stale. Returns the exit code. */
int record_lines_print(const struct record_lines *lines, const char *file);

/* Returns the numeric value of `key`, or `absent` if it is missing or implausibly large. Results
 * can be added, and multiplied by 1000, without overflow. */
int64_t record_number(const struct fields *fields, const char *key, int64_t absent);
/* Prints all fields except `kind` into an open JSON object, and adds the user name after each
 * UID. */
void record_print_json(struct json *json, const struct fields *fields);

/* Explains the `cause` of a "spared" event, that is, why fencing left a process running. An unknown
 * cause is returned unchanged. */
const char *record_spared_text(const char *cause);

/* Prints why `.lockfs/NAME` could not be read, given a negative errno. Returns the exit code. */
int record_file_fail(const char *mount, const char *name, int error);

#endif

/* Selects the events of `.lockfs/history` that `lockfs log` shows, and puts them into words. */
#ifndef LOG_REPORT_H
#define LOG_REPORT_H

#include <stdio.h>

#include "client-tools/control/record_lines.h"

/* Parses a duration before now, "today", "yesterday", a date, a time of day, or both with an
 * optional zone. If a local time occurs twice, the first counts. Returns false for any other text.
 */
bool log_parse_since(const char *text, int64_t now_ms, int64_t *ret_ms);

/* A reader of the history. Its inputs may overlap, and it shows no event twice. */
struct log_reader {
    FILE *out;
    const struct json *json; /* a writer for each line; NULL: sentences go to `out` */
    bool adds_words;         /* JSON also has the sentence of each event, under "words" */
    const char *path;        /* selects this subtree; "/" includes the events of the cluster */
    int64_t since_ms;

    /* The number and the time of the newest event that was read. Both are needed, because the
     * numbers begin anew in a new cluster. */
    uint64_t seq;
    int64_t time_ms;
    size_t matches; /* events of `path`, also those before `since_ms` */
    size_t shown;
};

/* A summary of one text of the history. */
struct log_reading {
    struct record_lines lines;
    uint64_t first_seq; /* of its events; 0: it has none */
    int64_t first_ms;
    uint64_t last_seq;
    int64_t last_ms;
    int64_t plain_ms; /* from when grants and releases are complete; 0: nothing was dropped */
    int64_t notable_ms;
};

/* Shows the events of `text` that are new and selected, unless `reader` is NULL. It changes the
 * text. */
struct log_reading log_read(struct log_reader *reader, char *text);

#endif

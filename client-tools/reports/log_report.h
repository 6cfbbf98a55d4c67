/*
 * Selects the events of `.lockfs/history` that `lockfs log` shows, and formats them as sentences or
 * JSON.
 */
#ifndef LOG_REPORT_H
#define LOG_REPORT_H

#include <stdio.h>

#include "client-tools/control/record_lines.h"

/* Parses the value of --since: a duration before now, "today", "yesterday", a date, a time of day,
 * or a date and time with an optional zone. An ambiguous local time means its first occurrence.
 * Returns false for any other text. */
bool log_parse_since(const char *text, int64_t now_ms, int64_t *ret_ms);

/* The state of a reader of the history. Successive reads may overlap, but no event is shown
 * twice. */
struct log_reader {
    FILE *out;
    const struct json *json; /* copied for each JSON line; if NULL, sentences go to `out` */
    bool adds_words;         /* add each event's sentence to its JSON, as "words" */
    const char *path;        /* selects this subtree; "/" includes the events of the cluster */
    int64_t since_ms;

    /* The sequence number and time of the newest event read so far. Both are needed, because
     * sequence numbers restart in a new cluster. */
    uint64_t seq;
    int64_t time_ms;
    size_t matches; /* events that match `path`, including those before `since_ms` */
    size_t shown;
};

/* A summary of one read of the history. */
struct log_reading {
    struct record_lines lines;
    uint64_t first_seq; /* the first event's sequence number; 0 if there are no events */
    int64_t first_ms;
    uint64_t last_seq;
    int64_t last_ms;
    /* Old events get dropped from the history. It has all grants and releases since `plain_ms`, and
     * all losses, breaks and changes since `notable_ms`. Each is 0 if nothing was dropped. */
    int64_t plain_ms;
    int64_t notable_ms;
};

/* Parses `text` in place, and prints the events that are new and selected. If `reader` is NULL,
 * only returns the summary. */
struct log_reading log_read(struct log_reader *reader, char *text);

#endif

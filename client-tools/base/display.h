/* Formats strings, times and the outcome of a job's run for human readers. */
#ifndef DISPLAY_H
#define DISPLAY_H

#include <stdio.h>

#include "fields.h"

/* Prints `text`, with backslashes and terminal control characters escaped as \ooo. Returns the
 * number of characters printed. If `out` is NULL, only counts them. */
size_t display_text(FILE *out, const char *text);

/* A short ASCII string that can be returned by value. */
struct words {
    char text[48];
};

/* Formats for display_time(). Times include the zone (such as CEST or CET), so that they are
 * unambiguous in the hour that repeats when daylight saving time ends. */
#define DISPLAY_DATE   "%Y-%m-%d"
#define DISPLAY_MINUTE "%Y-%m-%d %H:%M %Z"
#define DISPLAY_SECOND "%Y-%m-%d %H:%M:%S %Z"

/* Formats a Unix time in milliseconds as local time, using a strftime(3) format. */
struct words display_time(const char *format, int64_t ms);
/* Formats a duration in its two largest units, such as "3m05s". A negative duration counts as
 * zero. */
struct words display_duration(int64_t ms);
/* Like display_duration(), for a duration that is only known in whole seconds. */
struct words display_seconds(uint64_t seconds);
/* Describes the outcome of a run, such as "ok" or "exit 3", from its fields `end`, `code` and
 * `overtime`. */
struct words display_end(const struct fields *run);
/* Whether the run exited with status 0 within its time limit. */
bool run_is_ok(const struct fields *run);

#endif

/* How the tool writes texts, times and the end of a run. Pure, except for the time zone. */
#ifndef DISPLAY_H
#define DISPLAY_H

#include <stdio.h>

#include "fields.h"

/* Prints a text, with \ooo for backslashes and for whatever could command a terminal. Returns the
 * number of characters; if `out` is NULL it only counts them. */
size_t display_text(FILE *out, const char *text);

/* A few words of ASCII. */
struct words {
    char text[48];
};

/* Formats for display_time(). The zone distinguishes the hour that repeats in autumn. */
#define DISPLAY_DATE   "%Y-%m-%d"
#define DISPLAY_MINUTE "%Y-%m-%d %H:%M %Z"
#define DISPLAY_SECOND "%Y-%m-%d %H:%M:%S %Z"

/* Unix milliseconds as local time. */
struct words display_time(const char *format, int64_t ms);
/* A duration in its two largest units, such as "3m05s". A negative one counts as zero. */
struct words display_duration(int64_t ms);
/* The same for a time that is known only in whole seconds. */
struct words display_seconds(uint64_t seconds);
/* The outcome of a run by its keys `end`, `code` and `overtime`, such as "ok" or "exit 3". */
struct words display_end(const struct fields *run);
/* Whether display_end() returns "ok". */
bool run_is_ok(const struct fields *run);

#endif

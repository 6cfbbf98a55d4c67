/*
 * Parses and evaluates the five time fields of crontab(5), as Debian's cron interprets them.
 *
 * This module knows nothing about time zones. Its times are "readings": the date and time shown by
 * a wall clock, converted to seconds as if that clock showed UTC.
 */
#ifndef CRONTAB_H
#define CRONTAB_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <time.h>

enum crontab_field {
    CRONTAB_MINUTE,
    CRONTAB_HOUR,
    CRONTAB_DAY,
    CRONTAB_MONTH,
    CRONTAB_WEEKDAY,
    CRONTAB_FIELDS,
};

struct crontab {
    uint64_t values[CRONTAB_FIELDS]; /* per field, a bitmap of the matching values; Sunday is 0 */
    /* Neither day field begins with '*', so a date matches if either its day of the month or its
     * weekday does. */
    bool takes_either_day;
    bool has_fixed_time;  /* neither the minute nor the hour begins with a star */
    time_t longest_gap_s; /* the longest interval between two matching times */
};

/* Parses five fields, or a word such as @daily. If the text is malformed or matches no date,
 * returns false and writes the reason to `ret_problem`. */
bool crontab_parse(const char *text, struct crontab *ret_crontab, char *ret_problem, size_t size);
bool crontab_equals(const struct crontab *a, const struct crontab *b);

enum direction { BACKWARD = -1, FORWARD = 1 };

/* Returns the nearest matching minute at or after `reading` (FORWARD), or at or before it
 * (BACKWARD). */
time_t crontab_seek(const struct crontab *crontab, time_t reading, enum direction direction);

#endif

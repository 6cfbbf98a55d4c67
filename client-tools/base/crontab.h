/*
 * The five time fields of crontab(5), as Debian's cron reads them. This file is pure and knows no
 * time zone. Its times are readings of a clock, in seconds since that showed the beginning of 1970.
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
    uint64_t values[CRONTAB_FIELDS]; /* a bit for each number; Sunday is 0 */
    bool takes_either_day;           /* neither field for days begins with a star */
    bool has_fixed_time;             /* neither the minute nor the hour begins with a star */
    time_t longest_gap_s;            /* between two readings that match */
};

/* Reads five fields, or a word such as @daily. If the text is wrong or matches no date, this
 * returns false and writes the reason. */
bool crontab_parse(const char *text, struct crontab *ret_crontab, char *ret_problem, size_t size);
bool crontab_equals(const struct crontab *a, const struct crontab *b);

enum direction { BACKWARD = -1, FORWARD = 1 };

/* Returns the nearest whole minute that matches, from `reading` on in that direction. */
time_t crontab_seek(const struct crontab *crontab, time_t reading, enum direction direction);

#endif

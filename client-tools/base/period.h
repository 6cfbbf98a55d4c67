/* The periods of `lockfs run --once-per`. Pure, except for the time zone and period_now(). */
#ifndef PERIOD_H
#define PERIOD_H

#include <time.h>

#include "crontab.h"
#include "fs/base/limits.h"

/* It has a number of months, a number of seconds, or the expression of a crontab. */
struct period {
    int months;
    time_t seconds;
    char expression[LIMIT_EXPRESSION_BYTES + 1];
    struct crontab crontab; /* what `expression` means */
};

/* "minute", "hour", "day", "week", "month", a duration of whole seconds, or the time fields of a
 * crontab, such as "0 3 * * 1-5" or "@daily". */
bool period_parse(const char *text, struct period *ret_period);
/* Why period_parse() refuses a text, as words that follow it. They are valid until the next call.
 */
const char *period_problem(const char *text);
/* Whether a text means this period, however it is spelled. */
bool period_is(const struct period *period, const char *text);
bool period_has_expression(const struct period *period);

/* Writes a text that period_is() accepts. An expression that does not fit becomes a mere word. */
void period_write(const struct period *period, char *ret_text, size_t size);

/* Unix seconds. `end` is the first second of the next period. */
struct interval {
    time_t begin;
    time_t end;
};

#define PERIOD_NEVER ((time_t)-1)

/*
 * Returns the period that contains `at`. Periods follow the local clock, as cron does, and each
 * second belongs to exactly one. Days begin at midnight and weeks on Monday. If the clock skips the
 * beginning of a period, the period begins when the clock jumps. If the clock repeats an hour,
 * periods of up to an hour are repeated too, and a longer one lasts longer.
 *
 * The period of an expression lasts from one time at which cron starts the job to the next. A job
 * with a fixed time is due when the clock jumps over that time, and only once if the clock repeats
 * it. A job whose minute or hour begins with a star is due whenever the clock shows its time. If
 * the clock always skips that, the period ends at PERIOD_NEVER.
 */
struct interval period_around(const struct period *period, time_t at);
/* Returns the time that decides the period of a job that was started at `now`. That is `now`, or
 * the beginning of the next period if that is only a moment away: the clock of a scheduler may be a
 * little ahead of the machine on which it starts the job. */
time_t period_due(const struct period *period, time_t now);
/* Whether the period is the same in all time zones. */
bool period_ignores_time_zone(const struct period *period);

/* How long a period can last, apart from summer time. */
time_t period_longest_s(const struct period *period);
/* A time by which the period of a job that was started at `now` is over in every time zone. */
time_t period_latest_end(const struct period *period, time_t now);

/* The wall clock. time(2) may lag by a tick, and so still show the period before. */
time_t period_now(void);

#endif

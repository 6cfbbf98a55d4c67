/*
 * The periods of `lockfs run --once-per`: parses them, and computes when each begins and ends in
 * the process's time zone.
 */
#ifndef PERIOD_H
#define PERIOD_H

#include <time.h>

#include "crontab.h"
#include "fs/base/limits.h"

/* A period has one of three forms: a number of months, a number of seconds, or a crontab
 * expression. */
struct period {
    int months;
    time_t seconds;
    char expression[LIMIT_EXPRESSION_BYTES + 1];
    struct crontab crontab; /* the parsed form of `expression` */
};

/* Parses "minute", "hour", "day", "week", "month", a duration in whole seconds, or a crontab
 * expression such as "0 3 * * 1-5" or "@daily". */
bool period_parse(const char *text, struct period *ret_period);
/* Explains why period_parse() rejects `text`, as a phrase to print after it ("is not ..."). The
 * result is valid until the next call. */
const char *period_problem(const char *text);
/* Whether `text` describes `period`, in any spelling. For example, "hour" and "60m" are the
 * same. */
bool period_is(const struct period *period, const char *text);
bool period_has_expression(const struct period *period);

/* Formats the period so that period_is() recognizes it. An expression that does not fit is replaced
 * by the word "crontab". */
void period_write(const struct period *period, char *ret_text, size_t size);

/* The bounds of one period, as Unix times in seconds. `end` is the first second of the next
 * period. */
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
/* Returns the time to pass to period_around() for a job that was started at `now`. This is normally
 * `now`. If the next period is only a moment away, the result is the beginning of that period,
 * because a scheduler's clock may be slightly ahead of the machine on which it starts the job. */
time_t period_due(const struct period *period, time_t now);
/* Whether the period is the same in all time zones. */
bool period_ignores_time_zone(const struct period *period);

/* Returns the maximum length of the period in seconds, ignoring daylight saving time. */
time_t period_longest_s(const struct period *period);
/* For a job that was started at `now`, returns an upper bound for the end of its period. The bound
 * holds in every time zone. */
time_t period_latest_end(const struct period *period, time_t now);

/* Returns the current Unix time. time(2) is unsuitable, because it may lag by a tick and still fall
 * into the previous period. */
time_t period_now(void);

#endif

/* The periods of `lockfs run --once-per`. Pure, except for the time zone and period_now(). */
#ifndef PERIOD_H
#define PERIOD_H

#include <stdbool.h>
#include <stddef.h>
#include <time.h>

struct period {
    int months; /* 0: `seconds` counts */
    time_t seconds;
};

/* "minute", "hour", "day", "week", "month", or a duration of whole seconds. */
bool period_parse(const char *text, struct period *ret_period);

/* Writes a text that period_parse() reads. */
void period_write(const struct period *period, char *ret_text, size_t size);

/* Unix seconds. `end` is the first second of the next period. */
struct interval {
    time_t begin;
    time_t end;
};

/*
 * Returns the period that contains `at`. Periods follow the local clock, as cron does, and each
 * second belongs to exactly one. Days begin at midnight and weeks on Monday. If the clock skips the
 * beginning of a period, the period begins when the clock jumps. If the clock repeats an hour,
 * periods of up to an hour are repeated too, and a longer one lasts longer.
 */
struct interval period_around(const struct period *period, time_t at);
/* Returns the time that decides the period of a job that was started at `now`. That is `now`, or
 * the beginning of the next period if that is only a moment away: the clock of a scheduler may be a
 * little ahead of the machine on which it starts the job. */
time_t period_due(const struct period *period, time_t now);
/* Whether the period is the same in all time zones. */
bool period_ignores_zone(const struct period *period);

/* A time by which the period of a job that was started at `now` is over in every time zone. */
time_t period_latest_end(const struct period *period, time_t now);

/* The wall clock. time(2) may lag by a tick, and so still show the period before. */
time_t period_now(void);

#endif

/*
 * Decides whether a "start", which is one invocation of `lockfs run --once-per`, runs the job,
 * sleeps or gives up. Usually every node starts the job at the same time. One of them runs it, and
 * the others wait so that they can take over if that attempt fails.
 */
#include "once_per.h"

#include <sys/param.h>

#include "fs/base/exit_codes.h"

enum {
    /* The default pause between attempts is 1/PAUSE_PARTS of the period: a minute for a daily
     * job. */
    PAUSE_PARTS = 24 * 60,
    PAUSE_MS_MIN = 1000,
    PAUSE_MS_MAX = 5 * 60 * 1000,
    /* An invocation that cannot wait in the lock's queue polls instead, at intervals of
     * 1/POLL_PARTS of the job's period. */
    POLL_PARTS = 40,
    POLL_MS_MIN = 200,
    POLL_MS_MAX = 2000,
    /* The node whose attempt failed pauses up to this much longer, so that any other node goes
     * first. */
    YIELD_MS_MAX = POLL_MS_MAX + 1000,
    /* How long another start of the same job may hold the lock before its run appears in the
     * record. */
    SETTLE_MS = 10000,
};

static int64_t ms_of(time_t seconds)
{
    return (int64_t)seconds * 1000;
}

static int64_t length_ms(const struct once_per *start)
{
    return ms_of(start->period.end - start->period.begin);
}

int64_t once_per_pause_ms(int64_t given_ms, struct interval period)
{
    if (given_ms != PAUSE_NOT_GIVEN)
        return given_ms;
    return MIN(MAX(ms_of(period.end - period.begin) / PAUSE_PARTS, PAUSE_MS_MIN), PAUSE_MS_MAX);
}

static int64_t pause_of(const struct once_per *start)
{
    return once_per_pause_ms(start->rules.pause_ms, start->period);
}

static int64_t poll_ms(const struct once_per *start)
{
    if (start->period.end == 0)
        return POLL_MS_MAX;
    return MIN(MAX(length_ms(start) / POLL_PARTS, POLL_MS_MIN), POLL_MS_MAX);
}

static void set_timeout(struct once_per *start, int64_t from_ms)
{
    start->timeout_ms = start->rules.wait_ms < 0 ? INT64_MAX : from_ms + start->rules.wait_ms;
}

struct once_per once_per_begin(const struct once_per_rules *rules, time_t latest_end,
                               struct moment now)
{
    struct once_per start = {.rules = *rules, .last_chance_ms = ms_of(latest_end)};

    set_timeout(&start, now.steady_ms);
    return start;
}

static bool is_over(const struct once_per *start, struct moment now)
{
    return start->period.end != 0 && now.wall_ms >= ms_of(start->period.end);
}

/* An invocation may wait in the lock's queue only until its timeout or the end of its period. Since
 * all invocations follow this rule, any invocation of the job that is still queued after our period
 * must belong to a later period. A run with --by-hand may wait beyond the end of its period, since
 * it may be making up for a past period. */
bool once_per_may_queue(const struct once_per *start, struct moment now)
{
    return now.steady_ms < start->timeout_ms && (start->rules.is_by_hand || !is_over(start, now));
}

/* Building decisions */

static const struct decision proceed = {.action = ACTION_PROCEED};

static struct decision sleep_for(int64_t ms, enum once_per_reason reason)
{
    return (struct decision){.action = ACTION_SLEEP, .reason = reason, .sleep_ms = ms};
}

static int status_of(enum once_per_reason reason)
{
    switch (reason) {
    case REASON_DONE:
    case REASON_RUNNING:
    case REASON_SUPERSEDED:
        return EXIT_NOT_ACQUIRED;
    case REASON_FROZEN:
        return EXIT_FROZEN;
    case REASON_OUTAGE:
        return EXIT_UNAVAILABLE;
    default:
        return EXIT_NOT_DONE;
    }
}

static struct decision give_up(const struct once_per *start, enum once_per_reason reason)
{
    const int status = status_of(reason);
    /* After our own failed attempt no further message is needed, unless a different job turns out
     * to share the lock. */
    const bool is_silent = start->failed != 0
                               ? reason != REASON_OTHER_JOB && reason != REASON_OTHER_LENGTH
                               : status == EXIT_NOT_ACQUIRED || status == EXIT_FROZEN;

    return (struct decision){.action = ACTION_GIVE_UP,
                             .reason = reason,
                             .status = start->failed != 0 ? STATUS_OF_ATTEMPT : status,
                             .is_silent = is_silent && !start->rules.is_by_hand};
}

/* Returns the decision to give up for `reason`, because the cluster's record shows that another run
 * is doing the job or has done it. If that run has a different period length or command, the reason
 * becomes REASON_OTHER_LENGTH or REASON_OTHER_JOB instead. */
static struct decision rely_on_record(const struct once_per *start, const struct job_facts *facts,
                                      enum once_per_reason reason)
{
    const struct job_record *record = &facts->record;

    if (record->has_other_length)
        return give_up(start, REASON_OTHER_LENGTH);
    if (record->identity != 0 && record->identity != facts->identity && !start->rules.is_by_hand)
        return give_up(start, REASON_OTHER_JOB);
    return give_up(start, reason);
}

/* Handling events */

static struct decision after_outage(const struct once_per *start, struct moment now)
{
    const int64_t retry_ms = start->rules.retry_ms != 0 ? start->rules.retry_ms : poll_ms(start);

    if (now.steady_ms + retry_ms >= start->timeout_ms ||
        (start->rules.is_by_hand ? start->rules.retry_ms == 0
                                 : now.wall_ms >= start->last_chance_ms))
        return give_up(start, REASON_OUTAGE);
    return sleep_for(retry_ms, REASON_OUTAGE);
}

/* Extends the deadline for beginning an attempt to at least one pause plus one period from now.
 * This is called whenever an attempt is seen running or ending, so that this invocation can take
 * over from a failed attempt even after the period has ended. */
static void extend_deadline(struct once_per *start, struct moment now)
{
    start->last_chance_ms =
        MAX(start->last_chance_ms, now.wall_ms + pause_of(start) + length_ms(start));
}

/* Handles the failure of our own attempt. The pause before the next one begins later, when the
 * record shows that this attempt has ended. */
static struct decision after_failure(struct once_per *start, bool is_repeatable, struct moment now)
{
    start->failed = start->attempt;
    start->attempts_begun = start->attempts_ended + 1;
    if (!is_repeatable || start->rules.wait_ms == 0 || start->rules.is_by_hand ||
        start->attempt >= start->rules.attempts)
        return give_up(start, REASON_NONE);
    extend_deadline(start, now);
    set_timeout(start, now.steady_ms + pause_of(start) + YIELD_MS_MAX);
    return sleep_for(0, REASON_NONE);
}

/* Returns the job's record if it is ours and describes our period, and otherwise an empty
 * record. */
static const struct job_record *own_record(const struct job_facts *facts)
{
    static const struct job_record none = {.attempts = 0};
    const struct job_record *record = &facts->record;

    return !record->is_foreign && record->period.begin == facts->period.begin &&
                   record->period.end == facts->period.end
               ? record
               : &none;
}

/* Updates the attempt counters and deadlines of `start` from the job's record in `facts`. Clocks
 * differ between nodes, so if an attempt ends while we are watching, the pause after it is timed by
 * our own clock. If the record now describes another period, all attempts in our period have
 * ended. */
static void take_facts(struct once_per *start, const struct job_facts *facts, struct moment now)
{
    const struct job_record *record = own_record(facts);
    /* Reset the state on the first call, and whenever our period changes, which can happen if
     * another node sets the job's time zone. */
    const bool is_first =
        start->period.begin != facts->period.begin || start->period.end != facts->period.end;

    if (is_first) {
        start->period = facts->period;
        start->last_chance_ms = ms_of(facts->period.end);
        start->attempts_begun = start->attempts_ended = 0;
    }
    start->attempts_begun = MAX(start->attempts_begun, record->attempts);
    const uint32_t ended =
        record->attempts != 0 ? record->attempts - record->is_running : start->attempts_begun;

    if (ended > start->attempts_ended)
        start->pause_from_ms = is_first ? record->last_stop_ms : now.wall_ms;
    if (ended > start->attempts_ended || record->is_running)
        extend_deadline(start, now);
    start->pause_from_ms = MIN(start->pause_from_ms, now.wall_ms);
    start->attempts_ended = MAX(start->attempts_ended, ended);
    start->attempt = MAX(record->attempts_used, start->failed) + 1;
}

/* Checks whether the period still needs an attempt and has attempts left. Returns `proceed`, or the
 * decision to give up. */
static struct decision check_attempts(const struct once_per *start, enum once_per_event event,
                                      const struct job_facts *facts)
{
    const struct job_record *record = own_record(facts);

    if (event == ONCE_PER_DONE || record->is_done)
        return facts->record.is_done_early ? give_up(start, REASON_DONE_EARLY)
                                           : rely_on_record(start, facts, REASON_DONE);
    if (record->is_broken && !start->rules.is_by_hand)
        return give_up(start, REASON_BROKEN);
    if (event == ONCE_PER_USED_UP)
        return give_up(start, REASON_USED_UP);
    if (record->attempts_used < start->rules.attempts || start->rules.is_by_hand)
        return proceed;
    if (!record->is_running)
        return give_up(start, REASON_USED_UP);
    /* The last permitted attempt is running elsewhere. If an attempt of ours has already failed,
     * give up now. Otherwise keep waiting, in order to report how the last attempt ends. */
    return start->failed != 0 ? give_up(start, REASON_RUNNING) : proceed;
}

/* Decides whether this invocation may still take over the job although its period has ended.
 * Returns `proceed` if so. */
static struct decision check_lateness(struct once_per *start, const struct job_facts *facts,
                                      struct moment now)
{
    const struct job_record *record = &facts->record;
    /* Give way to a start of a later period only after seeing it in the queue twice in a row. The
     * first time, the waiter may be our own cancelled request. */
    const bool is_replaced = start->saw_successor && facts->same_job_waits;

    start->saw_successor = facts->same_job_waits;
    if (record->period.begin >= start->period.end && ms_of(record->period.begin) <= now.wall_ms)
        return (record->is_running || record->is_done) && !record->is_foreign
                   ? rely_on_record(start, facts, REASON_SUPERSEDED)
                   : give_up(start, REASON_TOO_LATE);
    if (start->rules.is_by_hand)
        return proceed;
    if (own_record(facts)->is_running)
        return is_replaced ? rely_on_record(start, facts, REASON_RUNNING) : proceed;
    if (facts->holder == HOLDER_MANUAL)
        return give_up(start, REASON_FROZEN);
    return is_replaced || now.wall_ms >= start->last_chance_ms ? give_up(start, REASON_TOO_LATE)
                                                               : proceed;
}

static struct decision after_refusal(struct once_per *start, const struct job_facts *facts,
                                     struct moment now)
{
    if (now.steady_ms < start->timeout_ms)
        return sleep_for(MIN(poll_ms(start), start->timeout_ms - now.steady_ms), REASON_HELD);
    if (facts->record.is_running && !facts->record.is_foreign)
        return rely_on_record(start, facts, REASON_RUNNING);
    if (facts->holder == HOLDER_MANUAL)
        return give_up(start, REASON_FROZEN);
    if (start->settled_ms == 0)
        start->settled_ms = now.steady_ms + SETTLE_MS;
    if ((facts->holder == HOLDER_SAME_JOB || facts->holder == HOLDER_UNKNOWN) &&
        now.steady_ms < start->settled_ms)
        return sleep_for(POLL_MS_MIN, REASON_NONE);
    return give_up(start, REASON_HELD);
}

static struct decision check_pause(const struct once_per *start, const struct job_record *record,
                                   struct moment now)
{
    const int64_t pause_ms = pause_of(start);
    const int64_t yield_ms =
        start->failed == start->attempt - 1 && start->failed != 0 ? MIN(pause_ms, YIELD_MS_MAX) : 0;
    const int64_t left_ms = start->pause_from_ms + pause_ms + yield_ms - now.wall_ms;

    if (start->attempts_ended == 0 || record->is_running || left_ms <= 0 || start->rules.is_by_hand)
        return proceed;
    return now.steady_ms + left_ms < start->timeout_ms ? sleep_for(left_ms, REASON_PAUSE)
                                                       : give_up(start, REASON_PAUSE);
}

struct decision once_per_decide(struct once_per *start, enum once_per_event event,
                                const struct job_facts *facts, struct moment now)
{
    if (event == ONCE_PER_OUTAGE)
        return after_outage(start, now);
    if (event == ONCE_PER_FAILED || event == ONCE_PER_UNREPEATABLE)
        return after_failure(start, event == ONCE_PER_FAILED, now);

    take_facts(start, facts, now);
    struct decision decision = check_attempts(start, event, facts);
    if (decision.action == ACTION_PROCEED && is_over(start, now) && event != ONCE_PER_HELD)
        decision = check_lateness(start, facts, now);
    if (decision.action != ACTION_PROCEED)
        return decision;
    if (event == ONCE_PER_HELD)
        return after_refusal(start, facts, now);
    /* Request the lock even if the record shows a running attempt. If its node has died, only a
     * request ends the expired claim (rule C3). */
    return check_pause(start, own_record(facts), now);
}

/* Tests decisions of `lockfs run --once-per` that the random runs of test_job_year rarely reach. */
#include "client-tools/run/once_per.h"
#include "tests/lib/tap.h"

enum { DAY_S = 86400, PAUSE_MS = 60000, YIELD_MS = 3000 };

static const struct once_per_rules rules = {.attempts = 2, .pause_ms = PAUSE_MS, .wait_ms = -1};
static const struct interval today = {DAY_S, (time_t)2 * DAY_S};
static const struct interval tomorrow = {(time_t)2 * DAY_S, (time_t)3 * DAY_S};

/* This machine's clock is behind, so another one has already run the job for tomorrow. */
static const struct moment now = {.wall_ms = (2 * DAY_S - 100) * INT64_C(1000), .steady_ms = 1};

static struct decision decide(struct once_per *start, enum once_per_event event,
                              struct job_record record)
{
    const struct job_facts facts = {.period = today, .record = record};

    return once_per_decide(start, event, &facts, now);
}

static int64_t sleep_behind_tomorrow(struct once_per *start)
{
    const struct job_record record = {.period = tomorrow, .attempts = 1, .attempts_used = 1};

    return decide(start, ONCE_PER_FOUND, record).sleep_ms;
}

static void test_record_of_later_period(void)
{
    const struct job_record none = {.attempts = 0};
    const struct job_record running = {
        .period = today, .attempts = 1, .attempts_used = 1, .is_running = true};
    struct once_per start = once_per_begin(&rules, today.end, now);

    decide(&start, ONCE_PER_GRANTED, none);
    decide(&start, ONCE_PER_FAILED, none);
    tap_equal(sleep_behind_tomorrow(&start), PAUSE_MS + YIELD_MS,
              "a start pauses after its own attempt, though the record no longer tells of it");

    start = once_per_begin(&rules, today.end, now);
    decide(&start, ONCE_PER_FOUND, running);
    tap_equal(sleep_behind_tomorrow(&start), PAUSE_MS,
              "a start that has seen an attempt run pauses");

    start = once_per_begin(&rules, today.end, now);
    decide(&start, ONCE_PER_FOUND, none);
    tap_equal(sleep_behind_tomorrow(&start), 0, "a start that knows of no attempt does not pause");
}

static void test_attempt_outlasts_period(void)
{
    const struct moment late = {.wall_ms = now.wall_ms + 200000, .steady_ms = 200001};
    const struct job_facts facts = {
        .period = today,
        .record = {.period = today, .attempts = 1, .attempts_used = 1, .is_running = true}};
    struct once_per start = once_per_begin(&rules, today.end, now);

    tap_equal(once_per_decide(&start, ONCE_PER_FOUND, &facts, late).action, ACTION_PROCEED,
              "a start requests the lock of a running attempt after its period has ended");
    tap_equal(once_per_decide(&start, ONCE_PER_HELD, &facts, late).action, ACTION_SLEEP,
              "the start keeps waiting if that request is refused");
}

int main(void)
{
    test_attempt_outlasts_period();
    test_record_of_later_period();
    return tap_done();
}

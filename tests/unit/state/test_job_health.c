/*
 * Tests when a periodic job counts as overdue or paused (rule C25). All times are relative to
 * midnight UTC on a Monday.
 */
#include <stdlib.h>

#include "fs/state/jobs/job_health.h"
#include "tests/lib/root_rig.h"
#include "tests/lib/span_of.h"
#include "tests/lib/tap.h"

enum { MINUTE = 60, HOUR = 3600, DAY = 24 * HOUR, LEEWAY = 5 * MINUTE, PAUSE = HOUR, HANDLE = 1 };
enum { MON, TUE, WED, THU, FRI, SAT, SUN, NEXT_MON };

#define MONDAY_S INT64_C(1792368000)

static int64_t at(int day, int hour)
{
    return MONDAY_S + (int64_t)day * DAY + (int64_t)hour * HOUR;
}

static void set_clock(int64_t now_s)
{
    root.now_ms = now_s * 1000;
}

static void begin_test(void)
{
    root_begin(&table_fixture_limits);
}

static const struct job *the_job(void)
{
    return lock_table_next_job(root.fixture->table, 0);
}

static struct job_health health(void)
{
    return lock_table_job_health(root.fixture->table, the_job(), root.now_ms / 1000);
}

static struct run_begin daily(int day, int hour)
{
    return (struct run_begin){.due_s = at(day, hour),
                              .period_begin_s = at(day, 0),
                              .period_end_s = at(day + 1, 0),
                              .attempts = 2,
                              .flags = RUN_MAY_WRITE,
                              .period = span_of("day"),
                              .zone = span_of("UTC"),
                              .retry_pause_s = PAUSE};
}

static struct run_begin on_weekday(int day)
{
    struct run_begin begin = daily(day, 3);
    begin.period_begin_s = at(day, 3);
    begin.period_end_s = at(day == FRI ? NEXT_MON : day + 1, 3);
    begin.expression = span_of("0 3 * * 1-5");
    begin.longest_gap_s = 3 * DAY;
    return begin;
}

static void start(struct run_begin begin)
{
    set_clock(begin.due_s);
    const uint64_t token = (uint64_t)root_flock(root_open("job"), HANDLE);
    if (root_submit((struct command){.type = COMMAND_BEGIN_RUN, .token = token, .begin = begin}))
        abort();
}

/* A run takes a minute. */
static void finish(uint8_t code)
{
    const struct job *job =
        lock_table_find_job(root.fixture->table, LOCK_TABLE_ROOT, span_of("job"), root.user, false);
    const struct run *run = lock_table_previous_run(root.fixture->table, job, NULL);
    root.now_ms += (int64_t)MINUTE * 1000;
    root_submit((struct command){
        .type = COMMAND_END_RUN,
        .token = run->token,
        .outcome = {
            .begin_seq = run->begin_seq, .end = RUN_EXITED, .code = code, .stop_ms = root.now_ms}});
    root_close(HANDLE);
}

static void run(struct run_begin begin, uint8_t code)
{
    start(begin);
    finish(code);
}

static void change_pause(enum command_type type, int64_t now_s)
{
    char name[INODE_LOCK_NAME_BYTES];
    set_clock(now_s);
    const int64_t inode = root_open("job");
    const int64_t token = type == COMMAND_KEEP ? root_flock(inode, HANDLE) : 0;
    if (root_submit((struct command){.type = type,
                                     .lock = LOCK_TABLE_ROOT,
                                     .name = inode_lock_name((uint64_t)inode, name),
                                     .handle = HANDLE,
                                     .token = (uint64_t)token,
                                     .manual.holder = span_of("me")}) < 0)
        abort();
}

static void test_due_times(void)
{
    begin_test();
    run(on_weekday(THU), 0);
    tap_equal(health().deadline_s, at(FRI, 3) + LEEWAY, "a job is expected at its next due time");
    run(on_weekday(FRI), 0);
    tap_equal(health().deadline_s, at(NEXT_MON, 3) + LEEWAY, "a weekday job has the weekend off");
    start(on_weekday(NEXT_MON + 1));
    tap_equal(health().deadline_s, at(NEXT_MON, 3) + LEEWAY,
              "a missed due time counts while the next run is in progress");
    finish(0);
    tap_equal(health().deadline_s, at(NEXT_MON + 2, 3) + LEEWAY, "a success ends the alarm");
}

static void test_attempts(void)
{
    begin_test();
    start(daily(MON, 3));
    tap_equal(health().deadline_s, at(TUE, 3) + LEEWAY, "a first run may last a whole period");
    finish(1);
    tap_equal(health().deadline_s, at(MON, 3) + MINUTE + PAUSE + LEEWAY,
              "the pause between attempts is no alarm");
    run(daily(MON, 4), 1);
    tap_equal(health().deadline_s, at(MON, 4) + MINUTE, "the last failure is an alarm at once");
    for (int day = TUE; day < 3 * LIMIT_JOB_RUNS; day++)
        run(daily(day, 3), 1);
    tap_ok(health().deadline_s < root.now_ms / 1000 - DAY, "a job that always fails stays overdue");
}

static void test_hangs(void)
{
    begin_test();
    run(daily(MON, 3), 0);
    start(daily(TUE, 3));
    tap_equal(health().deadline_s, at(TUE, 15) + LEEWAY, "a short job hangs after half a period");
    set_clock(at(TUE, 13) - MINUTE);
    finish(0);
    start(daily(WED, 3));
    tap_equal(health().deadline_s, at(WED, 23) + LEEWAY, "a long job may take twice its time");
}

static void test_plain_periods(void)
{
    begin_test();
    run(daily(MON, 3), 0);
    tap_equal(health().deadline_s, at(TUE, 4) + LEEWAY,
              "a daily job is expected at its usual time, and an hour later for summer time");
    run(daily(TUE, 0), 0);
    tap_equal(health().deadline_s, at(WED, 4) + LEEWAY, "one early run does not move that time");
    run(daily(WED + 100, 3), 0);
    set_clock(at(WED, 1));
    tap_equal(health().deadline_s, at(WED, 4) + LEEWAY, "a success in the future hides nothing");
}

static void test_first_try(void)
{
    struct run_begin tried = daily(MON, 10);

    begin_test();
    tried.due_s += 17 * MINUTE + 33;
    run(tried, 0);
    tap_equal(health().deadline_s, at(WED, 1) + LEEWAY,
              "a first try by a person does not tell when cron starts the job");
    run(daily(TUE, 22), 0);
    tap_equal(health().deadline_s, at(WED, 23) + LEEWAY, "the first start by cron does");
}

static void test_pauses(void)
{
    begin_test();
    run(on_weekday(MON), 0);
    change_pause(COMMAND_KEEP, at(MON, 10));
    tap_ok(health().is_paused && !health().deadline_s, "a paused job has no deadline");
    change_pause(COMMAND_GIVE_BACK, at(MON, 11));
    tap_equal(health().deadline_s, at(TUE, 3) + LEEWAY, "a pause between due times moves nothing");
    change_pause(COMMAND_KEEP, at(MON, 12));
    change_pause(COMMAND_GIVE_BACK, at(WED, 12));
    tap_equal(health().deadline_s, at(SAT, 13) + LEEWAY, "due times in a pause are excused");
    tap_ok(root_restore_backup() && health().deadline_s == at(SAT, 13) + LEEWAY,
           "a backup keeps the pause and the schedule");
    run(on_weekday(THU), 1);
    tap_equal(health().deadline_s, at(THU, 3) + MINUTE + PAUSE + LEEWAY,
              "a failure after a pause is not excused");
    run(on_weekday(FRI), 0);
    change_pause(COMMAND_KEEP, at(NEXT_MON, 10));
    change_pause(COMMAND_GIVE_BACK, at(NEXT_MON, 11));
    tap_equal(health().deadline_s, at(NEXT_MON, 3) + LEEWAY,
              "a due time before a pause is not excused");
}

/* Returns the deadline of root's job, which ran on Monday, after a user's first run. */
static int64_t deadline_beside_user(uint8_t roots_code, int users_day)
{
    begin_test();
    root.user = 0;
    run(on_weekday(MON), roots_code);
    root.user = 1000;
    run(daily(users_day, 12), 0);
    set_clock(at(SUN, 0));
    return health().deadline_s;
}

static void test_trials(void)
{
    tap_equal(deadline_beside_user(0, MON), 0, "root's trial is not expected to run again");
    tap_equal(deadline_beside_user(0, TUE), at(TUE, 3) + LEEWAY,
              "a user's run leaves root's job overdue");
    tap_equal(deadline_beside_user(1, MON), at(MON, 3) + MINUTE + PAUSE + LEEWAY,
              "a user's run does not excuse root's failure");

    begin_test();
    root.user = 0;
    root_open("job");
    root.user = 1000;
    run(daily(MON, 2), 0);
    root.user = 0;
    start(daily(MON, 3));
    const struct job *roots = lock_table_job_namesake(root.fixture->table, the_job());
    tap_ok(lock_table_job_is_trial(root.fixture->table, roots, at(MON, 4)),
           "root's run beside a user's job begins as a trial");
    tap_ok(!lock_table_job_is_trial(root.fixture->table, roots, at(TUE, 4)),
           "a run that hangs is no trial");
    finish(1);
    roots = lock_table_job_namesake(root.fixture->table, the_job());
    tap_ok(!lock_table_job_is_trial(root.fixture->table, roots, root.now_ms / 1000),
           "a failed run is no trial, even before its deadline");
}

int main(void)
{
    test_due_times();
    test_attempts();
    test_hangs();
    test_plain_periods();
    test_first_try();
    test_pauses();
    test_trials();
    tap_equal(root_wrong_snapshots, 0, "each snapshot gives the same table, and has its size");
    root_end();
    return tap_done();
}

/*
 * Tests the records of jobs in the lock table (rule C25). After the individual cases, random
 * commands are checked against an oracle that remembers every run. SEED=n repeats them, and
 * ROUNDS=n runs more.
 */
#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <time.h>

#include "fs/state/jobs/jobs.h"
#include "fs/state/saving/backup.h"
#include "fs/state/saving/description.h"
#include "fs/wire/format.h"
#include "tests/lib/random_below.h"
#include "tests/lib/root_rig.h"
#include "tests/lib/span_of.h"
#include "tests/lib/tap.h"

enum { DAY_S = 86400, TODAY = 20000, ALICE = 1000, BOB = 1001, HANDLE = 1 };

static struct lock_table *table(void)
{
    return root.fixture->table;
}

static void begin_test(void)
{
    root_begin(&table_fixture_limits);
    root.now_ms = ((int64_t)TODAY * DAY_S + 100) * 1000;
}

/* Day 0 stands for a run that is only recorded. */
static struct run_begin on_day(int64_t day)
{
    if (!day)
        return (struct run_begin){.due_s = root.now_ms / 1000, .flags = RUN_MAY_WRITE};
    return (struct run_begin){day * DAY_S + 60, day * DAY_S,    (day + 1) * DAY_S,     2,
                              RUN_MAY_WRITE,    span_of("day"), .zone = span_of("UTC")};
}

static int64_t begin_run(int64_t token, struct run_begin begin)
{
    return root_submit(
        (struct command){.type = COMMAND_BEGIN_RUN, .token = (uint64_t)token, .begin = begin});
}

/* Of the latest run under a claim. */
static uint64_t begin_seq_of(int64_t token)
{
    const struct lock_table *table = root.fixture->table;
    for (const struct job *job = lock_table_next_job(table, 0); job;
         job = lock_table_next_job(table, job->id))
        for (const struct run *run = lock_table_previous_run(table, job, NULL); run;
             run = lock_table_previous_run(table, job, run))
            if (run->token == (uint64_t)token)
                return run->begin_seq;
    return 0;
}

static void end_run(int64_t token, enum run_end end, uint8_t code)
{
    root_submit((struct command){
        .type = COMMAND_END_RUN,
        .token = (uint64_t)token,
        .outcome = {
            .begin_seq = begin_seq_of(token), .end = end, .code = code, .stop_ms = root.now_ms}});
}

static int64_t hold(const char *path)
{
    return root_flock(root_open(path), HANDLE);
}

/* A whole run. Returns the result of its beginning. */
static int64_t run_with(const char *path, struct run_begin begin, uint8_t code)
{
    const int64_t token = hold(path);
    const int64_t error = begin_run(token, begin);
    end_run(token, RUN_EXITED, code);
    root_close(HANDLE);
    return error;
}

static int64_t run(const char *path, int64_t day, uint8_t code)
{
    return run_with(path, on_day(day), code);
}

static int64_t forget(const char *path)
{
    return root_submit((struct command){.type = COMMAND_FORGET_JOB, .forget.path = span_of(path)});
}

static const struct job *job_of(const char *name)
{
    return lock_table_find_job(table(), LOCK_TABLE_ROOT, span_of(name), 0, true);
}

/* Returns how many runs a job has kept, and the last one. */
static unsigned kept_runs(const struct job *job, struct run *ret_last)
{
    unsigned count = 0;
    *ret_last = (struct run){.end = RUN_UNDONE};
    for (const struct run *next; job && (next = lock_table_next_run(table(), job, ret_last->id));
         count++)
        *ret_last = *next;
    return count;
}

static enum run_end last_end(const char *name)
{
    struct run last;
    kept_runs(job_of(name), &last);
    return last.end;
}

static void expire(uint64_t node, int64_t token)
{
    root_submit((struct command){.type = COMMAND_EXPIRE_CLAIM,
                                 .token = (uint64_t)token,
                                 .session.node = node,
                                 .session.incarnation = root.fixture->incarnations[node]});
}

static int64_t revoke_claim(int64_t token)
{
    struct claim_view claim = {.token = 0};
    lock_table_find_token(table(), (uint64_t)token, &claim);
    return root_submit((struct command){.type = COMMAND_FORCE,
                                        .lock = claim.lock,
                                        .name = {claim.name, claim.name_len},
                                        .token = claim.token});
}

static void say_of(enum command_type type, int64_t token)
{
    root_submit((struct command){.type = type, .token = (uint64_t)token});
}

static void test_periods(void)
{
    struct run last;
    begin_test();
    tap_equal(run("a", TODAY + 3650, 0) | run("a", TODAY - 1, 0) | run("a", TODAY, 0), 0,
              "the success of a machine with a wrong clock blocks no other period");
    for (int i = 0; i < LIMIT_JOB_RUNS + 2; i++)
        run("a", 0, 1);
    tap_equal(kept_runs(job_of("a"), &last), LIMIT_JOB_RUNS, "a job keeps LIMIT_JOB_RUNS runs");
    tap_equal(run("a", TODAY, 0), -EALREADY, "plain runs do not push a success out");
    struct run_begin hour = on_day(TODAY);
    hour.period_end_s = hour.period_begin_s + 3600;
    tap_equal(run_with("a", hour, 0), -EALREADY, "a shorter period that contains the run is done");
    hour.due_s = hour.period_begin_s += 3600;
    hour.period_end_s += 3600;
    tap_equal(run_with("a", hour, 0), 0, "the next shorter period is not done");

    root.skips_snapshots = true;
    int64_t errors = 0;
    for (int64_t day = 1; day <= 3 * (int64_t)LIMIT_JOB_PERIODS; day++)
        errors |= run("a", TODAY + 3650 + day, 0);
    root.skips_snapshots = false;
    tap_equal(errors, 0, "a machine with a wrong clock goes on for many periods");
    tap_equal(run("a", TODAY + 3652, 0), -ETIME, "merged old periods do not run again");
    tap_ok(run("a", TODAY, 0) < 0, "merging periods keeps today's success");
    tap_equal(run("a", TODAY + 1, 0), 0, "merging periods leaves tomorrow open");
}

static void test_early_periods(void)
{
    const int64_t tomorrow_s = on_day(TODAY + 1).due_s;
    begin_test();
    run("a", TODAY + 1, 0);
    run("a", TODAY, 0);
    tap_ok(job_was_done_early(job_of("a"), tomorrow_s) &&
               !job_was_done_early(job_of("a"), tomorrow_s - DAY_S),
           "the periods that have not come are marked");
    run("b", TODAY + 1, 1);
    run("b", TODAY, 0);
    root.now_ms += DAY_S * INT64_C(1000);
    tap_equal(run("a", TODAY + 1, 0), -EALREADY, "an early period does not run twice");
    tap_ok(run("b", TODAY + 1, 0) == 0 && !job_was_done_early(job_of("b"), tomorrow_s),
           "a success in time after an early failure is not early");
}

static struct run_begin with_flags(uint32_t flags)
{
    struct run_begin begin = on_day(TODAY);
    begin.flags |= flags;
    return begin;
}

static void run_until_broken(const char *path, struct run_begin begin)
{
    const int64_t token = hold(path);
    begin_run(token, begin);
    revoke_claim(token);
    say_of(COMMAND_LOSE, token);
    root_close(HANDLE);
}

static struct job_progress progress(const char *name)
{
    return lock_table_job_progress(table(), job_of(name));
}

static void test_operators(void)
{
    begin_test();
    run_until_broken("a", with_flags(7 << RUN_IDENTITY_SHIFT));
    tap_equal(run("a", TODAY, 0), -ECANCELED, "a run that was broken is not repeated");
    tap_ok(root_restore_backup() && progress("a").is_broken && progress("a").run->identity == 7,
           "a backup keeps that a run was broken, and its identity");
    tap_equal(run_with("a", with_flags(RUN_BY_HAND | 9 << RUN_IDENTITY_SHIFT), 0), 0,
              "a run by hand begins after a broken one");
    tap_ok(job_is_done(job_of("a")) && progress("a").run->identity == 7,
           "a run by hand counts for its period, under the identity of the job");
    tap_equal(run("a", TODAY + 1, 0), 0, "a break does not affect the next period");

    run_with("b", with_flags(RUN_BY_HAND), 1);
    run_with("b", with_flags(RUN_BY_HAND), 1);
    tap_ok(!run("b", TODAY, 1) && !run("b", TODAY, 1) && run("b", TODAY, 0) == -ECANCELED,
           "runs by hand that fail leave all attempts to the others");
    tap_equal(run_with("b", with_flags(RUN_BY_HAND), 0), 0,
              "a run by hand begins although the attempts are used up");

    run_until_broken("c", on_day(TODAY));
    for (int i = 0; i < LIMIT_JOB_RUNS; i++)
        run_with("c", (struct run_begin){.due_s = on_day(TODAY).due_s, .flags = RUN_MAY_WRITE}, 0);
    tap_equal(run("c", TODAY, 0), -ECANCELED, "a break is remembered after many later runs");
}

static void test_ends(void)
{
    begin_test();
    int64_t token = hold("a");
    begin_run(token, on_day(TODAY));
    expire(1, token);
    tap_equal(last_end("a"), RUN_NODE_LOST, "a claim that expires ends its run: node_lost");
    say_of(COMMAND_LOSE, token);
    tap_equal(last_end("a"), RUN_LOCK_LOST,
              "the end becomes lock_lost when the node reports the loss");
    root.node = 2;
    end_run(token, RUN_EXITED, 0);
    tap_ok(!job_is_done(job_of("a")), "another node cannot report the end of a run");
    root.node = 1;
    end_run(token, RUN_EXITED, 0);
    tap_ok(job_is_done(job_of("a")) && !job_of("a")->failures,
           "a run's own node can report its end late");
    end_run(token, RUN_UNDONE, 0);
    tap_ok(job_is_done(job_of("a")), "the end of a run is final");

    begin_run(token = hold("dead"), on_day(TODAY));
    revoke_claim(token);
    say_of(COMMAND_DECLARE_DEAD, token);
    tap_equal(last_end("dead"), RUN_NODE_LOST, "a machine that is declared dead is lost");
    run("b", TODAY, 1);
    revoke_claim(token = hold("b"));
    tap_equal(begin_run(token, on_day(TODAY)), -ESTALE, "no run begins under a revoked claim");
    root_close(HANDLE);
    begin_run(token = hold("b"), on_day(TODAY));
    end_run(token, RUN_UNDONE, 0);
    tap_equal(begin_run(token, on_day(TODAY)), 0, "a beginning that is undone costs no attempt");
    root_rename("b", "c");
    root.node = 2;
    tap_equal(run("b", TODAY, 0), -EBUSY, "a new file of the name does not run beside the old one");
    root.node = 1;
    end_run(token, RUN_EXITED, 0);
    tap_ok(job_is_done(job_of("b")) && !job_of("c"), "a run keeps its job when its file is moved");
    root_unlink("c");
    root_close(HANDLE);

    const int64_t inode = root_open("files/gone");
    root_unlink("files/gone");
    tap_equal(begin_run(root_flock(inode, HANDLE), on_day(0)), -ESTALE,
              "a file without a name has no job");
}

static void test_many_at_once(void)
{
    struct lock_table_limits limits = table_fixture_limits;
    struct run last;
    limits.claims = 256;
    limits.jobs = (LIMIT_JOB_RUNS + 4) / LIMIT_RUNS_IN_PROGRESS_PER_JOB;
    root_begin(&limits);
    root.user = 0;
    root.skips_snapshots = true;
    const uint64_t lock = (uint64_t)root_mkdir("l");
    uint64_t handle = 0;
    int64_t error;
    do {
        const int64_t token = root_submit(
            table_fixture_acquire(lock, "x", ++handle, CLAIM_FLOCK, CLAIM_SHARED, false));
        error = begin_run(token, on_day(0));
    } while (!error);
    tap_equal(error, -ENOSPC, "the runs in progress are limited");
    tap_equal(kept_runs(job_of("l"), &last), LIMIT_JOB_RUNS + 4, "no run in progress is dropped");
    tap_ok(table_fixture_restore(root.fixture), "a snapshot has all runs in progress");
    while (handle)
        root_close(handle--);
    tap_equal(kept_runs(job_of("l"), &last), LIMIT_JOB_RUNS,
              "surplus runs are dropped as they end");
}

static void test_owners(void)
{
    struct run_begin shared = on_day(TODAY + 1);
    shared.flags |= RUN_ANY_OWNER;
    begin_test();
    run("files/a", TODAY, 0);
    root_unlink("files/a");
    root.user = BOB;
    tap_equal(run_with("files/a", shared, 0), -EPERM,
              "making a removed file anew gives nobody another user's job");
    root.user = 0;
    tap_equal(run("files/a", TODAY, 0), -EPERM, "root's run on a user's record gets EPERM");
    root.user = ALICE;
    run_with("files/a", shared, 1);
    root.user = BOB;
    tap_equal(run_with("files/a", shared, 0), 0, "an owner who accepts other users shares the job");
    tap_equal(forget("/files/a"), -EPERM, "other users cannot forget a shared job");
    root.user = 0;
    tap_equal(forget("/files/a"), 0, "root can forget a user's job");

    root_open("roots");
    root.user = BOB;
    shared.flags = RUN_ANY_OWNER;
    tap_equal(run_with("roots", shared, 0), 0, "a reader of root's file has a job there");
    root.user = 0;
    tap_equal(run("roots", TODAY + 1, 0), 0, "a reader's success is not root's");
}

static const struct job *job_for(const char *name, uint32_t uid)
{
    return lock_table_find_job(table(), LOCK_TABLE_ROOT, span_of(name), uid, false);
}

static void test_trials(void)
{
    begin_test();
    root.user = 0;
    run("a", TODAY - 1, 0);
    tap_ok(!lock_table_job_may_be_trial(table(), job_for("a", 0)), "root's only job is no trial");
    root.user = ALICE;
    tap_equal(run("a", TODAY - 1, 0) | run("a", TODAY, 0), 0, "root's try does not block a user");
    tap_equal(run("a", TODAY, 0), -EALREADY, "the user's job runs once in a period");
    tap_ok(lock_table_job_may_be_trial(table(), job_for("a", 0)),
           "root's single period may be a trial");
    tap_ok(table_fixture_restore(root.fixture), "a snapshot has both jobs of a path");
    root.user = 0;
    tap_equal(run("a", TODAY - 1, 0), -EALREADY, "the user's runs have not erased root's success");
    tap_equal(run("a", TODAY, 0), 0, "the user's success does not count for root");
    tap_ok(!lock_table_job_may_be_trial(table(), job_for("a", 0)),
           "root's job is no trial in its second period");
    root.user = ALICE;
    tap_ok(!forget("/a") && forget("/a") == -EPERM, "a user forgets only the user's job");
    run("a", TODAY, 0);
    root.user = 0;
    tap_ok(!forget("/a") && job_for("a", ALICE), "root forgets its own job first");
    run("a", TODAY, 0);
    tap_ok(!forget("/a") && !lock_table_next_job(table(), 0), "root forgets a trial with its job");
}

static void test_learners(void)
{
    struct run_begin moved = on_day(TODAY);
    moved.zone = span_of("Asia/Tokyo");
    moved.flags |= RUN_SETS_ZONE;
    begin_test();
    root.user = 0;
    root_submit((struct command){.type = COMMAND_MEMBER, .member.id = 1, .member.identity = 1});
    root_add_learner(2, "");
    root_add_learner(3, "/inside");
    run("a", TODAY - 1, 0);
    root_link(root_find("a"), "inside");
    root.node = 3;
    tap_equal(run("inside", TODAY, 0), -EPERM, "a learner records nothing outside `only`");
    root.node = 1;
    tap_equal(run("inside", TODAY, 0), -EMLINK, "no run is recorded under a file with two names");
    root_unlink("inside");
    root.node = 2;
    tap_equal(run("a", TODAY + 1, 0), -EPERM, "a learner cannot do tomorrow's run");
    tap_equal(run_with("a", moved, 0), -EPERM, "a learner cannot change the zone of a common job");
    tap_equal(forget("/a"), -EPERM, "a learner cannot forget a common job");
    tap_equal(forget("/"), -EPERM, "a learner cannot forget the periods of dropped jobs");
    tap_equal(run("a", TODAY, 0), 0, "a learner can do today's run");
    tap_equal(run("own", TODAY, 1) | run_with("own", moved, 0) | forget("/own"), 0,
              "a learner can change and forget a job that only it has run");
}

static void test_room(void)
{
    char name[] = "a";
    int64_t error;
    begin_test();
    root.user = 0;
    run("roots", TODAY - 5, 0);
    root.user = ALICE;
    while (!(error = run(name, TODAY, 0)))
        name[0]++;
    tap_equal(error, -EDQUOT, "a user has a quota of the jobs");
    tap_ok(job_of("a") && job_of("roots"), "no job in its period or of another user gives way");
    tap_equal(run(name, TODAY + 1, 0), -EDQUOT,
              "no job gives way to a run that is due in the future");
    root.now_ms += (int64_t)DAY_S * 1000;
    tap_ok(!run(name, TODAY + 1, 0) && !job_of("a"),
           "the user's oldest job gives way the next day");
    tap_equal(run("a", TODAY, 0), -ETIME, "a dropped job does not run again in its old period");
    run("a", 0, 0);
    tap_equal(run("a", TODAY, 0), -ETIME,
              "the old period stays closed after a plain run has made the job anew");
    tap_ok(root_restore_backup() && run("a", TODAY, 0) == -ETIME,
           "the old period stays closed after a restoration");
    root.now_ms += (int64_t)LIMIT_JOB_IDLE_S * 1000;
    run("later", 0, 0);
    tap_ok(job_of("later") && !job_of("roots"), "an abandoned job gives way to anybody's");

    root.user = 0;
    for (name[0] = 'k'; name[0] <= 'z'; name[0]++)
        error = run(name, 0, 0) | root_unlink(name);
    tap_ok(!error && root_counts().jobs < table_fixture_limits.jobs,
           "ever new names of root do not fill the table");
    tap_ok(!forget("/") && run("a", TODAY, 0) != -ETIME,
           "root can lift the refusal of old periods");
}

/* Restores a backup in which the first `from` is replaced by `to`. Returns whether that line is
 * taken, whatever the checksum will say. */
static bool takes_line_with(const char *from, const char *to)
{
    static char buffer[LIMIT_CONTROL_LINE_BYTES];
    static char changed[LIMIT_CONTROL_LINE_BYTES];
    struct table_fixture *copy = table_fixture_open();
    struct backup_cursor cursor = {0};
    struct backup_restoring restoring = {0};
    struct text line = {.data = buffer, .size = sizeof buffer - 1};
    const char *at = NULL;
    bool is_taken = true;
    for (; !at && backup_save(table(), &cursor, root.now_ms, &line); line.len = 0) {
        buffer[line.len] = '\0';
        at = strstr(buffer, from);
        snprintf(changed, sizeof changed, "%.*s%s%s", at ? (int)(at - buffer) : (int)line.len,
                 buffer, at ? to : "", at ? at + strlen(from) : "");
        is_taken = backup_restore(copy->table, &restoring, span_of(changed));
    }
    table_fixture_close(copy);
    return is_taken;
}

static void test_backups(void)
{
    char too_long[1 + LIMIT_EXPRESSION_BYTES + 2];
    snprintf(too_long, sizeof too_long, ":%0*d", LIMIT_EXPRESSION_BYTES + 1, 0);
    const char *const damages[][2] = {{"job /", "job "},
                                      {":day", "day"},
                                      {":day", too_long},
                                      {":UTC", ":\\000"},
                                      {":UTC 1", ":UTC"},
                                      {" 1 :day", " 99 :day"},
                                      {":program", ":program : :"},
                                      {"run ", "run -"},
                                      {" 1 0 0 :", " 9 0 0 :"}};
    struct run last;
    begin_test();
    run("a b", TODAY, 0);
    begin_run(hold("c"), on_day(TODAY));
    const int64_t success_ms = job_of("a b")->last_success_ms;
    for (size_t i = 0; i < sizeof damages / sizeof *damages; i++)
        tap_ok(!takes_line_with(damages[i][0], damages[i][1]),
               "a backup with '%.20s' for '%s' is refused at that line", damages[i][1],
               damages[i][0]);
    tap_ok(takes_line_with(":UTC", ":CET"), "a line with another valid zone is accepted");
    tap_ok(root_restore_backup(), "a backup with jobs is restored");
    tap_equal(run("a b", TODAY, 0), -EALREADY, "a period stays done");
    tap_ok(kept_runs(job_of("a b"), &last) == 1 && strcmp(last.command, "program") == 0 &&
               job_of("a b")->last_success_ms == success_ms && job_of("a b")->uid == ALICE &&
               job_of("a b")->lock == LOCK_TABLE_ROOT,
           "a backup keeps a job's runs, owner and lock");
    tap_ok(last_end("c") == RUN_NODE_LOST && job_of("c")->failures == 1 &&
               job_attempts(job_of("c")) == 1,
           "a run that was in progress is an attempt whose machine was lost");
}

/* At random */

enum { JOBS = 6, STEPS = 3000, RUNS_MAX = STEPS };

/* Every run that has begun, as its node has reported it. */
static struct known {
    uint64_t node;
    int64_t token;
    int64_t due_s;
    int job; /* -1: it is undone, or its job was forgotten by its owner */
    bool is_attempt;
    bool is_broken;
    bool is_told;
    bool has_succeeded;
} known[RUNS_MAX];
static int known_count;
static struct {
    unsigned begun, done, used_up, too_old, dropped, wrong;
} seen;
static struct {
    int job;
    int64_t token;
} held[ROOT_NODES + 1];

static void require(bool condition, const char *what)
{
    if (!condition && !seen.wrong++)
        tap_note("%s", what);
}

static bool is_held(int64_t token)
{
    struct claim_view claim;
    return lock_table_find_token(table(), (uint64_t)token, &claim);
}

static void begin_at_random(void)
{
    /* Each job has one length of periods, and each machine is sometimes far from the present. */
    const int job = held[root.node].job;
    const int64_t len_s = 10 + 30 * (job % 2);
    const int64_t due_s = root.now_ms / 1000 - (int64_t)random_below(random_below(8) ? 20 : 3000) +
                          (job || random_below(16) ? 0 : 100000);
    struct run_begin begin = {
        due_s,         due_s - due_s % len_s, due_s - due_s % len_s + len_s, 1 + (uint32_t)job % 3,
        RUN_MAY_WRITE, span_of("p"),          .zone = span_of("UTC")};
    unsigned attempts = 0;
    bool is_broken = false;
    bool is_done = false;
    bool is_running = false;
    if (!random_below(5))
        begin.period_begin_s = begin.period_end_s = 0;
    for (const struct known *run = known; run < known + known_count; run++)
        if (run->job == job && run->is_attempt && run->due_s >= begin.period_begin_s &&
            run->due_s < begin.period_end_s) {
            attempts++;
            is_broken |= run->is_broken;
            is_done |= run->has_succeeded;
            is_running |= !run->is_told && is_held(run->token);
        }
    const int64_t error = begin_run(held[root.node].token, begin);
    seen.dropped += table_fixture_effect(root.fixture, EFFECT_FORGOT) != NULL;
    seen.done += error == -EALREADY;
    seen.used_up += error == -ECANCELED;
    seen.too_old += error == -ETIME;
    require(error != -EALREADY || is_done, "a period counts as done without a success");
    require(error != -ECANCELED || attempts >= begin.attempts || is_broken,
            "attempts are left, and refused");
    if (error)
        return;
    require(!is_done, "a run begins after a success");
    require(!is_broken, "a run begins after a broken one");
    require(!is_running, "two attempts are in flight");
    require(attempts < begin.attempts, "a period has too many attempts");
    seen.begun++;
    known[known_count++] = (struct known){.job = job,
                                          .node = root.node,
                                          .token = held[root.node].token,
                                          .due_s = due_s,
                                          .is_attempt = begin.period_end_s != 0};
}

/* Tells the end of one of the latest runs, whose claim may have ended. */
static void end_at_random(void)
{
    const int back = (int)random_below(3);
    struct known *run = back < known_count ? &known[known_count - 1 - back] : NULL;
    const uint64_t how = random_below(4);
    if (!run || run->is_told)
        return;
    const uint32_t runs = root_counts().runs;
    root.node = run->node;
    end_run(run->token, how ? RUN_EXITED : RUN_UNDONE, how > 1);
    require(run->job < 0 || !is_held(run->token) || root_counts().runs == runs - 1,
            "the end of a run is ignored");
    run->is_told = true;
    run->has_succeeded = how == 1;
    if (!how)
        run->job = -1;
}

static void forget_at_random(const char *path, int job)
{
    if (random_below(16) || forget(path))
        return;
    for (struct known *run = known; run < known + known_count; run++)
        if (run->job == job)
            run->job = -1;
}

static void step_at_random(void)
{
    const int job = (int)random_below(random_below(4) ? 2 : JOBS);
    const char path[] = {'/', (char)('a' + job), '\0'};
    const uint64_t what = random_below(20);
    root.node = 1 + random_below(ROOT_NODES);
    root.now_ms += (int64_t)random_below(2000);
    const int64_t token = held[root.node].token;
    if (what < 8) {
        if (!is_held(token) || what < 4) {
            root_close(HANDLE);
            held[root.node].job = job;
            held[root.node].token = root_submit(table_fixture_acquire(
                (uint64_t)root_find(path + 1), "x", HANDLE, CLAIM_FLOCK, CLAIM_SHARED, false));
        }
        begin_at_random();
    } else if (what < 15) {
        end_at_random();
    } else if (what == 15) {
        expire(root.node, token);
    } else if (what == 16) {
        for (struct known *run = known; run < known + known_count; run++)
            run->is_broken |= run->token == token && !run->is_told && is_held(token);
        revoke_claim(token);
        say_of(random_below(2) ? COMMAND_LOSE : COMMAND_DECLARE_DEAD, token);
    } else if (what == 17) {
        table_fixture_start(root.fixture, root.node, (uint8_t)root.node);
    } else if (what == 18) {
        root_close(HANDLE);
    } else {
        forget_at_random(path, job);
    }
}

static void check_runs_in_progress(void)
{
    uint32_t count = 0;
    for (const struct job *job = lock_table_next_job(table(), 0); job;
         job = lock_table_next_job(table(), job->id))
        for (const struct run *run = lock_table_next_run(table(), job, 0); run;
             run = lock_table_next_run(table(), job, run->id)) {
            count += run->end == RUN_IN_PROGRESS;
            require(run->end != RUN_IN_PROGRESS || is_held((int64_t)run->token),
                    "a run outlasts its claim");
        }
    require(count == root_counts().runs, "the runs in progress are miscounted");
}

/* Changes a byte in some records of jobs and runs. The sanitizers and assertions are the oracle. */
static void restore_damaged(void)
{
    static char record[LIMIT_SNAPSHOT_RECORD_BYTES];
    struct table_fixture *copy = table_fixture_open_with(&root.fixture->limits);
    struct lock_table_cursor cursor = {0};
    struct lock_table_restoring restoring = {0};
    bool fine = true;
    for (size_t len; fine && (len = lock_table_save(table(), &cursor, record));) {
        if ((cursor.part == PART_JOBS || cursor.part == PART_RUNS) && !random_below(16))
            record[random_below(len)] = (char)random_below(256);
        fine = lock_table_restore(copy->table, &restoring, (struct span){record, len});
    }
    if (fine && restoring.is_complete)
        require(table_fixture_restore(copy), "a damaged snapshot gives a table that has none");
    table_fixture_close(copy);
}

static void test_at_random(uint64_t seed, uint64_t rounds)
{
    tap_note("SEED=%" PRIu64 " ROUNDS=%" PRIu64, seed, rounds);
    random_state = seed * 2 + 1;
    for (uint64_t round = 0; round < rounds; round++) {
        begin_test();
        known_count = 0;
        memset(held, 0, sizeof held);
        for (int job = 0; job < JOBS; job++)
            root_mkdir((const char[]){(char)('a' + job), '\0'});
        for (int step = 0; step < STEPS; step++) {
            root.skips_snapshots = step % 200 != 0;
            step_at_random();
            check_runs_in_progress();
            if (!root.skips_snapshots)
                restore_damaged();
        }
    }
    tap_equal(seen.wrong, 0, "at random: the oracle agrees with each answer");
    tap_ok(seen.begun && seen.done && seen.used_up && seen.too_old && seen.dropped,
           "at random: %u runs, %u done, %u used up, %u too old, %u jobs dropped", seen.begun,
           seen.done, seen.used_up, seen.too_old, seen.dropped);
}

int main(void)
{
    const char *seed = getenv("SEED");
    const char *rounds = getenv("ROUNDS");
    test_periods();
    test_early_periods();
    test_ends();
    test_operators();
    test_many_at_once();
    test_owners();
    test_trials();
    test_learners();
    test_room();
    test_backups();
    test_at_random(seed ? strtoull(seed, NULL, 10) : (uint64_t)time(NULL),
                   rounds ? strtoull(rounds, NULL, 10) : 8);
    tap_equal(root_wrong_snapshots, 0, "each snapshot gives the same table, and has its size");
    root_end();
    return tap_done();
}

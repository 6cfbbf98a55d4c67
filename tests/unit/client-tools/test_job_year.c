/*
 * Tests a year of a daily job and a job for weekdays on three machines, in simulated time, with
 * outages, deaths, failures, freezes, breaks and wrong clocks.
 *
 * SEED=n repeats a run, and YEARS=n makes more. The decisions (client-tools/run/once_per.h), the
 * periods, the lock table and the job's record are the real ones. This file plays cron, the
 * commands, the network, the lock's queue and the check of the time.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "client-tools/base/time_zone.h"
#include "client-tools/run/schedule_record.h"
#include "fs/base/exit_codes.h"
#include "fs/node/control/control.h"
#include "fs/state/jobs/job_health.h"
#include "fs/wire/format.h"
#include "tests/lib/random_below.h"
#include "tests/lib/root_rig.h"
#include "tests/lib/span_of.h"
#include "tests/lib/tap.h"

#define SECOND INT64_C(1000)
#define MINUTE (60 * SECOND)
#define HOUR   (60 * MINUTE)
#define DAY    (24 * HOUR)
#define NEVER  INT64_MAX
#define ZONE   "Europe/Berlin"
/* Monday, 4 January 2027, 00:00 in that zone. */
#define BEGIN (INT64_C(1799017200) * SECOND)
/* A clock that is further off is noticed, and its machine runs no job. */
#define SKEW_MAX (2 * MINUTE)
/* A wanted run must begin this soon after it has become possible. A weekend's pause is three
 * minutes, and a clock that is behind lengthens it. */
#define RUN_WITHIN (4 * MINUTE + SKEW_MAX)
/* No alert is wanted for a run that is less late. */
#define HARMLESS (4 * MINUTE)

enum { MACHINES = 3, JOBS = 2, DAYS = 365, STARTS = 32, ATTEMPTS = 2, IDENTITY = 1, IMPOSTOR = 2 };

struct machine {
    int64_t dead_until;
    int64_t cut_until;
    int64_t ahead;
};

/* What has really happened in one period of a job. */
struct truth {
    struct interval period;
    bool
        is_awaited_on[MACHINES]; /* a start was made there, and nothing has ended it from outside */
    bool is_replaced;            /* a start was made for a later period */
    bool is_broken;
    unsigned runs;
    unsigned successes;
    int64_t recorded_at; /* when the cluster got a success; 0: never */
    int64_t begun_at;    /* when its latest run began */
    int64_t freed_at;    /* when the lock of its latest run was free again */
};

enum holder { HELD_BY_NONE, HELD_BY_RUN, HELD_BY_DEAD_RUN, HELD_BY_FREEZE, HELD_BY_OTHER };

struct simulated_job {
    const char *name;
    const char *period_text;
    struct period period;
    uint64_t lock;
    enum holder holder;
    int holder_machine;
    int64_t held_until; /* unless a living run holds it */
    uint64_t holder_handle;
    int64_t token;
    struct truth *held_for;
    struct truth truths[DAYS + 8];
    size_t truths_count;
    int64_t wanted_since; /* NEVER: no run is both wanted and possible */
    int64_t next_cron[MACHINES];
    int64_t thawed_at; /* when the latest freeze ended */
    int64_t first_due; /* the first time at which the job is due from `due_after` on */
    time_t due_after;
    bool rests_at_weekends;
    bool is_overdue;
    bool has_missed; /* that run, for more than a moment; only a success mends that */
};

enum phase { PHASE_GONE, PHASE_SLEEPS, PHASE_QUEUED, PHASE_RUNS };

/* One `lockfs run`. */
struct start {
    enum phase phase;
    int machine;
    struct simulated_job *job;
    int64_t wake_at;
    int64_t queued_at;
    int64_t cut_at; /* while it runs: since when its lease is not renewed, or NEVER */
    struct truth *truth;
    time_t due;
    struct once_per state;
    uint64_t begin_seq;
    uint32_t identity;
    bool will_fail;
};

static int64_t now;
static struct machine machines[MACHINES];
static struct simulated_job jobs[JOBS];
static struct start starts[STARTS];
static uint64_t handles;

enum oracle {
    NO_RUN_LOST,
    NEVER_TWO,
    PAUSE_KEPT,
    HONEST_STATUS,
    NO_PILE,
    NO_FALSE_ALERT,
    NO_MISSED_ALERT,
    ORACLES
};

static struct {
    unsigned violations[ORACLES];
    unsigned starts, runs, repeats_here, live_restarts, late_live_restarts, twice, outage_waits,
        alerts;
    unsigned reasons[REASON_OUTAGE + 1];
} seen;

static void require(enum oracle oracle, bool condition, const char *what)
{
    if (!condition && seen.violations[oracle]++ < 3)
        tap_note("day %" PRId64 ", minute %" PRId64 ": %s", (now - BEGIN) / DAY,
                 (now - BEGIN) % DAY / MINUTE, what);
}

static bool one_in(uint64_t count)
{
    return random_below(count) == 0;
}

static int64_t up_to(int64_t most)
{
    return 1 + (int64_t)random_below((uint64_t)most);
}

/* Machines */

static bool is_reachable(int machine)
{
    return machines[machine].dead_until <= now && machines[machine].cut_until <= now;
}

static bool has_majority(void)
{
    return is_reachable(0) + is_reachable(1) + is_reachable(2) >= 2;
}

static bool is_served(int machine)
{
    return is_reachable(machine) && has_majority();
}

static bool has_wrong_clock(int machine)
{
    return llabs(machines[machine].ahead) > LIMIT_WALL_CLOCK_ERROR_MS;
}

static struct moment moment_on(int machine)
{
    return (struct moment){.wall_ms = now + machines[machine].ahead, .steady_ms = now};
}

/* The lock table */

static int64_t submit(int machine, struct command command)
{
    root.node = (uint64_t)machine + 1;
    root.now_ms = now;
    return root_submit(command);
}

static bool take_lock(struct simulated_job *job, int machine, enum holder holder)
{
    /* A break ends all runs of a process, so each job needs one of its own. */
    root.pid = 100 + (uint32_t)(job - jobs);
    const int64_t token =
        submit(machine, table_fixture_acquire(job->lock, "x", ++handles, CLAIM_FLOCK,
                                              CLAIM_EXCLUSIVE, false));
    if (token <= 0)
        return false;
    job->holder = holder;
    job->holder_machine = machine;
    job->holder_handle = handles;
    job->token = token;
    job->held_for = NULL;
    job->held_until = NEVER;
    return true;
}

static void close_handle(const struct simulated_job *job)
{
    root.node = (uint64_t)job->holder_machine + 1;
    root.now_ms = now;
    root_close(job->holder_handle);
}

static struct command about_freeze(const struct simulated_job *job, enum command_type type)
{
    return (struct command){.type = type,
                            .lock = job->lock,
                            .name = span_of("x"),
                            .token = (uint64_t)job->token,
                            .manual.holder = span_of("operator")};
}

static void free_lock(struct simulated_job *job)
{
    const uint64_t node = (uint64_t)job->holder_machine + 1;

    if (job->holder == HELD_BY_FREEZE)
        submit(job->holder_machine, about_freeze(job, COMMAND_GIVE_BACK));
    else if (job->holder == HELD_BY_DEAD_RUN)
        submit(0, (struct command){.type = COMMAND_EXPIRE_CLAIM,
                                   .token = (uint64_t)job->token,
                                   .session.node = node,
                                   .session.incarnation = root.fixture->incarnations[node]});
    else
        close_handle(job);
    if (job->holder == HELD_BY_FREEZE)
        job->thawed_at = now;
    if (job->held_for != NULL)
        job->held_for->freed_at = now;
    job->holder = HELD_BY_NONE;
    job->held_for = NULL;
    job->held_until = NEVER;
}

static const struct job *record_of(const struct simulated_job *job)
{
    return lock_table_find_job(root.fixture->table, job->lock, span_of(""), root.user, false);
}

static struct job_facts facts_for(const struct start *start)
{
    static const enum job_holder holders[] = {[HELD_BY_NONE] = HOLDER_UNKNOWN,
                                              [HELD_BY_RUN] = HOLDER_SAME_JOB,
                                              [HELD_BY_DEAD_RUN] = HOLDER_SAME_JOB,
                                              [HELD_BY_FREEZE] = HOLDER_MANUAL,
                                              [HELD_BY_OTHER] = HOLDER_OTHER};
    static struct step step;
    static char line[2048];
    const struct requests requests = {.table = root.fixture->table, .step = &step};
    const struct node_request request = {.uid = root.user};
    struct text text = {.data = line, .size = sizeof line - 1};
    struct job_facts facts = {.period = start->truth->period,
                              .identity = start->identity,
                              .holder = holders[start->job->holder]};

    for (const struct start *other = starts; other < starts + STARTS; other++)
        facts.same_job_waits |=
            other != start && other->phase == PHASE_QUEUED && other->job == start->job;
    if (record_of(start->job) == NULL)
        return facts;
    step.wall_ms = now;
    control__add_job_progress(&requests, &request, record_of(start->job), &text);
    line[text.len] = '\0';
    if (!schedule_parse_record(line, &facts.record))
        abort();
    return facts;
}

/* One start, by the steps in client-tools/run/once_per.h */

static bool has_later_success(const struct simulated_job *job, const struct truth *truth)
{
    for (const struct truth *other = job->truths; other < job->truths + job->truths_count; other++)
        if (other->period.begin >= truth->period.begin && other->recorded_at != 0)
            return true;
    return false;
}

static void judge_exit(const struct start *start, const struct decision *decision)
{
    const struct simulated_job *job = start->job;

    seen.reasons[decision->reason]++;
    if (decision->status == EXIT_NOT_ACQUIRED)
        require(HONEST_STATUS,
                start->identity == IDENTITY &&
                    (job->held_for != NULL || has_later_success(job, start->truth)),
                "status 75, although this job is neither done nor in flight");
    else if (decision->status == EXIT_FROZEN)
        require(HONEST_STATUS, job->holder == HELD_BY_FREEZE, "status 80 without a freeze");
    else if (decision->status != STATUS_OF_ATTEMPT)
        require(HONEST_STATUS, !decision->is_silent, "a job is left out silently");
}

/* Returns whether the start proceeds. */
static bool decide(struct start *start, enum once_per_event event)
{
    const struct job_facts facts =
        event < ONCE_PER_OUTAGE ? facts_for(start) : (struct job_facts){.identity = 0};
    const struct decision decision =
        once_per_decide(&start->state, event, &facts, moment_on(start->machine));

    if (decision.action == ACTION_SLEEP) {
        start->phase = PHASE_SLEEPS;
        start->wake_at = now + MAX(decision.sleep_ms, 1);
    } else if (decision.action == ACTION_GIVE_UP) {
        start->phase = PHASE_GONE;
        judge_exit(start, &decision);
    }
    return decision.action == ACTION_PROCEED;
}

static void judge_beginning(const struct start *start)
{
    const struct truth *truth = start->truth;

    for (const struct start *other = starts; other < starts + STARTS; other++)
        require(NEVER_TWO, other->phase != PHASE_RUNS || other->job != start->job,
                "two runs at once");
    require(NEVER_TWO, truth->recorded_at == 0, "a run begins after a recorded success");
    require(NEVER_TWO, truth->runs < ATTEMPTS, "a period has too many runs");
    require(NEVER_TWO, !truth->is_broken, "a run begins after a broken one");
    /* Clocks are set at noon, and a start that comes after the failure has only its clock. */
    const int64_t pause = once_per_pause_ms(PAUSE_NOT_GIVEN, truth->period);
    require(PAUSE_KEPT,
            truth->runs == 0 || now - truth->freed_at >= MAX(pause, MINUTE - 3 * SECOND) ||
                (machines[start->machine].ahead > 0 &&
                 now - truth->freed_at >= pause - machines[start->machine].ahead),
            "an attempt follows the last one without a pause");
    seen.runs++;
    seen.repeats_here += start->state.failed != 0;
    seen.live_restarts += truth->runs > 0 && start->state.failed == 0;
    seen.late_live_restarts += now > truth->period.end * SECOND + SKEW_MAX;
}

static void begin_run(struct start *start)
{
    struct simulated_job *job = start->job;
    const bool has_expression = period_has_expression(&job->period);
    const struct run_begin begin = {
        .due_s = start->due,
        .period_begin_s = start->truth->period.begin,
        .period_end_s = start->truth->period.end,
        .attempts = ATTEMPTS,
        .flags = RUN_MAY_WRITE | start->identity << RUN_IDENTITY_SHIFT,
        .period = span_of(has_expression ? "cron" : job->period_text),
        .zone = span_of(ZONE),
        .retry_pause_s =
            (uint32_t)(once_per_pause_ms(PAUSE_NOT_GIVEN, start->truth->period) / SECOND),
        .expression = span_of(has_expression ? job->period_text : ""),
        .longest_gap_s = has_expression ? (uint32_t)period_longest_s(&job->period) : 0};
    const int64_t error = submit(
        start->machine,
        (struct command){.type = COMMAND_BEGIN_RUN, .token = (uint64_t)job->token, .begin = begin});

    if (error != 0) {
        free_lock(job);
        require(NO_RUN_LOST, error == -EALREADY || error == -ECANCELED, "the table refuses a run");
        decide(start, error == -EALREADY ? ONCE_PER_DONE : ONCE_PER_USED_UP);
        return;
    }
    judge_beginning(start);
    start->truth->runs++;
    start->truth->begun_at = now;
    job->held_for = start->truth;
    start->begin_seq = table_fixture_seq(root.fixture, (uint64_t)start->machine + 1);
    start->phase = PHASE_RUNS;
    start->cut_at = NEVER;
    start->will_fail = one_in(4);
    start->wake_at = now + (one_in(15)   ? 20 * HOUR + up_to(6 * HOUR)
                            : one_in(90) ? up_to(3 * DAY)
                            : one_in(3)  ? up_to(SECOND)
                                         : up_to(HOUR));
}

/* Returns false if the lock is held. */
static bool request_lock(struct start *start)
{
    /* A late start polls for hours, and asking the lock table each time would be slow. */
    if (start->job->holder != HELD_BY_NONE || !take_lock(start->job, start->machine, HELD_BY_RUN))
        return false;
    if (decide(start, ONCE_PER_GRANTED))
        begin_run(start);
    else
        free_lock(start->job);
    return true;
}

static void look(struct start *start)
{
    const struct moment moment = moment_on(start->machine);
    const bool may_queue = once_per_may_queue(&start->state, moment);

    if (!is_served(start->machine)) {
        seen.outage_waits += start->phase == PHASE_QUEUED || start->state.period.end == 0;
        decide(start, ONCE_PER_OUTAGE);
    } else if (has_wrong_clock(start->machine)) {
        start->truth->is_awaited_on[start->machine] = false;
        start->phase = PHASE_GONE;
    } else if (!decide(start, ONCE_PER_FOUND)) {
        return;
    } else if (may_queue) {
        start->phase = PHASE_QUEUED;
        start->queued_at = now;
        start->wake_at = now + MAX(1, start->truth->period.end * SECOND - moment.wall_ms);
    } else if (!request_lock(start)) {
        decide(start, ONCE_PER_HELD);
    }
}

static void lose_run(struct start *start, int64_t lease_end)
{
    start->job->holder = HELD_BY_DEAD_RUN;
    start->job->held_until = lease_end;
}

static void end_command(struct start *start)
{
    struct simulated_job *job = start->job;

    start->truth->successes += !start->will_fail;
    seen.twice += !start->will_fail && start->truth->successes == 2;
    start->phase = PHASE_GONE;
    if (is_served(start->machine)) {
        submit(start->machine, (struct command){.type = COMMAND_END_RUN,
                                                .token = (uint64_t)job->token,
                                                .outcome = {.begin_seq = start->begin_seq,
                                                            .end = RUN_EXITED,
                                                            .code = start->will_fail,
                                                            .stop_ms = now}});
        start->truth->recorded_at = start->will_fail ? 0 : now;
        free_lock(job);
    } else {
        lose_run(start, now + ROOT_TTL_MS);
        start->truth->is_awaited_on[start->machine] &= start->will_fail;
    }
    if (start->will_fail)
        decide(start, ONCE_PER_FAILED);
}

static void advance(struct start *start)
{
    if (start->phase == PHASE_RUNS) {
        start->cut_at = is_served(start->machine) ? NEVER : MIN(start->cut_at, now);
        if (now - ROOT_TTL_MS >= start->cut_at) {
            lose_run(start, now);
            decide(start, ONCE_PER_FAILED);
        } else if (now >= start->wake_at) {
            end_command(start);
        }
    } else if (start->phase != PHASE_GONE &&
               (now >= start->wake_at ||
                (start->phase == PHASE_QUEUED && !is_served(start->machine)))) {
        look(start);
    }
}

static void serve_queue(struct simulated_job *job)
{
    while (job->holder == HELD_BY_NONE) {
        struct start *first = NULL;
        for (struct start *start = starts; start < starts + STARTS; start++)
            if (start->phase == PHASE_QUEUED && start->job == job &&
                (first == NULL || start->queued_at < first->queued_at))
                first = start;
        if (first == NULL)
            return;
        if (has_wrong_clock(first->machine))
            look(first);
        else if (!request_lock(first))
            abort();
    }
}

/* cron */

static struct truth *truth_of(struct simulated_job *job, struct interval period)
{
    struct truth *truth = job->truths;

    while (truth < job->truths + job->truths_count && truth->period.begin != period.begin)
        truth++;
    if (truth == job->truths + job->truths_count)
        job->truths[job->truths_count++] = (struct truth){.period = period};
    return truth;
}

static void launch(struct simulated_job *job, int machine, uint32_t identity, bool tries)
{
    const struct once_per_rules rules = {ATTEMPTS, PAUSE_NOT_GIVEN, tries ? 0 : -1, 0, false};
    const struct moment moment = moment_on(machine);
    const time_t started = (time_t)(moment.wall_ms / SECOND);
    const time_t due = period_due(&job->period, started);
    struct start *start = starts;
    unsigned here = 0;

    for (const struct start *other = starts; other < starts + STARTS; other++)
        here += other->phase != PHASE_GONE && other->job == job && other->machine == machine;
    require(NO_PILE, here <= 2, "more than two earlier starts are left on a machine");
    while (start < starts + STARTS && start->phase != PHASE_GONE)
        start++;
    if (start == starts + STARTS || machines[machine].dead_until > now || has_wrong_clock(machine))
        return;
    *start = (struct start){
        .phase = PHASE_SLEEPS,
        .wake_at = now,
        .machine = machine,
        .job = job,
        .truth = truth_of(job, period_around(&job->period, due)),
        .due = due,
        .identity = identity,
        .state = once_per_begin(&rules, period_latest_end(&job->period, started), moment)};
    start->truth->is_awaited_on[machine] |= !tries;
    for (struct truth *truth = job->truths; truth < start->truth; truth++)
        truth->is_replaced = true;
    seen.starts++;
}

/* The first 03:00 after `after` on which the crontab starts the job. */
static int64_t next_due(const struct simulated_job *job, int64_t after)
{
    const time_t second = (time_t)(after / SECOND);
    struct tm today;

    localtime_r(&second, &today);
    for (int days = 0;; days++) {
        struct tm day = {.tm_year = today.tm_year,
                         .tm_mon = today.tm_mon,
                         .tm_mday = today.tm_mday + days,
                         .tm_hour = 3,
                         .tm_isdst = -1};
        const int64_t due = (int64_t)mktime(&day) * SECOND;
        if (due > after && !(job->rests_at_weekends && day.tm_wday % 6 == 0))
            return due;
    }
}

static void run_cron(struct simulated_job *job)
{
    for (int machine = 0; machine < MACHINES; machine++) {
        const int64_t wall = moment_on(machine).wall_ms;
        if (wall < job->next_cron[machine])
            continue;
        launch(job, machine, IDENTITY, one_in(20));
        job->next_cron[machine] = next_due(job, wall);
    }
}

/* Faults */

static int64_t outage_length(void)
{
    return up_to(one_in(2) ? 20 * SECOND : one_in(12) ? 30 * HOUR : 20 * MINUTE);
}

static void kill_machine(int machine)
{
    machines[machine].dead_until = now + ROOT_TTL_MS + outage_length();
    for (struct start *start = starts; start < starts + STARTS; start++) {
        if (start->phase == PHASE_GONE || start->machine != machine)
            continue;
        if (start->phase == PHASE_RUNS)
            lose_run(start, now + ROOT_TTL_MS);
        start->truth->is_awaited_on[machine] = false;
        start->phase = PHASE_GONE;
    }
}

static void break_run(struct simulated_job *job)
{
    for (struct start *start = starts; start < starts + STARTS; start++) {
        if (start->phase != PHASE_RUNS || start->job != job || !is_served(start->machine))
            continue;
        submit(start->machine, (struct command){.type = COMMAND_FORCE,
                                                .lock = job->lock,
                                                .name = span_of("x"),
                                                .token = (uint64_t)job->token});
        submit(start->machine,
               (struct command){.type = COMMAND_LOSE, .token = (uint64_t)job->token});
        start->truth->is_broken = true;
        free_lock(job);
        decide(start, ONCE_PER_FAILED);
    }
}

static void occupy(struct simulated_job *job, int machine, enum holder holder)
{
    if (job->holder != HELD_BY_NONE || !is_served(machine) || !take_lock(job, machine, holder))
        return;
    job->held_until = now + up_to(one_in(3) ? 3 * DAY : HOUR);
    if (holder != HELD_BY_FREEZE)
        return;
    struct command keep = about_freeze(job, COMMAND_KEEP);
    keep.handle = job->holder_handle;
    if (submit(machine, keep) != job->token)
        abort();
    close_handle(job);
}

/* A start for another job that has got the same lock by mistake, when the period is done. */
static void launch_impostor(struct simulated_job *job, int machine)
{
    const struct truth *truth = &job->truths[MAX(job->truths_count, 1) - 1];

    if (truth->recorded_at != 0 && now + HOUR < truth->period.end * SECOND)
        launch(job, machine, IMPOSTOR, true);
}

/* Cuts a machine off just before its command ends. */
static int64_t plan_cut_at_end(void)
{
    for (const struct start *start = starts; start < starts + STARTS; start++)
        if (start->phase == PHASE_RUNS && start->wake_at - SECOND > now &&
            start->wake_at < now + HOUR)
            return start->wake_at - SECOND;
    return now + up_to(HOUR);
}

/* Returns the time of the next fault. Most come around the time at which the jobs are due. */
static int64_t inject_fault(void)
{
    const int machine = (int)random_below(MACHINES);
    struct simulated_job *job = &jobs[random_below(JOBS)];
    const uint64_t what = random_below(32);
    const int64_t due = next_due(&jobs[0], now + MINUTE);

    if (what < 10) {
        machines[machine].cut_until = now + outage_length();
    } else if (what < 16) {
        machines[0].cut_until = machines[1].cut_until = now + outage_length();
    } else if (what < 22) {
        kill_machine(machine);
    } else if (what < 23) {
        break_run(job);
    } else if (what < 25) {
        occupy(job, machine, what == 23 ? HELD_BY_FREEZE : HELD_BY_OTHER);
    } else {
        launch_impostor(job, machine);
    }
    return one_in(3)   ? due - 10 * SECOND + up_to(20 * SECOND)
           : one_in(2) ? plan_cut_at_end()
                       : now + up_to(MIN(due - now, 12 * HOUR));
}

static void set_clocks(void)
{
    for (int machine = 0; machine < MACHINES; machine++) {
        if (!one_in(has_wrong_clock(machine) ? 2 : 10))
            continue;
        const int64_t error = one_in(5) ? HOUR + up_to(2 * DAY) : one_in(2) ? up_to(SKEW_MAX) : 0;
        machines[machine].ahead = one_in(2) ? error : -error;
        for (struct simulated_job *job = jobs; job < jobs + JOBS; job++)
            job->next_cron[machine] = next_due(job, moment_on(machine).wall_ms);
        for (struct start *start = starts; start < starts + STARTS; start++) {
            if (start->phase == PHASE_GONE || start->machine != machine)
                continue;
            start->truth->is_awaited_on[machine] &= !has_wrong_clock(machine);
            start->wake_at = start->phase == PHASE_QUEUED ? now : start->wake_at;
        }
    }
}

/* The oracle for lost runs */

static bool is_run_wanted(const struct simulated_job *job, const struct truth *truth)
{
    const int64_t end = truth->period.end * SECOND;
    /* A run that outlasts its period is taken over, until the next start replaces the waiters. */
    const bool is_in_time = now < end - SKEW_MAX || (truth->freed_at > end && !truth->is_replaced &&
                                                     now < truth->freed_at + 2 * RUN_WITHIN);
    bool is_awaited = false;

    for (int machine = 0; machine < MACHINES; machine++)
        is_awaited |= truth->is_awaited_on[machine] && is_served(machine);
    return job->holder == HELD_BY_NONE && is_awaited && is_in_time && truth->recorded_at == 0 &&
           truth->runs < ATTEMPTS && !truth->is_broken;
}

static void watch_for_lost_runs(struct simulated_job *job)
{
    bool is_wanted = false;

    for (size_t i = job->truths_count; i > 0 && i + 4 > job->truths_count; i--)
        is_wanted |= is_run_wanted(job, &job->truths[i - 1]);
    job->wanted_since = is_wanted ? MIN(job->wanted_since, now) : NEVER;
    if (job->wanted_since <= now - RUN_WITHIN) {
        require(NO_RUN_LOST, false, "a start, a majority and a free lock are there, but no run");
        job->wanted_since = NEVER;
    }
}

/* The oracles for the alert */

static const struct truth *last_success(const struct simulated_job *job)
{
    const struct truth *last = NULL;

    for (size_t i = job->truths_count; i > 0 && i + 32 > job->truths_count; i--)
        if (job->truths[i - 1].recorded_at != 0 &&
            (last == NULL || job->truths[i - 1].period.begin > last->period.begin))
            last = &job->truths[i - 1];
    return last;
}

/* From when on the run due at `due` has not succeeded in time, if a run may last for 1/`parts` of
 * its period. */
static int64_t missed_at(const struct simulated_job *job, int64_t due, int parts)
{
    for (size_t i = job->truths_count; i > 0 && i + 32 > job->truths_count; i--) {
        const struct truth *truth = &job->truths[i - 1];
        if (truth->runs == 0 || due < truth->period.begin * SECOND ||
            due >= truth->period.end * SECOND)
            continue;
        if (job->held_for != truth)
            return truth->freed_at;
        return truth->begun_at + (truth->period.end - truth->period.begin) * SECOND / parts;
    }
    return due;
}

/* The alert may come a little later: it allows for a pause and a late start, and for summer time
 * unless the job has an expression. A freeze puts it off. A long run may be taken for one that
 * hangs after half of its period, and must be after the whole. */
static void watch_alert(struct simulated_job *job)
{
    const struct truth *done = last_success(job);
    const int64_t leeway = job->rests_at_weekends ? 10 * MINUTE : 2 * HOUR + 10 * MINUTE;

    if (done == NULL)
        return;
    const int64_t deadline_s =
        lock_table_job_health(root.fixture->table, record_of(job), now / SECOND).deadline_s;
    const bool is_overdue = deadline_s != 0 && now >= deadline_s * SECOND;
    if (job->due_after != done->period.end) {
        job->due_after = done->period.end;
        job->has_missed = false;
        job->first_due = next_due(job, done->period.end * SECOND - 1);
    }
    const int64_t missed = missed_at(job, job->first_due, 2);
    const int64_t surely_missed = missed_at(job, job->first_due, 1);
    const int64_t excused_until = job->thawed_at > done->recorded_at ? job->thawed_at + 7 * DAY : 0;

    job->has_missed |= now >= missed + HARMLESS;
    seen.alerts += is_overdue && !job->is_overdue;
    job->is_overdue = is_overdue;
    if (is_overdue)
        require(NO_FALSE_ALERT,
                job->holder != HELD_BY_FREEZE && (job->has_missed || now + SECOND >= missed),
                "the alert fires, although no due run has been missed");
    else
        require(NO_MISSED_ALERT,
                job->holder == HELD_BY_FREEZE || now < MAX(surely_missed + leeway, excused_until),
                "a due run has not succeeded, and no alert fires");
}

/* Time */

static int64_t sooner(int64_t next, int64_t at)
{
    return at > now && at < next ? at : next;
}

static int64_t next_event(int64_t next)
{
    for (const struct machine *machine = machines; machine < machines + MACHINES; machine++)
        next = sooner(sooner(next, machine->dead_until), machine->cut_until);
    for (const struct start *start = starts; start < starts + STARTS; start++) {
        if (start->phase != PHASE_GONE)
            next = sooner(next, start->wake_at);
        if (start->phase == PHASE_RUNS && start->cut_at != NEVER)
            next = sooner(next, start->cut_at + ROOT_TTL_MS);
    }
    for (const struct simulated_job *job = jobs; job < jobs + JOBS; job++) {
        next = sooner(next, job->held_until);
        if (job->wanted_since != NEVER)
            next = sooner(next, job->wanted_since + RUN_WITHIN);
        for (int machine = 0; machine < MACHINES; machine++)
            next = sooner(next, job->next_cron[machine] - machines[machine].ahead);
    }
    return next;
}

static void begin_year(void)
{
    now = BEGIN;
    root_begin(&table_fixture_limits);
    root.skips_snapshots = true;
    memset(machines, 0, sizeof machines);
    memset(starts, 0, sizeof starts);
    jobs[0] = (struct simulated_job){.name = "daily", .period_text = "day"};
    jobs[1] = (struct simulated_job){
        .name = "weekdays", .period_text = "0 3 * * 1-5", .rests_at_weekends = true};
    for (struct simulated_job *job = jobs; job < jobs + JOBS; job++) {
        if (!period_parse(job->period_text, &job->period))
            abort();
        job->lock = (uint64_t)root_mkdir(job->name);
        job->held_until = job->wanted_since = NEVER;
        for (int machine = 0; machine < MACHINES; machine++)
            job->next_cron[machine] = next_due(job, now);
    }
}

static void live_year(void)
{
    int64_t fault_at = BEGIN + DAY;
    int64_t noon = BEGIN + 12 * HOUR;

    for (begin_year(); now < BEGIN + DAYS * DAY;
         now = next_event(MIN(MIN(fault_at, noon), now + 5 * MINUTE))) {
        for (struct simulated_job *job = jobs; job < jobs + JOBS; job++)
            watch_alert(job);
        if (now >= noon) {
            set_clocks();
            noon += DAY;
        }
        if (now >= fault_at)
            fault_at = inject_fault();
        for (struct simulated_job *job = jobs; job < jobs + JOBS; job++) {
            if (now >= job->held_until && has_majority())
                free_lock(job);
            run_cron(job);
        }
        for (struct start *start = starts; start < starts + STARTS; start++)
            advance(start);
        for (struct simulated_job *job = jobs; job < jobs + JOBS; job++) {
            serve_queue(job);
            watch_for_lost_runs(job);
            watch_alert(job);
        }
    }
}

int main(void)
{
    const char *seed_text = getenv("SEED");
    const char *years_text = getenv("YEARS");
    const uint64_t seed = seed_text ? strtoull(seed_text, NULL, 10) : (uint64_t)time(NULL);
    const uint64_t years = years_text ? strtoull(years_text, NULL, 10) : 1;
    const unsigned *reasons = seen.reasons;

    if (!tap_ok(time_zone_use(ZONE), "the time zone is installed"))
        return tap_done();
    tap_note("SEED=%" PRIu64 " YEARS=%" PRIu64, seed, years);
    for (uint64_t year = 0; year < years; year++) {
        random_state = (seed + year) * 2 + 1;
        live_year();
    }
    root_end();
    tap_equal(seen.violations[NO_RUN_LOST], 0,
              "no period with a majority and a start goes without its run or its second attempt");
    tap_equal(seen.violations[NEVER_TWO], 0,
              "no job runs twice at once, too often, or after a success or a break");
    tap_equal(seen.violations[PAUSE_KEPT], 0, "there is a pause between attempts");
    tap_equal(seen.violations[HONEST_STATUS], 0,
              "75 and 80 are true, and no other start gives up silently");
    tap_equal(seen.violations[NO_PILE], 0, "waiters do not pile up");
    tap_equal(seen.violations[NO_FALSE_ALERT], 0,
              "the alert fires only if a due run has not succeeded");
    tap_equal(seen.violations[NO_MISSED_ALERT], 0,
              "the alert fires if a due run has not succeeded");
    tap_ok(seen.alerts && seen.live_restarts && seen.outage_waits && reasons[REASON_DONE] &&
               reasons[REASON_USED_UP] && reasons[REASON_OTHER_JOB],
           "%u starts, %u runs, %u live restarts, %u of them late, %u repeats on one machine, %u "
           "alerts",
           seen.starts, seen.runs, seen.live_restarts, seen.late_live_restarts, seen.repeats_here,
           seen.alerts);
    tap_note("%u periods succeeded twice; starts that left: %u running, %u superseded, %u frozen, "
             "%u broken, %u too late, %u in an outage, %u for another job",
             seen.twice, reasons[REASON_RUNNING], reasons[REASON_SUPERSEDED],
             reasons[REASON_FROZEN], reasons[REASON_BROKEN], reasons[REASON_TOO_LATE],
             reasons[REASON_OUTAGE], reasons[REASON_OTHER_JOB]);
    return tap_done();
}

/*
 * Decides when a periodic job is overdue, and whether it is paused by a manual claim (`lockfs
 * lock`) on its lock. job_health.h states the rules.
 */
#include "job_health.h"

#include <string.h>

#include "fs/state/lock_table_internal.h"
#include "min_max.h"

enum {
    SUMMER_TIME_S = 3600,
    /* A run may start this much later than expected, but by no more than half its period. */
    LEEWAY_S = 300,
    /* The usual start time is taken from this many periods, so that one early manual run causes no
     * false alarm. */
    RECENT_PERIODS = 3,
    /* cron starts a command within this many seconds after a full minute. */
    CRON_DELAY_S = 5,
};

/* Pauses */

/* Whether a manual claim may pause the job if the claimed lock or file belongs to the user
 * `lock_owner`. The owner matters because anybody can recreate a name that was removed, and could
 * otherwise keep the job from being reported as overdue. */
static bool can_pause(const struct job *job, uint32_t lock_owner)
{
    return !lock_owner || lock_owner == job->uid || job->is_shared;
}

static bool is_frozen_file(const struct lock_table *table, const struct job *job, uint32_t inode,
                           struct span path)
{
    while (inode && path.len)
        inode =
            dentry_at(table, lock_table__dentry(table, inode, lock_table__take_name(&path)))->inode;
    return inode && can_pause(job, inode_at(table, inode)->uid) &&
           lock_table__has_manual_claim(table, inode_at(table, inode));
}

/* Whether the job's path has a manual claim that pauses it. Such a claim is exclusive, so it is
 * enough to check the first claim of the file, or of a lock with limit 1. */
static bool is_frozen(const struct lock_table *table, const struct job *job)
{
    struct span path = {job->path, job->path_len};
    uint32_t lock = lock_table__lock(table, LOCK_TABLE_ROOT);
    for (struct span rest = path; path.len; path = rest) {
        const struct span name = lock_table__take_name(&rest);
        const uint32_t child = lock_table__child(table, lock, name);
        if (!child) {
            const uint32_t file = lock_table__file(table, lock, name);
            if (claim_at(table, file_at(table, file)->claims.head)->manual)
                return can_pause(job, lock_at(table, lock)->uid);
            return is_frozen_file(table, job, lock_table__inode(table, lock_at(table, lock)->id),
                                  path);
        }
        lock = child;
    }
    return lock_at(table, lock)->limit == 1 && can_pause(job, lock_at(table, lock)->uid) &&
           claim_at(table, lock_at(table, lock)->claims.head)->manual;
}

/* Records the time during which this claim has paused a job. Several pauses with no successful run
 * between them count as one. */
void lock_table__note_pause(struct applying *applying, const struct claim *claim)
{
    struct lock_table *table = applying->table;
    struct job_subject subject = {.uid = 0};
    if (!lock_table__subject_of(table, claim, &subject))
        return;
    for (int of_root = 0; of_root <= 1; of_root++) {
        const uint32_t slot =
            lock_table__job(table, (struct span){subject.path, subject.path_len}, of_root);
        struct job *job = job_at(table, slot);
        if (!slot || !can_pause(job, subject.uid))
            continue;
        if (job->resumed_ms <= job->last_success_ms)
            job->paused_ms = claim->stamp_ms;
        job->resumed_ms = applying->command->stamp_ms;
    }
}

/* Deadlines */

int64_t job_longest_period_s(const struct job *job)
{
    const struct span name = {job->period, strlen(job->period)};
    const char *duration = text_equals(name, "day")     ? "1d"
                           : text_equals(name, "week")  ? "7d"
                           : text_equals(name, "month") ? "31d"
                                                        : job->period;
    uint64_t ms;
    if (job->longest_gap_s)
        return job->longest_gap_s;
    if (text_parse_duration((struct span){duration, strlen(duration)}, &ms))
        return (int64_t)(ms / 1000);
    return job->period_end_s - job->period_begin_s;
}

static int64_t leeway_s(int64_t length_s)
{
    return least(LEEWAY_S, (length_s + 1) / 2);
}

static int64_t summer_time_s(int64_t length_s)
{
    return length_s > SUMMER_TIME_S ? SUMMER_TIME_S : 0;
}

static bool is_credible(const struct job_tally *tally, int64_t now_s)
{
    return !tally->is_early && tally->begin_s <= now_s + LIMIT_WALL_CLOCK_ERROR_MS / 1000;
}

static const struct job_tally *last_done(const struct job *job, int64_t now_s)
{
    const struct job_tally *last = NULL;
    for (const struct job_tally *tally = job->tallies; tally < job->tallies + job->tallies_count;
         tally++)
        if (tally->is_done && is_credible(tally, now_s) &&
            (!last || tally->success_due_s > last->success_due_s))
            last = tally;
    return last;
}

/* Returns the earliest period in which the job was attempted but has not succeeded, or NULL. If
 * `done` is not NULL, only periods with an attempt due after the success in `done` are
 * considered. */
static const struct job_tally *first_open(const struct job *job, const struct job_tally *done,
                                          int64_t now_s)
{
    const struct job_tally *first = NULL;
    for (const struct job_tally *tally = job->tallies; tally < job->tallies + job->tallies_count;
         tally++)
        if (!tally->is_done && is_credible(tally, now_s) &&
            (!done || tally->last_due_s > done->success_due_s) &&
            (!first || tally->first_due_s < first->first_due_s))
            first = tally;
    return first;
}

/* Returns the deadline for a run to start in the period after `done`. */
static int64_t deadline_of_start(const struct job *job, const struct job_tally *done)
{
    const int64_t length_s = done->end_s - done->begin_s;
    int64_t usual_s = 0;
    if (job->longest_gap_s)
        return done->end_s + leeway_s(length_s);
    /* If the job was presumably only tried out by hand, the time at which cron will start it is
     * unknown, so let it start at any time in the period. This is assumed if the job has run in
     * only one period, and its first attempt was not due just after a full minute. */
    if (job->tallies_count == 1 && done->first_due_s % 60 >= CRON_DELAY_S)
        usual_s = length_s;
    for (ptrdiff_t i = 0; i < RECENT_PERIODS && i <= done - job->tallies; i++) {
        const int64_t offset_s = done[-i].first_due_s - done[-i].begin_s;
        if (offset_s < length_s)
            usual_s = most(usual_s, offset_s);
    }
    return done->end_s + usual_s + summer_time_s(length_s) + leeway_s(length_s);
}

/* How long a run may last before it is considered hung. */
static int64_t longest_run_s(const struct lock_table *table, const struct job *job,
                             int64_t length_s)
{
    int64_t longest_s = -1;
    for (const struct run *run = lock_table_next_run(table, job, 0); run;
         run = lock_table_next_run(table, job, run->id))
        if (run_has_succeeded(run))
            longest_s = most(longest_s, (run->stop_ms - run->start_ms) / 1000);
    return longest_s < 0 ? length_s : least(length_s, most(length_s / 2, 2 * longest_s));
}

/* Returns the time by which the job must have succeeded or been retried in a period in which it has
 * already been attempted. */
static int64_t deadline_of_attempts(const struct lock_table *table, const struct job *job,
                                    int64_t begin_s, int64_t end_s)
{
    const struct job_progress progress = lock_table__progress_of(table, job, begin_s, end_s);
    const struct run *run = progress.run;
    const int64_t length_s = end_s - begin_s;
    if (!run)
        return begin_s + 1;
    if (run->end == RUN_IN_PROGRESS)
        return run->start_ms / 1000 + longest_run_s(table, job, length_s) + leeway_s(length_s);
    if (progress.is_broken || (job->attempts_max && progress.attempts >= job->attempts_max))
        return run->stop_ms / 1000;
    return run->stop_ms / 1000 + job->retry_pause_s + leeway_s(length_s);
}

static int64_t deadline_after_pause(const struct lock_table *table, const struct job *job)
{
    const int64_t length_s = job_longest_period_s(job);
    for (const struct run *run = lock_table_next_run(table, job, 0); run;
         run = lock_table_next_run(table, job, run->id))
        if (run->period_end_s && run->start_ms >= job->resumed_ms)
            return deadline_of_attempts(table, job, run->period_begin_s, run->period_end_s);
    return job->resumed_ms / 1000 + length_s + summer_time_s(length_s) + leeway_s(length_s);
}

static int64_t deadline_of(const struct lock_table *table, const struct job *job, int64_t now_s)
{
    const struct job_tally *done = last_done(job, now_s);
    const struct job_tally *open = first_open(job, done, now_s);
    if (!done && !open) /* all of the job's periods were recorded under a wrong clock */
        return now_s;
    const int64_t deadline_s = open && (!done || open->begin_s <= done->end_s)
                                   ? deadline_of_attempts(table, job, open->begin_s, open->end_s)
                                   : deadline_of_start(job, done);
    const bool was_paused = job->resumed_ms > job->last_success_ms &&
                            job->paused_ms / 1000 < deadline_s &&
                            (!done || job->resumed_ms / 1000 >= done->end_s);
    return was_paused ? deadline_after_pause(table, job) : deadline_s;
}

bool lock_table_job_is_trial(const struct lock_table *table, const struct job *job, int64_t now_s)
{
    if (!lock_table_job_may_be_trial(table, job))
        return false;
    if (last_done(job, now_s))
        return lock_table_job_namesake(table, job)->first_ms / 1000 <
               deadline_of(table, job, now_s);
    return !job->failures && (!job->period_end_s || now_s < deadline_of(table, job, now_s));
}

struct job_health lock_table_job_health(const struct lock_table *table, const struct job *job,
                                        int64_t now_s)
{
    if (table->manuals.used && is_frozen(table, job))
        return (struct job_health){.is_paused = true};
    const bool is_expected = job->period_end_s && !lock_table_job_is_trial(table, job, now_s);
    return (struct job_health){.deadline_s = is_expected ? deadline_of(table, job, now_s) : 0};
}

/*
 * Decides whether a run of a job may begin, and records how it ends (rule C25).
 *
 * A job of `lockfs run --once-per` must succeed once in each period. A run that is due in a period
 * is an *attempt*, and a *tally* summarizes the attempts of one period. A run is *broken* if
 * `lockfs break` has revoked its claim.
 */
#include <assert.h>
#include <errno.h>
#include <string.h>

#include "fs/base/quota.h"
#include "fs/state/lock_table_internal.h"
#include "min_max.h"

static const size_t in_order = offsetof(struct job, in_order);
static const size_t in_ended = offsetof(struct run, in_ended);
static const size_t in_job = offsetof(struct run, in_job);

/* Looking up jobs and runs */

static struct span path_of(const struct job *job)
{
    return (struct span){job->path, job->path_len};
}

uint32_t lock_table__job_by_id(const struct lock_table *table, uint64_t id)
{
    return index_find(&table->jobs_by_id, offsetof(struct job, id), id);
}

const struct job *lock_table_get_job(const struct lock_table *table, uint64_t id)
{
    const uint32_t slot = lock_table__job_by_id(table, id);
    return slot ? job_at(table, slot) : NULL;
}

const struct job *lock_table_next_job(const struct lock_table *table, uint64_t after)
{
    uint32_t slot = lock_table__job_by_id(table, after);
    if (!slot)
        slot = table->jobs_in_order.head;
    while (slot && job_at(table, slot)->id <= after)
        slot = job_at(table, slot)->in_order.next;
    return slot ? job_at(table, slot) : NULL;
}

const struct run *lock_table_next_run(const struct lock_table *table, const struct job *job,
                                      uint64_t after)
{
    uint32_t slot = index_find(&table->runs_by_id, offsetof(struct run, id), after);
    if (!slot || job_at(table, run_at(table, slot)->job) != job)
        slot = job->kept_runs.head;
    while (slot && run_at(table, slot)->id <= after)
        slot = run_at(table, slot)->in_job.next;
    return slot ? run_at(table, slot) : NULL;
}

const struct run *lock_table_previous_run(const struct lock_table *table, const struct job *job,
                                          const struct run *run)
{
    const uint32_t slot = run ? run->in_job.prev : job->kept_runs.tail;
    return slot ? run_at(table, slot) : NULL;
}

const struct job *lock_table_find_job(const struct lock_table *table, uint64_t directory,
                                      struct span name, uint32_t uid, bool any_owner)
{
    char buffer[LIMIT_JOB_PATH_BYTES + 1] = "";
    struct text path = {.data = buffer, .size = sizeof buffer};
    const uint32_t ordinary = lock_table__inode(table, directory);
    const struct inode *inode = inode_at(table, ordinary);
    const uint32_t lock = lock_table__lock(table, ordinary ? inode->lock : directory);
    if (!lock || (ordinary && !inode->links))
        return NULL;
    lock_table__add_whole_path(table, lock, ordinary ? inode->names.head : 0, name, &path);
    const uint32_t slot =
        lock_table__job_for(table, (struct span){buffer, path.len}, uid, any_owner);
    return slot ? job_at(table, slot) : NULL;
}

/* The run under the claim `token`, if its node has not yet reported its end. */
static uint32_t unreported_run(const struct lock_table *table, uint64_t token)
{
    return index_find(&table->runs_by_token, offsetof(struct run, token), token);
}

bool run_has_succeeded(const struct run *run)
{
    return run->end == RUN_EXITED && !run->code && !run->is_overtime;
}

static bool has_failed(const struct run *run)
{
    return run->end != RUN_IN_PROGRESS && !run_has_succeeded(run);
}

/* Tallies */

/* What the tallies say about the runs that were due within a time span. */
struct period_summary {
    uint64_t attempts;
    bool is_done;
    bool is_forgotten;
    bool by_others;
};

static struct period_summary summarize_period(const struct job *job, int64_t begin_s, int64_t end_s)
{
    struct period_summary summary = {.attempts = 0};
    for (const struct job_tally *tally = job->tallies; tally < job->tallies + job->tallies_count;
         tally++) {
        if (tally->last_due_s < begin_s || tally->first_due_s >= end_s)
            continue;
        if (tally->attempts == TALLY_MERGED)
            summary.is_forgotten = true;
        else
            summary.attempts += tally->attempts;
        summary.by_others |= tally->by_others;
        summary.is_done |=
            tally->is_done && tally->success_due_s >= begin_s && tally->success_due_s < end_s;
    }
    return summary;
}

bool job_is_done(const struct job *job)
{
    return summarize_period(job, job->period_begin_s, job->period_end_s).is_done;
}

bool job_is_by_others(const struct job *job)
{
    return summarize_period(job, job->period_begin_s, job->period_end_s).by_others;
}

uint64_t job_attempts(const struct job *job)
{
    return summarize_period(job, job->period_begin_s, job->period_end_s).attempts;
}

struct job_progress lock_table__progress_of(const struct lock_table *table, const struct job *job,
                                            int64_t begin_s, int64_t end_s)
{
    struct job_progress progress = {.attempts = summarize_period(job, begin_s, end_s).attempts};
    for (uint32_t slot = job->kept_runs.head; slot; slot = run_at(table, slot)->in_job.next) {
        const struct run *run = run_at(table, slot);
        if (!run->period_end_s || run->due_s < begin_s || run->due_s >= end_s)
            continue;
        progress.attempts -= run->is_by_hand && progress.attempts;
        progress.is_broken |= run->is_broken;
        if (!progress.run || !run_has_succeeded(progress.run))
            progress.run = run;
    }
    return progress;
}

struct job_progress lock_table_job_progress(const struct lock_table *table, const struct job *job)
{
    return lock_table__progress_of(table, job, job->period_begin_s, job->period_end_s);
}

/* Returns the tally of a run's period, or NULL if the run has no period or its tally was merged. */
static struct job_tally *tally_of(struct job *job, const struct run *run)
{
    for (struct job_tally *tally = job->tallies; tally < job->tallies + job->tallies_count; tally++)
        if (tally->begin_s == run->period_begin_s && tally->end_s == run->period_end_s &&
            tally->attempts != TALLY_MERGED)
            return tally;
    return NULL;
}

static void remove_tally(struct job *job, struct job_tally *tally)
{
    job->tallies_count--;
    memmove(tally, tally + 1, (size_t)(job->tallies + job->tallies_count - tally) * sizeof *tally);
}

/* Returns the time between the attempts of two tallies, in which no run would be allowed if the
 * tallies were merged. Returns INT64_MAX if `due_s` falls within that time, because the run due
 * then must remain possible. */
static int64_t gap_between(const struct job_tally *a, const struct job_tally *b, int64_t due_s)
{
    const int64_t from_s = least(a->last_due_s, b->last_due_s);
    const int64_t to_s = most(a->first_due_s, b->first_due_s);
    return from_s < due_s && due_s < to_s ? INT64_MAX : to_s - from_s;
}

/* Makes room for a new tally by merging the two that are closest in time among the older half of
 * the job's tallies. Dropping a tally instead would let the job run again in that period. The
 * closest pair is chosen because merging forbids runs at any time between the two, which could be
 * long if one tally comes from a wrong clock. */
static void merge_tallies(struct job *job, int64_t due_s)
{
    struct job_tally *const end = job->tallies + LIMIT_JOB_PERIODS / 2;
    struct job_tally *kept = job->tallies;
    struct job_tally *gone = kept + 1;
    for (struct job_tally *a = job->tallies; a < end; a++)
        for (struct job_tally *b = a + 1; b < end; b++)
            if (gap_between(a, b, due_s) < gap_between(kept, gone, due_s)) {
                kept = a;
                gone = b;
            }
    *kept = (struct job_tally){.begin_s = least(kept->begin_s, gone->begin_s),
                               .end_s = most(kept->end_s, gone->end_s),
                               .first_due_s = least(kept->first_due_s, gone->first_due_s),
                               .last_due_s = most(kept->last_due_s, gone->last_due_s),
                               .success_due_s = (gone->is_done ? gone : kept)->success_due_s,
                               .attempts = TALLY_MERGED,
                               .is_done = kept->is_done || gone->is_done,
                               .by_others = kept->by_others || gone->by_others,
                               .is_early = kept->is_early && gone->is_early};
    remove_tally(job, gone);
}

static void count_attempt(struct job *job, const struct run *run)
{
    struct job_tally *older = tally_of(job, run);
    struct job_tally tally = {.begin_s = run->period_begin_s,
                              .end_s = run->period_end_s,
                              .first_due_s = run->due_s,
                              .last_due_s = run->due_s};
    if (older) {
        tally = *older;
        remove_tally(job, older);
    } else if (job->tallies_count == LIMIT_JOB_PERIODS) {
        merge_tallies(job, run->due_s);
    }
    tally.first_due_s = least(tally.first_due_s, run->due_s);
    tally.last_due_s = most(tally.last_due_s, run->due_s);
    tally.attempts++;
    tally.is_early = false;
    tally.by_others |= run->uid && run->uid != job->uid;
    job->tallies[job->tallies_count++] = tally;
}

/* Early periods. If the only voter has a wrong clock, it can record a period that has not begun
 * yet. This can be detected only after the clock is corrected, and while the period is still in the
 * future. */

static void note_tallies(struct lock_table *table, const struct job *job)
{
    for (uint32_t i = 0; i < job->tallies_count; i++)
        if (!job->tallies[i].is_early)
            table->tallies_begin_s = most(table->tallies_begin_s, job->tallies[i].begin_s);
}

/* Marks the periods that begin well after the command's timestamp as early. Only ACQUIRE and the
 * leader's commands are used for this, because other commands may come from a node that does not
 * know the cluster's time yet. The margin is twice the time by which a run may be early, so that no
 * caller can trigger the scan of all jobs. */
void lock_table__mark_early_periods(struct lock_table *table, const struct command *command)
{
    const int64_t latest_s = command->stamp_ms / 1000 + 2 * LIMIT_WALL_CLOCK_ERROR_MS / 1000;
    if (table->tallies_begin_s <= latest_s ||
        (command->type != COMMAND_ACQUIRE && !command_is_leaders(command->type)))
        return;
    table->tallies_begin_s = INT64_MIN;
    for (uint32_t slot = table->jobs_in_order.head; slot;
         slot = job_at(table, slot)->in_order.next) {
        struct job *job = job_at(table, slot);
        for (uint32_t i = 0; i < job->tallies_count; i++)
            job->tallies[i].is_early |= job->tallies[i].begin_s > latest_s;
        note_tallies(table, job);
    }
}

bool job_was_done_early(const struct job *job, int64_t at_s)
{
    for (const struct job_tally *tally = job->tallies; tally < job->tallies + job->tallies_count;
         tally++)
        if (tally->is_early && tally->is_done && tally->begin_s <= at_s && at_s < tally->end_s)
            return true;
    return false;
}

/* Adding and removing records */

uint32_t lock_table__put_job(struct lock_table *table, const struct job *from)
{
    const uint32_t slot = slab_take(&table->jobs);
    if (!slot)
        return 0;
    struct job *job = job_at(table, slot);
    *job = *from;
    note_tallies(table, job);
    list_append(&table->jobs, in_order, &table->jobs_in_order, slot);
    index_add(&table->jobs_by_id, hash_number(job->id), slot);
    index_add(&table->jobs_by_path, job_path_hash(path_of(job)), slot);
    lock_table__charge(table, job->charged_user, POOL_JOBS, 1);
    return slot;
}

/* Adds a run to the lists and counts that depend on its `end` and `node` (`change` is 1), or
 * removes it from them (-1). Remove it before changing those members, and add it afterwards. */
static void count_run(struct lock_table *table, uint32_t slot, int change)
{
    const struct run *run = run_at(table, slot);
    if (run->node)
        (change > 0 ? index_add : index_remove)(&table->runs_by_token, hash_number(run->token),
                                                slot);
    struct job *job = job_at(table, run->job);
    job->kept_count += change;
    if (run->end == RUN_IN_PROGRESS) {
        (change > 0 ? lock_table__charge : lock_table__refund)(table, run->charged_user, POOL_RUNS,
                                                               1);
    } else if (change > 0) {
        uint32_t before = job->ended_runs.tail;
        while (before && run_at(table, before)->id > run->id)
            before = run_at(table, before)->in_ended.prev;
        list_insert(&table->runs, in_ended, &job->ended_runs, before, slot);
    } else {
        list_remove(&table->runs, in_ended, &job->ended_runs, slot);
    }
}

static void remove_run(struct lock_table *table, uint32_t slot)
{
    count_run(table, slot, -1);
    list_remove(&table->runs, in_job, &job_at(table, run_at(table, slot)->job)->kept_runs, slot);
    index_remove(&table->runs_by_id, run_at(table, slot)->by_id.hash, slot);
    slab_give(&table->runs, slot);
}

/* Chooses the run to drop, normally the oldest that has ended. A run whose claim was revoked
 * (`is_broken`) is kept, if possible, while its period has a tally, because the tally does not
 * record the revocation. */
static uint32_t run_to_drop(const struct lock_table *table, struct job *job)
{
    uint32_t slot = job->ended_runs.head;
    while (slot && run_at(table, slot)->is_broken && tally_of(job, run_at(table, slot)))
        slot = run_at(table, slot)->in_ended.next;
    return slot ? slot : job->ended_runs.head;
}

/* Drops the oldest runs that have ended, until no more than `most` runs are left. */
static void trim_runs(struct lock_table *table, struct job *job, uint32_t most)
{
    while (job->kept_count > most && job->ended_runs.head)
        remove_run(table, run_to_drop(table, job));
}

void lock_table__put_run(struct lock_table *table, const struct run *from)
{
    struct job *job = job_at(table, from->job);
    trim_runs(table, job, LIMIT_JOB_RUNS - 1);
    const uint32_t slot = slab_take(&table->runs);
    assert(slot); /* there is room for LIMIT_JOB_RUNS per job, plus all runs in progress */
    *run_at(table, slot) = *from;
    index_add(&table->runs_by_id, hash_number(from->id), slot);
    list_append(&table->runs, in_job, &job->kept_runs, slot);
    count_run(table, slot, 1);
}

static void remove_job(struct lock_table *table, uint32_t slot)
{
    const struct job *job = job_at(table, slot);
    while (job->kept_runs.head)
        remove_run(table, job->kept_runs.head);
    lock_table__refund(table, job->charged_user, POOL_JOBS, 1);
    list_remove(&table->jobs, in_order, &table->jobs_in_order, slot);
    index_remove(&table->jobs_by_id, hash_number(job->id), slot);
    index_remove(&table->jobs_by_path, job_path_hash(path_of(job)), slot);
    slab_give(&table->jobs, slot);
}

/* Whether an attempt of any period is in progress. This check keeps the runs of different periods
 * from overlapping, even under a lock that admits several holders. */
static bool is_running(const struct lock_table *table, const struct job *job)
{
    for (uint32_t slot = job->kept_runs.head; slot; slot = run_at(table, slot)->in_job.next) {
        const struct run *run = run_at(table, slot);
        if (run->end == RUN_IN_PROGRESS && run->period_end_s)
            return true;
    }
    return false;
}

static bool is_idle(const struct lock_table *table, const struct job *job)
{
    uint32_t slot = job->kept_runs.tail;
    while (slot && run_at(table, slot)->end != RUN_IN_PROGRESS)
        slot = run_at(table, slot)->in_job.prev;
    return !slot;
}

/* Deleting jobs */

static void forget(struct applying *applying, uint32_t slot)
{
    applying->sink(applying->context,
                   &(struct effect){.type = EFFECT_FORGOT, .job = job_at(applying->table, slot)});
    remove_job(applying->table, slot);
}

static void forget_dropped_jobs(struct lock_table *table)
{
    table->jobs_dropped_s = 0;
    for (uint32_t slot = table->jobs_in_order.head; slot; slot = job_at(table, slot)->in_order.next)
        job_at(table, slot)->known_from_s = 0;
}

int lock_table__forget_job(struct applying *applying)
{
    struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    const uint32_t roots = lock_table__job(table, command->forget.path, true);
    const uint32_t users = lock_table__job(table, command->forget.path, false);
    const uint32_t slot = !users || (roots && !command->uid) ? roots : users;
    if (text_equals(command->forget.path, "/") && !command->uid) {
        forget_dropped_jobs(table);
        return 0;
    }
    if (!slot)
        return -ENOENT;
    if (command->uid && command->uid != job_at(table, slot)->uid)
        return -EPERM;
    /* If root's job has the same path as a user's job and has run in only one period, root was
     * presumably just testing that job. Delete both. */
    const uint32_t tried = lock_table_job_may_be_trial(table, job_at(table, slot)) ? users : 0;
    if (!is_idle(table, job_at(table, slot)) || !is_idle(table, job_at(table, tried)))
        return -EBUSY;
    forget(applying, slot);
    if (tried)
        forget(applying, tried);
    return 0;
}

/* When the last of a job's periods ends; 0: it has none. */
static int64_t periods_end_s(const struct job *job)
{
    int64_t end_s = 0;
    for (uint32_t i = 0; i < job->tallies_count; i++)
        end_s = most(end_s, job->tallies[i].end_s);
    return end_s;
}

/* Whether a job was left by a former learner that used the same join token as the sender. The
 * sender may drop such jobs. They would otherwise fill the quota of machines that rejoin under new
 * ids. */
static bool is_inherited(const struct applying *applying, const struct job *job)
{
    return job->learner && job->charged_user.join_token &&
           job->charged_user.join_token == lock_table__sender(applying).join_token &&
           !lock_table__member(applying->table, job->learner);
}

/* Chooses the job to drop for a new one. Candidates are idle jobs whose periods are over, if they
 * are the sender's own or have been unused for LIMIT_JOB_IDLE_S. The least recently used one is
 * chosen. Returns 0 if there is none. */
static uint32_t job_to_drop(const struct applying *applying)
{
    const struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    const int64_t now_s = least(command->stamp_ms / 1000, command->begin.due_s);
    uint32_t best = 0;
    int64_t best_s = INT64_MAX;
    for (uint32_t slot = table->jobs_in_order.head; slot;
         slot = job_at(table, slot)->in_order.next) {
        const struct job *job = job_at(table, slot);
        const int64_t used_s =
            most(periods_end_s(job), run_at(table, job->kept_runs.tail)->start_ms / 1000);
        const bool is_own =
            job->charged_user.account == command->account &&
            (!applying->learner || job->learner == command->node || is_inherited(applying, job));
        if (used_s < best_s && periods_end_s(job) <= now_s &&
            (is_own || used_s <= now_s - LIMIT_JOB_IDLE_S) && is_idle(table, job)) {
            best = slot;
            best_s = used_s;
        }
    }
    return best;
}

/* Drops an old job if the user is at the quota. Here the quota applies to root too, whose old jobs
 * would otherwise fill the pool. */
static int make_room_for_job(struct applying *applying)
{
    struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    const bool in_quota = quota_fits(table->limits.jobs, table->used[POOL_JOBS],
                                     lock_table_used_by(table, command->account, POOL_JOBS) + 1) &&
                          lock_table__leaves_room(applying, command->account, POOL_JOBS, 1);
    const uint32_t slot = in_quota ? 0 : job_to_drop(applying);
    if (slot) {
        table->jobs_dropped_s = most(table->jobs_dropped_s, periods_end_s(job_at(table, slot)));
        forget(applying, slot);
        return 0;
    }
    if (!lock_table__admit(applying, POOL_JOBS, 1))
        return -EDQUOT;
    return table->jobs.used < table->limits.jobs ? 0 : -ENOSPC;
}

/* Beginning a run */

bool lock_table__subject_of(const struct lock_table *table, const struct claim *claim,
                            struct job_subject *ret_subject)
{
    const struct file *file = file_at(table, claim->file);
    const struct lock *lock = lock_at(table, file->lock);
    char buffer[LIMIT_NAME_BYTES];
    struct span name = {buffer, lock->limit ? 0 : file->name_len};
    struct text path = {.data = ret_subject->path, .size = sizeof ret_subject->path};
    uint32_t dentry = 0;
    chunks_read(&table->chunks, file->name, 0, buffer, name.len);
    ret_subject->uid = lock->uid;
    ret_subject->group_lock = !file->locks_inode && lock_table__is_for_group(lock) ? lock->id : 0;
    if (file->locks_inode) {
        const uint32_t slot = lock_table__current_inode(table, inode_of_lock_name(name));
        const struct inode *inode = inode_at(table, slot);
        dentry = inode->names.head ? inode->names.head : inode->former_name;
        if (!slot || !dentry)
            return false;
        /* If the newest inode has no name, it may belong to a caller who is only waiting. Take the
         * owner from the inode that the holder has opened instead. */
        const uint32_t opened = inode->links ? 0 : lock_table__inode_of_claim(table, claim);
        ret_subject->uid = inode_at(table, opened ? opened : slot)->uid;
        ret_subject->has_other_names = inode->links > 1;
        name.len = 0;
    }
    lock_table__add_whole_path(table, file->lock, dentry, name, &path);
    ret_subject->path_len = path.len;
    return path.len != 0;
}

static bool is_valid(const struct run_begin *begin)
{
    if (begin->due_s < 0 || begin->due_s > LIMIT_JOB_TIME_S)
        return false;
    if (!begin->period_end_s)
        return !begin->period_begin_s;
    return begin->period_begin_s >= 0 && begin->period_begin_s <= begin->due_s &&
           begin->due_s < begin->period_end_s && begin->period_end_s <= LIMIT_JOB_TIME_S &&
           begin->attempts && begin->attempts != TALLY_MERGED && text_is_plain(begin->period) &&
           text_is_plain(begin->zone);
}

bool lock_table__changes_zone(const struct job *job, const struct run_begin *begin)
{
    return begin->period_end_s && job->period_end_s && !text_equals(begin->zone, job->zone);
}

static int check_period(const struct lock_table *table, const struct command *command,
                        const struct job_subject *subject, const struct job *job)
{
    const struct run_begin *begin = &command->begin;
    const struct period_summary summary =
        summarize_period(job, begin->period_begin_s, begin->period_end_s);
    if (lock_table__changes_zone(job, begin) && !(begin->flags & RUN_SETS_ZONE))
        return -EXDEV;
    if (!lock_table__believes_period(command, subject, job, summary.is_done, summary.by_others))
        return -EPERM;
    if (summary.is_done)
        return -EALREADY;
    if (is_running(table, job))
        return -EBUSY;
    const struct job_progress progress =
        lock_table__progress_of(table, job, begin->period_begin_s, begin->period_end_s);
    if ((progress.attempts >= begin->attempts || progress.is_broken) &&
        !(begin->flags & RUN_BY_HAND))
        return -ECANCELED;
    return summary.is_forgotten || begin->due_s < job->known_from_s ? -ETIME : 0;
}

void lock_table__set_text(char *array, size_t size, struct span text)
{
    assert(text.len < size);
    memset(array, 0, size);
    if (text.len)
        memcpy(array, text.data, text.len);
}

static void describe_run(const struct lock_table *table, const struct claim *claim, struct run *run)
{
    struct text node_name = {.data = run->node_name, .size = sizeof run->node_name - 1};
    lock_table_add_member_name(table, run->node, &node_name);
    struct label label = label_at(table, claim->label);
    if (!label.command.len)
        label.command = (struct span){claim->comm, strlen(claim->comm)};
    lock_table__set_text(run->command, sizeof run->command, label.command);
    lock_table__set_text(run->reason, sizeof run->reason, label.reason);
}

static uint32_t identity_of(const struct lock_table *table, const struct job *job,
                            const struct run_begin *begin)
{
    if (!(begin->flags & RUN_BY_HAND))
        return begin->flags >> RUN_IDENTITY_SHIFT;
    const struct run *before = lock_table_job_progress(table, job).run;
    return before ? before->identity : 0;
}

static void add_run(struct applying *applying, uint32_t slot, const struct claim *claim)
{
    struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    const struct run_begin *begin = &command->begin;
    struct job *job = job_at(table, slot);
    struct run run = {.id = table->next_id++,
                      .token = command->token,
                      .node = command->node,
                      .incarnation = command->incarnation,
                      .begin_seq = command->seq,
                      .uid = command->uid,
                      .charged_user = lock_table__sender(applying),
                      .due_s = begin->due_s,
                      .period_begin_s = begin->period_begin_s,
                      .period_end_s = begin->period_end_s,
                      .start_ms = command->stamp_ms,
                      .is_by_hand = (begin->flags & RUN_BY_HAND) != 0,
                      .identity = identity_of(table, job, begin),
                      .job = slot};
    describe_run(table, claim, &run);
    lock_table__put_run(table, &run);
    job->runs++;
    job->lock = lock_at(table, file_at(table, claim->file)->lock)->id;
    if (job->learner != command->node)
        job->learner = 0;
    if (command->uid == job->uid)
        job->is_shared = begin->flags & RUN_ANY_OWNER;
    if (!begin->period_end_s)
        return;
    count_attempt(job, &run);
    note_tallies(table, job);
    job->period_begin_s = begin->period_begin_s;
    job->period_end_s = begin->period_end_s;
    const bool has_crontab = begin->longest_gap_s && text_is_plain(begin->expression);
    if (!run.is_by_hand) {
        job->attempts_max = begin->attempts;
        job->retry_pause_s = begin->retry_pause_s;
    }
    job->longest_gap_s = has_crontab ? begin->longest_gap_s : 0;
    lock_table__set_text(job->period, sizeof job->period,
                         has_crontab ? begin->expression : begin->period);
    lock_table__set_text(job->zone, sizeof job->zone, begin->zone);
}

int lock_table__begin_run(struct applying *applying)
{
    struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    const uint32_t held = lock_table__claim(table, command->token);
    const struct claim *claim = claim_at(table, held);
    struct job_subject subject = {.uid = 0};
    if (!is_valid(&command->begin))
        return -EINVAL;
    if (!held || claim->session != applying->session || claim->revoked ||
        !lock_table__subject_of(table, claim, &subject))
        return -ESTALE;
    if (subject.path_len > LIMIT_JOB_PATH_BYTES)
        return -ENAMETOOLONG;
    /* A job needs one path, and a claim does not record which hard link was opened. */
    if (subject.has_other_names)
        return -EMLINK;
    if (unreported_run(table, command->token))
        return -EBUSY;

    uint32_t slot = lock_table__job_of_run(table, command, &subject);
    struct job fresh = {.learner = applying->learner ? command->node : 0,
                        .uid = subject.uid ? subject.uid : command->uid,
                        .charged_user = lock_table__sender(applying),
                        .first_ms = command->stamp_ms,
                        .known_from_s = table->jobs_dropped_s,
                        .path_len = (uint32_t)subject.path_len};
    const struct job *job = slot ? job_at(table, slot) : &fresh;
    int error = lock_table__check_job_rights(command, &subject, job);
    if (!error && command->begin.period_end_s)
        error = check_period(table, command, &subject, job);
    if (error)
        return error;
    if (!lock_table__admit(applying, POOL_RUNS, 1))
        return -EDQUOT;
    if (table->used[POOL_RUNS] == runs_in_progress_max(&table->limits))
        return -ENOSPC;
    if (!slot) {
        if ((error = make_room_for_job(applying)))
            return error;
        fresh.id = table->next_id++;
        memcpy(fresh.path, subject.path, subject.path_len);
        slot = lock_table__put_job(table, &fresh);
    }
    if (lock_table__passes_to_group(command, &subject, job))
        job_at(table, slot)->uid = command->uid;
    add_run(applying, slot, claim);
    return 0;
}

/* Ending a run */

/* Records the outcome of a run. `is_final` means that the run's node has reported it, so it cannot
 * be corrected later. */
static void set_end(struct applying *applying, uint32_t slot, const struct run_outcome *outcome,
                    bool is_final)
{
    struct lock_table *table = applying->table;
    struct run *run = run_at(table, slot);
    struct job *job = job_at(table, run->job);
    struct job_tally *tally = tally_of(job, run);
    assert(run->node); /* the node has not reported a final outcome yet */
    count_run(table, slot, -1);
    job->failures -= has_failed(run);
    run->end = outcome->end;
    run->code = outcome->code;
    run->is_overtime = outcome->is_overtime;
    run->stop_ms = most(run->start_ms, least(outcome->stop_ms, applying->command->stamp_ms));
    if (is_final)
        run->node = run->incarnation = 0;
    job->failures += has_failed(run);
    count_run(table, slot, 1);
    if (run_has_succeeded(run)) {
        job->last_success_ms = run->stop_ms;
        if (tally && !tally->is_done) {
            tally->is_done = true;
            tally->success_due_s = run->due_s;
        }
    }
    applying->sink(applying->context,
                   &(struct effect){.type = EFFECT_RUN_ENDED, .job = job, .run = run});
    trim_runs(table, job, LIMIT_JOB_RUNS);
}

static void undo_run(struct lock_table *table, uint32_t slot)
{
    const struct run *run = run_at(table, slot);
    const uint32_t of = run->job;
    struct job *job = job_at(table, of);
    struct job_tally *tally = tally_of(job, run);
    if (tally && !--tally->attempts)
        remove_tally(job, tally);
    job->failures -= has_failed(run);
    remove_run(table, slot);
    if (!--job->runs)
        remove_job(table, of);
}

void lock_table__end_run(struct applying *applying)
{
    const struct command *command = applying->command;
    const uint32_t slot = unreported_run(applying->table, command->token);
    const struct run *run = run_at(applying->table, slot);
    if (!slot || run->node != command->node || run->begin_seq != command->outcome.begin_seq)
        return;
    if (command->outcome.end == RUN_UNDONE)
        undo_run(applying->table, slot);
    else
        set_end(applying, slot, &command->outcome, true);
}

static enum run_end end_by(const struct command *command, enum effect_cause cause)
{
    if (command->type == COMMAND_DECLARE_DEAD || cause == CAUSE_EXPIRED)
        return RUN_NODE_LOST;
    return cause == CAUSE_FORCED || cause == CAUSE_LOST || cause == CAUSE_STOPPED ||
                   cause == CAUSE_INCARNATION
               ? RUN_LOCK_LOST
               : RUN_KILLED;
}

void lock_table__close_run(struct applying *applying, uint64_t token, enum effect_cause cause)
{
    const uint32_t slot =
        applying->table->used[POOL_RUNS] ? unreported_run(applying->table, token) : 0;
    const struct run_outcome outcome = {.end = end_by(applying->command, cause),
                                        .stop_ms = applying->command->stamp_ms};
    if (slot && run_at(applying->table, slot)->end == RUN_IN_PROGRESS)
        set_end(applying, slot, &outcome, false);
}

static void mark_broken(struct lock_table *table, uint64_t token)
{
    const uint32_t slot = unreported_run(table, token);
    if (slot)
        run_at(table, slot)->is_broken = true;
}

/* `lockfs run --also` stops its command if any of its claims is revoked, so mark the runs under all
 * claims of the process as broken. If the process has more than LIMIT_CLAIMS_OF_RUN claims, mark
 * only the run under `token`. Nodes may list the claims in different orders, so marking the first
 * few would make their tables differ. */
void lock_table__break_run(struct lock_table *table, uint64_t token)
{
    const struct claim *revoked = claim_at(table, lock_table__claim(table, token));
    uint64_t tokens[LIMIT_CLAIMS_OF_RUN];
    size_t count = 0;
    if (!table->used[POOL_RUNS])
        return;
    mark_broken(table, token);
    for (uint32_t slot = 0;
         (slot = lock_table__next_of_actor(table, &table->claims_by_actor, revoked, slot));) {
        if (count == LIMIT_CLAIMS_OF_RUN)
            return;
        tokens[count++] = claim_at(table, slot)->order;
    }
    while (count)
        mark_broken(table, tokens[--count]);
}

static void correct_end(struct applying *applying, uint32_t slot)
{
    struct run *run = run_at(applying->table, slot);
    if (run->node != applying->command->node || run->end != RUN_NODE_LOST)
        return;
    run->end = RUN_LOCK_LOST;
    applying->sink(applying->context, &(struct effect){.type = EFFECT_RUN_ENDED,
                                                       .job = job_at(applying->table, run->job),
                                                       .run = run});
}

void lock_table__correct_lost_runs(struct applying *applying)
{
    const struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    if (command->type == COMMAND_LOSE) {
        const uint32_t slot = unreported_run(table, command->token);
        if (slot)
            correct_end(applying, slot);
        return;
    }
    for (uint32_t job = table->jobs_in_order.head; job; job = job_at(table, job)->in_order.next)
        for (uint32_t slot = job_at(table, job)->kept_runs.head; slot;
             slot = run_at(table, slot)->in_job.next)
            if (run_at(table, slot)->incarnation == command->start.replaces)
                correct_end(applying, slot);
}

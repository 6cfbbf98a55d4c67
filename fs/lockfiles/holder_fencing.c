/*
 * Keeps a fence for each fenced lockfile of this node, and has its job killed when the lockfile is
 * lost or broken (rule C30).
 *
 * The fences follow the lock table, which lists the keys of those that may have changed. Where that
 * list does not suffice, a *sweep* reviews all fences and all records, over several steps. A lease
 * resumes jobs, so it is published only when the changes that came before it have been reviewed.
 */
#include <assert.h>

#include "fs/pending/pending.h"

static bool is_given_up(const struct requests *requests, const struct fenced_holder *holder)
{
    return recent_has(&requests->fences.given_up, holder->fence.key) ||
           pending__is_removed(requests, holder->name_id) ||
           pending__undoes(requests, &holder->made_by);
}

static struct fence fence_of(const struct requests *requests, const struct fenced_holder *holder)
{
    struct lock_view lock = {.uid = 0};
    lock_table_get_lock(requests->table, holder->lock, &lock);
    struct fence fence = {
        .kind = FENCE_LOCKFILE,
        .lease_ms = (uint32_t)session_lease_ms(requests->session, holder->fence.lifetime_ms),
        .margin_ms = (uint32_t)session_lease_ms(requests->session, holder->fence.ttl_ms) /
                     LIMIT_FENCE_MARGIN_PARTS,
        .lock = holder->lock,
        .inode = holder->inode,
        .account = holder->account,
        .handle = holder->fence.key,
        .users = {[FENCE_HOLDER_AT] = holder->fence.uid, [FENCE_LOCK_OWNER_AT] = lock.uid}};
    struct text path = {.data = fence.path, .size = sizeof fence.path - 1};
    memcpy(fence.processes, holder->processes, sizeof fence.processes);
    view__path_add(requests, holder->lock, &path);
    lock_table_add_name_path(requests->table, holder->name_id, &path);
    return fence;
}

/* Making a lockfile needs no lease, and a node without lockfiles may renew seldom. A new fence
 * would then pause its job at once, so it waits a moment for the renewal that is under way. */
static bool awaits_renewal(struct requests *requests)
{
    struct lockfile_fences *fences = &requests->pending->lockfile_fences;
    if (session_was_heard_within(requests->session, LIMIT_LOCKFILE_GRACE_MS / 2))
        return false;
    if (!fences->awaits_until_ms)
        fences->awaits_until_ms = requests->step->now_ms + LIMIT_FENCE_RENEWAL_MS;
    if (fences->awaits_until_ms <= requests->step->now_ms)
        return false;
    fences->has_postponed = true;
    return true;
}

static void kill_holder(struct requests *requests, uint32_t row, const struct fenced_holder *holder,
                        enum fence_cause cause)
{
    struct fence_record *record = view__fence_at(requests, row);
    assert(record->uses && record->fence.kind == FENCE_LOCKFILE);
    if (record->job < JOB_BEING_KILLED)
        record->fence.users[FENCE_FILE_OWNER_AT] = holder->fence.breaker;
    view__kill_job(requests, row, holder->fence.is_broken ? FENCE_LOCK_BROKEN : cause);
}

/* `row` is 0 if the holder uses no fence yet. */
static void keep_fence(struct requests *requests, uint32_t row, const struct fenced_holder *holder)
{
    const bool must_end = holder->fence.is_broken || requests->pending->lockfile_fences.ends_all;
    if (!row && !must_end && awaits_renewal(requests))
        return;
    const struct fence wanted = fence_of(requests, holder);
    if (!row && !(row = view__use_fence(requests, &wanted)))
        return;
    view__pass_fence_on(requests, row, &wanted);
    if (must_end)
        kill_holder(requests, row, holder, FENCE_DAEMON_STOPS);
}

/* A lost lockfile gets no new fence, since its program may have given it up long ago. */
static void review(struct requests *requests, uint64_t key)
{
    struct fenced_holder holder = {.fence.key = key};
    enum holder_fate fate =
        lock_table_get_fenced(requests->table, requests->step->config.id, key, &holder);
    uint32_t row = view__lockfile_fence(requests, key);
    if (fate == FATE_UNKNOWN)
        fate = requests->pending->lockfile_fences.is_new_member ? FATE_LOST : FATE_FREE;
    if (fate != FATE_FREE && is_given_up(requests, &holder))
        fate = FATE_FREE;
    if (fate == FATE_HOLDS) {
        keep_fence(requests, row, &holder);
        return;
    }
    if (fate == FATE_LOST && row)
        kill_holder(requests, row, &holder, FENCE_LOCK_LOST);
    view__leave_fence(requests, &row);
}

/* Sweeps */

/* Returns false at the end of the sweep. */
static bool sweep_one(struct requests *requests)
{
    struct lockfile_fences *fences = &requests->pending->lockfile_fences;
    uint64_t key = 0;
    if (fences->row < requests->fences.records.touched) {
        const struct fence *fence = &view__fence_at(requests, ++fences->row)->fence;
        key = fence->id && fence->kind == FENCE_LOCKFILE ? fence->handle : 0;
    } else {
        fences->is_new_member = false; /* all inherited fences are reviewed */
        if (!lock_table_walk_fences(requests->table, &fences->cursor, &key))
            return false;
    }
    if (key)
        review(requests, key);
    return true;
}

/* A sweep is finished before the next begins, so that no load can hold the lease back for long. */
static void sweep(struct requests *requests)
{
    struct lockfile_fences *fences = &requests->pending->lockfile_fences;
    if (!fences->sweeps && !fences->follows_changes) {
        fences->sweeps = fences->follows_changes = true;
        fences->row = fences->cursor = 0;
        fences->changes = lock_table_fence_changes(requests->table);
        fences->sweep_heard_ms = session_heard_ms(requests->session);
    }
    for (uint32_t steps = 0; fences->sweeps && steps < LIMIT_HOLDER_STEPS; steps++) {
        if (sweep_one(requests))
            continue;
        fences->sweeps = false;
        fences->reviewed_ms = fences->sweep_heard_ms;
    }
}

void pending__sweep_lockfile_fences(struct requests *requests)
{
    requests->pending->lockfile_fences.follows_changes = false;
}

bool pending__are_fences_behind(const struct requests *requests)
{
    const struct lockfile_fences *fences = &requests->pending->lockfile_fences;
    return requests->step->config.has_fencer && (fences->sweeps || !fences->follows_changes);
}

static void check_postponed(struct requests *requests)
{
    struct lockfile_fences *fences = &requests->pending->lockfile_fences;
    if (fences->awaits_until_ms &&
        session_was_heard_within(requests->session, LIMIT_LOCKFILE_GRACE_MS / 2))
        fences->awaits_until_ms = 0;
    if (fences->has_postponed && fences->awaits_until_ms <= requests->step->now_ms)
        fences->has_postponed = fences->follows_changes = false;
}

int64_t pending__follow_lockfiles(struct requests *requests)
{
    struct lockfile_fences *fences = &requests->pending->lockfile_fences;
    const int64_t heard_ms = session_heard_ms(requests->session);
    const uint64_t changes = lock_table_fence_changes(requests->table);
    /* Before the first session of this daemon, the table is that of an old part of the log. */
    if (!requests->step->config.has_fencer || (!heard_ms && !session_has_begun(requests->session)))
        return 0;
    check_postponed(requests);
    if (changes - fences->changes > LIMIT_FENCE_CHANGES)
        fences->follows_changes = false;
    while (fences->follows_changes && fences->changes < changes)
        review(requests, lock_table_changed_fence(requests->table, fences->changes++));
    sweep(requests);
    if (fences->has_postponed)
        step_arm_timer(requests->step, fences->awaits_until_ms);
    if (pending__are_fences_behind(requests))
        step_arm_timer(requests->step, requests->step->now_ms + 1);
    else
        fences->reviewed_ms = heard_ms;
    /* A pause of the machine moves the lease back. */
    return fences->reviewed_ms < heard_ms ? fences->reviewed_ms : heard_ms;
}

/* What the lock table does not know */

void pending__note_signature(struct requests *requests, const struct command *command, bool is_told)
{
    struct holder_view holder;
    if (!command->file.holder.number ||
        !lock_table_get_holder_of(requests->table, command->inode, &holder) || !holder.fence_key ||
        holder.number != command->file.holder.number)
        return;
    if (is_told)
        recent_forget(&requests->fences.given_up, holder.fence_key);
    else if (!view__lockfile_fence(requests, holder.fence_key))
        view__give_up_fence(requests, holder.fence_key);
}

void pending__lockfile_job_killed(struct requests *requests, uint64_t key)
{
    if (!pending__are_fences_behind(requests))
        review(requests, key);
}

/* Stopping */

static bool is_of_running_job(const struct requests *requests, uint32_t row)
{
    const struct fence_record *record = view__fence_at(requests, row);
    return record->fence.id && record->uses && record->fence.kind == FENCE_LOCKFILE &&
           record->job != JOB_KILLED;
}

void requests_end_lockfile_jobs(struct requests *requests)
{
    if (requests->pending->lockfile_fences.ends_all ||
        raft_is_only_voter(replica_raft(requests->replica)))
        return;
    requests->pending->lockfile_fences.ends_all = true;
    /* The daemon may end with this step, so the fences that exist wait for no sweep. */
    for (uint32_t row = 1; row <= requests->fences.records.touched; row++)
        if (is_of_running_job(requests, row))
            view__kill_job(requests, row, FENCE_DAEMON_STOPS);
}

uint32_t requests_count_lockfile_jobs(const struct requests *requests, uint32_t most)
{
    uint32_t count = 0;
    if (raft_is_only_voter(replica_raft(requests->replica)))
        return 0;
    for (uint32_t row = 1; row <= requests->fences.records.touched && count < most; row++)
        count += is_of_running_job(requests, row);
    return count;
}

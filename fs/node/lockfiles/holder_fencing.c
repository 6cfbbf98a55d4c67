/*
 * Maintains a fence for each fenced lockfile of this node, so that the fencer can pause the
 * lockfile's holder. The holder is killed when the lockfile is lost or broken (rule C30).
 *
 * The fences are derived from the lock table, which lists the keys of those that may have changed.
 * When that list is not enough, a *sweep* reviews all fences and all holder records, spread over
 * several steps. Publishing a renewed lease resumes paused holders, so that is done only after all
 * earlier changes have been reviewed.
 */
#include <errno.h>

#include "fs/base/lease_timeline.h"
#include "lockfiles_internal.h"

static bool is_given_up(const struct requests *requests, const struct fenced_holder *holder)
{
    return recent_has(&requests->lockfiles->given_up, holder->fence.key) ||
           lockfiles_is_removed(requests, holder->name_id) ||
           inflight__undoes(requests, &holder->made_by);
}

static struct fence fence_of(const struct requests *requests, const struct fenced_holder *holder)
{
    struct fence fence = {
        .kind = FENCE_LOCKFILE,
        .lease_ms = (uint32_t)session_lease_ms(requests->session, holder->fence.lifetime_ms),
        .margin_ms = lease_margin_ms(session_lease_ms(requests->session, holder->fence.ttl_ms)),
        .lock = holder->lock,
        .inode = holder->inode,
        .account = holder->account,
        .handle = holder->fence.key,
        .users = fence_users_of(holder->fence.uid, holder->real_user)};
    struct text path = {.data = fence.path, .size = sizeof fence.path - 1};
    memcpy(fence.processes, holder->processes, sizeof fence.processes);
    lock_table_add_lock_path(requests->table, holder->lock, &path);
    lock_table_add_name_path(requests->table, holder->name_id, &path);
    return fence;
}

/* Whether to postpone a new fence. Creating a lockfile needs no lease, and a node without lockfiles
 * may not have renewed its lease for a long time. A new fence would then pause its holder at once,
 * so it waits briefly for the renewal in flight. */
static bool awaits_renewal(struct requests *requests)
{
    struct lockfile_fences *fences = &requests->lockfiles->fences;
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
    fencing_kill(requests->fencing, row, holder->fence.is_broken ? FENCE_LOCK_BROKEN : cause,
                 holder->fence.breaker);
}

/* Creates or updates the fence of a lockfile that is held. `row` is 0 if it has no fence yet. */
static void keep_fence(struct requests *requests, uint32_t row, const struct fenced_holder *holder)
{
    const bool must_end = holder->fence.is_broken || requests->lockfiles->fences.ends_all;
    const bool has_failed =
        recent_has(&requests->lockfiles->given_up, write_key(holder->inode, holder->processes));
    if (!row && has_failed)
        return;
    if (!row && !must_end && awaits_renewal(requests))
        return;
    const struct fence wanted = fence_of(requests, holder);
    if (!row && !(row = fencing_use(requests->fencing, &wanted)))
        return;
    recent_forget(&requests->lockfiles->just_taken, holder->fence.key);
    if (!has_failed)
        fencing_pass_on(requests->fencing, row, &wanted);
    if (must_end)
        kill_holder(requests, row, holder, FENCE_DAEMON_STOPS);
}

/* Brings the fence of one lockfile in line with the lock table. A lost lockfile gets a new fence
 * only if it was just taken, since other programs may have stopped relying on theirs long ago. */
static void review(struct requests *requests, uint64_t key)
{
    struct fenced_holder holder = {.fence.key = key};
    enum holder_fate fate =
        lock_table_get_fenced(requests->table, requests->step->config.id, key, &holder);
    uint32_t row = fencing_lockfile_row(requests->fencing, key);
    if (fate == FATE_UNKNOWN)
        fate = requests->lockfiles->fences.is_new_member ? FATE_LOST : FATE_FREE;
    if (fate != FATE_FREE && is_given_up(requests, &holder))
        fate = FATE_FREE;
    if (fate == FATE_HOLDS) {
        keep_fence(requests, row, &holder);
        return;
    }
    if (fate == FATE_LOST && !row && recent_has(&requests->lockfiles->just_taken, key)) {
        const struct fence wanted = fence_of(requests, &holder);
        row = fencing_use(requests->fencing, &wanted);
    }
    recent_forget(&requests->lockfiles->just_taken, key);
    if (fate == FATE_LOST && row)
        kill_holder(requests, row, &holder, FENCE_LOCK_LOST);
    fencing_leave(requests->fencing, &row);
}

/* Sweeps */

/* Reviews the next fence or holder record. Returns false at the end of the sweep. */
static bool sweep_one(struct requests *requests)
{
    struct lockfile_fences *fences = &requests->lockfiles->fences;
    uint64_t key = 0;
    const uint32_t row = fencing_next_row(requests->fencing, fences->row);
    if (row) {
        const struct fence *fence = &fencing_at(requests->fencing, row)->fence;
        fences->row = row;
        key = fence->kind == FENCE_LOCKFILE ? fence->handle : 0;
    } else {
        fences->is_new_member = false; /* all fences from the previous daemon are reviewed now */
        if (!lock_table_walk_fences(requests->table, &fences->cursor, &key))
            return false;
    }
    if (key)
        review(requests, key);
    return true;
}

/* Continues the current sweep, or starts one if needed. A sweep always finishes before the next
 * begins, so that no workload can delay the publication of the lease for long. */
static void sweep(struct requests *requests)
{
    struct lockfile_fences *fences = &requests->lockfiles->fences;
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

void lockfiles_sweep_fences(struct requests *requests)
{
    requests->lockfiles->fences.follows_changes = false;
}

bool lockfiles__are_fences_behind(const struct requests *requests)
{
    const struct lockfile_fences *fences = &requests->lockfiles->fences;
    return requests->step->config.has_fencer && (fences->sweeps || !fences->follows_changes);
}

static void check_postponed(struct requests *requests)
{
    struct lockfile_fences *fences = &requests->lockfiles->fences;
    if (fences->awaits_until_ms &&
        session_was_heard_within(requests->session, LIMIT_LOCKFILE_GRACE_MS / 2))
        fences->awaits_until_ms = 0;
    if (fences->has_postponed && fences->awaits_until_ms <= requests->step->now_ms)
        fences->has_postponed = fences->follows_changes = false;
}

int64_t lockfiles_update_fences(struct requests *requests)
{
    struct lockfile_fences *fences = &requests->lockfiles->fences;
    const int64_t heard_ms = session_heard_ms(requests->session);
    const uint64_t changes = lock_table_fence_changes(requests->table);
    /* Do nothing before this daemon's first session, when the lock table may reflect only an old
     * part of the log. */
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
    if (lockfiles__are_fences_behind(requests))
        step_arm_timer(requests->step, requests->step->now_ms + 1);
    else
        fences->reviewed_ms = heard_ms;
    /* Return the time of the latest lease renewal for which all earlier changes have been reviewed.
     * Limit it to `heard_ms`, which can move backwards after a pause of the machine. */
    return fences->reviewed_ms < heard_ms ? fences->reviewed_ms : heard_ms;
}

/* Local events that affect fences but are not in the lock table */

/* Returns the inode that a write has changed, or that now has the name which a command has made. */
static uint64_t target_of(const struct requests *requests, const struct command *command)
{
    return command->type == COMMAND_FILE_WRITE
               ? command->inode
               : lock_table_look_up(requests->table, command->inode, command->name);
}

/* Whether `holder` is the process that a command of this node has named. */
static bool is_named_by(const struct requests *requests, const struct command *command,
                        const struct holder_view *holder)
{
    return holder->node == requests->step->config.id &&
           holder->processes[0].pid == command->file.holder.processes[0].pid;
}

void lockfiles_note_taken(struct requests *requests, const struct command *command)
{
    struct holder_view holder;
    const enum command_type type = command->type;
    if ((type == COMMAND_FILE_CREATE || type == COMMAND_FILE_LINK || type == COMMAND_FILE_WRITE ||
         type == COMMAND_FILE_RENAME) &&
        command->file.holder.processes[0].pid &&
        lock_table_get_holder_of(requests->table, target_of(requests, command), &holder) &&
        holder.fence_key && is_named_by(requests, command, &holder) &&
        !fencing_lockfile_row(requests->fencing, holder.fence_key))
        recent_put(&requests->lockfiles->just_taken, holder.fence_key);
}

int lockfiles_confirm_pid_write(struct requests *requests, const struct command *command)
{
    struct holder_view holder = {.fence_key = 0};
    struct inode_view file;
    const uint64_t id = target_of(requests, command);
    lock_table_get_holder_of(requests->table, id, &holder);
    if (command->file.holder.number &&
        (holder.is_revoked || !lock_table_get_inode(requests->table, id, &file) || !file.links))
        return -ESTALE;
    /* In a snapshot, the name may already belong to the next holder's file. */
    if (command->type == COMMAND_FILE_RENAME && command->file.holder.takes_lockfile &&
        replica_is_restoring(requests->replica) && !is_named_by(requests, command, &holder))
        return -ESTALE;
    if (!holder.fence_key)
        return 0;
    recent_forget(&requests->lockfiles->given_up, write_key(holder.inode, holder.processes));
    if (holder.number && holder.number == command->file.holder.number)
        recent_forget(&requests->lockfiles->given_up, holder.fence_key);
    return 0;
}

void lockfiles_holder_killed(struct requests *requests, uint64_t key)
{
    if (!lockfiles__are_fences_behind(requests))
        review(requests, key);
}

void lockfiles_note_incarnation(struct requests *requests, bool is_new_member)
{
    requests->lockfiles->fences.is_new_member = is_new_member;
}

/* Shutting down the daemon */

void lockfiles_kill_holders(struct requests *requests)
{
    if (requests->lockfiles->fences.ends_all || raft_is_only_voter(replica_raft(requests->replica)))
        return;
    requests->lockfiles->fences.ends_all = true;
    /* The daemon may exit after this step, so order the kills now instead of waiting for a
     * sweep. */
    for (uint32_t row = 0; (row = fencing_next_row(requests->fencing, row));)
        if (fencing_is_live_lockfile(fencing_at(requests->fencing, row)))
            fencing_kill(requests->fencing, row, FENCE_DAEMON_STOPS, 0);
}

uint32_t lockfiles_count_fenced(const struct requests *requests)
{
    if (raft_is_only_voter(replica_raft(requests->replica)))
        return 0;
    return fencing_live_lockfiles(requests->fencing);
}

bool lockfiles_delay_drain(struct requests *requests)
{
    if (requests->lockfiles->fences.has_postponed || lockfiles_count_fenced(requests))
        return true;
    if (requests->lockfiles->exits_due_ms <= requests->step->now_ms ||
        !lock_table_held_by(requests->table, requests->step->config.id).lockfiles)
        return false;
    step_arm_timer(requests->step, requests->lockfiles->exits_due_ms);
    return true;
}

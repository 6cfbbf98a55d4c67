/*
 * What happens when a lockfile is also locked with flock or fcntl (rule C21).
 *
 * A lock taken by another process changes nothing, except that the name is not removed while it is
 * locked. The holder's own lock may be incidental: .NET, for example, locks every file that it
 * opens. But it may also be the real lock, as in a daemon whose standby waits for it and then
 * writes its own PID. So if the holder loses that lock, or releases it while somebody is waiting,
 * the next process to lock the file may write to it.
 *
 * Even then, other nodes cannot remove the name. The holder may have unlocked the file while its
 * node was cut off, and in that case it keeps running until shortly before the lockfile expires.
 */
#include "lockfile_phases.h"

/* Whether the lockfile's holder is `locker`, the process on `node` that has locked the file, or
 * `opener`, the process that has opened it. If the holder is unknown, any process on the lockfile's
 * node counts. */
static bool is_holder(const struct lock_table *table, uint32_t slot, uint64_t node,
                      struct process locker, struct process opener)
{
    const struct dentry *dentry = dentry_at(table, slot);
    const struct process_id *holders = holder_at(table, dentry->holder)->processes;
    return is_lockfile(table, slot) && session_at(table, dentry->lockfile.session)->node == node &&
           (!dentry->holder || process_is_among(&locker, holders) ||
            process_is_among(&opener, holders));
}

/* Whether a claim on a lockfile belongs to the lockfile's holder. A daemon may lock its PID file
 * and then fork, so a claim that was already held when the PID was written counts too, unless it
 * belongs to another user. */
static bool is_holders_claim(const struct lock_table *table, uint32_t slot,
                             const struct claim *claim)
{
    const struct lockfile *lockfile = &dentry_at(table, slot)->lockfile;
    const struct inode *inode = inode_of_dentry(table, slot);
    const uint64_t node = session_at(table, claim->session)->node;
    return is_holder(table, slot, node,
                     (struct process){.pid = claim->pid, .start = claim->process_start},
                     (struct process){.pid = claim->opener_pid, .start = claim->opener_start}) ||
           (lockfile->session == claim->session && claim->session &&
            claim->order <= lockfile->last_token && lock_table__has_pid(table, slot) &&
            lock_table__is_owner(inode->uid, inode->charged_user.account, claim->uid,
                                 claim->charged_user.account));
}

/* Examines only the oldest claims on the file. If the lockfile's holder has a claim, it is among
 * those, however many readers have locked the file since. */
bool lock_table__is_locked_by_holder(const struct lock_table *table, uint32_t slot,
                                     const struct inode *inode)
{
    if (!inode->was_locked)
        return false;
    for (uint32_t in = inode->dentries.head; in; in = dentry_at(table, in)->siblings.next)
        if (lock_table__is_locked_by_holder(table, slot, inode_of_dentry(table, in)))
            return true;
    uint32_t claim =
        inode->claims_count ? file_at(table, lock_table__locks_of(table, inode))->claims.head : 0;
    for (uint32_t seen = 0; claim && seen < LIMIT_RESUMABLE_CLAIMS; seen++) {
        if (is_holders_claim(table, slot, claim_at(table, claim)))
            return true;
        claim = claim_at(table, claim)->in_file.next;
    }
    return false;
}

bool lock_table_next_lockfile(const struct lock_table *table, uint64_t lock, uint64_t after,
                              struct lockfile_view *ret_view)
{
    uint32_t slot = lock_table__dentry_by_id(table, after);
    if (!is_lockfile(table, slot))
        slot = table->lockfiles.head;
    for (; slot; slot = dentry_at(table, slot)->in_lockfiles.next) {
        const struct dentry *dentry = dentry_at(table, slot);
        const struct inode *inode = inode_at(table, dentry->inode);
        if (dentry->id <= after || (lock && inode->lock != lock) ||
            lock_table__is_locked_by_holder(table, slot, inode))
            continue;
        struct text path = {.data = ret_view->path, .size = sizeof ret_view->path};
        lock_table__add_path(table, slot, &path);
        ret_view->path_len = path.len;
        ret_view->id = dentry->id;
        ret_view->node = session_at(table, dentry->lockfile.session)->node;
        ret_view->uid = inode->uid;
        ret_view->stamp_ms = dentry->lockfile.stamp_ms;
        ret_view->process = dentry->lockfile.process;
        ret_view->has_pid = lock_table__has_pid(table, slot);
        ret_view->is_fenced = lock_table__is_fenced(table, slot);
        ret_view->has_ended = holder_at(table, dentry->holder)->state == HOLDER_ENDED;
        ret_view->is_lost = is_lost_lockfile(table, slot);
        const struct table_session *session = session_at(table, dentry->lockfile.session);
        ret_view->stays = lock_table__stays(table, slot);
        ret_view->is_down = is_down(session);
        ret_view->is_stranded = ret_view->stays && ret_view->is_down;
        return true;
    }
    return false;
}

static void review_request(struct applying *applying, uint32_t slot)
{
    struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    if (!is_lockfile(table, slot))
        return;
    inode_of_dentry(table, slot)->was_locked = true;
    if (is_holder(table, slot, command->node, command->process,
                  (struct process){.pid = command->claim.opener.pid,
                                   .start = command->claim.opener.start}))
        lock_table__advance_lockfile(table, slot, LOCKFILE_HOLDER_LOCKS, 0);
}

void lock_table__lock_requested(struct applying *applying)
{
    struct lock_table *table = applying->table;
    const uint64_t id = lock_table__opened_id(applying);
    lock_table__note_locked(table, id);
    for (uint32_t slot =
             table->lockfiles_count ? inode_at(table, lock_table__inode(table, id))->names.head : 0;
         slot; slot = dentry_at(table, slot)->in_inode.next) {
        review_request(applying, slot);
        review_request(applying, name_above(table, slot));
    }
}

static void review_end(struct lock_table *table, uint32_t slot, const struct claim *claim,
                       enum effect_cause cause)
{
    const bool is_awaited = file_at(table, claim->file)->waiters_count;
    enum lockfile_event event;
    if (!is_lockfile(table, slot))
        return;
    if (!is_holders_claim(table, slot, claim)) {
        if (is_awaited || cause == CAUSE_CONVERTED)
            return;
        event = LOCKFILE_OTHERS_UNLOCK;
    } else if (cause == CAUSE_RELEASED || cause == CAUSE_CONVERTED || cause == CAUSE_CANCELLED) {
        event = is_awaited ? LOCKFILE_HOLDER_HANDS_OVER : LOCKFILE_HOLDER_UNLOCKS;
    } else {
        event = cause == CAUSE_FORCED ? LOCKFILE_LOCK_BROKEN : LOCKFILE_HOLDER_LOSES_LOCK;
    }
    lock_table__advance_lockfile(table, slot, event, 0);
}

void lock_table__lock_ended(struct lock_table *table, const struct claim *claim,
                            enum effect_cause cause)
{
    for (uint32_t slot = table->lockfiles_count
                             ? inode_at(table, lock_table__inode_of_claim(table, claim))->names.head
                             : 0;
         slot; slot = dentry_at(table, slot)->in_inode.next) {
        review_end(table, slot, claim, cause);
        review_end(table, name_above(table, slot), claim, cause);
    }
}

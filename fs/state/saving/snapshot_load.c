/*
 * Loads the lock table from the records that snapshot.c has written. The decoder has already
 * checked the range of each member. This file checks everything else that the table's assertions
 * rely on. It does not check whether claims conflict, because no assertion depends on that.
 */
#include <string.h>

#include "description.h"
#include "fs/base/text.h"
#include "fs/state/files/lockfile_phases.h"

/* The largest errno. */
enum { ERROR_MAX = 4095 };

/* Whether `number`, the id or token of a record, is larger than the number of the previous record
 * of the same kind. Remembers `number` for the next call. */
static bool is_next_number(struct lock_table_restoring *restoring, uint64_t number)
{
    bool is_larger = number > restoring->last;
    restoring->last = number;
    return is_larger;
}

/* Sizes the indexes for twice the number of claims in the snapshot, since the log that follows may
 * add more. */
static void expect_claims(struct lock_table *table, uint64_t count)
{
    index_expect(&table->files_by_id, 2 * count);
    index_expect(&table->files_by_name, 2 * count);
    index_expect(&table->claims_by_token, 2 * count);
    index_expect(&table->claims_by_handle, 2 * count);
    index_expect(&table->claims_by_actor, 2 * count);
}

static bool restore_table(struct lock_table *table, const struct saved *saved)
{
    if (saved->table.next_id <= LOCK_TABLE_ROOT || saved->count > table->claims.capacity)
        return false;
    saved_copy(PART_TABLE, saved, false, table);
    expect_claims(table, saved->count);
    return true;
}

static bool restore_member(struct lock_table *table, const struct member_view *member)
{
    if (table->members_count == LIMIT_MEMBERS || member->id > table->last_member ||
        !member->identity)
        return false;
    table->members[table->members_count++] = *member;
    return true;
}

static bool restore_session(struct lock_table *table, const struct table_session *session)
{
    return session->node && session->acked <= session->seq &&
           !lock_table__session_of(table, session->node, session->incarnation) &&
           !(is_current(session) && lock_table__session(table, session->node)) &&
           lock_table__put_session(table, session);
}

static bool restore_result(struct lock_table *table, uint64_t node, const struct result *result)
{
    uint32_t slot = lock_table__session(table, node);
    struct table_session *session = session_at(table, slot);
    if (!slot || result->of.error > 0 || result->of.error < -ERROR_MAX ||
        result->seq <= lock_table__results_after(table, session) || result->seq > session->seq ||
        lock_table__result(table, session, result->seq))
        return false;
    lock_table__keep_result(table, session, result);
    return true;
}

/* Restores the root, which is the first lock record and already exists in the table. It is charged
 * to nobody. */
static bool restore_root(struct lock_table *table, const struct saved *saved)
{
    if (saved->lock.id != LOCK_TABLE_ROOT || saved->lock.parent || saved->name.len ||
        charged_user_number(saved->lock.charged_user))
        return false;
    saved_copy(PART_LOCKS, saved, false, lock_at(table, lock_table__lock(table, LOCK_TABLE_ROOT)));
    return true;
}

/* Restores a lock. The children of each lock must arrive in the order of their ids. */
static bool restore_lock(struct lock_table *table, struct lock_table_restoring *restoring,
                         struct saved *saved)
{
    struct lock *lock = &saved->lock;
    const struct lock *parent = lock_at(table, lock->parent);
    if (lock->last_token > table->token || lock->release < RELEASE_CLOSE ||
        (lock->release == RELEASE_NEVER && lock->limit))
        return false;
    if (!restoring->last++)
        return restore_root(table, saved);
    if (lock->id <= LOCK_TABLE_ROOT || lock->id >= table->next_id || !lock->parent ||
        lock->id <= lock_at(table, parent->locks.tail)->id || lock_table__lock(table, lock->id) ||
        !saved->name.len || lock_table__child(table, lock->parent, saved->name) ||
        parent->depth >= LIMIT_DEPTH || table->locks.used == table->limits.locks ||
        !lock_table__store_name(table, saved->name, &lock->name))
        return false;
    lock->depth = parent->depth + 1;
    lock->name_len = (uint32_t)saved->name.len;
    const uint32_t slot = slab_take(&table->locks);
    *lock_at(table, slot) = *lock;
    lock_table__add_lock(table, slot, saved->name);
    return true;
}

/* Restores a claimed file. The files of each lock must arrive in the order of their ids. */
static bool restore_file(struct lock_table *table, const struct saved *saved)
{
    const struct file *file = &saved->file;
    if (!file->lock || !saved->name.len || file->id >= table->next_id ||
        file->id <= file_at(table, lock_at(table, file->lock)->files.tail)->id ||
        lock_table__file(table, file->lock, saved->name) ||
        lock_table__child(table, file->lock, saved->name) ||
        lock_table__file_by_id(table, file->id))
        return false;
    const uint32_t slot =
        lock_table__put_file(table, file->lock, saved->name, file->id, file->charged_user);
    if (!slot)
        return false;
    saved_copy(PART_FILES, saved, false, file_at(table, slot));
    if (lock_table__resize_content(table, slot, saved->content.len))
        return false;
    chunks_write(&table->chunks, file_at(table, slot)->content, 0, saved->content);
    return true;
}

/* Whether a byte range is valid for a claim. Only fcntl can lock part of a file, and only if the
 * lock is unlimited or has limit 1. */
static bool is_range_of(const struct lock_table *table, const struct claim *claim,
                        const struct byte_range *byte_range)
{
    const bool is_fcntl = claim->kind == CLAIM_FCNTL;
    return byte_range->range.start <= byte_range->range.end && (is_fcntl || !byte_range->open) &&
           (is_whole(byte_range->range.start, byte_range->range.end) ||
            (is_fcntl && has_bytes(limit_of_file(table, claim->file))));
}

/* Validates the members that claims and waiters have in common, and fills in those that are
 * derived. */
static bool complete_claim(struct lock_table *table, struct saved *saved)
{
    struct claim *claim = &saved->claim;
    claim->session = (uint16_t)lock_table__session_of(table, saved->node, saved->incarnation);
    claim->mode = (uint8_t)range_mode(&saved->byte_range.range);
    claim->start = saved->byte_range.range.start;
    claim->end = saved->byte_range.range.end;
    const bool is_manual = !saved->node && !saved->incarnation && claim->handle == claim->order &&
                           claim->kind == CLAIM_FLOCK && claim->mode == CLAIM_EXCLUSIVE &&
                           !claim->revoked;
    if (!(claim->session || is_manual) || !claim->file || claim->kind < CLAIM_CREATE ||
        !is_range_of(table, claim, &saved->byte_range))
        return false;
    if (label_is_empty(saved->label))
        return true;
    if (!text_is_plain(saved->label.command) || !text_is_plain(saved->label.reason))
        return false;
    claim->label = lock_table__put_label(table, saved->label, claim->charged_user);
    return claim->label != 0;
}

/* Restores the next byte range of a claim. It must not overlap another range of the same owner. */
static bool restore_range(struct lock_table *table, uint32_t slot,
                          const struct byte_range *byte_range)
{
    struct claim *claim = claim_at(table, slot);
    const struct range *range = &byte_range->range;
    const uint32_t last = claim->ranges.tail;
    if (!slot || !is_range_of(table, claim, byte_range) ||
        (last && range_at(table, last)->range.end >= range->start) ||
        lock_table__holds_some(table, claim->range_set, range->start, range->end) ||
        !lock_table__can_cut(table, claim->range_set, range->start, range->end, true))
        return false;
    lock_table__add_range(table, slot, byte_range);
    lock_table__update_mode(claim);
    return true;
}

static bool restore_claim(struct lock_table *table, struct lock_table_restoring *restoring,
                          struct saved *saved)
{
    struct claim *claim = &saved->claim;
    if (!claim->kind)
        return claim->order == restoring->last &&
               restore_range(table, lock_table__claim(table, claim->order), &saved->byte_range);
    if (!is_next_number(restoring, claim->order) || !complete_claim(table, saved) ||
        claim->may_bypass_queue || claim->bypasses_queue || claim->deadlock ||
        claim->ttl_is_chosen || claim->is_standby || claim->yields ||
        table->claims.used == table->claims.capacity)
        return false;
    struct file *file = file_at(table, claim->file);
    const struct lock *lock = lock_at(table, file->lock);
    const uint32_t creator = file->create_claim;
    const bool is_fcntl = claim->kind == CLAIM_FCNTL;
    const uint32_t range_set =
        is_fcntl ? lock_table__range_set(table, claim->session, claim->owner, claim->file) : 0;
    if (claim->order > lock->last_token || saved->range_set.since > claim->order ||
        is_fcntl != (saved->range_set.since != 0) ||
        (range_set && range_set_at(table, range_set)->since != saved->range_set.since) ||
        (range_set && range_set_at(table, range_set)->lost_at != saved->range_set.lost_at) ||
        (range_set && !has_bytes(lock->limit)) ||
        (claim->kind == CLAIM_CREATE && claim->mode != CLAIM_EXCLUSIVE) ||
        (saved->is_creator && (claim->kind != CLAIM_CREATE || creator)))
        return false;
    const uint32_t slot_number = claim->slot_number;
    claim->slot_number = 0;
    const uint32_t slot = lock_table__put_claim(table, claim, saved->range_set.since);
    if (is_fcntl)
        range_set_at(table, claim_at(table, slot)->range_set)->lost_at = saved->range_set.lost_at;
    if (!saved->is_creator)
        file->create_claim = creator;
    return restore_range(table, slot, &saved->byte_range) &&
           lock_table__restore_number(table, slot, slot_number);
}

static bool restore_waiter(struct lock_table *table, struct saved *saved)
{
    const struct claim *waiter = &saved->claim;
    if (!complete_claim(table, saved) || !waiter->session || waiter->kind == CLAIM_CREATE ||
        (waiter->bypasses_queue && !waiter->may_bypass_queue) || waiter->slot_number ||
        waiter->order >= table->next_id || table->waiters.used == table->limits.waiters ||
        table->claims.used + table->waiters.used >= table->claims.capacity ||
        !lock_table__can_restore_waiter(table))
        return false;
    lock_table__put_waiter(table, waiter);
    return true;
}

static bool restore_delay(struct lock_table *table, const struct delay *delay)
{
    const struct lock *lock = lock_at(table, delay->lock);
    const struct file *file = file_at(table, delay->file);
    if (!delay->lock || delay->id >= table->next_id ||
        (delay->file && (lock->limit || file->lock != delay->lock)))
        return false;
    return !(delay->file ? file->queue.delay : lock->queue.delay) &&
           lock_table__put_delay(table, delay);
}

static bool restore_manual(struct lock_table *table, const struct saved *saved)
{
    const uint32_t slot = lock_table__claim(table, saved->claim.order);
    return slot && !claim_at(table, slot)->session && saved->manual.id < table->next_id &&
           lock_table__put_manual(table, slot, &saved->manual);
}

/* Ordinary files */

static bool has_valid_role(const struct lock_table *table, const struct inode *inode)
{
    const uint64_t inherited = inode->inherited_lock;
    if (inherited && (inherited >= table->next_id || inherited == inode->id ||
                      inode->lock != LOCK_TABLE_ROOT || inode->type == FILE_DIRECTORY))
        return false;
    if (inode->role == ROLE_UNLINKED)
        return !inode->links && inode->type != FILE_DIRECTORY;
    return !lock_table__current_inode(table, lock_number_of(inode)) &&
           (!inode->role || ((inode->type == FILE_PLAIN || inherited) && inode->links <= 1));
}

static bool is_inode(const struct lock_table *table, const struct inode *inode, uint32_t size)
{
    const struct inode_list all = lock_table__all_inodes(table);
    const uint32_t lock = lock_table__lock(table, inode->id);
    if ((inode->id == inode->lock) != (lock != 0) ||
        (lock && (lock_at(table, lock)->release != RELEASE_NEVER || inode->type != FILE_DIRECTORY ||
                  !inode->links)))
        return false;
    return inode->former_id < inode->id && inode->id < table->next_id && inode->lock &&
           inode->last_use < table->next_id && !lock_table__inode(table, inode->id) &&
           has_valid_role(table, inode) && (inode->type != FILE_DIRECTORY || inode->links <= 1) &&
           size <= inode_size_max(inode->type) && all.files < table->limits.files &&
           inode->links <= table->limits.files - all.files &&
           size <= table->limits.file_bytes - all.bytes;
}

static void put_inode(struct lock_table *table, const struct saved *saved)
{
    const uint32_t slot = lock_table__make_inode(table, saved->inode.id);
    struct inode *inode = inode_at(table, slot);
    lock_table__set_lock_number(table, slot, saved->inode.inherited_lock, saved->inode.role);
    lock_table__set_former_id(table, slot, saved->inode.former_id);
    saved_copy(PART_INODES, saved, false, inode);
    lock_table__set_size(table, inode, saved->size);
    /* Which list the inode belongs in depends on whether it has claims. Those are counted only
     * after all inodes are loaded, so set the count temporarily. */
    inode->claims_count = saved->is_claimed;
    lock_table__list_inode(table, slot);
    inode->claims_count = 0;
}

static bool restore_inode(struct lock_table *table, struct lock_table_restoring *restoring,
                          struct saved *saved)
{
    const uint64_t id = saved->inode.id;
    if (saved->offset != restoring->offset ||
        !(saved->offset ? id == restoring->last : is_inode(table, &saved->inode, saved->size)))
        return false;
    if (!saved->offset)
        put_inode(table, saved);
    const struct inode *inode = inode_at(table, lock_table__inode(table, id));
    const uint32_t rest = inode->content_len - saved->offset;
    const uint32_t len = rest < LIMIT_CONTENT_BYTES ? rest : LIMIT_CONTENT_BYTES;
    if (saved->content.len != len)
        return false;
    lock_table__write_pages(table, inode, saved->offset, saved->content);
    restoring->last = id;
    restoring->offset = len == rest ? 0 : saved->offset + len;
    return true;
}

static bool restore_dentry(struct lock_table *table, const struct saved *saved)
{
    const struct dentry *dentry = &saved->dentry;
    const struct inode *directory = inode_at(table, dentry->directory);
    const struct inode *inode = inode_at(table, dentry->inode);
    if (!dentry->directory || !dentry->inode || !saved->name.len || dentry->id >= table->next_id ||
        directory->type != FILE_DIRECTORY || !directory->links || inode->id == inode->lock ||
        inode->lock != directory->lock || table->dentries.used == table->dentries.capacity ||
        lock_table__dentry(table, dentry->directory, saved->name) ||
        lock_table__former_name(table, dentry->directory, saved->name))
        return false;
    struct lockfile lockfile = dentry->lockfile;
    lockfile.session = lock_table__session_of(table, saved->node, saved->incarnation);
    if (lockfile.session && lockfile.phase == LOCKFILE_ORDINARY)
        lockfile.phase = LOCKFILE_HELD;
    if (!saved->node != !lockfile.session || phase_is_lockfile(lockfile.phase) == !saved->node ||
        (dentry->is_former &&
         (saved->node || inode->links || inode->former_name || directory->id != LOCK_TABLE_ROOT)))
        return false;
    const uint32_t slot = lock_table__put_dentry(table, dentry, saved->name);
    dentry_at(table, slot)->lockfile = lockfile;
    if (lockfile.session)
        lock_table__list_lockfile(table, slot, lockfile.session);
    return true;
}

static bool restore_holder(struct lock_table *table, const struct holder *holder)
{
    const struct dentry *dentry = dentry_at(table, holder->dentry);
    if (holder->id >= table->next_id || table->holders.used == table->holders.capacity ||
        holder->state < HOLDER_LIVES || (holder->state == HOLDER_LOST) != !holder->dentry ||
        dentry->holder || dentry->is_former || holder->fence.key > holder->id ||
        lock_table__fenced_holder(table, holder->fence.key))
        return false;
    lock_table__put_holder(table, holder);
    return true;
}

/* Jobs */

/* Checks the conditions on a job's period that the arithmetic in fs/state/jobs/jobs.c relies on. */
static bool is_tally(const struct job_tally *tally)
{
    return tally->attempts && tally->begin_s <= tally->first_due_s &&
           tally->first_due_s <= tally->last_due_s && tally->last_due_s < tally->end_s;
}

bool saved_put_job(struct lock_table *table, struct saved *saved)
{
    struct job *job = &saved->job;
    for (uint32_t i = 0; i < job->tallies_count; i++)
        if (!is_tally(&job->tallies[i]))
            return false;
    if (!saved->name.len || saved->name.data[0] != '/' || job->id >= table->next_id ||
        lock_table__job(table, saved->name, !job->uid))
        return false;
    job->path_len = (uint32_t)saved->name.len;
    memcpy(job->path, saved->name.data, saved->name.len);
    return lock_table__put_job(table, job) != 0;
}

bool saved_put_run(struct lock_table *table, const struct saved *saved)
{
    const struct run *run = &saved->run;
    if (!run->job || run->id >= table->next_id ||
        run->id <= run_at(table, job_at(table, run->job)->kept_runs.tail)->id ||
        (run->end == RUN_IN_PROGRESS &&
         table->used[POOL_RUNS] == runs_in_progress_max(&table->limits)))
        return false;
    lock_table__put_run(table, run);
    return true;
}

/* Checks after the last record */

static void count_claims(struct lock_table *table, const struct slab *claims)
{
    EACH_SLOT (slot, claims) {
        const struct claim *claim = slab_at(claims, slot);
        const uint32_t inode = claim->kind ? lock_table__inode_of_claim(table, claim) : 0;
        if (inode)
            inode_at(table, inode)->claims_count++;
    }
}

/* Whether each inode has as many names as its link count says, and the directories form trees. */
static bool are_inodes_complete(const struct lock_table *table)
{
    for (uint32_t slot = 0; (slot = lock_table__next_inode(table, slot));) {
        const struct inode *inode = inode_at(table, slot);
        uint32_t links = inode->id == inode->lock;
        for (uint32_t name = inode->names.head; name; name = dentry_at(table, name)->in_inode.next)
            links++;
        /* Checking the depth also rejects a cycle of directories that contain each other. */
        if (links != inode->links ||
            (inode->role == ROLE_UNLINKED &&
             (inode->former_name || !inode->claims_count == (inode->list == INODES_IN_USE))) ||
            (inode->subdirectories && is_lockfile(table, inode->names.head)) ||
            (inode->type == FILE_DIRECTORY && lock_table__depth(table, slot) > LIMIT_DEPTH))
            return false;
    }
    EACH_SLOT (slot, &table->locks) {
        const struct lock *lock = lock_at(table, slot);
        const uint32_t top = lock_table__inode(table, lock->id);
        if ((lock->release == RELEASE_NEVER) != (top != 0))
            return false;
    }
    return true;
}

/* Whether a loaded file record is in use, as it must be: the file has a claim, a waiter or a delay.
 * A file without a claim must also be empty. */
static bool is_wanted(const struct file *file)
{
    return file->claims_count || ((file->waiters_count || file->queue.delay) && !file->content_len);
}

static bool restore_end(struct lock_table *table)
{
    count_claims(table, &table->claims);
    count_claims(table, &table->waiters);
    EACH_SLOT (slot, &table->files)
        if (!is_wanted(file_at(table, slot)))
            return false;
    for (uint32_t slot = table->manual_claims.head; slot;
         slot = claim_at(table, slot)->in_session.next)
        if (!claim_at(table, slot)->manual)
            return false;
    return are_inodes_complete(table);
}

static bool restore_record(struct lock_table *table, struct lock_table_restoring *restoring,
                           struct saved *saved)
{
    switch ((enum snapshot_part)restoring->part) {
    case PART_TABLE:
        return restore_table(table, saved);
    case PART_MEMBERS:
        return is_next_number(restoring, saved->member.id) && restore_member(table, &saved->member);
    case PART_SESSIONS:
        return restore_session(table, &saved->session);
    case PART_RESULTS:
        return restore_result(table, saved->node, &saved->result);
    case PART_LOCKS:
        return restore_lock(table, restoring, saved);
    case PART_FILES:
        return restore_file(table, saved);
    case PART_CLAIMS:
        return restore_claim(table, restoring, saved);
    case PART_WAITERS:
        return is_next_number(restoring, saved->claim.order) && restore_waiter(table, saved);
    case PART_DELAYS:
        return is_next_number(restoring, saved->delay.id) && restore_delay(table, &saved->delay);
    case PART_MANUALS:
        return is_next_number(restoring, saved->claim.order) && restore_manual(table, saved);
    case PART_INODES:
        return restore_inode(table, restoring, saved);
    case PART_DENTRIES:
        return is_next_number(restoring, saved->dentry.id) && restore_dentry(table, saved);
    case PART_HOLDERS:
        return is_next_number(restoring, saved->holder.id) && restore_holder(table, &saved->holder);
    case PART_JOBS:
        return is_next_number(restoring, saved->job.id) && saved_put_job(table, saved);
    case PART_RUNS:
        return saved_put_run(table, saved);
    case PART_HISTORY:
        return history__restore_page(&table->history, &saved->page.place, saved->page.day,
                                     saved->content);
    case PART_END:
        restoring->is_complete =
            saved->count == restoring->records && !restoring->offset && restore_end(table);
        return restoring->is_complete;
    case PARTS:
        break;
    }
    return false;
}

bool lock_table_restore(struct lock_table *table, struct lock_table_restoring *restoring,
                        struct span record)
{
    const uint32_t previous = restoring->part;
    struct saved saved;

    if (restoring->is_complete || !saved_decode(table, record, &restoring->part, &saved) ||
        (restoring->records == 0) != (restoring->part == PART_TABLE))
        return false;
    if (restoring->part != previous)
        restoring->last = 0;
    const bool is_valid = restore_record(table, restoring, &saved);
    restoring->records++;
    return is_valid;
}

/*
 * Applies the commands that remove a lockfile because its node is gone, its holder was killed, its
 * container has ended, or an operator breaks it (rule C21). fs/node/session/leader_expiry.c decides
 * when a node's last heartbeat is old enough.
 *
 * A *fenced* holder is one that lockfs kills when it loses its lockfile. A break only marks its
 * lockfile as *revoked*, and the removal follows when the kill is confirmed.
 */
#include <assert.h>
#include <errno.h>
#include <string.h>

#include "fs/wire/format.h"
#include "lockfile_phases.h"

static void announce_loss(struct applying *applying, uint32_t slot, enum effect_cause cause,
                          struct span new_name)
{
    char path[LIMIT_PATH_BYTES];
    struct effect effect = lock_table__lockfile_effect(applying->table, slot, cause, path);
    effect.set_aside = new_name;
    applying->sink(applying->context, &effect);
    lock_table__note_lost_lockfile(applying->table, slot);
}

static void end_lockfile(struct applying *applying, uint32_t slot, enum effect_cause cause)
{
    const struct inode *inode = inode_of_dentry(applying->table, slot);
    announce_loss(applying, slot, cause, (struct span){NULL, 0});
    if (dentry_at(applying->table, slot)->keeps_name) {
        lock_table__advance_lockfile(applying->table, slot, LOCKFILE_REMOVED, 0);
        /* A write through the former holder's descriptor must fail, as after a removal. */
        lock_table__renumber_inode(applying, dentry_at(applying->table, slot)->inode);
        return;
    }
    for (uint32_t in; (in = inode->dentries.head);) {
        if (is_revoked_lockfile(applying->table, in))
            announce_loss(applying, in, cause, (struct span){NULL, 0});
        lock_table__withdraw_name(applying, in);
    }
    lock_table__withdraw_name(applying, slot);
}

static bool is_free_name(const struct lock_table *table, uint32_t directory, struct span name)
{
    return !lock_table__dentry(table, directory, name) &&
           !lock_table__former_name(table, directory, name) &&
           !lock_table_find(table, inode_at(table, directory)->id, name);
}

/* Renames a lockfile to `.lost-NUMBER`. Its inodes get new ids, so that no descriptor that was
 * opened under the old name can lock them (rule C19). */
static void set_aside(struct applying *applying, uint32_t slot, enum effect_cause cause)
{
    struct lock_table *table = applying->table;
    const struct dentry *dentry = dentry_at(table, slot);
    char buffer[SET_ASIDE_NAME_BYTES];
    struct span name = {buffer, 0};
    do {
        struct text text = {.data = buffer, .size = sizeof buffer};
        text_string(&text, SET_ASIDE_PREFIX);
        text_number(&text, table->next_id++);
        name.len = text.len;
    } while (!is_free_name(table, dentry->directory, name));
    announce_loss(applying, slot, cause, name);
    lock_table__advance_lockfile(table, slot, LOCKFILE_REMOVED, 0);
    lock_table__forget_creator(table, slot);
    lock_table__rename_dentry(table, slot, name);
    lock_table__touch_inode(inode_at(table, dentry->directory), applying->command);
    lock_table__renumber_inode(applying, dentry->inode);
    for (slot = inode_at(table, dentry->inode)->dentries.head; slot;
         slot = dentry_at(table, slot)->siblings.next)
        lock_table__renumber_inode(applying, dentry_at(table, slot)->inode);
}

static bool has_half(const struct lock_table *table, uint32_t account, enum table_pool pool)
{
    return lock_table_used_by(table, account, pool) > lock_table_capacity(table, pool) / 2;
}

/* Whether another expired lockfile may be kept as `.lost-NUMBER`. Root has no quota (rule C17), so
 * without this limit its files would pile up until the cluster is full. */
static bool has_room_aside(const struct lock_table *table, uint32_t account)
{
    return table->set_aside_count < LIMIT_SET_ASIDE ||
           (!has_half(table, account, POOL_FILES) && !has_half(table, account, POOL_FILE_BYTES));
}

/* Ends a lockfile. A file without a PID may not be a lock at all, so if it has content and is not
 * revoked, it is renamed or left as an ordinary file instead of being removed. Returns the number
 * of names processed, including those in a directory. */
static uint32_t expire(struct applying *applying, uint32_t slot, enum effect_cause cause)
{
    struct lock_table *table = applying->table;
    const struct inode *inode = inode_of_dentry(table, slot);
    uint32_t names = 1;
    for (uint32_t in = inode->dentries.head; in; in = dentry_at(table, in)->siblings.next)
        names++;
    const bool is_alias = lock_table__is_alias(table, slot);
    if (is_revoked_lockfile(table, slot)) {
        end_lockfile(applying, slot, CAUSE_FORCED);
    } else if (lock_table__has_pid(table, slot) ||
               (lock_table__has_no_bytes(table, inode) && !is_alias)) {
        end_lockfile(applying, slot, cause);
    } else if (is_alias || lock_table__is_data(table, slot) ||
               !has_room_aside(table, inode->charged_user.account)) {
        lock_table__drop_holder(table, dentry_at(table, slot)->holder);
        lock_table__advance_lockfile(table, slot, LOCKFILE_IS_DATA, 0);
    } else {
        set_aside(applying, slot, cause);
    }
    return names;
}

/* Takes a lockfile from its holder, but keeps its name. A break of it is thereby complete. */
static void keep_name(struct lock_table *table, uint32_t slot, enum lockfile_event event)
{
    const uint32_t holder = dentry_at(table, slot)->holder;
    if (is_revoked_lockfile(table, slot))
        lock_table__set_revoked(table, holder, false, holder_at(table, holder)->fence.breaker);
    lock_table__advance_lockfile(table, slot, event, 0);
}

static void complete_break(struct applying *applying, uint32_t slot)
{
    if (lock_table__must_remove(applying->table, slot, LOCKFILE_BROKEN))
        end_lockfile(applying, slot, CAUSE_FORCED);
    else
        keep_name(applying->table, slot, LOCKFILE_BROKEN);
}

/* Returns how long after the last heartbeat a lockfile expires. A directory lasts at least as long
 * as each fenced lockfile in it. */
static uint32_t lifetime_ms(const struct lock_table *table, uint32_t slot)
{
    const struct inode *inode = inode_of_dentry(table, slot);
    if (lock_table__stays(table, slot) ||
        (is_lost_lockfile(table, slot) && lock_table__is_in_use(table, slot) &&
         !is_revoked_lockfile(table, slot)))
        return LOCKFILE_NEVER_EXPIRES;
    uint32_t ms = lock_table__lockfile_lifetime_ms(table, slot);
    for (uint32_t in = inode->dentries.head; in; in = dentry_at(table, in)->siblings.next) {
        const uint32_t inner_ms = holder_at(table, dentry_at(table, in)->holder)->fence.lifetime_ms;
        ms = inner_ms > ms ? inner_ms : ms;
    }
    return ms;
}

bool lock_table_survey_lockfiles(const struct lock_table *table, struct lockfile_survey *survey)
{
    assert(table->sessions.touched <= LIMIT_SESSIONS);
    if (!survey->cursor)
        memset(survey->lifetimes_ms, 0, sizeof survey->lifetimes_ms);
    for (uint32_t steps = 0, slot; (slot = slab_next(&table->dentries, survey->cursor)); steps++) {
        if (steps == LIMIT_TIMER_STEPS)
            return false;
        survey->cursor = slot;
        const uint32_t session = dentry_at(table, slot)->lockfile.session;
        if (!session)
            continue;
        const uint32_t ms = lifetime_ms(table, survey->cursor);
        if (!survey->lifetimes_ms[session] || ms < survey->lifetimes_ms[session])
            survey->lifetimes_ms[session] = ms;
    }
    survey->cursor = 0;
    return true;
}

int lock_table__expire_lockfiles(struct applying *applying)
{
    const struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    const uint32_t session =
        lock_table__session_of(table, command->session.node, command->session.incarnation);
    if (!session)
        return -ESTALE;
    uint32_t names = 0;
    /* Go from the newest to the oldest. Removing a directory also removes the names in it, but
     * these are newer, so `older` stays valid. */
    for (uint32_t slot = table->lockfiles.tail, older; slot && names < lock_table_batch(table);
         slot = older) {
        older = dentry_at(table, slot)->in_lockfiles.prev;
        if (dentry_at(table, slot)->lockfile.session != session ||
            lifetime_ms(table, slot) > command->session.silent_ms)
            continue;
        if (lock_table__must_remove(table, slot, LOCKFILE_EXPIRES)) {
            names += expire(applying, slot, CAUSE_EXPIRED);
        } else {
            keep_name(applying->table, slot, LOCKFILE_EXPIRES);
            names++;
        }
    }
    return 0;
}

/* Whether a lockfile has a fenced holder that may still be running. That is possible on a machine
 * that was removed from the cluster, but not on one that has rebooted. */
static bool must_kill_holder(const struct lock_table *table, uint32_t slot)
{
    const uint32_t holder = dentry_at(table, slot)->holder;
    return lock_table__is_fenced(table, slot) &&
           (lock_table__may_holder_live(table, holder) ||
            !lock_table__session(table, holder_at(table, holder)->node));
}

static bool has_living_holder(const struct lock_table *table, uint32_t slot)
{
    return is_lockfile(table, slot) &&
           holder_at(table, dentry_at(table, slot)->holder)->state == HOLDER_LIVES;
}

/* Whether the lockfile is a directory that contains a dentry for which `test` is true. */
static bool contains(const struct lock_table *table, uint32_t slot,
                     bool (*test)(const struct lock_table *, uint32_t))
{
    uint32_t in = is_lockfile(table, slot) ? inode_of_dentry(table, slot)->dentries.head : 0;
    while (in && !test(table, in))
        in = dentry_at(table, in)->siblings.next;
    return in;
}

/* The lockfiles inside a revoked directory will be removed with it, so revoke them too, to have
 * their holders killed. */
static void revoke_contents(struct lock_table *table, uint32_t slot)
{
    const uint32_t breaker = holder_at(table, dentry_at(table, slot)->holder)->fence.breaker;
    for (uint32_t in = inode_of_dentry(table, slot)->dentries.head; in;
         in = dentry_at(table, in)->siblings.next)
        if (must_kill_holder(table, in) && !is_revoked_lockfile(table, in))
            lock_table__set_revoked(table, dentry_at(table, in)->holder, true, breaker);
}

bool lock_table_is_end_early(const struct lock_table *table, const struct holder_end *end)
{
    const uint32_t name = holder_at(table, lock_table__holder(table, end->id))->dentry;
    if (is_revoked_lockfile(table, name))
        return contains(table, name, is_revoked_lockfile);
    if (!is_lockfile(table, name))
        return false;
    const bool is_locked = lock_table__is_in_use(table, name);
    /* Accept the first report of a kill even if the lockfile is locked and so cannot be removed
     * yet. That report marks the lockfile as lost, which lets other nodes change it. */
    if (end->how == ENDING_KILLED)
        return (is_locked && is_lost_lockfile(table, name)) ||
               contains(table, name, has_living_holder);
    return end->how == ENDING_CONTAINER && (is_locked || contains(table, name, is_lockfile));
}

static void end_after_kill(struct applying *applying, uint32_t slot)
{
    struct lock_table *table = applying->table;
    if (!lock_table__must_remove(table, slot, LOCKFILE_HOLDER_KILLED)) {
        lock_table__advance_lockfile(table, slot, LOCKFILE_HOLDER_KILLED, 0);
        return;
    }
    holder_at(table, dentry_at(table, slot)->holder)->state = HOLDER_ENDED;
    expire(applying, slot, CAUSE_KILLED);
}

void lock_table__holder_ended(struct applying *applying)
{
    struct lock_table *table = applying->table;
    const enum holder_ending how = applying->command->holder_end.how;
    const uint32_t slot = lock_table__holder(table, applying->command->holder_end.id);
    const struct holder *holder = holder_at(table, slot);
    const uint32_t name = holder->dentry;
    if (!slot || holder->node != applying->command->node)
        return;
    if (is_revoked_lockfile(table, name))
        revoke_contents(table, name);
    if (lock_table_is_end_early(table, &applying->command->holder_end))
        return;
    if (is_revoked_lockfile(table, name)) {
        complete_break(applying, name);
    } else if (how == ENDING_STOPPED) { /* the revoked file is no longer a lockfile */
        lock_table__set_revoked(table, slot, false, 0);
    } else if (how == ENDING_KILLED && is_lockfile(table, name)) {
        end_after_kill(applying, name);
    } else if (holder->state == HOLDER_ENDED) {
        if (how == ENDING_CONTAINER && is_lockfile(table, name))
            expire(applying, name, CAUSE_CONTAINER);
    } else {
        lock_table__end_holder(table, slot);
    }
}

static void announce_break(struct applying *applying, uint32_t slot)
{
    char path[LIMIT_PATH_BYTES];
    struct effect effect = lock_table__lockfile_effect(applying->table, slot, CAUSE_NONE, path);
    effect.type = EFFECT_REVOKED;
    applying->sink(applying->context, &effect);
}

/* Whether a lockfile, or one inside it, has a running holder whose real user is not `uid`. */
static bool is_held_by_other_user(const struct lock_table *table, uint32_t slot, uint32_t uid)
{
    const struct holder *holder = holder_at(table, dentry_at(table, slot)->holder);
    const struct inode *inode = inode_of_dentry(table, slot);
    uint32_t in = inode->dentries.head;
    while (in && !(is_lockfile(table, in) && is_held_by_other_user(table, in, uid)))
        in = dentry_at(table, in)->siblings.next;
    return in || (has_living_holder(table, slot) &&
                  uid != real_uid_or(holder->real_user,
                                     holder->fence.key ? holder->fence.uid : inode->uid));
}

int lock_table__break_lockfile(struct applying *applying)
{
    struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    const struct inode *inode = inode_at(table, lock_table__inode(table, command->inode));
    const uint32_t slot = lock_table__lockfile_of(table, inode);
    if (!slot || inode->lock != command->lock)
        return -ENODATA;
    if (command->uid != lock_at(table, lock_table__lock(table, inode->lock))->uid &&
        !lock_table__is_owner(inode->uid, inode->charged_user.account, command->uid,
                              command->account))
        return -EPERM;
    if (command->uid && lock_table_has_format(table, FORMAT_REAL_USERS) &&
        is_held_by_other_user(table, slot, command->uid))
        return -EPERM;
    if (!must_kill_holder(table, slot) && contains(table, slot, must_kill_holder))
        return -EBUSY;
    const bool is_revoked = is_revoked_lockfile(table, slot);
    const bool waits = must_kill_holder(table, slot) && !(command->file.is_dead && is_revoked);
    if (!is_revoked && (waits || !lock_table__must_remove(table, slot, LOCKFILE_BROKEN)))
        announce_break(applying, slot);
    if (!waits) {
        complete_break(applying, slot);
    } else if (!is_revoked) {
        lock_table__set_revoked(table, dentry_at(table, slot)->holder, true, command->uid);
        revoke_contents(table, slot);
    }
    return 0;
}

uint32_t lock_table_revoked_lifetime_ms(const struct lock_table *table, uint64_t inode)
{
    const uint32_t slot =
        lock_table__lockfile_of(table, inode_at(table, lock_table__inode(table, inode)));
    return is_revoked_lockfile(table, slot) ? lock_table__lockfile_lifetime_ms(table, slot) : 0;
}

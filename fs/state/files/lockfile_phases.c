/*
 * Decides the phase of each name, and makes every move from one phase to another (rule C21).
 *
 * An assertion that fails here stops all nodes at once, since all apply the same command. So this
 * file asserts only what does not depend on a command's fields. tests/lib/lockfile_invariants.c
 * checks the rest of what must hold in each phase.
 */
#include "lockfile_phases.h"

#include <assert.h>

#include "fs/wire/format.h"

static const size_t in_lockfiles = offsetof(struct dentry, in_lockfiles);

#define TO(phase)      (1u << LOCKFILE_##phase)
#define TO_NO_LOCKFILE (TO(ORDINARY) | TO(AWAITS_PID))
#define TO_ANY         (TO_NO_LOCKFILE | TO(HELD) | TO(OFFERED) | TO(LOCK_LOST) | TO(LOST))

/* Every lockfile begins as LOCKFILE_HELD, and a holder never gets a lost one back. */
static const unsigned transitions[] = {
    [LOCKFILE_ORDINARY] = TO_NO_LOCKFILE | TO(HELD),
    [LOCKFILE_AWAITS_PID] = TO_NO_LOCKFILE | TO(HELD),
    [LOCKFILE_HELD] = TO_ANY,
    [LOCKFILE_OFFERED] = TO_ANY,
    [LOCKFILE_LOCK_LOST] = TO_ANY,
    [LOCKFILE_LOST] = TO_NO_LOCKFILE | TO(LOST),
};

/* Deciding the next phase */

/* Whether a name counts as a lockfile only with a PID, and has none. A holder may empty its file in
 * order to rewrite it, but in a file that is also locked, that is a common way to release it. */
static bool lacks_needed_pid(const struct lock_table *table, uint32_t slot)
{
    if (dentry_at(table, slot)->lockfile.is_plain)
        return !lock_table__has_pid(table, slot);
    const bool may_be_empty =
        lock_table_has_format(table, FORMAT_PID_FILES) && !inode_of_dentry(table, slot)->was_locked;
    return !lock_table__has_full_lockfile_name(table, slot) &&
           !(may_be_empty ? lock_table__has_pid(table, slot) : lock_table__shows_pid(table, slot));
}

/* Returns the phase of a name that was awaiting its PID, after `sender` has changed the content. */
static enum lockfile_phase after_awaiting(const struct lock_table *table, uint32_t slot,
                                          enum lockfile_event event, uint32_t sender)
{
    const struct member_view *member = lock_table_member(table, session_at(table, sender)->node);
    if (dentry_at(table, slot)->lockfile.is_plain &&
        !lock_table__may_be_taken(table, inode_of_dentry(table, slot)))
        return LOCKFILE_ORDINARY;
    /* In older formats, a member that was leaving could not complete its lockfile. */
    if (lock_table__shows_pid(table, slot) &&
        (!member->leaves || lock_table_has_format(table, FORMAT_LOCKFILES_STAY)))
        return LOCKFILE_HELD;
    return event == LOCKFILE_PID_WRITTEN && !lacks_needed_pid(table, slot) ? LOCKFILE_ORDINARY
                                                                           : LOCKFILE_AWAITS_PID;
}

/* Returns `phase`, unless the lockfile has no PID, and its holder has exited or it looks like data.
 * The content of a directory is examined only when it expires, because a file with the PID may
 * still be added. */
static enum lockfile_phase unless_data(const struct lock_table *table, uint32_t slot,
                                       enum lockfile_phase phase)
{
    if (holder_at(table, dentry_at(table, slot)->holder)->state == HOLDER_ENDED)
        return lock_table__has_pid(table, slot) ? phase : LOCKFILE_ORDINARY;
    if (inode_of_dentry(table, slot)->type == FILE_DIRECTORY || !lock_table__is_data(table, slot))
        return phase;
    /* A script that writes one line at a time may not have come to the PID yet. */
    return lock_table_has_format(table, FORMAT_PID_FILES) ? LOCKFILE_AWAITS_PID : LOCKFILE_ORDINARY;
}

static enum lockfile_phase after_change(const struct lock_table *table, uint32_t slot,
                                        enum lockfile_event event, uint32_t sender)
{
    const enum lockfile_phase phase = phase_of(table, slot);
    assert(phase != LOCKFILE_ORDINARY);
    if (phase == LOCKFILE_LOST)
        return LOCKFILE_ORDINARY;
    if (phase == LOCKFILE_AWAITS_PID)
        return after_awaiting(table, slot, event, sender);
    if (lacks_needed_pid(table, slot))
        return LOCKFILE_AWAITS_PID;
    return unless_data(table, slot, event == LOCKFILE_PID_WRITTEN ? LOCKFILE_HELD : phase);
}

bool lock_table__is_in_use(const struct lock_table *table, uint32_t slot)
{
    const struct inode *inode = inode_of_dentry(table, slot);
    uint32_t in = inode->dentries.head;
    while (in && !lock_table__locks_of(table, inode_of_dentry(table, in)))
        in = dentry_at(table, in)->siblings.next;
    return in || lock_table__locks_of(table, inode);
}

bool lock_table__must_remove(const struct lock_table *table, uint32_t slot,
                             enum lockfile_event event)
{
    if (event == LOCKFILE_EXPIRES && lock_table__outlasts_node(table, slot))
        return false;
    return !lock_table__is_in_use(table, slot) ||
           ((event == LOCKFILE_BROKEN || is_revoked_lockfile(table, slot)) &&
            !lock_table_has_format(table, FORMAT_LOCKFILES_STAY));
}

/* Returns the phase of a lockfile that is taken from its holder while it is locked. If it has no
 * PID, it is left to those who lock it. */
static enum lockfile_phase after_loss(const struct lock_table *table, uint32_t slot)
{
    return is_lost_lockfile(table, slot) && inode_of_dentry(table, slot)->was_locked &&
                   !lock_table__has_pid(table, slot)
               ? LOCKFILE_ORDINARY
               : LOCKFILE_LOST;
}

/* Returns the phase to which an event leads, and changes nothing. */
static enum lockfile_phase phase_after(const struct lock_table *table, uint32_t slot,
                                       enum lockfile_event event, uint32_t sender)
{
    const enum lockfile_phase phase = phase_of(table, slot);
    const bool is_lost = phase == LOCKFILE_LOST;
    assert(event > LOCKFILE_TAKEN || !is_lockfile(table, slot));
    assert(event < LOCKFILE_HOLDER_LOCKS || is_lockfile(table, slot));
    switch (event) {
    case LOCKFILE_CREATED:
        return lock_table__has_full_lockfile_name(table, slot) &&
                       !inode_of_dentry(table, slot)->was_locked
                   ? LOCKFILE_HELD
                   : LOCKFILE_AWAITS_PID;
    case LOCKFILE_TAKEN:
        return LOCKFILE_AWAITS_PID;
    case LOCKFILE_CHANGED:
    case LOCKFILE_PID_WRITTEN:
        return after_change(table, slot, event, sender);
    case LOCKFILE_CHANGED_ELSEWHERE:
        /* The new content must not be removed when the holder's node is gone. A writer that has
         * got the holder's lost lock also takes the lockfile from it. */
        return phase == LOCKFILE_LOCK_LOST ? LOCKFILE_LOST : LOCKFILE_ORDINARY;
    case LOCKFILE_IS_DATA:
    case LOCKFILE_REMOVED:
        return LOCKFILE_ORDINARY;
    case LOCKFILE_HOLDER_LOCKS:
        /* Programs such as Lucene create a file with O_EXCL only in order to lock it, and the
         * file's existence means nothing. A plain file is not protected even with a PID, because
         * the next process will write its PID before it waits for the lock, too. */
        return dentry_at(table, slot)->lockfile.is_plain || !lock_table__has_pid(table, slot)
                   ? LOCKFILE_AWAITS_PID
                   : phase;
    case LOCKFILE_HOLDER_UNLOCKS:
        return is_lost ? phase : LOCKFILE_HELD;
    case LOCKFILE_HOLDER_HANDS_OVER:
        return is_lost ? phase : LOCKFILE_OFFERED;
    case LOCKFILE_OTHERS_UNLOCK:
        return phase == LOCKFILE_OFFERED ? LOCKFILE_HELD : phase;
    case LOCKFILE_HOLDER_LOSES_LOCK:
        return is_lost ? phase : LOCKFILE_LOCK_LOST;
    case LOCKFILE_LOCK_BROKEN:
        /* The lockfile of a fenced holder is removed once lockfs has killed that holder. Any other
         * holder runs on, so the lockfile is taken from it now. */
        return is_lost                              ? phase
               : lock_table__is_fenced(table, slot) ? LOCKFILE_LOCK_LOST
                                                    : LOCKFILE_ORDINARY;
    case LOCKFILE_HOLDER_ENDED:
        return unless_data(table, slot, phase);
    case LOCKFILE_HOLDER_KILLED:
    case LOCKFILE_BROKEN:
        return after_loss(table, slot);
    case LOCKFILE_EXPIRES:
        /* The session of a file that outlasts its node can now end. A holder that was only cut off
         * keeps its record, so that it can still remove the file or write its PID. */
        return lock_table__outlasts_node(table, slot) ? LOCKFILE_AWAITS_PID
                                                      : after_loss(table, slot);
    }
    assert(false);
    return phase;
}

/* Making the move */

void lock_table__list_lockfile(struct lock_table *table, uint32_t slot, uint32_t session)
{
    /* Keep the list sorted by id. An older name may become a lockfile after newer ones, when its
     * PID is written. */
    uint32_t before = table->lockfiles.tail;
    while (before && dentry_at(table, before)->id > dentry_at(table, slot)->id)
        before = dentry_at(table, before)->in_lockfiles.prev;
    list_insert(&table->dentries, in_lockfiles, &table->lockfiles, before, slot);
    dentry_at(table, slot)->lockfile.session = session;
    session_at(table, session)->lockfiles_count++;
    table->lockfiles_count++;
}

static void unlist_lockfile(struct lock_table *table, uint32_t slot)
{
    struct lockfile *lockfile = &dentry_at(table, slot)->lockfile;
    struct table_session *session = session_at(table, lockfile->session);
    assert(session->lockfiles_count && table->lockfiles_count);
    list_remove(&table->dentries, in_lockfiles, &table->lockfiles, slot);
    lockfile->session = 0;
    session->lockfiles_count--;
    table->lockfiles_count--;
    lock_table__note_if_empty(table, session);
}

/* Settles the holder record of a name whose next phase is not a lockfile. A running holder keeps
 * its record unless the name is removed, because its program may be using the file as a lock all
 * the same. */
static void settle_holder(struct lock_table *table, uint32_t slot, enum lockfile_event event)
{
    if (is_lost_lockfile(table, slot) || event == LOCKFILE_LOCK_BROKEN)
        lock_table__note_lost_lockfile(table, slot);
    const uint32_t holder = dentry_at(table, slot)->holder;
    lock_table__note_fence_change(table, holder);
    if (event == LOCKFILE_REMOVED || !lock_table__may_holder_live(table, holder))
        lock_table__drop_holder(table, holder);
}

static void move(struct lock_table *table, uint32_t slot, enum lockfile_phase next,
                 enum lockfile_event event, uint32_t sender)
{
    struct lockfile *lockfile = &dentry_at(table, slot)->lockfile;
    const enum lockfile_phase phase = lockfile->phase;
    assert(transitions[phase] & 1u << next);
    if (!phase_is_lockfile(next))
        settle_holder(table, slot, event);
    else if (next == LOCKFILE_LOST && phase != next)
        lock_table__note_fence_change(table, dentry_at(table, slot)->holder);
    if (phase_is_lockfile(next) && !phase_is_lockfile(phase)) {
        lock_table__list_lockfile(table, slot, sender);
        history__record_lockfile(table, slot, CAUSE_NONE);
    } else if (phase_is_lockfile(phase) && !phase_is_lockfile(next)) {
        history__record_lockfile(table, slot,
                                 event == LOCKFILE_REMOVED ? CAUSE_UNLINKED : CAUSE_CONVERTED);
        unlist_lockfile(table, slot);
    }
    /* When a leaving member's PID makes no lockfile, the fields of the struct are kept.
     * They are in the digest, and must be the same as on nodes of release 0.12.0. */
    if (next == LOCKFILE_ORDINARY &&
        !(phase == LOCKFILE_AWAITS_PID && event == LOCKFILE_PID_WRITTEN))
        *lockfile = (struct lockfile){.session = 0};
    lockfile->phase = next;
    assert(phase_is_lockfile(next) == (lockfile->session != 0));
}

void lock_table__advance_lockfile(struct lock_table *table, uint32_t slot,
                                  enum lockfile_event event, uint32_t sender)
{
    if (!slot)
        return;
    move(table, slot, phase_after(table, slot, event, sender), event, sender);
    /* One event may take a lockfile from its holder and also make it ordinary. That takes two
     * moves, because the holder's record is marked as lost when a name leaves LOCKFILE_LOST. */
    if (is_lost_lockfile(table, slot))
        move(table, slot, phase_after(table, slot, event, sender), event, sender);
}

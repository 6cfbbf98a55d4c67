/*
 * Lets a process take a lockfile without creating it exclusively: by `echo $$ >job.pid`, by a
 * rename, or by overwriting the stale lockfile of another node (rule C21).
 *
 * Several nodes may have opened the file at once. The first PID in the log wins, and the lockfile's
 * protection then refuses the others. A write that cannot make its writer the holder must fail too,
 * because its result is all that the writer learns.
 */
#include "pid_files.h"

#include <errno.h>

#include "fs/state/lock_table_internal.h"
#include "fs/wire/format.h"

/* A write does not say under which of its names the file was opened. */
uint32_t lock_table__name_to_take(const struct lock_table *table, const struct inode *inode)
{
    uint32_t slot = lock_table__lockfile_of(table, inode);
    if (!slot)
        slot = inode->names.head;
    while (slot && !lock_table__has_lockfile_name(table, slot))
        slot = dentry_at(table, slot)->in_inode.next;
    return slot;
}

static bool is_removed_lockfile(const struct inode *inode)
{
    return !inode->links && inode->had_lockfile_name;
}

enum pid_syntax lock_table_syntax_to_take(const struct lock_table *table, uint64_t id,
                                          uint64_t directory, struct span name)
{
    const struct inode *inode = inode_at(table, lock_table__inode(table, id));
    if (!lock_table__may_be_taken(table, inode))
        return PID_NOWHERE;
    const uint32_t slot = name.len
                              ? lock_table__dentry(table, lock_table__inode(table, directory), name)
                              : lock_table__name_to_take(table, inode);
    if (dentry_at(table, slot)->was_exclusive || is_removed_lockfile(inode))
        return PID_IN_TEXT;
    const bool counts =
        name.len ? is_lockfile(table, slot) || lock_table_is_lockfile_name(table, name) : slot;
    return counts ? PID_ALONE : PID_NOWHERE;
}

void lock_table__note_name_removed(struct lock_table *table, uint32_t slot)
{
    if (lock_table_has_format(table, FORMAT_PID_FILES))
        inode_of_dentry(table, slot)->had_lockfile_name |=
            lock_table__has_lockfile_name(table, slot);
}

static bool is_senders(const struct applying *applying, uint32_t slot)
{
    return dentry_at(applying->table, slot)->lockfile.session == applying->session &&
           !is_lost_lockfile(applying->table, slot);
}

/* Whether another node has just written its PID over a longer one, and has yet to cut off the rest.
 * That truncation would succeed even after a second PID, and both writers would work. */
static bool is_being_taken(const struct applying *applying, const struct inode *inode)
{
    const struct lock_table *table = applying->table;
    const struct dentry *dentry = dentry_at(table, lock_table__name_to_take(table, inode));
    const struct holder *holder = holder_at(table, dentry->holder);
    return dentry->lockfile.phase == LOCKFILE_AWAITS_PID && holder->number &&
           holder->node != applying->command->node &&
           is_young_lockfile(&dentry->lockfile, applying->command);
}

int lock_table__check_taking(struct applying *applying, const struct inode *inode)
{
    struct lock_table *table = applying->table;
    const struct member_view *member = lock_table__member(table, applying->command->node);
    /* A rival has removed the file while it was empty, so the PID would keep nobody out. */
    if (applying->command->file.holder.number && lock_table__may_be_taken(table, inode) &&
        is_removed_lockfile(inode))
        return -ESTALE;
    if (!lock_table__takes_lockfile(applying, inode))
        return 0;
    if (applying->command->type == COMMAND_FILE_WRITE &&
        is_senders(applying, lock_table__lockfile_of(table, inode)))
        return 0;
    if (is_being_taken(applying, inode))
        return -EBUSY;
    /* After a restore, a holder in the old cluster may still be running (rule C14). */
    if (table->quarantine_ms)
        return -EBUSY;
    /* The node may have created or emptied the file before it knew that it is leaving (rule C15).
     */
    const bool completes =
        !inode->content_len && lock_table_has_format(table, FORMAT_LOCKFILES_STAY);
    return member && member->leaves && !completes ? -ENOLCK
                                                  : lock_table__make_room_for_holder(applying);
}

void lock_table__take_lockfile(struct applying *applying, uint32_t slot)
{
    struct lock_table *table = applying->table;
    struct dentry *dentry = dentry_at(table, slot);
    if (!slot || is_lockfile(table, slot) ||
        !lock_table__takes_lockfile(applying, inode_of_dentry(table, slot)) ||
        !lock_table__has_lockfile_name(table, slot))
        return;
    /* The file `job.lock/pid` is only a part of the lockfile `job.lock`. */
    const struct dentry *above = dentry_at(table, name_above(table, slot));
    if (phase_is_lockfile(above->lockfile.phase) &&
        holder_at(table, above->holder)->number == applying->command->file.holder.number)
        return;
    lock_table__drop_holder(table, dentry->holder);
    if (lock_table__make_room_for_holder(applying))
        return;
    /* A late undo of the name's creation must not remove the new holder's lockfile. */
    lock_table__forget_creator(table, slot);
    dentry->lockfile =
        (struct lockfile){.phase = dentry->lockfile.phase, .is_plain = !dentry->was_exclusive};
    /* A script that locks with mkdir would wait for ever at a directory without a PID file. */
    const bool is_in_lock =
        above->was_exclusive || (applying->command->file.holder.made_directory &&
                                 !lock_table__has_full_lockfile_name(table, slot));
    if (dentry->lockfile.is_plain && (!lock_table__may_recreate(applying, slot) || is_in_lock))
        dentry->keeps_name = true;
    lock_table__begin_lockfile(applying, slot, false);
}

bool lock_table__refresh_lockfile(struct applying *applying, uint32_t slot,
                                  const struct inode *inode)
{
    struct lock_table *table = applying->table;
    struct holder *holder = holder_at(table, dentry_at(table, slot)->holder);
    if (!is_senders(applying, slot) || holder->state != HOLDER_LIVES ||
        !lock_table__names_same_holder(applying, holder) ||
        !lock_table__may_be_taken(table, inode) ||
        !lock_table__contains_pid(table, slot, inode, holder->number))
        return false;
    lock_table__note_fence_change(table, dentry_at(table, slot)->holder);
    holder->inode = inode->id;
    holder->lock_number = lock_number_of(inode);
    return true;
}

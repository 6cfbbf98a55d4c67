/*
 * Answers a node's questions about its own lockfiles from its local lock table, so that programs
 * can remove them even without a quorum.
 */
#include "own_lockfiles.h"

#include <errno.h>

#include "fs/state/lock_table_internal.h"

/* Returns a context for checking a command without applying it. Incrementing `commands` invalidates
 * what the checks of earlier commands have cached in the inodes. */
static struct applying dry_run(struct lock_table *table, const struct command *command)
{
    table->commands++;
    return (struct applying){
        .table = table, .command = command, .session = lock_table__session(table, command->node)};
}

bool lock_table_get_own_lockfile(struct lock_table *table, uint64_t node, uint64_t id,
                                 struct own_lockfile *ret_lockfile)
{
    const uint32_t session = lock_table__session(table, node);
    const uint32_t asked = lock_table__inode(table, id);
    const uint32_t slot = lock_table__held_name(table, asked, session);
    const struct inode *inode = inode_at(table, asked);
    const struct dentry *name = dentry_at(table, slot);
    if (!slot)
        return false;
    const struct command of_other_owner = {
        .stamp_ms = (int64_t)((uint64_t)name->lockfile.stamp_ms + LIMIT_LOCKFILE_EMPTY_MS)};
    const struct applying applying = dry_run(table, &of_other_owner);
    *ret_lockfile = (struct own_lockfile){
        .name_id = name->id,
        .inode = inode_of_dentry(table, slot)->id,
        .made_by = {name->creator_incarnation, name->creator_seq},
        .created_ms = name->lockfile.stamp_ms,
        .is_unfinished = !inode->content_len && !lock_table__has_pid(table, slot),
        .lifetime_ms = lock_table__lockfile_lifetime_ms(table, slot),
        .is_protected = lock_table__is_name_protected(&applying, slot)};
    ret_lockfile->is_locked = inode->was_locked && inode->claims_count;
    ret_lockfile->is_locked_elsewhere =
        ret_lockfile->is_locked && lock_table__is_locked_elsewhere(table, inode, session);
    return true;
}

static bool is_at_or_below(const struct lock_table *table, uint32_t directory, uint64_t id)
{
    uint32_t lock = lock_table__lock(table, inode_at(table, directory)->lock);
    while (directory && inode_at(table, directory)->id != id)
        directory = lock_table__parent(table, directory);
    while (lock && lock_at(table, lock)->id != id)
        lock = lock_at(table, lock)->parent;
    return directory || lock;
}

/* Whether the dentry `slot` is a lockfile of `session` below the directory `id`. Consecutive
 * lockfiles are often in the same directory, so `examined` remembers the directory that was checked
 * last, and further lockfiles in it are skipped. */
static bool is_held_below(const struct lock_table *table, uint32_t slot, uint32_t session,
                          uint64_t id, uint32_t *examined)
{
    const uint32_t directory = dentry_at(table, slot)->directory;
    if (directory == *examined || !lock_table__is_held_by(table, slot, session))
        return false;
    *examined = directory;
    return is_at_or_below(table, directory, id);
}

bool lock_table_leads_to_own_lockfile(const struct lock_table *table, uint64_t node, uint64_t id)
{
    const uint32_t session = lock_table__session(table, node);
    uint32_t left = session_at(table, session)->lockfiles_count;
    uint32_t examined = 0;
    if (!lock_table__lock(table, id) &&
        inode_at(table, lock_table__inode(table, id))->type != FILE_DIRECTORY)
        return false;
    for (uint32_t slot = table->lockfiles.head; left;
         slot = dentry_at(table, slot)->in_lockfiles.next) {
        if (is_held_below(table, slot, session, id, &examined))
            return true;
        left -= dentry_at(table, slot)->lockfile.session == session;
    }
    for (uint32_t slot = table->holders_in_order.head; slot;) {
        const struct holder *holder = holder_at(table, slot);
        if (holder->node == node && !is_lockfile(table, holder->dentry) &&
            is_held_below(table, holder->dentry, session, id, &examined))
            return true;
        slot = holder->in_order.next;
    }
    return false;
}

bool lock_table_may_unlink(struct lock_table *table, const struct command *command)
{
    struct applying applying = dry_run(table, command);
    const uint32_t slot = lock_table__dentry_by_id(table, command->file.name_id);
    const int error = lock_table__check_unlink(&applying, slot);
    return (!error || error == -ENOTEMPTY) && lock_table__authorize(&applying);
}

/* The lock table: questions of a node about its own lockfiles. See own_lockfiles.h. */
#include "own_lockfiles.h"

#include <errno.h>

#include "lock_table_internal.h"

/* Prepares the checks of a command that is not applied. They must not use what the checks of
 * another command have cached. */
static struct applying dry_run(struct lock_table *table, const struct command *command)
{
    table->commands++;
    return (struct applying){
        .table = table, .command = command, .session = lock_table__session(table, command->node)};
}

bool lock_table_get_own_lockfile(struct lock_table *table, uint64_t node, uint64_t id,
                                 struct own_lockfile *ret_lockfile)
{
    const uint32_t inode = lock_table__inode(table, id);
    uint32_t slot = lock_table__lockfile_of(table, inode_at(table, inode));
    if (!slot)
        slot = inode_at(table, lock_table__parent(table, inode))->names.head;
    const struct dentry *name = dentry_at(table, slot);
    if (!name->lockfile.session || name->lockfile.session != lock_table__session(table, node))
        return false;
    const struct command of_stranger = {
        .stamp_ms = (int64_t)((uint64_t)name->lockfile.stamp_ms + LIMIT_LOCKFILE_EMPTY_MS)};
    const struct applying applying = dry_run(table, &of_stranger);
    *ret_lockfile =
        (struct own_lockfile){.name_id = name->id,
                              .inode = inode_of_dentry(table, slot)->id,
                              .made_by = {name->maker_incarnation, name->maker_seq},
                              .lifetime_ms = lock_table__lockfile_lifetime_ms(table, slot),
                              .is_protected = lock_table__is_name_protected(&applying, slot)};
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

bool lock_table_leads_to_own_lockfile(const struct lock_table *table, uint64_t node, uint64_t id)
{
    const uint32_t session = lock_table__session(table, node);
    uint32_t left = session_at(table, session)->lockfiles_count;
    uint32_t examined = 0;
    if (!lock_table__lock(table, id) &&
        inode_at(table, lock_table__inode(table, id))->type != FILE_DIRECTORY)
        return false;
    for (uint32_t slot = table->lockfiles.head; left;) {
        const struct dentry *name = dentry_at(table, slot);
        slot = name->in_lockfiles.next;
        if (name->lockfile.session != session)
            continue;
        if (name->directory != examined && is_at_or_below(table, name->directory, id))
            return true;
        examined = name->directory;
        left--;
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

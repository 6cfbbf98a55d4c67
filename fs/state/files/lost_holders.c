/*
 * The lock table: a process that has lost a lock neither removes nor moves the file under the next
 * holder (rule C20). Only its node knows of the loss, and only the table knows who holds the file
 * when the command is applied.
 */
#include "fs/state/lock_table_internal.h"

struct holder_search {
    const struct lock_table *table;
    const struct command *command;
    uint32_t session;
    uint32_t steps;
};

static bool is_too_long(struct holder_search *search)
{
    return ++search->steps > LIMIT_HOLDER_SEARCH_STEPS;
}

static bool is_own(const struct holder_search *search, const struct claim *claim)
{
    const struct file_command *file = &search->command->file;
    return claim->session == search->session &&
           (claim->handle == search->command->handle ||
            (claim->pid == file->loser_pid && claim->process_start == file->loser_start) ||
            (claim->opener_pid == file->loser_pid && claim->opener_start == file->loser_start));
}

/* While a delay keeps a file free, its first waiter is the next holder. */
static bool is_held_by_other(struct holder_search *search, const struct inode *inode)
{
    const struct lock_table *table = search->table;
    const uint32_t slot = lock_table__locks_of(table, inode);
    if (slot && !file_at(table, slot)->claims.head)
        return file_at(table, slot)->waiters_count != 0;
    for (uint32_t at = slot ? file_at(table, slot)->claims.head : 0; at;
         at = claim_at(table, at)->in_file.next)
        if (is_too_long(search) || !is_own(search, claim_at(table, at)))
            return true;
    /* The recursion is LIMIT_DEPTH deep at most. */
    for (uint32_t at = inode->dentries.head; at; at = dentry_at(table, at)->siblings.next)
        if (is_too_long(search) || is_held_by_other(search, inode_of_dentry(table, at)))
            return true;
    return false;
}

static bool leads_to_other(struct holder_search *search, uint64_t directory, struct span name)
{
    const struct lock_table *table = search->table;
    const uint32_t slot = lock_table__inode(table, lock_table_look_up(table, directory, name));
    if (!slot || !is_held_by_other(search, inode_at(table, slot)))
        return false;
    /* A directory that is too large to search counts as held if its top directory has a claim. */
    return search->steps <= LIMIT_HOLDER_SEARCH_STEPS ||
           lock_at(table, lock_table__lock(table, inode_at(table, slot)->lock))->claims_count;
}

bool lock_table_takes_from_next_holder(const struct lock_table *table, uint64_t node,
                                       const struct command *command)
{
    const bool renames = command->type == COMMAND_FILE_RENAME;
    if ((!renames && command->type != COMMAND_FILE_UNLINK) || !command->file.loser_pid)
        return false;
    struct holder_search search = {table, command, lock_table__session(table, node), 0};
    if (renames && leads_to_other(&search, command->file.old_directory, command->file.old_name))
        return true;
    return !(renames && command->file.exclusive) &&
           leads_to_other(&search, command->inode, command->name);
}

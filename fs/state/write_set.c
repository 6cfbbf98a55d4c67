/*
 * Computes a command's write set: the keys of the parts of the lock table that it may change. The
 * commit must wait for the nodes that have a read lease on one of these keys. A command type that
 * is not listed here is assumed to change everything, which is always safe.
 */
#include "write_set.h"

#include <assert.h>

#include "lock_table_internal.h"

/* Keys */

uint32_t key_of_name(uint64_t directory, struct span name)
{
    return (uint32_t)hash_bytes(hash_number(directory), name.data, name.len);
}

uint32_t key_of_entries(uint64_t directory)
{
    return (uint32_t)hash_number(directory);
}

static uint32_t key_of_stored(const struct lock_table *table, uint64_t directory, uint32_t chunks,
                              size_t len)
{
    char name[LIMIT_NAME_BYTES];
    chunks_read(&table->chunks, chunks, 0, name, len);
    return key_of_name(directory, (struct span){name, len});
}

static uint32_t key_of_dentry(const struct lock_table *table, uint32_t slot)
{
    const struct dentry *dentry = dentry_at(table, slot);
    return key_of_stored(table, inode_at(table, dentry->directory)->id, dentry->name,
                         dentry->name_len);
}

/* A file with one name uses the key of that name. A node's read lease on the name therefore also
 * covers the next file created under it, without another request. */
uint32_t lock_table_key_of(const struct lock_table *table, uint64_t id)
{
    const struct lock *lock = lock_at(table, lock_table__lock(table, id));
    const struct inode *inode = inode_at(table, lock_table__inode(table, id));
    if (lock->parent)
        return key_of_stored(table, lock_at(table, lock->parent)->id, lock->name, lock->name_len);
    if (inode->names.head && inode->names.head == inode->names.tail)
        return key_of_dentry(table, inode->names.head);
    return key_of_name(id, (struct span){"", 0});
}

/* Building a write set */

static void widen(struct write_set *write_set, enum write_set_extent extent)
{
    if (write_set->extent < extent)
        write_set->extent = extent;
}

static void add(struct write_set *write_set, enum write_set_extent extent, uint32_t key)
{
    assert(write_set->count < LIMIT_WRITE_SET_KEYS);
    write_set->keys[write_set->count++] = key;
    widen(write_set, extent);
}

static void add_itself(struct write_set *write_set, const struct lock_table *table, uint64_t id)
{
    add(write_set, WRITE_SET_NAMES, lock_table_key_of(table, id));
}

/* Adds the keys that are affected by a change to `name` in `directory`: the key of the name, and
 * the key of the directory's entries. If the name exists, the key of its file is added too, because
 * the file may lose a link or be truncated, which is visible through its other hard links. */
static void add_name(struct write_set *write_set, const struct lock_table *table,
                     uint64_t directory, struct span name)
{
    const uint64_t named = lock_table_look_up(table, directory, name);
    add(write_set, WRITE_SET_NAMES, key_of_name(directory, name));
    add(write_set, WRITE_SET_NAMES, key_of_entries(directory));
    if (named)
        add_itself(write_set, table, named);
}

/* Adds the name of the file that `lockfs lock` creates in the root. That name appears when the
 * manual claim is taken, and disappears after it has ended (rule C27). */
static void add_manual_name(struct write_set *write_set, const struct lock_table *table,
                            uint64_t lock_number)
{
    const struct inode *current = inode_at(table, lock_table__current_inode(table, lock_number));
    const uint32_t name = current->former_name ? current->former_name : current->names.head;
    if (!name)
        return;
    add(write_set, WRITE_SET_NAMES, key_of_dentry(table, name));
    add(write_set, WRITE_SET_NAMES, key_of_entries(current->lock));
}

static void add_claims(struct write_set *write_set, const struct lock_table *table, uint64_t lock,
                       struct span name)
{
    const uint64_t lock_number = inode_of_lock_name(name);
    const uint32_t slot = lock_table__lock(table, lock);
    /* Claims on ordinary files have no keys, so add keys only if the claim is in a lock directory.
     * The name alone does not decide this, because an unlinked ordinary file can still be locked
     * after its directory has been turned into a lock directory. */
    if (!lock_number || lock_at(table, slot)->release != RELEASE_NEVER) {
        add(write_set, WRITE_SET_CLAIMS, key_of_name(lock, name));
        add(write_set, WRITE_SET_CLAIMS, key_of_entries(lock));
    } else if (file_at(table, lock_table__file(table, slot, name))->had_manual_claim) {
        add_manual_name(write_set, table, lock_number);
    }
}

static void add_claims_of_file(struct write_set *write_set, const struct lock_table *table,
                               uint32_t slot)
{
    const struct file *file = file_at(table, slot);
    char name[LIMIT_NAME_BYTES];
    if (!slot)
        return;
    chunks_read(&table->chunks, file->name, 0, name, file->name_len);
    add_claims(write_set, table, lock_at(table, file->lock)->id,
               (struct span){name, file->name_len});
}

/* Adds the keys of the file that the command's handle holds or waits for. All claims and waiters of
 * a handle are on the same file, so it is enough to look at one of them. */
static void add_claims_of_handle(struct write_set *write_set, const struct lock_table *table,
                                 const struct command *command)
{
    const uint32_t session = lock_table__session_of(table, command->node, command->incarnation);
    if (!session)
        return;
    const uint32_t claim = lock_table__claim_of(table, session, command->handle, 0);
    const uint32_t waiter = lock_table__waiter_of(table, session, command->handle, 0);
    add_claims_of_file(write_set, table,
                       claim ? claim_at(table, claim)->file : waiter_at(table, waiter)->file);
}

/* Adds what a KEEP or GIVE_BACK may change. In a lock with a limit, the manual claim may be on a
 * different file from the one that the command names. */
static void add_manual_claim(struct write_set *write_set, const struct lock_table *table,
                             const struct command *command)
{
    const uint64_t lock_number = inode_of_lock_name(command->name);
    if (lock_number) {
        add_manual_name(write_set, table, lock_number);
        return;
    }
    add_claims(write_set, table, command->lock, command->name);
    add_claims_of_file(write_set, table,
                       claim_at(table, lock_table__find_manual(table, command))->file);
}

/* Adds the keys of the files that a FILE_CREATE may evict, which are empty files left behind by
 * flock. The command evicts one such file if the user already has the maximum number of them, and
 * any number if the table has no room (rule C22). */
static void add_evicted(struct write_set *write_set, struct lock_table *table,
                        const struct command *command)
{
    const struct member_view *member = lock_table__member(table, command->node);
    struct applying trial = {.table = table,
                             .command = command,
                             .session = lock_table__session(table, command->node),
                             .learner = member && member->learner ? member : NULL};
    const uint32_t idle = lock_table__idle_file_to_remove(&trial);
    if (!idle)
        return;
    add(write_set, WRITE_SET_NAMES, key_of_dentry(table, idle));
    add(write_set, WRITE_SET_NAMES, key_of_entries(LOCK_TABLE_ROOT));
    if (lock_table__usage(table, command->account)->idle_count > table->limits.idle_files ||
        lock_table__check_file_room(&trial, 1, 0))
        widen(write_set, WRITE_SET_UNBOUNDED);
}

static bool may_remove_lockfile(const struct lock_table *table, const struct holder_end *end)
{
    const uint32_t name = holder_at(table, lock_table__holder(table, end->id))->dentry;
    return end->how == ENDING_KILLED || end->how == ENDING_CONTAINER ||
           is_revoked_lockfile(table, name);
}

static bool ends_manual_claim(const struct lock_table *table, const struct command *command)
{
    const uint64_t left_ms = lock_table_manual_times(table, command->count.before_id).shortest_ms;
    return left_ms && left_ms <= command->count.passed_ms;
}

struct write_set lock_table_write_set(struct lock_table *table, const struct command *command)
{
    struct write_set write_set = {.extent = WRITE_SET_CLAIMS};
    switch (command->type) {
    case COMMAND_ACQUIRE:
    case COMMAND_UNLINK:
    case COMMAND_SET_CLAIM:
        add_claims(&write_set, table, command->lock, command->name);
        break;
    case COMMAND_UNLOCK:
        if (command->claim.kind == CLAIM_FCNTL)
            add_claims(&write_set, table, command->lock, command->name);
        else
            add_claims_of_handle(&write_set, table, command);
        break;
    case COMMAND_CANCEL:
        add_claims_of_handle(&write_set, table, command);
        if (lock_table_find(table, command->lock, command->name))
            add_name(&write_set, table, command->lock, command->name);
        break;
    case COMMAND_RELEASE:
    case COMMAND_WRITE:
    case COMMAND_TRUNCATE:
        add_claims_of_handle(&write_set, table, command);
        break;
    case COMMAND_LOSE:
        add_claims_of_file(&write_set, table,
                           claim_at(table, lock_table__claim(table, command->token))->file);
        break;
    case COMMAND_KEEP:
    case COMMAND_GIVE_BACK:
        add_manual_claim(&write_set, table, command);
        break;
    case COMMAND_MKDIR:
    case COMMAND_RMDIR:
        add_name(&write_set, table, command->lock, command->name);
        break;
    case COMMAND_SET_LOCK:
        add_itself(&write_set, table, command->lock);
        break;
    case COMMAND_FILE_CREATE:
        add_name(&write_set, table, command->inode, command->name);
        if (!lock_table_look_up(table, command->inode, command->name))
            add_evicted(&write_set, table, command);
        break;
    case COMMAND_FILE_LINK:
        add_name(&write_set, table, command->inode, command->name);
        add_itself(&write_set, table, command->file.linked_inode);
        break;
    case COMMAND_FILE_RENAME:
        add_name(&write_set, table, command->inode, command->name);
        add_name(&write_set, table, command->file.old_directory, command->file.old_name);
        break;
    case COMMAND_FILE_UNLINK:
        add_name(&write_set, table, command->inode, command->name);
        break;
    case COMMAND_FILE_WRITE:
    case COMMAND_FILE_SETATTR:
        add_itself(&write_set, table, command->inode);
        break;
    case COMMAND_HOLDER_ENDED:
        if (may_remove_lockfile(table, &command->holder_end))
            widen(&write_set, WRITE_SET_UNBOUNDED);
        break;
    case COMMAND_COUNT_TIME:
        if (ends_manual_claim(table, command))
            widen(&write_set, WRITE_SET_UNBOUNDED);
        break;
    case COMMAND_REFUSED:
    case COMMAND_TEST_LOCK:
    case COMMAND_BEGIN_RUN:
    case COMMAND_END_RUN:
    case COMMAND_FENCED:
    case COMMAND_HEARTBEAT_AGE:
    case COMMAND_END_ORPHANS:
    case COMMAND_COMPARE:
    case COMMAND_DIGEST:
        break;
    default:
        widen(&write_set, WRITE_SET_UNBOUNDED);
    }
    return write_set;
}

/*
 * Tracks what may be changed by the entries that are in this node's log but not applied yet. A read
 * of anything else need not wait for them (fs/node/requests/unaffected_reads.c).
 *
 * Each entry is examined once. The name and the lock that it may change are *marked* with its log
 * index, so a mark expires by itself when the entry is applied. Marks are stored by hash, and a
 * collision only makes a read wait needlessly. A command that this file does not know is assumed to
 * change everything.
 */
#include "local.h"

enum subject { SUBJECT_LOCK, SUBJECT_NAME, SUBJECT_HANDLE, SUBJECT_INODE, SUBJECT_LISTING };

static size_t place_of(enum subject subject, uint64_t id, struct span name)
{
    return hash_bytes(hash_number(hash_number(id) + subject), name.data, name.len) % NODE_MARKS;
}

static size_t place_of_lock(uint64_t lock)
{
    return place_of(SUBJECT_LOCK, lock, (struct span){"", 0});
}

static size_t place_of_inode(uint64_t id)
{
    return place_of(SUBJECT_INODE, id, (struct span){"", 0});
}

static size_t place_of_listing(uint64_t directory)
{
    return place_of(SUBJECT_LISTING, directory, (struct span){"", 0});
}

static size_t place_of_handle(const struct command *command)
{
    return place_of(SUBJECT_HANDLE, hash_number(command->node) + command->handle,
                    (struct span){"", 0});
}

static bool is_unapplied(const struct requests *requests, uint64_t index)
{
    return index > replica_applied(requests->replica);
}

static bool is_marked(const struct requests *requests, size_t place)
{
    return is_unapplied(requests, requests->in_flight.marks[place]);
}

/* Marking what each entry may change */

static void mark_name(struct requests *requests, uint64_t lock, struct span name, uint64_t index)
{
    requests->in_flight.marks[place_of(SUBJECT_NAME, lock, name)] = index;
    requests->in_flight.marks[place_of_lock(lock)] = index;
    /* If the file was created for a manual lock, the end of its last claim may unlink it (rule
     * C27). In that case, mark all ordinary files and their names. */
    struct inode_view file;
    if (lock_table_current_inode(requests->table, name, &file) && file.is_for_manual_claim)
        requests->in_flight.files = requests->in_flight.names = index;
}

/* Marks the one file on which a handle has all its claims and waiters. Returns false if that file
 * is not known yet. */
static bool mark_handle(struct requests *requests, const struct command *command, uint64_t index)
{
    struct claim_view claim;
    if (!lock_table_find_by_handle(requests->table, command->node, command->incarnation,
                                   command->handle, &claim))
        return !is_marked(requests, place_of_handle(command));
    mark_name(requests, claim.lock, (struct span){claim.name, claim.name_len}, index);
    return true;
}

/* Marks the name that a command creates or removes. Returns false if the command may also change a
 * file that it does not identify by id. That could be any file, because earlier unapplied entries
 * may reassign the name. */
static bool mark_ordinary_name(struct requests *requests, const struct command *command,
                               uint64_t index)
{
    struct in_flight *in_flight = &requests->in_flight;
    if (command->type == COMMAND_FILE_CREATE && command->file.exclusive)
        in_flight->creates = index;
    else if (command->type == COMMAND_FILE_UNLINK && command->file.expected_inode)
        in_flight->marks[place_of_inode(command->file.expected_inode)] = index;
    else
        return false;
    in_flight->marks[place_of(SUBJECT_NAME, command->inode, command->name)] = index;
    in_flight->marks[place_of_listing(command->inode)] = index;
    /* For a subdirectory these marks are not enough, because its parent's link count changes
     * too. */
    return command->file.type != FILE_DIRECTORY;
}

/* Marks what a command may change. Returns false if that cannot be narrowed down. */
static bool mark(struct requests *requests, const struct command *command, uint64_t index)
{
    switch (command->type) {
    case COMMAND_ACQUIRE:
        requests->in_flight.marks[place_of_handle(command)] = index;
        mark_name(requests, command->lock, command->name, index);
        return true;
    case COMMAND_RELEASE:
    case COMMAND_UNLOCK:
    case COMMAND_UNLINK:
    case COMMAND_WRITE:
    case COMMAND_TRUNCATE:
        if (command->lock)
            mark_name(requests, command->lock, command->name, index);
        return !command->handle || mark_handle(requests, command, index);
    default:
        if (!command_is_for_files(command->type))
            return false;
        requests->in_flight.files = index;
        if (command->type == COMMAND_FILE_WRITE || command->type == COMMAND_FILE_SETATTR)
            requests->in_flight.marks[place_of_inode(command->inode)] = index;
        else if (!mark_ordinary_name(requests, command, index))
            requests->in_flight.names = index;
        return true;
    }
}

bool local__mark_up_to(struct requests *requests, uint64_t index)
{
    struct in_flight *in_flight = &requests->in_flight;
    const uint64_t term = raft_get_term(replica_raft(requests->replica));
    struct codec_storage storage;
    struct command command;
    /* Start again after the last applied entry if all examined entries are applied, or if the term
     * has changed, since a new leader may have replaced them. */
    if (in_flight->term != term || !is_unapplied(requests, in_flight->marked))
        in_flight->marked = replica_applied(requests->replica);
    in_flight->term = term;
    while (in_flight->marked < index &&
           replica_peek_command(requests->replica, in_flight->marked + 1, &storage, &command) &&
           mark(requests, &command, in_flight->marked + 1))
        in_flight->marked++;
    return in_flight->marked >= index;
}

/* Queries */

bool local__lock_is_addressed(const struct requests *requests, const struct lock_view *lock)
{
    return is_marked(requests, place_of_lock(lock->id));
}

bool local__lock_may_change(const struct requests *requests, const struct lock_view *lock)
{
    /* If the lock has waiters, assume that any unapplied entry may change it. A request for a
     * different lock can make deadlock handling move one of those waiters to the front
     * (fs/state/locks/deadlock.c). */
    return local__lock_is_addressed(requests, lock) ||
           (lock->waiters_count && is_unapplied(requests, requests->in_flight.marked));
}

bool local__name_may_change(const struct requests *requests, uint64_t lock, struct span name)
{
    /* A name with a waiter may change even without a mark, because the release of another name in
     * the lock may let that waiter acquire it. */
    return is_marked(requests, place_of(SUBJECT_NAME, lock, name)) ||
           lock_table_is_waited_for(requests->table, lock, name);
}

bool local__files_may_change(const struct requests *requests)
{
    return is_unapplied(requests, requests->in_flight.files);
}

bool local__inode_itself_may_change(const struct requests *requests, uint64_t id)
{
    return is_unapplied(requests, requests->in_flight.names) ||
           is_marked(requests, place_of_inode(id)) ||
           (is_unapplied(requests, requests->in_flight.creates) &&
            lock_table_is_flock_file(requests->table, id));
}

/* Whether an unapplied entry may change an inode or, for a directory, its listing. The root
 * directory counts as changing while the creation of any file is unapplied. To make room, that
 * creation may delete unused files that flock users have left in the root. */
bool local__inode_may_change(const struct requests *requests, uint64_t id)
{
    return local__inode_itself_may_change(requests, id) ||
           is_marked(requests, place_of_listing(id)) ||
           (id == LOCK_TABLE_ROOT && is_unapplied(requests, requests->in_flight.creates));
}

/*
 * Lets programs remove this node's lockfiles even without a quorum or on full disks, because such a
 * removal is an unlock (rule C21).
 *
 * The FILE_UNLINK command is *pinned* to the name and the content that this node knows, so it
 * cannot remove another holder's file, however late it is applied. If it is not applied in time,
 * the caller gets success anyway and the removal is *deferred*: this node hides the name, and keeps
 * proposing the command until it is applied, also in later sessions and after a restart.
 */
#include <assert.h>
#include <errno.h>

#include "lockfiles_internal.h"

static const size_t in_order = offsetof(struct removal, in_order);

static struct removal *removal_at(const struct requests *requests, uint32_t slot)
{
    return slab_at(&requests->lockfiles->removals, slot);
}

static uint32_t find(const struct requests *requests, uint64_t name_id)
{
    const struct index *index = &requests->lockfiles->removals_by_name;
    uint32_t slot = index_first(index, hash_number(name_id));
    while (slot && removal_at(requests, slot)->what.name_id != name_id)
        slot = index_next(index, slot);
    return slot;
}

/* Returns the slot of the deferred removal for the name in `command`, or 0 if there is none. */
static uint32_t find_name(const struct requests *requests, const struct command *command)
{
    if (!requests->lockfiles->removals.used || !command->name.len)
        return 0;
    return find(requests, lock_table_name_id(requests->table, command->inode, command->name));
}

bool lockfiles_is_removed(const struct requests *requests, uint64_t name_id)
{
    const uint32_t slot = requests->lockfiles->removals.used ? find(requests, name_id) : 0;
    struct dentry_view name;
    /* Compare the inode too, because a name keeps its id when a rename gives it to another
     * inode. */
    return slot && lock_table_get_dentry(requests->table, name_id, &name) &&
           name.inode == removal_at(requests, slot)->what.inode;
}

bool lockfiles_get_own(const struct requests *requests, uint64_t id,
                       struct own_lockfile *ret_lockfile)
{
    return !session_state_is_wrong(requests->session) &&
           lock_table_get_own_lockfile(requests->table, requests->step->config.id, id,
                                       ret_lockfile);
}

bool lockfiles_has_removals(const struct requests *requests)
{
    return requests->lockfiles->removals.used;
}

bool lockfiles_is_inode_removed(const struct requests *requests, uint64_t id)
{
    struct own_lockfile lockfile;
    return requests->lockfiles->removals.used && lockfiles_get_own(requests, id, &lockfile) &&
           lockfiles_is_removed(requests, lockfile.name_id);
}

bool lockfiles__may_have_changed(const struct requests *requests, uint64_t id)
{
    return recent_has(&requests->lockfiles->changed_lockfiles, id);
}

void lockfiles_pin_unlink(struct requests *requests, struct command *command)
{
    const uint64_t id = lock_table_look_up(requests->table, command->inode, command->name);
    struct own_lockfile lockfile;
    if (!lockfiles_get_own(requests, id, &lockfile) ||
        (command->file.expected_inode && command->file.expected_inode != id))
        return;
    command->node = requests->step->config.id;
    command->stamp_ms = requests->step->wall_ms;
    command->file.expected_inode = id;
    command->file.name_id = lock_table_name_id(requests->table, command->inode, command->name);
    command->file.content_hash = lockfiles__may_have_changed(requests, id)
                                     ? 0
                                     : lock_table_content_hash(requests->table, id);
}

/* The records of deferred removals */

static bool remember(struct requests *requests, const struct node_removal *what)
{
    struct lockfiles *lockfiles = requests->lockfiles;
    assert(!find(requests, what->name_id));
    const uint32_t slot = slab_take(&lockfiles->removals);
    if (!slot)
        return false;
    *removal_at(requests, slot) = (struct removal){.what = *what};
    index_add(&lockfiles->removals_by_name, hash_number(what->name_id), slot);
    list_append(&lockfiles->removals, in_order, &lockfiles->removals_in_order, slot);
    quota_take(&lockfiles->removal_quota, what->account, 1);
    /* Stop fencing the lockfile. Its program believes that it has unlocked, and so must no longer
     * be paused or killed. */
    const uint64_t key = lock_table_fence_of_name(requests->table, what->name_id);
    uint32_t row = fencing_lockfile_row(requests->fencing, key);
    if (key)
        recent_put(&lockfiles->given_up, key);
    fencing_leave(requests->fencing, &row);
    return true;
}

static void forget_notes_if_done(struct requests *requests)
{
    if (!requests->lockfiles->removals.used)
        step_emit(requests->step, &(struct node_action){.type = NODE_ACTION_FORGET_REMOVALS});
}

static void forget(struct requests *requests, uint32_t slot)
{
    struct lockfiles *lockfiles = requests->lockfiles;
    const struct node_removal *what = &removal_at(requests, slot)->what;
    quota_give(&lockfiles->removal_quota, what->account, 1);
    index_remove(&lockfiles->removals_by_name, hash_number(what->name_id), slot);
    list_remove(&lockfiles->removals, in_order, &lockfiles->removals_in_order, slot);
    slab_give(&lockfiles->removals, slot);
    forget_notes_if_done(requests);
}

/* Proposing and retrying deferred removals */

static void retry_later(struct requests *requests)
{
    if (!requests->lockfiles->removals_due_ms)
        requests->lockfiles->removals_due_ms =
            requests->step->now_ms + step_election_ms(requests->step);
}

/* Proposes the FILE_UNLINK of a deferred removal. No log space is reserved for it (rule C10), so it
 * is retried later if there is none. */
static void propose(struct requests *requests, uint32_t slot)
{
    assert(!removal_at(requests, slot)->seq); /* no command for this removal is in flight */
    const struct node_removal *what = &removal_at(requests, slot)->what;
    struct dentry_view name;
    if (!lock_table_get_dentry(requests->table, what->name_id, &name)) {
        forget(requests, slot);
        return;
    }
    struct command command = {.type = COMMAND_FILE_UNLINK,
                              .inode = what->directory,
                              .name = {name.name, name.name_len},
                              .uid = what->uid,
                              .account = what->account,
                              .caller = {what->uid, what->account},
                              .process = what->process,
                              .pid_namespace = what->pid_namespace,
                              .file.type = name.type,
                              .file.expected_inode = what->inode,
                              .file.name_id = what->name_id,
                              .file.content_hash = what->content_hash};
    if (inflight__propose(requests, &command, false))
        retry_later(requests);
    else
        removal_at(requests, slot)->seq = command.seq;
}

void lockfiles_repeat_removal_of(struct requests *requests, const struct command *command)
{
    const uint32_t slot = find_name(requests, command);
    if (slot && !removal_at(requests, slot)->seq)
        propose(requests, slot);
}

void lockfiles_repeat_removals(struct requests *requests, bool is_new_session)
{
    requests->lockfiles->removals_due_ms = 0;
    for (uint32_t slot = requests->lockfiles->removals_in_order.head, next; slot; slot = next) {
        struct removal *removal = removal_at(requests, slot);
        next = removal->in_order.next;
        if (is_new_session)
            removal->seq = 0;
        if (!removal->seq)
            propose(requests, slot);
    }
}

static bool lacks_room(int error)
{
    return error == -ENOSPC || error == -ENOLCK;
}

static void unlink_applied(struct requests *requests, const struct command *command, int error)
{
    const uint32_t slot = find(requests, command->file.name_id);
    if (!slot || (error && removal_at(requests, slot)->seq != command->seq))
        return;
    /* Retry if there was no space, or if a directory is not empty but earlier removals may still
     * empty it. Also retry if the command depended on a lock that has ended since. The next one
     * does not name that lock, and fails only if the file has passed to somebody else. */
    if (lacks_room(error) || (error == -EAGAIN && command->handle) ||
        (error == -ENOTEMPTY && slot != requests->lockfiles->removals_in_order.head)) {
        removal_at(requests, slot)->seq = 0;
        retry_later(requests);
    } else {
        forget(requests, slot);
    }
}

void lockfiles_removals_applied(struct requests *requests, const struct command *command, int error)
{
    if (!requests->lockfiles->removals.used)
        return;
    if (command->type == COMMAND_FILE_UNLINK)
        unlink_applied(requests, command, error);
    if (command->type != COMMAND_FILE_CREATE || error)
        return;
    /* Drop any deferred removal of the name that this O_CREAT has opened. The leader has refused
     * the removal but accepted the later O_CREAT, whose caller takes the old file for its new one.
     * So the file must stay. */
    const uint32_t slot = find_name(requests, command);
    if (slot)
        forget(requests, slot);
}

/* Adopts the deferred removals that the previous daemon has recorded. Records from another boot or
 * cluster match no lockfile of this session, and are ignored. */
static void inherit(struct requests *requests)
{
    const struct node_config *config = &requests->step->config;
    struct own_lockfile lockfile;
    requests->lockfiles->has_inherited_removals = true;
    for (size_t i = 0; i < config->removals_count; i++)
        if (!find(requests, config->removals[i].name_id) &&
            lockfiles_get_own(requests, config->removals[i].inode, &lockfile))
            remember(requests, &config->removals[i]);
    forget_notes_if_done(requests);
    lockfiles_repeat_removals(requests, false);
}

void lockfiles_removals_tick(struct requests *requests)
{
    const struct lockfiles *lockfiles = requests->lockfiles;
    if (requests->step->config.removals_count && !lockfiles->has_inherited_removals &&
        session_has_begun(requests->session))
        inherit(requests);
    if (lockfiles->removals_due_ms && lockfiles->removals_due_ms <= requests->step->now_ms)
        lockfiles_repeat_removals(requests, false);
    step_arm_timer(requests->step, lockfiles->removals_due_ms);
}

/* Deciding whether to defer a removal */

static bool is_emptied(const struct requests *requests, uint64_t directory)
{
    struct dentry_view name = {.id = 0};
    while (lock_table_next_dentry(requests->table, directory, name.id, &name))
        if (!lockfiles_is_removed(requests, name.id))
            return false;
    return true;
}

/* Defers a pinned FILE_UNLINK, and returns whether that was possible. `seq` is the command's
 * sequence number if it is in flight, and 0 otherwise. */
static bool defer(struct requests *requests, const struct command *command, uint64_t seq)
{
    if (command->type != COMMAND_FILE_UNLINK || !command->file.name_id)
        return false;
    const struct node_removal what = {.directory = command->inode,
                                      .name_id = command->file.name_id,
                                      .inode = command->file.expected_inode,
                                      .content_hash = command->file.content_hash,
                                      .uid = command->uid,
                                      .account = command->account,
                                      .process = command->process,
                                      .pid_namespace = command->file.ended_namespace.pid
                                                           ? command->file.ended_namespace
                                                           : command->pid_namespace};
    if (!lock_table_may_unlink(requests->table, command) || !is_emptied(requests, what.inode))
        return false;
    if (find(requests, what.name_id))
        return true;
    if (!quota_allows(&requests->lockfiles->removal_quota, what.account, 1) ||
        !remember(requests, &what))
        return false;
    step_emit(requests->step,
              &(struct node_action){.type = NODE_ACTION_NOTE_REMOVAL, .removal = what});
    const uint32_t slot = requests->lockfiles->removals_in_order.tail;
    removal_at(requests, slot)->seq = seq;
    if (!seq)
        propose(requests, slot);
    return true;
}

bool lockfiles_defer_removal(struct requests *requests, const struct command *command, int error)
{
    return (error == -ETIMEDOUT || lacks_room(error)) && defer(requests, command, 0);
}

/* Returns the id of the inode whose content or name a command changes, or 0 if there is none. */
static uint64_t inode_changed_by(const struct requests *requests, const struct command *command)
{
    const struct file_command *file = &command->file;
    switch (command->type) {
    case COMMAND_FILE_WRITE:
        return command->inode;
    case COMMAND_FILE_SETATTR:
        return file->set.attributes & ATTRIBUTE_SIZE ? command->inode : 0;
    case COMMAND_FILE_UNLINK:
        return file->expected_inode;
    case COMMAND_FILE_RENAME:
        return lock_table_look_up(requests->table, file->old_directory, file->old_name);
    default:
        return 0;
    }
}

/* Keeps a process from being fenced for a PID whose write or rename it believes to have failed. The
 * command may still be applied, even unnoticed in a session that has lapsed. `file` is the inode
 * that it writes or renames. */
static void abandon_pid_write(struct requests *requests, const struct command *command,
                              uint64_t file)
{
    const struct holder_verdict *verdict = &command->file.holder;
    struct holder_view present = {.inode = file};
    if (!verdict->number ||
        (command->type != COMMAND_FILE_WRITE && command->type != COMMAND_FILE_RENAME))
        return;
    lock_table_get_holder_of(requests->table, command->inode, &present);
    if (present.node != requests->step->config.id || present.number != verdict->number)
        recent_put(&requests->lockfiles->given_up, write_key(present.inode, verdict->processes));
}

void lockfiles_abandon_change(struct requests *requests, struct request *request)
{
    struct own_lockfile lockfile;
    struct command command;
    if (!inflight__get_change(requests, request, &command))
        return;
    const uint64_t id = inode_changed_by(requests, &command);
    abandon_pid_write(requests, &command, id);
    if (defer(requests, &command, command.seq))
        request->kind = KIND_UNLOCK;
    else if (lockfiles_get_own(requests, id, &lockfile))
        recent_put(&requests->lockfiles->changed_lockfiles, id);
}

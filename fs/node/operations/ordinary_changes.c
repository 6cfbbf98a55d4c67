/*
 * Serves the requests that change ordinary files. Each becomes one command, and is answered when
 * that command is applied. Only a write of more than LIMIT_CONTENT_BYTES is split into several
 * commands. As on a local disk, only a fatal signal interrupts these requests.
 */
#include <assert.h>
#include <errno.h>

#include "operations.h"

int operations__submit_change(struct requests *requests, const struct node_request *request,
                              struct command *command)
{
    struct inode_view inode = {.id = 0};
    lock_table_get_inode(requests->table, command->inode, &inode);
    command->file.losses = inode.losses;
    lockfiles_repeat_removal_of(requests, command);
    const int error = inflight__submit(requests, request, command, 0, false);
    if (lockfiles_defer_removal(requests, command, error))
        return local__reply_unlocked(requests, request->slot);
    if (error)
        return error;
    struct request *submitted = local__request_at(requests, request->slot);
    submitted->linked = command->type == COMMAND_FILE_LINK ? command->file.linked_inode : 0;
    submitted->can_be_undone = command_can_be_undone(command);
    submitted->must_not_wait = lockfiles_must_not_wait(requests, request);
    return 0;
}

/* Whether changes through the handle `number` must be refused, because it has lost a lock or is no
 * longer open (rule C19). Returns false if `number` is 0. */
static bool is_fenced(const struct requests *requests, uint64_t number)
{
    const struct handle *handle = number ? local__handle(requests, number) : NULL;
    return number &&
           (!handle || !handle_is_open(handle) || handle_is_lost(handle) ||
            local__shares_loss(requests, handle) ||
            local__has_unreported_loss(requests, local__holding_handle(requests, handle)));
}

/* Whether the request would change a file on which the caller has lost a lock (rule C20). Returns
 * false if the request uses a handle that currently holds a lock. */
static bool changes_lost_file(const struct requests *requests, const struct node_request *request)
{
    if (!requests->lost_handles.count ||
        (request->handle && local__handle_holds(local__handle(requests, request->handle))))
        return false;
    const struct changed_files changed = local__changed_files(requests, request);
    for (const struct changed_file *file = changed.files; file < changed.files + changed.count;
         file++)
        if (local__has_lost_lock(requests, request, file->lock,
                                 (struct span){file->name, file->name_len}))
            return true;
    return false;
}

/* Writing */

static size_t part_len(size_t rest)
{
    return rest < LIMIT_CONTENT_BYTES ? rest : LIMIT_CONTENT_BYTES;
}

/* Proposes the following parts of a long write right after the current one, as far as there is
 * room, so that they need no round trips of their own. */
static void propose_followers(struct requests *requests, struct request *request,
                              struct command part)
{
    assert(!request->followers);
    const size_t start = request->written + part.file.data.len;
    size_t len = request->saved_len > start ? request->saved_len - start : 0;
    if (len > LIMIT_WRITE_BATCH_BYTES - LIMIT_CONTENT_BYTES)
        len = LIMIT_WRITE_BATCH_BYTES - LIMIT_CONTENT_BYTES;
    chunks_read(&requests->inflight->saved_chunks, request->saved, start, requests->data, len);
    part.file.follows = true;
    for (size_t at = 0; at < len; at += part.file.data.len, request->followers++) {
        part.file.offset += part.file.data.len;
        part.file.data = (struct span){requests->data + at, part_len(len - at)};
        part.file.rest -= (uint32_t)part.file.data.len;
        if (inflight__propose_for(requests, REQUESTER_OF(request), &part, false, true))
            break;
    }
}

/* Submits the first part of a write, and saves the remaining data. If there is no room to save it,
 * the result is a short write. Half of `saved_chunks` is left for linearizable reads. */
static int write_file(struct requests *requests, const struct node_request *request,
                      struct command *command)
{
    struct span data = request->write.data;
    command->type = COMMAND_FILE_WRITE;
    command->file.offset = request->write.offset;
    command->file.append = request->write.append;
    command->file.data = (struct span){data.data, part_len(data.len)};
    command->file.rest = (uint32_t)(data.len - command->file.data.len);
    const int error = operations__submit_change(requests, request, command);
    if (error)
        return error;
    struct request *submitted = local__request_at(requests, request->slot);
    if (data.len > command->file.data.len &&
        requests->inflight->saved_chunks.used < requests->inflight->saved_chunks.capacity / 2 &&
        chunks_resize(&requests->inflight->saved_chunks, &submitted->saved, 0, data.len)) {
        chunks_write(&requests->inflight->saved_chunks, submitted->saved, 0, data);
        submitted->saved_len = (uint32_t)data.len;
        propose_followers(requests, submitted, *command);
    }
    return 0;
}

/* Reconstructs the kernel's request from the fields that `struct request` has saved. All other
 * fields are zero. */
static struct node_request request_of(const struct requests *requests,
                                      const struct request *request)
{
    return (struct node_request){.slot = local__slot_of(requests, request),
                                 .op = request->op,
                                 .process = request->process,
                                 .uid = request->uid,
                                 .account = request->account,
                                 .inode = request->inode};
}

/* Continues a request whose command has been applied: proposes a further command, whose result the
 * request then waits for. */
static void continue_with(struct requests *requests, struct request *request,
                          struct command *command)
{
    const struct node_request asked = request_of(requests, request);
    struct request before = *request;
    request->saved = request->saved_len = 0;
    inflight__finish(requests, request);
    command->file.follows = false;
    const int error = operations__submit_change(requests, &asked, command);
    if (error) {
        local__reply_error(requests, local__slot_of(requests, request), error);
        chunks_resize(&requests->inflight->saved_chunks, &before.saved, before.saved_len, 0);
        return;
    }
    request->written = before.written;
    request->linked = before.linked;
    request->saved = before.saved;
    request->saved_len = before.saved_len;
    propose_followers(requests, request, *command);
}

/* Advances a long write to its next part. Returns false if the write is complete, or if its open
 * file has lost a lock. */
static bool continue_write(struct requests *requests, struct request *request,
                           const struct command *written)
{
    struct command next = *written;
    char part[LIMIT_CONTENT_BYTES];
    assert(request->op == NODE_OP_WRITE);
    request->written += written->file.data.len;
    if (request->followers) {
        request->followers--;
        index_remove(&requests->inflight->requests_by_seq, hash_number(request->seq),
                     local__link_of(requests, request));
        index_add(&requests->inflight->requests_by_seq, hash_number(++request->seq),
                  local__link_of(requests, request));
        return true;
    }
    if (request->written >= request->saved_len || is_fenced(requests, written->handle))
        return false;
    next.file.offset += written->file.data.len;
    next.file.data = (struct span){part, part_len(request->saved_len - request->written)};
    next.file.rest -= (uint32_t)next.file.data.len;
    chunks_read(&requests->inflight->saved_chunks, request->saved, request->written, part,
                next.file.data.len);
    continue_with(requests, request, &next);
    return true;
}

/* Translating requests into commands */

static void describe_setattr(const struct requests *requests, const struct node_request *request,
                             struct command *command)
{
    const uint32_t valid = request->setattr.valid;
    command->type = COMMAND_FILE_SETATTR;
    command->file.set = (struct attribute_change){
        .caller_uid = request->uid,
        .attributes = local__attributes_of(valid) | (valid & NODE_SET_SIZE ? ATTRIBUTE_SIZE : 0),
        .mode = request->mode,
        .uid = request->setattr.uid,
        .gid = request->setattr.gid,
        .size = valid & NODE_SET_SIZE ? request->setattr.size : 0};
    local__describe_mtime(requests, request, &command->file.set);
}

/* Fills in the FILE_RENAME command for a request. Returns 0 or a negative errno. If the new name
 * cannot be an ordinary file, for example in a lock directory, the error is EBUSY. It is not EXDEV,
 * because mv(1) would then copy the file instead. */
static int describe_rename(const struct requests *requests, const struct node_request *request,
                           struct command *command)
{
    command->type = COMMAND_FILE_RENAME;
    command->file.old_directory = command->inode;
    command->file.old_name = request->name;
    command->inode = local__ordinary_inode(requests, request->rename.inode);
    command->name = request->rename.name;
    command->file.exclusive = request->rename.no_replace;
    if (!command->inode || local__is_control_name(requests, request->rename.inode, command->name))
        return -EBUSY;
    return command->name.len > LIMIT_NAME_BYTES ? -ENAMETOOLONG : 0;
}

/* Fills in the command for a request. On entry, `command` is preset as an exclusive FILE_CREATE of
 * a plain file. Returns 0 or a negative errno. */
static int describe(struct requests *requests, const struct node_request *request,
                    struct command *command)
{
    switch (request->op) {
    case NODE_OP_CREATE:
    case NODE_OP_OPEN:
        command->type = request->op == NODE_OP_OPEN ? COMMAND_FILE_SETATTR : COMMAND_FILE_CREATE;
        command->file.exclusive = request->open.exclusive;
        command->file.writes = request->open.write || request->open.truncate;
        command->file.truncates = request->open.truncate;
        command->file.unnamed = request->op == NODE_OP_CREATE && request->open.unnamed;
        if (command->type == COMMAND_FILE_SETATTR)
            command->file.set =
                (struct attribute_change){.attributes = request->open.truncate ? ATTRIBUTE_SIZE : 0,
                                          .mode = request->mode,
                                          .uid = request->uid,
                                          .gid = request->gid};
        return local__admit(requests, REQUESTER_OF(request), NODE_OPEN_FILES, 1) ? 0 : -ENOLCK;
    case NODE_OP_MKNOD:
        return request->mknod.regular ? 0 : -EPERM;
    case NODE_OP_MKDIR:
        command->file.type = FILE_DIRECTORY;
        return 0;
    case NODE_OP_SYMLINK:
        command->file.type = FILE_SYMLINK;
        command->file.mode = 0777;
        command->file.data = request->symlink.target;
        if (!command->file.data.len)
            return -ENOENT;
        return command->file.data.len > LIMIT_CONTENT_BYTES ? -ENAMETOOLONG : 0;
    case NODE_OP_LINK:
        command->type = COMMAND_FILE_LINK;
        command->file.linked_inode = local__ordinary_inode(requests, request->link.inode);
        return command->file.linked_inode ? 0 : -EBUSY;
    case NODE_OP_UNLINK:
    case NODE_OP_RMDIR:
        command->type = COMMAND_FILE_UNLINK;
        command->file.type = request->op == NODE_OP_RMDIR ? FILE_DIRECTORY : FILE_PLAIN;
        command->file.expected_inode =
            lockfiles_only_inode_to_unlink(requests, &request->process, command->inode);
        lockfiles_pin_unlink(requests, command);
        return 0;
    case NODE_OP_RENAME:
        return describe_rename(requests, request, command);
    default:
        describe_setattr(requests, request, command);
        return 0;
    }
}

int operations__change_ordinary(struct requests *requests, const struct node_request *request,
                                uint64_t id)
{
    struct command command = {.type = COMMAND_FILE_CREATE,
                              .inode = id,
                              .name = request->name,
                              .handle = request->handle,
                              .file.exclusive = true,
                              .file.mode = request->mode,
                              .file.holder = lockfiles_judge_holder(requests, request),
                              .uid = request->uid,
                              .gid = request->gid,
                              .account = request->account,
                              .pid_namespace = request->pid_namespace,
                              .file.ended_namespace = request->ended_namespace,
                              .file.daemon_namespace = requests->step->config.pid_namespace};
    if (!id) { /* a hard link from an ordinary file into a lock directory */
        local__notice_refused_name(requests, request, request->inode, request->name);
        return -EBUSY;
    }
    /* A new lockfile may have expired, or another node may have taken it as stale, while the
     * request waited for a quorum. Success would then tell the caller that it holds the lock. */
    if (request->verdict && !lockfiles_get_own(requests, id, &(struct own_lockfile){0}))
        return -ETIMEDOUT;
    if (is_fenced(requests, request->handle) || changes_lost_file(requests, request) ||
        lockfiles_find_loss(requests, request) & LOSS_OF_CALLER)
        return -ESTALE;
    if (request->op == NODE_OP_UNLINK || request->op == NODE_OP_RENAME)
        command.handle = local__holder_of_moved(requests, request);
    const bool prepares = lockfiles_prepares_pid_file(requests, request);
    if (local__refuses_claims(requests) &&
        (prepares || lockfiles_adds_holder(requests, request, &command.file.holder)))
        return -ENOLCK;
    if (prepares && request->op == NODE_OP_CREATE &&
        lock_table_get_counts(requests->table).quarantine_ms)
        return -EBUSY;
    lockfiles_note_change(requests, request);
    inflight__name_caller(request, &command); /* for the history, if the change is refused */
    if (request->op == NODE_OP_WRITE)
        return write_file(requests, request, &command);
    const int error = describe(requests, request, &command);
    if (!error && local__refuses_claims(requests) &&
        lock_table_may_make_lockfile(requests->table, &command))
        return -ENOLCK;
    if (command_can_be_undone(&command))
        command.process = request->process;
    if (!error && local__restart_if_busy(requests, request, &command))
        return -ESTALE;
    return error ? error : operations__submit_change(requests, request, &command);
}

int operations__break_lockfile(struct requests *requests, const struct node_request *request,
                               uint64_t lock)
{
    const bool if_idle = (request->force.token & NODE_IDLE_FILE) == NODE_IDLE_FILE;
    const int error =
        operations__submit_change(requests, request,
                                  &(struct command){.type = COMMAND_FILE_BREAK,
                                                    .lock = lock,
                                                    .inode = request->force.token & ~NODE_IDLE_FILE,
                                                    .file.if_idle = if_idle,
                                                    .file.is_dead = request->op == NODE_OP_IOC_DEAD,
                                                    .gid = request->gid,
                                                    .uid = request->uid,
                                                    .account = request->account,
                                                    .process = request->process});
    if (!error)
        local__request_at(requests, request->slot)->target_token = request->force.token;
    return error;
}

/* Replies */

static void answer(struct requests *requests, struct request *request, uint64_t id, int error)
{
    const struct node_request asked = request_of(requests, request);
    const uint64_t written = request->written;
    struct restarted_call *call = recent_get(&requests->restarts.calls, request->thread);
    inflight__finish(requests, request);
    if (asked.op == NODE_OP_WRITE && (written || !error)) {
        local__reply_written(requests, local__slot_of(requests, request), written);
    } else if (error) {
        local__reply_error(requests, local__slot_of(requests, request), error);
    } else if (asked.op == NODE_OP_SETATTR) {
        local__reply_attr(requests, local__slot_of(requests, request), asked.inode,
                          NODE_FRESHNESS_DEFAULT);
    } else if (!id) {
        local__reply_done(requests, local__slot_of(requests, request));
    } else if (call && call->state == RESTART_PROPOSED && call->slot == asked.slot) {
        call->file = id;
        call->made_by = (struct undo_command){.incarnation = session_incarnation(requests->session),
                                              .seq = request->seq};
        local__reply_done(requests, local__slot_of(requests, request));
    } else if ((error = local__reply_ordinary(requests, &asked, id))) {
        inflight__undo(requests, request);
        local__reply_error(requests, local__slot_of(requests, request), error);
    }
}

/* Logs a refused attempt to remove a protected lockfile. Programs that remove a lockfile which they
 * consider stale seldom show the error. */
static void notice_protected(struct requests *requests, const struct command *command,
                             const struct request *refused)
{
    const struct node_notice notice = {.type = NODE_NOTICE_PROTECTED, .process = refused->process};
    const uint64_t id = lock_table_look_up(requests->table, command->inode, command->name);
    char name[INODE_LOCK_NAME_BYTES];
    struct inode_view inode;
    if (lock_table_get_inode(requests->table, id, &inode))
        local__notice(requests, &notice, inode.lock, inode_lock_name(inode.lock_number, name));
}

/* Prepares to resend a command that the lock table has rejected as outdated (EAGAIN). Returns false
 * if its caller has lost a lock, or may have lost it and closed the file. An unlink or rename is
 * resent without its handle, because the table also rejects these if the caller has merely released
 * the handle's lock. */
static bool prepare_retry(const struct requests *requests, struct command *command)
{
    if (is_fenced(requests, command->handle))
        return false;
    /* First drop the condition that the file to unlink is unchanged. The caller is still waiting,
     * so it may remove the file even after a change. */
    if (command->file.name_id)
        command->file.name_id = 0;
    else if (command->type == COMMAND_FILE_UNLINK || command->type == COMMAND_FILE_RENAME)
        command->handle = 0;
    return true;
}

void operations__ordinary_applied(struct requests *requests, const struct command *command,
                                  const struct command_result *result, struct request *request)
{
    int error = result->error;
    if (command->type == COMMAND_FILE_UNDO && requests->inflight->undos_in_order.head)
        inflight__forget_undo(
            requests, requests->inflight->undos_in_order.head); /* undos are applied in order */
    lockfiles_removals_applied(requests, command, error);
    if (request && !error &&
        (command->type == COMMAND_FILE_WRITE || command->type == COMMAND_FILE_RENAME))
        error = lockfiles_confirm_pid_write(requests, command);
    if (!request)
        return;
    assert(request->seq == command->seq);
    if (!error)
        lockfiles_note_taken(requests, command);
    local__note_directory_unlocked(requests, command->inode);
    /* Retry after EAGAIN, which may mean no more than that another process has lost a lock on the
     * file or has truncated it. */
    struct command again = *command;
    if (error == -EAGAIN && prepare_retry(requests, &again)) {
        continue_with(requests, request, &again);
        return;
    }
    if (lockfiles_defer_removal(requests, command, error)) {
        inflight__finish(requests, request);
        local__reply_unlocked(requests, local__slot_of(requests, request));
        return;
    }
    if (error == -EAGAIN)
        error = -ESTALE;
    if (error == -EBUSY && command->type == COMMAND_FILE_UNLINK)
        notice_protected(requests, command, request);
    if ((error == -EBUSY || error == -ESTALE) && command->type == COMMAND_FILE_UNLINK)
        lockfiles_clean_up_for_liblockfile(requests, request);
    if (!error && command->type == COMMAND_FILE_WRITE && continue_write(requests, request, command))
        return;
    answer(requests, request,
           command->type == COMMAND_FILE_SETATTR ? command->inode : result->inode, error);
}

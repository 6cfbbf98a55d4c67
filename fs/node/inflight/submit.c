/*
 * Proposes the command of a request and records the request until its result arrives. Also manages
 * the request's deadline, and frees the request when it is answered.
 */
#include <assert.h>
#include <errno.h>
#include <string.h>

#include "inflight.h"

static const size_t in_deadlines = offsetof(struct request, in_deadlines);

/* Copies the caller's identity into a command, without the start time of its process, so that an
 * UNLINK fits into the log space reserved for a release. */
void inflight__name_caller(const struct node_request *from, struct command *command)
{
    command->caller = (struct caller){.uid = from->uid, .account = from->account};
    command->process.pid = from->process.pid;
    memcpy(command->process.comm, from->process.comm, sizeof command->process.comm);
}

static enum request_kind kind_of(const struct command *command)
{
    switch (command->type) {
    case COMMAND_ACQUIRE:
        return command->claim.kind == CLAIM_CREATE  ? KIND_CREATE
               : command->claim.kind == CLAIM_FLOCK ? KIND_FLOCK
                                                    : KIND_FCNTL;
    case COMMAND_MKDIR:
        return KIND_MKDIR;
    case COMMAND_UNLOCK:
    case COMMAND_UNLINK:
        return KIND_UNLOCK;
    case COMMAND_BEGIN_RUN:
        return KIND_BEGIN_RUN;
    default:
        return KIND_OTHER;
    }
}

static bool is_urgent(struct requests *requests, const struct node_request *from,
                      const struct command *command)
{
    if (command->type == COMMAND_ACQUIRE)
        return !(command->claim.wait && inflight__will_queue(requests, command));
    return !local__collect_if_queued(requests, from, command);
}

int inflight__submit_for(struct requests *requests, struct requester requester,
                         const struct node_request *from, struct command *command, uint64_t handle,
                         bool is_release)
{
    bool waits = command->type == COMMAND_ACQUIRE && command->claim.wait;
    int error = 0;
    if (command_names_caller(command))
        inflight__name_caller(from, command);
    if (session_is_stalled(requests->session) && !waits && !is_release)
        error = -ETIMEDOUT;
    else
        error = inflight__propose_for(requests, requester, command, is_release,
                                      is_urgent(requests, from, command));
    if (error)
        return error;
    assert(from->slot < requests->step->limits.requests);
    struct request *request = local__request_at(requests, from->slot);
    assert(request->state == REQUEST_FREE);
    *request = (struct request){
        .kind = (uint16_t)kind_of(command),
        .op = (uint16_t)from->op,
        .seq = command->seq,
        .inode = from->inode,
        .handle = handle,
        .uid = from->uid,
        .real_user = from->real_user,
        .account = from->account,
        .written = from->op == NODE_OP_WRITE && !command_is_for_files(command->type)
                       ? from->write.data.len
                       : 0,
        .acquires = request->acquires,
        .thread = request->thread,
        .blocking = request->blocking,
        .asked_ms = request->asked_ms,
        .in_waits = request->in_waits,
        .process = from->process,
    };
    index_add(&requests->inflight->requests_by_seq, hash_number(request->seq),
              local__link_of(requests, request));
    const struct handle *of = handle ? local__handle(requests, handle) : NULL;
    if (of) {
        request->handle_slot = local__handle_slot(requests, of);
        index_add(&requests->inflight->requests_by_handle, hash_number(request->handle_slot),
                  local__link_of(requests, request));
    }
    inflight__set_state(requests, request, REQUEST_COMMAND);
    if (!waits)
        inflight__start_deadline(requests, request);
    return 0;
}

/* Whether the request must keep a copy of `command->name`. A MKDIR needs the directory's name in
 * case it is cancelled. A FORCE or DECLARE_DEAD needs the file's name in order to wait for the
 * claims on that file to end. */
static bool needs_name_later(const struct command *command)
{
    return command->type == COMMAND_MKDIR || command->type == COMMAND_FORCE ||
           command->type == COMMAND_DECLARE_DEAD;
}

int inflight__submit(struct requests *requests, const struct node_request *from,
                     struct command *command, uint64_t handle, bool is_release)
{
    if (!needs_name_later(command))
        return inflight__submit_for(requests, REQUESTER_OF(from), from, command, handle,
                                    is_release);
    uint32_t chunks = 0;
    if (!chunks_resize(&requests->tree.chunks, &chunks, 0, command->name.len))
        return -ENOLCK;
    const int error =
        inflight__submit_for(requests, REQUESTER_OF(from), from, command, handle, is_release);
    if (error) {
        chunks_resize(&requests->tree.chunks, &chunks, command->name.len, 0);
        return error;
    }
    struct request *request = local__request_at(requests, from->slot);
    chunks_write(&requests->tree.chunks, chunks, 0, command->name);
    request->parent = command->lock;
    request->name = chunks;
    request->name_len = (uint32_t)command->name.len;
    return 0;
}

void inflight__start_deadline(struct requests *requests, struct request *request)
{
    assert(request->state != REQUEST_FREE && !request->deadline_ms);
    request->deadline_ms = requests->step->now_ms + requests->step->config.op_timeout_ms;
    list_append(&requests->slots, in_deadlines, &requests->inflight->deadlines,
                local__link_of(requests, request));
    step_arm_timer(requests->step, request->deadline_ms);
}

void inflight__stop_deadline(struct requests *requests, struct request *request)
{
    if (request->deadline_ms)
        list_remove(&requests->slots, in_deadlines, &requests->inflight->deadlines,
                    local__link_of(requests, request));
    request->deadline_ms = 0;
}

void inflight__finish(struct requests *requests, struct request *request)
{
    /* Waiting reads are ended by requests__drop_read(). */
    assert(request->state != REQUEST_READING);
    /* Backup reads are in none of the indexes below. */
    assert(request->state != REQUEST_BACKING_UP);
    inflight__set_state(requests, request, REQUEST_FREE);
    inflight__stop_deadline(requests, request);
    index_remove(&requests->inflight->requests_by_seq, hash_number(request->seq),
                 local__link_of(requests, request));
    if (request->handle_slot)
        index_remove(&requests->inflight->requests_by_handle, hash_number(request->handle_slot),
                     local__link_of(requests, request));
    if (request->is_of_owner)
        index_remove(&requests->inflight->requests_by_owner,
                     local__owner_hash(tree_slot(request->inode), request->owner),
                     local__link_of(requests, request));
    request->handle_slot = 0;
    request->is_of_owner = false;
    chunks_resize(&requests->tree.chunks, &request->name, request->name_len, 0);
    chunks_resize(&requests->inflight->saved_chunks, &request->saved, request->saved_len, 0);
    if (request->keeps_leftover)
        inflight__end_leftovers(requests, tree_slot(request->inode), request->owner);
    request->keeps_leftover = false;
}

void inflight__conclude(struct requests *requests, struct request *request, int error)
{
    inflight__finish(requests, request);
    if (error)
        local__reply_error(requests, local__slot_of(requests, request), error);
    else
        local__reply_done(requests, local__slot_of(requests, request));
}

/* A request to unlock gets success instead of `error`, because the claim will end anyway, either
 * when the command is applied or with the session. After an error, a program would conclude that it
 * still holds the lock (rule C7). */
void inflight__give_up(struct requests *requests, struct request *request, int error)
{
    const bool unlocks = request->kind == KIND_UNLOCK;
    struct handle *runner =
        request->kind == KIND_BEGIN_RUN ? local__handle(requests, request->handle) : NULL;
    inflight__finish(requests, request);
    if (runner)
        inflight__propose_run_end(requests, runner, (struct run_outcome){.end = RUN_UNDONE});
    if (unlocks)
        local__reply_unlocked(requests, local__slot_of(requests, request));
    else
        local__reply_error(requests, local__slot_of(requests, request), error);
}

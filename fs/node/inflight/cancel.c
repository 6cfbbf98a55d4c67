/*
 * Cancels a lock request that has timed out, was interrupted, or can no longer succeed. Its command
 * may still be applied, so a CANCEL command follows it and undoes any grant (rule C8).
 *
 * requests_interrupt() in fs/node/requests/requests.c decides whether a signal cancels a request.
 */
#include <assert.h>
#include <errno.h>

#include "inflight.h"

/* Builds the CANCEL command for a request. `name` is a buffer of LIMIT_NAME_BYTES into which the
 * command may point. */
static struct command describe_cancel(const struct requests *requests,
                                      const struct request *request, char *name)
{
    struct command command = {
        .type = COMMAND_CANCEL, .handle = request->handle, .cancel.seq = request->seq};
    if (request->kind == KIND_MKDIR) {
        chunks_read(&requests->tree.chunks, request->name, 0, name, request->name_len);
        command.lock = request->parent;
        command.name = (struct span){name, request->name_len};
    } else if (request->kind == KIND_FCNTL) {
        command.cancel.kind = CLAIM_FCNTL;
        command.cancel.owner = request->owner;
    }
    return command;
}

void inflight__cancel(struct requests *requests, struct request *request, int error)
{
    assert(inflight__may_become_claim(request) && error < 0);
    assert(request->state != REQUEST_FREE && request->seq);
    struct handle *handle = request->handle ? local__handle(requests, request->handle) : NULL;
    char name[LIMIT_NAME_BYTES];
    struct command command = describe_cancel(requests, request, name);
    if (request->state == REQUEST_GRANTED)
        inflight__end_converted(requests, handle, request);
    /* Keep inflight__finish() from releasing the owner's unreported fcntl claims now. That is done
     * when the CANCEL is applied. */
    request->keeps_leftover = false;
    inflight__finish(requests, request);
    if (inflight__propose_for(requests, REQUESTER_OF(request), &command, true, true))
        step_fail(requests->step, "no room in the log to give up a request");
    if (request->kind == KIND_CREATE && handle)
        local__handle_abandon(requests, handle);
    local__reply_error(requests, local__slot_of(requests, request), error);
}

void inflight__cancel_all_of(struct requests *requests, const struct handle *handle)
{
    const uint32_t of = local__handle_slot(requests, handle);
    uint32_t next;
    for (uint32_t at = index_first(&requests->inflight->requests_by_handle, hash_number(of)); at;
         at = next) {
        struct request *request = local__linked(requests, at);
        next = index_next(&requests->inflight->requests_by_handle, at);
        if (request->handle == handle->number &&
            (request->kind == KIND_FLOCK || request->kind == KIND_FCNTL))
            inflight__cancel(requests, request, -ESTALE);
        else if (request->handle == handle->number && request->kind == KIND_BEGIN_RUN)
            inflight__give_up(requests, request, -ESTALE);
    }
}

void inflight__cancel_closed_waits(struct requests *requests, uint32_t inode, uint64_t handle,
                                   uint64_t owner)
{
    struct request *next = inflight__next_of_owner(requests, inode, owner, NULL);
    while (next) {
        struct request *request = next;
        next = inflight__next_of_owner(requests, inode, owner, request);
        if (request->blocking && request->handle == handle && inflight__may_become_claim(request))
            inflight__cancel(requests, request, -EBADF);
    }
}

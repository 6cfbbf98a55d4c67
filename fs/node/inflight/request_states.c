/*
 * The state machine of a request, and the resources that requests and commands reserve so that a
 * grant can always be recorded and released (rule C10).
 *
 * Every reservation belongs either to a command in flight or to the state of a request. Only the
 * functions in this file count them.
 */
#include <assert.h>
#include <errno.h>

#include "inflight.h"

#define TO(state) (1u << REQUEST_##state)

static const unsigned transitions[] = {
    [REQUEST_FREE] = TO(READING) | TO(COMMAND) | TO(BACKING_UP),
    [REQUEST_BACKING_UP] = TO(FREE),
    [REQUEST_READING] = TO(FREE),
    [REQUEST_COMMAND] = TO(FREE) | TO(WAITING) | TO(GRANTED) | TO(FORCING) | TO(RETRYING),
    [REQUEST_WAITING] = TO(FREE) | TO(GRANTED) | TO(RETRYING),
    [REQUEST_GRANTED] = TO(FREE) | TO(RETRYING),
    [REQUEST_FORCING] = TO(FREE),
    [REQUEST_RETRYING] = TO(FREE),
};

/* Whether the requests in this state are linked by `in_list`. */
static bool has_list(enum request_state state)
{
    return state != REQUEST_FREE && state != REQUEST_COMMAND && state != REQUEST_WAITING &&
           state != REQUEST_BACKING_UP;
}

static struct list *list_of(struct requests *requests, enum request_state state)
{
    assert(has_list(state));
    return state == REQUEST_READING   ? &requests->reading
           : state == REQUEST_GRANTED ? &requests->inflight->granted
           : state == REQUEST_FORCING ? &requests->inflight->forcing
                                      : &requests->inflight->retries;
}

/* Increments or decrements a counter, and asserts that it does not underflow. */
static void add(uint32_t *counter, int change)
{
    assert(change == 1 || (change == -1 && *counter));
    *counter += (uint32_t)change;
}

/* Reserves a struct fcntl_record for a claim that the handle may be granted (`change` is 1), or
 * cancels that reservation (-1). */
static void count_fcntl(struct requests *requests, const struct handle *handle, int change)
{
    add(&requests->fcntl_requests, change);
    add(&tree_at(&requests->tree, handle->inode)->fcntl_requests, change);
}

static void count_state(struct requests *requests, const struct request *request, int change)
{
    if (request->state != REQUEST_WAITING && request->state != REQUEST_GRANTED)
        return;
    const struct handle *handle = local__handle_at(requests, request->handle_slot);
    assert(request->handle_slot);
    if (request->state == REQUEST_WAITING)
        session_count_requests(requests->session, handle->account, change);
    else
        (change > 0 ? index_add : index_remove)(&requests->inflight->granted_by_token,
                                                hash_number(request->token),
                                                local__link_of(requests, request));
    if (request->kind == KIND_FCNTL)
        count_fcntl(requests, handle, change);
}

void inflight__set_state(struct requests *requests, struct request *request,
                         enum request_state state)
{
    const size_t in_list = offsetof(struct request, in_list);
    assert(transitions[request->state] & 1u << state);
    assert(state != REQUEST_WAITING || request->blocking);
    assert(state != REQUEST_GRANTED || inflight__may_become_claim(request));
    assert(state != REQUEST_GRANTED || request->token);
    assert(state != REQUEST_FORCING || request->deadline_ms);
    if (has_list(request->state))
        list_remove(&requests->slots, in_list, list_of(requests, request->state),
                    local__link_of(requests, request));
    count_state(requests, request, -1);
    request->state = state;
    count_state(requests, request, 1);
    if (has_list(state))
        list_append(&requests->slots, in_list, list_of(requests, state),
                    local__link_of(requests, request));
}

struct handle *inflight__count_command(struct requests *requests, const struct command *command,
                                       int change)
{
    const enum command_type type = command->type;
    const bool claims = type == COMMAND_ACQUIRE;
    const bool ends = type == COMMAND_RELEASE || type == COMMAND_CANCEL || type == COMMAND_UNLOCK;
    struct handle *handle =
        (claims || ends) && command->handle ? local__handle(requests, command->handle) : NULL;
    /* A CANCEL reserves room for a claim, like the ACQUIRE that it cancels, because the lock may
     * still be granted before the CANCEL is applied. */
    const bool may_claim = claims || (type == COMMAND_CANCEL && handle);

    assert(handle || !claims); /* a handle lives until its last command is applied */
    assert(!handle || handle->type == HANDLE_FILE);
    if (may_claim || type == COMMAND_MKDIR || command_can_be_undone(command))
        session_count_requests(requests->session, handle ? handle->account : 0, change);
    if (may_claim && (claims ? command->claim.kind : command->cancel.kind) == CLAIM_FCNTL)
        count_fcntl(requests, handle, change);
    if (type == COMMAND_ACQUIRE && command->claim.wait) {
        struct kernel_inode *name = tree_at(&requests->tree, handle->inode);
        add(&name->waits_proposed, change);
        add(&tree_at(&requests->tree, name->parent)->waits_proposed, change);
    }
    if (handle && type == COMMAND_UNLOCK && command->claim.kind == CLAIM_FLOCK)
        add(&handle->flock.unlocks_pending, change);
    if (type == COMMAND_FORCE || type == COMMAND_DECLARE_DEAD || type == COMMAND_GIVE_BACK)
        add(&requests->inflight->forces, change);
    return handle;
}

int inflight__propose_for(struct requests *requests, struct requester requester,
                          struct command *command, bool is_release, bool urgent)
{
    const int error =
        session_propose(requests->session, requester.account, command, is_release, urgent);
    if (error == -EDQUOT) {
        requests_refused(requests, NODE_COMMANDS, requester.account,
                         quota_used_by(session_commands(requests->session), requester.account),
                         requester.process);
        return -ENOLCK;
    }
    if (error)
        return error;
    struct handle *handle = inflight__count_command(requests, command, 1);
    if (handle) {
        handle->commands++;
        local__review_handle(requests, handle);
    }
    return 0;
}

int inflight__propose(struct requests *requests, struct command *command, bool is_release)
{
    return inflight__propose_for(requests, REQUESTER_NODE, command, is_release, true);
}

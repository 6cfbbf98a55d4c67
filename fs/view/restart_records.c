/*
 * Decides which system calls the kernel is made to restart, and follows them by the replies that
 * their threads get. operations/restarted_calls.c explains why, and serves the second attempt.
 */
#include <assert.h>
#include <errno.h>

#include "view.h"

#define TO(state) (1u << RESTART_##state)

void view__set_restart_state(struct requests *requests, struct restarted_call *call,
                             enum restart_state state)
{
    static const unsigned transitions[] = {
        [RESTART_NEW] = TO(PREPARED),
        [RESTART_PREPARED] = TO(PROPOSED),
        [RESTART_PROPOSED] = TO(PROPOSED) | TO(DONE),
        [RESTART_DONE] = TO(OVERDUE),
        [RESTART_OVERDUE] = TO(OVERDUE),
    };
    assert(transitions[call->state] & 1u << state);
    call->state = state;
    call->due_ms = requests->step->now_ms + LIMIT_RESTART_MS;
    recent_put(&requests->restarts.calls, call->recent.key); /* keeps them in the order of due_ms */
    if (state >= RESTART_DONE)
        step_emit(requests->step,
                  &(struct node_action){.type = NODE_ACTION_WATCH, .watch = call->process});
}

/* Only the removal of this node's own lockfile names the inode that it may remove. */
static bool changes_lockfile(const struct node_request *request, const struct command *command)
{
    return request->op == NODE_OP_CREATE ? command_may_make_lockfile(command)
                                         : request->op == NODE_OP_UNLINK && command->file.name_id;
}

/* The kernel restarts a call only once. A node without a lease for reading, such as a far one,
 * might need further round trips for the second walk along the path. */
static bool can_restart(const struct requests *requests, const struct node_request *request)
{
    const struct restarts *restarts = &requests->restarts;
    uint64_t index;
    return !recent_has(&restarts->threads, request->thread) &&
           !recent_has(&restarts->calls, request->thread) &&
           restarts->calls.items.used < restarts->calls.items.capacity &&
           session_knows_read_index(requests->session, &index);
}

struct command *view__prepared_command(const struct requests *requests,
                                       const struct restarted_call *call)
{
    const struct restarted_call *first = (const void *)requests->restarts.calls.items.items;
    return &requests->restarts.commands[call - first];
}

bool view__restart_if_busy(struct requests *requests, const struct node_request *request,
                           const struct command *command)
{
    if (!request->thread || !request->process.pid || !changes_lockfile(request, command))
        return false;
    /* The mtime of a subdirectory is always exact. So each check of a caller's rights there waits
     * for the commits in flight, and a restart would gain nothing. */
    if (request->inode & TREE_ORDINARY)
        return false;
    view__note_directory_use(requests, request->thread, command);
    if (!view__is_busy_directory(requests, ino_of_id(command->inode)) ||
        !can_restart(requests, request))
        return false;
    struct restarted_call *call = recent_put(&requests->restarts.calls, request->thread);
    call->began_ms = requests->step->now_ms;
    call->op = request->op;
    call->process = request->process;
    call->directory = command->inode;
    call->uid = request->uid;
    call->mode = request->mode;
    view__attr(requests, request->inode, &call->directory_attr);
    call->name.len = command->name.len;
    memcpy(call->name.bytes, command->name.data, command->name.len);
    if (request->op == NODE_OP_UNLINK) {
        call->file = command->file.expected_inode;
        view__ordinary_attr(requests, call->file, &call->file_attr);
    }
    *view__prepared_command(requests, call) = *command;
    view__prepared_command(requests, call)->name = span_of_name(&call->name);
    view__set_restart_state(requests, call, RESTART_PREPARED);
    return true;
}

/* The kernel checks the caller's rights again, so it gets the directory as it was. A chmod can then
 * fail a committed call only if the kernel learns the new mode from another thread at that moment.
 */
struct node_reply view__directory_for_call(const struct restarted_call *call, uint32_t slot)
{
    return (struct node_reply){.slot = slot, .type = NODE_REPLY_ATTR, .attr = call->directory_attr};
}

/* The kernel passes the error of any request on to the caller, which ends the call. */
static void follow_call(struct requests *requests, struct restarted_call *call,
                        const struct request *request, struct node_reply *reply)
{
    const bool is_outcome = call->state == RESTART_PROPOSED && call->slot == reply->slot;
    const bool fails = reply->type == NODE_REPLY_ERROR;
    if (is_outcome && !fails) {
        call->is_uncommitted = reply->uncommitted;
        view__set_restart_state(requests, call, RESTART_DONE);
        *reply = view__directory_for_call(call, reply->slot);
    } else if (is_outcome) {
        recent_forget(&requests->restarts.calls, call->recent.key);
    } else if (fails && node_op_walks_path(request->op)) {
        call->may_have_ended = true;
    }
}

void view__adapt_reply(struct requests *requests, struct node_reply *reply)
{
    struct restarts *restarts = &requests->restarts;
    struct request *request = view__request_at(requests, reply->slot);
    struct restarted_call *call = recent_get(&restarts->calls, request->thread);
    if (call)
        follow_call(requests, call, request, reply);
    if (request->thread && reply->type == NODE_REPLY_ERROR && reply->error == -ESTALE)
        recent_put(&restarts->threads, request->thread);
    else if (!node_op_walks_path(request->op) && reply->type != NODE_REPLY_ATTR)
        recent_forget(&restarts->threads, request->thread);
    request->thread = 0;
    /* The kernel asks for the attributes in a second attempt only if it has not cached them. */
    if (reply->attr_valid_ms && view__is_busy_directory(requests, reply->attr.ino))
        reply->attr_valid_ms = 0;
}

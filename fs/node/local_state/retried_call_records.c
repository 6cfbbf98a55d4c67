/*
 * Decides which system calls the kernel is made to restart, and tracks their progress.
 *
 * The kernel locks a directory while a CREATE or UNLINK in it is unanswered. In a busy directory
 * the node therefore replies with ESTALE, and waits for the commit during the second attempt's
 * GETATTR, which holds no lock. fs/node/operations/retried_calls.c serves that second attempt.
 */
#include <assert.h>
#include <errno.h>

#include "local.h"

#define TO(state) (1u << RESTART_##state)

void local__set_restart_state(struct requests *requests, struct restarted_call *call,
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
    recent_put(&requests->restarts.calls, call->recent.key); /* keeps the calls sorted by due_ms */
    if (state >= RESTART_DONE)
        step_emit(requests->step,
                  &(struct node_action){.type = NODE_ACTION_WATCH, .watch = call->process});
}

/* Whether the request creates a lockfile, or removes one that belongs to this node. Only such a
 * removal has a `name_id`, which ties it to one particular file. */
static bool changes_lockfile(const struct requests *requests, const struct node_request *request,
                             const struct command *command)
{
    return request->op == NODE_OP_CREATE ? lock_table_may_make_lockfile(requests->table, command)
                                         : request->op == NODE_OP_UNLINK && command->file.name_id;
}

/* Whether the request's system call can be restarted. It must not have been restarted before,
 * because the kernel does that only once. The node must also be able to serve reads locally, or
 * resolving the path again might cost extra round trips to the leader. */
static bool can_restart(const struct requests *requests, const struct node_request *request)
{
    const struct restarts *restarts = &requests->restarts;
    uint64_t index;
    return !recent_has(&restarts->threads, request->thread) &&
           !recent_has(&restarts->calls, request->thread) &&
           restarts->calls.items.used < restarts->calls.items.capacity &&
           session_knows_read_index(requests->session, &index);
}

struct command *local__prepared_command(const struct requests *requests,
                                        const struct restarted_call *call)
{
    const struct restarted_call *first = (const void *)requests->restarts.calls.items.items;
    return &requests->restarts.commands[call - first];
}

bool local__restart_if_busy(struct requests *requests, const struct node_request *request,
                            const struct command *command)
{
    if (!request->thread || !request->process.pid || !changes_lockfile(requests, request, command))
        return false;
    /* Do not restart calls in a subdirectory. Its mtime is always exact, so every permission check
     * there waits for the commits in flight, and a restart would gain nothing. */
    if (request->inode & TREE_ORDINARY)
        return false;
    local__note_directory_use(requests, request->thread, command);
    if (!local__is_busy_directory(requests, ino_of_id(command->inode)) ||
        !can_restart(requests, request))
        return false;
    struct restarted_call *call = recent_put(&requests->restarts.calls, request->thread);
    call->began_ms = requests->step->now_ms;
    call->op = request->op;
    call->process = request->process;
    call->directory = command->inode;
    call->uid = request->uid;
    call->mode = request->mode;
    local__attr(requests, request->inode, &call->directory_attr);
    call->name.len = command->name.len;
    memcpy(call->name.bytes, command->name.data, command->name.len);
    if (request->op == NODE_OP_UNLINK) {
        call->file = command->file.expected_inode;
        local__ordinary_attr(requests, call->file, &call->file_attr);
    }
    *local__prepared_command(requests, call) = *command;
    local__prepared_command(requests, call)->name = span_of_name(&call->name);
    local__set_restart_state(requests, call, RESTART_PREPARED);
    return true;
}

/* Replies with the attributes that the directory had at the first attempt, because the kernel
 * checks the caller's permissions again and the command is already committed. A concurrent chmod
 * can then fail the call only if the kernel learns the new mode from another thread at that very
 * moment. */
struct node_reply local__directory_for_call(const struct restarted_call *call, uint32_t slot)
{
    return (struct node_reply){.slot = slot, .type = NODE_REPLY_ATTR, .attr = call->directory_attr};
}

/* Updates the state of a restarted system call when a reply is sent to its thread. Any error reply
 * may end the system call, because the kernel passes the error on to the caller. */
static void follow_call(struct requests *requests, struct restarted_call *call,
                        const struct request *request, struct node_reply *reply)
{
    const bool is_outcome = call->state == RESTART_PROPOSED && call->slot == reply->slot;
    const bool fails = reply->type == NODE_REPLY_ERROR;
    if (is_outcome && !fails) {
        call->is_uncommitted = reply->uncommitted;
        local__set_restart_state(requests, call, RESTART_DONE);
        *reply = local__directory_for_call(call, reply->slot);
    } else if (is_outcome) {
        recent_forget(&requests->restarts.calls, call->recent.key);
    } else if (fails && node_op_walks_path(request->op)) {
        call->may_have_ended = true;
    }
}

void local__adapt_reply(struct requests *requests, struct node_reply *reply)
{
    struct restarts *restarts = &requests->restarts;
    struct request *request = local__request_at(requests, reply->slot);
    struct restarted_call *call = recent_get(&restarts->calls, request->thread);
    if (call)
        follow_call(requests, call, request, reply);
    if (request->thread && reply->type == NODE_REPLY_ERROR && reply->error == -ESTALE)
        recent_put(&restarts->threads, request->thread);
    else if (!node_op_walks_path(request->op) && reply->type != NODE_REPLY_ATTR)
        recent_forget(&restarts->threads, request->thread);
    request->thread = 0;
    /* Keep the kernel from caching a busy directory's attributes. Otherwise a restarted system call
     * would not send the GETATTR during which it waits for its commit. */
    if (reply->attr_valid_ms && local__is_busy_directory(requests, reply->attr.ino))
        reply->attr_valid_ms = 0;
}

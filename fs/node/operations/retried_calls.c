/*
 * Lets the creations and removals of lockfiles in one directory share commits (rule C34).
 *
 * The kernel locks a directory while a CREATE or UNLINK in it is unanswered. If those requests
 * waited for their commits, the callers on one node would proceed one at a time. In a busy
 * directory the node therefore makes the kernel restart the system call, and moves the wait to a
 * request that holds no lock:
 *
 * 1. CREATE or UNLINK. The node only prepares the command, and replies with ESTALE. The kernel
 *    unlocks the directory and restarts the system call
 * (fs/node/local_state/retried_call_records.c).
 * 2. GETATTR, with which the kernel checks the caller's permission to search the directory. The
 *    node proposes the command, and replies when it is applied. If the command fails, so does the
 *    GETATTR, and the system call returns that error.
 * 3. LOOKUP, with the directory locked again. The node shows this thread the name as it was before
 *    the command, so that the kernel continues.
 * 4. CREATE or UNLINK. The node replies with success at once.
 *
 * A call thus succeeds only after its commit, whatever the kernel does. If no GETATTR arrives, the
 * second CREATE or UNLINK is served like any other.
 */
#include <errno.h>

#include "operations.h"

static bool has_name(const struct restarted_call *call, const struct node_request *request)
{
    return request->name.len == call->name.len &&
           memcmp(request->name.data, call->name.bytes, call->name.len) == 0;
}

/* Proposes the prepared command in the request slot of the GETATTR, so that timeouts and interrupts
 * work as usual. Returns false if the command cannot be used, for example because a live restart
 * has discarded it. */
static bool propose(struct requests *requests, struct restarted_call *call,
                    const struct node_request *getattr)
{
    struct command *command = local__prepared_command(requests, call);
    if (!command->type || local__refuses_claims(requests) || getattr->uid != call->uid ||
        requests->step->now_ms - call->began_ms > LIMIT_RESTART_WALK_MS)
        return false;
    struct node_request change = *getattr;
    change.op = call->op;
    change.process = call->process;
    call->slot = getattr->slot;
    local__set_restart_state(requests, call, RESTART_PROPOSED);
    const int error = operations__submit_change(requests, &change, command);
    if (error)
        local__reply_error(requests, getattr->slot, error);
    return true;
}

/* The kernel looks a name up twice if the first answer contradicts its cache. Further lookups
 * belong to later system calls, and see the current state. */
enum { LOOKUPS_PER_CALL = 2 };

static bool show_old_name(struct requests *requests, struct restarted_call *call,
                          const struct node_request *lookup)
{
    call->may_have_ended = ++call->lookups > LOOKUPS_PER_CALL;
    if (call->may_have_ended)
        return false;
    if (call->op == NODE_OP_CREATE) {
        local__reply_error(requests, lookup->slot, -ENOENT);
        call->may_have_ended = false; /* ENOENT does not end an open(2) with O_CREAT */
        return true;
    }
    const struct node_reply reply = {.slot = lookup->slot,
                                     .type = NODE_REPLY_ENTRY,
                                     .inode = call->file | TREE_ORDINARY,
                                     .attr = call->file_attr};
    local__note_found_ordinary(requests, lookup, &reply);
    local__reply(requests, &reply);
    return true;
}

/* Replies to the UNLINK that the kernel resends for a restarted call. The reply is ESTALE if the
 * UNLINK might belong to a later system call instead, which is safe either way: the restarted call
 * would fail without removing the next holder's file, and a later call would be retried by the
 * kernel and served as usual. */
static void finish_unlink(struct requests *requests, const struct restarted_call *call,
                          const struct node_request *request, bool is_in_directory)
{
    if (!is_in_directory || call->may_have_ended)
        local__reply_error(requests, request->slot, -ESTALE);
    else if (call->is_uncommitted)
        local__reply_unlocked(requests, request->slot);
    else
        local__reply_done(requests, request->slot);
}

static bool is_second_attempt(const struct restarted_call *call, const struct node_request *request)
{
    return call->state >= RESTART_DONE && request->op == call->op && has_name(call, request) &&
           (call->op == NODE_OP_UNLINK || (request->open.exclusive && request->uid == call->uid &&
                                           request->mode == call->mode)) &&
           (!request->process.pid || local__same_process(&call->process, &request->process));
}

bool operations__has_created(const struct requests *requests, const struct node_request *request)
{
    const struct restarted_call *call = request->op == NODE_OP_CREATE
                                            ? recent_get(&requests->restarts.calls, request->thread)
                                            : NULL;
    return call && call->state == RESTART_DONE && is_second_attempt(call, request) &&
           local__ordinary_inode(requests, request->inode) == call->directory &&
           local__prepared_command(requests, call)->type;
}

/* Serves the second CREATE. The command is proposed again if the new lockfile has lost its name, or
 * was created so long ago that it may have expired. Returns false if the request must be served as
 * usual. */
static bool finish_create(struct requests *requests, const struct restarted_call *call,
                          const struct node_request *request)
{
    struct command *command = local__prepared_command(requests, call);
    if (call->state == RESTART_DONE && requests->step->now_ms < call->due_ms &&
        !call->may_have_ended &&
        lock_table_look_up(requests->table, call->directory, request->name) == call->file &&
        local__reply_ordinary(requests, request, call->file) == 0)
        return true;
    inflight__undo_restarted(requests, call);
    if (!command->type || local__refuses_claims(requests))
        return false;
    const int error = operations__submit_change(requests, request, command);
    if (error)
        local__reply_error(requests, request->slot, error);
    return true;
}

/* Handles the thread's first request that is not part of path resolution. That is normally the
 * second CREATE or UNLINK. Anything else shows that the kernel has abandoned the call. */
static bool finish(struct requests *requests, const struct restarted_call *call,
                   const struct node_request *request, bool is_in_directory)
{
    if (call->op == NODE_OP_UNLINK && is_second_attempt(call, request)) {
        finish_unlink(requests, call, request, is_in_directory);
        return true;
    }
    if (is_in_directory && is_second_attempt(call, request) && !request->lacks_facts)
        return finish_create(requests, call, request);
    inflight__undo_restarted(requests, call);
    return false;
}

bool operations__serve_restarted(struct requests *requests, const struct node_request *request)
{
    struct restarted_call *call = recent_get(&requests->restarts.calls, request->thread);
    if (!call || call->state == RESTART_PROPOSED)
        return false;
    const bool is_in_directory = local__ordinary_inode(requests, request->inode) == call->directory;
    if (!node_op_walks_path(request->op)) {
        const bool is_served = finish(requests, call, request, is_in_directory);
        recent_forget(&requests->restarts.calls, request->thread);
        return is_served;
    }
    if (!is_in_directory || call->may_have_ended)
        return false;
    if (call->state == RESTART_PREPARED && request->op == NODE_OP_GETATTR)
        return propose(requests, call, request);
    if (call->state == RESTART_DONE && request->op == NODE_OP_GETATTR) {
        /* For unlink(2), this permission check comes after all lookups, so attribute any further
         * lookup to a later system call. That does not apply to open(2), which checks permissions
         * between its two lookups. */
        if (call->lookups && call->op == NODE_OP_UNLINK)
            call->lookups = LOOKUPS_PER_CALL;
        /* Reply from the saved attributes. The change is committed, so a loss of the quorum must no
         * longer fail the call. */
        const struct node_reply reply = local__directory_for_call(call, request->slot);
        local__reply(requests, &reply);
        return true;
    }
    if (!has_name(call, request))
        return false;
    if (call->state != RESTART_PREPARED)
        return show_old_name(requests, call, request);
    /* The second attempt has sent no GETATTR, so nothing was proposed. Forget the call and serve
     * this LOOKUP as usual, because its answer may end the system call. */
    recent_forget(&requests->restarts.calls, request->thread);
    return false;
}

/* Handles a call whose next request has not arrived in time. It may have failed in the kernel, or
 * may still be waiting there. A newly created lockfile is removed, and a late CREATE starts from
 * scratch. A late UNLINK must never start from scratch, since it could remove a second file, so its
 * record stays until the process has exited. */
static void on_overdue(struct requests *requests, struct restarted_call *call)
{
    if (call->state == RESTART_PROPOSED) {
        /* Keep waiting: the GETATTR has its own deadline. */
        local__set_restart_state(requests, call, RESTART_PROPOSED);
    } else if (call->state == RESTART_PREPARED ||
               (call->state == RESTART_OVERDUE && call->op == NODE_OP_CREATE)) {
        recent_forget(&requests->restarts.calls, call->recent.key);
    } else {
        inflight__undo_restarted(requests, call);
        local__set_restart_state(requests, call, RESTART_OVERDUE);
    }
}

void operations__restarts_tick(struct requests *requests)
{
    const struct recent_table *calls = &requests->restarts.calls;
    while (calls->in_order.head) {
        struct restarted_call *oldest = slab_at(&calls->items, calls->in_order.head);
        if (oldest->due_ms > requests->step->now_ms) {
            step_arm_timer(requests->step, oldest->due_ms);
            return;
        }
        on_overdue(requests, oldest);
    }
}

/*
 * Refuses a lock when its request arrives, if the machine lacks something that fencing would need
 * to stop the holder (rule C30). Requests that release a lock are never refused here.
 */
#include <errno.h>

#include "requests_internal.h"

/* Whether a request creates a lockfile, or puts a number that may be a PID under such a name. */
static bool may_take_lockfile(const struct requests *requests, const struct node_request *request)
{
    struct node_needs needs = {.lineage = false};
    lockfiles_add_needs(requests, request, &needs);
    return needs.lineage;
}

/* Likewise, but a number must have turned out to be a holder's PID. */
static bool takes_lockfile(const struct requests *requests, const struct node_request *request)
{
    return may_take_lockfile(requests, request) &&
           (!request->lineage || lockfiles_judge_holder(requests, request).processes[0].pid);
}

/* Whether the search for a lock's holders may start from this request's caller. That includes the
 * opener of any file that can be locked later, such as the script that runs `flock 9`. */
static bool names_holder(const struct requests *requests, const struct node_request *request)
{
    if (request->op == NODE_OP_OPEN || request->op == NODE_OP_CREATE)
        return !tree_is_control(request->inode);
    /* A directory is opened to be locked if the caller is flock(1), which is unknown here. */
    return request->op == NODE_OP_OPENDIR || node_asks_for_claim(request) ||
           may_take_lockfile(requests, request);
}

/* Whether a request would create a holder for the missing fencer. A caller that already has a lock
 * on the file may only be converting it, which fs/node/inflight/grants.c checks at the grant. */
static bool needs_fencer(const struct requests *requests, const struct node_request *request)
{
    if (request->op == NODE_OP_FLOCK || request->op == NODE_OP_SETLK) {
        const struct handle *handle = local__handle(requests, request->handle);
        return node_asks_for_claim(request) && handle && handle->type == HANDLE_FILE &&
               !local__handle_holds(handle) &&
               !(request->op == NODE_OP_SETLK &&
                 local__holds_fcntl(requests, handle->inode, request->fcntl.owner)) &&
               local__handle_lacks_fencer(requests, handle, &request->process);
    }
    struct inode_view file;
    if (lock_table_get_inode(requests->table, local__ordinary_inode(requests, request->inode),
                             &file))
        return (takes_lockfile(requests, request) ||
                lockfiles_prepares_pid_file(requests, request)) &&
               local__lacks_fencer(requests, file.lock, &request->process);
    const struct kernel_inode *directory = tree_inode(&requests->tree, request->inode);
    return directory && node_asks_for_claim(request) &&
           local__lacks_fencer(requests, directory->lock, &request->process);
}

int requests__check_fenceable(struct requests *requests, const struct node_request *request)
{
    if (request->lacks_facts && names_holder(requests, request)) {
        step_notice(requests->step, (struct node_notice){.type = NODE_NOTICE_UNIDENTIFIED});
        return -ENOLCK;
    }
    if (step_lacks_fencer(requests->step) && needs_fencer(requests, request))
        return local__refuse_without_fencer(requests);
    return 0;
}

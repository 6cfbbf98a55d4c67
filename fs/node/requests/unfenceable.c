/*
 * Refuses a lock when its request arrives, if the machine lacks something that fencing would need
 * to stop the holder (rule C30). Requests that release a lock are never refused here.
 */
#include <errno.h>

#include "requests_internal.h"

/* Whether a request creates a lockfile, or writes a PID into one. */
static bool takes_lockfile(const struct requests *requests, const struct node_request *request)
{
    uint32_t number;
    return lockfiles_needs_lineage(requests, request, &number);
}

/* Whether the search for a lock's holders may start from this request's caller. That includes the
 * opener of any file that can be locked later, such as the script that runs `flock 9`. */
static bool names_holder(const struct requests *requests, const struct node_request *request)
{
    if (request->op == NODE_OP_OPEN || request->op == NODE_OP_CREATE)
        return !tree_is_control(request->inode);
    /* A directory is opened to be locked if the caller is flock(1), which is unknown here. */
    return request->op == NODE_OP_OPENDIR || node_asks_for_claim(request) ||
           takes_lockfile(requests, request);
}

int requests__check_fenceable(struct requests *requests, const struct node_request *request)
{
    if (request->lacks_facts && names_holder(requests, request)) {
        step_notice(requests->step, (struct node_notice){.type = NODE_NOTICE_UNIDENTIFIED});
        return -ENOLCK;
    }
    return 0;
}

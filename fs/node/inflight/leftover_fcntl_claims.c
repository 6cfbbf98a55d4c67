/*
 * Releases leftover fcntl claims, which were granted to requests that have been cancelled, but
 * which no CANCEL command ends.
 *
 * For example, request A is granted some bytes, and request B of the same owner finds them already
 * held. Then both are cancelled. A's CANCEL spares the claim because B has found it, and B's CANCEL
 * ends nothing because B was granted nothing. The same can happen if B converts the claim. A
 * leftover claim is kept while another request of the owner asks for some of its bytes.
 */
#include <assert.h>

#include "fs/base/range_tree.h"
#include "inflight.h"

void inflight__end_unreported(struct requests *requests, uint64_t token, bool clean)
{
    struct command command = {.type = COMMAND_LOSE, .token = token, .lose.clean = clean};
    if (inflight__propose(requests, &command, true))
        step_fail(requests->step, "no room in the log for a release");
}

/* Returns an unanswered request of the claim's owner that overlaps the claim, or NULL. The claim
 * may have been granted to that request, or the request may find it already held. */
static struct request *request_for(const struct requests *requests, uint32_t inode,
                                   const struct claim_view *claim)
{
    struct request *request = NULL;
    while ((request = inflight__next_of_owner(requests, inode, claim->owner, request)))
        if (inflight__may_become_claim(request) &&
            ranges_overlap(request->range_start, request->range_end, claim->range_start,
                           claim->range_end))
            return request;
    return NULL;
}

void inflight__end_leftovers(struct requests *requests, uint32_t file, uint64_t owner)
{
    const struct kernel_inode *inode = tree_at(&requests->tree, file);
    struct span name = TREE_NAME(&requests->tree, inode);
    struct claim_view claim = {.token = 0};
    if (!session_has_begun(requests->session) || !local__may_hide(requests, inode->lock, name))
        return;
    const struct claim_selection own = {.node = requests->step->config.id, .fcntl_owner = &owner};
    while (lock_table_prev_selected(requests->table, inode->lock, name, own, claim.token, &claim)) {
        if (!local__is_hidden(requests, &claim))
            continue;
        const struct handle *handle = local__handle(requests, claim.handle);
        if (!handle_is_open(handle))
            continue;
        struct request *request = request_for(requests, file, &claim);
        if (request) {
            request->keeps_leftover = true;
            continue;
        }
        if (replica_is_restoring(requests->replica) &&
            local__knew_replaced(requests, handle, claim.owner, claim.token))
            /* Keep the claim: its owner relies on these bytes, and inflight__keep_conversions()
             * will record it as reported. */
            continue;
        /* This command must not use the log space reserved for releases, because a release of the
         * same claim may be in flight and have used it already. */
        struct command command = {.type = COMMAND_LOSE, .token = claim.token, .lose.clean = true};
        inflight__propose(requests, &command, false);
    }
}

void inflight__end_converted(struct requests *requests, const struct handle *handle,
                             const struct request *request)
{
    assert(request->state == REQUEST_GRANTED);
    struct claim_view view;
    if (request->origin == GRANT_CONVERTED &&
        !local__find_fcntl(requests, handle->inode, request->owner, request->token) &&
        lock_table_find_token(requests->table, request->token, &view) &&
        (view.revoked || !handle_is_open(handle) || handle_is_lost(handle)))
        inflight__end_unreported(requests, request->token, view.revoked);
}

/*
 * Decides whether a lock request may overtake the waiters for a file. That avoids a deadlock when
 * the caller or one of its ancestors already holds a compatible claim.
 *
 * This file also predicts whether anybody is waiting for a command's outcome, which determines
 * whether the command is urgent, that is, flushed to disk at once.
 */
#include "fs/base/range_tree.h"
#include "inflight.h"

/* Whether claims on different files in this file's lock directory compete with each other. They do
 * unless the lock's limit is `unlimited`, which the table stores as 0. */
static bool shares_resource(const struct requests *requests, const struct kernel_inode *file)
{
    struct lock_view lock;
    return lock_table_get_lock(requests->table, file->lock, &lock) && lock.limit;
}

bool inflight__may_bypass_queue(const struct requests *requests, const struct node_request *request)
{
    const struct handle *handle = local__handle(requests, request->handle);
    /* Only a shared or partial request can be compatible with a held claim. F_SETLK never queues,
     * so it needs no bypass. */
    const bool may_fit =
        request->op == NODE_OP_FLOCK
            ? request->flock.how == NODE_FLOCK_SHARED
            : request->fcntl.wait && (request->fcntl.how == NODE_FLOCK_SHARED ||
                                      request->fcntl.start || request->fcntl.end != UINT64_MAX);
    if (!may_fit || !handle || handle->type != HANDLE_FILE || !requests->handles_by_token.count)
        return false;
    const struct kernel_inode *file = tree_at(&requests->tree, handle->inode);
    struct claim_view claim;
    return shares_resource(requests, file)
               ? lock_table_next_claim(requests->table, file->lock, 0, &claim)
               : lock_table_prev_claim_on(requests->table, file->lock,
                                          TREE_NAME(&requests->tree, file), 0, &claim);
}

static bool fits_beside(const struct requests *requests, const struct command *acquire,
                        uint64_t token)
{
    struct claim_view claim;
    return token && lock_table_find_token(requests->table, token, &claim) &&
           ((claim.claim_mode == CLAIM_SHARED && acquire->claim.mode == CLAIM_SHARED) ||
            !ranges_overlap(claim.range_start, claim.range_end, acquire->claim.range_start,
                            acquire->claim.range_end));
}

static bool allows_bypass(const struct requests *requests, const struct command *acquire,
                          const struct handle *handle)
{
    EACH_FCNTL_RECORD (record, requests, handle) {
        /* Skip the claims of the request's own fcntl owner, which the lock table takes into account
         * itself. */
        if (record->owner != acquire->claim.owner && fits_beside(requests, acquire, record->token))
            return true;
    }
    return fits_beside(requests, acquire, handle->flock.token);
}

bool inflight__bypasses_queue(const struct requests *requests, const struct node_request *request,
                              const struct command *acquire)
{
    const uint32_t file = local__handle(requests, acquire->handle)->inode;
    const bool is_one_resource = shares_resource(requests, tree_at(&requests->tree, file));
    const struct handle *held = NULL;
    for (size_t i = 0; i < request->ancestors_count; i++)
        for (enum handle_user user = USER_OPENER; user < HANDLE_USERS; user++)
            while ((held = local__next_handle_of(requests, acquire->lock, &request->ancestors[i],
                                                 user, held)))
                if ((is_one_resource || held->inode == file) &&
                    allows_bypass(requests, acquire, held))
                    return true;
    return false;
}

static bool has_waits_proposed(const struct requests *requests, const struct kernel_inode *file)
{
    return file->waits_proposed || (tree_at(&requests->tree, file->parent)->waits_proposed &&
                                    shares_resource(requests, file));
}

static bool has_waiters(const struct requests *requests, const struct kernel_inode *file)
{
    return lock_table_count_waiters(requests->table, file->lock, TREE_NAME(&requests->tree, file));
}

bool inflight__is_awaited(const struct requests *requests, uint32_t slot)
{
    const struct kernel_inode *file = tree_at(&requests->tree, slot);
    return requests->draining || has_waits_proposed(requests, file) || has_waiters(requests, file);
}

bool inflight__will_queue(const struct requests *requests, const struct command *command)
{
    const struct handle *handle = local__handle(requests, command->handle);
    const struct kernel_inode *file = tree_at(&requests->tree, handle->inode);
    const struct fcntl_request by = {.node = requests->step->config.id,
                                     .handle = command->handle,
                                     .owner = command->claim.owner,
                                     .mode = command->claim.mode,
                                     .start = command->claim.range_start,
                                     .end = command->claim.range_end};
    const struct span whole_lock = {NULL, 0};
    if (!lock_table_is_taken(requests->table, command->lock, command->name, command->claim.mode) ||
        (command->claim.kind == CLAIM_FCNTL &&
         !lock_table_has_obstacle(requests->table, command->lock, command->name, &by)))
        return false;
    /* Do not predict a wait if the caller has claims or commands on this file. Its own claims do
     * not conflict with its request, and it may be releasing a claim. */
    if (handle->commands || local__holds_in_table(requests, handle) ||
        (command->claim.kind == CLAIM_FCNTL &&
         local__holds_fcntl(requests, handle->inode, command->claim.owner)))
        return false;
    /* Do not predict a wait if nobody else waits and the conflicting claim may already be closed on
     * this node. Its release may still be buffered, and this request will be granted as soon as
     * that release is committed. Returning false makes the request urgent, which flushes the
     * release too. */
    return has_waiters(requests, file) ||
           !local__may_hide(requests, command->lock,
                            shares_resource(requests, file) ? whole_lock : command->name);
}

/*
 * Serves LOCKFS_IOC_NESTING, which relates a lock request to the claims of the caller's ancestors.
 * It detects a process that would wait forever for a lock that its own ancestors hold.
 */
#include <errno.h>
#include <string.h>

#include "operations.h"

/* Whether the claims on the files that `processes` have opened are enough by themselves to block a
 * lock request on `handle`. */
static bool is_kept_out(const struct requests *requests, const struct handle *handle,
                        const struct process *processes, size_t count, uint32_t flags)
{
    struct lock_view lock;
    struct claim_view claim;
    uint32_t exclusive = 0;
    uint32_t shared = 0;
    if (!lock_table_get_lock(requests->table, tree_at(&requests->tree, handle->inode)->lock, &lock))
        return false;
    /* Visit handles only through their openers, so that none is counted twice. */
    for (size_t i = 0; i < count; i++) {
        const struct handle *held = NULL;
        while (
            (held = local__next_handle_of(requests, lock.id, &processes[i], USER_OPENER, held))) {
            /* In a lock without a limit, only claims on the same file conflict. */
            if ((!lock.limit && held->inode != handle->inode) ||
                !lock_table_find_token(requests->table, held->token, &claim))
                continue;
            shared += claim.claim_mode == CLAIM_SHARED;
            exclusive += claim.claim_mode != CLAIM_SHARED;
        }
    }
    if (flags & LOCKFS_NESTING_ALONE)
        return exclusive || shared;
    /* All shared claims together count as one towards the limit. */
    return exclusive + (shared && !(flags & LOCKFS_NESTING_SHARED)) >=
           (lock.limit ? lock.limit : 1);
}

int operations__nesting(struct requests *requests, const struct node_request *request)
{
    const uint32_t known = LOCKFS_NESTING_SHARED | LOCKFS_NESTING_ALONE | LOCKFS_NESTING_DECLARE;
    struct handle *handle = local__handle(requests, request->handle);
    struct lockfs_nesting asked;
    if (!handle || !handle_is_open(handle))
        return -ESTALE;
    if (handle->type != HANDLE_FILE &&
        (handle->type != HANDLE_CONTROL || !names_is_holders(handle->control.file)))
        return -EOPNOTSUPP;
    if (request->structure.len != sizeof asked)
        return -EINVAL;
    memcpy(&asked, request->structure.data, sizeof asked);
    if (asked.flags & ~known)
        return -EINVAL;
    const size_t count = asked.generations < request->ancestors_count ? asked.generations + 1
                                                                      : request->ancestors_count;
    if (asked.flags & LOCKFS_NESTING_DECLARE) {
        handle->options.yields = true;
        handle->options.outer_token = lock_table_token_of_nearest(
            requests->table, requests->step->config.id, request->ancestors, count);
    }
    return is_kept_out(requests, handle, request->ancestors, count, asked.flags)
               ? -EDEADLK
               : local__reply_done(requests, request->slot);
}

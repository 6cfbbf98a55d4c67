/* LOCKFS_IOC_NESTING, which relates a request to the claims of the caller's ancestors. */
#include <errno.h>
#include <string.h>

#include "operations.h"

struct census {
    uint32_t exclusive;
    uint32_t shared;
};

struct search {
    const struct requests *requests;
    const struct process *opener;
    uint32_t file; /* the inode of its name; 0: all files of the lock are one resource */
    struct census *found;
};

/* A handle counts only for its opener, and so only once. */
static bool count_claim(const void *context, const struct handle *handle)
{
    const struct search *search = context;
    struct claim_view claim;
    if ((!search->file || handle->inode == search->file) &&
        view__same_process(&handle->opener, search->opener) &&
        lock_table_find_token(search->requests->table, handle->token, &claim)) {
        search->found->shared += claim.claim_mode == CLAIM_SHARED;
        search->found->exclusive += claim.claim_mode != CLAIM_SHARED;
    }
    return false;
}

/* Whether the claims of these processes alone keep a request of the handle from being granted. */
static bool is_kept_out(const struct requests *requests, const struct handle *handle,
                        const struct process *processes, size_t count, uint32_t flags)
{
    struct lock_view lock;
    struct census found = {0};
    if (!lock_table_get_lock(requests->table, tree_at(&requests->tree, handle->inode)->lock, &lock))
        return false;
    for (size_t i = 0; i < count; i++) {
        const struct search search = {requests, &processes[i], lock.limit ? 0 : handle->inode,
                                      &found};
        view__any_claimant_of(requests, lock.id, &processes[i], count_claim, &search);
    }
    if (flags & LOCKFS_NESTING_ALONE)
        return found.exclusive || found.shared;
    /* All shared claims together take one place. */
    return found.exclusive + (found.shared && !(flags & LOCKFS_NESTING_SHARED)) >=
           (lock.limit ? lock.limit : 1);
}

int operations__nesting(struct requests *requests, const struct node_request *request)
{
    const uint32_t known = LOCKFS_NESTING_SHARED | LOCKFS_NESTING_ALONE | LOCKFS_NESTING_DECLARE;
    struct handle *handle = view__handle(requests, request->handle);
    struct lockfs_nesting asked;
    if (!handle || !handle_is_open(handle))
        return -ESTALE;
    if (handle->type != HANDLE_FILE &&
        (handle->type != HANDLE_CONTROL || !names_is_holders(handle->control)))
        return -EOPNOTSUPP;
    if (request->structure.len != sizeof asked)
        return -EINVAL;
    memcpy(&asked, request->structure.data, sizeof asked);
    if (asked.flags & ~known)
        return -EINVAL;
    const size_t count = asked.generations < request->ancestors_count ? asked.generations + 1
                                                                      : request->ancestors_count;
    if (asked.flags & LOCKFS_NESTING_DECLARE) {
        handle->yields = true;
        handle->outer_token = lock_table_token_of_nearest(
            requests->table, requests->step->config.id, request->ancestors, count);
    }
    return is_kept_out(requests, handle, request->ancestors, count, asked.flags)
               ? -EDEADLK
               : view__reply_done(requests, request->slot);
}

/*
 * Finds the files on which this node's callers hold a claim, and the directories above them. A node
 * without a quorum answers questions about these from its own lock table (an exception to promise
 * B6).
 */
#include "local.h"

static bool holds_claim(const struct requests *requests, const struct handle_summary *summary)
{
    (void)requests;
    return summary->ttl_ms;
}

/* Whether `above` is the lock of the handle's file, or a lock or an ordinary directory above it. */
static bool is_below(const struct requests *requests, const struct handle *handle, uint64_t above)
{
    struct inode_view inode;
    if (local__is_at_or_below(requests, tree_at(&requests->tree, handle->inode)->lock, above))
        return true;
    for (bool found = local__file_of_handle(requests, handle, &inode); found && inode.parent;
         found = lock_table_get_inode(requests->table, inode.parent, &inode))
        if (inode.parent == above)
            return true;
    return false;
}

bool local__is_at_or_below(const struct requests *requests, uint64_t lock, uint64_t above)
{
    struct lock_view view;
    while (lock != above && lock_table_get_lock(requests->table, lock, &view) && view.parent)
        lock = view.parent;
    return lock == above;
}

bool local__leads_to_claim(const struct requests *requests, uint64_t id)
{
    /* The lock table is searched only for a small lock, because without a quorum it still has all
     * the claims that callers have released or lost. */
    enum { SEARCHED_CLAIMS = 64 };
    struct claim_view claim = {.token = 0};
    struct inode_view directory;
    struct lock_view lock;
    if (!lock_table_get_lock(requests->table, id, &lock)) {
        if (!lock_table_get_inode(requests->table, id, &directory) ||
            directory.type != FILE_DIRECTORY)
            return false;
    } else if (!lock.locks_count && lock.claims_count <= SEARCHED_CLAIMS) {
        while (lock_table_next_claim(requests->table, id, claim.token, &claim))
            if (local__has_claim(requests, &claim))
                return true;
        return false;
    }
    for (uint32_t slot = 0; (slot = local__next_handle_where(requests, holds_claim, slot));) {
        const struct handle *handle = local__handle_in(requests, slot);
        if (handle && local__handle_holds(handle) && is_below(requests, handle, id))
            return true;
    }
    return false;
}

bool local__held_at(const struct requests *requests, uint64_t lock, struct span name,
                    uint64_t at_ms)
{
    const struct claim_selection own = {.node = requests->step->config.id};
    struct claim_view claim = {.token = 0};
    while (lock_table_prev_selected(requests->table, lock, name, own, claim.token, &claim))
        if (local__has_claim(requests, &claim) &&
            !handle_is_stale(local__handle(requests, claim.handle)) &&
            at_ms < session_lease_from_ms(requests->session) +
                        session_lease_ms(requests->session, claim.ttl_ms))
            return true;
    return false;
}

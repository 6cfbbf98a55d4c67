/*
 * Indexes open files (handles) by process. A *claimant* is a process that holds or has lost a claim
 * in a lock, and its record leads to its handles and its fencing token there.
 *
 * A handle is listed both for the process that opened it and for the last one that locked it,
 * because `flock 9` locks a descriptor on behalf of its shell.
 *
 * Code that changes the claims of a handle must call local__handle_changed() afterwards, to keep
 * these indexes up to date.
 */
#include <assert.h>

#include "local.h"

static uint64_t lock_of(const struct requests *requests, const struct handle *handle)
{
    return tree_at(&requests->tree, handle->inode)->lock;
}

/* The records of claimants */

static struct claimant *claimant_at(const struct requests *requests, uint32_t slot)
{
    return slab_at(&requests->claimants, slot);
}

static uint64_t process_hash(uint64_t lock, uint32_t pid, uint64_t start)
{
    return hash_number(hash_number(lock) ^ pid ^ start << 32);
}

/* Returns the claimant's slot, or 0 if there is none. Slot 0 can safely be read, as a record
 * without handles. */
static uint32_t find_claimant(const struct requests *requests, uint64_t lock,
                              const struct process *process)
{
    const struct index *index = &requests->claimants_by_process;
    uint32_t slot = index_first(index, process_hash(lock, process->pid, process->start));
    for (; slot; slot = index_next(index, slot)) {
        const struct claimant *claimant = claimant_at(requests, slot);
        if (claimant->lock == lock && claimant->pid == process->pid &&
            claimant->start == process->start)
            break;
    }
    return slot;
}

static uint32_t make_claimant(struct requests *requests, uint64_t lock,
                              const struct process *process)
{
    const uint32_t slot = slab_take(&requests->claimants);
    assert(slot); /* the slab has room for the processes of all handles */
    *claimant_at(requests, slot) =
        (struct claimant){.lock = lock, .pid = process->pid, .start = process->start};
    index_add(&requests->claimants_by_process, process_hash(lock, process->pid, process->start),
              slot);
    return slot;
}

static void set_released(struct requests *requests, uint32_t slot, uint64_t token)
{
    struct claimant *claimant = claimant_at(requests, slot);
    if (claimant->released)
        index_remove(&requests->claimants_by_released, hash_number(claimant->released), slot);
    claimant->released = token;
    if (token)
        index_add(&requests->claimants_by_released, hash_number(token), slot);
}

/* Moves a handle to its new place in a claimant's list, which is sorted by token. The search starts
 * at the tail, because a new token is the largest unless two grants were reported out of order. */
static void reorder(struct requests *requests, struct list *list, enum handle_user user,
                    uint32_t slot, uint64_t old_token, uint64_t token)
{
    const size_t link = offsetof(struct handle, in_claimant) + user * sizeof(struct link);
    if (old_token)
        list_remove(&requests->handles, link, list, slot);
    uint32_t before = list->tail;
    while (token && before && local__handle_at(requests, before)->listed.token > token)
        before = local__handle_at(requests, before)->in_claimant.as[user].prev;
    if (token)
        list_insert(&requests->handles, link, list, before, slot);
}

/* Updates the record of a handle's opener or locker. `released` is the token that the process has
 * just released through the handle, or 0. */
static void update_claimant(struct requests *requests, const struct handle *handle,
                            enum handle_user user, struct handle_role before,
                            struct handle_role after, uint64_t released)
{
    const struct process *process = user == USER_OPENER ? &handle->opener : &handle->locker;
    if (!process->pid || (!before.token && !after.token) ||
        (user == USER_LOCKER && local__same_process(process, &handle->opener)))
        return;
    const uint64_t lock = lock_of(requests, handle);
    uint32_t slot = find_claimant(requests, lock, process);
    assert(slot || !before.token);
    if (!slot)
        slot = make_claimant(requests, lock, process);
    struct claimant *claimant = claimant_at(requests, slot);
    if (before.token != after.token)
        reorder(requests, &claimant->handles.as[user], user, local__handle_slot(requests, handle),
                before.token, after.token);
    assert(claimant->holding || !before.holds);
    claimant->holding = claimant->holding + after.holds - before.holds;
    if (!claimant->holding || released > claimant->released)
        set_released(requests, slot, claimant->holding ? released : 0);
    if (claimant->handles.as[USER_OPENER].head || claimant->handles.as[USER_LOCKER].head)
        return;
    index_remove(&requests->claimants_by_process, claimant->by_process.hash, slot);
    slab_give(&requests->claimants, slot);
}

uint64_t local__token_of(const struct requests *requests, uint64_t lock,
                         const struct process *process, bool *ret_lost)
{
    const struct claimant *claimant = claimant_at(requests, find_claimant(requests, lock, process));
    const struct handle *opened =
        local__handle_at(requests, claimant->handles.as[USER_OPENER].tail);
    const struct handle *locked =
        local__handle_at(requests, claimant->handles.as[USER_LOCKER].tail);
    const struct handle *newest = locked->token > opened->token ? locked : opened;
    *ret_lost = newest->token >= claimant->released && handle_is_stale(newest);
    return newest->token >= claimant->released ? newest->token : claimant->released;
}

const struct handle *local__next_handle_of(const struct requests *requests, uint64_t lock,
                                           const struct process *process, enum handle_user user,
                                           const struct handle *last)
{
    const uint32_t slot =
        last ? last->in_claimant.as[user].prev
             : claimant_at(requests, find_claimant(requests, lock, process))->handles.as[user].tail;
    return slot ? local__handle_at(requests, slot) : NULL;
}

bool local__is_token_of_holder(const struct requests *requests, uint64_t lock, uint64_t token)
{
    const uint32_t slot =
        index_find(&requests->handles_by_token, offsetof(struct handle, token), token);
    const struct handle *handle = local__handle_at(requests, slot);
    if (slot && lock_of(requests, handle) == lock && !handle_is_stale(handle))
        return true;
    return claimant_at(requests, index_find(&requests->claimants_by_released,
                                            offsetof(struct claimant, released), token))
               ->lock == lock;
}

/* Keeping the indexes up to date when a handle changes */

void local__handle_set_locker(struct requests *requests, struct handle *handle,
                              const struct process *process)
{
    const struct handle_role none = {.token = 0};
    if (local__same_process(&handle->locker, process))
        return;
    update_claimant(requests, handle, USER_LOCKER, handle->listed, none, 0);
    handle->locker = *process;
    update_claimant(requests, handle, USER_LOCKER, none, handle->listed, 0);
    local__publish_open_file(requests, handle);
}

void local__handle_changed(struct requests *requests, struct handle *handle)
{
    const uint32_t slot = local__handle_slot(requests, handle);
    const bool holds = local__handle_holds(handle);
    const uint64_t released =
        handle->listed.holds && !holds && !handle_is_stale(handle) ? handle->token : 0;
    if (!holds && !handle_is_stale(handle))
        handle->token = 0;
    const struct handle_role before = handle->listed;
    const struct handle_role after = {handle->token, holds, handle_is_lost(handle)};
    assert(holds || (!handle->create.fence && !handle->flock.fence));
    assert(!before.lost || after.lost || !after.token); /* a handle stays lost until closed */
    update_claimant(requests, handle, USER_OPENER, before, after, released);
    update_claimant(requests, handle, USER_LOCKER, before, after, released);
    handle->listed = after;
    if (before.token && before.token != after.token)
        index_remove(&requests->handles_by_token, hash_number(before.token), slot);
    if (after.token && before.token != after.token)
        index_add(&requests->handles_by_token, hash_number(after.token), slot);
    if (after.lost && !before.lost) {
        index_add(&requests->lost_handles, hash_number(handle->inode), slot);
        index_add(&requests->lost_by_path,
                  handle->path ? handle->path : hash_number(lock_of(requests, handle)), slot);
    }
    if (!after.lost && before.lost) {
        index_remove(&requests->lost_handles, handle->by_name.chain.hash, slot);
        index_remove(&requests->lost_by_path, handle->by_path.chain.hash, slot);
    }
    if (handle->on_loss.signal)
        local__emit_on_loss(requests, handle);
    if (!holds)
        handle->withheld_until_ms = 0;
    local__review_handle(requests, handle);
}

void local__emit_on_loss(struct requests *requests, const struct handle *handle)
{
    const bool may_lose = local__handle_holds(handle) && !handle_is_lost(handle);
    const struct node_action action = {
        .type = NODE_ACTION_ON_LOSS,
        .signal = {handle->on_loss.process, may_lose ? handle->on_loss.signal : 0,
                   local__handle_slot(requests, handle),
                   session_lease_ms(requests->session, handle->ttl_ms), handle->on_loss.sender}};
    step_emit(requests->step, &action);
}

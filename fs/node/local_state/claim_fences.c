/*
 * Decides which claims are fenced, and describes their holders to the fencer, the process that
 * pauses or kills a holder whose lease runs out (rule C30). A claim has a fence from the moment its
 * grant is reported until the caller asks to release it.
 */
#include <errno.h>

#include "fs/base/lease_timeline.h"
#include "local.h"

static uint64_t ino_of(const struct requests *requests, const struct handle *handle,
                       struct span name)
{
    const uint64_t id = handle->recreated ? handle->recreated : inode_of_lock_name(name);
    return id ? ino_of_id(id) : tree_at(&requests->tree, handle->inode)->ino;
}

struct fence_open_file local__describe_open_file(const struct requests *requests,
                                                 const struct handle *handle)
{
    const struct kernel_inode *inode = tree_at(&requests->tree, handle->inode);
    return (struct fence_open_file){handle->number,
                                    ino_of(requests, handle, TREE_NAME(&requests->tree, inode)),
                                    process_id_of(&handle->opener), process_id_of(&handle->locker)};
}

void local__publish_open_file(struct requests *requests, const struct handle *handle)
{
    if (handle->type != HANDLE_FILE || !requests->step->config.has_fencer)
        return;
    struct node_action action = {.type = NODE_ACTION_OPEN_FILE,
                                 .open_file.row = (uint32_t)handle->number};
    if (handle_is_open(handle))
        action.open_file.file = local__describe_open_file(requests, handle);
    step_emit(requests->step, &action);
}

enum fence_exemption local__fence_exemption(const struct requests *requests,
                                            const struct handle *handle)
{
    if (!requests->step->config.has_fencer)
        return EXEMPT_NO_FENCER;
    if (lock_table_fence_of(requests->table, tree_at(&requests->tree, handle->inode)->lock) ==
        FENCE_OFF)
        return EXEMPT_SETTING;
    if (handle->on_loss.signal && !handle->on_loss.guards_command)
        return EXEMPT_ON_LOSS;
    return handle->opener.pid || handle->locker.pid ? EXEMPT_NOT : EXEMPT_INVISIBLE;
}

bool local__lacks_fencer(const struct requests *requests, uint64_t lock,
                         const struct process *caller)
{
    return step_lacks_fencer(requests->step) && caller->pid &&
           lock_table_fence_of(requests->table, lock) != FENCE_OFF;
}

bool local__handle_lacks_fencer(const struct requests *requests, const struct handle *handle,
                                const struct process *caller)
{
    return local__lacks_fencer(requests, tree_at(&requests->tree, handle->inode)->lock,
                               caller->pid ? caller : &handle->opener) &&
           local__fence_exemption(requests, handle) != EXEMPT_ON_LOSS;
}

int local__refuse_without_fencer(struct requests *requests)
{
    step_notice(requests->step, (struct node_notice){.type = NODE_NOTICE_NO_FENCER});
    return -ENOLCK;
}

static uint32_t lease_ms_of(const struct requests *requests, const struct handle *handle)
{
    return (uint32_t)session_lease_ms(requests->session, handle->ttl_ms);
}

uint32_t local__fence_claim(struct requests *requests, const struct handle *handle, uint64_t token)
{
    struct claim_view claim;
    char shown[LIMIT_PATH_BYTES];
    if (local__fence_exemption(requests, handle) ||
        !lock_table_find_token(requests->table, token, &claim))
        return 0;
    const struct span name = {claim.name, claim.name_len};
    struct fence fence = {.kind = handle->on_loss.guards_command ? FENCE_COMMAND
                                  : claim.kind == CLAIM_FCNTL    ? FENCE_LOCKER
                                                                 : FENCE_OPEN_FILE,
                          .lease_ms = lease_ms_of(requests, handle),
                          .lock = claim.lock,
                          .inode = ino_of(requests, handle, name),
                          .handle = handle->number,
                          .token = token,
                          .account = handle->account,
                          .processes = {[FENCE_OPENER_AT] = process_id_of(&handle->opener),
                                        [FENCE_LOCKER_AT] = process_id_of(&claim.process)},
                          .users = fence_users_of(claim.uid, claim.real_user)};
    struct text path = {.data = fence.path, .size = sizeof fence.path - 1};
    fence.margin_ms = lease_margin_ms(fence.lease_ms);
    lock_table_add_lock_path(requests->table, claim.lock, &path);
    text_add(&path, lock_table_shown_name(requests->table, name, shown));
    local__review_handle(requests, handle);
    return fencing_use(requests->fencing, &fence);
}

uint32_t *local__next_fence_of(const struct requests *requests, struct handle *handle,
                               struct fence_walk *walk)
{
    for (;;) {
        uint32_t *row;
        if (walk->steps++ < 2) {
            row = walk->steps == 1 ? &handle->create.fence : &handle->flock.fence;
            walk->record = handle->fcntl.records.head;
        } else if (walk->record) {
            struct fcntl_record *record = slab_at(&requests->fcntl_records, walk->record);
            walk->record = record->in_handle.next;
            row = &record->fence;
        } else {
            return NULL;
        }
        if (*row)
            return row;
    }
}

void local__shorten_fences_of(struct requests *requests, struct handle *handle)
{
    const uint32_t lease_ms = lease_ms_of(requests, handle);
    struct fence_walk walk = {0};
    for (const uint32_t *row; (row = local__next_fence_of(requests, handle, &walk));)
        fencing_shorten(requests->fencing, *row, lease_ms, lease_margin_ms(lease_ms));
}

void local__leave_fence(struct requests *requests, const struct handle *handle, uint32_t *row)
{
    fencing_leave(requests->fencing, row);
    local__review_handle(requests, handle);
}

void local__leave_fences_of(struct requests *requests, struct handle *handle)
{
    struct fence_walk walk = {0};
    for (uint32_t *row; (row = local__next_fence_of(requests, handle, &walk));)
        local__leave_fence(requests, handle, row);
}

void local__renew_fences(struct requests *requests, struct handle *handle)
{
    local__leave_fences_of(requests, handle);
    handle->create.fence = local__fence_claim(requests, handle, handle->create.token);
    if (!handle->flock.unlocks_pending)
        handle->flock.fence = local__fence_claim(requests, handle, handle->flock.token);
    EACH_FCNTL_RECORD (record, requests, handle)
        if (!fcntl_record_is_empty(record))
            record->fence = local__fence_claim(requests, handle, record->token);
}

bool local__kill_holders(struct requests *requests, struct handle *handle, enum fence_cause cause)
{
    struct fence_walk walk = {0};
    bool is_killing = false;
    for (const uint32_t *row; (row = local__next_fence_of(requests, handle, &walk));) {
        fencing_kill(requests->fencing, *row, cause, handle->breaker);
        is_killing |= fencing_at(requests->fencing, *row)->state == HOLDER_KILLING;
    }
    local__review_handle(requests, handle);
    return is_killing;
}

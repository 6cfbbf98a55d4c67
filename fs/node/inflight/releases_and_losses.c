/*
 * Ends the claims of open files (handles). A caller *releases* a claim by unlocking or closing the
 * file. It *loses* a claim when the lease runs out, or when somebody else breaks or unlinks it. A
 * claim counts as *reported* from the reply that grants it until one of these happens.
 */
#include <assert.h>

#include "fs/wire/format.h"
#include "inflight.h"

/* A claim that is closed within this time after its grant was probably meant to outlast its
 * descriptor, so a warning is logged (rule A3). */
enum { SHORT_CLAIM_MS = 1000 };

/* Drops the records of an owner's fcntl claims on a file, and returns whether there were any. Sets
 * `ret_reserved` if one of them still has the log space that it reserved for an UNLOCK. */
static bool forget_fcntl_of(struct requests *requests, uint32_t inode, uint64_t owner,
                            bool *ret_reserved)
{
    uint32_t slot;
    bool held = false;
    *ret_reserved = false;
    while ((slot = local__next_fcntl(requests, inode, owner, 0))) {
        const struct fcntl_record *record = slab_at(&requests->fcntl_records, slot);
        struct handle *handle = local__handle(requests, record->handle);
        held = true;
        *ret_reserved = *ret_reserved || !record->unlocking;
        local__forget_fcntl(requests, handle, slot);
        local__handle_changed(requests, handle);
    }
    return held;
}

/* The point at which the node answers a FLUSH that proposes an UNLOCK. */
enum flush_reply {
    FLUSH_AFTER_COMMIT, /* normal case: no node shows the claims after close(2) returns (rule C7) */
    FLUSH_UNCOMMITTED,  /* at once, because the cluster currently cannot commit */
    /* At once, because the owner had no reported claim, or no caller waits for the reply. */
    FLUSH_AT_ONCE,
};

static enum flush_reply flush_reply_of(const struct requests *requests,
                                       const struct node_request *request, bool held)
{
    if (!held)
        return FLUSH_AT_ONCE;
    if (session_is_stalled(requests->session))
        return FLUSH_UNCOMMITTED;
    return request->slot == NODE_NO_SLOT ? FLUSH_AT_ONCE : FLUSH_AFTER_COMMIT;
}

/* Ends the fcntl claims of the closing owner, and answers the FLUSH. */
static void unlock_closed(struct requests *requests, const struct node_request *request,
                          uint32_t slot)
{
    const struct kernel_inode *inode = tree_at(&requests->tree, slot);
    bool reserved;
    const bool held = forget_fcntl_of(requests, slot, request->fcntl.owner, &reserved);
    if (!held && !inode->fcntl_requests) {
        local__reply_done(requests, request->slot);
        return;
    }
    struct command command = {
        .type = COMMAND_UNLOCK,
        .claim.kind = CLAIM_FCNTL,
        .lock = inode->lock,
        .name = TREE_NAME(&requests->tree, inode),
        .claim.owner = request->fcntl.owner,
        .claim.range_end = UINT64_MAX,
    };
    /* Unless `reserved` is set, the UNLOCK may be refused for lack of log space. Only reported
     * claims reserve space for an UNLOCK; lock requests that are still in flight do not. If the
     * UNLOCK is refused and such a request is then granted, the new claim lasts until its handle is
     * closed. */
    const bool urgent = inflight__is_awaited(requests, slot);
    int error = 0;
    switch (flush_reply_of(requests, request, held)) {
    case FLUSH_AFTER_COMMIT:
        error = inflight__submit(requests, request, &command, 0, reserved);
        if (error)
            local__reply_error(requests, request->slot, error);
        break;
    case FLUSH_UNCOMMITTED:
        error = inflight__propose_for(requests, REQUESTER_OF(request), &command, reserved, urgent);
        local__reply_unlocked(requests, request->slot);
        break;
    case FLUSH_AT_ONCE:
        error = inflight__propose_for(requests, REQUESTER_OF(request), &command, reserved, urgent);
        local__reply_done(requests, request->slot);
        break;
    }
    if (error && reserved)
        step_fail(requests->step, "no room in the log for a release");
}

static bool has_only_claims_of(const struct requests *requests, const struct handle *handle,
                               uint64_t owner)
{
    EACH_FCNTL_RECORD (record, requests, handle)
        if (record->owner != owner)
            return false;
    return !handle->create.token && !handle->flock.token;
}

int inflight__flush(struct requests *requests, const struct node_request *request)
{
    uint32_t slot = tree_slot(request->inode);
    const struct kernel_inode *inode = tree_inode(&requests->tree, request->inode);
    if (!inode || !inode->parent)
        return local__reply_done(requests, request->slot);
    struct handle *closed = local__handle(requests, request->handle);
    if (closed && closed->withheld_until_ms &&
        has_only_claims_of(requests, closed, request->fcntl.owner))
        inflight__handle_lose(requests, closed);
    unlock_closed(requests, request, slot);
    if (request->process.pid)
        fencing_note_closer(requests->fencing, request->handle, request->process.pid);
    if (closed)
        closed->fcntl.flushed_by = request->fcntl.owner;
    if (closed && inode->fcntl_requests &&
        (closed->commands || local__waits_in_table(requests, closed)))
        inflight__cancel_closed_waits(requests, slot, request->handle, request->fcntl.owner);
    return 0;
}

/* Closing a handle. This node stops showing its claims at once, before the release is committed
 * (rule C7). */

static bool is_short(const struct requests *requests, const struct handle *handle,
                     const struct claim_view *claim)
{
    if (handle->create.token)
        return requests->step->now_ms - handle->create.granted_ms < SHORT_CLAIM_MS;
    return claim->stamp_ms > requests->step->wall_ms - SHORT_CLAIM_MS;
}

static void notice_short_claim(struct requests *requests, const struct handle *handle)
{
    const uint64_t token = handle->create.token ? handle->create.token : handle->flock.token;
    const struct kernel_inode *inode = tree_at(&requests->tree, handle->inode);
    struct claim_view claim;
    struct file_view file;
    if (!token || !lock_table_get_claim(requests->table, inode->lock, token, &claim) ||
        !is_short(requests, handle, &claim))
        return;
    const struct span name = {claim.name, claim.name_len};
    const struct node_notice notice = {
        .type = NODE_NOTICE_SHORT_CLAIM,
        .process = handle->opener,
        .token = handle->create.token,
        .uid = claim.uid,
        .had_content = lock_table_get_file(requests->table, inode->lock, name, &file) &&
                       file.content_len && file.claims_count == 1};
    if (notice.token || notice.had_content)
        local__notice(requests, &notice, inode->lock, name);
}

static void propose_release(struct requests *requests, struct handle *handle)
{
    struct command command = {.type = COMMAND_RELEASE, .handle = handle->number};
    bool urgent = inflight__is_awaited(requests, handle->inode);
    if (inflight__propose_for(requests, REQUESTER_NODE, &command, true, urgent))
        step_fail(requests->step, "no room in the log for a release");
}

static void forget_claims(struct requests *requests, struct handle *handle)
{
    inflight__set_run(requests, handle, 0);
    local__set_token(requests, handle, &handle->flock.token, 0);
    while (handle->fcntl.records.head)
        local__forget_fcntl(requests, handle, handle->fcntl.records.head);
    local__set_token(requests, handle, &handle->create.token, 0);
}

void inflight__handle_close(struct requests *requests, struct handle *handle)
{
    assert(handle_is_open(handle));
    local__leave_fences_of(requests, handle);
    if (handle->withheld_until_ms || local__is_in_doubt(requests, handle))
        inflight__handle_lose(requests, handle);
    notice_short_claim(requests, handle);
    local__note_closed_claim(requests, handle);
    const bool held = local__handle_holds(handle);
    forget_claims(requests, handle);
    if (handle_is_stale(handle))
        local__set_claims_state(handle, CLAIMS_INTACT);
    local__handle_changed(requests, handle);
    local__handle_abandon(requests, handle);
    if (held || local__handle_in_use(requests, handle))
        propose_release(requests, handle);
    local__handle_drop_unused(requests, handle);
}

void inflight__flush_all_of(struct requests *requests, const struct process *process)
{
    for (uint32_t slot = local__next_unflushed_of(requests, process, 0); slot;) {
        const struct fcntl_record *record = slab_at(&requests->fcntl_records, slot);
        const struct node_request flush = {.slot = NODE_NO_SLOT,
                                           .inode = tree_number(record->inode, CONTROL_NONE),
                                           .fcntl = {.owner = record->owner}};
        slot = local__next_unflushed_of(requests, process, slot);
        inflight__flush(requests, &flush); /* removes all records of this owner on the file */
    }
}

/* Marks a handle as lost, wakes the callers that poll it, logs the loss, and sends the signal that
 * was registered with LOCKFS_IOC_ON_LOSS, if any. */
static void report_loss(struct requests *requests, struct handle *handle, enum node_notice_type why,
                        uint64_t token, const struct process *holder, const struct initiator *by)
{
    local__wake_pollers(requests, handle);
    if (!handle_is_lost(handle))
        local__set_claims_state(handle, CLAIMS_LOST);
    const struct kernel_inode *inode = tree_at(&requests->tree, handle->inode);
    bool by_somebody = why == NODE_NOTICE_UNLINKED || why == NODE_NOTICE_FORCED;
    struct node_notice notice = {.type = why,
                                 .token = token,
                                 .holder = *holder,
                                 .command = local__label_of(requests, handle).command};
    if (by_somebody)
        notice.process = by->process;
    if (why == NODE_NOTICE_FORCED && by->node != requests->step->config.id)
        notice.node = by->node;
    local__notice(requests, &notice, inode->lock, TREE_NAME(&requests->tree, inode));
    if (handle->on_loss.signal) {
        struct node_action signal = {
            .type = NODE_ACTION_SIGNAL,
            .signal = {.process = handle->on_loss.process,
                       .number = handle->on_loss.signal,
                       .sender = handle->on_loss.sender,
                       .handle_slot = local__handle_slot(requests, handle)}};
        step_emit(requests->step, &signal);
    }
}

/* Notifies the holder that the lock table has ended its reported claim. It is not a loss if the
 * holder has unlinked the claim itself. */
static void handle_lost(struct requests *requests, struct handle *handle,
                        const struct effect *effect, const struct initiator *by)
{
    if (effect->cause == CAUSE_UNLINKED && by->is_holder) {
        local__set_claims_state(handle, CLAIMS_UNLINKED);
        local__wake_pollers(requests, handle);
        return;
    }
    enum node_notice_type why = effect->cause == CAUSE_UNLINKED ? NODE_NOTICE_UNLINKED
                                : effect->cause == CAUSE_FORCED ? NODE_NOTICE_FORCED
                                                                : NODE_NOTICE_LEASE_RAN_OUT;
    const struct process shown = effect_shown_process(effect);
    report_loss(requests, handle, why, effect->token, &shown, by);
}

static void end_unlinked(struct requests *requests, const struct request *request)
{
    struct command command;
    struct claim_view claim;
    session_get_command(requests->session, request->seq, &command);
    assert(command.type == COMMAND_UNLINK);
    if (!lock_table_find_token(requests->table, command.token, &claim) ||
        !local__has_claim(requests, &claim))
        return;
    struct handle *handle = local__handle(requests, claim.handle);
    const struct effect end = {
        .cause = CAUSE_UNLINKED, .token = claim.token, .process = handle->opener};
    const struct initiator by = {.process = request->process,
                                 .is_holder = command.unlink.by_holder};
    forget_claims(requests, handle);
    if (!handle_is_stale(handle))
        handle_lost(requests, handle, &end, &by);
    local__handle_changed(requests, handle);
}

void inflight__abandon_unlink(struct requests *requests, struct request *request)
{
    end_unlinked(requests, request);
    inflight__give_up(requests, request, 0);
}

/* Proposes a LOSE command for a claim whose loss has been reported to its callers. None is needed
 * if the whole session has ended, because the lock table then ends all of its claims. */
static void lose_token(struct requests *requests, uint64_t token)
{
    struct command command = {.type = COMMAND_LOSE, .token = token};
    struct claim_view claim;
    if (!lock_table_find_token(requests->table, token, &claim))
        return; /* a snapshot has shown that the claim is gone */
    if (!session_has_begun(requests->session))
        return;
    command.lose.by_stop =
        requests->draining && session_lease_covers(requests->session, claim.ttl_ms);
    if (inflight__propose(requests, &command, true))
        step_fail(requests->step, "no room in the log for a loss");
}

static const struct process *holder_of(const struct handle *handle)
{
    return handle->create.token ? &handle->opener : &handle->locker;
}

void inflight__announce_loss(struct requests *requests, struct handle *handle,
                             enum node_notice_type why, const struct initiator *by)
{
    assert(local__handle_holds(handle) && !handle->withheld_until_ms);
    report_loss(requests, handle, why, handle->token, holder_of(handle), by);
    local__handle_changed(requests, handle);
    inflight__cancel_all_of(requests, handle);
}

void inflight__handle_lose_because(struct requests *requests, struct handle *handle,
                                   enum node_notice_type why, const struct initiator *by)
{
    assert(local__handle_holds(handle));
    uint64_t create_token = handle->create.token;
    uint64_t flock_token = handle->flock.token;
    local__kill_holders(requests, handle, FENCE_LOCK_LOST);
    if (!handle->withheld_until_ms)
        report_loss(requests, handle, why, handle->token, holder_of(handle), by);
    local__set_token(requests, handle, &handle->create.token, 0);
    local__set_token(requests, handle, &handle->flock.token, 0);
    if (create_token)
        lose_token(requests, create_token);
    if (flock_token)
        lose_token(requests, flock_token);
    while (handle->fcntl.records.head) {
        const struct fcntl_record *record =
            slab_at(&requests->fcntl_records, handle->fcntl.records.head);
        uint64_t token = record->token;
        local__forget_fcntl(requests, handle, handle->fcntl.records.head);
        lose_token(requests, token);
    }
    local__handle_changed(requests, handle);
    assert(handle_is_lost(handle) && !local__handle_holds(handle));
    inflight__cancel_all_of(requests, handle);
    inflight__set_run(requests, handle, 0);
}

void inflight__handle_lose(struct requests *requests, struct handle *handle)
{
    inflight__handle_lose_because(requests, handle, NODE_NOTICE_LEASE_RAN_OUT, INITIATOR_UNKNOWN);
}

void inflight__lose_all(struct requests *requests)
{
    EACH_SLOT (slot, &requests->handles) {
        struct handle *handle = local__handle_at(requests, slot);
        if (handle->type == HANDLE_FILE && local__handle_holds(handle))
            inflight__handle_lose(requests, handle);
    }
}

void inflight__forget_commands(struct requests *requests)
{
    assert(!requests->fcntl_records.used && !requests->inflight->granted.head);
    EACH_SLOT (slot, &requests->handles) {
        struct handle *handle = local__handle_at(requests, slot);
        /* Reset the inodes' counts of commands in flight. Going through the handles reaches all
         * such inodes, because a handle lives until its last command is applied. */
        if (handle->type == HANDLE_FILE) {
            struct kernel_inode *inode = tree_at(&requests->tree, handle->inode);
            inode->fcntl_requests = inode->waits_proposed = 0;
            tree_at(&requests->tree, inode->parent)->waits_proposed = 0;
        }
        handle->commands = handle->flock.unlocks_pending = 0;
        handle->unlink_seq = handle->flock.unlock_seq = handle->flock.shared_seq =
            handle->flock.give_back_seq = 0;
        handle->run.token = 0;
        local__handle_drop_unused(requests, handle);
    }
    requests->fcntl_requests = requests->inflight->forces = 0;
    local__recount_commands(requests);
}

/* Whether a claim has ended because its own caller asked for that. */
static bool is_given_back(const struct effect *effect)
{
    return effect->cause == CAUSE_RELEASED || effect->cause == CAUSE_CONVERTED ||
           effect->cause == CAUSE_CANCELLED ||
           (effect->cause == CAUSE_UNLINKED && effect->kind != CLAIM_CREATE);
}

static enum replaced_claims what_is_replaced(const struct requests *requests,
                                             const struct handle *handle,
                                             const struct effect *effect)
{
    if (effect->cause != CAUSE_CONVERTED)
        return REPLACED_NONE;
    const struct fcntl_record *record =
        local__find_fcntl(requests, handle->inode, effect->owner, effect->token);
    return !record ? REPLACED_NONE : record->fence ? REPLACED_FENCED : REPLACED_REPORTED;
}

enum replaced_claims inflight__claim_ended(struct requests *requests, struct handle *handle,
                                           const struct effect *effect, const struct initiator *by)
{
    assert(effect->type == EFFECT_ENDED && effect->token);
    if (handle->run.token == effect->token)
        inflight__set_run(requests, handle, 0);
    if (!is_given_back(effect) && effect->cause != CAUSE_UNLINKED &&
        local__is_reported(requests, handle, effect))
        local__kill_holders(requests, handle,
                            effect->cause == CAUSE_FORCED ? FENCE_LOCK_BROKEN : FENCE_LOCK_LOST);
    const enum replaced_claims replaced = what_is_replaced(requests, handle, effect);
    if (!local__forget_claim(requests, handle, effect)) {
        local__handle_drop_ignoring(requests, handle, effect->token);
        return REPLACED_NONE;
    }
    if (!is_given_back(effect) && !handle_is_stale(handle))
        handle_lost(requests, handle, effect, by);
    local__handle_changed(requests, handle);
    return replaced;
}

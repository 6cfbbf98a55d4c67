/*
 * When LOCKFS_IOC_LEASE reports a handle's remaining lease, that is a promise on which the process
 * may rely. This file records such promises, so that the next daemon honours them after a restart
 * (rule C5).
 *
 * An fcntl request moves bytes that its owner already holds to a claim of the request's handle. The
 * promise is therefore recorded for that handle too, before the request can be granted.
 *
 * The record is written in the background. Only requests on a handle whose record is still missing
 * wait for it, so a hanging disk does not disturb holders that have asked before.
 */
#include <errno.h>

#include "inflight.h"

static int check_written(const struct requests *requests, const struct handle *handle)
{
    const struct node_io_counts *io = requests->step->config.io_counts;
    return io && handle->promise.number > io->promises_written ? -ERESTART : 0;
}

/* Records a promise. Only the first process that asks is recorded by its PID. Once a second one has
 * asked, the next daemon simply assumes that some process relies on the lease. */
static void note(struct requests *requests, struct handle *handle, const struct process *asker,
                 uint64_t until_ms)
{
    const bool is_only_asker =
        asker->pid && (!handle->promise.pid || handle->promise.pid == asker->pid);
    const uint32_t promised_to = is_only_asker ? asker->pid : PROMISED_TO_MANY;
    if (until_ms > handle->promise.until_ms)
        handle->promise.until_ms = until_ms;
    if (promised_to == handle->promise.pid)
        return;
    handle->promise.pid = promised_to;
    const struct node_action action = {.type = NODE_ACTION_PROMISE,
                                       .promise = {local__handle_slot(requests, handle),
                                                   {handle->number,
                                                    {{is_only_asker ? asker->pid : 0, asker->start},
                                                     {handle->opener.pid, handle->opener.start}}}}};
    step_emit(requests->step, &action);
    if (requests->step->config.io_counts)
        handle->promise.number = requests->step->config.io_counts->promises_queued;
}

static void note_for_requests_of(struct requests *requests, struct handle *holder, uint64_t owner)
{
    const struct request *request = NULL;
    while ((request = inflight__next_of_owner(requests, holder->inode, owner, request))) {
        if (!inflight__may_become_claim(request))
            continue;
        struct handle *handle = local__handle(requests, request->handle);
        note(requests, handle, &request->process, holder->promise.until_ms);
        if (handle->promise.number > holder->promise.number)
            holder->promise.number = handle->promise.number;
    }
}

/* Returns true for exactly one of the fcntl records that an owner has through a handle, so that a
 * loop can visit each owner once. */
static bool is_last_of_owner(const struct requests *requests, uint32_t slot)
{
    const struct fcntl_record *record = slab_at(&requests->fcntl_records, slot);
    while ((slot = local__next_fcntl(requests, record->inode, record->owner, slot))) {
        const struct fcntl_record *other = slab_at(&requests->fcntl_records, slot);
        if (other->handle == record->handle)
            return false;
    }
    return true;
}

int inflight__promise_lease(struct requests *requests, struct handle *handle,
                            const struct process *asker)
{
    note(requests, handle, asker,
         requests->step->now_ms + session_lease_left_ms(requests->session, handle->ttl_ms));
    if (!tree_at(&requests->tree, handle->inode)->fcntl_requests)
        return check_written(requests, handle);
    for (uint32_t slot = handle->fcntl.records.head; slot;) {
        const struct fcntl_record *record = slab_at(&requests->fcntl_records, slot);
        if (is_last_of_owner(requests, slot))
            note_for_requests_of(requests, handle, record->owner);
        slot = record->in_handle.next;
    }
    return check_written(requests, handle);
}

int inflight__pass_promise_on(struct requests *requests, struct handle *handle,
                              const struct command *acquire)
{
    struct claim_view claim;
    uint64_t last;
    for (uint64_t start = acquire->claim.range_start; lock_table_next_held(
             requests->table, requests->step->config.id, acquire->claim.owner, acquire->lock,
             acquire->name, start, acquire->claim.range_end, &claim, &last);
         start = last + 1) {
        const struct handle *holder = local__handle(requests, claim.handle);
        if (holder && holder != handle && holder->promise.pid)
            note(requests, handle, &acquire->process, holder->promise.until_ms);
        if (last >= acquire->claim.range_end)
            break;
    }
    return check_written(requests, handle);
}

uint64_t inflight__promised_ms(const struct requests *requests, const struct handle *handle)
{
    const uint64_t now_ms = requests->step->now_ms;
    return handle->promise.until_ms > now_ms ? handle->promise.until_ms - now_ms : 0;
}

/*
 * Decides how long an open file (handle) keeps claims on which its holders can no longer rely (rule
 * C30).
 *
 * A claim whose lease has run out is *in doubt*: the node cannot know whether the cluster has
 * expired it. It has a *grace period* for as long as the fencer keeps the holder's process tree
 * paused.
 *
 * A claim that is taken away by `lockfs break` or by a shutdown is *withheld* from other requesters
 * until its fenced processes have ended, and any lease that LOCKFS_IOC_LEASE has promised is over.
 */
#include <assert.h>

#include "inflight.h"

/* Returns the time at which a handle whose lease has run out loses its claims. That is when the
 * first of its fences' grace periods ends. Returns 0 if the handle has no grace period. */
static uint64_t grace_until_ms(struct requests *requests, struct handle *handle)
{
    struct fence_walk walk = {0};
    uint64_t until_ms = UINT64_MAX;
    for (const uint32_t *row; (row = local__next_fence_of(requests, handle, &walk));) {
        const uint64_t of_fence_ms = fencing_grace_until_ms(requests->fencing, *row);
        until_ms = of_fence_ms < until_ms ? of_fence_ms : until_ms;
    }
    return until_ms == UINT64_MAX ? 0 : until_ms;
}

/* Returns the time at which a handle's claims must be ended, if they are in doubt or withheld.
 * Otherwise returns UINT64_MAX, because the claims then last as long as the lease. */
static uint64_t deadline_ms(struct requests *requests, struct handle *handle)
{
    if (local__is_in_doubt(requests, handle))
        return handle->withheld_until_ms ? 0 : grace_until_ms(requests, handle);
    return handle->withheld_until_ms ? handle->withheld_until_ms : UINT64_MAX;
}

static bool has_fence(const struct requests *requests, struct handle *handle)
{
    return local__next_fence_of(requests, handle, &(struct fence_walk){0});
}

static void withhold(struct requests *requests, struct handle *handle, uint64_t for_ms)
{
    assert(local__handle_holds(handle) && handle_is_lost(handle));
    handle->withheld_until_ms = requests->step->now_ms + for_ms;
    local__review_handle(requests, handle);
    session_review_claims_at(requests->session, handle->withheld_until_ms);
}

static enum fence_cause cause_of_taking(const struct requests *requests,
                                        const struct handle *handle)
{
    return local__losses_of(requests, handle).revoked ? FENCE_LOCK_BROKEN : FENCE_DAEMON_STOPS;
}

void inflight__take_claims(struct requests *requests, struct handle *handle,
                           enum node_notice_type why, const struct initiator *by)
{
    assert(local__handle_holds(handle));
    const bool is_fenced = has_fence(requests, handle);
    const uint64_t left_ms = is_fenced ? session_lease_left_ms(requests->session, handle->ttl_ms)
                                       : inflight__promised_ms(requests, handle);
    if (handle->withheld_until_ms)
        return;
    if (!is_fenced && !left_ms) {
        inflight__handle_lose_because(requests, handle, why, by);
        return;
    }
    const bool guard_kills = is_fenced && handle->on_loss.guards_command && left_ms;
    if (!guard_kills)
        local__kill_holders(requests, handle, cause_of_taking(requests, handle));
    inflight__announce_loss(requests, handle, why, by);
    withhold(requests, handle, guard_kills ? LIMIT_FENCE_GUARD_MS : left_ms);
}

void inflight__withhold_replacement(struct requests *requests, struct handle *handle)
{
    const bool is_killing = local__kill_holders(requests, handle, FENCE_LOCK_LOST);
    if (!handle->withheld_until_ms)
        withhold(requests, handle,
                 is_killing ? session_lease_left_ms(requests->session, handle->ttl_ms)
                            : inflight__promised_ms(requests, handle));
}

/* Makes the fencer kill the child command of a `lockfs run` that has lost its lock. `lockfs run`
 * normally kills the child itself, so this is done only if `lockfs run` has missed its deadline,
 * perhaps because it is suspended. */
static void overrule_guard(struct requests *requests, struct handle *handle)
{
    if (!handle->on_loss.guards_command || !handle->withheld_until_ms ||
        handle->withheld_until_ms > requests->step->now_ms ||
        !local__kill_holders(requests, handle, cause_of_taking(requests, handle)))
        return;
    handle->on_loss.guards_command = false;
    withhold(requests, handle, session_lease_left_ms(requests->session, handle->ttl_ms));
}

/* Reviews. Each visits only the handles that have changed, or that the time or the lease affects
 * (fs/node/local_state/handle_summaries.c). */

static bool is_due(const struct requests *requests, const struct handle_summary *summary)
{
    if (summary->covered_ttl_ms &&
        session_lease_ran_out(requests->session, summary->covered_ttl_ms))
        return true;
    /* A grace period is valid only for the lease under which it began. */
    return summary->due_ms && (summary->due_ms <= requests->step->now_ms ||
                               requests->summaries_heard_ms != session_heard_ms(requests->session));
}

static bool is_due_or_busy(const struct requests *requests, const struct handle_summary *summary)
{
    return summary->flags & SUMMARY_BUSY || is_due(requests, summary);
}

/* `handle` is NULL for a slot that has become free. */
static struct handle_summary summarize(struct requests *requests, struct handle *handle)
{
    struct handle_summary summary = {0};
    if (!handle || handle->type != HANDLE_FILE)
        return summary;
    if (handle->commands || local__waits_in_table(requests, handle))
        summary.flags |= SUMMARY_BUSY;
    if (handle_is_lost(handle))
        summary.flags |= SUMMARY_LOST;
    if (!local__handle_holds(handle))
        return summary;
    const uint64_t due_ms = deadline_ms(requests, handle);
    if (due_ms != UINT64_MAX)
        summary.due_ms = due_ms ? due_ms : 1;
    summary.ttl_ms = handle->ttl_ms;
    summary.covered_ttl_ms = local__is_in_doubt(requests, handle) ? 0 : handle->ttl_ms;
    return summary;
}

/* Passes the shortest TTLs and the time of the next review to the session. */
static void end_review(struct requests *requests)
{
    const struct handle_summary all = local__summary_of_all(requests);
    requests->summaries_heard_ms = session_heard_ms(requests->session);
    session_note_ttl(requests->session, all.ttl_ms);
    if (all.covered_ttl_ms)
        session_note_held(requests->session, all.covered_ttl_ms);
    /* A loss may have changed a handle that this review had already passed. */
    if (all.due_ms)
        session_review_claims_at(requests->session, all.flags & SUMMARY_CHANGED ? 0 : all.due_ms);
}

bool requests_lose_uncovered(struct requests *requests)
{
    session_forget_held(requests->session);
    for (uint32_t slot = 0; (slot = local__next_handle_where(requests, is_due, slot));) {
        struct handle *handle = local__handle_in(requests, slot);
        if (handle && handle->type == HANDLE_FILE && local__handle_holds(handle)) {
            overrule_guard(requests, handle);
            if (deadline_ms(requests, handle) <= requests->step->now_ms)
                inflight__handle_lose(requests, handle);
        }
        local__set_summary(requests, slot, summarize(requests, local__handle_in(requests, slot)));
    }
    end_review(requests);
    return local__summary_of_all(requests).ttl_ms != 0;
}

void requests_note_ttls(struct requests *requests)
{
    struct lock_view lock;
    session_forget_ttls(requests->session);
    for (uint32_t slot = 0; (slot = local__next_handle_where(requests, is_due_or_busy, slot));) {
        struct handle *handle = local__handle_in(requests, slot);
        const struct handle_summary summary = summarize(requests, handle);
        local__set_summary(requests, slot, summary);
        if (summary.flags & SUMMARY_BUSY &&
            lock_table_get_lock(requests->table, tree_at(&requests->tree, handle->inode)->lock,
                                &lock))
            session_note_ttl(requests->session, lock.ttl_ms ? lock.ttl_ms : handle->options.ttl_ms);
    }
    end_review(requests);
}

/* Ends the claims of a holder that the fencer has killed. A lease that LOCKFS_IOC_LEASE has
 * promised is still honoured, because the fencer may have left running the process that relies on
 * that lease. */
void inflight__holder_killed(struct requests *requests, const struct fence_report *report)
{
    const struct fence_record *record = fencing_at(requests->fencing, report->row);
    struct handle *handle = local__handle(requests, record->fence.handle);
    /* One of the handle's claims still uses the fence. */
    assert(handle && local__handle_holds(handle));
    const bool is_killing = local__kill_holders(requests, handle, report->fence.cause);
    const bool is_command = record->fence.kind == FENCE_COMMAND && report->count;
    if (is_killing || (inflight__promised_ms(requests, handle) && !is_command))
        inflight__take_claims(requests, handle, NODE_NOTICE_LEASE_RAN_OUT, INITIATOR_UNKNOWN);
    else
        inflight__handle_lose(requests, handle);
}

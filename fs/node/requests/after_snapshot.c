/*
 * Reconciles requests and open files with a snapshot from the leader (rule C6).
 *
 * A snapshot replaces the lock table without this node applying the entries that it covers. The
 * node must therefore work out from the new table what the results of its own commands were, and
 * what became of the claims that its callers hold or wait for. It then does what
 * requests_take_result() and requests_take_effect() would have done for the skipped entries: it
 * answers requests, and notifies holders of losses. The table itself is not changed.
 *
 * A claim is *in doubt* if its lease has run out, so that it may have expired. An fcntl claim is
 * *converted* when a later request of its owner takes over its bytes.
 */
#include <assert.h>
#include <errno.h>

#include "requests_internal.h"

static const size_t in_list = offsetof(struct request, in_list);

#define STILL_WAITS UINT64_MAX

static bool is_missing(const struct requests *requests, uint64_t token)
{
    struct claim_view view;
    return token && !lock_table_find_token(requests->table, token, &view);
}

/* Whether this node's command number `seq` was skipped: the snapshot has its result, but this node
 * has not applied it. */
static bool is_skipped(const struct requests *requests, uint64_t seq)
{
    struct command_result result;
    return seq > session_applied_seq(requests->session) &&
           lock_table_get_result(requests->table, requests->step->config.id, seq, &result);
}

/* Whether the owner of this fcntl claim has lost no lock on the file since the claim was granted.
 * If so, any change to the claim was caused by this node's own commands. */
static bool has_kept(const struct requests *requests, const struct fcntl_record *record)
{
    const struct kernel_inode *inode = tree_at(&requests->tree, record->inode);
    return lock_table_has_kept(requests->table, requests->step->config.id, record->owner,
                               inode->lock, TREE_NAME(&requests->tree, inode), record->token);
}

/* Whether a claim of the handle is gone, although its caller has neither converted nor released
 * it. */
static bool has_lost_claim(const struct requests *requests, const struct handle *handle)
{
    EACH_FCNTL_RECORD (record, requests, handle) {
        const bool is_unlocked = !record->fence && is_skipped(requests, record->unlock_seq);
        if (is_missing(requests, record->token) && !is_unlocked && !has_kept(requests, record))
            return true;
    }
    return is_missing(requests, handle->create.token) ||
           (is_missing(requests, handle->flock.token) &&
            !is_skipped(requests, handle->flock.give_back_seq));
}

/* Marks claims as lost if their lease has run out (they are "in doubt") and the snapshot no longer
 * has them. This must happen before command results are processed: if a later command of this node
 * has locked the same bytes again, the expiry would otherwise look like a conversion. Returns
 * whether any fcntl claims are still in doubt. */
static bool lose_missing_in_doubt(struct requests *requests)
{
    bool is_any_left = false;
    EACH_SLOT (slot, &requests->handles) {
        struct handle *handle = local__handle_at(requests, slot);
        if (local__losses_of(requests, handle).ended && local__is_in_doubt(requests, handle) &&
            has_lost_claim(requests, handle))
            inflight__handle_lose(requests, handle);
        is_any_left |= handle->fcntl.records.head && local__is_in_doubt(requests, handle);
    }
    return is_any_left;
}

/* Stops fencing the flock claims that a skipped command has released, so that their former holders
 * are not killed. Call this if the snapshot shows that the session has ended, before its remaining
 * claims are marked as lost. */
static void leave_fences_of_upgraded(struct requests *requests)
{
    EACH_SLOT (slot, &requests->handles) {
        struct handle *handle = local__handle_at(requests, slot);
        if (handle->type == HANDLE_FILE && is_skipped(requests, handle->flock.give_back_seq))
            local__leave_fence(requests, handle, &handle->flock.fence);
    }
}

static void lose_if_shrunk(struct requests *requests, uint64_t asking_handle, uint64_t owner)
{
    const uint32_t inode = local__handle(requests, asking_handle)->inode;
    for (uint32_t slot = 0; (slot = local__next_fcntl(requests, inode, owner, slot));) {
        const struct fcntl_record *record = slab_at(&requests->fcntl_records, slot);
        struct handle *handle = local__handle(requests, record->handle);
        if (local__is_in_doubt(requests, handle) && !has_kept(requests, record) &&
            !is_missing(requests, record->token) && !local__holds_all_bytes(requests, record)) {
            inflight__handle_lose(requests, handle);
            slot = 0;
        }
    }
}

/* Finds the fcntl claims that are in doubt and whose owner no longer holds all their bytes, and
 * marks them as lost. A skipped conversion may have moved those bytes to a new claim, which then
 * expired. Such a conversion still has an unanswered request or an unapplied CANCEL on this node,
 * so only the lock owners in those requests and commands are checked. */
static void lose_shrunk_in_doubt(struct requests *requests)
{
    struct command command;
    for (uint32_t slot = 0; slot < requests->step->limits.requests; slot++) {
        const struct request *request = local__request_at(requests, slot);
        if (request->state != REQUEST_FREE && request->kind == KIND_FCNTL)
            lose_if_shrunk(requests, request->handle, request->owner);
    }
    for (uint64_t seq = session_applied_seq(requests->session) + 1;
         seq <= session_seq(requests->session); seq++) {
        session_get_command(requests->session, seq, &command);
        if (command.type == COMMAND_CANCEL && command.cancel.kind == CLAIM_FCNTL)
            lose_if_shrunk(requests, command.handle, command.cancel.owner);
    }
}

/* Notifies the holders of claims that are revoked or no longer in the table. A snapshot does not
 * record who revoked a claim. */
static void check_handles(struct requests *requests)
{
    EACH_SLOT (slot, &requests->handles) {
        struct handle *handle = local__handle_at(requests, slot);
        const struct losses losses = local__losses_of(requests, handle);
        if (losses.ended)
            local__kill_holders(requests, handle, FENCE_LOCK_LOST);
        if (losses.ended || losses.revoked)
            inflight__take_claims(requests, handle,
                                  losses.ended ? NODE_NOTICE_LEASE_RAN_OUT : NODE_NOTICE_FORCED,
                                  INITIATOR_UNKNOWN);
        if (local__handle_in(requests, slot))
            local__handle_drop_unused(requests, handle);
    }
}

static void end(struct requests *requests, struct handle *handle, enum claim_kind kind,
                uint64_t token, uint64_t owner, enum effect_cause cause, const struct initiator *by)
{
    struct effect effect = {.type = EFFECT_ENDED,
                            .cause = cause,
                            .kind = kind,
                            .token = token,
                            .owner = owner,
                            .handle = handle->number,
                            .process = handle->opener};
    if (is_missing(requests, token))
        inflight__claim_ended(requests, handle, &effect, by);
}

/* Returns the highest token of the reported fcntl claims. Every skipped grant has a higher one. */
static uint64_t last_known_token(const struct requests *requests)
{
    uint64_t known = 0;
    EACH_SLOT (slot, &requests->handles) {
        const struct handle *handle = local__handle_at(requests, slot);
        EACH_FCNTL_RECORD (record, requests, handle)
            if (record->token > known)
                known = record->token;
    }
    return known;
}

/* Whether an fcntl claim is missing because its owner ended it. If the owner has lost some lock
 * on the file, the evidence is a newer claim than `known` that has taken over some of the bytes. A
 * request alone is no evidence, because `lockfs break --dead` may have ended the claim. */
static bool is_superseded(const struct requests *requests, const struct fcntl_record *record,
                          uint64_t known)
{
    const struct kernel_inode *inode = tree_at(&requests->tree, record->inode);
    const struct span name = TREE_NAME(&requests->tree, inode);
    struct claim_view claim;
    uint64_t last;
    if (!is_missing(requests, record->token))
        return false;
    if (has_kept(requests, record))
        return true;
    for (uint64_t next = 0;
         local__next_fcntl_byte(requests, record, &next) &&
         lock_table_next_held(requests->table, requests->step->config.id, record->owner,
                              inode->lock, name, next, record->end, &claim, &last);
         next = last + 1) {
        if (claim.token > known && claim.since <= record->token &&
            local__has_fcntl_bytes(requests, record, claim.range_start, last))
            return true;
        if (last >= record->end)
            break;
    }
    return false;
}

/* Drops the missing fcntl claims that an unlock has ended, unless end_superseded() will do that. If
 * the owner has lost bytes that it has not unlocked, the claim was taken away, and is left to
 * check_handles(). */
static void end_unlocked(struct requests *requests, const struct command *unlock, uint64_t known)
{
    /* The UNLOCK for a close names no handle. */
    const uint32_t inode = tree_find_name(&requests->tree, unlock->lock, unlock->name);
    const uint64_t owner = unlock->claim.owner;
    for (uint32_t slot = local__next_fcntl(requests, inode, owner, 0); slot;) {
        struct fcntl_record *record = slab_at(&requests->fcntl_records, slot);
        slot = local__next_fcntl(requests, inode, owner, slot);
        if (!is_missing(requests, record->token))
            continue;
        /* The claim may have been reported only after the unlock was proposed. */
        local__cut_fcntl_bytes(requests, record, unlock->claim.range_start,
                               unlock->claim.range_end);
        if (fcntl_record_is_empty(record) && !is_superseded(requests, record, known))
            end(requests, local__handle(requests, record->handle), CLAIM_FCNTL, record->token,
                owner, CAUSE_RELEASED, INITIATOR_UNKNOWN);
    }
}

/* Drops the fcntl claims that their owners have converted or unlocked. A snapshot does not say
 * which command has ended a claim, and several new claims may have its bytes. Its record must
 * therefore stay until all requests are settled, to show that the owner relies on those bytes. */
static void end_superseded(struct requests *requests, uint64_t known)
{
    EACH_SLOT (slot, &requests->handles) {
        struct handle *handle = local__handle_at(requests, slot);
        if (!local__losses_of(requests, handle).ended)
            continue;
        EACH_FCNTL_RECORD (record, requests, handle)
            if (is_superseded(requests, record, known))
                end(requests, handle, CLAIM_FCNTL, record->token, record->owner, CAUSE_CONVERTED,
                    INITIATOR_UNKNOWN);
    }
}

static void end_unlinked(struct requests *requests, const struct command *unlink)
{
    const struct initiator by = requests__initiator_of(requests, unlink);
    EACH_SLOT (slot, &requests->handles) {
        struct handle *handle = local__handle_at(requests, slot);
        if (handle->type == HANDLE_FILE && handle->create.token == unlink->token) {
            end(requests, handle, CLAIM_CREATE, unlink->token, 0, CAUSE_UNLINKED, &by);
            return;
        }
    }
}

/* Drops the claims that a skipped command of this node has ended. They count as released, not as
 * lost. */
static void end_by(struct requests *requests, const struct command *command,
                   const struct command_result *result, uint64_t known)
{
    const bool unlocks = command->type == COMMAND_UNLOCK;
    const enum effect_cause cause = unlocks ? CAUSE_RELEASED : CAUSE_CONVERTED;
    struct handle *handle = command->handle ? local__handle(requests, command->handle) : NULL;
    /* Ignore a refused UNLINK. If its claim is gone, a later command has ended it. */
    if (command->type == COMMAND_UNLINK && !result->error)
        end_unlinked(requests, command);
    if (unlocks && command->claim.kind == CLAIM_FCNTL && !result->error)
        end_unlocked(requests, command, known);
    if (!handle || !(unlocks || command->type == COMMAND_ACQUIRE) || result->already_held)
        return;
    if (command->claim.kind == CLAIM_FLOCK && (unlocks || command->claim.mode == CLAIM_EXCLUSIVE))
        end(requests, handle, CLAIM_FLOCK, handle->flock.token, 0, cause, INITIATOR_UNKNOWN);
}

/* Processes this node's skipped commands in order, up to sequence number `last`, using the results
 * that the lock table has stored for them. */
static void take_results(struct requests *requests, uint64_t last, uint64_t known)
{
    struct command command;
    struct command_result result;
    struct claim_view view;
    while (session_applied_seq(requests->session) < last && !requests->step->failed) {
        uint64_t seq = session_applied_seq(requests->session) + 1;
        bool kept = lock_table_get_result(requests->table, requests->step->config.id, seq, &result);
        if (!kept) {
            step_fail(requests->step, "a snapshot lacks the result of a command of this node");
            return;
        }
        session_get_command(requests->session, seq, &command);
        session_command_applied(requests->session, &command);
        end_by(requests, &command, &result, known);
        /* A claim that was granted and has ended since is treated as if it had not been granted. */
        if (command.type == COMMAND_ACQUIRE && !result.error && !result.queued &&
            !result.already_held &&
            !lock_table_find_claim(requests->table, requests->step->config.id, command.handle, seq,
                                   &view))
            result.error = command.claim.kind == CLAIM_CREATE ? -ETIMEDOUT : -ESTALE;
        requests__applied(requests, &command, &result, REPLACED_NONE);
    }
}

/* Looks up the waiting requests in the new lock table, and records the outcome in each request's
 * `token`. If `waiters` is true, requests that are still queued get STILL_WAITS. If it is false,
 * requests that were granted get their claim's token. This makes one pass over the table, because a
 * separate search for each request would be too slow for a handle with many requests. */
static void match_waits(struct requests *requests, bool waiters)
{
    struct claim_view view = {.position = 0};
    while ((waiters ? lock_table_next_waiter_of : lock_table_next_claim_of)(
        requests->table, requests->step->config.id, session_incarnation(requests->session),
        view.position, &view)) {
        struct request *request = inflight__find_by_seq(requests, view.seq);
        if (request && request->state == REQUEST_WAITING && request->handle == view.handle)
            request->token = waiters ? STILL_WAITS : view.token;
    }
}

/* Finds out whether a waiting request was granted its claim, still waits, or has lost its place in
 * the queue. */
static void check_wait(struct requests *requests, struct request *request)
{
    struct handle *handle = local__handle(requests, request->handle);
    const uint64_t token = request->token;
    struct claim_view view;
    request->token = 0;
    if (lock_table_find_token(requests->table, token, &view)) {
        struct effect claim = {.token = view.token,
                               .owner = view.owner,
                               .ttl_ms = view.ttl_ms,
                               .kind = view.kind,
                               .seq = request->seq,
                               .converted = view.since < view.token};
        inflight__settle_request(requests, handle, request, &claim, 0, REPLACED_NONE);
    } else if (token != STILL_WAITS) {
        inflight__schedule_retry(requests, request);
    }
}

/* Fails or retries the unanswered requests that were granted a revoked claim. Returns the first
 * request from `next` on that is not affected, so that the caller can continue its iteration. */
static uint32_t revoke_grants(struct requests *requests, uint64_t token, uint32_t next)
{
    while (next && local__linked(requests, next)->token == token)
        next = local__linked(requests, next)->in_list.next;
    inflight__revoke_pending_grants(requests, token);
    return next;
}

/* Checks whether the claims of granted but unanswered requests have ended or been revoked. */
static void check_pending(struct requests *requests)
{
    struct claim_view view;
    for (uint32_t at = requests->inflight->granted.head; at;) {
        struct request *request = local__linked(requests, at);
        const uint64_t token = request->token;
        uint32_t next = request->in_list.next;
        if (!lock_table_find_token(requests->table, token, &view))
            inflight__retry_or_fail(requests, request);
        else if (view.revoked)
            next = revoke_grants(requests, token, next);
        at = next;
    }
}

/* Puts the requests that must be proposed again in the order in which they arrived. */
static void sort_retries(struct requests *requests)
{
    requests->inflight->retries = (struct list){0};
    for (uint32_t at = requests->waits.head; at;) {
        const struct request *request = local__linked(requests, at);
        if (request->state == REQUEST_RETRYING)
            list_append(&requests->slots, in_list, &requests->inflight->retries, at);
        at = request->in_waits.next;
    }
}

static void check_waits(struct requests *requests)
{
    /* The list must be empty, because sort_retries() would drop non-blocking requests from it. */
    assert(!requests->inflight->retries.head);
    match_waits(requests, true);
    match_waits(requests, false);
    for (uint32_t slot = 0; slot < requests->step->limits.requests; slot++)
        if (local__request_at(requests, slot)->state == REQUEST_WAITING)
            check_wait(requests, local__request_at(requests, slot));
    sort_retries(requests);
    check_pending(requests);
    inflight__retry_in_order(requests);
}

bool requests_reconcile(struct requests *requests)
{
    struct session_view session = {0};
    requests->control->settings_ms = requests->step->wall_ms;
    lockfiles_watch_holders_again(requests);
    local__check_all_watchable(requests);
    lockfiles_sweep_fences(requests);
    lock_table_get_session(requests->table, requests->step->config.id, &session);
    if (requests->step->failed || !requests->step->started)
        return true;
    const bool same = session.incarnation == session_incarnation(requests->session);
    if (!session_has_begun(requests->session)) {
        struct command_result begun = {0};
        if (!same)
            return true;
        session_incarnation_applied(requests->session, &begun);
        return !session.ended;
    }
    /* Either a clone has begun a session under this id, or the voters have lost entries. A learner
     * retires in both cases. A voter or spare only stops, because its data may be the newest. */
    if (!same && requests->step->config.never_votes) {
        step_fence(requests->step);
        return true;
    }
    if (!same) {
        step_fail(
            requests->step,
            "another daemon runs under the identity of this one, or the voters have lost entries");
        return true;
    }
    if (session.seq > session_seq(requests->session)) {
        step_fail_outdated(requests->step);
        return true;
    }
    /* replica_check_applied() covers only the latest terms, so also check that the
     * voters still have this node's applied commands. If they do not, the leader would wait for
     * those commands forever, and the table could have claims for files that are closed. */
    if (session.seq < session_applied_seq(requests->session)) {
        step_fail_diverged(requests->step);
        return true;
    }
    if (session.ended) {
        leave_fences_of_upgraded(requests);
        return false;
    }
    const uint64_t known = last_known_token(requests);
    if (lose_missing_in_doubt(requests))
        lose_shrunk_in_doubt(requests);
    inflight__keep_conversions(requests);
    take_results(requests, session.seq, known);
    /* Look for cancelled conversions again, because take_results() cancels more waiters if the node
     * is shutting down. */
    inflight__keep_conversions(requests);
    check_waits(requests);
    end_superseded(requests, known);
    check_handles(requests);
    return true;
}

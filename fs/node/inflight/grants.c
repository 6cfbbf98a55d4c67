/*
 * Answers lock requests once the lock table has decided them.
 *
 * A grant is *reported* to the caller only while the node's lease covers the claim. Until then the
 * grant is *pending*: it is reported after the next renewal (rule C1), or fails if the claim has
 * ended by then.
 *
 * Much of this file deals with fcntl *conversions*, in which a new claim takes over bytes from
 * older claims of the same owner. The owner must keep those bytes even if the converting request is
 * cancelled.
 */
#include <assert.h>
#include <errno.h>

#include "fs/base/lease_timeline.h"
#include "inflight.h"

static struct effect claim_of(const struct request *request)
{
    return (struct effect){.token = request->token,
                           .owner = request->owner,
                           .ttl_ms = request->ttl_ms,
                           .kind = request->claim_kind,
                           .already_held = request->origin == GRANT_ALREADY_HELD,
                           .converted = request->origin == GRANT_CONVERTED};
}

/* Replies to a CREATE whose claim was granted. */
static void reply_created(struct requests *requests, struct handle *handle, struct request *request)
{
    assert(request->op == NODE_OP_CREATE && !handle->file);
    struct node_reply reply = {.slot = local__slot_of(requests, request),
                               .type = NODE_REPLY_CREATED,
                               .handle = handle->number,
                               .no_flush = !handle->create.fence,
                               .attr_valid_ms = NODE_CREATE_ATTR_VALID_MS};
    inflight__finish(requests, request);
    const bool found = local__handle_attach_file(requests, handle);
    assert(found); /* lacks_inode() has checked that there is room */
    reply.inode = tree_number(handle->file, CONTROL_NONE);
    const int error = local__attr(requests, reply.inode, &reply.attr);
    assert(!error); /* a lock with a claim cannot be removed */
    tree_at(&requests->tree, handle->file)->lookups++;
    local__reply(requests, &reply);
}

/* Replies with success to a request whose claim is already recorded as reported. */
static void reply_granted(struct requests *requests, struct handle *handle, struct request *request,
                          const struct effect *claim)
{
    assert(claim->token && request->handle == handle->number);
    if (claim->kind == CLAIM_CREATE) {
        reply_created(requests, handle, request);
        return;
    }
    if (claim->already_held && claim->kind == CLAIM_FCNTL && !local__handle_holds(handle))
        handle->fcntl.shares_with = claim->owner;
    inflight__conclude(requests, request, 0);
}

/* Fails a request that the lock table has refused. The handle of a refused CREATE is freed later,
 * when its command is counted as applied. */
static void reply_refused(struct requests *requests, struct handle *handle, struct request *request,
                          int error)
{
    if (request->kind == KIND_CREATE) {
        const struct kernel_inode *parent = tree_inode(&requests->tree, request->inode);
        struct lock_view lock;
        local__handle_abandon(requests, handle);
        if (parent && !lock_table_get_lock(requests->table, parent->lock, &lock))
            error = local__error_of_removed(requests, parent);
    }
    inflight__conclude(requests, request, error);
}

/* Answers a request B whose result is "already held", for a claim that was never reported. That
 * happens if the claim was granted to an earlier request A, which was cancelled and whose CANCEL
 * command is in flight. There are three cases:
 * - A flock claim will be ended by the CANCEL, so B is proposed again after the CANCEL.
 * - An fcntl claim survives the CANCEL because B has found it, so B's caller gets the claim.
 * - An fcntl claim that is revoked, or whose handle is closed or stale, is released here, and B is
 *   proposed again. */
static void answer_unreported(struct requests *requests, struct handle *handle,
                              struct request *request, const struct effect *claim)
{
    struct claim_view view;
    if (claim->kind != CLAIM_FCNTL ||
        !lock_table_find_token(requests->table, claim->token, &view)) {
        inflight__retry(requests, request);
        return;
    }
    struct handle *holder = local__handle(requests, view.handle);
    if (holder && handle_is_open(holder) && !handle_is_stale(holder) && !view.revoked) {
        local__note_reported(requests, holder, claim);
        reply_granted(requests, handle, request, claim);
    } else {
        inflight__end_unreported(requests, claim->token, true);
        inflight__retry(requests, request);
    }
}

/* Iterates over the requests that have a pending grant of the claim `token`, oldest first. `at` is
 * the previous result, or 0 to begin. Returns a number that local__linked() converts to the
 * request, or 0 at the end. */
static uint32_t next_pending(const struct requests *requests, uint64_t token, uint32_t at)
{
    const struct index *index = &requests->inflight->granted_by_token;
    if (at)
        at = local__linked(requests, at)->by_token.before;
    else
        for (uint32_t older = index_first(index, hash_number(token)); older;
             older = index_next(index, older))
            at = older;
    while (at && local__linked(requests, at)->token != token)
        at = local__linked(requests, at)->by_token.before;
    return at;
}

/* Whether the request that was granted this claim still waits for its reply. */
static bool is_pending(const struct requests *requests, uint64_t token)
{
    uint32_t at = next_pending(requests, token, 0);
    while (at && local__linked(requests, at)->origin == GRANT_ALREADY_HELD)
        at = next_pending(requests, token, at);
    return at != 0;
}

/* Whether so little of the lease is left that fencing is already pausing lock holders. No grant is
 * reported then, because the new holder could not be paused before the lease ends. */
static bool is_time_to_pause(const struct requests *requests, const struct effect *claim)
{
    const uint64_t margin_ms = lease_margin_ms(session_lease_ms(requests->session, claim->ttl_ms));
    struct claim_view view;
    return requests->step->config.has_fencer &&
           session_lease_left_ms(requests->session, claim->ttl_ms) <= margin_ms &&
           lock_table_find_token(requests->table, claim->token, &view) &&
           lock_table_fence_of(requests->table, view.lock) != FENCE_OFF;
}

/* Whether a grant may be reported now: the lease covers the claim, and it is not yet time to pause
 * holders. Returns false while the node is restoring a snapshot, because the node does not know yet
 * what has become of the claim. */
static bool is_covered(const struct requests *requests, const struct effect *claim)
{
    return !replica_is_restoring(requests->replica) &&
           session_lease_covers(requests->session, claim->ttl_ms) &&
           !is_time_to_pause(requests, claim);
}

/* Whether the reply to a CREATE would need an inode for which there is no room. */
static bool lacks_inode(const struct requests *requests, const struct request *request)
{
    return request->kind == KIND_CREATE && !tree_has_room(&requests->tree, request->account);
}

/* Whether a grant is a new lock whose holder no fencer could stop. It stays pending until the next
 * renewal, and is then given up, so that other nodes can have the lock. An upgrade of a flock is
 * new only if it has had to wait, because its shared claim ended before that. */
static bool lacks_fencer(const struct requests *requests, const struct request *request,
                         const struct effect *claim)
{
    const struct handle *handle = local__handle(requests, request->handle);
    const bool upgrades =
        request->state == REQUEST_COMMAND && request->seq == handle->flock.give_back_seq;
    return local__handle_lacks_fencer(requests, handle, &request->process) && !claim->converted &&
           !upgrades && !local__is_reported(requests, handle, claim);
}

/* Keeps a grant pending until the lease covers it, and asks for a renewal soon. */
static void keep_granted(struct requests *requests, struct request *request,
                         const struct effect *claim)
{
    assert(!is_covered(requests, claim) || lacks_fencer(requests, request, claim));
    request->token = claim->token;
    request->ttl_ms = claim->ttl_ms;
    request->claim_kind = claim->kind;
    request->origin = claim->already_held ? GRANT_ALREADY_HELD
                      : claim->converted  ? GRANT_CONVERTED
                                          : GRANT_NEW;
    request->owner = claim->owner;
    inflight__set_state(requests, request, REQUEST_GRANTED);
    session_note_ttl(requests->session, claim->ttl_ms);
    session_renew_soon(requests->session);
}

/* Whether the handle's holders may keep running for a while after a loss, because they were
 * promised a lease or must first be killed. Its claims are then withheld from others for that
 * time. */
static bool may_be_withheld(const struct requests *requests, const struct handle *handle)
{
    return inflight__promised_ms(requests, handle) || !local__fence_exemption(requests, handle);
}

/* Whether any fcntl claim of the owner is fenced. An
 * owner that has asked to unlock all its bytes is no longer fenced (rule C30). */
static bool has_fence(const struct requests *requests, uint32_t inode, uint64_t owner)
{
    bool found = false;
    for (uint32_t slot = 0; !found && (slot = local__next_fcntl(requests, inode, owner, slot));)
        found = ((const struct fcntl_record *)slab_at(&requests->fcntl_records, slot))->fence;
    return found;
}

/* Records the claim that results from a conversion as reported, without a reply. It is fenced only
 * if its owner is already fenced or still has a lock request in flight. */
static void keep_replacement(struct requests *requests, struct handle *handle,
                             const struct effect *claim, enum replaced_claims replaced)
{
    assert(claim->kind == CLAIM_FCNTL);
    const struct request *request = NULL;
    bool is_wanted =
        replaced == REPLACED_FENCED || has_fence(requests, handle->inode, claim->owner);
    while (!is_wanted &&
           (request = inflight__next_of_owner(requests, handle->inode, claim->owner, request)))
        is_wanted = inflight__may_become_claim(request);
    local__note_reported(requests, handle, claim);
    if (!is_wanted)
        local__leave_fence(
            requests, handle,
            &local__find_fcntl(requests, handle->inode, claim->owner, claim->token)->fence);
    if (handle_is_lost(handle))
        inflight__withhold_replacement(requests, handle);
}

/* Handles an fcntl conversion that was granted but cannot be answered, usually because its request
 * was cancelled. If the owner believes that it holds some of these bytes, it must keep them, so the
 * new claim counts as reported. If the handle has lost them in the meantime, the new claim is
 * released, or is withheld from others as the old ones were. */
static void keep_converted(struct requests *requests, struct handle *handle,
                           const struct effect *claim, enum replaced_claims replaced)
{
    if (!claim->converted || !handle_is_open(handle))
        return;
    if (local__find_fcntl(requests, handle->inode, claim->owner, claim->token))
        return;
    if ((!handle_is_lost(handle) || may_be_withheld(requests, handle)) &&
        (replaced != REPLACED_NONE ||
         local__knew_replaced(requests, handle, claim->owner, claim->token)))
        keep_replacement(requests, handle, claim, replaced);
    else if (handle_is_lost(handle))
        inflight__end_unreported(requests, claim->token, false);
}

/* If `claim` is an unreported fcntl claim whose request was cancelled, and its handle is still
 * open, returns that handle. Otherwise returns NULL. */
static struct handle *given_up_by(const struct requests *requests, const struct claim_view *claim)
{
    if (claim->kind != CLAIM_FCNTL || !local__is_hidden(requests, claim) ||
        inflight__find_by_seq(requests, claim->seq))
        return NULL;
    struct handle *handle = local__handle(requests, claim->handle);
    return !handle_is_open(handle) ? NULL : handle;
}

static void keep_given_up(struct requests *requests, struct handle *handle,
                          const struct claim_view *view)
{
    const struct effect claim = {.kind = CLAIM_FCNTL,
                                 .token = view->token,
                                 .owner = view->owner,
                                 .ttl_ms = view->ttl_ms,
                                 .converted = true};
    keep_replacement(requests, handle, &claim, REPLACED_NONE);
}

/* Whether a snapshot may have skipped the grant of a claim whose request was cancelled. That is so
 * while its CANCEL, which has reserved a record, is unapplied and no release follows. Otherwise
 * keep_converted() has already seen the claim, and has found that nobody relies on it. */
static bool may_be_skipped(const struct requests *requests, const struct claim_view *claim)
{
    struct command command;
    for (uint64_t seq = session_seq(requests->session);
         seq > session_applied_seq(requests->session); seq--) {
        session_get_command(requests->session, seq, &command);
        if (command.type == COMMAND_LOSE && command.token == claim->token)
            return false;
        if (command.type == COMMAND_CANCEL && command.cancel.seq == claim->seq)
            return true;
    }
    return false;
}

void inflight__keep_conversions(struct requests *requests)
{
    struct claim_view claim = {.token = 0};
    while (lock_table_next_claim_of(requests->table, requests->step->config.id,
                                    session_incarnation(requests->session), claim.token, &claim)) {
        struct handle *handle = given_up_by(requests, &claim);
        if (handle && (!handle_is_lost(handle) || may_be_withheld(requests, handle)) &&
            local__knew_replaced(requests, handle, claim.owner, claim.token) &&
            may_be_skipped(requests, &claim))
            keep_given_up(requests, handle, &claim);
    }
}

/* Before a pending grant is reported, records the claims of later, cancelled conversions within its
 * byte range as reported too. For example, request A is granted bytes 0 to 9, and is pending.
 * Request B of the same owner converts bytes 5 to 9, and is cancelled. The caller of A will rely on
 * all ten bytes, so B's claim must be kept. Returns a negative errno if that is not possible. */
static int keep_conversions_within(struct requests *requests, const struct handle *handle,
                                   const struct request *request)
{
    const struct kernel_inode *inode = tree_at(&requests->tree, handle->inode);
    const struct span name = TREE_NAME(&requests->tree, inode);
    struct claim_view claim;
    uint64_t last;
    for (uint64_t next = request->range_start;
         lock_table_next_held(requests->table, requests->step->config.id, request->owner,
                              inode->lock, name, next, request->range_end, &claim, &last);
         next = last + 1) {
        struct handle *holder = claim.token > request->token ? given_up_by(requests, &claim) : NULL;
        if (holder && (handle_is_lost(holder) || claim.revoked))
            return -ESTALE;
        if (holder && !local__has_room_for_fcntl(requests))
            return -ENOLCK;
        if (holder)
            keep_given_up(requests, holder, &claim);
        if (last >= request->range_end)
            break;
    }
    return 0;
}

/* What becomes of a request for a claim, now that its result is known. */
enum outcome {
    OUTCOME_NO_CALLER,      /* the request has already been cancelled */
    OUTCOME_REFUSE,         /* the lock table has refused the request */
    OUTCOME_GIVE_UP,        /* the claim was granted, but there is no inode for the reply */
    OUTCOME_WAIT_FOR_LEASE, /* the lease does not cover the claim yet, or no fencer runs */
    OUTCOME_REPORT,         /* the caller gets a new claim */
    OUTCOME_CONFIRM,        /* the claim has already been reported */
    /* The claim is already held, but was granted to a cancelled request and never reported. */
    OUTCOME_UNREPORTED,
};

static enum outcome outcome_of(const struct requests *requests, const struct handle *handle,
                               const struct request *request, const struct effect *claim, int error)
{
    if (!request)
        return OUTCOME_NO_CALLER;
    if (error)
        return OUTCOME_REFUSE;
    /* A snapshot may include later conversions, which answer_pending() keeps for the caller. */
    if (claim->kind == CLAIM_FCNTL && replica_is_restoring(requests->replica))
        return OUTCOME_WAIT_FOR_LEASE;
    if (local__is_reported(requests, handle, claim))
        return session_lease_ran_out(requests->session, claim->ttl_ms) ? OUTCOME_WAIT_FOR_LEASE
                                                                       : OUTCOME_CONFIRM;
    if (lacks_fencer(requests, request, claim))
        return OUTCOME_WAIT_FOR_LEASE;
    if (claim->already_held) {
        const bool may_report = claim->kind == CLAIM_FCNTL || is_pending(requests, claim->token);
        return may_report && !is_covered(requests, claim) ? OUTCOME_WAIT_FOR_LEASE
                                                          : OUTCOME_UNREPORTED;
    }
    if (lacks_inode(requests, request))
        return OUTCOME_GIVE_UP;
    return is_covered(requests, claim) ? OUTCOME_REPORT : OUTCOME_WAIT_FOR_LEASE;
}

void inflight__settle_request(struct requests *requests, struct handle *handle,
                              struct request *request, const struct effect *claim, int error,
                              enum replaced_claims replaced)
{
    assert(!request || request->handle == handle->number);
    const enum outcome outcome = outcome_of(requests, handle, request, claim, error);
    /* Record a conversion's new claim as reported now, although the reply waits for a lease
     * renewal. The holder still relies on the bytes, so its fence and its notice of a loss must not
     * end together with the replaced claims. */
    const bool is_in_doubt = outcome == OUTCOME_WAIT_FOR_LEASE && !handle_is_lost(handle);
    if ((outcome == OUTCOME_NO_CALLER || is_in_doubt) && !error && !claim->already_held)
        keep_converted(requests, handle, claim, replaced);
    switch (outcome) {
    case OUTCOME_NO_CALLER:
        break;
    case OUTCOME_REFUSE:
        reply_refused(requests, handle, request, error);
        break;
    case OUTCOME_GIVE_UP:
        inflight__cancel(requests, request, -ENOLCK);
        break;
    case OUTCOME_WAIT_FOR_LEASE:
        keep_granted(requests, request, claim);
        break;
    case OUTCOME_REPORT:
        if (handle_is_open(handle))
            local__note_reported(requests, handle, claim);
        reply_granted(requests, handle, request, claim);
        break;
    case OUTCOME_CONFIRM:
        reply_granted(requests, handle, request, claim);
        break;
    case OUTCOME_UNREPORTED:
        answer_unreported(requests, handle, request, claim);
        break;
    }
}

/* Answers a pending grant now that the lease covers it, unless the claim has ended or the grant
 * must be given up. */
static void answer_pending(struct requests *requests, struct request *request)
{
    struct handle *handle = local__handle(requests, request->handle);
    const struct effect claim = claim_of(request);
    struct claim_view view;
    assert(request->state == REQUEST_GRANTED && is_covered(requests, &claim));
    if (!lock_table_find_token(requests->table, claim.token, &view)) {
        /* Another request of the same handle or owner has converted the claim. This request is
         * proposed again even if it is not blocking: it will find the new claim already held, or
         * convert it back. */
        request->origin = GRANT_ALREADY_HELD;
        inflight__retry_or_fail(requests, request);
        return;
    }
    if (lacks_fencer(requests, request, &claim)) {
        inflight__cancel(requests, request, local__refuse_without_fencer(requests));
        return;
    }
    int error = lacks_inode(requests, request) ? -ENOLCK : 0;
    if (claim.kind == CLAIM_FCNTL)
        error = keep_conversions_within(requests, handle, request);
    if (error) {
        inflight__cancel(requests, request, error);
    } else if (local__is_reported(requests, handle, &claim)) {
        reply_granted(requests, handle, request, &claim);
    } else if (claim.already_held) {
        answer_unreported(requests, handle, request, &claim);
    } else {
        local__note_reported(requests, handle, &claim);
        reply_granted(requests, handle, request, &claim);
    }
}

void requests_answer_granted(struct requests *requests)
{
    EACH_REQUEST (request, requests, requests->inflight->granted, in_list) {
        const struct effect claim = claim_of(request);
        if (is_covered(requests, &claim))
            answer_pending(requests, request);
    }
}

/* For a request that has lost its grant or its place in the queue, returns the negative errno with
 * which it fails, or 0 if it is to be proposed again. */
static int error_instead_of_retry(const struct request *request, const struct handle *handle)
{
    if (request->kind == KIND_CREATE)
        return -ETIMEDOUT;
    if (handle_is_lost(handle))
        return -ESTALE;
    if (request->state == REQUEST_GRANTED && request->origin == GRANT_ALREADY_HELD)
        return 0;
    return request->blocking ? 0 : -ETIMEDOUT;
}

void inflight__retry_or_fail(struct requests *requests, struct request *request)
{
    assert(request->state == REQUEST_GRANTED || request->state == REQUEST_RETRYING);
    struct handle *handle = local__handle(requests, request->handle);
    const bool creates = request->kind == KIND_CREATE;
    const int error = error_instead_of_retry(request, handle);
    if (!error) {
        inflight__retry(requests, request);
        return;
    }
    inflight__conclude(requests, request, error);
    if (creates) {
        local__handle_abandon(requests, handle);
        local__handle_drop_unused(requests, handle);
    }
}

void inflight__end_pending_grants(struct requests *requests, uint64_t token)
{
    for (uint32_t at = next_pending(requests, token, 0); at;) {
        struct request *request = local__linked(requests, at);
        at = next_pending(requests, token, at);
        inflight__retry_or_fail(requests, request);
    }
}

void inflight__revoke_pending_grants(struct requests *requests, uint64_t token)
{
    bool found = false;
    for (uint32_t at = next_pending(requests, token, 0); at;) {
        struct request *request = local__linked(requests, at);
        at = next_pending(requests, token, at);
        const struct effect claim = claim_of(request);
        found |= claim.already_held &&
                 !local__is_reported(requests, local__handle(requests, request->handle), &claim);
        if (request->origin == GRANT_ALREADY_HELD)
            inflight__retry_or_fail(requests, request);
        else
            inflight__cancel(requests, request,
                             request->kind == KIND_CREATE ? -ETIMEDOUT : -ESTALE);
    }
    /* A CANCEL spares a claim that another request has found already held, so end the claim
     * explicitly. */
    if (found)
        inflight__end_unreported(requests, token, true);
}

void inflight__schedule_retry(struct requests *requests, struct request *request)
{
    if (request->state == REQUEST_FREE || request->state == REQUEST_READING ||
        request->state == REQUEST_RETRYING || !inflight__may_become_claim(request) ||
        request->kind == KIND_MKDIR)
        return;
    inflight__set_state(requests, request, REQUEST_RETRYING);
}

void inflight__retry_in_order(struct requests *requests)
{
    while (requests->inflight->retries.head)
        inflight__retry_or_fail(requests,
                                local__linked(requests, requests->inflight->retries.head));
}

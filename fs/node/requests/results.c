/*
 * Passes the outcome of each applied command on to requests and open files. A command has one
 * *result*, which answers its own request, and any number of *effects* on other claims and waiters,
 * such as a grant to the next waiter.
 */
#include <assert.h>
#include <errno.h>

#include "requests_internal.h"

static void acquire_applied(struct requests *requests, struct handle *handle,
                            const struct command *command, const struct command_result *result,
                            struct request *request, enum replaced_claims replaced)
{
    if (result->queued) {
        if (!request)
            return;
        inflight__set_state(requests, request, REQUEST_WAITING);
        inflight__stop_deadline(requests, request);
        if (local__refuses_claims(requests))
            inflight__cancel(requests, request, -ENOLCK);
        return;
    }
    struct effect claim = {.token = result->token,
                           .owner = command->claim.owner,
                           .seq = command->seq,
                           .ttl_ms = result->ttl_ms,
                           .kind = command->claim.kind,
                           .already_held = result->already_held,
                           .converted = result->converted};
    inflight__settle_request(requests, handle, request, &claim, result->error, replaced);
}

static void mkdir_applied(struct requests *requests, struct request *request, uint64_t lock)
{
    /* The user has been charged for the lock, so the quota of inodes does not refuse it now. */
    uint32_t inode = tree_make_lock(&requests->tree, REQUESTER_NODE, lock);
    if (!inode) {
        /* There is no room for the inode that the reply needs, so undo the mkdir and fail it. */
        inflight__cancel(requests, request, -ENOLCK);
        return;
    }
    inflight__finish(requests, request);
    local__reply_entry(
        requests, local__slot_of(requests, request), tree_number(inode, CONTROL_NONE),
        local__cache_lock_name(requests, REQUESTER_NODE, inode), NODE_FRESHNESS_DEFAULT);
}

/* Replies to an ioctl for a manual claim, returning `token` in the caller's struct lockfs_manual. A
 * reply overwrites the struct from its start, so it must repeat the duration, which comes first. */
static void reply_manual(struct requests *requests, uint32_t slot, uint64_t duration_ms,
                         uint64_t token)
{
    const struct lockfs_manual answer = {.duration_ms = duration_ms, .token = token};
    const size_t len = offsetof(struct lockfs_manual, holder);
    memcpy(requests->data, &answer, len);
    local__reply_data(requests, slot, (struct span){requests->data, len});
}

static void reply_applied(struct requests *requests, struct request *request,
                          const struct command_result *result)
{
    if (!result->error && request->kind == KIND_MKDIR) {
        mkdir_applied(requests, request, result->lock);
        return;
    }
    struct handle *runner =
        request->kind == KIND_BEGIN_RUN ? local__handle(requests, request->handle) : NULL;
    if (runner && result->error)
        inflight__set_run(requests, runner, 0);
    inflight__finish(requests, request);
    if (result->error)
        local__reply_error(requests, local__slot_of(requests, request), result->error);
    else if (request->op == NODE_OP_IOC_KEEP || request->op == NODE_OP_IOC_GIVE_BACK)
        reply_manual(requests, local__slot_of(requests, request), request->duration_ms,
                     result->token);
    else if (request->op == NODE_OP_SETATTR)
        local__reply_attr(requests, local__slot_of(requests, request), request->inode,
                          NODE_FRESHNESS_DEFAULT);
    else if (request->op == NODE_OP_WRITE)
        local__reply_written(requests, local__slot_of(requests, request), request->written);
    else
        local__reply_done(requests, local__slot_of(requests, request));
}

static uint32_t revoked_lifetime_ms(const struct requests *requests, const struct request *request)
{
    return lock_table_revoked_lifetime_ms(requests->table, request->target_token & ~NODE_IDLE_FILE);
}

/* Handles the result of a command that revokes claims or a lockfile. LOCKFS_IOC_REVOKE is answered
 * at once, whereas LOCKFS_IOC_FORCE waits until the claims or the lockfile have ended. */
static void force_applied(struct requests *requests, struct request *request,
                          const struct command_result *result)
{
    if (!request)
        return;
    if (result->error) {
        inflight__conclude(requests, request, result->error);
    } else if (request->op == NODE_OP_IOC_REVOKE) {
        struct claim_view claim = {.ttl_ms = 0};
        if (request->target_token & NODE_LOCKFILE)
            claim.ttl_ms = revoked_lifetime_ms(requests, request);
        else
            lock_table_find_token(requests->table, request->target_token, &claim);
        inflight__finish(requests, request);
        local__reply_number(requests, local__slot_of(requests, request), claim.ttl_ms);
    } else {
        inflight__set_state(requests, request, REQUEST_FORCING);
    }
}

static bool any_revoked(const struct requests *requests, const struct request *request)
{
    assert(request->state == REQUEST_FORCING);
    char buffer[LIMIT_NAME_BYTES];
    struct span name = {buffer, request->name_len};
    struct claim_view claim = {.token = 0};
    if (request->target_token & NODE_LOCKFILE)
        return revoked_lifetime_ms(requests, request);
    if (request->target_token)
        return lock_table_find_token(requests->table, request->target_token, &claim) &&
               claim.revoked;
    /* It is enough to check the file's oldest claim. The FORCE revoked every claim that the file
     * had at that time, so any of those that remain are older than all other claims. */
    chunks_read(&requests->tree.chunks, request->name, 0, buffer, request->name_len);
    return lock_table_is_oldest_revoked(requests->table, request->parent, name);
}

void requests__answer_forcing(struct requests *requests)
{
    EACH_REQUEST (request, requests, requests->inflight->forcing, in_list)
        if (!any_revoked(requests, request))
            inflight__conclude(requests, request, 0);
}

struct initiator requests__initiator_of(const struct requests *requests,
                                        const struct command *command)
{
    struct initiator by = {.node = command->node};
    /* These commands carry the requesting process, which may be on another node. */
    if (command->type == COMMAND_FORCE || command->type == COMMAND_DECLARE_DEAD ||
        command->type == COMMAND_GIVE_BACK) {
        by.process = command->process;
        by.uid = command->uid;
    }
    if (command->type != COMMAND_UNLINK)
        return by;
    by.is_holder = command->unlink.by_holder;
    const struct request *request = session_is_own(requests->session, command)
                                        ? inflight__find_by_seq(requests, command->seq)
                                        : NULL;
    if (request) {
        by.process = request->process;
        by.uid = request->uid;
    }
    return by;
}

/* Called by the lock table when a name is removed or moved, to schedule inotify events. The kernel
 * sends those itself if one of its own system calls is waiting for the change. */
static void take_name_change(void *argument, enum name_change change, uint64_t id)
{
    const struct command_context *context = argument;
    struct requests *requests = context->requests;
    const struct command *command = context->command;
    const bool kernel_knows =
        (command->type == COMMAND_FILE_UNLINK || command->type == COMMAND_FILE_RENAME) &&
        session_is_own(requests->session, command) && inflight__find_by_seq(requests, command->seq);
    local__note_name_gone(requests, change, id, kernel_knows);
}

void requests_begin_command(struct requests *requests, const struct command *command,
                            struct command_context *ret_context)
{
    struct session_view earlier;
    *ret_context = (struct command_context){.requests = requests,
                                            .command = command,
                                            .initiator = requests__initiator_of(requests, command),
                                            .events_start = requests->events.end};
    if (requests->announcements.files.used)
        lock_table_report_names(requests->table, take_name_change, ret_context);
    if (command->type == COMMAND_INCARNATION && !requests->step->catches_up &&
        command->node == requests->step->config.id &&
        command->incarnation == session_incarnation(requests->session))
        lockfiles_note_incarnation(
            requests, !lock_table_get_session(requests->table, command->node, &earlier));
    control__record_command(requests, command);
}

void requests_end_command(struct requests *requests)
{
    lock_table_report_names(requests->table, NULL, NULL);
}

void requests__applied(struct requests *requests, const struct command *command,
                       const struct command_result *result, enum replaced_claims replaced)
{
    struct request *request = inflight__find_by_seq(requests, command->seq);
    assert(!request || request->state == REQUEST_COMMAND);
    struct handle *handle = inflight__count_command(requests, command, -1);
    if (command->type == COMMAND_ACQUIRE) {
        acquire_applied(requests, handle, command, result, request, replaced);
    } else if (command->type == COMMAND_FORCE ||
               (command->type == COMMAND_FILE_BREAK && !result->error)) {
        force_applied(requests, request, result);
    } else if (command_is_for_files(command->type)) {
        operations__ordinary_applied(requests, command, result, request);
    } else if (command->type == COMMAND_TEST_LOCK && request) {
        inflight__finish(requests, request);
        operations__answer_test(requests, local__slot_of(requests, request), command);
    } else {
        if (command->type == COMMAND_CANCEL && command->cancel.kind == CLAIM_FCNTL)
            inflight__end_leftovers(requests, handle->inode, command->cancel.owner);
        if (command->type == COMMAND_UNLOCK && command->claim.kind == CLAIM_FCNTL && result->error)
            local__note_unlock_refused(requests, command);
        if (request)
            reply_applied(requests, request, result);
    }
    if (handle) {
        handle->commands--;
        local__handle_drop_unused(requests, handle);
    }
}

/* Logs that a command was refused because this node is a learner. Programs seldom show more than
 * the errno, which does not explain why even root was refused. */
static void notice_distrusted(struct requests *requests, const struct command *command)
{
    const struct request *request = inflight__find_by_seq(requests, command->seq);
    if (!request)
        return;
    const struct node_notice notice = {.type = NODE_NOTICE_DISTRUSTED, .process = request->process};
    step_notice(requests->step, notice);
}

/* Returns what the grant at hand replaces. A later grant of the same command inherits none of that.
 */
static enum replaced_claims take_replaced(struct command_context *context)
{
    const enum replaced_claims replaced = context->replaced;
    context->replaced = REPLACED_NONE;
    return replaced;
}

void requests_take_result(struct command_context *context, const struct command *own,
                          const struct command_result *result)
{
    struct requests *requests = context->requests;
    control__record_result(requests, context->command, result);
    if (own && result->over_quota)
        local__note_table_refusal(requests, own, result->over_quota - 1);
    if (own && result->distrusted)
        notice_distrusted(requests, own);
    if (own)
        requests__applied(requests, own, result, take_replaced(context));
}

/* Effects */

/* Handles the revocation of one of this node's claims by `lockfs break`. */
static void revoked(struct requests *requests, struct handle *handle, const struct effect *effect,
                    const struct initiator *by)
{
    inflight__revoke_pending_grants(requests, effect->token);
    /* There is no holder to notify if the grant was never reported to the caller, or if the caller
     * has already released the claim. */
    if (!local__is_reported(requests, handle, effect))
        return;
    handle->breaker = by->uid;
    inflight__take_claims(requests, handle, NODE_NOTICE_FORCED, by);
}

static void ended(struct command_context *context, struct handle *handle,
                  const struct effect *effect)
{
    if (effect->cause != CAUSE_CONVERTED)
        inflight__end_pending_grants(context->requests, effect->token);
    const enum replaced_claims replaced =
        inflight__claim_ended(context->requests, handle, effect, &context->initiator);
    if (replaced > context->replaced)
        context->replaced = replaced;
}

static void own_effect(struct command_context *context, const struct effect *effect)
{
    struct requests *requests = context->requests;
    struct handle *handle = local__handle(requests, effect->handle);
    assert(handle);
    struct request *request = effect->seq ? inflight__find_by_seq(requests, effect->seq) : NULL;
    switch (effect->type) {
    case EFFECT_GRANTED:
        inflight__settle_request(requests, handle, request, effect, 0, take_replaced(context));
        break;
    case EFFECT_DROPPED:
        if (request) {
            /* The waiter was dropped because a claim of its handle was revoked. */
            inflight__conclude(requests, request, -ESTALE);
        }
        break;
    case EFFECT_ENDED:
        ended(context, handle, effect);
        break;
    case EFFECT_REVOKED:
        revoked(requests, handle, effect, &context->initiator);
        break;
    case EFFECT_DEADLOCK: {
        const struct node_notice notice = {.type = NODE_NOTICE_DEADLOCK,
                                           .process = effect->process,
                                           .command = effect->label.command};
        local__notice(requests, &notice, effect->lock, effect->name);
        break;
    }
    default:
        break;
    }
}

/* Whether a command ends the session of this node with all its claims. Its effects on single claims
 * are then ignored. */
static bool ends_own_session(const struct requests *requests, const struct command *command)
{
    return (command->type == COMMAND_EXPIRE_SESSION &&
            command->session.node == requests->step->config.id) ||
           (command->type == COMMAND_INCARNATION && command->node == requests->step->config.id);
}

static void schedule_retry_of(struct requests *requests, uint64_t seq)
{
    struct request *request = inflight__find_by_seq(requests, seq);
    if (request)
        inflight__schedule_retry(requests, request);
}

void requests_take_effect(struct command_context *context, const struct effect *effect)
{
    struct requests *requests = context->requests;
    control__record_effect(context, effect);
    if (effect->type == EFFECT_ENDED || effect->type == EFFECT_KEPT)
        local__note_claim_gone(requests, effect);
    if (effect->node != requests->step->config.id || effect->type == EFFECT_DELAYED ||
        effect->type == EFFECT_LOCKFILE_REMOVED ||
        effect->incarnation != session_incarnation(requests->session) ||
        !session_has_begun(requests->session))
        return;
    if (!ends_own_session(requests, context->command))
        own_effect(context, effect);
    else if (effect->type == EFFECT_DROPPED)
        schedule_retry_of(requests, effect->seq); /* the waiters are retried in their queue order */
}

/* Schedules all requests for claims to be proposed again in the next session: first those that were
 * granted, then the waiters in the order of the queue, then those whose commands were not applied
 * yet. */
static void schedule_all_retries(struct requests *requests)
{
    struct claim_view view = {.position = 0};
    while (requests->inflight->granted.head)
        inflight__schedule_retry(requests,
                                 local__linked(requests, requests->inflight->granted.head));
    while (lock_table_next_waiter_of(requests->table, requests->step->config.id,
                                     session_incarnation(requests->session), view.position, &view))
        schedule_retry_of(requests, view.seq);
    for (uint64_t seq = session_applied_seq(requests->session) + 1;
         seq <= session_seq(requests->session); seq++)
        schedule_retry_of(requests, seq);
    /* Requests whose order in the queue is not known come last. */
    for (uint32_t slot = 0; slot < requests->step->limits.requests; slot++)
        inflight__schedule_retry(requests, local__request_at(requests, slot));
}

void requests_end_session(struct requests *requests)
{
    inflight__lose_all(requests);
    EACH_REQUEST (request, requests, requests->inflight->deadlines, in_deadlines) {
        inflight__remember_undo(requests, request);
        lockfiles_abandon_change(requests, request);
        requests__repeat_change(requests, request);
    }
    inflight__remember_run_ends(requests);
    schedule_all_retries(requests);
}

void requests_begin_session(struct requests *requests)
{
    inflight__forget_commands(requests);
    inflight__repeat_undos(requests);
    inflight__repeat_run_ends(requests);
    lockfiles_repeat_removals(requests, true);
    lockfiles_watch_holders_again(requests);
    requests_forget_read_round(requests); /* the leader's answer would name the old session */
    requests->reads->confirmed_count = 0;
    for (uint32_t slot = 0; slot < requests->step->limits.requests; slot++) {
        struct request *request = local__request_at(requests, slot);
        if (request->state == REQUEST_FREE || request->state == REQUEST_READING ||
            request->state == REQUEST_RETRYING || request->state == REQUEST_BACKING_UP)
            continue;
        if (request->state == REQUEST_FORCING)
            inflight__conclude(requests, request,
                               any_revoked(requests, request) ? -EINPROGRESS : 0);
        else
            inflight__give_up(requests, request, -ETIMEDOUT);
    }
    inflight__retry_in_order(requests);
}

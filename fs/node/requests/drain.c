/*
 * Draining, the graceful shutdown of a node (rule C13). Requests that wait for a lock fail at once.
 * The drain is complete when no claim or fenced lockfile is left, a spare (if there is one) has
 * taken this node's vote, another node is the leader, and an ephemeral member has asked to leave
 * the cluster.
 */
#include <errno.h>

#include "requests_internal.h"

static bool is_drained(const struct handle *handle)
{
    return handle->type != HANDLE_FILE || !handle_is_open(handle) || !local__handle_holds(handle);
}

/* Ends the drain early: all claims are taken from their holders. */
static void lose_claims_to_drain(struct requests *requests)
{
    EACH_SLOT (slot, &requests->handles)
        if (!requests->step->failed && !is_drained(local__handle_at(requests, slot)))
            inflight__take_claims(requests, local__handle_at(requests, slot),
                                  NODE_NOTICE_NOT_WAITED_FOR, INITIATOR_UNKNOWN);
}

/* Whether a request is queued for a claim, or is a request for a claim that waits for a session to
 * begin, which may never happen. */
static bool waits_for_claim(const struct requests *requests, const struct request *request)
{
    bool is_to_come = request->state == REQUEST_COMMAND && !session_has_begun(requests->session) &&
                      request->kind != KIND_MKDIR && inflight__may_become_claim(request);
    return request->state == REQUEST_WAITING || is_to_come;
}

static void end_waits(struct requests *requests)
{
    for (uint32_t slot = 0; slot < requests->step->limits.requests; slot++)
        if (waits_for_claim(requests, local__request_at(requests, slot)))
            inflight__cancel(requests, local__request_at(requests, slot), -ENOLCK);
}

/* If this node is being removed from the cluster, stops it from taking new claims and fails its
 * waiting requests. The leader decides when this kind of drain is complete (rule C15). */
static void check_leaving(struct requests *requests)
{
    if (requests->leaving || !lock_table_member(requests->table, requests->step->config.id)->drains)
        return;
    requests->leaving = true;
    end_waits(requests);
}

void requests_drain(struct requests *requests)
{
    if (requests->draining) {
        lose_claims_to_drain(requests);
        lockfiles_kill_holders(requests);
        return;
    }
    requests->draining = true;
    session_stop(requests->session);
    session_send_all(requests->session);
    end_waits(requests);
}

void requests_hand_over(struct requests *requests)
{
    requests->drain->hands_over = true;
    session_send_all(requests->session);
    session_renew(requests->session);
}

void requests_check_drained(struct requests *requests)
{
    check_leaving(requests);
    if (!(requests->draining || requests->drain->hands_over) || requests->drain->drained)
        return;
    if (!requests->drain->hands_over &&
        (fencing_counts(requests->fencing).killing || lockfiles_delay_drain(requests) ||
         fencing_delays_drain(requests->fencing)))
        return;
    /* Keep draining while claims or commands are outstanding, with two exceptions:
     * - The node has no session. It then holds nothing, and its requests have not reached the
     *   leader.
     * - Callers have released all their claims, but the cluster cannot commit the releases. */
    if (!requests->drain->hands_over && session_has_begun(requests->session) &&
        (session_requests_counted(requests->session) || session_claims_held(requests->session) ||
         lockfiles_is_reporting_holders(requests)) &&
        (session_claims_reported(requests->session) || session_wait_for_log(requests->session)))
        return;
    if (!requests->drain->hands_over && session_awaits_demotion(requests->session)) {
        step_arm_timer(requests->step, requests->step->now_ms + step_heartbeat_ms(requests->step));
        return;
    }
    if (session_start_transfer_for_drain(requests->session) ||
        (!requests->drain->hands_over && session_ask_to_leave(requests->session)))
        return;
    requests->drain->drained = true;
    const struct node_action action = {.type = NODE_ACTION_DRAINED};
    step_emit(requests->step, &action);
}

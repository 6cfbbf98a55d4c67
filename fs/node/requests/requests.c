/*
 * Handles the arrival, interruption and timeout of filesystem requests, and runs the background
 * work at the end of each step.
 */
#include <assert.h>
#include <errno.h>

#include "requests_internal.h"

void requests_start(struct requests *requests)
{
    fencing_republish(requests->fencing);
    requests->control->started_ms = requests->events.last_ms = requests->step->wall_ms;
    requests->control->settings_ms = requests->step->wall_ms;
    if (requests->step->catches_up)
        return;
    requests->tree.secret = requests->step->limits.table.secret;
}

void requests_mounted(struct requests *requests, const struct node_event *event)
{
    requests->request_timeout_s = event->mounted.request_timeout_s;
    requests->request_timeout_by = event->mounted.sysctl;
}

void requests_clear_slot(struct requests *requests, uint32_t slot)
{
    struct request *request = local__request_at(requests, slot);
    assert(request->state == REQUEST_FREE && !request->blocking);
    memset(request, 0, sizeof *request);
}

void requests_forget(struct requests *requests, uint64_t inode, uint64_t count)
{
    tree_forget(&requests->tree, inode, count);
    local__note_forgotten(requests, inode, count);
}

void requests_process_ended(struct requests *requests, const struct process *process)
{
    lockfiles_holder_ended(requests, process);
    inflight__end_restarts_of(requests, process);
    inflight__flush_all_of(requests, process);
}

void requests_fenced(struct requests *requests, const struct fence_report *report, uint32_t late_ms)
{
    if (report->outcome == FENCE_KILLED)
        lockfiles_note_killed(requests, report);
    /* A holder that the fencer has not found gets no grace period. */
    if (!report->count && report->fence.kind != FENCE_LOCKFILE) {
        const struct handle *handle = local__handle(requests, report->fence.handle);
        if (handle)
            local__review_handle(requests, handle);
    }
    if (!fencing_take_report(requests->fencing, report, late_ms))
        return;
    const struct fence *fence = &fencing_at(requests->fencing, report->row)->fence;
    if (fence->kind == FENCE_LOCKFILE)
        lockfiles_holder_killed(requests, fence->handle);
    else
        inflight__holder_killed(requests, report);
}

void requests_advanced(struct requests *requests)
{
    requests__reads_advanced(requests);
    requests__answer_forcing(requests);
}

/* Returns when time_out_early() is due, or 0. A request must have waited for a moment, because the
 * lease is also low in a healthy cluster just after the daemon was held up. */
static uint64_t early_timeout_ms(const struct requests *requests)
{
    const struct request *oldest = local__linked(requests, requests->inflight->deadlines.head);
    const uint64_t low_ms = oldest ? session_lease_low_ms(requests->session) : 0;
    if (!low_ms || low_ms == requests->reads->handled_low_ms)
        return 0;
    const uint64_t waited_ms = oldest->deadline_ms - requests->step->config.op_timeout_ms +
                               step_election_ms(requests->step) / 2;
    return low_ms > waited_ms ? low_ms : waited_ms;
}

void requests_tick(struct requests *requests)
{
    step_arm_timer(requests->step, early_timeout_ms(requests));
    requests__reads_tick(requests);
    lockfiles_removals_tick(requests);
    local__quota_tick(requests);
    /* Update the fencing records of lockfiles first. lockfiles_holders_tick() uses them to confirm
     * that the holder of a revoked lockfile has been killed. */
    lockfiles_update_fences(requests);
    lockfiles_holders_tick(requests);
    if (fencing_tick(requests->fencing))
        fencing_propose_reports(requests->fencing);
    operations__redirects_tick(requests);
    operations__restarts_tick(requests);
    local__collecting_tick(requests);
    local__announcements_tick(requests);
    local__trim_inodes(requests);
}

static bool waits(const struct node_request *request)
{
    return (request->op == NODE_OP_FLOCK && request->flock.wait) ||
           (request->op == NODE_OP_SETLK && request->fcntl.wait);
}

void requests_take(struct requests *requests, const struct node_request *request)
{
    if (!requests->step->started) {
        local__reply_error(requests, request->slot, -EAGAIN);
        return;
    }
    if (local__serve_announcer(requests, request))
        return;
    local__end_lookup_sequence(requests, request);
    operations__follow_redirect(requests, request);
    local__follow_lock(requests, request);
    struct target target;
    requests__find_target(requests, request, &target);
    if (request->slot == NODE_NO_SLOT) { /* nobody waits for the answer */
        requests__serve(requests, &target, NODE_FRESHNESS_DEFAULT);
        return;
    }
    struct request *arrived = local__request_at(requests, request->slot);
    arrived->op = (uint16_t)request->op;
    arrived->asked_ms = requests->step->now_ms;
    arrived->thread = request->thread;
    arrived->acquires = node_asks_for_claim(request) && target.type != TARGET_ORDINARY;
    if (operations__serve_restarted(requests, request))
        return;
    const int error = requests__check_fenceable(requests, request);
    if (error) {
        local__reply_error(requests, request->slot, error);
        return;
    }
    if (waits(request))
        local__begin_wait(requests, request->slot);
    requests__read_linearizably(requests, &target);
}

/* Stops waiting for the outcome of a request, and replies to its caller. The request's command may
 * still be applied later or, for a read of a backup, the data may still arrive. */
static void abandon(struct requests *requests, struct request *request, int error)
{
    if (request->state == REQUEST_BACKING_UP) {
        control__end_backup_read(requests, request, error, (struct span){NULL, 0});
        return;
    }
    if (inflight__may_become_claim(request)) {
        inflight__cancel(requests, request, error);
        return;
    }
    if (request->op == NODE_OP_UNLINK && request->kind == KIND_UNLOCK) {
        inflight__abandon_unlink(requests, request);
        return;
    }
    if (request->op == NODE_OP_FLOCK || request->op == NODE_OP_SETLK) {
        inflight__abandon_unlock(requests, request);
        return;
    }
    inflight__undo(requests, request);
    lockfiles_abandon_change(requests, request);
    if (error != -ETIMEDOUT || !requests__repeat_change(requests, request))
        inflight__give_up(requests, request, error);
}

/* Whether a request is waiting for another holder to release a lock, or must be assumed to be
 * waiting. A blocking request whose command has no result yet never times out. It therefore counts
 * as waiting from the time at which a non-blocking request would have timed out. */
static bool is_waiting(const struct requests *requests, const struct request *request)
{
    if (request->state == REQUEST_WAITING)
        return true;
    return request->blocking && inflight__may_become_claim(request) &&
           (session_is_stalled(requests->session) ||
            request->asked_ms + requests->step->config.op_timeout_ms <= requests->step->now_ms);
}

/* Whether a caller that is being killed should still wait for the commit of its request. It waits
 * for up to one election timeout if the change cannot be cancelled, because a change should not
 * take effect after its process has ended. */
static bool is_worth_waiting_for(const struct requests *requests, const struct request *request)
{
    const struct step *step = requests->step;
    return request->state == REQUEST_COMMAND && !inflight__may_become_claim(request) &&
           request->kind != KIND_BEGIN_RUN &&
           step->now_ms + step->config.op_timeout_ms <
               request->deadline_ms + step_election_ms(step);
}

void requests_interrupt(struct requests *requests, uint32_t slot, bool caller_survives)
{
    if (slot >= requests->step->limits.requests)
        return;
    struct request *request = local__request_at(requests, slot);
    if (request->state == REQUEST_FREE ||
        (caller_survives ? !is_waiting(requests, request)
                         : is_worth_waiting_for(requests, request)))
        return;
    if (request->state == REQUEST_READING) {
        requests__drop_read(requests, request);
        local__reply_error(requests, slot, -EINTR);
    } else {
        abandon(requests, request, -EINTR);
    }
}

static void time_out(struct requests *requests, struct request *request)
{
    assert(request->state != REQUEST_FREE && request->deadline_ms);
    if (request->state == REQUEST_FORCING) {
        inflight__conclude(requests, request, -EINPROGRESS); /* the claims stay revoked */
        return;
    }
    if (request->state != REQUEST_BACKING_UP)
        session_note_stall(requests->session);
    if (request->state == REQUEST_READING)
        requests__read_timed_out(requests, request);
    else
        abandon(requests, request, -ETIMEDOUT);
}

/* Times out the requests that wait for a quorum when the lease runs low, if this node has a
 * holder. One that wants to release would otherwise be paused, and later killed, while it waits for
 * its first unlock, for a lookup, or for a directory that the kernel has locked for another caller.
 * Requests beyond one step's work keep their normal timeouts. */
static void time_out_early(struct requests *requests)
{
    const uint32_t last = requests->inflight->deadlines.tail;
    requests->reads->handled_low_ms = session_lease_low_ms(requests->session);
    if (!session_held_until_ms(requests->session) &&
        !lock_table_leads_to_own_lockfile(requests->table, requests->step->config.id,
                                          LOCK_TABLE_ROOT))
        return;
    session_note_stall(requests->session);
    const uint64_t before = local__work(requests);
    EACH_REQUEST (request, requests, requests->inflight->deadlines, in_deadlines) {
        if (request->deadline_ms && request->state != REQUEST_BACKING_UP)
            time_out(requests, request);
        if (local__link_of(requests, request) == last || local__must_pause(requests, before))
            break;
    }
}

/* Gives up a request that has waited for a lock for half as long as the kernel allows. Otherwise
 * the kernel would abort the mount's connection, and all locks of this node would be lost. */
static void end_wait(struct requests *requests, struct request *request)
{
    assert(request->blocking && request->state != REQUEST_FREE);
    const struct handle *handle = local__handle(requests, request->handle);
    const struct node_notice notice = {.type = NODE_NOTICE_WAITED_TOO_LONG,
                                       .process = request->process,
                                       .command = local__label_of(requests, handle).command};
    const struct kernel_inode *inode = tree_at(&requests->tree, handle->inode);
    local__notice(requests, &notice, inode->lock, TREE_NAME(&requests->tree, inode));
    inflight__cancel(requests, request, -ENOLCK);
}

static void end_old_waits(struct requests *requests)
{
    const uint32_t max_ms = local__wait_max_ms(requests);
    struct request *oldest;
    if (!max_ms)
        return;
    while ((oldest = local__linked(requests, requests->waits.head)) &&
           oldest->asked_ms + max_ms <= requests->step->now_ms)
        end_wait(requests, oldest);
    if (oldest)
        step_arm_timer(requests->step, oldest->asked_ms + max_ms);
}

void requests_time_out(struct requests *requests)
{
    struct request *oldest;
    requests__reads_advanced(requests); /* serve reads that an earlier step had no time for */
    const uint64_t early_ms = early_timeout_ms(requests);
    if (early_ms && early_ms <= requests->step->now_ms)
        time_out_early(requests);
    const uint64_t before = local__work(requests);
    while ((oldest = local__linked(requests, requests->inflight->deadlines.head)) &&
           !local__must_pause(requests, before) && oldest->deadline_ms <= requests->step->now_ms)
        time_out(requests, oldest);
    if (oldest)
        step_arm_timer(requests->step, oldest->deadline_ms);
    end_old_waits(requests);
}

/*
 * Serves LOCKFS_IOC_BEGIN_RUN and LOCKFS_IOC_END_RUN, with which `lockfs run` records the runs of a
 * job. fs/state/jobs/jobs.c decides whether a run may begin.
 */
#include <assert.h>
#include <errno.h>

#include "operations.h"

static bool read_begin(const struct lockfs_run *asked, struct run_begin *ret_begin)
{
    /* These flags have the same bit positions in the ioctl and in the command. */
    const uint32_t copied = LOCKFS_RUN_BY_HAND | UINT32_MAX << LOCKFS_RUN_IDENTITY_SHIFT;
    static_assert(LOCKFS_RUN_BY_HAND == RUN_BY_HAND &&
                      LOCKFS_RUN_IDENTITY_SHIFT == RUN_IDENTITY_SHIFT,
                  "lockfs.h");
    *ret_begin = (struct run_begin){
        .due_s = asked->due,
        .period_begin_s = asked->period_begin,
        .period_end_s = asked->period_end,
        .attempts = asked->attempts,
        .flags = (asked->flags & LOCKFS_RUN_SETS_ZONE ? RUN_SETS_ZONE : 0) |
                 (asked->flags & LOCKFS_RUN_ANY_OWNER ? RUN_ANY_OWNER : 0) |
                 (asked->flags & copied),
    };
    return !(asked->flags & ~(uint32_t)(LOCKFS_RUN_SETS_ZONE | LOCKFS_RUN_ANY_OWNER | copied)) &&
           text_from_array(asked->period, sizeof asked->period, &ret_begin->period) &&
           text_from_array(asked->zone, sizeof asked->zone, &ret_begin->zone);
}

static bool read_schedule(const struct lockfs_cron_run *asked, struct run_begin *begin)
{
    begin->retry_pause_s = asked->retry_pause;
    begin->longest_gap_s = asked->longest_gap;
    return text_from_array(asked->expression, sizeof asked->expression, &begin->expression) &&
           !begin->expression.len == !begin->longest_gap_s;
}

int operations__begin_run(struct requests *requests, const struct node_request *request)
{
    struct lockfs_cron_run asked;
    struct handle *handle;
    const bool has_schedule = request->structure.len == sizeof asked;
    int error = operations__take_structure(requests, request, &asked,
                                           has_schedule ? sizeof asked : sizeof asked.run, &handle);
    if (error)
        return error;
    struct command command = {.type = COMMAND_BEGIN_RUN,
                              .token = handle->token,
                              .uid = request->uid,
                              .process = request->process};
    if (!read_begin(&asked.run, &command.begin) ||
        (has_schedule && !read_schedule(&asked, &command.begin)))
        return -EINVAL;
    if (!local__handle_holds(handle))
        return -ENODATA;
    if (handle->run.token == handle->token)
        return -EBUSY;
    if (!session_wall_clock_allows(requests->session, &command.begin))
        return -ETIME;
    if (local__may_write(requests, request, handle))
        command.begin.flags |= RUN_MAY_WRITE;
    error = inflight__submit(requests, request, &command, handle->number, false);
    if (error)
        return error;
    inflight__set_run(requests, handle, command.token);
    handle->run.seq = command.seq;
    return 0;
}

int operations__end_run(struct requests *requests, const struct node_request *request)
{
    const uint32_t known = UINT8_MAX | LOCKFS_END_SIGNAL | LOCKFS_END_OVERTIME | LOCKFS_END_LOST;
    uint32_t how;
    struct handle *handle;
    int error = operations__take_structure(requests, request, &how, sizeof how, &handle);
    if (error)
        return error;
    if (how & ~known)
        return -EINVAL;
    /* `lockfs run` asks here whether its unlock has been answered but is not yet committed. */
    if (!handle->run.token)
        return handle->flock.unlocks_pending ? -ETIMEDOUT : -ENODATA;
    struct run_outcome outcome = {.end = RUN_LOCK_LOST, .stop_ms = requests->step->wall_ms};
    if (!(how & LOCKFS_END_LOST)) {
        outcome.end = how & LOCKFS_END_SIGNAL ? RUN_SIGNALLED : RUN_EXITED;
        outcome.code = (uint8_t)how;
        outcome.is_overtime = how & LOCKFS_END_OVERTIME;
    }
    inflight__propose_run_end(requests, handle, outcome);
    return local__reply_done(requests, request->slot);
}

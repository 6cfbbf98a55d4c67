/*
 * Proposes the END_RUN command for a run of a job (`lockfs run --once-per`). That happens when the
 * run finishes, and also to undo a run whose caller never learned that it had begun (rule C25).
 */
#include <assert.h>

#include "inflight.h"

void inflight__set_run(struct requests *requests, struct handle *handle, uint64_t token)
{
    /* Nothing would ever end the run of a closed handle. */
    assert(!token || handle_is_open(handle));
    session_count_requests(requests->session, handle->account,
                           (token != 0) - (handle->run.token != 0));
    handle->run.token = token;
}

/* The END_RUN is not proposed as urgent, because it is flushed together with the unlock that
 * follows it. */
void inflight__propose_run_end(struct requests *requests, struct handle *handle,
                               struct run_outcome outcome)
{
    struct command command = {
        .type = COMMAND_END_RUN, .token = handle->run.token, .outcome = outcome};
    if (!handle->run.token)
        return;
    command.outcome.begin_seq = handle->run.seq;
    inflight__set_run(requests, handle, 0);
    if (inflight__propose_for(requests, local__opener_of(handle), &command, true, false))
        step_fail(requests->step, "no room in the log for the end of a run");
}

void inflight__remember_run_ends(struct requests *requests)
{
    struct command command;
    requests->inflight->run_ends_count = 0;
    for (uint64_t seq = session_applied_seq(requests->session) + 1;
         seq <= session_seq(requests->session); seq++) {
        session_get_command(requests->session, seq, &command);
        if (command.type != COMMAND_BEGIN_RUN && command.type != COMMAND_END_RUN)
            continue;
        const struct run_outcome undone = {.begin_seq = seq, .end = RUN_UNDONE};
        assert(requests->inflight->run_ends_count < requests->step->limits.pending_entries);
        requests->inflight->run_ends[requests->inflight->run_ends_count++] =
            (struct unapplied_run_end){command.token,
                                       command.type == COMMAND_END_RUN ? command.outcome : undone};
    }
}

/* The result of inflight__propose() can be ignored here. The previous session's queue of unapplied
 * commands held at least this many commands, so the new session's queue has room for them. */
void inflight__repeat_run_ends(struct requests *requests)
{
    for (uint32_t i = 0; i < requests->inflight->run_ends_count; i++) {
        struct command command = {.type = COMMAND_END_RUN,
                                  .token = requests->inflight->run_ends[i].token,
                                  .outcome = requests->inflight->run_ends[i].outcome};
        inflight__propose(requests, &command, true);
    }
}

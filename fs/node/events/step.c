/*
 * Services that all parts of the node use during a step: fatal errors, facts about peers, and the
 * node's single timer.
 */
#include "step.h"

#include "fs/base/no_cluster.h"

static void fail(struct step *step, const char *reason, bool fenced)
{
    if (step->failed)
        return;
    step->failed = true;
    struct node_action action = {.type = NODE_ACTION_FAILED, .failed = {reason, fenced}};
    step_emit(step, &action);
}

void step_fail(struct step *step, const char *reason)
{
    fail(step, reason, false);
}

void step_fail_outdated(struct step *step)
{
    if (!step->failed)
        step_emit(step, &(struct node_action){.type = NODE_ACTION_OUTDATED});
    fail(step,
         "the log has commands from this node that it never sent: its machine was rolled back, or "
         "has a clone",
         false);
}

void step_fail_diverged(struct step *step)
{
    step_fail(step,
              "the voters have lost entries that this node has applied: a disk was rolled back, or "
              "is faulty. If this node fails like this at its next start, stop it, " REJOIN_ADVICE);
}

void step_fence(struct step *step)
{
    fail(step, "another daemon runs under the identity of this one", true);
}

const struct node_io_peer *step_io_peer(const struct step *step, uint64_t id)
{
    const struct node_io_peer *peers = step->config.io_peers;
    size_t from = 0;
    size_t to = step->config.io_peers_count;
    while (from < to) {
        const size_t middle = (from + to) / 2;
        if (peers[middle].id == id)
            return &peers[middle];
        if (peers[middle].id && peers[middle].id < id)
            from = middle + 1;
        else
            to = middle;
    }
    return NULL;
}

/* Estimates the peer's wall clock as the time that it last reported plus the monotonic time that
 * has passed since. A jump of this machine's wall clock therefore affects the result at once. */
int64_t step_wall_clock_ahead_ms(const struct step *step, const struct node_io_peer *peer)
{
    return peer->wall_ms + (int64_t)(step->now_ms - peer->wall_received_ms) - step->own_wall_ms;
}

bool step_peer_is_up(const struct step *step, uint64_t id)
{
    const struct node_io_peer *peer = step_io_peer(step, id);
    return id == step->config.id || (peer && peer->up);
}

uint64_t step_unheard_ms(const struct step *step, uint64_t id)
{
    const struct node_io_peer *peer = step_io_peer(step, id);
    return peer && peer->heard_ms && step->now_ms >= peer->heard_ms + LIMIT_SILENT_MS
               ? step->now_ms - peer->heard_ms
               : 0;
}

/* The deadline only ever moves earlier. A timer that fires needlessly costs one step, which is
 * cheaper than resetting it for each request. */
void step_arm_timer(struct step *step, uint64_t at_ms)
{
    if (!at_ms || (step->timer_at_ms && step->timer_at_ms <= at_ms))
        return;
    step->timer_at_ms = at_ms;
}

void step_set_timer(struct step *step)
{
    struct node_action action = {.type = NODE_ACTION_TIMER, .timer = {step->timer_at_ms}};
    if (step->timer_at_ms && step->timer_at_ms != step->timer_set_ms)
        step_emit(step, &action);
    step->timer_set_ms = step->timer_at_ms;
}

void step_forget_timer(struct step *step)
{
    step->timer_at_ms = step->timer_set_ms = 0;
}

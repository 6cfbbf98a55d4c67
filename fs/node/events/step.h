/*
 * The context of a step, that is, of one call of node_step(): the current time, the free disk
 * space, and the sink for actions. Each part of the node has a pointer to it, and emits actions in
 * the order in which the I/O layer must carry them out.
 */
#ifndef FS_NODE_EVENTS_STEP_H
#define FS_NODE_EVENTS_STEP_H

#include "events.h"

struct step {
    struct node_limits limits;
    struct node_config config;
    /* These come from the event of the current step. */
    uint64_t now_ms;
    int64_t own_wall_ms; /* wall-clock time according to this machine */
    int64_t wall_ms;     /* wall-clock time according to the cluster (rule C29) */
    uint64_t log_room;
    uint64_t snapshot_room;
    bool log_grows;
    bool snapshot_grows;
    node_sink *sink;
    void *context;

    uint64_t timer_at_ms;  /* the earliest deadline requested, or 0 */
    uint64_t timer_set_ms; /* the deadline of the last NODE_ACTION_TIMER */
    bool started;          /* NODE_EVENT_START has been received */
    /* The node is replaying the log for a live restart, and must not begin a session. */
    bool catches_up;
    bool failed; /* the node has stopped permanently */
};

static inline void step_emit(struct step *step, const struct node_action *action)
{
    step->sink(step->context, action);
}

static inline void step_notice(struct step *step, struct node_notice notice)
{
    step_emit(step, &(struct node_action){.type = NODE_ACTION_NOTICE, .notice = notice});
}

static inline uint32_t step_election_ms(const struct step *step)
{
    return step->config.election_ms ? step->config.election_ms : NODE_ELECTION_MS_DEFAULT;
}

static inline uint32_t step_heartbeat_ms(const struct step *step)
{
    return step->config.heartbeat_ms ? step->config.heartbeat_ms : NODE_HEARTBEAT_MS_DEFAULT;
}

static inline uint32_t step_max_drift_permille(const struct step *step)
{
    return step->config.max_drift_permille ? step->config.max_drift_permille
                                           : NODE_MAX_DRIFT_PERMILLE_DEFAULT;
}

/* Stops the node permanently. `reason` must be a static string. */
void step_fail(struct step *step, const char *reason);
/* Stops the node permanently, because another daemon is running under this node's identity. */
void step_fence(struct step *step);
/* Stops the node permanently, because the log has commands from this node's session that the node
 * never sent. That means that this machine was rolled back or cloned. */
void step_fail_outdated(struct step *step);
/* Stops the node, because the voters have lost entries that it has applied. The daemon's next start
 * replaces them with the leader's. */
void step_fail_diverged(struct step *step);

/* Returns what the I/O layer knows about the node `id`, or NULL if it knows nothing. */
const struct node_io_peer *step_io_peer(const struct step *step, uint64_t id);
/* Returns how far a peer's wall clock is ahead of this machine's. The peer must have reported its
 * time. */
int64_t step_wall_clock_ahead_ms(const struct step *step, const struct node_io_peer *peer);
/* Whether `id` is this node, or a peer that is connected and was heard from recently. */
bool step_peer_is_up(const struct step *step, uint64_t id);
/* Returns the time since the last message from the node `id`, or 0 if that is less than
 * LIMIT_SILENT_MS. */
uint64_t step_unheard_ms(const struct step *step, uint64_t id);

/* step_arm_timer() requests a TIMER no later than `at_ms`, and ignores 0. At the end of the step,
 * step_set_timer() emits one action for the earliest request. */
void step_arm_timer(struct step *step, uint64_t at_ms);
void step_set_timer(struct step *step);
/* Clears the requested deadline. Call this when the timer has fired. */
void step_forget_timer(struct step *step);

static inline bool step_lacks_fencer(const struct step *step)
{
    return step->config.io_counts && step->config.io_counts->lacks_fencer;
}

#endif

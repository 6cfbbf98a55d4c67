/* Effects report what a command did apart from producing its result. For example, releasing a lock
 * ends one claim and may grant the lock to a waiter on another node. lock_table_apply() passes each
 * effect to a callback. */
#ifndef FS_STATE_EFFECTS_H
#define FS_STATE_EFFECTS_H

#include "fs/wire/command.h"

struct manual_view;

enum effect_type {
    EFFECT_GRANTED = 1, /* a waiter became a claim */
    EFFECT_DROPPED,     /* a waiter left the queue without a claim */
    EFFECT_ENDED,       /* a claim ended */
    EFFECT_DELAYED,     /* a delay began */
    EFFECT_REVOKED,     /* a claim was revoked; its node must send LOSE */
    EFFECT_DEADLOCK, /* a waiter closes a cycle, see Deadlocks; reported once, when it is queued */
    EFFECT_DOWNGRADED,       /* an exclusive flock claim has become shared */
    EFFECT_LOCKFILE_REMOVED, /* by expiry or by force; `name` is its path */
    EFFECT_KEPT, /* a claim has become manual, or was renewed: see locks/manual_claims.h */
    /* The next two concern no claim, and have only `job` and `run`. A run that ended with its claim
     * is reported a second time if its node later reports another end. */
    EFFECT_RUN_ENDED,
    EFFECT_FORGOT, /* a job is removed: by FORGET_JOB, or to make room for another */
};

enum effect_cause {
    CAUSE_NONE = 0,
    CAUSE_RELEASED,    /* its handle was closed or unlocked */
    CAUSE_CONVERTED,   /* its handle asked for the other mode */
    CAUSE_UNLINKED,    /* its file was unlinked */
    CAUSE_CANCELLED,   /* its request was cancelled */
    CAUSE_INCARNATION, /* its daemon was restarted */
    CAUSE_FORCED,      /* it was revoked, and LOSE, an expiry or DECLARE_DEAD followed */
    CAUSE_LOST,        /* its lease ran out by its node's clock: LOSE */
    CAUSE_EXPIRED,     /* its lease ran out by the leader's clock */
    CAUSE_TIME_OVER,   /* it was manual, and its time is over */
    CAUSE_KILLED,      /* it was a lockfile, and lockfs has killed its holder (rule C30) */
    CAUSE_STOPPED,     /* its daemon was stopped: LOSE */
    CAUSE_CONTAINER,   /* it was a lockfile, and the PID namespace of its holder has ended */
};

/* Something that a command did beyond its result, such as granting another node's waiter. */
struct effect {
    enum effect_type type;
    enum effect_cause cause; /* of ENDED and DROPPED */
    uint64_t node;
    uint64_t incarnation; /* of its session */
    uint64_t handle;
    uint64_t seq;   /* of the ACQUIRE */
    uint64_t token; /* of GRANTED, ENDED, REVOKED */
    uint64_t delay; /* DELAYED: the id of the delay */
    uint64_t owner; /* of an fcntl claim */
    uint32_t ttl_ms;
    bool already_held; /* GRANTED: the lock was already held, and nothing new was granted */
    bool converted;    /* GRANTED, by fcntl: it replaces another claim of its owner */
    uint64_t lock;
    struct span name; /* of the file */
    uint32_t uid;
    uint32_t account;
    enum claim_kind kind;
    enum claim_mode claim_mode;
    struct process process;
    uint32_t shown_pid; /* the opener, if lists and messages name it instead; else 0 */
    struct label label;
    struct span set_aside;            /* LOCKFILE_REMOVED: its new name; empty: it has none */
    bool unclean;                     /* ENDED: in a way that begins a delay, if the lock has one */
    const struct manual_view *manual; /* NULL unless the claim is manual; then `node` is 0 */
    /* By the leaders' clocks, for statistics. ENDED: when it was granted; GRANTED: when it was
     * queued. */
    int64_t since_ms;
    const struct job *job; /* see jobs/jobs.h */
    const struct run *run;
};

/* The process that lists and messages name. Its `start` has no meaning. */
static inline struct process effect_shown_process(const struct effect *effect)
{
    struct process shown = effect->process;
    if (effect->shown_pid)
        shown.pid = effect->shown_pid;
    return shown;
}

/* Called during lock_table_apply(), which must not be called again meanwhile. `effect` is valid
 * during the call. */
typedef void effect_sink(void *context, const struct effect *effect);

#endif

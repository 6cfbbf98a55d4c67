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
    EFFECT_REVOKED,     /* a claim was revoked; its node must confirm that by sending LOSE */
    EFFECT_DEADLOCK,    /* a waiter closes a cycle of waits; reported once, when it is queued */
    EFFECT_DOWNGRADED,  /* an exclusive flock claim has become shared */
    EFFECT_LOCKFILE_REMOVED, /* a lockfile expired or was broken; `name` is its path */
    EFFECT_KEPT,             /* `lockfs lock` has turned a claim into a manual one, or renewed it */
    /* The next two types concern jobs, and set only `job` and `run`. A run that ended together with
     * its claim is reported a second time if its node later reports a different outcome. */
    EFFECT_RUN_ENDED,
    EFFECT_FORGOT, /* a job was deleted, by FORGET_JOB or to make room for another */
};

/* Why a claim, a waiting request or a lockfile has ended. */
enum effect_cause {
    CAUSE_NONE = 0,
    CAUSE_RELEASED, /* the handle was closed or unlocked */
    /* A later request of the same owner has replaced the claim, or the lockfile has become an
     * ordinary file. */
    CAUSE_CONVERTED,
    CAUSE_UNLINKED,    /* the file was unlinked */
    CAUSE_CANCELLED,   /* the request was cancelled */
    CAUSE_INCARNATION, /* the holder's daemon began a new session */
    CAUSE_FORCED,      /* the claim was revoked, and then ended by LOSE, expiry or DECLARE_DEAD */
    CAUSE_LOST,        /* the lease expired by the node's own clock, and it sent LOSE */
    CAUSE_EXPIRED,     /* the lease expired by the leader's clock */
    CAUSE_TIME_OVER,   /* a manual claim reached the end of its duration */
    CAUSE_KILLED,      /* lockfs has killed the holder of the lockfile */
    CAUSE_STOPPED,     /* the holder's daemon was stopped, and sent LOSE */
    CAUSE_CONTAINER,   /* the PID namespace of the lockfile's holder has ended */
};

/* Something that a command did beyond its result, such as granting another node's waiter. */
struct effect {
    enum effect_type type;
    enum effect_cause cause; /* ENDED, DROPPED: why the claim or wait has ended */
    uint64_t node;
    uint64_t incarnation; /* with `node`, identifies the session of the claim or waiter */
    uint64_t handle;
    uint64_t seq;   /* sequence number of the ACQUIRE that requested the claim */
    uint64_t token; /* GRANTED, ENDED, REVOKED: the claim's token */
    uint64_t delay; /* DELAYED: the id of the delay */
    uint64_t owner; /* the lock owner of an fcntl claim */
    uint32_t ttl_ms;
    bool already_held; /* GRANTED: the lock was already held, and nothing new was granted */
    bool converted;    /* GRANTED by fcntl: replaces another claim of the same owner */
    uint64_t lock;
    struct span name; /* name of the file in `lock` */
    uint32_t uid;
    uint32_t account;
    enum claim_kind kind;
    enum claim_mode claim_mode;
    struct process process;
    /* PID of the process that opened the file, to be displayed instead of `process`; 0: display
     * `process`. */
    uint32_t shown_pid;
    struct label label;
    struct span set_aside; /* LOCKFILE_REMOVED: its new name, if it was only renamed */
    bool unclean; /* ENDED: the claim was lost, not released, so the lock's `.delay` applies */
    /* Set only for a manual claim (`lockfs lock`), whose `node` is 0. */
    const struct manual_view *manual;
    /* ENDED: when the claim was granted. GRANTED: when the request was queued. This is a wall-clock
     * time from the log, for statistics. */
    int64_t since_ms;
    const struct job *job; /* RUN_ENDED, FORGOT: the job concerned */
    const struct run *run;
};

/* Returns the process to show in listings and messages. Its `start` is meaningless. */
static inline struct process effect_shown_process(const struct effect *effect)
{
    struct process shown = effect->process;
    if (effect->shown_pid)
        shown.pid = effect->shown_pid;
    return shown;
}

/* Receives each effect during lock_table_apply(), and must not call that function again. `effect`
 * is valid only during the call. */
typedef void effect_sink(void *context, const struct effect *effect);

#endif

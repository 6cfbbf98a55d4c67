/*
 * Simulation of fencing, which pauses or kills a lock holder before its lease runs out (rule C30).
 * A fence is the record by which the node asks the fencer to watch one holder.
 *
 * In the profile `fences` the callers are "workers": unmodified programs that take a lock and work
 * until they release it, unless they are paused or killed. With --fence the nodes of other profiles
 * also get a fencer, which sends its usual reports but stops no caller.
 *
 *   fencer.c          implements fs/node/events/fence.h, using only the fences that the node
 * publishes callers_fences.c  the workers, and the faults that get them paused oracles_fences.c the
 * safety checks
 */
#ifndef TESTS_SIM_FENCES_H
#define TESTS_SIM_FENCES_H

#include "fs/node/node.h"
#include "sim.h"

enum {
    WORKERS = 4,        /* concurrent workers on each machine */
    WORKER_PARTS = 3,   /* byte ranges of a file that fcntl locks separately */
    WORKER_HANDLES = 2, /* the most handles that a worker has open on its file */
};

enum worker_manner {
    WORKS_BY_FLOCK,
    WORKS_BY_FCNTL, /* other threads keep working while one thread changes the locks */
    WORKS_GUARDED,  /* runs under `lockfs run`, which may fail to stop it */
    WORKS_BY_EXCL,
    WORKS_BY_LOCKFILE,
    WORKS_AS_BREAKER, /* takes no lock, but breaks the locks of others */
};

/* Whether the fencer can find and pause a worker. It cannot stop hidden or exempt workers, so those
 * work only for as long as the node has promised that their lease lasts. With a lockfile, a hidden
 * worker stands for a spared process, and an exempt one writes no PID. Both work without limit. */
enum worker_reach {
    REACH_TRACEABLE,
    REACH_UNTRACEABLE,
    REACH_HIDDEN,
    REACH_EXEMPT, /* has opted out of fencing with LOCKFS_IOC_ON_LOSS */
};

enum worker_state {
    WORKER_NONE,
    WORKER_RUNS,
    WORKER_PAUSED,
    WORKER_ENDED, /* has exited, but its files are not closed yet */
};

enum worker_step {
    WORKER_OPENS,
    WORKER_LOCKS,
    WORKER_HOLDS,
    WORKER_LINGERS, /* still runs, but has released its lock or never got one */
};

struct worker {
    enum worker_state state;
    enum worker_step step;
    enum worker_manner manner;
    enum worker_reach reach;
    struct process process;
    unsigned file;
    size_t script; /* its number in the profile `pid-files`, where `file` is a name of that; or 0 */
    uint64_t inode;
    uint64_t handles[WORKER_HANDLES];
    uint32_t slot;          /* slot of its request in flight, or 0 */
    enum node_flock wanted; /* mode that this request asks for, on the parts `first` to `last` */
    unsigned first, last;
    enum node_flock modes[WORKER_PARTS]; /* lock mode that it relies on for each part, or 0 */
    bool is_unsure;                      /* a request has failed, but may still take effect */
    bool is_ahead;                       /* its last request was answered before being committed */
    bool has_lost;                       /* a claim that the worker relies on has ended */
    bool is_broken;     /* an operator has taken its lockfile, although it cannot be stopped */
    bool may_be_killed; /* there is a legitimate reason to kill it, such as an expiry */
    uint64_t until_us;  /* when the worker leaves its current step */
    uint64_t promised_us;
};

struct fencer_row {
    struct fence fence;
    bool is_paused;
    uint64_t seen_ms;         /* when the oracle last looked at the row */
    uint64_t waited_ms;       /* how long the node has run since `doubted_ms` */
    struct fence_report last; /* the last report sent; its outcome is 0 if there was none */
    /* When the node began to wait for the report of a pause, because the lease ran out. */
    uint64_t doubted_ms;
    int64_t doubted_heard_ms;
    bool is_checked;           /* the oracles have already seen this row */
    int64_t reported_heard_ms; /* `heard_ms` of the last pause reported to the node */
};

/* The fencer and the workers of one machine. They survive a crash of its node. */
struct fencer {
    struct fencer_row *rows;
    size_t rows_count, rows_capacity;
    int64_t heard_ms;
    uint64_t due_us; /* next wake-up; 0: sleep until the node publishes something */
    /* The node's actions wait here until the step that produced them is committed. */
    struct staged_action {
        struct node_action action;
        struct fence fence;
    } * staged;
    size_t staged_count, staged_capacity;
    struct fence_report *reports; /* reports not yet delivered to the node */
    size_t reports_count, reports_capacity;
    struct fence_report old; /* an earlier report, which may be delivered again at any time */
    struct worker workers[WORKERS];
    uint64_t lock_inode; /* inode of the workers' lock directory; 0: not looked up yet */
};

/* fencer.c */
struct fencer *fencer_of(const struct server *server);
/* Called for each action of the node. Returns true if the action concerns only the fencer. */
bool fencer_takes(struct server *server, const struct node_action *action);
void fencer_step_committed(struct server *server);
void fencer_event(struct server *server, const struct event *event);
void fencer_deliver_reports(struct server *server);
void fencer_dies(struct server *server);
void fencer_mount_ended(struct server *server);
/* Hands the fences of lockfile holders to the node of a newly started daemon. */
void fencer_daemon_starts(struct server *server);
void fencer_destroy(struct server *server);
/* Returns the living worker that a fence describes, even if it is hidden from the fencer, or
 * NULL. */
struct worker *fencer_worker_of(const struct server *server, const struct fence *fence);

/* callers_fences.c */
void workers_act(struct server *server);
void workers_reply(struct server *server, unsigned number, enum node_op op,
                   const struct node_reply *reply);
bool workers_is_alive(const struct server *server, const struct process *process);
bool workers_have_open(const struct server *server, uint64_t handle);
void workers_daemon_gone(struct server *server);
void workers_strike(struct server *server);
/* Lets a request reach the leader, but makes its server learn the result late, or from a
 * snapshot. */
void workers_hide_result(struct server *server);
/* Returns the inode that currently has the name of the worker's lockfile, or 0. */
uint64_t worker_look_up(const struct lock_table *table, const struct worker *worker);
bool worker_relies(const struct worker *worker);
bool worker_lives(const struct worker *worker);
bool worker_has_handle(const struct worker *worker, uint64_t handle);

/* oracles_fences.c */
/* Checks mutual exclusion. Called whenever a worker starts or continues to rely on a lock. */
void oracle_works_alone(struct server *server, const struct worker *worker);
void oracle_stopped_in_time(struct server *server, const struct worker *worker,
                            const struct fence *fence);
bool oracle_is_working(const struct sim *sim, const struct worker *worker);
/* Records that the workers with this handle may now be killed. Handle 0 means all workers of the
 * machine. */
void oracle_may_kill(struct server *server, uint64_t handle);
void oracle_may_kill_pid_owner(struct sim *sim, uint64_t inode);
void oracle_fences_effect(struct sim *sim, const struct effect *effect);
void oracle_killed(struct server *server, const struct worker *worker, enum fence_cause cause);
/* Checks the published fences after a step of the node. With `is_followed`, more steps follow in
 * the same turn, so unused fences need not be gone yet. */
void oracle_fences(struct server *server, bool is_followed);
bool oracle_no_fences_left(struct sim *sim, char *ret_why, size_t why_size);

#endif

/*
 * Fencing (rule C30). In the profile `fences`, the callers are *workers*: unmodified programs that
 * take a lock and work until they give it back, unless they are paused or killed. With --fence, the
 * nodes of other profiles have a fencer too, which reports as usual but stops nobody.
 *
 *     fencer.c          has the duties of fs/step/fence.h, and knows only the published rows
 *     callers_fences.c  the workers, and the faults that pause them
 *     oracles_fences.c  what must hold
 */
#ifndef TESTS_SIM_FENCES_H
#define TESTS_SIM_FENCES_H

#include "fs/node.h"
#include "sim.h"

enum {
    WORKERS = 4,        /* of a machine at a time */
    WORKER_PARTS = 3,   /* of a file, which fcntl locks separately */
    WORKER_HANDLES = 2, /* that one has of its file */
};

enum worker_manner {
    WORKS_BY_FLOCK,
    WORKS_BY_FCNTL, /* with threads that go on working while one of them changes the locks */
    WORKS_GUARDED,  /* as under `lockfs run`, whose guard may fail to end the command */
    WORKS_BY_EXCL,
    WORKS_BY_LOCKFILE,
    WORKS_AS_BREAKER, /* takes no lock, but breaks that of others */
};

/* What the fencer can do with a worker. The last two work only within a promised lease. */
enum worker_reach {
    REACH_TRACEABLE,
    REACH_UNTRACEABLE,
    REACH_HIDDEN,
    REACH_EXEMPT, /* by LOCKFS_IOC_ON_LOSS */
};

enum worker_state {
    WORKER_NONE,
    WORKER_RUNS,
    WORKER_PAUSED,
    WORKER_ENDED, /* its files are still to be closed */
};

enum worker_step {
    WORKER_OPENS,
    WORKER_LOCKS,
    WORKER_HOLDS,
    WORKER_LINGERS, /* it has given its lock back, or got none, and does something else */
};

struct worker {
    enum worker_state state;
    enum worker_step step;
    enum worker_manner manner;
    enum worker_reach reach;
    struct process process;
    unsigned file;
    uint64_t inode;
    uint64_t handles[WORKER_HANDLES];
    uint32_t slot;          /* of its request under way; 0: none */
    enum node_flock wanted; /* by that request, for the parts `first` to `last` */
    unsigned first, last;
    enum node_flock modes[WORKER_PARTS]; /* on which it relies; 0: none */
    bool is_unsure;                      /* a request has failed, but may still take effect */
    bool is_ahead;                       /* its last request was answered before its commit */
    bool has_lost;                       /* a claim on which it relies */
    bool may_be_killed;                  /* something has happened that rule C30 names as a cause */
    uint64_t until_us;                   /* of its step */
    uint64_t promised_us;
};

struct fencer_row {
    struct fence fence;
    bool is_paused;
    uint64_t seen_ms;         /* when the oracle last looked at the row */
    uint64_t waited_ms;       /* for how long the node has run since the doubt began */
    struct fence_report last; /* an outcome of 0: none */
    uint64_t doubted_ms; /* since when the node knows of no pause, although the lease is over */
    int64_t doubted_heard_ms;
    bool is_checked;       /* the oracles have seen it before */
    int64_t told_heard_ms; /* of the last pause that the node was told of */
};

/* These belong to a machine, and outlive its node. */
struct fencer {
    struct fencer_row *rows;
    size_t rows_count, rows_capacity;
    int64_t heard_ms;
    uint64_t due_us; /* 0: it sleeps until the node publishes something */
    /* The actions of a step count once it is committed. */
    struct staged_action {
        struct node_action action;
        struct fence fence;
    } * staged;
    size_t staged_count, staged_capacity;
    struct fence_report *reports; /* on their way to the node */
    size_t reports_count, reports_capacity;
    struct fence_report old; /* is repeated at any time */
    struct worker workers[WORKERS];
    uint64_t lock_inode; /* of the lock that workers use; 0: not looked up */
};

/* fencer.c */
struct fencer *fencer_of(const struct server *server);
/* Is shown each action. Returns true if that was meant only for the fencer. */
bool fencer_takes(struct server *server, const struct node_action *action);
void fencer_step_committed(struct server *server);
void fencer_event(struct server *server, const struct event *event);
void fencer_deliver_reports(struct server *server);
void fencer_dies(struct server *server);
void fencer_mount_ended(struct server *server);
/* Passes the fences of lockfiles to the node of a new daemon. */
void fencer_daemon_starts(struct server *server);
void fencer_destroy(struct server *server);
/* The worker that a fence describes, even if the fencer cannot find it; NULL: none lives. */
struct worker *fencer_worker_of(const struct server *server, const struct fence *fence);

/* callers_fences.c */
void workers_act(struct server *server);
void workers_told(struct server *server, unsigned number, enum node_op op,
                  const struct node_reply *reply);
bool workers_is_alive(const struct server *server, const struct process *process);
bool workers_have_open(const struct server *server, uint64_t handle);
void workers_daemon_gone(struct server *server);
void workers_strike(struct server *server);
/* The inode that has the name of its lockfile; 0: none. */
uint64_t worker_look_up(const struct lock_table *table, const struct worker *worker);
bool worker_relies(const struct worker *worker);
bool worker_lives(const struct worker *worker);
bool worker_has_handle(const struct worker *worker, uint64_t handle);

/* oracles_fences.c */
/* Is called whenever a worker begins to rely on a lock, or goes on doing so. */
void oracle_works_alone(struct server *server, const struct worker *worker);
void oracle_stopped_in_time(struct server *server, const struct worker *worker,
                            const struct fence *fence);
bool oracle_is_working(const struct sim *sim, const struct worker *worker);
/* Notes that the workers with this handle may be killed; 0: all of the machine. */
void oracle_may_kill(struct server *server, uint64_t handle);
void oracle_may_kill_signer(struct sim *sim, uint64_t inode);
void oracle_fences_effect(struct sim *sim, const struct effect *effect);
void oracle_killed(struct server *server, const struct worker *worker, enum fence_cause cause);
/* Checks the rows after a step. If it `is_followed`, unused fences may still be among them. */
void oracle_fences(struct server *server, bool is_followed);
bool oracle_no_fences_left(struct sim *sim, char *ret_why, size_t why_size);

#endif

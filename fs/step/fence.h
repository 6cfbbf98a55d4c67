/*
 * Fencing (rule C30): a program whose lock is in doubt is paused. It goes on if the lock is still
 * its own, and is killed if not.
 *
 * The node keeps a table with a *fence* for each holder, and publishes its changes as actions. The
 * *fencer* is the edge that finds the processes behind a fence, its *job*, and stops them. It must
 * also work while no server runs, so it gets no order to pause or resume, but asks fence_verdict().
 * Its duties:
 *  1. Know of a fence before the holder gets the reply of the same step.
 *  2. Never combine the time of a NODE_ACTION_FENCE_LEASE with rows that are older than that
 * action.
 *  3. Let a process run only while no fence with the verdict PAUSE or KILL has it in its job. A
 * fence that has left the table has the verdict RUN.
 *  4. Stop all processes of a job before killing the first, whose end may release the lock.
 *  5. Report each outcome by NODE_EVENT_FENCED. Repeat FENCE_PAUSED for each new `heard_ms`, and
 * the last outcome of each fence for a server that has taken over. Repetitions do no harm.
 *  6. When the mount ends, and at the latest before the next daemon starts its node, kill the jobs
 * of all claims. Pass the fences of lockfiles to node_add_fence() instead.
 *
 * Processes of different versions share these structures, so their layout never changes.
 */
#ifndef FS_STEP_FENCE_H
#define FS_STEP_FENCE_H

#include "fs/wire/command.h"

/* Which processes hold a lock. A job is these and what they have started: see fence/. */
enum fence_kind {
    FENCE_OPEN_FILE = 1, /* by flock or O_EXCL: those that have the open file */
    /* By fcntl: the locker, while it has the file open; with a closer, as FENCE_OPEN_FILE. */
    FENCE_LOCKER,
    /* By LOCKFS_ON_LOSS_PAUSE: the children of the locker; after its death, those of the opener
     * that are younger than it. The opener and the locker watch over them, and are not in the job.
     */
    FENCE_COMMAND,
    FENCE_LOCKFILE, /* the first of `processes` that lives */
};

/* Why a job is killed. */
enum fence_cause {
    FENCE_NO_CAUSE = 0,
    FENCE_LOCK_LOST,
    FENCE_LOCK_BROKEN,
    FENCE_DAEMON_STOPS,
    /* The fencer finds these by itself. */
    FENCE_CANNOT_PAUSE,
    FENCE_DAEMON_DIED,
    FENCE_FENCER_DIED,
};

enum { FENCE_CAUSES = FENCE_FENCER_DIED + 1 };

/* The places in `processes` of a fence for a claim. The closer is the locker, once the lock has
 * outlasted a close(2) by it. Only that shows an OFD lock, which belongs to the open file. */
enum { FENCE_OPENER_AT, FENCE_LOCKER_AT, FENCE_CLOSER_AT };
/* The places in `users`. The owner of a lockfile may break it. */
enum { FENCE_HOLDER_AT, FENCE_LOCK_OWNER_AT, FENCE_FILE_OWNER_AT, FENCE_USERS };

struct fence {
    uint64_t id;    /* no other fence of this boot has it; 0: the row is free */
    uint32_t kind;  /* enum fence_kind */
    uint32_t cause; /* enum fence_cause; once it is set, it stays */
    /* The lock is certain for this long after `heard_ms`. The job is paused `margin_ms` earlier. */
    uint32_t lease_ms;
    uint32_t margin_ms;
    uint64_t lock;   /* the id of the lock, or of the top directory of an ordinary file */
    uint64_t inode;  /* the st_ino of the file */
    uint64_t handle; /* of a claim; for a lockfile, a hash that identifies it */
    uint64_t token;  /* the first one under this fence; 0 for a lockfile */
    struct process_id processes[LIMIT_HOLDER_PROCESSES]; /* a pid of 0: none, or unknown */
    /* A job has only processes that each of these users may signal: the holder's user, and those
     * who could bring about a loss. Unused places have 0, as root may signal all. */
    uint32_t users[FENCE_USERS];
    uint32_t account;                  /* in whose share the reports count (rule C17) */
    char path[LIMIT_FENCE_PATH_BYTES]; /* below the mount point, for messages; it may be cut */
};

/* A file that is open on this node, whether it holds a claim or not. The kernel does not tell which
 * descriptor is which handle, so the fencer needs these to tell a holder from a waiter. */
struct fence_open_file {
    uint64_t handle; /* 0: the row is free */
    uint64_t inode;
    struct process_id opener;
    struct process_id locker; /* the last process that has asked for a lock through it */
};

enum fence_verdict {
    FENCE_RUN,
    FENCE_PREPARE, /* the job runs, but it is time to search for its processes */
    FENCE_PAUSE,
    FENCE_KILL,
};

/* Times are those of clock_ms(), and may be negative after a pause of the machine (rule C2). */
struct fence_times {
    int64_t now_ms;
    int64_t heard_ms; /* of the last NODE_ACTION_FENCE_LEASE */
};

/* What is to be done with the job now. `ret_until_ms` gets the time at which that changes unless
 * the node publishes something; INT64_MAX: never. */
enum fence_verdict fence_verdict(const struct fence *fence, const struct fence_times *times,
                                 int64_t *ret_until_ms);

/* A cause as one word, and as a clause for messages. */
const char *fence_cause_name(enum fence_cause cause);
const char *fence_cause_text(enum fence_cause cause);

/* Why a process is left out of a job. These numbers are stored in the history. */
enum fence_spared {
    SPARED_NOT = 0,
    SPARED_RIGHTS,    /* one of the fence's users may not signal it */
    SPARED_SHELL,     /* an interactive shell, or a terminal server such as tmux */
    SPARED_SYSTEM,    /* lockfsd, or process 1 */
    SPARED_HIDDEN,    /* /proc does not show it */
    SPARED_NOT_FOUND, /* the job has no process at all */
};

/* The reason as one word, and as a clause for messages. */
const char *fence_spared_name(enum fence_spared why);
const char *fence_spared_text(enum fence_spared why);

enum fence_outcome {
    FENCE_PAUSED = 1, /* no process of the job can run; with a `count` of 0, none was found */
    FENCE_RESUMED,
    FENCE_KILLED, /* no process of the job will run again; `count` may be 0 */
};

struct fence_report {
    uint32_t row;
    struct fence fence; /* as the fencer has read it; for FENCE_KILLED, with the cause */
    enum fence_outcome outcome;
    int64_t heard_ms; /* on which the verdict was based */
    uint32_t count;   /* of the job's processes */
    /* The first of them, holders before their descendants: at most LIMIT_FENCE_NAMED. */
    uint32_t named;
    struct process processes[LIMIT_FENCE_NAMED];
    enum fence_spared why_spared;
    struct process spared; /* the first process that was left out; a pid of 0: none */
};

#endif

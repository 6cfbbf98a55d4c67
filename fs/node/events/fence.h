/*
 * The interface between the node and the fencer (rule C30). Fencing pauses a lock's holder when the
 * node's lease is about to run out. The holder is resumed if the lock turns out to be still its
 * own, and is killed otherwise.
 *
 * The node keeps a table with one *fence* for each holder, and publishes changed rows as actions.
 * The *fencer* is a separate process that finds the holder and its descendants, the fence's
 * *process tree*, and stops them. It must also work while the daemon's worker is dead, so it does
 * not wait for orders to pause or resume, but calls fence_verdict() itself. Its duties:
 *
 * 1. Know of a fence before the holder gets the reply that was emitted in the same step.
 * 2. Never combine the time in a NODE_ACTION_FENCE_LEASE with rows that are older than that action.
 * 3. Let a process run only while it is in the process tree of no fence whose verdict is PAUSE or
 *    KILL. A fence that has left the table has the verdict RUN.
 * 4. Stop all processes of a tree before killing any, because the first exit may release the lock.
 * 5. Report each outcome with NODE_EVENT_FENCED. Repeat FENCE_PAUSED for each new `heard_ms`, and
 *    repeat the last outcome of each fence after a live restart. Duplicate reports do no harm.
 * 6. Kill the process trees of all claims when the mount ends, or at the latest before the next
 *    daemon starts its node. Pass the fences of lockfiles to node_add_fence() instead.
 *
 * Processes of different lockfs versions share these structures, so their layout must never change.
 */
#ifndef FS_NODE_EVENTS_FENCE_H
#define FS_NODE_EVENTS_FENCE_H

#include "fs/wire/command.h"

/* How the fencer determines the holders of a lock. The *opener* is the process that opened the
 * file, and the *locker* is the one that requested the lock. */
enum fence_kind {
    /* Flock or O_EXCL: the holders are all processes that share the open file. */
    FENCE_OPEN_FILE = 1,
    /* An fcntl lock is held by the locker, as long as it has the file open. If FENCE_CLOSER_AT is
     * set, the lock is treated like FENCE_OPEN_FILE. */
    FENCE_LOCKER,
    /* With LOCKFS_ON_LOSS_PAUSE, as `lockfs run` uses it, the holders are the locker's children.
     * After the locker's death, they are the opener's children that are younger than the locker.
     * The opener and the locker supervise the holders, and are not stopped themselves. */
    FENCE_COMMAND,
    /* The holder of a lockfile is the first of the fence's `processes` that is still alive. */
    FENCE_LOCKFILE,
};

/* Why a process tree is killed. */
enum fence_cause {
    FENCE_NO_CAUSE = 0,
    FENCE_LOCK_LOST,
    FENCE_LOCK_BROKEN,
    FENCE_DAEMON_STOPS,
    /* The remaining causes are detected by the fencer, not by the node. */
    FENCE_CANNOT_PAUSE,
    FENCE_DAEMON_DIED,
    FENCE_FENCER_DIED,
};

enum { FENCE_CAUSES = FENCE_FENCER_DIED + 1 };

/* Indexes into `processes` in the fence of a claim. If the locker calls close(2) and the lock
 * survives, the node copies the locker to FENCE_CLOSER_AT. That is the only way to recognize an OFD
 * lock, which belongs to the open file and not to a process. */
enum { FENCE_OPENER_AT, FENCE_LOCKER_AT, FENCE_CLOSER_AT };

/* The users whose rights limit a process tree. The process that took the lock is stopped whoever it
 * belongs to. Any other process is stopped if the effective or the real user with which the lock
 * was taken may signal it. */
struct fence_users {
    uint32_t effective;
    /* If this is not 0, an ordinary user has ordered the kill, and so only processes that this user
     * may signal are stopped. That applies even to the one that took the lock, which may have
     * become another user's since then, as by running sudo(8). */
    uint32_t breaker;
    /* See real_uid_or(). It is 0 if both users are the same, because the fencer of release 0.12.0
     * would take it for a further restriction. */
    uint32_t real_user;
};

static inline struct fence_users fence_users_of(uint32_t uid, uint32_t real_user)
{
    return (struct fence_users){.effective = uid,
                                .real_user = real_uid_or(real_user, uid) == uid ? 0 : real_user};
}

struct fence {
    /* Identifies the fence, and is unique until the machine reboots. It is 0 if the row is free. */
    uint64_t id;
    uint32_t kind; /* a value of enum fence_kind */
    /* Why the process tree must be killed (enum fence_cause), or 0 if no kill is due. Once set, it
     * is never cleared. */
    uint32_t cause;
    /* The lock is guaranteed for `lease_ms` after `heard_ms`, the time at which the node sent its
     * last confirmed lease renewal. The process tree is paused `margin_ms` before the lease
     * ends. */
    uint32_t lease_ms;
    uint32_t margin_ms;
    uint64_t lock;  /* the id of the lock, or of the top directory of an ordinary file */
    uint64_t inode; /* the st_ino of the file */
    /* The handle of the claim's open file, or a hash that identifies the lockfile. */
    uint64_t handle;
    uint64_t token; /* the token of the first claim with this fence; 0 for a lockfile */
    /* The processes from which the fencer finds the holders, as enum fence_kind describes. An
     * element's pid is 0 if it is unused or unknown. */
    struct process_id processes[LIMIT_HOLDER_PROCESSES];
    struct fence_users users;
    uint32_t account; /* the user whose quota is charged for the reports (rule C17) */
    /* The path of the locked file, for use in messages. It is relative to the mount point, and may
     * be truncated. */
    char path[LIMIT_FENCE_PATH_BYTES];
};

static inline uint32_t fence_real_uid(const struct fence *fence)
{
    return real_uid_or(fence->users.real_user, fence->users.effective);
}

/* A file that is open on this node, with or without a claim. The kernel does not reveal which
 * descriptor belongs to which FUSE handle, so the fencer needs these records to distinguish holders
 * from waiters. */
struct fence_open_file {
    uint64_t handle; /* 0 if the row is free */
    uint64_t inode;
    struct process_id opener;
    struct process_id locker; /* the last process that requested a lock through this file */
};

enum fence_verdict {
    FENCE_RUN,
    FENCE_PREPARE, /* let the holder run, but start searching for its processes */
    FENCE_PAUSE,
    FENCE_KILL,
};

/* The times that fence_verdict() needs, on the scale of clock_ms(). They are signed because the
 * start of the lease is moved to an earlier time, possibly below zero, when the whole machine has
 * been paused (rule C2). */
struct fence_times {
    int64_t now_ms;
    int64_t heard_ms; /* the start of the lease, from the latest NODE_ACTION_FENCE_LEASE */
};

/* Returns what the fencer must do with the fence's process tree now. Sets `ret_until_ms` to the
 * time at which the verdict will change unless the node publishes an update, or to INT64_MAX if it
 * never will. */
enum fence_verdict fence_verdict(const struct fence *fence, const struct fence_times *times,
                                 int64_t *ret_until_ms);

/* These return a cause as a single word, and as a clause for use in messages. */
const char *fence_cause_name(enum fence_cause cause);
const char *fence_cause_text(enum fence_cause cause);

/* Why the fencer left a process running. The numeric values are stored in the history. */
enum fence_spared {
    SPARED_NOT = 0,
    SPARED_RIGHTS,    /* see struct fence_users */
    SPARED_SHELL,     /* an interactive shell, or a terminal server such as tmux */
    SPARED_SYSTEM,    /* lockfsd, or process 1 */
    SPARED_HIDDEN,    /* /proc does not show the process */
    SPARED_NOT_FOUND, /* no process of the holder was found at all */
};

/* These return the reason as a single word, and as a clause for use in messages. */
const char *fence_spared_name(enum fence_spared why);
const char *fence_spared_text(enum fence_spared why);

enum fence_outcome {
    FENCE_PAUSED = 1, /* no process of the tree can run; if `count` is 0, none was found */
    FENCE_RESUMED,
    FENCE_KILLED, /* no process of the tree will run again; `count` may be 0 */
};

/* The fencer's report to the node of what it has done with one fence. */
struct fence_report {
    uint32_t row;
    /* A copy of the fence as the fencer read it. For FENCE_KILLED, its `cause` is filled in. */
    struct fence fence;
    enum fence_outcome outcome;
    int64_t heard_ms; /* the start of the lease on which the verdict was based */
    uint32_t count;   /* the number of processes in the tree */
    /* `processes` lists the first `named` processes of the tree, with holders before their
     * descendants. */
    uint32_t named;
    struct process processes[LIMIT_FENCE_NAMED];
    enum fence_spared why_spared;
    struct process spared; /* the first process that was left running; pid is 0 if none */
};

#endif

/* The state of the lockfiles module, and the functions that only its own files call. */
#ifndef FS_NODE_LOCKFILES_LOCKFILES_INTERNAL_H
#define FS_NODE_LOCKFILES_LOCKFILES_INTERNAL_H

#include "fs/node/inflight/inflight.h"
#include "lockfiles.h"

/* A deferred removal: the unlink of a lockfile that has succeeded for its caller, but is not
 * committed yet. */
struct removal {
    struct node_removal what;
    uint64_t seq; /* the seq of the FILE_UNLINK in flight, or 0 */
    struct chain by_name;
    struct link in_order;
};

/* Waits for the processes that hold one lockfile to exit. */
struct holder_watch {
    uint64_t holder; /* the id of the holder's record in the lock table, which may be gone */
    enum { WATCH_FREE, WATCH_RUNNING, WATCH_DUE, WATCH_ENDED } state;
    /* The lockfile was revoked, and the watch must confirm that its holder was killed. */
    bool confirms;
    uint32_t left;             /* how many of the holder's processes remain to be watched */
    struct process_id process; /* the process being watched, in WATCH_RUNNING */
    struct shared_chain by_process;
    struct link in_list; /* links the list `due` or `ended` */
};

struct holder_watches {
    struct slab slots; /* a watch has the same slot as its holder's record; slots are never freed */
    struct index by_process;
    /* Watches whose process has exited, and which must move on to the holder's next process. */
    struct list due;
    struct list ended;
    uint32_t steps; /* work done in the rate-limiting period that ends at `period_end_ms` */
    uint64_t period_end_ms;
    uint64_t last_id;    /* the id of the last holder record that was examined */
    uint64_t report_ms;  /* when the list `ended` is next checked for exits to report */
    uint64_t report_seq; /* the seq of the last HOLDER_ENDED command */
};

/* How far the fences of lockfiles have been brought in line with the lock table. Normally only
 * changed lockfiles are reviewed. A *sweep* reviews all of them, for example after a live
 * restart. */
struct lockfile_fences {
    bool follows_changes; /* false if changes were missed, so that a sweep is needed */
    uint64_t changes;     /* number of fence changes in the lock table that have been reviewed */
    int64_t reviewed_ms;  /* the latest heartbeat time that may be published to the fencer */
    bool sweeps;
    /* The sweep's position in the fence table; `cursor` is its position in the lock table. */
    uint32_t row;
    uint32_t cursor;
    int64_t sweep_heard_ms; /* time of the last confirmed lease renewal when the sweep began */
    /* A new fence is waiting for a lease renewal, until `awaits_until_ms` at most. */
    bool has_postponed;
    uint64_t awaits_until_ms;
    /* This node has just joined, so any fences that the previous daemon has left behind belong to
     * another member or cluster. */
    bool is_new_member;
    bool ends_all; /* the daemon is stopping, so all holders must be killed */
};

/* A process that is locking with liblockfile, as recognized by its temporary file. */
struct dotlocker {
    struct recent recent;
    uint64_t directory;
    uint64_t opened; /* the inode that the process opened last, or UINT64_MAX */
    size_t name_len;
    char name[48];
};

/* What this node knows about its lockfiles beyond what the lock table says. */
struct lockfiles {
    struct lockfile_fences fences;
    /* Keys of lockfiles that need no fence, because their programs do not rely on them. */
    struct recent_table given_up;
    /* Keys of lockfiles that a caller has just taken, and that have no fence yet. */
    struct recent_table just_taken;
    /* Each key combines a process with a file into which it wrote a number, or with a directory
     * that it made. */
    struct recent_table pid_writes;
    struct holder_watches watches;
    uint64_t exits_due_ms; /* when the processes that the fencer has killed should have exited */
    struct slab removals;
    struct index removals_by_name;
    struct list removals_in_order;
    struct quota removal_quota;
    uint64_t removals_due_ms; /* when to retry the removals for which there was no room, or 0 */
    bool has_inherited_removals;
    /* Lockfile inodes with a change whose outcome is unknown. */
    struct recent_table changed_lockfiles;
    uint64_t masked; /* counts the fake inode numbers shown for lockfiles without a quorum */
    struct recent_table dotlockers;
};

/* Whether the lock table has changes that the fences of lockfiles do not reflect yet. */
bool lockfiles__are_fences_behind(const struct requests *requests);
/* Whether this node has given up on a change to this inode of one of its lockfiles, and does not
 * know whether it took effect. */
bool lockfiles__may_have_changed(const struct requests *requests, uint64_t id);
/* Whether a request looks up a missing name in a lockfile directory that has no PID yet, as the
 * kernel does before it creates the file for the PID. */
bool lockfiles__misses_in_new(const struct requests *requests, const struct node_request *request);
/* Whether a request that writes into the inode `id` of a new lockfile is waiting. */
bool lockfiles__is_being_completed(const struct requests *requests,
                                   const struct own_lockfile *lockfile, uint64_t id);

/* The key in `given_up` of a failed PID write, whose fence has no key yet. */
static inline uint64_t write_key(uint64_t inode, const struct process_id *fenced)
{
    return hash_number(hash_number(hash_number(inode) + fenced->pid) + fenced->start);
}

#endif

/* The state of the lockfiles module, and the functions that only its own files call. */
#ifndef FS_LOCKFILES_INTERNAL_H
#define FS_LOCKFILES_INTERNAL_H

#include "fs/pending/pending.h"
#include "lockfiles.h"

/* A deferred removal: see deferred_removals.c. */
struct removal {
    struct node_removal what;
    uint64_t seq; /* of its command; 0: none is under way */
    struct chain by_name;
    struct link in_order;
};

/* The watch on the holder of a lockfile: see holder_exits.c. */
struct holder_watch {
    uint64_t holder; /* the id of its record, which the lock table may have dropped */
    enum { WATCH_FREE, WATCH_RUNNING, WATCH_DUE, WATCH_ENDED } state;
    bool confirms;             /* it waits for no process, but for the kill after a revocation */
    uint32_t left;             /* how many of its processes are still to be watched */
    struct process_id process; /* in WATCH_RUNNING */
    struct shared_chain by_process;
    struct link in_list; /* `due` or `ended` */
};

struct holder_watches {
    struct slab slots; /* each has the slot of its record, and none is given back */
    struct index by_process;
    struct list due; /* a process has ended, and the next one is not watched yet */
    struct list ended;
    uint32_t steps; /* in the period that lasts until `period_end_ms` */
    uint64_t period_end_ms;
    uint64_t last_id;    /* of the records that were examined */
    uint64_t report_ms;  /* when `ended` is examined next */
    uint64_t report_seq; /* of the last HOLDER_ENDED */
};

/* See holder_fencing.c. A server that takes over begins with a sweep. */
struct lockfile_fences {
    bool follows_changes; /* false: another sweep is needed */
    uint64_t changes;     /* how many of lock_table_fence_changes() are reviewed */
    int64_t reviewed_ms;  /* the latest session_heard_ms() that may be published */
    bool sweeps;
    uint32_t row; /* these two: how far the sweep has come */
    uint32_t cursor;
    int64_t sweep_heard_ms; /* session_heard_ms() at its start */
    bool has_postponed;     /* a new fence waits for a renewal, or for `awaits_until_ms` */
    uint64_t awaits_until_ms;
    bool is_new_member; /* so the inherited fences are of another member, or another cluster */
    bool ends_all;      /* the daemon stops, so every job is to be killed */
};

/* A process that has a temporary file of liblockfile: liblockfile.c. */
struct dotlocker {
    struct recent recent;
    uint64_t directory;
    uint64_t opened; /* the inode that it has opened last; UINT64_MAX: none */
    size_t name_len;
    char name[48];
};

/* What this node knows about its lockfiles beyond what the lock table says. */
struct lockfiles {
    struct lockfile_fences fences;
    struct recent_table given_up; /* the keys of lockfiles that their programs do not count on */
    struct holder_watches watches;
    uint64_t exits_due_ms; /* when the processes that the fencer has killed should have exited */
    struct slab removals;
    struct index removals_by_name;
    struct list removals_in_order;
    struct quota removal_shares;
    uint64_t removals_due_ms; /* when those that found no room are proposed again; 0: none */
    bool has_inherited_removals;
    struct recent_table changed_lockfiles; /* see lockfiles__may_have_changed() */
    uint64_t masked; /* counts the inode numbers that reads_without_quorum.c has made up */
    struct recent_table dotlockers;
};

/* Whether the lock table has changes that the fences of lockfiles do not reflect yet. */
bool lockfiles__are_fences_behind(const struct requests *requests);
/* Whether this node has abandoned a change to this part of its lockfile, with an unknown outcome.
 */
bool lockfiles__may_have_changed(const struct requests *requests, uint64_t id);

#endif

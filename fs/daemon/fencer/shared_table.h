/*
 * The fence table is a node's record of its lock holders. It is in shared memory, and contains
 * everything about them that must outlive the worker process:
 * - the fences, each of which describes a holder to stop if its lock is in doubt, and the open
 *   files (rule C30),
 * - the leases promised to programs through LOCKFS_IOC_LEASE (rule C5),
 * - the lockfiles whose removal had to be deferred (rule C21),
 * - the processes that the fencer has killed.
 *
 * The fencer process writes the outcomes and the killed processes, and the worker writes the rest.
 * Neither needs a system call for that, and if a writer dies in the middle of an update, the
 * previous value stays valid. Processes of different lockfs versions share the table, so its layout
 * must never change. fence_file.h saves a copy to disk.
 *
 * Even reading shared memory makes the kernel allocate it. So that the pages of free rows can be
 * returned to the kernel, the worker *erases* such rows: it zeroes them, and marks them in a
 * bitmap. Nobody reads a row that is marked. Use the functions below, which observe that rule.
 */
#ifndef FS_DAEMON_FENCER_SHARED_TABLE_H
#define FS_DAEMON_FENCER_SHARED_TABLE_H

#include <limits.h>
#include <stdatomic.h>

#include "fs/node/events/events.h"
#include "fs/node/events/fence.h"

/* The table is stored at this offset in the supervisor's in-memory file, which every version of
 * lockfsd passes on to its successor. */
enum { FENCE_TABLE_OFFSET = 64 << 20, FENCE_TABLE_ROWS = 1 << 18 };

/* The table entry for one fence. The fence and its outcome are each stored in two copies, which are
 * written alternately. The lowest bit of `version` or `outcome_version`, respectively, selects the
 * valid copy. */
struct fence_row {
    _Atomic uint32_t version;
    _Atomic uint32_t outcome_version;
    uint32_t delivered_version; /* the last `outcome_version` that was delivered to the node */
    /* Value of the table's `rebuilds` counter when this row was written; identifies the rows that a
     * new worker has not rewritten. */
    uint32_t rebuild;
    struct fence fence[2];
};

struct fence_file_row {
    _Atomic uint32_t version;
    uint32_t rebuild;
    struct fence_open_file file[2];
};

struct promise_row {
    _Atomic uint32_t version;
    struct lease_promise promise[2];
};

/* The arrays whose rows can be erased. `outcomes` and `lateness` are erased together with
 * `rows`. */
enum fence_array { FENCE_ARRAY_ROWS, FENCE_ARRAY_FILES, FENCE_ARRAY_PROMISES, FENCE_ARRAYS };

struct fence_table {
    uint64_t id;             /* identifies this table; 0 until a worker has used it */
    _Atomic uint64_t device; /* device number of the mount */
    /* The time, by clock_ms(), from which the leases of all fences are counted. */
    _Atomic int64_t heard_ms;
    /* If this node is the only voter, the time at which its worker last handled an event; otherwise
     * 0. If set, the fencer uses this value as the current time, so leases do not run out while the
     * worker is stalled. That is safe because nobody else can acquire the node's locks
     * meanwhile. */
    _Atomic int64_t alone_ms;
    /* The fencer has no work until this long after `heard_ms`, unless the mount has ended. */
    _Atomic int64_t idle_ms;
    _Atomic uint32_t ended; /* why the mount has ended, as an enum fence_cause; 0: it has not */
    /* A counter that is odd while a new worker is rewriting all rows. During that time a fence may
     * move to another row. */
    _Atomic uint32_t rebuilds;
    _Atomic uint32_t rows_end; /* one past the highest index in `rows` that was ever written */
    _Atomic uint32_t files_end;
    _Atomic uint32_t outcomes_written;
    _Atomic uint32_t rounds; /* incremented in each round of the fencer, as a heartbeat */
    /* Nonzero if systemd keeps the mount alive even while neither worker nor supervisor is
     * running. */
    uint32_t is_stored;
    _Atomic uint32_t promises_end;
    /* If 0, `promises` is incomplete, and any open file may have a promised lease. */
    _Atomic uint32_t has_all_promises;
    /* Counters of the promises that have been recorded in this table, and of the promises that have
     * been saved to disk. The counters are kept in the table so that they survive a change of
     * worker. */
    uint64_t promises_queued;
    uint64_t promises_written;
    /* `removals` and `killed` are ring buffers, in which item N is at index N modulo the size. */
    _Atomic uint64_t removals_begin;
    _Atomic uint64_t removals_end;
    _Atomic uint64_t killed_end;
    struct process_id worker;
    struct process_id supervisor;
    char mount_point[PATH_MAX];
    char data[PATH_MAX];
    /* The PID of the fencer that was started last. An older one gives way when it has no work. */
    _Atomic uint32_t newest_fencer;
    /* The PID of the fencer while it has no work and waits for FENCER_WAKE_SIGNAL; otherwise 0. */
    _Atomic uint32_t idle_fencer;
    char reserved[1016]; /* zeros, for later versions */
    struct fence_row rows[FENCE_TABLE_ROWS];
    struct fence_file_row files[FENCE_TABLE_ROWS];
    struct fence_report outcomes[FENCE_TABLE_ROWS][2];
    /* The promised leases, indexed by the open file's slot. The promise for a closed file remains
     * until the slot is reused, which is harmless because a closed file has no claims. */
    struct promise_row promises[FENCE_TABLE_ROWS];
    struct node_removal removals[LIMIT_DEFERRED_REMOVALS];
    /* The processes that the fencer has killed. Their lockfiles cannot be removed without a quorum,
     * so a later daemon may need this list to remove them. */
    struct process_id killed[LIMIT_FENCE_MEMORIES];
    /* Release 0.11.0 maps the table only up to here. */
    _Atomic uint64_t late_pauses; /* how many process trees were stopped after their lease */
    /* The `late_ms` of each copy in `outcomes`. An older fencer does not write it, so it is valid
     * only for the outcome with this version. */
    struct fence_lateness {
        _Atomic uint32_t outcome_version;
        _Atomic uint32_t ms;
    } lateness[FENCE_TABLE_ROWS][2];
    /* Release 0.12.0 maps the table only up to here. Its worker writes rows without updating
     * `erased`, so that bitmap is valid only while `eraser` is equal to `worker`. */
    struct process_id eraser;
    /* The latest of the versions that rows had when they were erased. An erased row continues from
     * there when it is used again, so that a slow reader never sees the same version twice. */
    uint32_t erased_version;
    _Atomic uint64_t erased[FENCE_ARRAYS][FENCE_TABLE_ROWS / 64];
};

/* Maps the table from `file`, extending the file if necessary. Only rows that are used take memory.
 * On failure, returns NULL and sets errno. */
struct fence_table *fence_table_map(int file);

/* Records which process is the worker. It must call this before it writes a row. */
void fence_table_set_worker(struct fence_table *table, struct process_id worker);

void fence_table_put(struct fence_table *table, uint32_t row, const struct fence *fence);
void fence_table_put_file(struct fence_table *table, uint32_t row,
                          const struct fence_open_file *file);
/* `late_ms` is how long after the end of its lease the tree's last process was stopped, or 0 if
 * that was in time. Pass it with every report of that pause, and with the one that ends it. */
void fence_table_put_outcome(struct fence_table *table, const struct fence_report *report,
                             uint32_t late_ms);
void fence_table_put_promise(struct fence_table *table, uint32_t row,
                             const struct lease_promise *promise);

/* These functions copy out a consistent value, and return whether the row is in use. */
bool fence_table_get(const struct fence_table *table, uint32_t row, struct fence *ret_fence);
bool fence_table_get_file(const struct fence_table *table, uint32_t row,
                          struct fence_open_file *ret_file);
bool fence_table_get_outcome(const struct fence_table *table, uint32_t row,
                             struct fence_report *ret_report);
bool fence_table_get_promise(const struct fence_table *table, uint32_t row,
                             struct lease_promise *ret_promise);
/* Returns the version of the row's latest outcome, or 0 if it has none. */
uint32_t fence_table_outcome_version(const struct fence_table *table, uint32_t row);
/* Returns a number that increases whenever the fence, the outcome, the open file or the promise in
 * `row` is written. It may decrease when one of them is erased. */
uint64_t fence_table_version(const struct fence_table *table, uint32_t row);
/* Returns the `late_ms` of the row's latest outcome. */
uint32_t fence_table_late_ms(const struct fence_table *table, uint32_t row);
/* Like fence_table_get(), but also returns false if the fence's processes have already been
 * killed. */
bool fence_table_get_live(const struct fence_table *table, uint32_t row, struct fence *ret_fence);

/* A new worker rewrites its rows between these two calls. fence_table_end_rebuild() frees all rows
 * that were not rewritten, and does nothing if no rebuild was begun. */
void fence_table_begin_rebuild(struct fence_table *table);
void fence_table_end_rebuild(struct fence_table *table);

/* Returns one past the highest row that was ever written in any array. */
uint32_t fence_table_end(const struct fence_table *table);
/* Erases the free rows from `first` up to, but not including, `end`, and returns the pages that
 * have only erased rows to the kernel. A row whose outcome has not been delivered is not free.
 * Returns whether it has erased any row.
 *
 * Only the worker may call this, and only if it has seen the fencer idle since it last wrote a row.
 * A busy fencer may still write the outcome of a fence that has left the table. */
bool fence_table_erase(struct fence_table *table, uint32_t first, uint32_t end);

/* Scans all fences to compute how long after `heard_ms` the fencer first has work. This is the
 * exact value for the table's `idle_ms`. The stored value can be too low, because fence_table_put()
 * never raises it. */
int64_t fence_table_count_idle(const struct fence_table *table);
/* Returns the times to pass to fence_verdict(). Call this before reading the rows, so that a
 * renewed lease is never combined with older rows. */
struct fence_times fence_table_times(const struct fence_table *table, uint64_t now_ms);
/* Returns the milliseconds until the fencer may have work. Zero or less means that it may have work
 * now. */
int64_t fence_table_idle_ms(const struct fence_table *table, uint64_t now_ms);
bool fence_table_has_live_claims(const struct fence_table *table);
/* Whether the holder of some lockfile is still running, and there are other nodes that could take
 * that lockfile. */
bool fence_table_has_exposed_lockfiles(const struct fence_table *table);

#endif

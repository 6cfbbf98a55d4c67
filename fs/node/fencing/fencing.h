/*
 * The node's side of fencing (rule C30). A program that can no longer be sure of its lock is
 * paused, and is killed if the lock turns out to be lost.
 *
 * A *fence* describes one holder to the fencer, the separate process that pauses and kills
 * (fs/node/events/fence.h is the interface to it). This module keeps the table of fences, publishes
 * its changes, tracks what the fencer reports, and records pauses and kills in the replicated log.
 * A fence is identified by its *row* in the table. Rows begin at 1, and 0 means "no fence".
 *
 * The module knows nothing about open files or requests. Its users decide which holders need a
 * fence: fs/node/local_state/claim_fences.c for claims, and fs/node/lockfiles/holder_fencing.c for
 * lockfiles.
 */
#ifndef FS_NODE_FENCING_FENCING_H
#define FS_NODE_FENCING_FENCING_H

#include "fs/node/session/session.h"

struct fencing;

/* What this node knows about the process tree of a fence. fencing__set_state() asserts the
 * transitions. */
enum fence_state {
    HOLDER_RUNNING = 0,
    /* The next three states are valid only until the lease is renewed. */
    HOLDER_PAUSING, /* the lease has run out, and the fencer has not reported yet */
    HOLDER_PAUSED,
    HOLDER_NOT_FOUND, /* the fencer has found no process that it may pause */
    HOLDER_KILLING,
    HOLDER_KILLED,
};

/* One row of the table. Other modules can read it through fencing_at(). */
struct fence_record {
    uint32_t uses; /* the number of claims or lockfiles that use this fence */
    enum fence_state state;
    struct fence fence;
    int64_t heard_ms; /* the start of the node's lease at the latest change of state */
    /* In HOLDER_PAUSING, the node waits for the fencer's report in several intervals. These are
     * the end of the current interval and the number of intervals left. */
    uint64_t report_due_ms;
    uint32_t report_steps;
    struct chain by_key;
    struct link in_unused;
};

/* Numbers for the metrics, and for a daemon that waits for its holders before it stops. */
struct fencing_counts {
    uint32_t killing; /* kills that were ordered, and that the fencer has not reported yet */
    uint32_t paused;  /* process trees that are paused now */
    uint64_t dropped; /* reports that were not logged because their user's quota was used up */
};

/* The key under which hash tables store a process. */
static inline uint64_t process_id_hash(struct process_id process)
{
    return hash_number(hash_number(process.start) ^ process.pid);
}

/* Setting up */

/* Allocates the module from the arena. Returns NULL if the arena only measures the size. */
struct fencing *fencing_layout(struct arena *arena, const struct node_limits *limits);
/* Connects the module to the other parts of its node, which must outlive it. */
void fencing_init(struct fencing *fencing, struct step *step, const struct lock_table *table,
                  struct session *session);
/* Registers the state that must survive a live restart with the checkpoint. */
void fencing_checkpoint(struct fencing *fencing, struct checkpoint *checkpoint);
/* The number of entries in a cache of recently killed processes or recently dropped fences. */
uint32_t fencing_recent_max(const struct node_limits *limits);
/* Adopts the fence of a lockfile that the previous daemon has left behind. This implements
 * node_add_fence(). */
void fencing_inherit(struct fencing *fencing, const struct fence *fence);
/* Remembers that the fencer has killed a process, so that its lockfiles are removed once it has
 * exited. */
void fencing_add_killed(struct fencing *fencing, struct process_id process);

/* The table of fences */

/* Returns a row, or NULL if it is not in use. The pointer is valid until the end of the step. */
const struct fence_record *fencing_at(const struct fencing *fencing, uint32_t row);
/* Returns the lowest row in use that is higher than `after`, or 0 if there is none. */
uint32_t fencing_next_row(const struct fencing *fencing, uint32_t after);
/* Returns the fence row of the lockfile with this key, or 0 if it has no fence. */
uint32_t fencing_lockfile_row(const struct fencing *fencing, uint64_t key);
/* Whether a lockfile uses this fence, and its holder has not been killed. */
bool fencing_is_live_lockfile(const struct fence_record *record);
/* Returns the number of such fences. */
uint32_t fencing_live_lockfiles(const struct fencing *fencing);
/* Adds a reference to the fence that has the same kind, handle and locking process as `wanted`, and
 * creates that fence if necessary. Returns its row, or 0 if the table is full of fences whose kill
 * is still in flight. */
uint32_t fencing_use(struct fencing *fencing, const struct fence *wanted);
/* Drops a reference to the fence in `*row`, and sets `*row` to 0. Does nothing if it is 0
 * already. */
void fencing_leave(struct fencing *fencing, uint32_t *row);
/* Records in a handle's fences that the locks taken by process `pid` have survived its close(2),
 * and so belong to the open file rather than to the process. Call it after dropping the fence
 * references of that process's POSIX locks. */
void fencing_note_closer(struct fencing *fencing, uint64_t handle, uint32_t pid);
/* Shortens the lease of a fence to `lease_ms`. Does nothing if it is already that short. */
void fencing_shorten(struct fencing *fencing, uint32_t row, uint32_t lease_ms, uint32_t margin_ms);
/* Moves the fence of a lockfile to a new holder, after a PID was written to the file. Does nothing
 * if `wanted` names the same processes as before, or while the old holder is being killed. */
void fencing_pass_on(struct fencing *fencing, uint32_t row, const struct fence *wanted);
/* Drops the unused fences, and then publishes the lease to the fencer. That may resume paused
 * holders, so fencing_kill() must already have been called for every lost lock. */
void fencing_publish(struct fencing *fencing, int64_t heard_ms);
/* Publishes all fences to the fencer again, and recounts them, after a live restart. */
void fencing_republish(struct fencing *fencing);

/* Pauses and kills */

/* Call this for a fenced claim whose lease has run out. Returns the time until which the node may
 * keep the claim:
 * - far in the future if the holder is paused;
 * - shortly after now if the fencer has yet to report the pause;
 * - 0 if the holder cannot be paused or is being killed. */
uint64_t fencing_grace_until_ms(struct fencing *fencing, uint32_t row);
/* Orders the fencer to kill the fence's process tree, unless that was ordered before. `breaker` is
 * the user who has caused this with `lockfs break`, or 0. */
void fencing_kill(struct fencing *fencing, uint32_t row, enum fence_cause cause, uint32_t breaker);
/* Records a report from the fencer, and updates the state of the fence in `report->row`. Returns
 * true if this is the first report that the holder was killed, and a claim or a lockfile still uses
 * the fence. The caller must then deal with that claim or lockfile. */
bool fencing_take_report(struct fencing *fencing, const struct fence_report *report,
                         uint32_t late_ms);
/* Whether the fencer has recently killed one of `holders`, an array of LIMIT_HOLDER_PROCESSES
 * elements. */
bool fencing_was_killed(const struct fencing *fencing, const struct process_id *holders);
/* Whether the fencer may have killed a process without having reported it yet. */
bool fencing_may_kill_be_unreported(const struct fencing *fencing);
/* Returns the current numbers of unconfirmed kills, paused process trees and dropped reports. */
struct fencing_counts fencing_counts(const struct fencing *fencing);

/* Recording reports in the replicated log */

/* Call this at the end of each step. Returns true if reports are due to be written to the log, in
 * which case the caller must call fencing_propose_reports(). */
bool fencing_tick(struct fencing *fencing);
/* Proposes FENCED commands for the oldest reports that are not in the log yet. */
void fencing_propose_reports(struct fencing *fencing);
/* Marks a report as logged, so that it is not proposed again. Call this for each applied FENCED
 * command. `error` is the command's result: 0 or a negative errno. After any error but EPERM, the
 * report is kept for a retry. */
void fencing_report_applied(struct fencing *fencing, const struct command *command, int error);
/* Whether a graceful shutdown should keep waiting for kills to be logged. If so, this also arms the
 * timer. */
bool fencing_delays_drain(struct fencing *fencing);

#endif

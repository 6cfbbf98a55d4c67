/* The state of the fencing module, and the functions that only its own files call. */
#ifndef FS_NODE_FENCING_FENCING_INTERNAL_H
#define FS_NODE_FENCING_FENCING_INTERNAL_H

#include "fencing.h"
#include "fs/base/recent.h"
#include "fs/base/text.h"
#include "fs/state/files/inodes.h"
#include "fs/state/files/lockfile_holders.h"

enum fence_note_state {
    NOTE_FREE = 0,
    NOTE_PAUSED,
    NOTE_DUE, /* the holder was killed or resumed, and that is not in the log yet */
    /* A kill or a late pause is in the log; its note is kept while there is room, to recognize
     * duplicate reports. */
    NOTE_LOGGED,
};

/* The fencer's report of one pause or kill, kept until it has been written to the replicated
 * log. */
struct fence_note {
    enum fence_note_state state;
    enum fence_outcome outcome;
    struct fence fence;
    struct process holder;
    enum fence_spared why_spared; /* for a kill: why the process `spared` was left running */
    struct process spared;
    uint64_t first_ms; /* when the first and the latest report arrived */
    uint64_t last_ms;
    uint64_t incarnation; /* with `seq`, identifies the latest command that logs this note */
    uint64_t seq;
    struct chain by_fence;
    struct link in_list;
    struct {
        char text[LIMIT_FENCE_PROCESSES_BYTES + 1];
    } processes;
    uint32_t late_ms; /* how long the holder ran on after its lease had ended */
    int64_t heard_ms; /* from the latest report; tells two pauses of one fence apart */
};

struct fence_notes {
    struct slab slots;
    struct index by_fence;
    struct quota quota;
    struct list paused;
    struct list due;
    struct list logged;
    uint32_t paused_count;
    uint64_t dropped;
    uint64_t retry_ms; /* no note is proposed before this time */
};

/* The table of fences, and what the fencer has reported about them. */
struct fencing {
    struct step *step;
    const struct lock_table *table;
    struct session *session;
    struct slab records; /* struct fence_record; the slot is the `row` in NODE_ACTION_FENCE */
    struct index by_key;
    struct list unused;
    uint32_t killing; /* the number of fences in HOLDER_KILLING */
    /* The number of fences for which fencing_is_live_lockfile() is true. */
    uint32_t live_lockfiles;
    uint64_t made;
    /* The start of the lease, as last sent to the fencer in NODE_ACTION_FENCE_LEASE. */
    int64_t published_ms;
    struct recent_table killed_processes;
    struct fence_notes notes;
};

/* Returns a modifiable pointer to the fence record in `row`, which must exist. */
static inline struct fence_record *fencing__at(const struct fencing *fencing, uint32_t row)
{
    return slab_at(&fencing->records, row);
}

/* Returns the row of the fence with the same kind, handle and locker as `like`, or 0 if there is
 * none. */
uint32_t fencing__find(const struct fencing *fencing, const struct fence *like);
/* Changes the state of a row's process tree, and asserts that the transition is allowed. */
void fencing__set_state(struct fencing *fencing, uint32_t row, enum fence_state state);
/* Queues a report of the fencer for the cluster's history, even if its fence no longer exists. */
void fencing__note_report(struct fencing *fencing, const struct fence_report *report,
                          uint32_t late_ms);

#endif

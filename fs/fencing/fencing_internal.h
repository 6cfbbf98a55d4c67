/* The state of the fencing module, and the functions that only its own files call. */
#ifndef FS_FENCING_INTERNAL_H
#define FS_FENCING_INTERNAL_H

#include "fencing.h"
#include "fs/base/recent.h"
#include "fs/base/text.h"
#include "fs/state/files/inodes.h"
#include "fs/state/files/lockfile_holders.h"

enum fence_note_state {
    NOTE_FREE = 0,
    NOTE_PAUSED,
    NOTE_DUE,    /* the job was killed or resumed, and the log does not have that yet */
    NOTE_LOGGED, /* a kill is kept while there is room, since its report may be repeated */
};

/* What the fencer has reported of one pause or kill: see report_logging.c. */
struct fence_note {
    enum fence_note_state state;
    enum fence_outcome outcome;
    struct fence fence;
    struct process holder;
    enum fence_spared why_spared; /* these two only for a kill */
    struct process spared;
    uint64_t first_ms; /* the times of the reports */
    uint64_t last_ms;
    uint64_t incarnation; /* of its latest command */
    uint64_t seq;
    struct chain by_fence;
    struct link in_list;
    struct {
        char text[LIMIT_FENCE_PROCESSES_BYTES + 1];
    } processes;
};

struct fence_notes {
    struct slab slots;
    struct index by_fence;
    struct quota shares;
    struct list paused;
    struct list due;
    struct list logged;
    uint32_t paused_count;
    uint64_t dropped;
    uint64_t retry_ms; /* nothing is proposed before */
};

/* The table of fences, and what the fencer has reported about them. */
struct fencing {
    struct step *step;
    const struct lock_table *table;
    struct session *session;
    struct slab records; /* a slot is a row of NODE_ACTION_FENCE */
    struct index by_key;
    struct list unused;
    uint32_t killing; /* how many are in JOB_BEING_KILLED */
    uint64_t made;
    int64_t published_ms; /* by the last NODE_ACTION_FENCE_LEASE */
    struct recent_table killed_processes;
    struct fence_notes notes;
};

/* Returns a row for writing. The row must exist. */
static inline struct fence_record *fencing__at(const struct fencing *fencing, uint32_t row)
{
    return slab_at(&fencing->records, row);
}

/* The row of the fence with the same kind, handle and locker; 0: there is none. */
uint32_t fencing__find(const struct fencing *fencing, const struct fence *like);
/* Changes the state of a row's process tree, and asserts that the transition is allowed. */
void fencing__set_job_state(struct fencing *fencing, uint32_t row, enum job_state state);
/* Keeps a report for the history, also if its fence has left the table. */
void fencing__note_report(struct fencing *fencing, const struct fence_report *report);

#endif

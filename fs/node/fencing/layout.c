/* Allocates the fencing module, and lists the parts of it that survive a live restart. */
#include "fencing_internal.h"

/* Returns the capacity of the table of fences. It has three rows for each open file (handle), plus
 * the rows for lockfiles: a handle can have one O_EXCL claim and one flock claim, and the node
 * allows as many fcntl claims as handles. */
static uint32_t rows_max(const struct node_limits *limits)
{
    return 3 * limits->handles + lockfile_holders_max(&limits->table);
}

uint32_t fencing_recent_max(const struct node_limits *limits)
{
    const uint32_t rows = rows_max(limits);
    return rows < LIMIT_FENCE_MEMORIES ? rows : LIMIT_FENCE_MEMORIES;
}

struct fencing *fencing_layout(struct arena *arena, const struct node_limits *limits)
{
    struct fencing counted = {.step = NULL};
    struct fencing *taken = arena_take(arena, sizeof *taken);
    struct fencing *fencing = taken ? taken : &counted;
    *fencing = (struct fencing){.step = NULL};
    slab_layout(&fencing->records, arena, sizeof(struct fence_record), rows_max(limits));
    index_layout(&fencing->by_key, arena, &fencing->records, offsetof(struct fence_record, by_key));
    recent_layout(&fencing->killed_processes, arena, sizeof(struct recent),
                  fencing_recent_max(limits));
    struct fence_notes *notes = &fencing->notes;
    const uint32_t most = limits->handles < LIMIT_FENCE_NOTES ? limits->handles : LIMIT_FENCE_NOTES;
    slab_layout(&notes->slots, arena, sizeof(struct fence_note), most);
    index_layout(&notes->by_fence, arena, &notes->slots, offsetof(struct fence_note, by_fence));
    quota_layout(&notes->quota, arena, most);
    return taken;
}

void fencing_init(struct fencing *fencing, struct step *step, const struct lock_table *table,
                  struct session *session)
{
    fencing->step = step;
    fencing->table = table;
    fencing->session = session;
}

/* The members that are saved for a live restart. Their names are part of the checkpoint's format,
 * so read fs/node/requests/live_restart.c before renaming one. */
/* clang-format off */
#define FENCE_RECORD(X, T) \
    X(T, uses) X(T, state) X(T, fence) X(T, heard_ms) X(T, report_due_ms) X(T, report_steps) \
    X(T, by_key) X(T, in_unused)
#define FENCE_NOTE(X, T) \
    X(T, state) X(T, outcome) X(T, fence) X(T, holder) X(T, why_spared) X(T, spared) \
    X(T, first_ms) X(T, last_ms) X(T, incarnation) X(T, seq) X(T, by_fence) X(T, in_list) \
    X(T, processes) X(T, late_ms) X(T, heard_ms)
/* clang-format on */

void fencing_checkpoint(struct fencing *fencing, struct checkpoint *checkpoint)
{
    CHECKPOINT_SLAB(checkpoint, "fencing.records", &fencing->records, struct fence_record,
                    FENCE_RECORD);
    CHECKPOINT_SLAB(checkpoint, "fencing.notes", &fencing->notes.slots, struct fence_note,
                    FENCE_NOTE);
    checkpoint_add_index(checkpoint, "fencing.by_key", &fencing->by_key);
    checkpoint_add_index(checkpoint, "fencing.notes.by_fence", &fencing->notes.by_fence);
    QUOTA_CHECKPOINT(&fencing->notes.quota, checkpoint, "fencing.notes.quota");
    RECENT_CHECKPOINT(&fencing->killed_processes, checkpoint, "fencing.killed_processes");
    CHECKPOINT_VALUE(checkpoint, "fencing", fencing, unused);
    CHECKPOINT_VALUE(checkpoint, "fencing", fencing, killing);
    CHECKPOINT_VALUE(checkpoint, "fencing", fencing, made);
    CHECKPOINT_VALUE(checkpoint, "fencing", fencing, notes.paused);
    CHECKPOINT_VALUE(checkpoint, "fencing", fencing, notes.due);
    CHECKPOINT_VALUE(checkpoint, "fencing", fencing, notes.logged);
    CHECKPOINT_VALUE(checkpoint, "fencing", fencing, notes.paused_count);
}

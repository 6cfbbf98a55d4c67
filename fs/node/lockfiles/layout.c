/* Allocates the lockfiles module, and lists the parts of it that survive a live restart. */
#include "lockfiles_internal.h"

struct lockfiles *lockfiles_layout(struct arena *arena, const struct node_limits *limits)
{
    struct lockfiles counted = {.masked = 0};
    struct lockfiles *taken = arena_take(arena, sizeof *taken);
    struct lockfiles *lockfiles = taken ? taken : &counted;
    *lockfiles = (struct lockfiles){.masked = 0};
    struct holder_watches *watches = &lockfiles->watches;
    slab_layout(&watches->slots, arena, sizeof(struct holder_watch),
                lockfile_holders_max(&limits->table));
    index_layout_shared(&watches->by_process, arena, &watches->slots,
                        offsetof(struct holder_watch, by_process));
    recent_layout(&lockfiles->dotlockers, arena, sizeof(struct dotlocker), LIMIT_DOTLOCKERS);
    const uint32_t most =
        limits->handles < LIMIT_DEFERRED_REMOVALS ? limits->handles : LIMIT_DEFERRED_REMOVALS;
    slab_layout(&lockfiles->removals, arena, sizeof(struct removal), most);
    index_layout(&lockfiles->removals_by_name, arena, &lockfiles->removals,
                 offsetof(struct removal, by_name));
    quota_layout(&lockfiles->removal_quota, arena, most);
    recent_layout(&lockfiles->changed_lockfiles, arena, sizeof(struct recent), most);
    recent_layout(&lockfiles->given_up, arena, sizeof(struct recent), fencing_recent_max(limits));
    recent_layout(&lockfiles->just_taken, arena, sizeof(struct recent), most);
    recent_layout(&lockfiles->pid_writes, arena, sizeof(struct recent),
                  most < LIMIT_PID_WRITES ? most : LIMIT_PID_WRITES);
    return taken;
}

/* The members that are saved for a live restart. Their names are part of the checkpoint's format,
 * so read fs/node/requests/live_restart.c before renaming one. */
#define REMOVAL(X, T) X(T, what) X(T, seq) X(T, by_name) X(T, in_order)

void lockfiles_checkpoint(struct lockfiles *lockfiles, struct checkpoint *checkpoint)
{
    CHECKPOINT_SLAB(checkpoint, "lockfiles.removals", &lockfiles->removals, struct removal,
                    REMOVAL);
    checkpoint_add_index(checkpoint, "lockfiles.removals_by_name", &lockfiles->removals_by_name);
    QUOTA_CHECKPOINT(&lockfiles->removal_quota, checkpoint, "lockfiles.removal_quota");
    RECENT_CHECKPOINT(&lockfiles->changed_lockfiles, checkpoint, "lockfiles.changed");
    RECENT_CHECKPOINT(&lockfiles->given_up, checkpoint, "lockfiles.given_up");
    RECENT_CHECKPOINT(&lockfiles->just_taken, checkpoint, "lockfiles.just_taken");
    RECENT_CHECKPOINT(&lockfiles->pid_writes, checkpoint, "lockfiles.pid_writes");
    RECENT_CHECKPOINT(&lockfiles->dotlockers, checkpoint, "lockfiles.dotlockers");
    CHECKPOINT_VALUE(checkpoint, "lockfiles", lockfiles, removals_in_order);
    CHECKPOINT_VALUE(checkpoint, "lockfiles", lockfiles, removals_due_ms);
}

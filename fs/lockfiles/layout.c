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
    quota_layout(&lockfiles->removal_shares, arena, most);
    recent_layout(&lockfiles->changed_lockfiles, arena, sizeof(struct recent), most);
    recent_layout(&lockfiles->given_up, arena, sizeof(struct recent), fencing_recent_max(limits));
    return taken;
}

/* These names are part of the checkpoint's format: see fs/requests/takeover.c. */
#define REMOVAL(X, T) X(T, what) X(T, seq) X(T, by_name) X(T, in_order)

void lockfiles_mirror(struct lockfiles *lockfiles, struct mirror *mirror)
{
    MIRROR_SLAB(mirror, "lockfiles.removals", &lockfiles->removals, struct removal, REMOVAL);
    mirror_add_index(mirror, "lockfiles.removals_by_name", &lockfiles->removals_by_name);
    QUOTA_MIRROR(&lockfiles->removal_shares, mirror, "lockfiles.removal_quota");
    RECENT_MIRROR(&lockfiles->changed_lockfiles, mirror, "lockfiles.changed");
    RECENT_MIRROR(&lockfiles->given_up, mirror, "lockfiles.given_up");
    RECENT_MIRROR(&lockfiles->dotlockers, mirror, "lockfiles.dotlockers");
    MIRROR_VALUE(mirror, "lockfiles", lockfiles, removals_in_order);
    MIRROR_VALUE(mirror, "lockfiles", lockfiles, removals_due_ms);
}

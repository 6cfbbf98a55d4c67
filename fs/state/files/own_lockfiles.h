/*
 * Queries by which a node finds its own lockfiles in its local copy of the lock table. They let
 * programs find and remove their lockfiles even while the cluster has no quorum (rule C21).
 *
 * A file that has stopped being a lockfile only because it looks like data still counts here, until
 * its holder exits or another node writes to it. Its program may be using it as a lock all the
 * same.
 */
#ifndef FS_STATE_FILES_OWN_LOCKFILES_H
#define FS_STATE_FILES_OWN_LOCKFILES_H

#include "inodes.h"

struct own_lockfile {
    uint64_t name_id;
    uint64_t inode;
    struct undo_command made_by;
    int64_t created_ms; /* by the wall clock of the lockfile's node */
    /* The lockfile has no PID yet, and the inode that was asked for is empty or a directory. */
    bool is_unfinished;
    uint32_t lifetime_ms; /* the lockfile expires this long after the node's last heartbeat */
    /* Other nodes can neither remove nor change the lockfile, however old it is. */
    bool is_protected;
    /* The inode that was asked for is locked or waited for, by any node or by another one. Whoever
     * locks it after the holder may write to it in spite of the protection. */
    bool is_locked;
    bool is_locked_elsewhere;
};

/* Finds the lockfile of a node's current session that is the inode `id`, or is a directory that
 * contains it. */
bool lock_table_get_own_lockfile(struct lock_table *table, uint64_t node, uint64_t id,
                                 struct own_lockfile *ret_lockfile);
/* Whether the lock or ordinary directory `id` is on the path to one of the node's own lockfiles. */
bool lock_table_leads_to_own_lockfile(const struct lock_table *table, uint64_t node, uint64_t id);
/* Whether a FILE_UNLINK would succeed now, or would fail only because a directory is not empty. */
bool lock_table_may_unlink(struct lock_table *table, const struct command *command);

#endif

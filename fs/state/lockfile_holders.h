/*
 * The processes that hold lockfiles (rule C21).
 *
 * A node names them in each command that makes or signs a lockfile, watches them, and reports their
 * end by HOLDER_ENDED. The records are in the lock table, so that every later server or daemon of
 * that boot finds whom to watch. A lockfile has no record if its maker was invisible to its node,
 * or if it was made under the format of release 0.9.0.
 *
 * A record outlasts a lockfile that has become ordinary or was lost, for as long as its holder
 * lives. That keeps a loser from changing the file of the next holder. Such records give way to new
 * lockfiles of the same user.
 */
#ifndef FS_STATE_LOCKFILE_HOLDERS_H
#define FS_STATE_LOCKFILE_HOLDERS_H

#include "lock_table.h"

static inline uint32_t lockfile_holders_max(const struct lock_table_limits *limits)
{
    return limits->files / (LIMIT_FILES / LIMIT_LOCKFILE_HOLDERS);
}

/* A holder whose end has not been reported. */
struct holder_view {
    uint64_t id;   /* a record gets a larger one when its lockfile is signed or lost */
    uint32_t slot; /* at most lockfile_holders_max(); a snapshot may change it */
    uint64_t node;
    bool is_of_last_boot; /* its node has not rebooted since */
    bool has_lockfile;
    uint64_t inode; /* that has or had the name */
    /* The node finds the descriptors of that inode by these two, also when it has expired. */
    uint64_t lock;
    uint64_t lock_number;
    uint32_t number; /* these two: see struct holder_verdict */
    struct process_id processes[LIMIT_HOLDER_PROCESSES];
};

/* These return false if there is no such holder. The second finds the holder of a lockfile, or of
 * the lockfile directory that contains the inode. */
bool lock_table_get_holder(const struct lock_table *table, uint64_t id,
                           struct holder_view *ret_view);
bool lock_table_get_holder_of(const struct lock_table *table, uint64_t inode,
                              struct holder_view *ret_view);
/* The lowest id of a record above `after`; 0: none. Fast if `after` exists, or few ids are above.
 */
uint64_t lock_table_next_holder(const struct lock_table *table, uint64_t after);

/* The process number that is the first word of a text; 0: there is none. Only the first
 * LIMIT_SIGNATURE_BYTES count. */
uint32_t lockfile_first_number(struct span text);

/* One change can concern several names, so these are bits. */
enum lockfile_loss {
    LOSS_NONE = 0,
    LOSS_TO_OTHER_NODE = 1, /* no process of the caller's node may change the file */
    /* With these two, the name is held on the caller's own node again. */
    LOSS_OF_OTHER_PROCESS = 2,
    LOSS_OF_CALLER = 4, /* the loser is a nearer ancestor of the caller than the holder is */
};

/* A process that changes ordinary files. `ancestors` begins with itself, and may be empty. */
struct file_changer {
    uint64_t node;
    const struct process *ancestors;
    size_t ancestors_count;
};

/* The losses on the caller's node whose successors a change concerns: enum lockfile_loss. The
 * change is of `name` in the directory `inode`, or of `inode` itself if it has no such name. */
unsigned lock_table_find_loss(const struct lock_table *table, const struct file_changer *caller,
                              uint64_t inode, struct span name);

#endif

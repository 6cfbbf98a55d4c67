/*
 * Ordinary files in the lock table: inodes, and the directory entries that name them (rule A6).
 *
 * They exist below a *top* directory. That is a *file directory*, a lock whose release mode is
 * `never`, whose inode has the id of the lock. Commands refer to inodes by their ids, which are
 * never reused. A name in a command refers to whatever has that name when the command is applied.
 *
 * Locks. flock and fcntl lock the inode, and not a name. Such a lock is a claim like any other, in
 * the lock of the top, on a name that no file can have: a slash and the inode's *lock
 * number*. That is its id, unless it has inherited the lock of a removed file: see
 * inherited_locks.c. As on a local disk, flock and fcntl do not conflict with each other, except in
 * the root.
 *
 * The root is a top directory from CREATE_DEFAULT_DIRECTORY on. It is the only one that contains
 * locks, and it contains no ordinary directories. flock_files.c has rules for its files.
 *
 * Lockfiles. A name that looks like a lock belongs to the session that made it, and is removed when
 * that session has been silent for long: see lockfiles.c.
 *
 * Orphans. An inode without a name that nobody locks or waits for is an *orphan*. The table does
 * not know who has it open, so it stays until END_ORPHANS, or until its room is needed, the least
 * recently changed or locked one first. Orphans count in no user's share, and are never the reason
 * for ENOSPC.
 *
 * Room. Files have two pools of their own. An inode counts in `files` once for each name, and at
 * least once; its content counts in `file_bytes`. Both are charged to its owner. Other users can
 * therefore add only a few names to it, or they could fill the pool without using their own share.
 *
 * Lost locks (rule C19). An inode counts how often a lock on it has ended unclean or was revoked. A
 * change through an open file names the count that its node knew, and fails with EAGAIN if there
 * was a loss since. By the time it gets this error, the node has applied the loss, and knows whose
 * lock was lost.
 */
#ifndef FS_STATE_FILES_INODES_H
#define FS_STATE_FILES_INODES_H

#include "fs/state/lock_table.h"

struct inode_view {
    uint64_t id;
    uint64_t lock;        /* its top directory, in which it is locked */
    uint64_t lock_number; /* for inode_lock_name() */
    uint64_t parent;      /* the directory of its first name; 0: it has none */
    uint64_t maker;       /* the node that made it; 0: none of this cluster */
    uint32_t losses;
    enum file_type type;
    uint32_t mode;
    uint32_t uid;
    uint32_t gid;
    uint32_t links; /* as stat(2) shows them */
    uint32_t size;
    int64_t mtime_ns;
    bool is_for_manual_claim; /* an empty file as `lockfs lock` makes it (rule C27) */
    int64_t ctime_ms;
};

struct dentry_view {
    uint64_t id; /* increases in the order in which names were made */
    uint64_t inode;
    enum file_type type;
    size_t name_len;
    char name[LIMIT_NAME_BYTES];
};

/* These return false and do not write `ret_view` if there is no such thing. */
bool lock_table_get_inode(const struct lock_table *table, uint64_t id, struct inode_view *ret_view);
bool lock_table_get_dentry(const struct lock_table *table, uint64_t id,
                           struct dentry_view *ret_view);
/* The newest of the inodes that are locked under a name. */
bool lock_table_get_bearer(const struct lock_table *table, struct span lock_name,
                           struct inode_view *ret_view);
/* The first name in a directory with an id above `after`. Fast if `after` still exists. */
bool lock_table_next_dentry(const struct lock_table *table, uint64_t directory, uint64_t after,
                            struct dentry_view *ret_view);
/* Whether a directory or lock has an entry with this id: a name, a lock, or a file in a lock. */
bool lock_table_has_entry(const struct lock_table *table, uint64_t directory, uint64_t id);
/* The inverse of ino_of_id(), which leaves an id as it is. 0 if no inode or lock has a folded
 * number. */
uint64_t lock_table_id_of_ino(const struct lock_table *table, uint64_t ino);
/* The inode that has this name in a directory; 0 if there is none. */
uint64_t lock_table_look_up(const struct lock_table *table, uint64_t directory, struct span name);
/* The id of a name in a directory; 0 if there is none. */
uint64_t lock_table_name_id(const struct lock_table *table, uint64_t directory, struct span name);
/* Whether the creation of another file may evict this one, once it is idle (rule C22). */
bool lock_table_is_flock_file(const struct lock_table *table, uint64_t id);
/* A hash of the first LIMIT_LOCKFILE_BYTES of a content. It is never 0. */
uint64_t lock_table_content_hash(const struct lock_table *table, uint64_t id);
/* Copies up to `size` bytes of a content, from `offset` on, and returns how many. */
size_t lock_table_read_inode(const struct lock_table *table, uint64_t id, uint64_t offset,
                             char *buffer, size_t size);
/* When the oldest orphan was last used, as a value of `next_id`; 0: there are no orphans. */
uint64_t lock_table_oldest_orphan(const struct lock_table *table);

struct lockfile_view {
    uint64_t id; /* of its name */
    uint64_t node;
    uint32_t uid;
    int64_t stamp_ms;
    struct process process; /* its signer, or else its maker */
    bool is_signed;
    bool has_ended; /* it is signed, and that process has ended */
    size_t path_len;
    char path[LIMIT_PATH_BYTES]; /* from the lock on */
};

/* Whether a name is that of a lockfile, if O_EXCL, link, symlink or mkdir makes it. */
bool lockfile_has_name(struct span name);
/* Whether a name is just `lock` or `pid`. Ordinary files have such names too, so these are
 * lockfiles only while they contain their holder's PID, and never if they are directories. */
bool lockfile_has_bare_name(struct span name);
static inline bool command_may_make_lockfile(const struct command *command)
{
    return command_can_be_undone(command) &&
           (lockfile_has_name(command->name) ||
            (lockfile_has_bare_name(command->name) && command->file.type != FILE_DIRECTORY));
}
/* The first lockfile of a lock (0: of any) with an id above `after`. Fast if that still exists.
 * It skips those that their holders have locked, since these are listed as claims. */
bool lock_table_next_lockfile(const struct lock_table *table, uint64_t lock, uint64_t after,
                              struct lockfile_view *ret_view);
/* Whether an inode is a lockfile of a node, or a file in such a lockfile, or would become one by a
 * PID. If so, `ret_namespace` is the PID namespace of its creator or signer. */
bool lock_table_get_lockfile_maker(const struct lock_table *table, uint64_t id, uint64_t node,
                                   struct pid_namespace *ret_namespace);
bool lock_table_is_lockfile(const struct lock_table *table, uint64_t id);
/* Whether an inode is an empty flock file that has been locked, and so is used only for locking.
 */
bool lock_table_is_only_for_locking(const struct lock_table *table, uint64_t id);
/* How long each session may be silent before the first of its lockfiles is removed. */
struct lockfile_survey {
    uint32_t cursor;
    /* By the cursor after lock_table_walk_sessions(); 0: no lockfile was found. */
    uint32_t lifetimes_ms[LIMIT_SESSIONS + 1];
};
/* Examines up to LIMIT_TIMER_STEPS more names. Returns true if the survey is complete; the next
 * call then begins a new one. */
bool lock_table_survey_lockfiles(const struct lock_table *table, struct lockfile_survey *survey);
/* Whether a flock file has no name, but a lock on it still locks its former one. */
bool lock_table_is_unnamed(const struct lock_table *table, uint64_t id);

enum { INODE_LOCK_NAME_BYTES = 21 };

/* The name under which flock and fcntl claim an inode. `buffer` has INODE_LOCK_NAME_BYTES. */
struct span inode_lock_name(uint64_t lock_number, char *buffer);
/* The lock number in such a name; 0 for any other name. */
uint64_t inode_of_lock_name(struct span name);
/* What an fcntl owner is XORed with in the file `heir` (0: the file has its own lock). A process
 * is another owner in each file of a lock, so that closing one does not unlock another. */
uint64_t inode_owner_mask(uint64_t heir);
/* The name of a claim as it is shown to users. For a lock on an inode that is a path from the lock
 * on, or `#ID` if the inode has no name. `buffer` has LIMIT_PATH_BYTES. */
struct span lock_table_shown_name(const struct lock_table *table, struct span name, char *buffer);
/* Adds the path of a lock, relative to the mount point, with a slash after each name. */
void lock_table_add_lock_path(const struct lock_table *table, uint64_t lock, struct text *path);

#endif

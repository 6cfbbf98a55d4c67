/*
 * Ordinary files in the lock table: inodes, and the directory entries (dentries) that name them.
 * Unlike the files in a lock directory, they behave as on a disk (rule A6).
 *
 * Ordinary files exist below a *top directory*, which is a directory for files: a lock whose
 * release mode is `never`. Its inode has the same id as the lock. Commands refer to inodes by id,
 * and ids are never reused. A name in a command refers to whatever has that name when the command
 * is applied.
 *
 * Locks. flock and fcntl lock the inode, not a name. Such a lock is stored as a normal claim in the
 * top directory's lock, under a name that no file can have: a slash followed by the inode's *lock
 * number*. The lock number is the inode's id, unless the file was recreated and has inherited the
 * lock of an unlinked file (inherited_locks.c). As on a local disk, flock and fcntl do not conflict
 * with each other, except in the root.
 *
 * The root becomes a top directory with CREATE_DEFAULT_DIRECTORY. It is the only one that contains
 * locks, and it contains no ordinary directories. An empty file that was created there only to be
 * locked is a *flock file* (flock_files.c).
 *
 * Lockfiles. A name such as job.lock belongs to the session that created it
 * exclusively or put a PID into it. It is removed if that session sends no heartbeat for a long
 * time (lockfiles.c).
 *
 * Orphans. An inode that has no name, and that nobody locks or waits for, is an *orphan*. The table
 * does not know who still has it open, so it keeps the inode until END_ORPHANS, or until its space
 * is needed. The least recently changed or locked orphan goes first. Orphans count against nobody's
 * quota, and never cause ENOSPC.
 *
 * Space. An inode counts against the pool `files` once for each name, and at least once. Its
 * content counts against `file_bytes`. Both are charged to the file's owner. Other users may
 * therefore add only a few hard links to it, or they could fill the pool without using their own
 * quota.
 *
 * Lost locks. A write that was sent under a lock must not be applied after that lock is lost. So
 * each inode counts how often a lock on it was lost or revoked. A change through an open file
 * carries the count that its node knew, and fails with EAGAIN if the count has grown. By the time
 * the node sees this error it has applied the loss, and knows whose lock it was (rule C19).
 */
#ifndef FS_STATE_FILES_INODES_H
#define FS_STATE_FILES_INODES_H

#include "fs/state/lock_table.h"

struct inode_view {
    uint64_t id;
    uint64_t lock;        /* id of the top directory, whose lock stores the claims on this inode */
    uint64_t lock_number; /* the number under which it is locked; for inode_lock_name() */
    uint64_t parent;      /* the directory of its first name; 0 if it has no name */
    uint64_t creator;     /* the node that created it; 0 if it was restored from a backup */
    uint32_t losses;
    enum file_type type;
    uint32_t mode;
    uint32_t uid;
    uint32_t gid;
    uint32_t links; /* the link count, as stat(2) shows it */
    uint32_t size;
    int64_t mtime_ns;
    bool is_for_manual_claim; /* an empty file that `lockfs lock` created to carry its claim */
    int64_t ctime_ms;
};

struct dentry_view {
    uint64_t id; /* increases in the order in which names were created */
    uint64_t inode;
    enum file_type type;
    size_t name_len;
    char name[LIMIT_NAME_BYTES];
};

/* The queries with a `ret_view` return false and leave it unchanged if the item does not exist. */
bool lock_table_get_inode(const struct lock_table *table, uint64_t id, struct inode_view *ret_view);
/* Like lock_table_get_inode(), but also finds an inode by the id that it had before lockfs removed
 * its name (rule C19). The view then has the new id, no links, and a lock number that cannot be
 * locked. */
bool lock_table_get_readable(const struct lock_table *table, uint64_t id,
                             struct inode_view *ret_view);
bool lock_table_get_dentry(const struct lock_table *table, uint64_t id,
                           struct dentry_view *ret_view);
/* Gets the current inode for a name from inode_lock_name(). If a file was unlinked and recreated,
 * several inodes share that lock, and the newest is the current one. */
bool lock_table_current_inode(const struct lock_table *table, struct span lock_name,
                              struct inode_view *ret_view);
/* The first name in a directory with an id above `after`. Fast if `after` still exists. */
bool lock_table_next_dentry(const struct lock_table *table, uint64_t directory, uint64_t after,
                            struct dentry_view *ret_view);
/* Whether a directory or lock has an entry with this id: a name, a lock, or a file in a lock. */
bool lock_table_has_entry(const struct lock_table *table, uint64_t directory, uint64_t id);
/* Maps an inode number back to its id; the inverse of ino_of_id(). Large ids are folded into 32
 * bits, and for such a number this returns 0 if no inode or lock has it. Other values are returned
 * unchanged. */
uint64_t lock_table_id_of_ino(const struct lock_table *table, uint64_t ino);
/* The inode that has this name in a directory; 0 if there is none. */
uint64_t lock_table_look_up(const struct lock_table *table, uint64_t directory, struct span name);
/* The first name of an inode, which is empty if it has none. `buffer` has LIMIT_NAME_BYTES. */
struct span lock_table_name_of(const struct lock_table *table, uint64_t id, char *buffer);
/* The id of a name in a directory; 0 if there is none. */
uint64_t lock_table_name_id(const struct lock_table *table, uint64_t directory, struct span name);
/* Whether the inode is a flock file. Once nobody locks it, it may be evicted when another file is
 * created (rule C22). */
bool lock_table_is_flock_file(const struct lock_table *table, uint64_t id);
/* Returns a hash of the first LIMIT_LOCKFILE_BYTES of a file's content. The hash is never 0. */
uint64_t lock_table_content_hash(const struct lock_table *table, uint64_t id);
/* Copies up to `size` bytes of a file's content, starting at `offset`, and returns how many. */
size_t lock_table_read_inode(const struct lock_table *table, uint64_t id, uint64_t offset,
                             char *buffer, size_t size);
/* Returns when the least recently used orphan was last used, or 0 if there are no orphans. The
 * result is not a time, but the value that the table's id counter had then. */
uint64_t lock_table_oldest_orphan(const struct lock_table *table);

struct lockfile_view {
    uint64_t id; /* id of the lockfile's dentry */
    uint64_t node;
    uint32_t uid;
    int64_t stamp_ms;
    struct process process; /* the process whose PID is in the file, or else its creator */
    bool has_pid;
    bool is_fenced;   /* its holder is paused before the lockfile expires (rule C30) */
    bool has_ended;   /* the file contains a PID, and that process has exited */
    bool is_lost;     /* it was taken from its holder, but had to stay because it was locked */
    bool stays;       /* it would not expire, because lockfs would not stop its holder */
    bool is_down;     /* its node is down */
    bool is_stranded; /* it stays, and its node is down */
    size_t path_len;
    char path[LIMIT_PATH_BYTES]; /* relative to the top directory */
};

/* Whether a name ends in .lock, .lck or .pid, or begins with "LCK..". Such a name is a lockfile if
 * it is created by O_EXCL, link, symlink or mkdir. */
bool lockfile_has_name(struct span name);
/* Whether a name is just `lock` or `pid`. Ordinary files have such names too, so these are
 * lockfiles only while they contain their holder's PID, and never if they are directories. */
bool lockfile_has_bare_name(struct span name);
/* Whether a name that is created now is a *full* lockfile name, one that needs no PID: it passes
 * lockfile_has_name(), or matches a pattern of the setting `lockfiles`. */
bool lock_table_is_full_lockfile_name(const struct lock_table *table, struct span name);
/* Whether a name that is created now is a full or a bare lockfile name. */
bool lock_table_is_lockfile_name(const struct lock_table *table, struct span name);
/* Whether a command exclusively creates a name that is or may become a lockfile. */
bool lock_table_may_make_lockfile(const struct lock_table *table, const struct command *command);
/* Whether a list of patterns, separated by spaces or tabs, is a valid setting `lockfiles`. */
bool lockfile_patterns_are_valid(struct span list);
/* Returns the setting `lockfiles`, with one space between two patterns. */
const char *lock_table_lockfile_patterns(const struct lock_table *table);
/* Iterates over the lockfiles below the top directory `lock`, or over all if that is 0, in order of
 * id. This is fast if `after` still exists. Lockfiles that their holders have also locked are
 * skipped, because they are listed as claims. */
bool lock_table_next_lockfile(const struct lock_table *table, uint64_t lock, uint64_t after,
                              struct lockfile_view *ret_view);
/* Whether the inode `id` is a lockfile of `node`, is a file in such a lockfile directory, or would
 * become a lockfile if a PID were written into it. If so, `ret_namespace` receives the PID
 * namespace of the process that created it or wrote the PID. */
bool lock_table_get_lockfile_creator(const struct lock_table *table, uint64_t id, uint64_t node,
                                     struct pid_namespace *ret_namespace);
bool lock_table_is_lockfile(const struct lock_table *table, uint64_t id);
/* Whether an inode appears to be used only for locking: it is an empty file that has one name and
 * has been locked at least once. In the root, it must also be a flock file. */
bool lock_table_is_only_for_locking(const struct lock_table *table, uint64_t id);
/* Whether a node has a lockfile that would expire, rather than stay, if the node were down. */
bool lock_table_has_expiring_lockfile(const struct lock_table *table, uint64_t node);
#define LOCKFILE_NEVER_EXPIRES UINT32_MAX
/* An incremental scan that finds, for each session, how long after its last heartbeat the first of
 * its lockfiles expires. */
struct lockfile_survey {
    uint32_t cursor;
    /* Indexed by the cursor value with which lock_table_walk_sessions() returns the session. 0 if
     * the session has no lockfile, and LOCKFILE_NEVER_EXPIRES if none of them can expire now. */
    uint32_t lifetimes_ms[LIMIT_SESSIONS + 1];
};
/* Examines up to LIMIT_TIMER_STEPS more names. Returns true if the scan for lockfiles is complete;
 * the next call then begins a new one. */
bool lock_table_survey_lockfiles(const struct lock_table *table, struct lockfile_survey *survey);
/* Whether the inode is an empty, unlinked file that still carries the lock of its former name. */
bool lock_table_is_unnamed(const struct lock_table *table, uint64_t id);

enum { INODE_LOCK_NAME_BYTES = 21 };

/* The name under which flock and fcntl claim an inode. `buffer` has INODE_LOCK_NAME_BYTES. */
struct span inode_lock_name(uint64_t lock_number, char *buffer);
/* Returns the lock number in a name from inode_lock_name(), or 0 for any other name. */
uint64_t inode_of_lock_name(struct span name);
/* Returns the value to XOR into fcntl owners for a recreated file with this inode id. Pass 0 for a
 * file that has not inherited its lock. This makes a process a different owner in each of the files
 * that share a lock, so that closing one of them does not unlock another. */
uint64_t inode_owner_mask(uint64_t recreated);
/* Returns the name of a claim as users see it. For a lock on an inode, this is the path relative to
 * the top directory, or `#ID` if the inode has no name. `buffer` must have LIMIT_PATH_BYTES. */
struct span lock_table_shown_name(const struct lock_table *table, struct span name, char *buffer);
/* Adds the path of a lock, relative to the mount point, with a slash after each name. */
void lock_table_add_lock_path(const struct lock_table *table, uint64_t lock, struct text *path);
/* Returns the id of the file or lock to which the symbolic link `id` points, or 0 if `id` is no
 * link, or its target is missing or hard to find. */
uint64_t lock_table_link_target(const struct lock_table *table, uint64_t id);

#endif

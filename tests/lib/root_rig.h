/*
 * A test rig that turns system calls into commands for the lock table of a new cluster. The root
 * and its directory `files` can hold ordinary files.
 *
 * Paths begin below the root. The calls return an id or a token, or 0, or a negative errno.
 */
#ifndef TESTS_ROOT_RIG_H
#define TESTS_ROOT_RIG_H

#include "fs/state/files/inodes.h"
#include "fs/state/queries.h"
#include "table_fixture.h"

enum { ROOT_TTL_MS = 10000, ROOT_NODES = 3 };

struct root_rig {
    struct table_fixture *fixture;
    /* Who makes the next calls, and when. */
    uint64_t node;
    uint32_t user;
    uint32_t pid;
    bool only_reads; /* the files that the user locks */
    struct pid_namespace pid_namespace;
    struct pid_namespace ended_namespace;
    struct holder_verdict holder;
    int64_t now_ms;
    /* After each command the table is replaced by what its snapshot restores, unless this is set.
     */
    bool skips_snapshots;
};

extern struct root_rig root;
/* Counts the snapshots that restored a different table, or were larger than predicted. */
extern unsigned root_wrong_snapshots;

/* Starts with a new table, as the user 1000 on node 1. Node n runs on host n: see
 * table_fixture_start(). */
void root_begin(const struct lock_table_limits *limits);
void root_end(void);
/* Replaces the table by what its backup restores. False if a line of that was left out. */
bool root_restore_backup(void);

/* Applies a command of the caller or of the leader. root_naming() makes a command for a path. */
int64_t root_submit(struct command command);
/* Lets a learner join that is confined to the path `only`, unless that is empty. */
void root_add_learner(uint64_t id, const char *only);
struct command root_naming(enum command_type type, const char *path);

int64_t root_open(const char *path);   /* O_CREAT */
int64_t root_create(const char *path); /* O_CREAT and O_EXCL */
int64_t root_mkdir(const char *path);  /* in the root it makes a lock */
int64_t root_symlink(const char *target, const char *path);
int64_t root_link(int64_t inode, const char *path);
int64_t root_rename(const char *from, const char *to);
int64_t root_unlink(const char *path);
int64_t root_rmdir(const char *path);
int64_t root_write(int64_t inode, const char *text);
int64_t root_truncate(int64_t inode, uint64_t size);
/* An exclusive lock. The result of one that waits is 0. */
int64_t root_lock(int64_t inode, uint64_t handle, enum claim_kind kind, bool waits);
int64_t root_flock(int64_t inode, uint64_t handle); /* it does not wait */
void root_close(uint64_t handle);
/* Applies the expiry of a node's current session after `silent_ms` without a renewal. */
int64_t root_expire(uint64_t node, uint32_t silent_ms);
int64_t root_break(const char *path);

/* The inode or the lock at a path; 0: there is none. */
int64_t root_find(const char *path);
/* All zeros if there is no such inode. */
struct inode_view root_stat(int64_t inode);
bool root_is_lockfile(const char *path);
struct lock_table_counts root_counts(void);

#endif

/*
 * A test rig that turns system calls into commands for the lock table of a new cluster. The root
 * and its directory `files` can hold ordinary files. Paths are relative to the root. The calls
 * return an id, a token or 0 on success, and a negative errno on failure.
 */
#ifndef TESTS_ROOT_RIG_H
#define TESTS_ROOT_RIG_H

#include "fs/state/files/inodes.h"
#include "fs/state/queries.h"
#include "table_fixture.h"

enum { ROOT_TTL_MS = 10000, ROOT_NODES = 3 };

struct root_rig {
    struct table_fixture *fixture;
    /* The caller and the time of the following calls. Tests change these directly. */
    uint64_t node;
    uint32_t user;
    uint32_t pid;
    bool only_reads; /* the user opens the files that it locks read-only */
    struct pid_namespace pid_namespace;
    struct pid_namespace ended_namespace;
    struct holder_verdict holder;
    bool is_spared; /* fencing would not stop the process whose PID is written */
    int64_t now_ms;
    /* Unless this is set, the table is saved to a snapshot and restored after each command. */
    bool skips_snapshots;
};

extern struct root_rig root;
/* Counts the snapshots that restored a different table, or were larger than predicted. */
extern unsigned root_wrong_snapshots;

/* Starts with a new table, as user 1000 on node 1. Each node runs on its own machine. */
void root_begin(const struct lock_table_limits *limits);
void root_end(void);
/* Backs the table up and restores it. Returns false if the restore skipped a line of the backup. */
bool root_restore_backup(void);

/* Applies a command of the caller or of the leader. root_naming() makes a command for a path. */
int64_t root_submit(struct command command);
/* Lets a learner join that is confined to the path `only`, unless that is empty. */
void root_add_learner(uint64_t id, const char *only);
struct command root_naming(enum command_type type, const char *path);

int64_t root_open(const char *path);   /* open(2) with O_CREAT */
int64_t root_create(const char *path); /* open(2) with O_CREAT and O_EXCL */
int64_t root_mkdir(const char *path);  /* in the root, this creates a lock directory */
int64_t root_symlink(const char *target, const char *path);
int64_t root_link(int64_t inode, const char *path);
int64_t root_rename(const char *from, const char *to);
int64_t root_unlink(const char *path);
int64_t root_rmdir(const char *path);
int64_t root_write(int64_t inode, const char *text);
int64_t root_truncate(int64_t inode, uint64_t size);
/* Requests an exclusive lock. Returns its token, or 0 if the request has to wait. */
int64_t root_lock(int64_t inode, uint64_t handle, enum claim_kind kind, bool waits);
int64_t root_flock(int64_t inode, uint64_t handle); /* exclusive and non-blocking */
void root_close(uint64_t handle);
/* Applies the expiry of a node's current session after `silent_ms` without a renewal. */
int64_t root_expire(uint64_t node, uint32_t silent_ms);
int64_t root_break(const char *path);

/* Returns the id of the inode or lock at a path, or 0. */
int64_t root_find(const char *path);
/* Returns an inode's attributes, or all zeros if it does not exist. */
struct inode_view root_stat(int64_t inode);
bool root_is_lockfile(const char *path);
struct lock_table_counts root_counts(void);

#endif

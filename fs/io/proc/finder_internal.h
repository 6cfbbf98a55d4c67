/*
 * Internal state of the finder, which finds and stops the process tree of each fence (the record of
 * one lock holder). A verdict says whether the tree should run, be searched for, be paused or be
 * killed. The opener is the process that opened the locked file, and the locker is the one that
 * locked it.
 *
 * The finder works in rounds, which are numbered from 1. A round number of 0 means "never".
 */
#ifndef FS_IO_PROC_FINDER_INTERNAL_H
#define FS_IO_PROC_FINDER_INTERNAL_H

#include <sys/param.h>

#include "finder.h"
#include "fs/io/os/array.h"

/* The progress of pausing a thread. The value for a process is the highest among its threads. */
enum hold {
    HOLD_NONE,
    HOLD_STOPPED,
    HOLD_ASLEEP,   /* sleeping in the kernel; will stop before it returns to user space */
    HOLD_BY_OTHER, /* already paused by the fencer of another mount */
    HOLD_STOPPING, /* still running in the kernel, where it may complete a fork */
    HOLD_BLOCKED,  /* ptrace(2) cannot attach to the thread yet */
    HOLD_REFUSED,
};

/* Placeholder for a start time that could not be read yet, because the process was in execve(2) at
 * every attempt. */
#define START_UNKNOWN UINT64_MAX

/* What the finder knows about one process on this machine. */
struct entry {
    struct entry *next; /* next in the list of all processes */
    struct entry *next_in_bucket;
    struct entry *children, *next_child;
    /* Members of the process group that this process leads. */
    struct entry *followers, *next_follower;
    struct entry *next_in_walk;
    uint64_t walk; /* number of the last tree traversal (struct walk) that reached this process */

    uint32_t pid;
    uint32_t task;       /* ID of a thread of this process that has not exited */
    uint64_t proc_inode; /* inode of /proc/PID, which changes if the PID is reused */
    struct proc_stat stat;
    struct proc_status status;
    /* The owner of the process's user namespace, who has all capabilities over the process. 0 if
     * only root has them. */
    uint32_t namespace_owner;
    bool is_gone;
    uint64_t listed_round, read_round;
    /* Last round in which this process was the opener or locker of a fenced file. */
    uint64_t named_round;

    /* Progress of scanning this process's descriptors. The last complete scan began in
     * `searched_round`. The current scan began in `searching_round`, and resumes at `position` in
     * /proc/PID/fd. */
    uint64_t searched_round, searching_round;
    long position;
    bool is_opaque; /* some of its descriptors cannot be examined */
    /* The current scan has missed a descriptor. This is copied to `is_opaque` when the scan
     * completes. */
    bool has_missed;
    /* The starting round of the last scan that covered this process's memory mappings. A search
     * that began in or before that round need not read them again. */
    uint64_t mapped_round;

    uint32_t pauses; /* number of process trees for which this process is paused */
    enum hold hold;
    bool has_sigstop, is_killed;
};

#define FD_CLOSED UINT32_MAX

/* A descriptor through which some process has a fenced file open. */
struct descriptor {
    uint64_t inode;
    struct entry *entry;
    uint32_t fd;
    uint32_t description; /* identifies its open file description; 0 if unknown */
    uint64_t found_round;
};

/* The search state for the process tree of one fence. `members` are the processes stopped for
 * it. */
struct proc_tree {
    struct finder_tree shown;
    uint64_t asked_round;
    uint64_t first_round, verdict_round;
    uint64_t verdict_ms, round_ms; /* when the verdict was given, and when this round began */
    uint64_t due_ms;               /* time of the next search; UINT64_MAX if none is needed */
    bool is_active;                /* the tree is being searched for in this round */
    bool was_searched;             /* every process has been examined at least once */
    struct entry **members;
    size_t member_count;
    /* The round in which the wide search began, or 0. The finder first looks for holders among the
     * processes that can have inherited the file. If it finds none, the wide search examines the
     * descriptors and mappings of all processes. */
    uint64_t wide_round;
    /* Processes that have mapped the fenced file, through any open file. */
    struct process_id *mappers;
    size_t mapper_count;
};

/* An open file as reported by the daemon, and the open file description that it was matched to in
 * this round. */
struct row {
    struct fence_open_file file;
    enum fence_verdict verdict;
    uint32_t description;
    /* A descriptor of this inode has been found; set only in the inode's first row. */
    bool has_descriptor;
    bool is_open; /* listed among the mount's open files, and not merely named by a fence */
};

/* How much of the finder's time and descriptor quotas one user has consumed. */
struct budget {
    uint32_t uid;
    uint32_t descriptors;
    uint64_t spent_ns;
};

/* The child process that reads /proc/PID/maps, because that can block. */
struct scanner {
    pid_t pid; /* 0 if no scanner is running */
    int pipe;
    uint64_t round; /* round in which the scanner was started */
    uint32_t reads; /* PID of the process that it is currently reading */
};

enum { FINDER_BUCKETS = 8192 };

struct finder {
    uint64_t round, walks;
    uint64_t device;
    bool signals_only_root;
    bool has_mount_ended;
    bool has_ptrace, has_kcmp, sees_all;
    struct entry *entries;
    struct entry *buckets[FINDER_BUCKETS];
    bool is_listed; /* /proc could be listed in this round */

    struct proc_tree *trees; /* sorted by inode and fence ID */
    size_t tree_count;
    size_t first_turn;
    size_t member_count;

    struct row *rows; /* the open files of all fenced inodes, sorted by inode */
    size_t row_count;
    struct descriptor *descriptors; /* sorted by inode and PID */
    size_t descriptor_count;
    struct scanner scanner;

    struct budget budgets[LIMIT_FINDER_USERS + 1];
    size_t budget_count;
    struct budget *charged_user;
    uint64_t charged_ns;
    bool is_behind; /* some user's time quota ran out in this round */
};

#define COMPARE(a, b) (((a) > (b)) - ((a) < (b)))

/* process_table.c */

/* Resets the quotas of all users. */
void finder__renew_budgets(struct finder *finder);
/* Charges the time from now until the next call to the user `uid`. Returns false if that user's
 * time quota is used up. */
bool finder__may_work(struct finder *finder, uint32_t uid);
struct entry *finder__look_up(const struct finder *finder, uint32_t pid);
/* Returns the living process with this ID, or NULL. */
struct entry *finder__find(struct finder *finder, struct process_id id);
/* finder__read() rereads a process from /proc, and finder__refresh() does so at most once per
 * round. Both return false if the process has exited. */
bool finder__read(const struct finder *finder, struct entry *entry);
bool finder__refresh(const struct finder *finder, struct entry *entry);
/* Lists /proc, reads the new processes, and links each process to its parent and its group
 * leader. */
void finder__scan_processes(struct finder *finder);
/* Frees the entries of processes that have exited, or of all processes if `all` is set. Processes
 * that are still traced are kept. */
void finder__sweep(struct finder *finder, bool all);
bool finder__is_older(const struct entry *entry, struct process_id than);
bool finder__users_may_signal(const struct fence *fence, const struct entry *entry);

/* descriptors.c */

/* Whether processes other than the locker can hold this lock, so that their descriptors must be
 * searched too. */
bool finder__needs_descriptors(const struct fence *fence);
/* Rebuilds `finder->rows`, and adds to `finder->descriptors` until the search is complete or the
 * time quotas run out. */
void finder__search_descriptors(struct finder *finder, const struct finder_mount *mount);
bool finder__is_still_open(const struct finder *finder, const struct descriptor *descriptor);
/* Returns the index of the first row with this inode, or the index at which it would be
 * inserted. */
size_t finder__first_row(const struct finder *finder, uint64_t inode);
bool finder__is_wanted(const struct finder *finder, uint64_t inode);

/* mappings.c */

/* Continues the search for processes that have memory-mapped a fenced file, and adds those found so
 * far to `mappers` of each tree whose `wide_round` is set. Never blocks. */
void finder__search_mappings(struct finder *finder);
void finder__stop_scanner(struct finder *finder);

/* holders.c */

/* The state for working out which of the daemon's open files (rows) each descriptor of one inode
 * belongs to. Initialize it to zeros. */
struct matching {
    uint64_t inode;
    struct row *rows;
    size_t row_count;
    struct descriptor *descriptors;
    size_t count;
    struct description *descriptions; /* allocated array, which the caller frees */
    uint32_t description_count;
    bool is_unsteady; /* descriptors have changed since they were found */
    /* kcmp(2) failed, so a single open file description may have been given two different
     * numbers. */
    bool is_split;
};

/* A breadth-first traversal of one process tree: the queue of the processes reached so far. */
struct walk {
    uint64_t number;
    struct entry *first, *last;
    /* The walk has left out a process that may be a holder, because that cannot be decided until
     * the next round. */
    bool has_postponed;
};

void finder__reach(struct walk *walk, struct entry *entry);
/* Adds the holders to the walk. False if the search should be repeated. */
bool finder__reach_holders(struct finder *finder, const struct proc_tree *tree,
                           struct matching *matching, struct walk *walk);
/* Whether the locked file is still open, in which case some process must be holding the lock. */
bool finder__is_file_open(const struct finder *finder, const struct fence *fence);

/* tracer.c */

/* Pause or resume all threads of a process, as far as possible without blocking, and update
 * `entry->hold`. */
void finder__stop(const struct finder *finder, struct entry *entry);
void finder__release(const struct finder *finder, struct entry *entry);
/* Sends a signal, provided that the PID has not been reused and that the users named in the fence
 * are still permitted to signal the process. */
bool finder__signal(const struct finder *finder, const struct fence *fence, struct entry *entry,
                    int signal_number);

#endif

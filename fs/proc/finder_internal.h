/* What the files of the finder share. Rounds are counted from 1, so a round of 0 means never. */
#ifndef FS_PROC_FINDER_INTERNAL_H
#define FS_PROC_FINDER_INTERNAL_H

#include <sys/param.h>

#include "finder.h"
#include "fs/os/array.h"

/* How far a process is stopped. That of several threads is the highest of their values. */
enum hold {
    HOLD_NONE,
    HOLD_STOPPED,
    HOLD_ASLEEP,   /* it waits in the kernel, and stops before it returns from there */
    HOLD_BORROWED, /* the fencer of another mount has paused it */
    HOLD_STOPPING, /* it still runs in the kernel, where it may complete a fork */
    HOLD_BLOCKED,  /* it cannot be attached to yet */
    HOLD_REFUSED,
};

/* The start time of a process that has been in execve(2) whenever it was read. */
#define START_UNKNOWN UINT64_MAX

/* A process of this machine. */
struct entry {
    struct entry *next; /* of all */
    struct entry *next_in_bucket;
    struct entry *children, *next_child;
    struct entry *followers, *next_follower; /* the process group that it leads */
    struct entry *next_in_walk;
    uint64_t walk; /* the last one that has reached it */

    uint32_t pid;
    uint32_t task;       /* a thread that has not ended */
    uint64_t proc_inode; /* of /proc/PID; a process that reuses the number has another one */
    struct proc_stat stat;
    struct proc_status status;
    uint32_t namespace_owner; /* the user who has all capabilities over it; 0: only root */
    bool is_gone;
    uint64_t listed_round, read_round;
    uint64_t witness_round; /* in which it was named as the opener or locker of a wanted file */

    /* The search of its descriptors: when the last complete one began, and the present one. */
    uint64_t searched_round, searching_round;
    long position;
    bool is_opaque;  /* not all of its descriptors can be examined */
    bool has_missed; /* the present search has found that; the last one counts until it is complete
                      */
    uint64_t mapped_round; /* a search of mappings that began by then need not read it again */

    uint32_t pauses; /* the jobs that have it as a member */
    enum hold hold;
    bool has_sigstop, is_killed;
};

#define FD_CLOSED UINT32_MAX

/* A descriptor of a file that a fence is about. */
struct descriptor {
    uint64_t inode;
    struct entry *entry;
    uint32_t fd;
    uint32_t description; /* see holders.c; 0: unknown */
    uint64_t found_round;
};

struct job {
    struct finder_job shown;
    uint64_t asked_round;
    uint64_t first_round, verdict_round;
    uint64_t verdict_ms, round_ms; /* when the verdict and this round began */
    uint64_t due_ms;               /* of its next search; UINT64_MAX: none is needed */
    bool is_active;                /* it is searched in this round */
    bool was_searched;             /* all processes have been examined for it once */
    struct entry **members;
    size_t member_count;
    /* Holders are first sought among the processes that can have inherited the file. If there is
     * none, the search is *wide* from this round on, and covers all descriptors and mappings. */
    uint64_t wide_round;
    struct process_id *mappers; /* the processes that have mapped its file, through any handle */
    size_t mapper_count;
};

/* An open file of the node, with what holders.c has found out about it in this round. */
struct row {
    struct fence_open_file file;
    enum fence_verdict verdict;
    uint32_t description;
    bool has_descriptor; /* only in the first row of an inode: a descriptor of it is known */
    bool is_open;        /* the mount lists it, and not only a fence */
};

struct share {
    uint32_t uid;
    uint32_t descriptors;
    uint64_t spent_ns;
};

/* The child process that reads mappings. */
struct scanner {
    pid_t pid; /* 0: none runs */
    int pipe;
    uint64_t round; /* in which it was started */
    uint32_t reads; /* the PID that it is busy with */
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

    struct job *jobs; /* by inode and id */
    size_t job_count;
    size_t first_turn;
    size_t member_count;

    struct row *rows; /* of the inodes of all jobs, by inode */
    size_t row_count;
    struct descriptor *descriptors; /* by inode and process */
    size_t descriptor_count;
    struct scanner scanner;

    struct share shares[LIMIT_FINDER_USERS + 1];
    size_t share_count;
    struct share *payer;
    uint64_t paid_ns;
    bool is_behind; /* a share was spent in this round */
};

#define COMPARE(a, b) (((a) > (b)) - ((a) < (b)))

/* census.c */

/* Gives each user a new share of time. */
void finder__renew_shares(struct finder *finder);
/* Charges the time until the next call to this user. False if the user's share is spent. */
bool finder__may_work(struct finder *finder, uint32_t uid);
struct entry *finder__look_up(const struct finder *finder, uint32_t pid);
/* Returns the living process with this id, or NULL. */
struct entry *finder__find(struct finder *finder, struct process_id id);
/* Reads a process again; the second does so once in a round. False if it has ended. */
bool finder__read(const struct finder *finder, struct entry *entry);
bool finder__refresh(const struct finder *finder, struct entry *entry);
/* Lists /proc, reads the new processes, and links children and groups. */
void finder__take_census(struct finder *finder);
/* Frees the entries that have ended, or all, unless they are still traced. */
void finder__sweep(struct finder *finder, bool all);
bool finder__is_older(const struct entry *entry, struct process_id than);
bool finder__users_may_signal(const struct fence *fence, const struct entry *entry);

/* descriptors.c */

/* Whether any process may be a holder, so that the descriptors of all are needed. */
bool finder__needs_descriptors(const struct fence *fence);
/* Fills `rows`, and adds to `descriptors` as far as time allows. */
void finder__search_descriptors(struct finder *finder, const struct finder_mount *mount);
bool finder__is_still_open(const struct finder *finder, const struct descriptor *descriptor);
/* The first row of an inode, or where it would be. */
size_t finder__first_row(const struct finder *finder, uint64_t inode);
bool finder__is_wanted(const struct finder *finder, uint64_t inode);

/* mappings.c */

/* Adds to the `mappers` of the jobs whose search is wide, as far as it can without waiting. */
void finder__search_mappings(struct finder *finder);
void finder__stop_scanner(struct finder *finder);

/* holders.c */

/* Which descriptors of one inode belong to which row. All zeros at first. */
struct matching {
    uint64_t inode;
    struct row *rows;
    size_t row_count;
    struct descriptor *descriptors;
    size_t count;
    struct description *descriptions; /* the caller frees it */
    uint32_t description_count;
    bool is_unsteady; /* descriptors have changed meanwhile */
    bool is_split;    /* one description may have got two numbers */
};

/* The processes that the search for one job has reached. */
struct walk {
    uint64_t number;
    struct entry *first, *last;
    bool has_postponed; /* the next round decides whether a process is a holder */
};

void finder__reach(struct walk *walk, struct entry *entry);
/* Adds the holders to the walk. False if the search should be repeated. */
bool finder__reach_holders(struct finder *finder, const struct job *job, struct matching *matching,
                           struct walk *walk);
/* Whether the file of a claim is still open, so that some process must hold it. */
bool finder__is_file_open(const struct finder *finder, const struct fence *fence);

/* tracer.c */

/* These do what can be done without waiting, and update `hold`. */
void finder__stop(const struct finder *finder, struct entry *entry);
void finder__release(const struct finder *finder, struct entry *entry);
/* Sends a signal if the process is still the same, and the fence's users may still send it. */
bool finder__signal(const struct finder *finder, const struct fence *fence, struct entry *entry,
                    int signal_number);

#endif

/*
 * What the finder knows about the processes of this machine and about the fenced files that they
 * have open. This is plain data. The reader (read.h) fills it in, the decision (decide.h) depends
 * on nothing else, and stop.h notes in it which processes it has stopped.
 *
 * The reader works in passes, which are numbered from 1. Each fact has the number of the pass in
 * which it was read, and 0 means "never".
 */
#ifndef FS_IO_PROC_FACTS_H
#define FS_IO_PROC_FACTS_H

#include "fs/node/events/fence.h"

/* The parts of a process that are read separately, from the cheapest to the most expensive. */
enum fact { FACT_STATUS, FACT_DESCRIPTORS, FACT_MAPPINGS, FACT_KINDS };

/* The progress of stopping a thread. The value for a process is the highest among its threads. */
enum hold {
    HOLD_NONE,
    HOLD_STOPPED,
    HOLD_ASLEEP,   /* sleeping in the kernel; will stop before it returns to user space */
    HOLD_BY_OTHER, /* already paused by the fencer of another mount */
    HOLD_STOPPING, /* still running in the kernel, where it may complete a fork */
    HOLD_BLOCKED,  /* ptrace(2) cannot attach to the thread yet */
    HOLD_REFUSED,
};

enum life {
    LIFE_UNREAD, /* only the PID is known */
    LIFE_ALIVE,
    LIFE_ENDED, /* a zombie, or a process that we may not read */
    LIFE_GONE,  /* no longer in /proc, so another process may have its PID */
};

/* The start time of a process that is unread, or was in execve(2) at every attempt to read it. */
#define START_UNKNOWN UINT64_MAX

struct seen_process {
    struct seen_process *next_in_bucket;
    uint32_t index; /* in `processes` of struct facts */
    enum life life;
    struct process process;
    uint32_t parent;
    uint32_t group;
    /* The users who may signal the process besides root: its real and saved UIDs, and the owner of
     * its user namespace. */
    uint32_t real, saved, namespace_owner;
    bool is_self;        /* the process that runs the finder */
    bool is_system;      /* it runs the daemon's executable, or is process 1 */
    bool is_interactive; /* see proc_is_interactive() */
    /* A daemon with the master side of a pseudoterminal, as the servers of tmux and screen are. */
    bool serves_terminals;
    bool denies_signals; /* the fencer may not signal it */
    bool is_opaque;      /* some of its descriptors are unknown */
    bool is_in_exec;     /* most reads would block; see struct proc_status */
    bool is_on_cpu;
    uint64_t
        stopped_ms; /* when, by clock_ms(), we stopped it; 0 if we have not, or have resumed it */
    uint64_t read_pass[FACT_KINDS];

    /* The decision uses none of the remaining fields. */
    struct seen_process *next_in_queue; /* see fair_queue.h */
    struct {
        uint64_t wanted_pass[FACT_KINDS]; /* see read_wants() */
        uint64_t listed_pass;
        uint64_t proc_inode; /* of /proc/PID; it changes if the PID is reused */
        uint32_t task;       /* the ID of a thread that has not exited */
        /* An unfinished scan of /proc/PID/fd began in `scan_pass`, and resumes at `position`. */
        uint64_t scan_pass;
        long position;
        bool has_missed; /* that scan could not examine some descriptor */
    } reading;
    struct {
        /* The number of process trees that refer to this process, for each verdict on it. The
         * reader keeps the struct while there are any, and while the process is traced. */
        uint32_t trees[FENCE_KILL + 1];
        enum hold hold;
        uint64_t next_pass; /* the first pass after the last change of `hold` */
        bool has_sigstop, is_killed;
    } stopping;
};

/* Descriptors that share an open file description have the same number for it. The numbers of one
 * file begin at DESCRIPTION_FIRST, and are less than that plus the number of its descriptors. */
enum { DESCRIPTION_UNKNOWN, DESCRIPTION_MAPPING, DESCRIPTION_FIRST };

/* A descriptor or a memory mapping through which a process has a fenced file open. */
struct seen_descriptor {
    struct seen_process *process;
    uint32_t fd; /* UINT32_MAX for a mapping */
    uint32_t description;
    uint64_t read_pass;
};

struct seen_file {
    struct seen_file *next_in_bucket;
    uint32_t index; /* in `files` of struct facts */
    uint64_t inode;
    struct seen_descriptor *descriptors; /* those of one process are adjacent */
    uint32_t count;
    /* A descriptor vanished in the last pass. Its process may have left it to a new child. */
    bool is_unsteady;
    /* kcmp(2) failed, so one open file description may have been given two numbers. */
    bool is_split;

    /* The decision uses none of the remaining fields. */
    uint32_t watchers;
    uint64_t watched_pass; /* the first pass after the latest read_watch_file() */
    bool has_changed;      /* `descriptors` must be sorted and numbered again */
    bool needs_rereading;  /* set this to have the next pass check all of `descriptors` */
};

enum { FACTS_BUCKETS = 65521 }; /* a prime */

struct facts {
    uint64_t pass; /* the latest pass */
    struct seen_process **processes;
    uint32_t process_count;
    struct seen_file **files;
    uint32_t file_count;
    /* The users who have their own quotas of time and descriptors. All others share one. */
    uint32_t users[LIMIT_FINDER_USERS - 1];
    uint32_t user_count;
    struct seen_process *by_pid[FACTS_BUCKETS];
    struct seen_file *by_inode[FACTS_BUCKETS];
};

/* These add an entry that is empty but for its key. They return NULL if memory runs out. */
struct seen_process *facts_add_process(struct facts *facts, uint32_t pid);
struct seen_file *facts_add_file(struct facts *facts, uint64_t inode);
/* Appends a descriptor to a file. Returns false if memory runs out. */
bool facts_add_descriptor(struct seen_file *file, struct seen_descriptor descriptor);

/* These free an entry, and move the last one to its index. */
void facts_remove_process(struct facts *facts, struct seen_process *process);
void facts_remove_file(struct facts *facts, struct seen_file *file);
/* Frees all entries. */
void facts_clear(struct facts *facts);

/* These return NULL if there is no such entry. facts_pid() finds any process that is not gone, and
 * facts_process() only one that is alive and has the right start time. */
struct seen_process *facts_pid(const struct facts *facts, uint32_t pid);
struct seen_process *facts_process(const struct facts *facts, struct process_id id);
struct seen_file *facts_file(const struct facts *facts, uint64_t inode);

/* Gives a user separate quotas, if there is room. */
void facts_add_user(struct facts *facts, uint32_t uid);
/* Returns the index of a user's quotas, which is at most `user_count`. */
size_t facts_quota_of(const struct facts *facts, uint32_t uid);

/* Whether the effective or the real user with which a fence's lock was taken may signal the
 * process. */
bool facts_users_may_signal(const struct fence *fence, const struct seen_process *process);
/* Whether the rules of struct fence_users allow the process to be stopped for this fence. */
bool facts_may_stop(const struct fence *fence, const struct seen_process *process);

#endif

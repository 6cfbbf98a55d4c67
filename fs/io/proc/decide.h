/*
 * The finder's second step: deciding which processes to stop for each fence.
 *
 * decide_trees() is a pure function. It makes no system call, reads no clock, keeps no state, and
 * changes nothing but its results, which it allocates. tests/unit/io/proc/test_decide.c has a table
 * of its cases. Apart from sorting, its cost is linear in the number of fences, open files,
 * processes and descriptors.
 */
#ifndef FS_IO_PROC_DECIDE_H
#define FS_IO_PROC_DECIDE_H

#include "facts.h"

/* The mount that the fences belong to. */
struct fenced_mount {
    uint64_t device; /* st_dev of the mount */
    /* The mount's open files, possibly with unused rows. The list must be newer than the facts, or
     * the descriptor of a new waiter could be taken for that of the holder. */
    const struct fence_open_file *files;
    size_t file_count;
    bool has_ended; /* the daemon is gone, so `files` may list files that have since been closed */
};

/* How far the search for the holders of a file has come. */
enum search_stage {
    SEARCH_HEIRS, /* the processes that can have inherited the file are being read */
    SEARCH_HEIRS_DONE,
    SEARCH_WIDE, /* none of them holds it, so all descriptors and mappings are being read */
    SEARCH_WIDE_DONE,
};

/* Why a process is in a process tree. */
enum member_role {
    MEMBER_HOLDER,
    MEMBER_RELATIVE, /* a descendant of a member, or in a process group that a member leads */
    /* It was a holder or a relative even after it had been stopped, so it remains a member whatever
     * happens to the others. */
    MEMBER_CONFIRMED,
    /* It was stopped on facts that have changed since. It is never killed, but stays paused until
     * the search is complete, in case they change back. */
    MEMBER_FORMER,
};

struct tree_member {
    struct seen_process *process;
    enum member_role role;
    enum fence_spared why_spared; /* if this is set, the process is left running */
};

/* The holders of a lock, their descendants, and the process groups that any of these lead. Fences
 * with the same holders share one tree. */
struct process_tree {
    /* Parents come before their children, and former members last. */
    struct tree_member *members;
    uint32_t count;
    /* Some descendants are left to other trees of this decision (LIMIT_FINDER_MEMBERS). */
    bool is_partial;
};

struct decision {
    /* The question. */
    const struct fence *fence;
    enum fence_verdict verdict;
    bool is_wanted; /* if not, the fence only helps to tell the holders of other fences apart */
    enum search_stage stage;
    uint64_t first_pass;               /* the first pass that looked for the fence's file */
    const struct process_tree *before; /* what has been stopped or found so far, or NULL */

    /* The answer. */
    uint32_t tree;     /* an index into `trees` of struct decided_trees */
    bool is_uncertain; /* the descriptors of the file should be read again */
    bool is_file_open; /* if so, some process must be holding the lock */
};

struct decided_trees {
    struct process_tree *trees; /* the caller frees this, and the `members` of each tree */
    uint32_t count;
    uint64_t steps; /* the work that was done, for tests of its growth */
};

/* Whether the holders of a fence are found through their descriptors. If so, the facts must have an
 * entry for its file. */
static inline bool fence_is_about_file(const struct fence *fence)
{
    return fence->kind == FENCE_OPEN_FILE || fence->kind == FENCE_LOCKER;
}

/* Whether each process that shares the open file holds the lock, and not only the locker. */
static inline bool fence_is_inherited(const struct fence *fence)
{
    return fence->kind == FENCE_OPEN_FILE ||
           (fence->kind == FENCE_LOCKER && fence->processes[FENCE_CLOSER_AT].pid);
}

/* Returns why a process would be left running if it were in the process tree of a fence. */
enum fence_spared decide_why_spared(const struct fence *fence, const struct seen_process *process);

/* Answers the wanted decisions. Returns false if memory runs out, in which case the answers are
 * void and there is nothing to free. */
bool decide_trees(const struct facts *facts, const struct fenced_mount *mount,
                  struct decision *decisions, size_t count, struct decided_trees *ret_trees);

#endif

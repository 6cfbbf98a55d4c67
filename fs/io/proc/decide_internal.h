/*
 * The working memory of one call of decide_trees(). Each of three files answers one question:
 *
 *     decide_matching.c  Which descriptors belong to which of the daemon's open files?
 *     decide_holders.c   Which processes hold the lock of a fence?
 *     decide_trees.c     Which processes are stopped with them, and which are spared?
 *
 * The opener is the process that opened a locked file, and the locker is the one that locked it.
 */
#ifndef FS_IO_PROC_DECIDE_INTERNAL_H
#define FS_IO_PROC_DECIDE_INTERNAL_H

#include "decide.h"

/* A set of processes: a range of `pool` in struct decider, which never changes. */
struct process_set {
    uint32_t first, count;
    uint64_t hash;
};

/* A question about the file that is being matched: which processes have enough of some candidate
 * descriptions? The struct has no padding, so that it can be compared with memcmp(3). */
struct sharer_query {
    uint64_t oldest_start, oldest_pid; /* processes that are older than this one do not count */
    /* The only candidate. If this is 0, the candidates are the unmatched descriptions. */
    uint32_t description;
    uint32_t needed;        /* how many of the candidates a process must have */
    uint32_t with_unknown;  /* whether a descriptor with DESCRIPTION_UNKNOWN is enough too */
    uint32_t with_mappings; /* whether a mapping is */
};

/* The last answer to such a question. The fences of a shared lock often ask the same one. */
struct sharer_cache {
    struct sharer_query query;
    struct process_set answer;
};

/* What one process has of the file that is being matched. */
struct file_use {
    const struct seen_file *file; /* the other fields are void unless this is that file */
    uint32_t first, count;        /* its range of the file's descriptors */
    /* How many unmatched descriptions it has, and the sum of their numbers. If there is only one,
     * the sum is its number. */
    uint32_t unmatched, unmatched_sum;
    uint32_t opened;   /* of how many rows it is the opener */
    unsigned verdicts; /* a bit for the verdict of each row that it has opened or locked */
    bool has_descriptor, has_unknown, has_mapping;
    struct sharer_cache cache; /* for the question about its own unmatched descriptions */
};

struct process_notes {
    struct seen_process *children, *next_child;
    struct seen_process *followers, *next_follower; /* the process group that it leads */
    uint64_t mark;                                  /* see `marks` in struct decider */
    uint32_t candidates;                            /* counted since it was marked */
    /* For each verdict, the latest fence whose tree has the descendants of this process. */
    const struct fence *expanded_for[FENCE_KILL + 1];
    struct file_use use;
};

/* An open file as the daemon knows it. */
struct row {
    struct fence_open_file file;
    enum fence_verdict verdict;
    uint32_t description; /* the one that it was matched to, or 0 */
    bool is_open;         /* the mount lists it, and it is not merely named by a fence */
};

/* An open file description, as the kernel knows it. */
struct description {
    uint32_t sharers;         /* the head of a list through `next_sharer` of struct matching */
    struct process_id oldest; /* the oldest process that has it */
    bool is_unmatched;
};

/* Lists in arrays link to the index plus one, and end with LIST_END. */
enum { LIST_END = 0 };
/* Stands in `next_sharer` for a descriptor whose process is already in the list. */
#define DUPLICATE UINT32_MAX

/* The rows and descriptions of one file. The arrays have room for those of the largest file. */
struct matching {
    const struct seen_file *file;
    struct row *rows; /* sorted by handle */
    uint32_t row_count;
    struct description *descriptions; /* indexed by their numbers */
    uint32_t *next_sharer;            /* indexed like the file's descriptors */
    struct description **by_age;      /* the description of the youngest processes first */
    uint32_t description_count;
    uint32_t youngest, second_youngest; /* the first two unmatched ones in `by_age` */
    uint32_t matched;                   /* the number of pairs of a row and a description */
    struct verdict_rows {
        uint32_t count, unmatched;
        struct process_id oldest_opener; /* of the unmatched rows */
        struct sharer_cache heirs, receivers;
    } with_verdict[FENCE_KILL + 1];
};

struct decider {
    const struct facts *facts;
    const struct fenced_mount *mount;
    struct process_notes *notes; /* indexed like the processes */
    uint64_t marks;              /* a process is marked while its `mark` has this value */
    struct seen_process **pool;
    size_t pool_count, pool_capacity;
    struct matching matching;
    uint64_t steps;
    bool has_failed; /* memory has run out */
};

/* Marks a process, and returns false if it was marked already. */
static inline bool decide__mark(struct decider *decider, const struct seen_process *process)
{
    uint64_t *mark = &decider->notes[process->index].mark;
    const bool is_new = *mark != decider->marks;

    decider->steps++;
    *mark = decider->marks;
    return is_new;
}

/* decide_matching.c */

bool decide__is_older(struct process_id process, struct process_id than);
/* Matches the descriptions of a file to the first `row_count` of `matching.rows`, which the caller
 * has filled in. They may be in any order, and may list a handle more than once. */
void decide__match(struct decider *decider, const struct seen_file *file, uint32_t row_count);
/* Returns the row with this handle, which must exist. */
const struct row *decide__row(const struct matching *matching, uint64_t handle);
struct file_use *decide__use_of(struct decider *decider, const struct seen_process *process);

/* decide_holders.c */

/* Returns the parent of a process, or NULL if that has ended. */
struct seen_process *decide__parent_of(const struct facts *facts, const struct seen_process *child);
/* Returns the holders of a fence, and sets `is_uncertain` and `is_file_open`. A holder whose parent
 * is one too may be left out. If the fence is about a file, that must have been matched last. */
struct process_set decide__holders(struct decider *decider, struct decision *decision);

#endif

/*
 * Finds the processes behind a fence, its *job*, and pauses, resumes and kills them (rule C30).
 *
 * The caller says in each round what it wants for each fence, and the finder remembers who is
 * paused for which. Nothing here waits for a filesystem or for a process. All calls must come from
 * one thread, which becomes the tracer of the paused: when it ends, the kernel kills them.
 */
#ifndef FS_PROC_FINDER_H
#define FS_PROC_FINDER_H

#include "fs/step/fence.h"
#include "proc.h"

/* The mount that the fences belong to. */
struct finder_mount {
    uint64_t device;                     /* its st_dev */
    const struct fence_open_file *files; /* free rows are allowed */
    size_t file_count;
    bool signals_only_root; /* for a forecast: its daemon is root, but lacks CAP_KILL */
    bool has_ended;         /* no daemon learns any more who closes a file */
};

enum finder_state {
    FINDER_WORKING, /* another round is needed */
    FINDER_FOUND,   /* the result of FENCE_PREPARE */
    FINDER_PAUSED,
    /* FENCE_PAUSE has failed for a process. The others are paused; ask for FENCE_KILL. */
    FINDER_UNTRACEABLE,
    FINDER_KILLED,
};

struct finder_job {
    /* The caller fills in these two. */
    struct fence fence;
    enum fence_verdict verdict;

    enum finder_state state;
    uint32_t count; /* of the job's processes; the killed ones stay counted */
    uint32_t named; /* the first of them, holders before their descendants */
    struct process processes[LIMIT_FENCE_NAMED];
    enum fence_spared why_spared;
    struct process spared; /* the first process that was left out */
};

struct finder;

/* Returns NULL if there is no memory. Call process_correct_start_times() first. */
struct finder *finder_new(void);
/* Resumes nobody. */
void finder_free(struct finder *finder);

/* One round, which takes a few times LIMIT_FINDER_ROUND_MS for a user at most. Jobs are recognized
 * by `fence.id` and `fence.inode`. One that is missing from `jobs`, or has FENCE_RUN, is resumed
 * and forgotten. /proc is read only for jobs that have not reached the state of their verdict.
 *
 * Returns the milliseconds after which the next round is due even if no verdict changes, or -1 if
 * none is. The caller need not handle SIGCHLD, but must not ignore it explicitly, and must not call
 * wait(2) for any child: each round does that, and discards what is not about a paused thread.
 * Pausing uses SIGALRM and ITIMER_REAL, so other threads must block that signal. A round may
 * start a child process, which a later one reaps. */
int finder_round(struct finder *finder, const struct finder_mount *mount, struct finder_job *jobs,
                 size_t count);

#endif

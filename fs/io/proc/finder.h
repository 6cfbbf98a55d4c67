/*
 * Finds the processes that hold a lock, and pauses, resumes or kills them (rule C30). A fence
 * describes one holder. Its process tree consists of the holding processes, their descendants, and
 * the process groups that any of these lead.
 *
 * The finder works in rounds. In each round the caller passes a verdict for every fence (run,
 * prepare, pause or kill), and the finder remembers which processes it has paused for which fence.
 * It never blocks on a filesystem or on another process.
 *
 * All calls must come from the same thread. That thread becomes the ptrace(2) tracer of the paused
 * processes, and the kernel kills them if it exits.
 */
#ifndef FS_IO_PROC_FINDER_H
#define FS_IO_PROC_FINDER_H

#include "fs/node/events/fence.h"
#include "proc.h"

/* The mount that the fences belong to. */
struct finder_mount {
    uint64_t device;                     /* st_dev of the mount */
    const struct fence_open_file *files; /* the mount's open files; may have unused rows */
    size_t file_count;
    /* Set when predicting what a daemon would do, if that daemon runs as root without CAP_KILL and
     * so can signal only root's processes. */
    bool signals_only_root;
    bool has_ended; /* the daemon is gone, so `files` may list files that have since been closed */
};

enum finder_state {
    FINDER_WORKING, /* another round is needed */
    FINDER_FOUND,   /* FENCE_PREPARE is done: the processes are known, but still run */
    FINDER_PAUSED,
    /* A process in the tree could not be paused, although the others were. The caller should ask
     * for FENCE_KILL. */
    FINDER_UNTRACEABLE,
    FINDER_KILLED,
};

/* The request and the result for the process tree of one fence. */
struct finder_tree {
    /* The caller sets `fence` and `verdict`. finder_round() fills in the other fields. */
    struct fence fence;
    enum fence_verdict verdict;

    enum finder_state state;
    uint32_t count; /* number of processes in the tree, including killed ones */
    /* Number of entries in `processes`, which lists holders before their descendants. */
    uint32_t named;
    struct process processes[LIMIT_FENCE_NAMED];
    enum fence_spared why_spared;
    struct process spared; /* the first process that was exempted from fencing */
};

struct finder;

/* Creates a finder, or returns NULL if memory runs out. Call process_correct_start_times()
 * first. */
struct finder *finder_new(void);
/* Frees the finder. Paused processes are not resumed. */
void finder_free(struct finder *finder);

/*
 * Runs one round, spending at most a few times LIMIT_FINDER_ROUND_MS on each user. Process trees
 * are identified across rounds by `fence.id` and `fence.inode`. A tree that is no longer in
 * `trees`, or has the verdict FENCE_RUN, is resumed and forgotten. /proc is read only for trees
 * whose verdict has not been carried out yet.
 *
 * Returns the number of milliseconds until the next round is due even if no verdict changes, or -1
 * if no further round is needed.
 *
 * The caller need not handle SIGCHLD, but must neither ignore it explicitly nor wait(2) for any
 * child. Each round waits itself, and discards events that do not concern a paused thread. A round
 * may also start a child, which a later round reaps. Pausing uses SIGALRM and ITIMER_REAL, so other
 * threads must block SIGALRM.
 */
int finder_round(struct finder *finder, const struct finder_mount *mount, struct finder_tree *trees,
                 size_t count);

#endif

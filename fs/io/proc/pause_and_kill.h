/*
 * Finds the processes that hold a lock, and pauses, resumes or kills them (rule C30). A fence
 * describes one holder. Its process tree consists of the holding processes, their descendants, and
 * the process groups that any of these lead.
 *
 * The finder works in rounds. In each round the caller passes a verdict for every fence (run,
 * prepare, pause or kill), and the finder remembers which processes it has paused for which fence.
 * It never blocks on a filesystem or on another process. README.md in this folder explains it.
 *
 * All calls must come from the same thread. That thread becomes the ptrace(2) tracer of the paused
 * processes, and the kernel kills them if it exits.
 */
#ifndef FS_IO_PROC_PAUSE_AND_KILL_H
#define FS_IO_PROC_PAUSE_AND_KILL_H

#include "decide.h"
#include "proc.h"
#include "read.h"

enum finder_state {
    FINDER_WORKING, /* another round is needed */
    FINDER_FOUND,   /* FENCE_PREPARE is done: the processes are known, but still run */
    FINDER_PAUSED,
    /* A process in the tree could not be paused, although the others were. The caller should ask
     * for FENCE_KILL. */
    FINDER_UNTRACEABLE,
    FINDER_KILLED,
};

/* The request for one fence. The caller initializes it to zeros, sets `fence` and `verdict`, and
 * may move it and change these two between rounds. */
struct finder_tree {
    struct fence fence;
    enum fence_verdict verdict;

    enum finder_state state;
    struct fence_search *search; /* belongs to the finder */
};

/* The processes that the finder has found for a fence. */
struct finder_result {
    uint32_t count; /* number of processes in the tree, including killed ones */
    /* Number of entries in `processes`, which lists holders before their descendants. */
    uint32_t named;
    struct process processes[LIMIT_FENCE_NAMED];
    enum fence_spared why_spared;
    struct process spared; /* the first process that was exempted from fencing */
    uint64_t stopped_ms;   /* when, by clock_ms(), the last process was stopped; 0 if none was */
};

struct finder;

/* Creates a finder, or returns NULL if memory runs out. Call process_correct_start_times() first.
 * A finder with other rights than RIGHTS_OURS is only for predictions with FENCE_PREPARE.
 * `daemon` is the PID of a process of the daemon, or 0. All that run its executable are spared. */
struct finder *finder_new(enum read_rights rights, uint32_t daemon);
/* Frees the finder. Paused processes are not resumed. */
void finder_free(struct finder *finder);

/*
 * Runs one round. A tree with the verdict FENCE_RUN is resumed and forgotten. So is one that is no
 * longer in `trees`, whose struct must then not be used again. /proc is read only while some
 * verdict has not been carried out. `next_verdict_ms` is the time, by clock_ms(), at which the
 * caller will have new verdicts, or UINT64_MAX. The round tries to end by then.
 *
 * Returns the number of milliseconds until the next round is due even if no verdict changes, or -1
 * if no further round is needed.
 *
 * The caller need not handle SIGCHLD, but must neither ignore it explicitly nor wait(2) for any
 * child. Each round waits itself, and discards events that do not concern a paused thread. A round
 * may also start a child, which a later round reaps. Pausing uses SIGALRM and ITIMER_REAL, so other
 * threads must block SIGALRM.
 */
int finder_round(struct finder *finder, const struct fenced_mount *mount, struct finder_tree *trees,
                 size_t count, uint64_t next_verdict_ms);

/* Describes one of the trees of the last round. */
struct finder_result finder_result(const struct finder *finder, const struct finder_tree *tree);

/* How often the finder has read a process or a descriptor from /proc, for tests of its growth. */
uint64_t finder_reads(const struct finder *finder);

#endif

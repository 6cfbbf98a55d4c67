/*
 * The finder's third step: stopping, resuming and killing processes. It decides nothing. A process
 * is kept stopped for as long as `stopping.trees` counts a process tree that pauses or kills it.
 */
#ifndef FS_IO_PROC_STOP_H
#define FS_IO_PROC_STOP_H

#include "read.h"

struct stopper {
    struct reader *reader; /* has the processes, and checks that a PID has not been reused */
    bool has_ptrace;
    uint64_t changes; /* how often `stopping.hold` of some process has changed */
};

/* Stops the processes that must not run, as far as possible without blocking, and updates their
 * `stopping.hold`. Those that still run go first, for up to LIMIT_FINDER_STOP_MS, and checking on
 * the others gets `limit_ms`. Returns whether any still ran. */
bool stop_processes(struct stopper *stopper, uint64_t limit_ms);

/* Sends SIGKILL, provided that the PID has not been reused and that the fence still allows it
 * (facts_may_stop()). Returns whether the process will never run again. */
bool kill_process(struct stopper *stopper, struct seen_process *process, const struct fence *fence);

/* Resumes the processes that may run again, for up to `limit_ms`, and reaps those that have died.
 * Returns after how many milliseconds both this and stop_processes() should be called again, or -1
 * if no process is traced. */
int resume_processes(struct stopper *stopper, uint64_t limit_ms);

#endif

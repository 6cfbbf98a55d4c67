/*
 * A queue of processes to work on, which divides the time evenly among their users. One user with
 * very many processes or descriptors therefore cannot keep the holders of others from being found.
 */
#ifndef FS_IO_PROC_FAIR_QUEUE_H
#define FS_IO_PROC_FAIR_QUEUE_H

#include "facts.h"

/* Set `facts`, and initialize the rest to zeros. A process can be in only one queue at a time. */
struct fair_queue {
    const struct facts *facts;
    struct fair_share {
        struct seen_process *first, *last;
        uint64_t spent_ns;
    } shares[LIMIT_FINDER_USERS];
};

void fair_queue_add(struct fair_queue *queue, struct seen_process *process);

/* Does some work on a process. Returns false if it needs another call for the rest. */
typedef bool fair_work(void *context, struct seen_process *process);

/* Calls `work` for the first process of the user who has had the least time, until the queue is
 * empty or `limit_ms` have passed. Each user gets at least one call. Returns whether the queue is
 * empty. */
bool fair_queue_run(struct fair_queue *queue, uint64_t limit_ms, fair_work *work, void *context);

#endif

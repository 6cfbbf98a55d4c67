/*
 * The supervisor process starts workers, and keeps the mount alive between one worker and the next.
 * lockfsd(8) describes how it reacts to crashes and signals.
 */
#ifndef FS_DAEMON_SUPERVISOR_SUPERVISOR_H
#define FS_DAEMON_SUPERVISOR_SUPERVISOR_H

#include "supervision.h"

/* Before a reload, the new executable is run as a test (ORIGIN_CHECK), and exits with this status
 * if it can take over. The status is not 0, because any unrelated program might exit with 0. */
enum { SUPERVISOR_CAN_TAKE_OVER = 99 };

struct supervisor_handler {
    /* The worker's main function. It runs in a forked child, and returns the exit status. */
    enum exit_code (*serve)(void);
    /* Called in the supervisor each time a worker becomes ready. */
    void (*ready)(void);
    /* Whether this program can load the worker's checkpoint from the given file. */
    bool (*can_take_over)(int shared_fd);
};

/* Runs the supervisor. Returns when the last worker has exited, or when systemd is about to start
 * another supervisor. The process must have no threads. */
enum exit_code supervisor_run(struct supervision *supervision, const struct config *config,
                              const struct supervisor_handler *handler);

/* Returns the reason why this program, with these options, cannot take over the existing mount, or
 * NULL if it can. `can_take_over` tests whether this program can load the worker's checkpoint. */
const char *supervisor_obstacle(const struct supervision *supervision, const struct config *config,
                                bool (*can_take_over)(int shared_fd));

#endif

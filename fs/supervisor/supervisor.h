/* The process that starts servers, and keeps the mount alive between two of them. lockfsd(8)
 * describes what it does at a crash and at each signal. */
#ifndef FS_SUPERVISOR_SUPERVISOR_H
#define FS_SUPERVISOR_SUPERVISOR_H

#include "supervision.h"

/* A program that was started as ORIGIN_CHECK exits with this status if it can take over. It is not
 * 0, because any unrelated program might exit with 0. */
enum { SUPERVISOR_CAN_TAKE_OVER = 99 };

struct supervisor_handler {
    /* Runs in each child, and returns its exit status. */
    enum exit_code (*serve)(void);
    /* Runs in the supervisor whenever a server has become ready. */
    void (*ready)(void);
    /* See supervisor_obstacle(). */
    bool (*can_take_over)(int shared_fd);
};

/* Returns when the last server has ended, or when systemd is to start another supervisor. The
 * process must have no threads. */
enum exit_code supervisor_run(struct supervision *supervision, const struct config *config,
                              const struct supervisor_handler *handler);

/* Why a server of this program cannot take the mount over with these options; NULL: it can.
 * `can_take_over` says whether this program can read the descriptor KEPT_SHARED. */
const char *supervisor_obstacle(const struct supervision *supervision, const struct config *config,
                                bool (*can_take_over)(int shared_fd));

#endif

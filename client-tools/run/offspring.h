/*
 * The processes of a command as its keeper sees them: the children that `lockfs run` has got after
 * the keeper, and their descendants. Only their own entries in /proc are read, because all keepers
 * of a machine look at the same moment, shortly before their leases end.
 */
#ifndef OFFSPRING_H
#define OFFSPRING_H

#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

#include "fs/base/limits.h"

struct offspring {
    bool is_complete; /* /proc shows them all, and they fit into `pids` */
    bool is_pausable; /* nothing is known for which the fencer would spare one, or fail on it */
    /* These count threads. One that is `blocked` waits in the kernel, and has no visible tracer. */
    size_t paused;
    size_t blocked;
    size_t running;
    size_t count;
    pid_t pids[LIMIT_COMMAND_PROCESSES]; /* with zombies; parents come before their children */
};

/* Whether /proc lists children, and belongs to the caller's pid namespace. */
bool offspring_is_visible(void);
/* The caller is the keeper of `run`. The result is valid until the next call. */
const struct offspring *offspring_find(pid_t run);
/* Whether a fencer has paused them all (rule C30). */
bool offspring_is_paused(const struct offspring *offspring);
/* Whether all that offspring_find() would list have ended. */
bool offspring_has_ended(pid_t run);

/* When `run` has died, nothing shows any more which processes were its offspring. */
struct offspring_groups {
    size_t count;
    pid_t ids[LIMIT_COMMAND_PROCESSES];
};

/* Notes the process groups that the offspring have made. It changes nothing if `run` has died. */
void offspring_note_groups(pid_t run, struct offspring_groups *groups);

#endif

/*
 * Finds, signals and reaps all processes that a command has started, including those that have
 * detached themselves, as daemons do. The caller must be a subreaper, so that it adopts orphans:
 * see PR_SET_CHILD_SUBREAPER in prctl(2).
 *
 * A process can have children that do not belong to the command, such as the `tee` in `lockfs run
 * ... > >(tee log)`. Some functions therefore take a PID `after`. If that is a child, it is skipped
 * together with all older children and their descendants.
 */
#ifndef DESCENDANTS_H
#define DESCENDANTS_H

#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

/* The interval at which SIGKILL is repeated while no child exits. */
#define DESCENDANTS_KILL_MS 50

struct descendants {
    pid_t *pids; /* includes zombies; parents come before their children */
    size_t count;
    bool is_complete; /* /proc listed the children of every process */
};

/* Whether descendants can be found through /proc: it must list the children of each process, and
 * belong to the caller's PID namespace. */
bool descendants_are_visible(void);
bool descendants_include(const struct descendants *descendants, pid_t pid);
/* Lists the descendants of the calling process. If `skips` is not NULL, processes for which it
 * returns true are omitted with their subtrees. The caller frees `pids`. */
struct descendants descendants_find(bool (*skips)(pid_t pid));
/* Whether `pid` is a helper process of a nested `lockfs run`: the keeper, which holds its lock, or
 * its signal probe. We send no signals to helpers, since the nested run forwards signals itself,
 * and its keeper must hold the lock until its command is gone. */
bool descendant_is_helper(pid_t pid);
/* Sends SIGKILL to all descendants of `ancestor`, except the helper processes of a nested `lockfs
 * run`. Call this repeatedly, since the descendants may fork meanwhile. */
void descendants_kill(pid_t ancestor, pid_t after);
/* Reaps the children that have ended, and returns whether any is left. */
bool descendants_reap(pid_t after);

/* Describes the descendants of `ancestor`, as in "2 processes, such as git (1234)". */
void descendants_describe(pid_t ancestor, pid_t after, char *ret_text, size_t size);

/* The fencer is the process of lockfsd that pauses holders whose lease is running out. This enum
 * says how far it has got with pausing the descendants of the calling process. */
enum pause_state {
    PAUSE_NOT_BEGUN,
    PAUSE_BEGUN, /* the fencer of lockfsd has paused some threads */
    PAUSE_COMPLETE,
    PAUSE_IMPOSSIBLE, /* some process is hidden from us, or the fencer would not pause it */
};

enum pause_state descendants_pause_state(void);

#endif

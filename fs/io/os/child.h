/*
 * Starts child processes: forked children that work on a copy of the daemon's memory, for example
 * to write a snapshot, and helper processes that execute lockfsd again in another role.
 */
#ifndef FS_IO_OS_CHILD_H
#define FS_IO_OS_CHILD_H

#include <stdbool.h>
#include <sys/types.h>

/*
 * Forks a child that is killed when its parent dies. `do_fork` is fork(2) except in tests. Returns
 * the child's PID in the parent, 0 in the child, or a negative errno. If setting up the child
 * fails, the child exits with the errno as its status.
 *
 * The child gets `input` as its standard input (-1 for none). All its other descriptors are closed,
 * so that it cannot keep the mount, the log or the data directory's lock open. Because the parent
 * has threads, the child may call only async-signal-safe functions.
 */
pid_t child_fork(pid_t (*do_fork)(void), int input);

/* Starts a new instance of this program in a session of its own, with `name` as argv[0], `variable`
 * ("NAME=value") added to the environment, and `input` as standard input. The helper starts with
 * all signals blocked, so that it survives a signal sent to all of the daemon's processes. Returns
 * 0 or a positive errno. */
int child_spawn_helper(char *name, char *variable, int input, bool keeps_stderr, pid_t *ret_pid);

/* Returns this process's environment plus the variables `first` and `second` (which may be NULL),
 * or NULL if memory runs out. The caller frees the array, but not the strings. */
char **child_environment(char *first, char *second);

#endif

/* Helpers for the tool's child processes, and for finding the processes that have a file open. */
#ifndef PROCESSES_H
#define PROCESSES_H

#include <stddef.h>
#include <sys/types.h>

/* The process names of the two helpers of `lockfs run`. The keeper holds the lock, and the signal
 * probe detects signals that were sent to the whole process group. */
#define KEEPER_NAME "lockfs-keeper"
#define PROBE_NAME  "lockfs-probe"

/* Like fork(2), but the child gets the signal `number` when its parent ends. */
pid_t child_fork_tied(int number);
/* Kills the process `*child`, unless that is 0, and resets `*child` to 0. Does not wait for the
 * child, which may be blocked in the mount. */
void child_discard(pid_t *child);

enum { OPENERS_MAX = 32 };

/* Lists the processes that have `path` open, such as "ssh-agent (1234)". Only root sees those of
 * all users. It compares paths in /proc and never accesses the mount, which could hang. Returns
 * their number, at most OPENERS_MAX. */
size_t openers_find(const char *path, char ret_names[OPENERS_MAX][40]);

#endif

/* Helpers for the tool's child processes, and for finding the processes that have a file open. */
#ifndef PROCESSES_H
#define PROCESSES_H

#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

/* The process names of the helpers of `lockfs run`. The keeper holds the lock, the signal probe
 * detects signals that were sent to the whole process group, and the checker runs --check. */
#define KEEPER_NAME  "lockfs-keeper"
#define PROBE_NAME   "lockfs-probe"
#define CHECKER_NAME "lockfs-check"

/* Points the arguments of main() at copies, so that process_set_title() can overwrite the
 * originals. Call this before parsing them. Returns false if there is not enough memory. */
bool process_prepare_title(int argc, char *argv[]);
/* Replaces the command line that ps(1) shows and `pkill -f` matches. Does nothing unless
 * process_prepare_title() was called. */
void process_set_title(const char *title);
/* Sets both the title and the process name, which killall(1) matches. */
void process_rename(const char *name);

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

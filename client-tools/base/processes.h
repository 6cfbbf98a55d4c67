/* Reads the processes of this machine from /proc. */
#ifndef PROCESSES_H
#define PROCESSES_H

#include <dirent.h>
#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

/* The names of the two processes that help a `lockfs run` while its command runs. */
#define KEEPER_NAME  "lockfs-keeper"
#define WITNESS_NAME "lockfs-witness"

struct local_process {
    pid_t pid;
    pid_t parent;
    pid_t group;
    char name[16]; /* printable ASCII */
    bool ended;    /* all its threads have ended, and it is not reaped yet */
};

/* Returns false if there is no such process, or if /proc hides it. */
bool process_read(pid_t pid, struct local_process *ret_process);
/* Like process_read(), but also for a hidden process, whose name is then "?" and whose parent 0.
 * Returns false only if there is no such process. */
bool process_find(pid_t pid, struct local_process *ret_process);
/* Whether there is no such process, or only a zombie. */
bool process_has_ended(pid_t pid);
/* Whether its first thread has begun to exit, or has done so. False if that is not known. */
bool process_is_exiting(pid_t pid);
/* Like fork(2), but the child gets the signal `number` when its parent ends. */
pid_t child_fork_tied(int number);
/* Kills a child, unless `*child` is 0, and sets that to 0. It does not wait for the child, which
 * may hang in the mount. */
void child_discard(pid_t *child);
/* All process numbers are below this one. */
pid_t process_number_limit(void);
/* Reads the next process from `proc`, which is opendir("/proc"). Returns false at the end. */
bool process_read_next(DIR *proc, struct local_process *ret_process);

enum { OPENERS_MAX = 32 };

/* Lists the processes that have `path` open, such as "ssh-agent (1234)". Only root sees those of
 * all users. It compares paths in /proc and never accesses the mount, which could hang. Returns
 * their number, at most OPENERS_MAX. */
size_t openers_find(const char *path, char ret_names[OPENERS_MAX][40]);

#endif

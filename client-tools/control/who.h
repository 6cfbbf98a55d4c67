/*
 * Tells the user who holds a lock that `lockfs run` or `lockfs wait` is waiting for, or did not
 * get.
 */
#ifndef WHO_H
#define WHO_H

#include "lock_path.h"

/* On a terminal, a waiter prints who holds the lock after REPORT_FIRST_MS, and then every
 * REPORT_AGAIN_MS. */
#define REPORT_FIRST_MS 1000
#define REPORT_AGAIN_MS 60000

/* Which holders to print. WHO_ALL prints any holder. The other two values, for use without a
 * terminal, print only obstacles that may last for days: a manual claim, a lockfile whose holder
 * has ended, or a node that grants no locks. */
enum who_detail {
    WHO_ALL,
    WHO_LASTING,
    WHO_LASTING_LATER, /* like WHO_LASTING, but retries every REPORT_AGAIN_MS until it prints */
};

/* Forks a process that prints "lockfs: ", `words` and the lock's holders on stderr. Being a
 * separate process, it can be killed if the mount hangs. It normally exits with EXIT_NOT_ACQUIRED.
 * If the node can grant no locks at all, it prints why and exits with EXIT_UNAVAILABLE. Returns its
 * PID, or -1. */
pid_t who_print_in_child(const char *words, const struct lock_path *lock_path,
                         enum who_detail detail);
/* Like who_print_in_child(), but without forking. Returns the exit code. */
int who_print(const char *words, const struct lock_path *lock_path, enum who_detail detail);
/* Writes the description that who_print() would print with WHO_ALL into `ret_text`. */
void who_describe(const struct lock_path *lock_path, char *ret_text, size_t size);
/* Prints the holders only if one of them is a manual claim or a lockfile whose process has exited.
 * Returns whether it printed anything. */
bool who_print_lasting(const char *words, const struct lock_path *lock_path);

#endif

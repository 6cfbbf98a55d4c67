/*
 * Detects whether a signal was sent to `lockfs run` alone, or to its whole process group.
 *
 * The command is in that group, so it has already received a signal sent to the group, and `run`
 * must not forward it a second time. Linux does not report how a signal was addressed. `run`
 * therefore starts a "signal probe" (lockfs-witness in ps(1)): one more process in the group, which
 * nobody signals by PID. If the probe has received the signal too, it was sent to the group.
 */
#ifndef WITNESS_H
#define WITNESS_H

#include <stdbool.h>
#include <sys/types.h>

struct witness {
    pid_t pid; /* 0 if there is no probe; all signals then count as sent to `run` alone */
    int socket;
};

struct witness witness_start(void);
/* Returns whether the probe has received signal `number` too. Call this exactly once for each
 * signal that `run` receives. */
bool witness_has_got(const struct witness *witness, int number);
void witness_end(struct witness *witness);

#endif

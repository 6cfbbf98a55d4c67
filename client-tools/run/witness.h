/*
 * Tells whether a signal was sent to `lockfs run` alone, or to its whole process group.
 *
 * The command is in that group. So it has got a signal for the group already, and must not get it a
 * second time from `run`. Linux does not say how a signal was addressed. The witness is therefore
 * one more process in the group, to which nobody sends signals by PID.
 */
#ifndef WITNESS_H
#define WITNESS_H

#include <stdbool.h>
#include <sys/types.h>

struct witness {
    pid_t pid; /* 0: there is none, and so all signals count as sent to `run` alone */
    int socket;
};

struct witness witness_start(void);
/* Call this once for each signal that the caller has taken. */
bool witness_has_got(const struct witness *witness, int number);
void witness_end(struct witness *witness);

#endif

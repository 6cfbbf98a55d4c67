/*
 * The launcher is the process that executes the command of `lockfs run`.
 *
 * The command must be a child of the keeper, but have the descriptors, the process group and the
 * terminal of `run`. So the keeper forks the launcher first, and only then gives all those up. The
 * launcher sleeps until the lock is held and `run` sends it the environment, which has the token.
 */
#ifndef LAUNCHER_H
#define LAUNCHER_H

#include <sys/types.h>

#include "signals.h"

struct launch {
    char **command;
    const struct signals *signals;
    mode_t umask;
    pid_t run;
    bool is_standby;
};

/* The launcher itself. It exits if `socket` is closed early. */
_Noreturn void launcher_main(const struct launch *launch, int socket);
/* Lets the launcher execute the command with the caller's environment. `override` is one more
 * assignment, such as "NAME=value", or empty. */
void launcher_start(int socket, const char *override);

#endif

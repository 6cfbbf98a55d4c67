/*
 * The launcher is the process that executes the command of `lockfs run`.
 *
 * The command must be a child of the keeper (the process that holds the lock), but have the
 * descriptors, process group and terminal of `run`. The keeper therefore forks the launcher first,
 * and only then detaches from those. The launcher sleeps until the lock is held and `run` sends it
 * the environment, which contains the token.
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

/* The main function of the launcher. It exits if `socket` is closed before the environment has
 * arrived. */
_Noreturn void launcher_main(const struct launch *launch, int socket);
/* Lets the launcher execute the command with the caller's environment. `override` is one more
 * assignment, such as "NAME=value", or empty. */
void launcher_start(int socket, const char *override);

#endif

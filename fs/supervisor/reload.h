/*
 * `lockfsd --reload PID` sends SIGUSR2 and waits for the outcome, so that `systemctl reload` and a
 * package upgrade can report a failure. The signal carries the pid of the waiting process, the
 * reloader.
 */
#ifndef FS_SUPERVISOR_RELOAD_H
#define FS_SUPERVISOR_RELOAD_H

#include <stdatomic.h>
#include <stdint.h>
#include <sys/types.h>

#include "fs/base/exit_codes.h"

/* Asks a daemon to reload, and reports a failure. `daemon` may be its supervisor or its server. */
enum exit_code reload_ask(pid_t daemon);

/* Sends the outcome to the reloader, unless `reloader` is 0. EXIT_UNAVAILABLE means that the reload
 * was refused and nothing has changed, EXIT_FAILED that the claims are lost. */
void reload_answer(pid_t reloader, enum exit_code outcome);

/* For a daemon without a supervisor: executes `program`, with `variable` added to the environment
 * unless that is NULL. Returns only after reporting a failure. */
enum exit_code reload_execute(const char *program, char *argv[], char *variable, pid_t reloader);

/* In the executed program: returns the process that still waits for the outcome, or 0. Later calls
 * return 0. */
pid_t reload_take_reloader(void);

/* In a server: forwards each SIGUSR2 to the supervisor, or refuses the reload if the pointer is
 * NULL. */
void reload_pass_on(const _Atomic int32_t *supervisor_pid);

#endif

/*
 * Implements `lockfsd --reload PID`, which requests a live restart. It sends SIGUSR2 and waits for
 * the outcome, so that `systemctl reload` and package upgrades can report a failure. The signal
 * carries the PID of the waiting process, which is called the reloader.
 */
#ifndef FS_DAEMON_SUPERVISOR_RELOAD_H
#define FS_DAEMON_SUPERVISOR_RELOAD_H

#include <stdatomic.h>
#include <stdint.h>
#include <sys/types.h>

#include "fs/base/exit_codes.h"

/* Asks a daemon to reload, waits for the outcome, and prints any error. `daemon` may be the PID of
 * its supervisor or of its worker. */
enum exit_code reload_ask(pid_t daemon);

/* Sends the outcome to the reloader, unless `reloader` is 0. EXIT_UNAVAILABLE means that the reload
 * was refused and nothing has changed, EXIT_FAILED that the claims are lost. */
void reload_answer(pid_t reloader, enum exit_code outcome);

/* Reloads a daemon that has no supervisor, by replacing this process with `program`. Unless
 * `variable` is NULL, it is added to the environment. Returns only on failure, which it has already
 * reported. */
enum exit_code reload_execute(const char *program, char *argv[], char *variable, pid_t reloader);

/* In a program started by reload_execute(), returns the PID of the reloader that is still waiting
 * for the outcome. Returns 0 if there is none, and on every call after the first. */
pid_t reload_take_reloader(void);

/* Installs the worker's SIGUSR2 handler, which forwards the signal to the supervisor. If
 * `supervisor_pid` is NULL, the handler refuses the reload instead. */
void reload_pass_on(const _Atomic int32_t *supervisor_pid);

#endif

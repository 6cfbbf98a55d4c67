/*
 * The daemon's event loop. The node is a pure state machine, and this loop feeds it events from the
 * mount, the network, the disk and timers, and performs the actions that it returns.
 *
 * main.c parses the options and starts the supervisor. The supervisor forks the worker process,
 * which calls loop_run().
 */
#ifndef FS_DAEMON_LOOP_H
#define FS_DAEMON_LOOP_H

#include "fs/daemon/config/config.h"

/* An exit status that asks for another attempt. loop_run() returns it if the node was removed or
 * has just retired, and starting again can solve the problem. loop_prepare() returns it if
 * no member has answered an attempt to join (CONFIG_STEP_TRY). */
#define LOOP_TRY_AGAIN EXIT_NOT_ACQUIRED

/* Runs a node until it is asked to stop or fails. Calls `ready` once the mount is serving. Logs all
 * errors itself, and returns the exit status. */
enum exit_code loop_run(const struct config *config, void (*ready)(void *context), void *context);

/* Performs `lockfsd --prepare STEP` on the data directory, without starting a node. */
enum exit_code loop_prepare(const struct config *config);

/* Whether this build can load the checkpoint in `shared_fd`, whose worker may still be running.
 * Must not be called in a process that has called loop_run(). */
bool loop_can_take_over(int shared_fd);

#endif

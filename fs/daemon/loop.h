/* The event loop of the daemon: it passes events to the node and carries out the node's actions.
 * main.c reads the options (config.h) and starts the supervisor (supervisor.h), whose child, the
 * server, calls loop_run(). */
#ifndef FS_DAEMON_LOOP_H
#define FS_DAEMON_LOOP_H

#include "config.h"

/* Runs a node until it is told to stop, or has to. Calls `ready` when the mount is in use. Reports
 * every problem itself. Returns the exit status. */
enum exit_code loop_run(const struct config *config, void (*ready)(void *context), void *context);

/* Does the step `config->prepare` in the data directory, and starts no node. */
enum exit_code loop_prepare(const struct config *config);

/* Whether this build can read the shared file of a server, which may still run. Not for a process
 * that has called loop_run(). */
bool loop_can_take_over(int shared_fd);

#endif

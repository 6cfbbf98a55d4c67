/* The event loop of the daemon: it passes events to the node and carries out the node's actions.
 * main.c reads the options (config/config.h) and starts the supervisor (supervisor/supervisor.h),
 * whose child, the server, calls loop_run(). */
#ifndef FS_DAEMON_LOOP_H
#define FS_DAEMON_LOOP_H

#include "fs/config/config.h"

/* loop_run() returns this if the node was removed or rolled back, and another start can repair
 * that. loop_prepare() returns it if no member has answered during CONFIG_STEP_TRY. */
#define LOOP_TRY_AGAIN EXIT_NOT_ACQUIRED

/* Runs a node until it is told to stop, or has to. Calls `ready` when the mount is in use. Reports
 * every problem itself. Returns the exit status. */
enum exit_code loop_run(const struct config *config, void (*ready)(void *context), void *context);

/* Does the step `config->prepare` in the data directory, and starts no node. */
enum exit_code loop_prepare(const struct config *config);

/* Whether this build can read the shared file of a server, which may still run. A process that has
 * called loop_run() must not call this. */
bool loop_can_take_over(int shared_fd);

#endif

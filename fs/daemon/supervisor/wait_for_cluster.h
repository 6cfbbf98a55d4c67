/*
 * Implements --wait-for-cluster (promise B8). A daemon that is started at boot must not create a
 * cluster, because the machine may be meant to join an existing one. It refuses all locks until
 * `lockfs init` or `lockfs join` has set up the data directory, and then re-executes itself. While
 * waiting it has no locks to lose, so it needs no supervisor. It leaves the data directory unlocked
 * for those commands.
 *
 * If the options contain a join token, or one is added later, the daemon keeps trying to join by
 * itself. With --no-mount it waits in the same way, but without a mount.
 *
 * A retired node (fs/base/retirement.h) also waits here, and keeps trying to replace itself.
 *
 * `lockfs restore`, `recover` and `join` also use this state to get access to a running daemon's
 * data. They create a marker file in the data directory and stop the worker. The daemon then
 * re-executes itself and waits, so it keeps its PID, its options, and its place in a systemd unit
 * or container.
 */
#ifndef FS_DAEMON_SUPERVISOR_WAIT_FOR_CLUSTER_H
#define FS_DAEMON_SUPERVISOR_WAIT_FOR_CLUSTER_H

#include "fs/daemon/config/config.h"

/* Adjusts the parsed options if an operator has replaced the cluster since they were written. The
 * daemon must then neither repeat an earlier --restore nor insist on the old cluster's join
 * token. */
void waiting_adapt_options(struct config *config);

/* Whether the worker was stopped by `lockfs restore`, `recover` or `join`, or is retired. Call this
 * after the worker has exited with `code`. `has_quit` says that it had served, and then stopped
 * cleanly. If the result is true, the caller must re-execute the daemon, which will then wait for
 * the new cluster. */
bool waiting_take_request(const struct config *config, enum exit_code code, bool has_quit);

/* Looks into the data directory, without locking it, and returns whether and why it is retired. */
enum retirement waiting_retirement(const struct config *config);

/* Whether a start with these options must wait for a cluster. */
bool waiting_is_needed(const struct config *config);

/* Waits for a cluster, and then re-executes the daemon with `argv`. Returns an exit status only if
 * it is stopped or fails. Calls `ready` once the placeholder mount is refusing locks. To attempt a
 * join, it calls `prepare` with CONFIG_STEP_TRY on a separate thread. */
enum exit_code waiting_run(const struct config *config, char *argv[], void (*ready)(void *context),
                           enum exit_code (*prepare)(const struct config *config));

#endif

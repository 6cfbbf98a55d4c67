/*
 * --wait-for-cluster (rule B8). A daemon that is started at boot must not begin a cluster, since
 * the machine may be meant for another one. It refuses every lock until `lockfs init` or `lockfs
 * join` has given the data directory a cluster, and then executes itself anew. It has no lock to
 * lose, so it needs no supervisor, and it leaves the data directory unlocked for those commands.
 *
 * If its options have an invitation, or get one while it waits, it tries to join by itself, again
 * and again. With --no-mount it waits in the same way, without a mount.
 *
 * `lockfs restore`, `recover` and `join` also use this state to get at the data of a running
 * daemon. They put a mark into the data directory and stop the worker. The daemon then executes
 * itself and waits, so it keeps its PID, its options and its place in a systemd unit or a
 * container.
 */
#ifndef FS_SUPERVISOR_WAIT_FOR_CLUSTER_H
#define FS_SUPERVISOR_WAIT_FOR_CLUSTER_H

#include "fs/config/config.h"

/* Adapts parsed options to what an operator has done since they were written. After the cluster was
 * replaced, they must neither repeat an earlier restore nor insist on the old cluster's join token.
 */
void waiting_adapt_options(struct config *config);

/* Call this when the worker has stopped. Returns true if one of those commands has stopped it. The
 * caller must then execute itself, and the new program will wait. */
bool waiting_take_request(const struct config *config);

/* Whether a start with these options must wait for a cluster. */
bool waiting_is_needed(const struct config *config);

/* Calls `ready` once the mount is there and refuses locks. Returns the exit status, unless it
 * executes `argv`. Each attempt to join is a call of `prepare` with CONFIG_STEP_TRY, on a thread of
 * its own. */
enum exit_code waiting_run(const struct config *config, char *argv[], void (*ready)(void *context),
                           enum exit_code (*prepare)(const struct config *config));

#endif

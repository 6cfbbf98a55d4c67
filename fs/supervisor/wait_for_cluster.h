/*
 * --wait-for-cluster (rule B8). A daemon that is started at boot must not begin a cluster, since
 * the machine may be meant for another one. It refuses every lock until `lockfs init` or `lockfs
 * join` has given the data directory a cluster, and then executes itself anew. It has no lock to
 * lose, so it needs no supervisor, and it leaves the data directory unlocked for those commands.
 *
 * If its options have an invitation, or get one while it waits, it tries to join by itself, again
 * and again. With --no-mount it waits in the same way, without a mount.
 */
#ifndef FS_SUPERVISOR_WAIT_FOR_CLUSTER_H
#define FS_SUPERVISOR_WAIT_FOR_CLUSTER_H

#include "fs/config/config.h"

/* Whether a start with these options must wait for a cluster. */
bool waiting_is_needed(const struct config *config);

/* Calls `ready` once the mount is there and refuses locks. Returns the exit status, unless it
 * executes `argv`. Each attempt to join is a call of `prepare` with CONFIG_STEP_TRY, on a thread of
 * its own. */
enum exit_code waiting_run(const struct config *config, char *argv[], void (*ready)(void *context),
                           enum exit_code (*prepare)(const struct config *config));

#endif

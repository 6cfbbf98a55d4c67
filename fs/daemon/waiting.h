/*
 * --wait-for-cluster (rule B8). A daemon that is started at boot must not begin a cluster, since
 * the machine may be meant for another one. It refuses every lock until `lockfs init` or `lockfs
 * join` has given the data directory a cluster, and then executes itself anew. It has no lock to
 * lose, so it needs no supervisor, and it leaves the data directory unlocked for those commands.
 */
#ifndef FS_DAEMON_WAITING_H
#define FS_DAEMON_WAITING_H

#include "config.h"

/* Whether a start with these options waits. */
bool waiting_is_needed(const struct config *config);

/* Calls `ready` when the mount refuses. Returns the exit status, unless it executes `argv`. */
enum exit_code waiting_run(const struct config *config, char *argv[], void (*ready)(void *context));

#endif

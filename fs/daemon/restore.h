/*
 * Implements --restore and --recover, which replace a cluster by a new single-node cluster, built
 * from a backup or from a surviving node's data (rule C14).
 */
#ifndef FS_DAEMON_RESTORE_H
#define FS_DAEMON_RESTORE_H

#include "fs/daemon/config/config.h"

/* Sets up the data directory for the new cluster, if the options ask for that or a crash has
 * interrupted an earlier attempt. Call this before going into the background, because it prints
 * progress on stderr, and --recover reads a confirmation from stdin. Returns false if the daemon
 * must not start. */
bool restore_prepare(const struct config *config);

/* Runs CONFIG_STEP_PLAN, CONFIG_STEP_MARK or CONFIG_STEP_REPLACE for `lockfs restore`, `recover` or
 * `join --force`. Each step can be killed at any point and then repeated. The plan is a dry run
 * that prints to stdout, and returns EXIT_CLUSTER_KEPT if this node has only just been
 * recovered. */
enum exit_code restore_run_step(const struct config *config);

#endif

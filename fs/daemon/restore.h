/* --restore and --recover: a new cluster of one node takes the place of an old one (rule C14). */
#ifndef FS_DAEMON_RESTORE_H
#define FS_DAEMON_RESTORE_H

#include "fs/config/config.h"

/* Makes the data directory that of the new cluster, if the options ask for it or a crash has
 * interrupted that. Call this before the daemon goes to the background: it reports its progress on
 * stderr, and --recover reads its confirmation from stdin. False if the daemon must not start. */
bool restore_prepare(const struct config *config);

/* Runs CONFIG_STEP_PLAN, CONFIG_STEP_MARK or CONFIG_STEP_REPLACE for `lockfs restore`, `recover` or
 * `join --force`. Each of them can be killed at any point and repeated. A plan goes to stdout, and
 * ends with EXIT_CLUSTER_KEPT if this node has just been recovered. */
enum exit_code restore_run_step(const struct config *config);

#endif

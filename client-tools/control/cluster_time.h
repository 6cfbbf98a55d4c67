/*
 * Compares this machine's wall clock with that of the cluster's voters, using `.lockfs/status`.
 * With a wrong clock, a job could run in the wrong period (rule C29).
 */
#ifndef CLUSTER_TIME_H
#define CLUSTER_TIME_H

#include "lock_path.h"

/* Returns how far this machine's clock is ahead of the cluster's, or 0 if that is unknown. */
int64_t cluster_time_ahead_ms(const char *mount);
/* Whether this node may still have to compare its clock with the voters' clocks. Also true if the
 * status cannot be read, as in a bind mount of a subtree. */
bool cluster_time_may_be_unknown(const struct lock_path *lock_path);
/* Returns false and fills in `ret_failure` if this machine's clock is wrong, or if the voters
 * disagree about the time. If the time is in doubt, first waits until the nodes have pinged each
 * other again, which updates the comparison. */
bool cluster_time_check(const struct lock_path *lock_path, const char *path,
                        struct failure *ret_failure);

#endif

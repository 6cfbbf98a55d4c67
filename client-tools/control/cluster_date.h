/*
 * Compares this machine's wall clock with that of the cluster's voters, using `.lockfs/status`.
 * With a wrong date, a job could run in the wrong period (rule C29).
 */
#ifndef CLUSTER_DATE_H
#define CLUSTER_DATE_H

#include "lock_path.h"

/* Returns how far this machine's clock is ahead of the cluster's, or 0 if that is unknown. */
int64_t cluster_date_ahead_ms(const char *mount);
/* Whether the node may not have learnt the voters' dates yet. Also true if the status cannot be
 * read, as in a bind mount of a subtree. */
bool cluster_date_may_be_unknown(const struct lock_path *lock_path);
/* Returns false and fills in `ret_failure` if this machine's date is wrong, or if the voters
 * disagree about the date. If the date is in doubt, first waits until the nodes have pinged each
 * other again, which updates the comparison. */
bool cluster_date_check(const struct lock_path *lock_path, const char *path,
                        struct failure *ret_failure);

#endif

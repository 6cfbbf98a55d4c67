/* How the date of this machine compares with the cluster's (rule C29), by `.lockfs/status`. */
#ifndef CLUSTER_DATE_H
#define CLUSTER_DATE_H

#include "lock_path.h"

/* By how much this machine's clock is ahead; 0 if the mount does not tell. */
int64_t cluster_date_ahead_ms(const char *mount);
/* Whether the node has yet to learn the voters' dates, or may have: a mount of a part does not
 * tell. */
bool cluster_date_may_be_unknown(const struct lock_path *lock_path);
/* Returns false, with a failure that names the clock, if this machine's date is wrong or disputed.
 * While it is not known to be right, this first waits for the next pings. */
bool cluster_date_check(const struct lock_path *lock_path, const char *path,
                        struct failure *ret_failure);

#endif

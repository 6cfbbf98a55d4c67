/*
 * Predicts, for `lockfs status`, which processes lockfsd would pause and kill if a holder lost its
 * lock, or why it would stop none (rule C30). It runs the daemon's own process search on the
 * "fences", which are the daemon's records of whom to stop.
 */
#ifndef CLIENT_TOOLS_REPORTS_FENCE_FORECAST_H
#define CLIENT_TOOLS_REPORTS_FENCE_FORECAST_H

#include "client-tools/control/rows.h"

/* Reads the fences of the lock as text, which the caller must free. Returns NULL if the daemon does
 * not provide them. */
char *forecast_read(const struct lock_path *lock_path);
/* Predicts which processes fencing would stop for each holder, and stores the result in the
 * holder's `forecast`. `fences` comes from forecast_read(), may be NULL, and is modified. `is_off`
 * says that fencing is off for the lock. This reads /proc, but never blocks on the mount. */
void forecast_make(const struct lock_path *lock_path, char *fences, bool is_off,
                   const struct node_status *status, struct rows *holders);
void forecast_print(const struct forecast *forecast);

#endif

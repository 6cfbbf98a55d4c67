/* The steps that `lockfs restore`, `recover` and `join --force` share, before they give the data
 * directory its new cluster. */
#ifndef REPLACE_DATA_H
#define REPLACE_DATA_H

#include "local_daemon.h"

/* The row of --yes, to be ended by its taker. */
#define YES_OPTION "yes", 'y', NULL, "do not ask for confirmation"

/* Lets lockfsd check the replacement and print what would be lost. Then asks the user, unless
 * `is_confirmed`. `invitation` is empty except for a join. This changes nothing. Returns 0 to go
 * ahead, EXIT_CLUSTER_KEPT if there is nothing to do, or EXIT_UNAVAILABLE after a message. */
int replace_data_ask(struct local_daemon *daemon, const char *invitation, bool is_confirmed);

/* Marks the data directory and makes the daemon wait. The node then grants no locks, even after a
 * reboot, until its data are replaced or `lockfs init` cancels that. Returns false after a message.
 */
bool replace_data_begin(struct local_daemon *daemon);

#endif

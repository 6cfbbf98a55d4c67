/*
 * The common preparation of `lockfs restore`, `recover` and `join --force`, which all replace this
 * node's data: asking for confirmation, and taking the daemon out of service.
 */
#ifndef REPLACE_DATA_H
#define REPLACE_DATA_H

#include "local_daemon.h"

/* The first members of the struct option_row initializer for --yes. Each subcommand adds its own
 * handler after them. */
#define YES_OPTION "yes", 'y', NULL, "do not ask for confirmation"

/* Has lockfsd check the replacement and print what would be lost, and then asks the user unless
 * `is_confirmed`. Changes nothing. `join_token` is the join token for a join, and otherwise empty.
 * Returns 0 to go ahead, EXIT_CLUSTER_KEPT if there is nothing to do, or EXIT_UNAVAILABLE after
 * printing a message. */
int replace_data_ask(struct local_daemon *daemon, const char *join_token, bool is_confirmed);

/* Marks the data directory as being replaced, and makes the daemon wait for a cluster. The node
 * then grants no locks, even after a reboot, until its data are replaced or `lockfs init` cancels
 * the replacement. On failure, prints a message and returns false. */
bool replace_data_begin(struct local_daemon *daemon);

#endif

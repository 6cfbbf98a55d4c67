/* How a machine that belongs to no cluster answers (rule B8). The daemon and the tool share this.
 */
#ifndef FS_BASE_NO_CLUSTER_H
#define FS_BASE_NO_CLUSTER_H

#include <errno.h>

/* No other answer of lockfs has this number. Its text is "Machine is not on the network". */
#define NO_CLUSTER_ERROR ENONET

/* The `state` in .lockfs/status. */
#define NO_CLUSTER_STATE "no_cluster"

#define NO_CLUSTER_REASON                                                                          \
    "this machine belongs to no cluster, so it grants no locks. As root, run 'lockfs init' to "    \
    "begin a cluster, or 'lockfs join INVITATION' to join one"

#endif

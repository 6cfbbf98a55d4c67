/* How a machine that belongs to no cluster answers (rule B8). The daemon and the tool share this.
 */
#ifndef FS_BASE_NO_CLUSTER_H
#define FS_BASE_NO_CLUSTER_H

#include <errno.h>

/* No other answer of lockfs has this number. Its text is "Machine is not on the network". */
#define NO_CLUSTER_ERROR ENONET

/* The `state` in .lockfs/status. */
#define NO_CLUSTER_STATE "no_cluster"

/* The `join` in .lockfs/status of such a machine. The key is absent if no join has begun. */
#define JOIN_TRYING     "trying"     /* the daemon has an invitation, and no answer yet */
#define JOIN_REFUSED    "refused"    /* its last attempt was refused, and its log says why */
#define JOIN_UNFINISHED "unfinished" /* `lockfs join` still runs, or has failed */
#define JOIN_REPLACING  "replacing"  /* likewise for `restore`, `recover` or `join --force` */

/* What the operator of a node whose data cannot be used any more is told to do. */
#define REJOIN_ADVICE                                                                              \
    "run 'lockfs member replace NAME' on another voter, and then 'lockfs join --force "            \
    "JOIN_TOKEN' on this node"

#define DAMAGE_ADVICE                                                                              \
    "If the other nodes have a quorum, " REJOIN_ADVICE                                             \
    ". Otherwise run 'lockfs recover' on a node with intact data, or 'lockfs restore FILE'"

#define REPLACING_REASON                                                                           \
    "'lockfs restore', 'lockfs recover' or 'lockfs join --force' has not finished"

#define NO_CLUSTER_REASON                                                                          \
    "this machine belongs to no cluster, so it grants no locks. As root, run 'lockfs init' to "    \
    "start a cluster, or 'lockfs join JOIN_TOKEN' to join one. If a restore or recovery was "      \
    "interrupted, run it again instead"

#endif

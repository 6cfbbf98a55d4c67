/*
 * A machine that belongs to no cluster refuses all locks rather than granting them locally (rule
 * B8). These are the error, states and messages that the daemon and the tool use for it.
 */
#ifndef FS_BASE_NO_CLUSTER_H
#define FS_BASE_NO_CLUSTER_H

#include <errno.h>

/* lockfs uses this errno for nothing else. strerror(3) gives "Machine is not on the network". */
#define NO_CLUSTER_ERROR ENONET

/* The value of `state` in .lockfs/status on a machine without a cluster. */
#define NO_CLUSTER_STATE "no_cluster"

/* The values of `join` in .lockfs/status. The key is absent if no join has begun. */
#define JOIN_TRYING     "trying"     /* the daemon has a join token, but no reply yet */
#define JOIN_REFUSED    "refused"    /* the last attempt was refused; the daemon's log says why */
#define JOIN_UNFINISHED "unfinished" /* `lockfs join` still runs, or has failed */
#define JOIN_REPLACING  "replacing"  /* `restore`, `recover` or `join --force` is unfinished */

/* Advice for the operator of a node whose data is no longer usable. */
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

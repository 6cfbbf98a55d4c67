/*
 * Lists the settings of the cluster that root can change. The daemon's parser for
 * `.lockfs/settings` and the arguments, help and completion of `lockfs set --cluster` all come from
 * this list.
 */
#ifndef CLUSTER_SETTINGS_H
#define CLUSTER_SETTINGS_H

/* Each row has the name, what --help calls the value, the meaning, and the valid values. */
#define CLUSTER_SETTINGS(X)                                                                        \
    X(ttl, "TIME", "the default lease of future holders", "5s to 1h")                              \
    X(fence, "MODE", "whether future holders are paused and killed",                               \
      "on, off, or all to include lockfiles without a PID")                                        \
    X(away, "TIME", "how long to wait for a node that is down", "5s to 14d")                       \
    X(lockfiles, "PATTERNS", "further names of lockfiles",                                         \
      "names with * and ?, separated by spaces, within the limits in lockfs(5)")                   \
    X(quarantine, "0", "end the quarantine of a restored cluster",                                 \
      "only 0, and only once all old nodes and their holders have stopped")

#endif

/*
 * The options of peers_open() in fs/io/net/peer.h: where a node listens, whom it connects to, and
 * with which credentials.
 */
#ifndef FS_MEMBERSHIP_PEER_OPTIONS_H
#define FS_MEMBERSHIP_PEER_OPTIONS_H

#include "credentials.h"
#include "peer_address.h"

struct peer_endpoint {
    uint64_t id;
    struct peer_address address;
    /* A learner has its own key and is never dialled, so the port of its address is unused.
     * peers_move() does not change this flag. */
    bool learner;
};

struct peers_options {
    /* The id of this node. A node that joins a cluster uses PEER_JOINING, and has one peer with the
     * same id, which stands for any member. */
    uint64_t id;
    bool only_dials; /* this node does not listen, and receives over its outgoing connections */
    struct peer_address listen;
    /* If positive, a listening socket inherited from an earlier process, which the caller still
     * owns. It is duplicated and reused if it is bound to `listen`, or if `listen` is a host name
     * with the same port. Otherwise it is shut down for all processes. */
    int inherited_listener;
    /* The other nodes. The array is copied. Their ids must be unique, nonzero and different from
     * this node's. */
    const struct peer_endpoint *peers;
    size_t peers_count; /* at most LIMIT_PEERS */
    uint32_t format;    /* the cluster's format version; 0 for the oldest supported one */
    uint32_t election_ms;
    uint32_t heartbeat_ms;
    uint64_t seed; /* randomizes the retry delays; must differ between nodes */
    /* Set exactly one of these credentials, and keep it valid. After switching to another key, call
     * peers_key_changed(). */
    const struct peer_keys *keys;
    const struct join_token *join_token; /* for a joining node */
};

#endif

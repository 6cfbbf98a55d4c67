/* Whom a node connects to, and with which credentials: the options of peers_open() in net/peer.h.
 */
#ifndef FS_MEMBERSHIP_PEER_OPTIONS_H
#define FS_MEMBERSHIP_PEER_OPTIONS_H

#include "credentials.h"
#include "peer_address.h"

struct peer_endpoint {
    uint64_t id;
    struct peer_address address;
    /* A learner has a key of its own and is never dialled, so of its address only the host counts.
     * peers_move() does not change this. */
    bool learner;
};

struct peers_options {
    /* The id of this node. A node that joins a cluster uses PEER_JOINING, and has one peer with the
     * same id, which stands for any member. */
    uint64_t id;
    bool only_dials; /* this node has no port, and receives on the connections it makes */
    struct peer_address listen;
    /* If positive, the listening socket of an earlier process, which the caller still owns. A copy
     * of it is used if it is bound to `listen`, or if that is a host name with the same port.
     * Otherwise it is shut down, in all processes. */
    int inherited_listener;
    /* The other nodes, copied. No id is that of this node, 0, or there twice. */
    const struct peer_endpoint *peers;
    size_t peers_count; /* up to LIMIT_PEERS */
    uint32_t format;    /* of the cluster; 0: the oldest one that this daemon knows */
    uint32_t election_ms;
    uint32_t heartbeat_ms;
    uint64_t seed; /* for the pauses between attempts; different on each node */
    /* One of these two, which must stay valid. The owner may change the keys: see
     * peers_key_changed(). */
    const struct peer_keys *keys;
    const struct invitation *invitation; /* of a node that is PEER_JOINING */
};

#endif

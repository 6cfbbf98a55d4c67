/*
 * Pings, as bytes. Members send them to each other beside the messages of their nodes, whether or
 * not there is a leader: they show that a daemon works. No I/O.
 */
#ifndef FS_NET_PEER_PING_H
#define FS_NET_PEER_PING_H

#include "fs/wire/command.h"
#include "peer_key.h"

enum { PEER_PING_CONTACTS = 7, PEER_PING_BYTES = 2560 };

struct peer_ping {
    uint64_t applied;      /* the last entry that the sender has applied */
    uint64_t newest_key;   /* the number of the newest key on its disk */
    enum disk_health disk; /* of the sender */
    struct peer_key offer; /* the next key of the cluster; its number is 0 if there is none */
    bool seeks;            /* the sender does not reach some member that may vote */
    /* The voters that the sender reaches, so that two members that have both moved find each other.
     * They are left out for a receiver that is known to seek nobody. */
    struct peer_contact {
        uint64_t id;
        char address[LIMIT_ADDRESS_BYTES + 1];
    } contacts[PEER_PING_CONTACTS];
    size_t contacts_count;
};

/* Returns the length. */
size_t peer_encode_ping(const struct peer_ping *ping, char buffer[PEER_PING_BYTES]);
/* Returns false if the bytes are not a ping. No message of a node is one. */
bool peer_decode_ping(struct span bytes, struct peer_ping *ret_ping);

#endif

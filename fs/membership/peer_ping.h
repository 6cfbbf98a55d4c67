/*
 * Encodes and decodes pings. Members ping each other whether or not there is a leader, to show that
 * they are alive and to exchange their status. This does no I/O.
 */
#ifndef FS_MEMBERSHIP_PEER_PING_H
#define FS_MEMBERSHIP_PEER_PING_H

#include "credentials.h"
#include "fs/wire/command.h"

enum { PEER_PING_CONTACTS = 7, PEER_PING_BYTES = 2560 };

struct peer_ping {
    uint64_t applied; /* the last entry that the sender has applied */
    /* The position of the last committed entry that is durable on the sender. The receiver records
     * it to detect a later rollback of the sender's disk. Sent only between voters and spares. */
    struct log_position progress;
    uint64_t key;          /* the number of the key that the sender uses */
    uint64_t newest_key;   /* the number of the newest key on the sender's disk */
    enum disk_health disk; /* the health of the sender's disk */
    struct peer_key offer; /* a new key for the receiver; its number is 0 if there is none */
    bool seeks; /* the sender has lost contact with a voter or spare, and asks for `contacts` */
    int64_t wall_ms; /* the sender's wall clock; 0 if it was not sent */
    uint64_t leader; /* the leader, or 0 if unknown; sent only to learners */
    /* The voters that the sender can reach, with their addresses. The list lets two members find
     * each other after both have changed address, and lets a learner find new voters. It is omitted
     * if the receiver is up and did not set `seeks` in its last ping. */
    struct peer_contact {
        uint64_t id;
        uint64_t identity;
        char address[LIMIT_ADDRESS_BYTES + 1];
    } contacts[PEER_PING_CONTACTS];
    size_t contacts_count;
    struct stuck_members stuck;
};

/* Encodes a ping into `buffer`, and returns its length. */
size_t peer_encode_ping(const struct peer_ping *ping, char buffer[PEER_PING_BYTES]);
/* Returns false if the bytes are not a ping. A Raft or session message never decodes as a ping. */
bool peer_decode_ping(struct span bytes, struct peer_ping *ret_ping);

#endif

/*
 * Pings, as bytes. Members send them to each other beside the messages of their nodes, whether or
 * not there is a leader: they show that a daemon works. No I/O.
 */
#ifndef FS_MEMBERSHIP_PEER_PING_H
#define FS_MEMBERSHIP_PEER_PING_H

#include "credentials.h"
#include "fs/wire/command.h"

enum { PEER_PING_CONTACTS = 7, PEER_PING_BYTES = 2560 };

struct peer_ping {
    uint64_t applied;             /* the last entry that the sender has applied */
    struct log_position progress; /* node_get_progress(), between voters and spares */
    uint64_t key;                 /* the number of the key that it uses */
    uint64_t newest_key;          /* the number of the newest key on its disk */
    enum disk_health disk;        /* of the sender */
    struct peer_key offer; /* the next key of the receiver; its number is 0 if there is none */
    bool seeks;            /* the sender does not reach some member that may vote */
    int64_t date_ms;       /* the wall clock of the sender; 0: not sent */
    uint64_t leader;       /* to a learner: the one that the sender knows of, or 0 */
    /* The voters that the sender reaches, so that two members that have both moved find each other,
     * and a learner finds new voters. They are left out for a receiver whose last ping did not have
     * `seeks` set. */
    struct peer_contact {
        uint64_t id;
        uint64_t identity;
        char address[LIMIT_ADDRESS_BYTES + 1];
    } contacts[PEER_PING_CONTACTS];
    size_t contacts_count;
    struct stuck_members stuck;
};

/* Returns the length. */
size_t peer_encode_ping(const struct peer_ping *ping, char buffer[PEER_PING_BYTES]);
/* Returns false if the bytes are not a ping. A Raft or session message never decodes as a ping. */
bool peer_decode_ping(struct span bytes, struct peer_ping *ret_ping);

#endif

/*
 * Encodes and decodes the first exchange on a connection between nodes, which follows the TLS
 * handshake. The connecting node sends a hello, and the other answers with a welcome or a refusal.
 * This does no I/O.
 */
#ifndef FS_MEMBERSHIP_PEER_HELLO_H
#define FS_MEMBERSHIP_PEER_HELLO_H

#include "credentials.h"
#include "fs/wire/command.h"

/* A joining node uses this as both `from` and `to`, because it knows neither id yet. */
#define PEER_JOINING UINT64_MAX
/* A learner uses this as `to` when it queries whichever member is at an address. */
#define PEER_ANYONE (UINT64_MAX - 1)

struct peer_hello {
    uint64_t from;
    uint64_t to;
    uint64_t identity;   /* identifies the sender's data directory */
    struct span carried; /* payload of up to LIMIT_PEER_CARRIED_BYTES, owned by the caller */
    /* A secret that only a joining node sends. The receiver hashes it to get `identity`, so that a
     * node cannot impersonate another just by knowing its identity. */
    unsigned char secret[PEER_KEY_BYTES];
    bool was_reached; /* a member's probe has reached the joining node's port */
    /* These two are not sent, but come from the TLS handshake: the number of the sender's key or
     * join token, and whether it is a learner's key. */
    uint64_t credential;
    bool learner;
};

/* Why a hello is refused. The numbers are part of the wire protocol. The network layer itself
 * produces VERSION, NOT_ME, UNKNOWN, KEY and HANDSHAKE. The others come from the callbacks in
 * struct peers_handler. */
enum peer_refusal {
    PEER_WELCOME = 0, /* the hello is accepted */
    PEER_REFUSED_VERSION = 1,
    PEER_REFUSED_NOT_ME = 2,     /* the hello is addressed to a different node */
    PEER_REFUSED_UNKNOWN = 3,    /* the receiver does not know the node `from` */
    PEER_REFUSED_CLUSTER = 4,    /* the payload does not match this cluster */
    PEER_REFUSED_JOIN_TOKEN = 5, /* the sender cannot join with this join token */
    PEER_REFUSED_OUTDATED = 6,   /* the sender's data directory is outdated */
    PEER_REFUSED_KEY = 7,        /* the keys seem to differ; local only, and not authenticated */
    PEER_REFUSED_REMOVED = 8,    /* the sender is no longer a member */
    PEER_REFUSED_YET = 9,        /* the sender is being admitted, and should retry */
    PEER_REFUSED_CLONE = 10,     /* the sender's id is in use on another machine */
    /* The sender wants to join as a possible voter, but no probe has reached its port yet
     * (fs/io/net/peer_probe.h). The reason text is the address being probed, or empty if the hello
     * names none. */
    PEER_REFUSED_UNREACHED = 11,
    PEER_REFUSED_HANDSHAKE = 12, /* the TLS handshake failed for another reason; local only */
};

static inline bool peer_handshake_has_failed(enum peer_refusal refusal)
{
    return refusal == PEER_REFUSED_KEY || refusal == PEER_REFUSED_HANDSHAKE;
}

struct peer_welcome {
    uint64_t from;
    uint64_t identity;
    struct span carried; /* payload, owned by the caller */
};

struct peer_answer {
    enum peer_refusal refusal;
    char reason[LIMIT_PEER_REASON_BYTES + 1]; /* explains a refusal to the operator */
    struct peer_welcome welcome;              /* valid if the hello was accepted */
};

/* Storage for the payload of a decoded hello or answer. */
struct peer_carried {
    char bytes[LIMIT_PEER_CARRIED_BYTES];
};

/* These encode a hello or an answer into `buffer`, and return its length. */
size_t peer_encode_hello(const struct peer_hello *hello, char buffer[LIMIT_PEER_HELLO_BYTES]);
size_t peer_encode_answer(const struct peer_answer *answer, char buffer[LIMIT_PEER_HELLO_BYTES]);

enum peer_decoded {
    PEER_DECODED = 1,
    PEER_NO_HELLO,
    PEER_OTHER_FORMAT, /* the sender does not support the cluster's format version */
};

/* Decodes a hello for a cluster with this `format` version. Stores the newest version that the
 * sender supports in `ret_latest` unless the result is PEER_NO_HELLO, and fills in `ret_hello` if
 * it is PEER_DECODED. */
enum peer_decoded peer_decode_hello(struct span bytes, uint32_t format,
                                    struct peer_carried *storage, struct peer_hello *ret_hello,
                                    uint32_t *ret_latest);
/* Returns false if the bytes are not a valid answer. */
bool peer_decode_answer(struct span bytes, struct peer_carried *storage,
                        struct peer_answer *ret_answer);

#endif

/*
 * The beginning of a connection between two nodes, as bytes: the hello of the node that has
 * connected, and the answer to it. No I/O.
 */
#ifndef FS_NET_PEER_HELLO_H
#define FS_NET_PEER_HELLO_H

#include "fs/wire/command.h"

/* In place of both numbers in the hello of a node that wants to join a cluster, and knows neither.
 */
#define PEER_JOINING UINT64_MAX

struct peer_hello {
    uint64_t from;
    uint64_t to;
    uint64_t identity;   /* of its data directory */
    struct span carried; /* belongs to the caller, up to LIMIT_PEER_CARRIED_BYTES */
    /* Not sent, but proven by the handshake: the number of the sender's key, or, if it is
     * PEER_JOINING, that of its invitation. */
    uint64_t credential;
};

/* Why a hello is refused. These numbers are sent to other nodes. */
enum peer_refusal {
    PEER_WELCOME = 0, /* it is not refused */
    PEER_REFUSED_VERSION = 1,
    PEER_REFUSED_NOT_ME = 2,  /* `to` is another node */
    PEER_REFUSED_UNKNOWN = 3, /* `from` is not a node that this one knows */
    PEER_REFUSED_CLUSTER =
        4, /* by the owner: the caller's part of the hello belongs to another cluster */
    PEER_REFUSED_INVITATION = 5, /* by the owner: it cannot join with this invitation */
    PEER_REFUSED_OUTDATED = 6,   /* by the owner: the data directory of `from` is an older copy */
    PEER_REFUSED_KEY = 7,        /* never sent: the TLS handshake has failed */
    PEER_REFUSED_REMOVED = 8,    /* by the owner: `from` was a member, and has left */
    PEER_REFUSED_YET = 9,        /* by the owner: it is being taken into the cluster */
    PEER_REFUSED_COPY = 10,      /* by the owner: `from` is a copy, and its original runs */
};

struct peer_welcome {
    uint64_t from;
    uint64_t identity;
    struct span carried; /* as above */
};

struct peer_answer {
    enum peer_refusal refusal;
    char sentence[LIMIT_PEER_SENTENCE_BYTES + 1]; /* of a refusal: the reason, for people */
    struct peer_welcome welcome;                  /* if there is no refusal */
};

/* Memory for what a decoded hello or answer points to. */
struct peer_carried {
    char bytes[LIMIT_PEER_CARRIED_BYTES];
};

/* Each returns the length. */
size_t peer_encode_hello(const struct peer_hello *hello, char buffer[LIMIT_PEER_HELLO_BYTES]);
size_t peer_encode_answer(const struct peer_answer *answer, char buffer[LIMIT_PEER_HELLO_BYTES]);

enum peer_decoded {
    PEER_DECODED = 1,
    PEER_NO_HELLO,
    PEER_OTHER_FORMAT, /* its node does not know `format` */
};

/* Writes `ret_latest`, the latest format that the node knows, unless the result is NO_HELLO, and
 * `ret_hello` for DECODED. */
enum peer_decoded peer_decode_hello(struct span bytes, uint32_t format,
                                    struct peer_carried *storage, struct peer_hello *ret_hello,
                                    uint32_t *ret_latest);
/* False if the bytes are not an answer. */
bool peer_decode_answer(struct span bytes, struct peer_carried *storage,
                        struct peer_answer *ret_answer);

#endif

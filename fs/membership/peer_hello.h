/*
 * The beginning of a connection between two nodes, as bytes: the hello of the node that has
 * connected, and the answer to it. No I/O.
 */
#ifndef FS_MEMBERSHIP_PEER_HELLO_H
#define FS_MEMBERSHIP_PEER_HELLO_H

#include "credentials.h"
#include "fs/wire/command.h"

/* Replaces both ids in the hello of a node that wants to join a cluster, and knows neither id
 * yet. */
#define PEER_JOINING UINT64_MAX
/* In place of `to` in the hello of a learner that asks whichever member has the address. */
#define PEER_ANYONE (UINT64_MAX - 1)

struct peer_hello {
    uint64_t from;
    uint64_t to;
    uint64_t identity;   /* of its data directory */
    struct span carried; /* belongs to the caller, up to LIMIT_PEER_CARRIED_BYTES */
    /* Only of PEER_JOINING. The receiver computes `identity` from it: see net/invitation.h. */
    unsigned char secret[PEER_KEY_BYTES];
    bool was_reached; /* PEER_JOINING: a probe has arrived at its port */
    /* Not sent, but proven by the handshake: the number of the sender's key, or, if it is
     * PEER_JOINING, that of its invitation; and whether that is the key of a learner. */
    uint64_t credential;
    bool learner;
};

/* Why a hello is refused. These numbers are sent to other nodes. "Owner" marks the refusals that
 * come from a struct peers_handler, and "it" is the sender of the hello. */
enum peer_refusal {
    PEER_WELCOME = 0, /* it is not refused */
    PEER_REFUSED_VERSION = 1,
    PEER_REFUSED_NOT_ME = 2,     /* `to` is another node */
    PEER_REFUSED_UNKNOWN = 3,    /* `from` is not a node that this one knows */
    PEER_REFUSED_CLUSTER = 4,    /* owner: `carried` does not match this cluster */
    PEER_REFUSED_INVITATION = 5, /* owner: it cannot join with this invitation */
    PEER_REFUSED_OUTDATED = 6,   /* owner: its data directory is an older copy */
    PEER_REFUSED_KEY = 7,        /* never sent: the keys differ, which is not authenticated */
    PEER_REFUSED_REMOVED = 8,    /* owner: it was a member, and has left */
    PEER_REFUSED_YET = 9,        /* owner: it is being admitted, and should ask again */
    PEER_REFUSED_COPY = 10,      /* owner: it is a copy, and its original runs */
    /* Owner: it is invited as a voter, and no probe has reached it yet (net/peer_probe.h). The
     * reason is the address that is probed, or empty if the hello names none. */
    PEER_REFUSED_UNREACHED = 11,
    PEER_REFUSED_HANDSHAKE = 12, /* never sent: the TLS handshake has failed for another reason */
};

static inline bool peer_handshake_has_failed(enum peer_refusal refusal)
{
    return refusal == PEER_REFUSED_KEY || refusal == PEER_REFUSED_HANDSHAKE;
}

struct peer_welcome {
    uint64_t from;
    uint64_t identity;
    struct span carried; /* as above */
};

struct peer_answer {
    enum peer_refusal refusal;
    char reason[LIMIT_PEER_REASON_BYTES + 1]; /* of a refusal, for people */
    struct peer_welcome welcome;              /* if there is no refusal */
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
    PEER_OTHER_FORMAT, /* the sender does not know `format` */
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

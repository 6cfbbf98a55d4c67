/*
 * An invitation, with which a new machine joins a cluster: ADDRESS:PORT,.../CODE. No I/O.
 *
 * Its secret is the PSK of a TLS handshake with a member, which computes it from the cluster's key
 * and the invitation's number. So no secret is in the log, and a new key voids all invitations. How
 * often and how long it may be used is in the lock table, under the same number.
 */
#ifndef FS_NET_INVITATION_H
#define FS_NET_INVITATION_H

#include <inttypes.h>

#include "fs/base/limits.h"
#include "peer_address.h"
#include "peer_key.h"

/* The TLS identity of an invitation, from its number. */
#define INVITATION_IDENTITY "lockfs-1 join %" PRIu64

enum {
    INVITATION_CODE_CHARS = 64,
    /* With its zero byte. */
    INVITATION_BYTES = LIMIT_INVITATION_ADDRESSES * PEER_ADDRESS_BYTES + 1 + INVITATION_CODE_CHARS,
};

struct invitation {
    struct peer_address addresses[LIMIT_INVITATION_ADDRESSES]; /* of members; any one will do */
    size_t addresses_count;
    uint64_t cluster; /* the cluster's number */
    uint64_t number;  /* not 0 */
    unsigned char secret[PEER_KEY_BYTES];
};

/* Returns false if the text is no address with a port, or if there is no room for it. */
bool invitation_add_address(struct invitation *invitation, const char *text);

/* Fills in the secret. Returns false if OpenSSL fails. */
bool invitation_sign(struct invitation *invitation, const struct peer_key *key);

/* The identity of a node that joins is a hash of a secret, which it draws and sends only to the
 * member that admits it. Every learner reads identities in the log, and must not be able to ask for
 * the key of another member with one. Both functions return 0 if OpenSSL fails, and the second also
 * if there are no random numbers. */
uint64_t invitation_identity(const unsigned char secret[PEER_KEY_BYTES]);
uint64_t invitation_draw_identity(unsigned char ret_secret[PEER_KEY_BYTES]);

void invitation_format(const struct invitation *invitation, char ret_text[INVITATION_BYTES]);

/* Returns false if the text is not an invitation. */
bool invitation_parse(const char *text, struct invitation *ret_invitation);

/* Overwrites the secret in a text that invitation_parse() accepts. It is still accepted afterwards,
 * and names the same cluster. */
void invitation_wipe(char *text);

#endif

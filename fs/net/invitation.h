/* The secret of an invitation (membership/credentials.h), and its text: ADDRESS:PORT,.../CODE. No
 * I/O. */
#ifndef FS_NET_INVITATION_H
#define FS_NET_INVITATION_H

#include <inttypes.h>

#include "peer_key.h"

/* The TLS identity of an invitation, from its number. */
#define INVITATION_IDENTITY "lockfs-1 join %" PRIu64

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

/*
 * Computes the secret of a join token (fs/membership/credentials.h), and converts tokens to and
 * from their text form, ADDRESS:PORT,.../CODE. This does no I/O.
 */
#ifndef FS_IO_NET_JOIN_TOKEN_H
#define FS_IO_NET_JOIN_TOKEN_H

#include <inttypes.h>

#include "peer_key.h"

/* The TLS PSK identity of a join token, as a format string for the token's number. */
#define JOIN_TOKEN_IDENTITY "lockfs-1 join %" PRIu64

/* Derives the token's secret from the cluster key and the token's number. Returns false if OpenSSL
 * fails. */
bool join_token_sign(struct join_token *join_token, const struct peer_key *key);

/*
 * A joining node's identity is the hash of a random secret, which the node sends only to the member
 * that admits it. The hash is used because identities appear in the log: a learner that reads an
 * identity there must not be able to pose as that node and request its key.
 *
 * join_token_identity() hashes a given secret. join_token_draw_identity() generates a secret and
 * hashes it. Both return 0 if OpenSSL or the random number generator fails.
 */
uint64_t join_token_identity(const unsigned char secret[PEER_KEY_BYTES]);
uint64_t join_token_draw_identity(unsigned char ret_secret[PEER_KEY_BYTES]);

void join_token_format(const struct join_token *join_token, char ret_text[JOIN_TOKEN_BYTES]);

/* Returns false if the text is not a valid join token. */
bool join_token_parse(const char *text, struct join_token *ret_join_token);

/* Overwrites the secret in the text of a valid join token. The text still parses afterwards, and
 * names the same cluster. */
void join_token_wipe(char *text);

#endif

/*
 * Derives TLS pre-shared keys and learners' keys from the cluster key
 * (fs/membership/credentials.h).
 */
#ifndef FS_IO_NET_PEER_KEY_H
#define FS_IO_NET_PEER_KEY_H

#include "fs/membership/credentials.h"

/* Keeps the machine's openssl.cnf from deciding which nodes can connect. Call this before anything
 * in fs/io/net/, because OpenSSL reads that file at its first use, even for a hash. */
void peer_key_ignore_openssl_conf(void);

/* Computes the PSK for a TLS identity. Returns false if OpenSSL fails. */
bool peer_key_derive(const struct peer_key *key, const char *identity,
                     unsigned char ret_secret[PEER_KEY_BYTES]);

/* Derives the key of the learner `id` from the cluster key `key`. The result has the same key
 * number as `key`. Returns false if OpenSSL fails. */
bool peer_key_of_learner(const struct peer_key *key, uint64_t id, struct peer_key *ret_key);

#endif

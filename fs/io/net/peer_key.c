/* Derives TLS pre-shared keys and learners' keys from the cluster key, with HMAC-SHA256. */
#include "peer_key.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include <openssl/crypto.h>
#include <openssl/hmac.h>

void peer_key_ignore_openssl_conf(void)
{
    OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG, NULL);
}

bool peer_key_derive(const struct peer_key *key, const char *identity,
                     unsigned char ret_secret[PEER_KEY_BYTES])
{
    return HMAC(EVP_sha256(), key->bytes, PEER_KEY_BYTES, (const void *)identity, strlen(identity),
                ret_secret, NULL) != NULL;
}

/* The label hashed here, "lockfs-1 learner ID", differs from every TLS identity. So a learner's key
 * can never equal a join token's secret, which is derived from a TLS identity in the same way. */
bool peer_key_of_learner(const struct peer_key *key, uint64_t id, struct peer_key *ret_key)
{
    char text[64];
    snprintf(text, sizeof text, "lockfs-1 learner %" PRIu64, id);
    ret_key->number = key->number;
    return peer_key_derive(key, text, ret_key->bytes);
}

/*
 * The key of a cluster: 256 random bits, which its voters and spares have. Anyone who has it can
 * act as any member. A learner has only a key of its own, which is derived from the cluster's key
 * and the learner's id (rule C24). Keys are kept in the file `cluster` of the data directory.
 */
#ifndef FS_NET_PEER_KEY_H
#define FS_NET_PEER_KEY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { PEER_KEY_BYTES = 32, PEER_KEYS_MAX = 4 };

/* The number of a new key exceeds that of the last one by at most this much. */
#define PEER_KEY_STEP_MAX (UINT64_C(1) << 32)

struct peer_key {
    unsigned char bytes[PEER_KEY_BYTES];
    uint64_t number; /* not secret; a later key has a larger one */
};

/* The key that a node uses, followed by the keys that were offered as its successor, sorted by
 * number. A node accepts connections with any of them: see daemon/loop_rekey.c. */
struct peer_keys {
    struct peer_key items[PEER_KEYS_MAX];
    size_t count;
    uint64_t learner; /* the id of the learner whose keys these are; 0: they are the cluster's */
};

/* Draws a key whose number is above `after`. Returns 0 or a negative errno. */
int peer_key_draw(uint64_t after, struct peer_key *ret_key);

/* Computes the PSK for a TLS identity. Returns false if OpenSSL fails. */
bool peer_key_derive(const struct peer_key *key, const char *identity,
                     unsigned char ret_secret[PEER_KEY_BYTES]);

/* Derives the key of a learner from a key of the cluster. Both have the same number. Returns false
 * if OpenSSL fails. */
bool peer_key_of_learner(const struct peer_key *key, uint64_t id, struct peer_key *ret_key);
/* Like peer_key_of_learner(), for all keys. */
bool peer_keys_of_learner(const struct peer_keys *keys, uint64_t id, struct peer_keys *ret_keys);

/* Returns NULL if there is no key with this number. */
const struct peer_key *peer_keys_find(const struct peer_keys *keys, uint64_t number);
uint64_t peer_keys_newest(const struct peer_keys *keys);

/* Adds a key, in place of the oldest offer if there is no room. Returns false, and changes nothing,
 * unless it is newer than all others. */
bool peer_keys_offer(struct peer_keys *keys, const struct peer_key *key);

/* Uses an offered key from now on, and forgets older ones. Returns false, and changes nothing, if
 * there is no such offer. */
bool peer_keys_adopt(struct peer_keys *keys, uint64_t number);

#endif

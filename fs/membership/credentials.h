/*
 * The credentials with which a node connects: keys and join tokens.
 *
 * The cluster key consists of 256 random bits, and is shared by the voters and spares. Anyone who
 * has it can act as any member. A learner has only its own key, which is derived from the cluster
 * key and the learner's id (rule C24). Keys are stored in the file `cluster` of the data directory.
 *
 * A join token lets a new node join. Its secret is the pre-shared key for a TLS handshake with a
 * member, which recomputes it from the cluster key and the token's number. So the log contains no
 * secrets, and changing the cluster key invalidates all join tokens. The lock table records, under
 * the token's number, how often and until when it may be used.
 */
#ifndef FS_MEMBERSHIP_CREDENTIALS_H
#define FS_MEMBERSHIP_CREDENTIALS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "fs/base/limits.h"
#include "peer_address.h"

enum { PEER_KEY_BYTES = 32, PEER_KEYS_MAX = 4 };

/* The number of a new key exceeds that of the last one by at most this much. */
#define PEER_KEY_STEP_MAX (UINT64_C(1) << 32)

struct peer_key {
    unsigned char bytes[PEER_KEY_BYTES];
    uint64_t number; /* identifies the key and is not secret; newer keys have higher numbers */
};

/* The key in use, followed by the keys that were offered as its successor during a key change,
 * sorted by number. A node accepts connections with any of them. */
struct peer_keys {
    struct peer_key items[PEER_KEYS_MAX];
    size_t count;
    uint64_t learner; /* the learner that these keys are for; 0 for cluster keys */
};

/* Turns a struct filled with random bytes into a key whose number is above `after`. */
struct peer_key peer_key_after(uint64_t after, struct peer_key random);

/* Derives all keys of a learner from those of the cluster. Returns false if `derive` does. */
bool peer_keys_of_learner(const struct peer_keys *keys, uint64_t id,
                          bool (*derive)(const struct peer_key *, uint64_t, struct peer_key *),
                          struct peer_keys *ret_keys);

/* Looks up a key by number. Returns NULL if there is none. */
const struct peer_key *peer_keys_find(const struct peer_keys *keys, uint64_t number);
uint64_t peer_keys_newest(const struct peer_keys *keys);

/* Adds an offered key. Returns false without a change if it is not newer than all others or there
 * is no room. */
bool peer_keys_offer(struct peer_keys *keys, const struct peer_key *key);
void peer_keys_drop(struct peer_keys *keys, size_t at);

/* Uses an offered key from now on, and forgets older ones. Returns false, and changes nothing, if
 * there is no such offer. */
bool peer_keys_adopt(struct peer_keys *keys, uint64_t number);

enum {
    JOIN_TOKEN_CODE_CHARS = 64,
    /* The maximum size of a join token as text, including the terminating NUL. */
    JOIN_TOKEN_BYTES = LIMIT_JOIN_TOKEN_ADDRESSES * PEER_ADDRESS_BYTES + 1 + JOIN_TOKEN_CODE_CHARS,
};

struct join_token {
    struct peer_address addresses[LIMIT_JOIN_TOKEN_ADDRESSES]; /* members to contact */
    size_t addresses_count;
    uint64_t cluster; /* the cluster's number */
    uint64_t number;  /* identifies the join token; never 0 */
    unsigned char secret[PEER_KEY_BYTES];
};

/* Adds a member's address to a join token. Returns false if `text` is not HOST:PORT or there is no
 * room. */
bool join_token_add_address(struct join_token *join_token, const char *text);

#endif

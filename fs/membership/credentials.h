/*
 * What lets a node connect: keys and invitations.
 *
 * The key of a cluster is 256 random bits, which its voters and spares have. Anyone who has it can
 * act as any member. A learner has only a key of its own, which is derived from the cluster's key
 * and the learner's id (rule C24). Keys are kept in the file `cluster` of the data directory.
 *
 * With an invitation a new machine joins a cluster. Its secret is the PSK of a TLS handshake with a
 * member, which computes it from the cluster's key and the invitation's number. So no secret is in
 * the log, and a new key voids all invitations. How often and how long it may be used is in the
 * lock table, under the same number.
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
    uint64_t number; /* not secret; a later key has a larger one */
};

/* The key that a node uses, followed by the keys that were offered as its successor, sorted by
 * number. A node accepts connections with any of them: see rekey.c. */
struct peer_keys {
    struct peer_key items[PEER_KEYS_MAX];
    size_t count;
    uint64_t learner; /* the id of the learner whose keys these are; 0: they are the cluster's */
};

/* Makes a key whose number is above `after`, from one in which everything is random. */
struct peer_key peer_key_after(uint64_t after, struct peer_key random);

/* Derives all keys of a learner from those of the cluster. Returns false if `derive` does. */
bool peer_keys_of_learner(const struct peer_keys *keys, uint64_t id,
                          bool (*derive)(const struct peer_key *, uint64_t, struct peer_key *),
                          struct peer_keys *ret_keys);

/* Returns NULL if there is no key with this number. */
const struct peer_key *peer_keys_find(const struct peer_keys *keys, uint64_t number);
uint64_t peer_keys_newest(const struct peer_keys *keys);

/* Adds a key. Returns false, and changes nothing, unless it is newer than all others, and there is
 * room. */
bool peer_keys_offer(struct peer_keys *keys, const struct peer_key *key);
void peer_keys_drop(struct peer_keys *keys, size_t at);

/* Uses an offered key from now on, and forgets older ones. Returns false, and changes nothing, if
 * there is no such offer. */
bool peer_keys_adopt(struct peer_keys *keys, uint64_t number);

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

#endif

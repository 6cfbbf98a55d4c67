/* The keys of a cluster. */
#include "peer_key.h"

#include <assert.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>

#include <openssl/hmac.h>

int peer_key_draw(uint64_t after, struct peer_key *ret_key)
{
    if (getrandom(ret_key, sizeof *ret_key, 0) != sizeof *ret_key)
        return -EIO;
    /* Two members that draw at the same time get different numbers. */
    ret_key->number = after + 1 + ret_key->number % PEER_KEY_STEP_MAX;
    return 0;
}

bool peer_key_derive(const struct peer_key *key, const char *identity,
                     unsigned char ret_secret[PEER_KEY_BYTES])
{
    return HMAC(EVP_sha256(), key->bytes, PEER_KEY_BYTES, (const void *)identity, strlen(identity),
                ret_secret, NULL) != NULL;
}

/* The text is no TLS identity, so the key of a learner is never the secret of an invitation. */
bool peer_key_of_learner(const struct peer_key *key, uint64_t id, struct peer_key *ret_key)
{
    char text[64];
    snprintf(text, sizeof text, "lockfs-1 learner %" PRIu64, id);
    ret_key->number = key->number;
    return peer_key_derive(key, text, ret_key->bytes);
}

bool peer_keys_of_learner(const struct peer_keys *keys, uint64_t id, struct peer_keys *ret_keys)
{
    assert(!keys->learner && id);
    *ret_keys = (struct peer_keys){.count = keys->count, .learner = id};
    for (size_t i = 0; i < keys->count; i++)
        if (!peer_key_of_learner(&keys->items[i], id, &ret_keys->items[i]))
            return false;
    return true;
}

const struct peer_key *peer_keys_find(const struct peer_keys *keys, uint64_t number)
{
    for (size_t i = 0; i < keys->count; i++)
        if (keys->items[i].number == number)
            return &keys->items[i];
    return NULL;
}

uint64_t peer_keys_newest(const struct peer_keys *keys)
{
    assert(keys->count);
    return keys->items[keys->count - 1].number;
}

static void drop(struct peer_keys *keys, size_t at)
{
    keys->count--;
    memmove(&keys->items[at], &keys->items[at + 1], (keys->count - at) * sizeof *keys->items);
    keys->items[keys->count] = (struct peer_key){.number = 0};
}

bool peer_keys_offer(struct peer_keys *keys, const struct peer_key *key)
{
    if (key->number <= peer_keys_newest(keys))
        return false;
    if (keys->count == PEER_KEYS_MAX)
        drop(keys, 1);
    keys->items[keys->count++] = *key;
    return true;
}

bool peer_keys_adopt(struct peer_keys *keys, uint64_t number)
{
    if (number == keys->items[0].number || !peer_keys_find(keys, number))
        return false;
    while (keys->items[0].number != number)
        drop(keys, 0);
    return true;
}

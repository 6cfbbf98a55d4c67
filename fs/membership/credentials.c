/* Maintains a node's list of keys, and the list of addresses in a join token. */
#include "credentials.h"

#include <assert.h>
#include <string.h>

/* The key number grows by a random amount, so that two members that create keys at the same time
 * get different numbers. */
struct peer_key peer_key_after(uint64_t after, struct peer_key random)
{
    random.number = after + 1 + random.number % PEER_KEY_STEP_MAX;
    return random;
}

bool peer_keys_of_learner(const struct peer_keys *keys, uint64_t id,
                          bool (*derive)(const struct peer_key *, uint64_t, struct peer_key *),
                          struct peer_keys *ret_keys)
{
    assert(!keys->learner && id);
    *ret_keys = (struct peer_keys){.count = keys->count, .learner = id};
    for (size_t i = 0; i < keys->count; i++)
        if (!derive(&keys->items[i], id, &ret_keys->items[i]))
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

void peer_keys_drop(struct peer_keys *keys, size_t at)
{
    assert(at < keys->count && keys->count > 1);
    keys->count--;
    memmove(&keys->items[at], &keys->items[at + 1], (keys->count - at) * sizeof *keys->items);
    keys->items[keys->count] = (struct peer_key){.number = 0};
}

bool peer_keys_offer(struct peer_keys *keys, const struct peer_key *key)
{
    if (key->number <= peer_keys_newest(keys) || keys->count == PEER_KEYS_MAX)
        return false;
    keys->items[keys->count++] = *key;
    return true;
}

bool peer_keys_adopt(struct peer_keys *keys, uint64_t number)
{
    if (number == keys->items[0].number || !peer_keys_find(keys, number))
        return false;
    while (keys->items[0].number != number)
        peer_keys_drop(keys, 0);
    return true;
}

bool join_token_add_address(struct join_token *join_token, const char *text)
{
    struct peer_address address;
    if (join_token->addresses_count == LIMIT_JOIN_TOKEN_ADDRESSES ||
        peer_address_parse(text, &address, NULL, 0) != 0 || !address.port)
        return false;
    join_token->addresses[join_token->addresses_count++] = address;
    return true;
}

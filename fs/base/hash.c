/* See hash.h. */
#include "hash.h"

/* The finalizer of MurmurHash3 (Appleby, public domain constants). */
uint64_t hash_number(uint64_t number)
{
    number ^= number >> 33;
    number *= 0xff51afd7ed558ccdULL;
    number ^= number >> 33;
    number *= 0xc4ceb9fe1a85ec53ULL;
    number ^= number >> 33;
    return number;
}

/* FNV-1a (Fowler, Noll, Vo), mixed once more since its low bits are weak. */
uint64_t hash_bytes(uint64_t seed, const void *data, size_t len)
{
    const unsigned char *bytes = data;
    uint64_t hash = 0xcbf29ce484222325ULL ^ seed;
    for (size_t i = 0; i < len; i++)
        hash = (hash ^ bytes[i]) * 0x100000001b3ULL;
    return hash_number(hash);
}

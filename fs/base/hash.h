/* Hash functions for hash tables and digests. */
#ifndef FS_BASE_HASH_H
#define FS_BASE_HASH_H

#include <stddef.h>
#include <stdint.h>

/* Fast hashes that offer no protection against deliberate collisions. Their values are stored and
 * compared between nodes, so the algorithms must never change. */
uint64_t hash_number(uint64_t number);
uint64_t hash_bytes(uint64_t seed, const void *data, size_t len);
/* SipHash-2-4 (Aumasson and Bernstein 2012), with `secret` and `seed` as its 128-bit key. Users who
 * do not know `secret` cannot choose names that all fall into one bucket of a hash table. */
uint64_t hash_keyed(uint64_t secret, uint64_t seed, const void *data, size_t len);

#endif

/* Hashes for indexes and digests. Pure. */
#ifndef FS_BASE_HASH_H
#define FS_BASE_HASH_H

#include <stddef.h>
#include <stdint.h>

/* Anybody can find collisions of these two. Their values are stored and compared between machines,
 * so they must never change. */
uint64_t hash_number(uint64_t number);
uint64_t hash_bytes(uint64_t seed, const void *data, size_t len);
/* SipHash-2-4 (Aumasson and Bernstein 2012), whose key consists of the two numbers. Users who do
 * not know `secret` cannot choose names that fall into one bucket. */
uint64_t hash_keyed(uint64_t secret, uint64_t seed, const void *data, size_t len);

#endif

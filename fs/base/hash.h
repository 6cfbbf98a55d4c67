/* Hashes for indexes and digests. They are not cryptographic. Pure. */
#ifndef FS_BASE_HASH_H
#define FS_BASE_HASH_H

#include <stddef.h>
#include <stdint.h>

uint64_t hash_number(uint64_t number);
uint64_t hash_bytes(uint64_t seed, const void *data, size_t len);

#endif

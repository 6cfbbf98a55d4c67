/* Hashes the path of an ordinary file, so that a lost lock can be found by that path later. */
#include "local.h"

uint64_t local__path_hash(const struct requests *requests, uint64_t lock, struct span name)
{
    char buffer[LIMIT_PATH_BYTES];
    if (!inode_of_lock_name(name))
        return 0;
    const struct span path = lock_table_shown_name(requests->table, name, buffer);
    return hash_bytes(lock, path.data, path.len);
}

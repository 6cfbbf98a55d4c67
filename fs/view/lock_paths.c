/* The path of a lock below the mount point. */
#include "view.h"

void view__path_add(const struct requests *requests, uint64_t lock, struct text *path)
{
    struct lock_view view;
    if (lock == LOCK_TABLE_ROOT || !lock_table_get_lock(requests->table, lock, &view))
        return;
    view__path_add(requests, view.parent, path); /* recurses at most LIMIT_DEPTH times */
    text_add(path, (struct span){view.name, view.name_len});
    text_string(path, "/");
}

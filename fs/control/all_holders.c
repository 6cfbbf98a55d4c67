/* `.lockfs/all-holders`, to which `holders` in the root is a link. It has the lines of `holders` of
 * each lock that the reader may see, with paths from the root. A lock comes before those in it. */
#include <assert.h>

#include "control.h"

/* Moves to the first lock in the present one if `descends`, and else to the next one beside it or
 * beside a lock above it. Returns false at the end. */
static bool advance(const struct rendering *file, bool descends, struct lock_view *ret_lock)
{
    const struct lock_table *table = file->requests->table;
    struct tree_cursor *cursor = &file->reader->tree;
    file->reader->key = 0;
    if (descends && cursor->depth < LIMIT_DEPTH)
        cursor->locks[++cursor->depth] = 0;
    for (; cursor->depth; cursor->depth--) {
        uint64_t *present = &cursor->locks[cursor->depth];
        if (lock_table_next_lock(table, present[-1], *present, ret_lock)) {
            *present = ret_lock->id;
            return true;
        }
    }
    return false;
}

/* Finds the lock of the last line again. If that or one above it has been removed or closed to the
 * reader since, the cursor moves up to that one, and the result is false. */
static bool resume(const struct rendering *file, struct lock_view *ret_lock)
{
    struct tree_cursor *cursor = &file->reader->tree;
    assert(cursor->depth <= LIMIT_DEPTH);
    cursor->locks[0] = file->lock->id;
    *ret_lock = *file->lock;
    for (uint32_t depth = 1; depth <= cursor->depth; depth++) {
        if (!lock_table_get_lock(file->requests->table, cursor->locks[depth], ret_lock) ||
            !control__is_open_to(ret_lock, file->request)) {
            cursor->depth = depth;
            return false;
        }
    }
    return true;
}

bool control__next_of_all_holders(const struct rendering *file, struct text *line)
{
    const uint64_t before = view__work(file->requests);
    struct reader *reader = file->reader;
    struct lock_view lock;
    struct rendering of_lock = *file;
    of_lock.lock = &lock;
    of_lock.naming = NAMING_FROM_ROOT;
    for (bool is_open = resume(file, &lock); !is_open || !control__next_holder(&of_lock, line);
         is_open = control__is_open_to(&lock, file->request)) {
        if (!advance(file, is_open, &lock))
            return false;
        if (!reader->steps || view__must_pause(file->requests, before)) {
            reader->pauses = true;
            break;
        }
        reader->steps--;
    }
    return true;
}

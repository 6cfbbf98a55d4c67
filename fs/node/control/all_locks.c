/*
 * Renders the two control files that walk the whole tree of locks. They show only the locks that
 * the reader may see, with each lock before those inside it.
 *
 * `.lockfs/all-holders` contains the lines of every lock's `holders`, with paths from the root.
 * `holders` in the root is a symbolic link to it. `.lockfs/locks` has these lines:
 *
 *     index N age_ms M               first, and wherever a read has ended early
 *     lock PATH unlimited            each file in this directory is a separate lock
 *     holder PATH ...                a line of the lock's `holders`
 *     waiter PATH ...                a line of the lock's `waiters`
 *
 * `lockfs ls` first writes "below INODE" to that file. The walk then starts at that lock and gives
 * every lock a line, which adds two more forms:
 *
 *     lock PATH limited
 *     lock PATH closed=UID,GID,MODE  the reader may not read or search it, so it is skipped
 */
#include <assert.h>

#include "control.h"

/* The walk */

/* Moves the cursor to the next lock in depth-first order, skipping the current lock's children
 * unless `descends` is set. Returns false at the end. */
static bool advance(const struct rendering *file, bool descends, struct lock_view *ret_lock)
{
    const struct lock_table *table = file->requests->table;
    struct tree_cursor *cursor = &file->reader->tree;
    file->reader->key = 0;
    cursor->part = TREE_PART_HEAD;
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

/* Whether to skip the permission checks: true if the daemon's own user reads all of
 * `.lockfs/locks`. That user sees all locks in `events` anyway. */
static bool sees_all(const struct rendering *file)
{
    return file->naming == NAMING_LISTED && !file->reader->start &&
           file->request->uid == file->requests->step->config.uid;
}

static bool is_open(const struct rendering *file, const struct lock_view *lock)
{
    return sees_all(file) || (local__has_right(lock, file->request, NODE_RIGHT_TO_READ) &&
                              local__has_right(lock, file->request, NODE_RIGHT_TO_SEARCH));
}

/* Whether the caller would find this lock by listing directories from the root. Search permission
 * on its ancestors is not enough, because an inode number can be guessed, and the output reveals
 * the full path. */
static bool is_reachable(const struct rendering *file, uint64_t id)
{
    struct lock_view lock;
    for (; id; id = lock.parent)
        if (!lock_table_get_lock(file->requests->table, id, &lock) || !is_open(file, &lock))
            return false;
    return true;
}

/* Looks up the lock at the cursor, to continue the walk. On entry, `ret_lock` is the lock at which
 * the walk began. If a lock on the cursor's path has been removed or is inaccessible to the reader,
 * moves the cursor to the topmost such lock and returns false. */
static bool resume(const struct rendering *file, struct lock_view *ret_lock)
{
    struct tree_cursor *cursor = &file->reader->tree;
    assert(cursor->depth <= LIMIT_DEPTH);
    cursor->locks[0] = ret_lock->id;
    for (uint32_t depth = 1; depth <= cursor->depth; depth++) {
        const bool exists =
            lock_table_get_lock(file->requests->table, cursor->locks[depth], ret_lock);
        if (exists && is_open(file, ret_lock))
            continue;
        if (!exists || depth < cursor->depth)
            /* Skip the "lock" line, because the lock no longer exists or its line has already been
             * output. */
            cursor->part = TREE_PART_HOLDERS;
        cursor->depth = depth;
        return false;
    }
    return true;
}

/* Adds the next line for the current lock. Returns false if the lock has no more lines. */
typedef bool next_of_lock(const struct rendering *file, bool is_shown, struct text *line);

/* Produces the next line of output for the tree of locks that starts at `file.lock`. If this step's
 * work limit is reached first, it leaves `line` unchanged and makes the read end early. Returns
 * false when the whole tree has been listed. */
static bool walk(struct rendering file, next_of_lock *next, struct text *line)
{
    const uint64_t before = local__work(file.requests);
    struct reader *reader = file.reader;
    struct lock_view lock = *file.lock;
    file.lock = &lock;
    for (bool is_shown = resume(&file, &lock); !next(&file, is_shown, line);
         is_shown = is_open(&file, &lock)) {
        if (!advance(&file, is_shown, &lock))
            return false;
        if (!reader->steps || local__must_pause(file.requests, before)) {
            reader->pauses = true;
            break;
        }
        reader->steps--;
    }
    return true;
}

/* The file .lockfs/all-holders */

static bool next_holder(const struct rendering *file, bool is_shown, struct text *line)
{
    return is_shown && control__next_holder(file, line);
}

bool control__next_of_all_holders(const struct rendering *file, struct text *line)
{
    struct rendering from_root = *file;
    from_root.naming = NAMING_FROM_ROOT;
    return walk(from_root, next_holder, line);
}

/* The file .lockfs/locks */

void control__show_index(const struct rendering *file, struct text *text)
{
    text_string(text, "index ");
    text_number(text, replica_applied(file->requests->replica));
    text_string(text, " age_ms ");
    text_number(text, control__age_ms(file->requests));
    text_string(text, "\n");
}

static void add_lock(const struct rendering *file, bool is_shown, struct text *line)
{
    const struct lock_view *lock = file->lock;
    control__add_place(file, line, "lock");
    if (is_shown) {
        text_string(line, lock->limit ? "limited\n" : "unlimited\n");
        return;
    }
    text_string(line, "closed=");
    text_number(line, lock->uid);
    text_string(line, ",");
    text_number(line, lock->gid);
    text_string(line, ",");
    text_number(line, lock->mode);
    text_string(line, "\n");
}

static bool next_listed(const struct rendering *file, bool is_shown, struct text *line)
{
    struct reader *reader = file->reader;
    if (reader->tree.part == TREE_PART_HEAD) {
        reader->tree.part = TREE_PART_HOLDERS;
        if (reader->start || (is_shown && !file->lock->limit)) {
            add_lock(file, is_shown, line);
            return true;
        }
    }
    if (reader->tree.part == TREE_PART_HOLDERS) {
        if (next_holder(file, is_shown, line))
            return true;
        reader->tree.part = TREE_PART_WAITERS;
        reader->key = 0;
    }
    return is_shown && control__next_waiter(file, line);
}

bool control__next_of_locks(const struct rendering *file, struct text *line)
{
    const struct requests *requests = file->requests;
    const uint64_t start = file->reader->start;
    const uint64_t id = start ? lock_table_id_of_ino(requests->table, start) : LOCK_TABLE_ROOT;
    struct lock_view top;
    struct rendering below = *file;
    below.lock = &top;
    below.naming = NAMING_LISTED;
    if (!lock_table_get_lock(requests->table, id, &top) || !is_reachable(&below, id) ||
        !walk(below, next_listed, line))
        return false;
    /* The walk has paused without producing a line. An empty read would mean end of file, so add an
     * "index" line. That line also tells the reader that other requests are served at this point,
     * so the following lines are newer. */
    if (!line->len)
        control__show_index(file, line);
    return true;
}

/*
 * Detects busy directories, in which callers queue up to create or remove lockfiles (rule C34).
 *
 * The kernel locks a directory during each such call, and the daemon cannot see who is waiting for
 * that lock. It therefore considers a directory busy when different threads change different
 * lockfiles there in quick succession. Mutual exclusion does not depend on this guess.
 */
#include "local.h"

static bool has_unfinished_unlink(const struct requests *requests, uint64_t ino)
{
    const struct recent_table *calls = &requests->restarts.calls;
    EACH_IN_LIST (struct restarted_call, call, &calls->items, calls->in_order, recent.in_order)
        if (ino_of_id(call->directory) == ino && call->op == NODE_OP_UNLINK &&
            (call->state == RESTART_PROPOSED || call->state == RESTART_DONE))
            return true;
    return false;
}

/* A directory also counts as busy while a restarted unlink(2) of a file in it has yet to return
 * (see restart_records.c). Otherwise another thread could create the name again, and inotify(7)
 * would report the creation before the removal. */
bool local__is_busy_directory(const struct requests *requests, uint64_t ino)
{
    const struct directory_use *use = recent_get(&requests->restarts.directories, ino);
    return use &&
           (requests->step->now_ms < use->busy_until_ms || has_unfinished_unlink(requests, ino));
}

void local__note_directory_unlocked(struct requests *requests, uint64_t id)
{
    struct directory_use *use = recent_get(&requests->restarts.directories, ino_of_id(id));
    if (use)
        use->last_ms = requests->step->now_ms;
}

void local__note_directory_use(struct requests *requests, uint32_t thread,
                               const struct command *command)
{
    struct directory_use *use =
        recent_put(&requests->restarts.directories, ino_of_id(command->inode));
    const uint64_t name = hash_bytes(0, command->name.data, command->name.len);
    const uint64_t now_ms = requests->step->now_ms;
    if (use->thread && use->thread != thread && use->name != name &&
        now_ms - use->last_ms <= LIMIT_BUSY_GAP_MS)
        use->busy_until_ms = now_ms + LIMIT_BUSY_MS;
    use->thread = thread;
    use->name = name;
    use->last_ms = now_ms;
}

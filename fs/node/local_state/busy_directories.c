/*
 * Detects busy directories, in which callers queue up to create or remove lockfiles (rule C34).
 *
 * The kernel locks a directory during each such call, and the daemon cannot see who is waiting for
 * that lock. It therefore considers a directory busy when different threads change different
 * lockfiles there in quick succession. Mutual exclusion does not depend on this guess.
 *
 * It also decides which commands the session collects, so that those callers share a commit.
 */
#include "local.h"

/* Returns the restarted call after `call`, or the first one for NULL. It avoids slab_at(), which
 * would make the checkpoint compare every call that a search has passed. */
static const struct restarted_call *next_call(const struct requests *requests,
                                              const struct restarted_call *call)
{
    const struct recent_table *calls = &requests->restarts.calls;
    const struct restarted_call *slots = (const void *)calls->items.items;
    const uint32_t slot = call ? call->recent.in_order.next : calls->in_order.head;
    return slot ? &slots[slot] : NULL;
}

bool local__kernel_will_unlink(const struct requests *requests, uint64_t number)
{
    for (const struct restarted_call *call = NULL; (call = next_call(requests, call));)
        if (call->op == NODE_OP_UNLINK && call->state == RESTART_DONE && !call->may_have_ended &&
            (call->file | TREE_ORDINARY) == number)
            return true;
    return false;
}

static bool has_unfinished_unlink(const struct requests *requests, uint64_t ino)
{
    for (const struct restarted_call *call = NULL; (call = next_call(requests, call));)
        if (ino_of_id(call->directory) == ino && call->op == NODE_OP_UNLINK &&
            (call->state == RESTART_PROPOSED || call->state == RESTART_DONE))
            return true;
    return false;
}

/* A directory also counts as busy while a restarted unlink(2) of a file in it has yet to return
 * (see retried_call_records.c). Otherwise another thread could create the name again, and
 * inotify(7) would report the creation before the removal. */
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

/* Collecting commands */

/* Whether at least `count` restarted calls in the directory are in one of `states`, a bit mask. */
static bool has_calls(const struct requests *requests, uint64_t directory, unsigned states,
                      uint32_t count)
{
    for (const struct restarted_call *call = NULL; (call = next_call(requests, call));)
        if (call->directory == directory && states & 1u << call->state && !call->may_have_ended &&
            !--count)
            return true;
    return false;
}

/* The states in which a call waits for the kernel, and not for a commit. */
enum { IN_KERNEL = 1u << RESTART_PREPARED | 1u << RESTART_DONE };

/* Returns the directory for which a command could be collected, or 0. Only a restarted call and the
 * first write into a lockfile qualify. Any other change of a name keeps the directory locked, so
 * the queue could not move while it waited. */
static uint64_t collectable_in(const struct requests *requests, const struct node_request *request,
                               const struct command *command)
{
    const struct restarted_call *call = recent_get(&requests->restarts.calls, request->thread);
    struct pid_namespace creators;
    struct inode_view file;
    if (call && call->state == RESTART_PROPOSED && call->slot == request->slot)
        return call->directory;
    if (command->type == COMMAND_FILE_WRITE &&
        lock_table_get_inode(requests->table, command->inode, &file) && !file.size &&
        lock_table_get_lockfile_creator(requests->table, file.id, requests->step->config.id,
                                        &creators))
        return file.parent;
    return 0;
}

bool local__collect_if_queued(struct requests *requests, const struct node_request *request,
                              const struct command *command)
{
    struct restarts *restarts = &requests->restarts;
    if (!command_is_for_files(command->type) || !session_may_collect(requests->session))
        return false;
    const uint64_t directory = collectable_in(requests, request, command);
    if (session_is_collecting(requests->session))
        return directory == restarts->collecting;
    if (!directory ||
        !has_calls(requests, directory, IN_KERNEL | 1u << RESTART_PROPOSED, LIMIT_COLLECT_CALLS))
        return false;
    restarts->collecting = directory;
    return true;
}

void local__collecting_tick(struct requests *requests)
{
    if (session_is_collecting(requests->session))
        session_expect_more(requests->session,
                            has_calls(requests, requests->restarts.collecting, IN_KERNEL, 1));
}

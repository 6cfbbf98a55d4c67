/*
 * Fences a process that has lost a flock or fcntl lock, even if it uses a path or another
 * descriptor than the one that held the lock (rule C20).
 *
 * While that descriptor is open, the process and its descendants can neither lock nor change the
 * file. For an ordinary file this includes whichever file has its path by now, because the next
 * holder may have replaced it.
 *
 * If the opener has ended, the daemon cannot know which process has inherited the descriptor. Then
 * no process of that user may remove or move the file, unless it holds a lock on it.
 */
#include "view.h"

static size_t min_of(size_t a, size_t b)
{
    return a < b ? a : b;
}

/* How many generations lie between the caller and a process that has opened or locked the handle;
 * SIZE_MAX if none of them is the caller or its ancestor. */
static size_t generations_to_user(const struct node_request *request, const struct handle *handle)
{
    return min_of(requests__generations_to(request, &handle->opener),
                  requests__generations_to(request, &handle->locker));
}

/* Stands in for the number of generations if the caller is no descendant of the opener, but has the
 * same user. It may have inherited the descriptor from a process that has ended. */
static const size_t maybe_heir = SIZE_MAX - 1;

/* Among the handles that have lost a lock on a file, the one whose process is the caller or its
 * nearest ancestor. */
struct loser {
    const struct handle *handle;
    size_t generations; /* or maybe_heir; SIZE_MAX: there is none */
};

static void consider(struct loser *nearest, const struct node_request *request,
                     const struct handle *handle)
{
    size_t generations = generations_to_user(request, handle);
    if (generations == SIZE_MAX && handle->opener.pid && handle->account == request->account)
        generations = maybe_heir;
    if (generations < nearest->generations)
        *nearest = (struct loser){handle, generations};
}

static struct loser nearest_loser(const struct requests *requests,
                                  const struct node_request *request, uint64_t lock,
                                  struct span name)
{
    struct loser nearest = {NULL, SIZE_MAX};
    if (!requests->lost_handles.count)
        return nearest;
    const uint32_t inode = tree_find_name(&requests->tree, lock, name);
    for (uint32_t slot = 0; inode && (slot = requests__next_lost_on(requests, inode, slot));) {
        const struct handle *handle = requests__handle_at(requests, slot);
        if (!handle->created) /* lost_claims.c has the rules for a claim by creating */
            consider(&nearest, request, handle);
    }
    const uint64_t path = requests__path_hash(requests, lock, name);
    for (uint32_t slot = path ? index_first(&requests->lost_by_path, path) : 0; slot;
         slot = index_next(&requests->lost_by_path, slot)) {
        const struct handle *handle = requests__handle_at(requests, slot);
        if (handle->path == path)
            consider(&nearest, request, handle);
    }
    return nearest;
}

bool requests__may_inherit_loss(const struct requests *requests, const struct node_request *request,
                                struct process *ret_opener)
{
    if (request->op != NODE_OP_UNLINK && request->op != NODE_OP_RENAME)
        return false;
    const struct changed_files changed = requests__changed_files(requests, request);
    for (const struct changed_file *file = changed.files; file < changed.files + changed.count;
         file++) {
        const struct loser loser =
            nearest_loser(requests, request, file->lock, (struct span){file->name, file->name_len});
        if (loser.generations == maybe_heir) {
            *ret_opener = loser.handle->opener;
            return true;
        }
    }
    return false;
}

const struct handle *requests__nearest_holder(const struct requests *requests,
                                              const struct node_request *request, uint64_t lock,
                                              struct span name)
{
    const struct handle *nearest = NULL;
    size_t generations = SIZE_MAX;
    struct claim_view claim = {.token = 0};
    const struct claim_selection own = {.node = requests->step->config.id};
    while (generations &&
           lock_table_prev_selected(requests->table, lock, name, own, claim.token, &claim)) {
        const struct handle *handle =
            requests__has_claim(requests, &claim) ? requests__handle(requests, claim.handle) : NULL;
        if (handle && generations_to_user(request, handle) < generations) {
            nearest = handle;
            generations = generations_to_user(request, handle);
        }
    }
    return nearest;
}

bool requests__has_lost_lock(const struct requests *requests, const struct node_request *request,
                             uint64_t lock, struct span name)
{
    const size_t loser = nearest_loser(requests, request, lock, name).generations;
    if (loser == SIZE_MAX || (loser == maybe_heir && !request->holder_ended))
        return false;
    const struct handle *holder = requests__nearest_holder(requests, request, lock, name);
    return !holder || loser <= generations_to_user(request, holder);
}

bool requests__takes_from_next_holder(const struct requests *requests,
                                      const struct node_request *request, uint64_t lock,
                                      struct span name)
{
    struct claim_view claim = {.token = 0};
    bool is_held = false;
    if (!lost_processes_next_in(requests->lost, lock, 0))
        return false;
    while (!is_held && lock_table_prev_claim_on(requests->table, lock, name, claim.token, &claim))
        is_held = requests__visible_claim(requests, &claim);
    const struct handle *handle = requests__nearest_holder(requests, request, lock, name);
    const size_t holder = handle ? generations_to_user(request, handle) : SIZE_MAX;
    const struct process *ancestor;
    for (size_t i = 0; is_held && i < holder && (ancestor = requests__ancestor(request, i)); i++)
        if (lost_processes_next_on(requests->lost, lock, requests__hash_name(name), ancestor, 0))
            return true;
    return false;
}

bool requests__has_not_locked_again(const struct requests *requests,
                                    const struct node_request *request, uint64_t lock,
                                    struct span name)
{
    if (!lost_processes_next_on(requests->lost, lock, requests__hash_name(name), &request->process,
                                0))
        return false;
    const struct handle *holder = requests__nearest_holder(requests, request, lock, name);
    return !holder || generations_to_user(request, holder) != 0;
}

bool requests__may_have_losers(const struct requests *requests)
{
    return requests->lost_handles.count || lost_processes_last_slot(requests->lost);
}

bool requests__has_lost_lock_of(const struct requests *requests, const struct node_request *request,
                                const struct handle *handle)
{
    const struct kernel_inode *inode = tree_at(&requests->tree, handle->inode);
    if (!requests->lost_handles.count || handle->type != HANDLE_FILE)
        return false;
    const struct copied_name copy = tree_name(&requests->tree, inode);
    return requests__has_lost_lock(requests, request, inode->lock, span_of_name(&copy));
}

bool requests__shares_loss(const struct requests *requests, const struct handle *handle)
{
    return !requests__handle_holds(handle) &&
           requests__has_lost_lock_of(requests, &(struct node_request){.process = handle->opener},
                                      handle);
}

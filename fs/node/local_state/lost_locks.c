/*
 * Keeps a process from acting on a lock that it has lost, even if it uses a path or a different
 * descriptor (rule C20).
 *
 * While a descriptor that has lost its lock stays open, the process that opened or locked it and
 * that process's descendants can neither lock nor change the file. For an ordinary file this
 * includes whichever file now has its path, because the next holder may have replaced it. Closing
 * the descriptor lifts the restriction.
 *
 * If the opener has exited, the daemon cannot know which process has inherited the descriptor. Any
 * process of the same user must then hold the lock itself in order to remove or move the file, or
 * to read the control file `token`.
 */
#include <errno.h>

#include "local.h"

/* Returns how many generations separate the caller from the handle's opener or locker, whichever is
 * nearer: 0 for the caller itself, 1 for its parent, and so on. Returns SIZE_MAX if neither is the
 * caller or its ancestor. */
static size_t generations_to_user(const struct node_request *request, const struct handle *handle)
{
    const size_t to_opener = local__generations_to(request, &handle->opener);
    const size_t to_locker = local__generations_to(request, &handle->locker);
    return to_opener < to_locker ? to_opener : to_locker;
}

/* A special value in place of a distance from generations_to_user(). It means that the caller is
 * not a descendant of the handle's opener, but runs as the same user. Such a caller may have
 * inherited the descriptor from a process that has exited. */
static const size_t maybe_inherited = SIZE_MAX - 1;

/* Asks the I/O layer to check whether the handle's opener has exited. Does nothing if either
 * argument is NULL. */
static void add_opener(struct node_needs *needs, const struct handle *handle)
{
    if (!needs || !handle || !handle->opener.pid)
        return;
    const struct process *opener = &handle->opener;
    for (size_t i = 0; i < needs->openers_count; i++)
        if (needs->openers[i].pid == opener->pid && needs->openers[i].start == opener->start)
            return;
    if (needs->openers_count == LIMIT_LOST_OPENERS)
        needs->has_more_openers = true;
    else
        needs->openers[needs->openers_count++] = process_id_of(opener);
}

static void consider(size_t *nearest, const struct node_request *request,
                     const struct handle *handle, struct node_needs *needs)
{
    size_t generations = generations_to_user(request, handle);
    if (generations == SIZE_MAX && handle->opener.pid && handle->account == request->account) {
        generations = maybe_inherited;
        add_opener(needs, handle);
    }
    if (generations < *nearest)
        *nearest = generations;
}

/* The slot of the next handle that has lost a claim on a name. Pass 0 for the first. Returns 0 at
 * the end. */
static uint32_t next_lost_on(const struct requests *requests, uint32_t name, uint32_t slot)
{
    slot = slot ? index_next(&requests->lost_handles, slot)
                : index_first(&requests->lost_handles, hash_number(name));
    while (slot && local__handle_at(requests, slot)->inode != name)
        slot = index_next(&requests->lost_handles, slot);
    return slot;
}

/* Finds the nearest process among the caller and its ancestors that has lost a lock on the file.
 * Returns 0 for the caller itself, 1 for its parent, and so on. If there is no such process,
 * returns `maybe_inherited` if another process of the caller's user has lost a lock on the file,
 * and SIZE_MAX otherwise. */
static size_t nearest_loser(const struct requests *requests, const struct node_request *request,
                            uint64_t lock, struct span name, struct node_needs *needs)
{
    size_t nearest = SIZE_MAX;
    if (!requests->lost_handles.count)
        return nearest;
    const uint32_t inode = tree_find_name(&requests->tree, lock, name);
    for (uint32_t slot = 0; inode && (slot = next_lost_on(requests, inode, slot));) {
        const struct handle *handle = local__handle_at(requests, slot);
        if (!handle->create.was_granted) /* local__acts_on_lost_claim() deals with O_EXCL claims */
            consider(&nearest, request, handle, needs);
    }
    const uint64_t path = local__path_hash(requests, lock, name);
    for (uint32_t slot = path ? index_first(&requests->lost_by_path, path) : 0; slot;
         slot = index_next(&requests->lost_by_path, slot)) {
        const struct handle *handle = local__handle_at(requests, slot);
        if (handle->path == path)
            consider(&nearest, request, handle, needs);
    }
    return nearest;
}

/* Returns the handle through which the calling process holds a lock on a file. If it holds none,
 * its parent process is tried, then its grandparent, and so on. Returns NULL if none of them holds
 * a lock on the file. */
static const struct handle *nearest_holder(const struct requests *requests,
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
            local__has_claim(requests, &claim) ? local__handle(requests, claim.handle) : NULL;
        if (handle && generations_to_user(request, handle) < generations) {
            nearest = handle;
            generations = generations_to_user(request, handle);
        }
    }
    return nearest;
}

bool local__has_lost_lock(const struct requests *requests, const struct node_request *request,
                          uint64_t lock, struct span name)
{
    const size_t loser = nearest_loser(requests, request, lock, name, NULL);
    if (loser == SIZE_MAX || (loser == maybe_inherited && !request->opener_ended))
        return false;
    const struct handle *holder = nearest_holder(requests, request, lock, name);
    return !holder || loser <= generations_to_user(request, holder);
}

bool local__has_lost_lock_of(const struct requests *requests, const struct node_request *request,
                             const struct handle *handle)
{
    const struct kernel_inode *inode = tree_at(&requests->tree, handle->inode);
    if (!requests->lost_handles.count || handle->type != HANDLE_FILE)
        return false;
    return local__has_lost_lock(requests, request, inode->lock, TREE_NAME(&requests->tree, inode));
}

bool local__shares_loss(const struct requests *requests, const struct handle *handle)
{
    return !local__handle_holds(handle) &&
           local__has_lost_lock_of(requests, &(struct node_request){.process = handle->opener},
                                   handle);
}

bool local__acts_on_lost_claim(const struct requests *requests, const struct node_request *request,
                               uint64_t lock, const struct file_view *file)
{
    const uint32_t inode =
        tree_find_name(&requests->tree, lock, (struct span){file->name, file->name_len});
    const size_t holder = local__generations_to(request, &file->process);
    for (uint32_t slot = 0; file->create_token && (slot = next_lost_on(requests, inode, slot));)
        if (local__generations_to(request, &local__handle_at(requests, slot)->opener) < holder)
            return true;
    return false;
}

uint64_t local__holder_of_moved(const struct requests *requests, const struct node_request *request)
{
    const struct changed_files changed = local__changed_files(requests, request);
    const struct handle *holder = NULL;
    for (const struct changed_file *file = changed.files;
         !holder && file < changed.files + changed.count; file++)
        holder = nearest_holder(requests, request, file->lock,
                                (struct span){file->name, file->name_len});
    return holder ? holder->number : 0;
}

/* What the control file `token` shows to a holder or former holder */

/* Whether the caller may have inherited a descriptor that has lost its claim on this lock. Only
 * locks with a limit of 1 matter. With any other limit, a process without a claim reads a list from
 * `token`, which no program mistakes for its own token. */
static bool may_have_inherited(const struct requests *requests, const struct node_request *request,
                               uint64_t lock, struct node_needs *needs)
{
    struct lock_view view;
    bool may = false;
    if (!lock_table_get_lock(requests->table, lock, &view) || view.limit != 1)
        return false;
    for (uint32_t slot = index_first(&requests->lost_by_path, hash_number(lock)); slot;
         slot = index_next(&requests->lost_by_path, slot)) {
        const struct handle *handle = local__handle_at(requests, slot);
        if (tree_at(&requests->tree, handle->inode)->lock != lock ||
            handle->account != request->account)
            continue;
        add_opener(needs, handle);
        /* Processes outside the daemon's PID namespace all appear with PID 0. If the opener was
         * such a process, assume that any caller with PID 0 may have its descriptor. */
        may |= handle->opener.pid ? request->opener_ended : !request->process.pid;
    }
    return may;
}

int local__own_token(const struct requests *requests, const struct kernel_inode *lock,
                     const struct node_request *request, uint64_t *ret_token)
{
    for (size_t i = 0; i < request->ancestors_count; i++) {
        bool is_lost;
        *ret_token = local__token_of(requests, lock->lock, &request->ancestors[i], &is_lost);
        if (*ret_token)
            return is_lost ? -ESTALE : 1;
    }
    return may_have_inherited(requests, request, lock->lock, NULL) ? -ESTALE : 0;
}

void local__list_openers(const struct requests *requests, const struct node_request *request,
                         struct node_needs *needs)
{
    if (local__control_of(requests, request) == CONTROL_TOKEN) {
        const uint64_t lock = tree_inode(&requests->tree, request->inode)->lock;
        struct claim_view claim;
        may_have_inherited(requests, request, lock, needs);
        /* Also check the opener of a claim that is still held, because it may be lost before the
         * read is answered. */
        if (!needs->openers_count && lock_table_prev_claim(requests->table, lock, 0, &claim) &&
            claim.node == requests->step->config.id)
            add_opener(needs, local__handle(requests, claim.handle));
    }
    if (request->op != NODE_OP_UNLINK && request->op != NODE_OP_RENAME)
        return;
    const struct changed_files changed = local__changed_files(requests, request);
    for (const struct changed_file *file = changed.files; file < changed.files + changed.count;
         file++)
        nearest_loser(requests, request, file->lock, (struct span){file->name, file->name_len},
                      needs);
}

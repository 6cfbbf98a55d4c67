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
 *
 * After the close, its unlinks and renames name it as a lost holder, and the lock table refuses
 * them under another holder.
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
    return min_of(view__generations_to(request, &handle->opener),
                  view__generations_to(request, &handle->locker));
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

static struct loser nearest_lost_holder(const struct requests *requests,
                                        const struct node_request *request, uint64_t lock,
                                        struct span name)
{
    struct loser nearest = {NULL, SIZE_MAX};
    if (!requests->lost_handles.count)
        return nearest;
    const uint32_t inode = tree_find_name(&requests->tree, lock, name);
    for (uint32_t slot = 0; inode && (slot = view__next_lost_on(requests, inode, slot));) {
        const struct handle *handle = view__handle_at(requests, slot);
        if (!handle->created) /* lost_claims.c has the rules for a claim by creating */
            consider(&nearest, request, handle);
    }
    const uint64_t path = view__path_hash(requests, lock, name);
    for (uint32_t slot = path ? index_first(&requests->lost_by_path, path) : 0; slot;
         slot = index_next(&requests->lost_by_path, slot)) {
        const struct handle *handle = view__handle_at(requests, slot);
        if (handle->path == path)
            consider(&nearest, request, handle);
    }
    return nearest;
}

bool view__may_inherit_loss(const struct requests *requests, const struct node_request *request,
                            struct process *ret_opener)
{
    if (request->op != NODE_OP_UNLINK && request->op != NODE_OP_RENAME)
        return false;
    const struct changed_files changed = view__changed_files(requests, request);
    for (const struct changed_file *file = changed.files; file < changed.files + changed.count;
         file++) {
        const struct loser loser = nearest_lost_holder(requests, request, file->lock,
                                                       (struct span){file->name, file->name_len});
        if (loser.generations == maybe_heir) {
            *ret_opener = loser.handle->opener;
            return true;
        }
    }
    return false;
}

const struct handle *view__nearest_holder(const struct requests *requests,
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
            view__has_claim(requests, &claim) ? view__handle(requests, claim.handle) : NULL;
        if (handle && generations_to_user(request, handle) < generations) {
            nearest = handle;
            generations = generations_to_user(request, handle);
        }
    }
    return nearest;
}

bool view__has_lost_lock(const struct requests *requests, const struct node_request *request,
                         uint64_t lock, struct span name)
{
    const size_t loser = nearest_lost_holder(requests, request, lock, name).generations;
    if (loser == SIZE_MAX || (loser == maybe_heir && !request->holder_ended))
        return false;
    const struct handle *holder = view__nearest_holder(requests, request, lock, name);
    return !holder || loser <= generations_to_user(request, holder);
}

bool view__has_not_locked_again(const struct requests *requests, const struct node_request *request,
                                uint64_t lock, struct span name)
{
    if (!lost_processes_next_on(requests->lost, lock, view__hash_name(name), &request->process, 0))
        return false;
    const struct handle *holder = view__nearest_holder(requests, request, lock, name);
    return !holder || generations_to_user(request, holder) != 0;
}

bool view__may_have_lost_holders(const struct requests *requests)
{
    return requests->lost_handles.count || lost_processes_last_slot(requests->lost);
}

bool view__has_lost_lock_of(const struct requests *requests, const struct node_request *request,
                            const struct handle *handle)
{
    const struct kernel_inode *inode = tree_at(&requests->tree, handle->inode);
    if (!requests->lost_handles.count || handle->type != HANDLE_FILE)
        return false;
    const struct copied_name copy = tree_name(&requests->tree, inode);
    return view__has_lost_lock(requests, request, inode->lock, span_of_name(&copy));
}

bool view__shares_loss(const struct requests *requests, const struct handle *handle)
{
    return !view__handle_holds(handle) &&
           view__has_lost_lock_of(requests, &(struct node_request){.process = handle->opener},
                                  handle);
}

/* Anybody can send a descriptor to a service of another user, which must not become a lost holder.
 */
bool view__closes_lost_lock(const struct requests *requests, const struct node_request *request)
{
    const struct handle *handle = view__handle(requests, request->handle);
    return handle && handle->path && handle_is_lost(handle) &&
           (!handle->account || handle->account == request->account);
}

/* Unlink and rename */

/* The top directory in which a request removes or moves a name; 0: it is no ordinary name. */
static uint64_t top_of(const struct requests *requests, const struct node_request *request)
{
    struct inode_view directory = {.lock = 0};
    lock_table_get_inode(requests->table, view__ordinary_inode(requests, request->inode),
                         &directory);
    return directory.lock;
}

static bool moves_directory(const struct requests *requests, const struct node_request *request)
{
    const uint64_t directory = view__ordinary_inode(requests, request->inode);
    struct inode_view moved;
    return request->op == NODE_OP_RENAME &&
           lock_table_get_inode(requests->table,
                                lock_table_look_up(requests->table, directory, request->name),
                                &moved) &&
           moved.type == FILE_DIRECTORY;
}

bool view__may_move_lost_file(const struct requests *requests, const struct node_request *request)
{
    const uint64_t top = top_of(requests, request);
    return top && (requests->losers.used || lost_processes_next_in(requests->lost, top, 0) ||
                   moves_directory(requests, request));
}

/* What view__path_hash() returns for a file of this name. There need not be one yet. */
static uint64_t hash_of_path(const struct requests *requests, uint64_t top, uint64_t inode,
                             struct span name)
{
    const uint64_t directory = view__ordinary_inode(requests, inode);
    char lock_name[INODE_LOCK_NAME_BYTES];
    char buffer[LIMIT_PATH_BYTES];
    struct text path = {.data = buffer, .size = sizeof buffer};
    if (directory != top) {
        path.len =
            lock_table_shown_name(requests->table, inode_lock_name(directory, lock_name), buffer)
                .len;
        text_string(&path, "/");
    }
    text_add(&path, name);
    return hash_bytes(top, buffer, path.len);
}

/* Whether the log shows a loss that the last daemon has not saved, so that its path is unknown. */
static bool has_unsaved_loss(const struct requests *requests, uint64_t top,
                             const struct process *process)
{
    uint32_t slot = 0;
    for (int i = 0; (slot = lost_processes_next_of(requests->lost, process, slot)); i++) {
        const struct lost_process *lost = lost_processes_at(requests->lost, slot);
        if (i == LIMIT_LOSSES_COMPARED ||
            (lost->lock == top && !view__has_lost_file(requests, process, lost->name)))
            return true;
    }
    return false;
}

/* Whether a request removes, moves or replaces a file that `loser` has lost. Only the hashes of
 * paths are kept, so every directory is assumed to contain such a file. */
static bool moves_file_of(const struct requests *requests, const struct node_request *request,
                          uint64_t top, const struct process *loser)
{
    const struct changed_files changed = view__changed_files(requests, request);
    for (const struct changed_file *file = changed.files; file < changed.files + changed.count;
         file++)
        if (view__has_lost_file(requests, loser,
                                view__hash_name((struct span){file->name, file->name_len})))
            return true;
    return moves_directory(requests, request) ||
           view__has_lost_file(requests, loser,
                               hash_of_path(requests, top, request->inode, request->name)) ||
           (request->op == NODE_OP_RENAME &&
            view__has_lost_file(
                requests, loser,
                hash_of_path(requests, top, request->rename.inode, request->rename.name)));
}

/* Returns SIZE_MAX if neither the caller nor an ancestor has lost what the request moves. */
static size_t generations_to_lost_holder(const struct requests *requests,
                                         const struct node_request *request)
{
    const uint64_t top = top_of(requests, request);
    const struct process *ancestor;
    for (size_t i = 0; (ancestor = view__ancestor(request, i)); i++) {
        if (has_unsaved_loss(requests, top, ancestor) ||
            (view__is_lost_holder(requests, ancestor) &&
             moves_file_of(requests, request, top, ancestor)))
            return i;
    }
    return view__has_unrecorded_lost_holders(requests, request->account) ? maybe_heir : SIZE_MAX;
}

struct found_holder {
    const struct handle **handle;
};

static bool take_if_holding(const void *context, const struct handle *handle)
{
    const struct found_holder *found = context;
    *found->handle = view__handle_holds(handle) ? handle : NULL;
    return *found->handle != NULL;
}

/* The handle through which the caller or an ancestor holds a lock on a file that it removes or
 * moves. For a directory, any lock in its top directory counts. */
static const struct handle *holder_of_moved(const struct requests *requests,
                                            const struct node_request *request)
{
    const struct changed_files changed = view__changed_files(requests, request);
    const struct handle *holder = NULL;
    const struct process *ancestor;
    for (const struct changed_file *file = changed.files;
         !holder && file < changed.files + changed.count; file++)
        holder = view__nearest_holder(requests, request, file->lock,
                                      (struct span){file->name, file->name_len});
    if (moves_directory(requests, request))
        for (size_t i = 0; !holder && (ancestor = view__ancestor(request, i)); i++)
            view__any_claimant_of(requests, top_of(requests, request), ancestor, take_if_holding,
                                  &(struct found_holder){&holder});
    return holder;
}

void view__fence_move(const struct requests *requests, const struct node_request *request,
                      struct command *command)
{
    const size_t loser = generations_to_lost_holder(requests, request);
    const struct handle *holder = holder_of_moved(requests, request);
    size_t generations = loser == maybe_heir ? 0 : loser;
    /* A holder that is an ancestor of the lost holder is the next holder. Only a lock of the lost
     * holder or of its descendants counts as the caller's own. */
    if (holder && generations_to_user(request, holder) <= loser) {
        command->handle = holder->number;
        generations = generations_to_user(request, holder);
    }
    if (loser == SIZE_MAX)
        return;
    command->file.loser_pid = view__ancestor(request, generations)->pid;
    command->file.loser_start = view__ancestor(request, generations)->start;
}

/*
 * Remembers which processes have released an O_EXCL claim by closing its file (rule A3).
 *
 * Programs written for a local disk close their lockfile and then unlink it. In a lock directory
 * the close has already released the lock, so by the time of the unlink the name may belong to the
 * next holder. The node therefore remembers who closed a claim on which name, and an unlink by that
 * process or its descendants ends no claim. The same applies after a process has closed a lost
 * claim of any kind.
 */
#include "local.h"

static uint64_t key_of(uint64_t lock, struct span name, const struct process *process)
{
    const uint64_t seed =
        hash_number(hash_number(hash_number(lock) ^ process->pid) ^ process->start);
    return hash_bytes(seed, name.data, name.len);
}

void local__note_closed_claim(struct requests *requests, const struct handle *handle)
{
    const struct kernel_inode *inode = tree_at(&requests->tree, handle->inode);
    if (handle->path || !(handle->create.token || handle_is_lost(handle)) || !handle->opener.pid)
        return;
    recent_put(&requests->closed_claims,
               key_of(inode->lock, TREE_NAME(&requests->tree, inode), &handle->opener));
}

bool local__unlinks_closed_claim(const struct requests *requests,
                                 const struct node_request *request, uint64_t lock,
                                 const struct file_view *present)
{
    size_t holder = SIZE_MAX;
    if (present && present->create_node == requests->step->config.id)
        holder = local__generations_to(request, &present->process);
    const struct process *ancestor;
    for (size_t i = 0; i < holder && (ancestor = local__ancestor(request, i)); i++)
        if (recent_has(&requests->closed_claims, key_of(lock, request->name, ancestor)))
            return true;
    return false;
}

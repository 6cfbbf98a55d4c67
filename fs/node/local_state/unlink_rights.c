/*
 * Decides what an unlink(2) means for the O_EXCL claim that has the name (rule A3).
 *
 * Only the holder may release a claim by unlinking it, because nothing stops a holder whose claim
 * somebody else has removed. The holder is the process that created the file, the descendants that
 * it has started since, and any process that has inherited the descriptor.
 *
 * Programs written for a local disk close their lockfile and then unlink it. In a lock directory
 * the close has already released the lock, so by the time of the unlink the name may belong to the
 * next holder, which can even be another thread of the same process. The node therefore remembers
 * the former holders of each name. Their unlink is *late*: it succeeds, and ends no claim.
 */
#include <assert.h>

#include "local.h"

/* Former holders */

/* Returns the key in `closed_claims` of one thread of a process, or of all its threads if `thread`
 * is 0. */
static uint64_t key_of(uint64_t lock, struct span name, const struct process *process,
                       uint32_t thread)
{
    const uint64_t seed =
        hash_number(hash_number(hash_number(lock) ^ process->pid) ^ process->start);
    return hash_bytes(seed + ((uint64_t)thread << 32), name.data, name.len);
}

static void note_former_holder(struct requests *requests, const struct handle *handle,
                               uint32_t thread)
{
    const struct kernel_inode *inode = tree_at(&requests->tree, handle->inode);
    recent_put(&requests->closed_claims,
               key_of(inode->lock, TREE_NAME(&requests->tree, inode), &handle->opener, thread));
}

/* The kernel does not say which thread has closed a file, so the record covers all of them. */
void local__note_closed_claim(struct requests *requests, const struct handle *handle)
{
    if (!handle->path && (handle->create.token || handle_is_lost(handle)) && handle->opener.pid)
        note_former_holder(requests, handle, 0);
}

/* Whether the caller, or one of its ancestors, has held the request's name before. Only the nearest
 * `count` processes are considered. An ancestor is represented by its main thread. */
static bool has_former_holder(const struct requests *requests, const struct node_request *request,
                              uint64_t lock, size_t count)
{
    const struct process *process;
    for (size_t i = 0; i < count && (process = local__ancestor(request, i)); i++)
        if (recent_has(&requests->closed_claims, key_of(lock, request->name, process, 0)) ||
            recent_has(&requests->closed_claims,
                       key_of(lock, request->name, process, i ? process->pid : request->thread)))
            return true;
    return false;
}

/* The current holder */

/* Lists who has opened the claim's file again in the same mode. /proc shows a descriptor's file and
 * mode, but not which open(2) it comes from, so the I/O layer has to rule these out. Returns false
 * if there are too many. */
static bool list_other_openers(const struct requests *requests, const struct handle *handle,
                               struct node_needs *needs)
{
    const struct kernel_inode *file = tree_at(&requests->tree, handle->file);
    const uint32_t others = (handle->is_writable ? file->writers : file->opens - file->writers) - 1;
    if (others > LIMIT_LOST_OPENERS)
        return false;
    for (uint32_t slot = 0; needs->openers_count < others;) {
        slot = slab_next(&requests->handles, slot);
        assert(slot);
        const struct handle *other = local__handle_at(requests, slot);
        if (other != handle && handle_is_open(other) && other->file == handle->file &&
            other->is_writable == handle->is_writable)
            needs->openers[needs->openers_count++] = process_id_of(&other->opener);
    }
    return true;
}

void local__describe_claim(const struct requests *requests, const struct handle *handle,
                           struct node_needs *needs)
{
    const struct kernel_inode *file = tree_at(&requests->tree, handle->file);
    const struct kernel_inode *name = tree_at(&requests->tree, handle->inode);
    assert(!needs->openers_count);
    if (!handle->create.thread)
        return;
    needs->claim =
        (struct claim_origin){.token = handle->create.token,
                              .creator = process_id_of(&handle->opener),
                              .thread = handle->create.thread,
                              .moment = handle->create.moment,
                              .ino = list_other_openers(requests, handle, needs) ? name->ino : 0,
                              /* Each file and each handle pins its name. */
                              .has_earlier_files = name->pins > file->pins + 1,
                              .is_writable = handle->is_writable};
}

static enum claim_relation relation_to(const struct node_request *request,
                                       const struct handle *handle)
{
    if (local__same_process(&request->process, &handle->opener))
        return request->thread == handle->create.thread ? RELATION_ACQUIRING_THREAD
                                                        : RELATION_OTHER_THREAD;
    /* The name may have changed hands while the request waited for a linearizable read. */
    return request->unlink.token == handle->create.token ? request->unlink.relation : RELATION_NONE;
}

/* A thread whose claim another thread unlinks is not recorded. Its program runs each call on any
 * thread of a pool, as Node.js does, so that thread may well release the next claim. */
void local__note_unlinked_claim(struct requests *requests, const struct node_request *request,
                                const struct handle *handle)
{
    if (handle->create.thread && relation_to(request, handle) != RELATION_OTHER_THREAD)
        note_former_holder(requests, handle, handle->create.thread);
}

enum unlinker local__judge_unlink(const struct requests *requests,
                                  const struct node_request *request, uint64_t lock,
                                  const struct handle *handle)
{
    const size_t to_creator = handle ? local__generations_to(request, &handle->opener) : SIZE_MAX;
    /* A daemon that has run out of descriptors knows only the caller's thread and PID namespace. */
    if (handle && handle->create.thread && !request->process.pid && request->pid_namespace.pid)
        return request->thread == handle->create.thread ? UNLINKER_HOLDER : UNLINKER_OTHER;
    if (handle && (!handle->create.thread || !request->process.pid))
        return has_former_holder(requests, request, lock, to_creator) ? UNLINKER_LATE
                                                                      : UNLINKER_UNKNOWN;
    switch (handle ? relation_to(request, handle) : RELATION_NONE) {
    case RELATION_ACQUIRING_THREAD:
    case RELATION_HAS_DESCRIPTOR:
        return UNLINKER_HOLDER;
    case RELATION_OTHER_THREAD:
        return has_former_holder(requests, request, lock, to_creator + 1) ? UNLINKER_LATE
                                                                          : UNLINKER_HOLDER;
    case RELATION_NONE:
        break;
    }
    return has_former_holder(requests, request, lock, SIZE_MAX) ? UNLINKER_LATE : UNLINKER_OTHER;
}

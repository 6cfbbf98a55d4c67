/*
 * Decides which requests must outlast a network cut because they complete a new lockfile (rule
 * C21).
 *
 * A program takes a lockfile in two steps: it creates the file or directory, and then writes its
 * PID there. If the second step fails, a script typically exits as if it had been refused, and
 * leaves the lockfile behind for ever. lockfs cannot remove it either, because another script may
 * ignore the error and work on. So the second step does not fail, but waits for a quorum.
 *
 * Only the holder's own calls wait. The same calls of a contender would keep the holder from
 * removing the lockfile, and so get it killed.
 */
#include "lockfiles_internal.h"

/* Whether a program may need this request to write into its lockfile. */
static bool may_fill(const struct node_request *request)
{
    switch (request->op) {
    case NODE_OP_WRITE:
        return request->write.data.len <= LIMIT_LOCKFILE_BYTES;
    case NODE_OP_OPEN:
        return request->open.truncate;
    case NODE_OP_SETATTR:
        return request->setattr.valid &
               (NODE_SET_SIZE | NODE_SET_MODE | NODE_SET_UID | NODE_SET_GID);
    case NODE_OP_CREATE:
        return request->name.len <= LIMIT_NAME_BYTES;
    default:
        return false;
    }
}

/* Finds the running holder on this node of the lockfile that a request may fill. */
static bool find_holder(const struct requests *requests, const struct node_request *request,
                        struct holder_view *ret_holder)
{
    return may_fill(request) &&
           lock_table_get_holder_of(requests->table,
                                    local__ordinary_inode(requests, request->inode), ret_holder) &&
           ret_holder->node == requests->step->config.id;
}

void lockfiles_add_needs_to_wait(const struct requests *requests,
                                 const struct node_request *request, struct node_needs *needs)
{
    struct holder_view holder;
    if (!find_holder(requests, request, &holder) ||
        process_is_among(&request->process, holder.processes))
        return;
    needs->ancestors = true;
    if (holder.processes[1].pid)
        needs->creator = holder.processes[0];
}

/* Whether the caller is a presumed holder or a descendant of the holder. The other descendants of
 * the creator's script count only once the creator has exited, since they may be its rivals. */
static bool is_by_holder(const struct node_request *request, const struct holder_view *holder)
{
    const struct process_id creator[LIMIT_HOLDER_PROCESSES] = {holder->processes[0]};
    const struct process *process;
    for (size_t generation = 0; (process = local__ancestor(request, generation)); generation++)
        if (process_is_among(process,
                             !generation || request->creator_ended ? holder->processes : creator))
            return true;
    return false;
}

bool lockfiles_must_not_wait(const struct requests *requests, const struct node_request *request)
{
    struct holder_view holder;
    struct inode_view file = {.size = 0};
    if (request->verdict || !find_holder(requests, request, &holder))
        return false; /* a request with a verdict has been allowed to wait before */
    if (request->op != NODE_OP_WRITE)
        return !is_by_holder(request, &holder);
    /* Whoever writes the first PID becomes the holder. Writing it again completes nothing. */
    lock_table_get_inode(requests->table, local__ordinary_inode(requests, request->inode), &file);
    return holder.number && (file.size || !is_by_holder(request, &holder));
}

bool lockfiles_completes_new(const struct requests *requests, const struct node_request *request)
{
    const uint64_t id = local__ordinary_inode(requests, request->inode);
    struct own_lockfile lockfile;
    if (!id || !may_fill(request) || !lockfiles_get_own(requests, id, &lockfile) ||
        lockfiles_is_removed(requests, lockfile.name_id))
        return false;
    /* A holder that writes its PID waits for as long as the cut lasts, like one that has written it
     * and is paused. Any other request may come from a program that only stores data. */
    if (request->op == NODE_OP_WRITE && lockfiles_judge_holder(requests, request).number)
        return true;
    const uint64_t age_ms = (uint64_t)requests->step->wall_ms - (uint64_t)lockfile.created_ms;
    return lockfile.is_unfinished && age_ms < lockfile.lifetime_ms &&
           age_ms < LIMIT_LOCKFILE_WAIT_MS;
}

bool lockfiles__misses_in_new(const struct requests *requests, const struct node_request *request)
{
    const uint64_t id = local__ordinary_inode(requests, request->inode);
    struct own_lockfile lockfile;
    return request->op == NODE_OP_LOOKUP && request->name.len <= LIMIT_NAME_BYTES &&
           lockfiles_get_own(requests, id, &lockfile) && lockfile.is_unfinished &&
           !lock_table_look_up(requests->table, id, request->name);
}

bool lockfiles__is_being_completed(const struct requests *requests,
                                   const struct own_lockfile *lockfile, uint64_t id)
{
    EACH_REQUEST (request, requests, requests->inflight->deadlines, in_deadlines) {
        const enum node_op op = request->op;
        if (!(request->inode & TREE_ORDINARY) || tree_ordinary_id(request->inode) != id)
            continue;
        if (op != NODE_OP_WRITE && op != NODE_OP_CREATE && op != NODE_OP_OPEN &&
            op != NODE_OP_SETATTR)
            continue;
        /* A change that has been proposed may be repeated at its timeout, and will wait then. */
        if (request->state == REQUEST_READING ||
            (lockfile->is_unfinished && !request->must_not_wait && op != NODE_OP_SETATTR))
            return true;
    }
    return false;
}

/*
 * Decides which facts about the calling process a request needs, such as its groups, ancestors or
 * PID namespace. The I/O layer has to read these from /proc, so the node asks only for those that
 * affect the result.
 */
#include "requests_internal.h"

static bool flush_unlocks(const struct requests *requests, const struct node_request *request)
{
    const struct handle *handle = local__handle(requests, request->handle);
    return handle &&
           local__holds_fcntl(requests, handle->inode, local__fcntl_owner(request, handle));
}

/* Whether a request locks an ordinary file for which the caller's write permission depends on its
 * groups. */
static bool group_decides_writing(const struct requests *requests,
                                  const struct node_request *request)
{
    if (request->op != NODE_OP_FLOCK && request->op != NODE_OP_SETLK)
        return false;
    const struct handle *handle = local__handle(requests, request->handle);
    struct inode_view file;
    return handle && handle->type == HANDLE_FILE && !handle->may_write &&
           local__file_of_handle(requests, handle, &file) &&
           (file.mode >> 3 ^ file.mode) & NODE_RIGHT_TO_CLAIM;
}

bool requests__needs_all_groups(const struct node_request *request)
{
    return local__reads_many_locks(request) || operations__asks_for_records(request);
}

static bool needs_groups(const struct requests *requests, const struct node_request *request)
{
    const struct kernel_inode *inode = local__name_inode(requests, request->inode);
    struct lock_view lock;
    if ((request->op == NODE_OP_FLOCK && request->flock.how == NODE_FLOCK_UNLOCK) ||
        (request->op == NODE_OP_SETLK && request->fcntl.how == NODE_FLOCK_UNLOCK))
        return false;
    if (requests__needs_all_groups(request) || request->op == NODE_OP_IOC_BEGIN_RUN ||
        request->op == NODE_OP_IOC_KEEP || request->op == NODE_OP_IOC_TTL)
        return request->uid != 0;
    if (request->op == NODE_OP_READ || request->op == NODE_OP_GETATTR)
        return false;
    if (group_decides_writing(requests, request))
        return true;
    if (!inode || !(request->op == NODE_OP_OPENDIR ? request->open.opener : inode->parent) ||
        !lock_table_get_lock(requests->table, inode->lock, &lock))
        return false;
    bool reads = request->op == NODE_OP_GETXATTR || request->op == NODE_OP_LISTXATTR;
    uint32_t right = reads ? NODE_RIGHT_TO_READ : NODE_RIGHT_TO_CLAIM;
    bool same = !(lock.mode & right << 3) == !(lock.mode & right);
    return request->uid != 0 && request->uid != lock.uid && request->gid != lock.gid && !same;
}

/* Finds the O_EXCL claim that a request would remove or change. Returns false unless there is one
 * and it belongs to this node. */
static bool find_claim(const struct requests *requests, const struct node_request *request,
                       struct file_view *ret_file)
{
    const struct kernel_inode *inode = local__name_inode(requests, request->inode);
    if (!inode || (!inode->parent && request->op != NODE_OP_UNLINK))
        return false;
    const struct span name = inode->parent ? TREE_NAME(&requests->tree, inode) : request->name;
    return local__visible_file(requests, inode->lock, name, ret_file) && ret_file->create_token &&
           ret_file->create_node == requests->step->config.id;
}

/* Whether the request names an O_EXCL claim of the calling process itself. If not, the caller's
 * ancestor processes must be looked up, because the caller may be confusing the current claim with
 * an earlier claim that one of those processes has closed or lost. */
static bool is_own_claim(const struct requests *requests, const struct node_request *request)
{
    struct file_view file;
    return find_claim(requests, request, &file) &&
           local__same_process(&file.process, &request->process);
}

static void describe_unlinked_claim(const struct requests *requests,
                                    const struct node_request *request, struct node_needs *needs)
{
    struct file_view file;
    if (request->op == NODE_OP_UNLINK && find_claim(requests, request, &file))
        local__describe_claim(requests, local__own_handle(requests, &file), needs);
}

/* Whether a file that the request would move or remove may be open on this node. */
static bool changes_open_file(const struct requests *requests, const struct node_request *request)
{
    const struct changed_files changed = local__changed_files(requests, request);
    for (const struct changed_file *file = changed.files; file < changed.files + changed.count;
         file++)
        if (tree_find_name(&requests->tree, file->lock, (struct span){file->name, file->name_len}))
            return true;
    return false;
}

static bool reads_token(const struct requests *requests, const struct node_request *request)
{
    return (request->op == NODE_OP_LOOKUP || request->op == NODE_OP_GETATTR ||
            request->op == NODE_OP_READ) &&
           local__control_of(requests, request) == CONTROL_TOKEN;
}

static bool needs_ancestors(const struct requests *requests, const struct node_request *request)
{
    const bool has_losses = requests->lost_handles.count;
    switch (request->op) {
    case NODE_OP_LOOKUP:
    case NODE_OP_GETATTR:
    case NODE_OP_READ:
        return reads_token(requests, request);
    case NODE_OP_IOC_NESTING:
        return requests->handles_by_token.count;
    case NODE_OP_FLOCK:
    case NODE_OP_SETLK:
        return has_losses || inflight__may_bypass_queue(requests, request);
    case NODE_OP_UNLINK:
    case NODE_OP_RENAME:
        if (!local__ordinary_inode(requests, request->inode))
            return !is_own_claim(requests, request);
        /* An ancestor may hold a lock on the file, or may have lost one on an earlier file with the
         * same path (rule C20). */
        return requests->handles_by_token.count &&
               (has_losses || changes_open_file(requests, request));
    case NODE_OP_SETATTR:
        return has_losses;
    default:
        return has_losses && local__changed_files(requests, request).count;
    }
}

/* Whether a request would remove or change a lockfile of this node. If so, also returns the PID
 * namespace of the lockfile's creator. */
static bool find_lockfile(const struct requests *requests, const struct node_request *request,
                          struct pid_namespace *ret_creators)
{
    const struct lock_table *table = requests->table;
    const uint64_t node = requests->step->config.id;
    uint64_t id = local__ordinary_inode(requests, request->inode);
    if (id && request->name.len)
        id = lock_table_look_up(table, id, request->name);
    if (id && lock_table_get_lockfile_creator(table, id, node, ret_creators))
        return true;
    if (request->op != NODE_OP_RENAME)
        return false;
    id = lock_table_look_up(table, local__ordinary_inode(requests, request->rename.inode),
                            request->rename.name);
    return lock_table_get_lockfile_creator(table, id, node, ret_creators);
}

static bool needs_namespace(const struct requests *requests, const struct node_request *request,
                            struct pid_namespace *ret_creators)
{
    struct file_view file;
    const enum node_op op = request->op;
    /* Requests that remove, rename or truncate a file by name always need the caller's PID
     * namespace, because a lockfile may take that name before their command is applied. */
    const bool destroys = op == NODE_OP_UNLINK || op == NODE_OP_RMDIR || op == NODE_OP_RENAME ||
                          (op == NODE_OP_CREATE && request->open.truncate);
    if (node_makes_new_name(request))
        return true;
    if (op == NODE_OP_OPEN && !request->open.write && !request->open.truncate)
        return false;
    if (find_lockfile(requests, request, ret_creators))
        return true;
    if (request->op == NODE_OP_WRITE || !find_claim(requests, request, &file))
        return destroys;
    *ret_creators = file.pid_namespace;
    return true;
}

/* Whether the node has a claim, and its lease is so low that the holder may be paused by now. */
static bool may_be_pausing(const struct requests *requests)
{
    const struct handle_summary all = local__summary_of_all(requests);
    return all.ttl_ms &&
           (all.due_ms || session_lease_low_ms(requests->session) <= requests->step->now_ms);
}

struct node_needs requests_needs_of(const struct requests *requests,
                                    const struct node_request *request)
{
    const unsigned facts = requests__caller_facts(request->op);
    struct node_needs needs = {
        .groups = facts & CALLER_GROUPS && needs_groups(requests, request),
        .ancestors = needs_ancestors(requests, request),
        .moment = request->op == NODE_OP_CREATE && request->open.exclusive &&
                  !local__ordinary_inode(requests, request->inode),
        .tracer = (request->op == NODE_OP_LOOKUP || request->op == NODE_OP_GETATTR) &&
                  may_be_pausing(requests),
        .real_user =
            node_asks_for_claim(request) &&
            !(request->op == NODE_OP_CREATE && local__ordinary_inode(requests, request->inode)),
        .slot_for_flush = request->op == NODE_OP_FLUSH && flush_unlocks(requests, request),
    };
    if (request->op == NODE_OP_FLUSH) {
        const struct handle *handle = local__handle(requests, request->handle);
        needs.closer_pid = handle && ((handle->fcntl.records.head && !needs.slot_for_flush) ||
                                      handle->flock.fence || handle->create.fence);
    }
    if (facts & CALLER_NAMESPACE && !operations__has_created(requests, request)) {
        needs.pid_namespace = needs_namespace(requests, request, &needs.creators);
        lockfiles_add_needs(requests, request, &needs);
        lockfiles_add_needs_to_wait(requests, request, &needs);
        if (lockfiles_find_loss(requests, request) & LOSS_OF_OTHER_PROCESS)
            needs.ancestors = true;
    }
    if (needs.ancestors) {
        needs.may_reuse_ancestors = reads_token(requests, request);
        local__list_openers(requests, request, &needs);
        describe_unlinked_claim(requests, request, &needs);
    }
    return needs;
}

void requests_add_directory_path(const struct requests *requests, uint64_t inode, struct text *path)
{
    struct inode_view ordinary;
    char name[INODE_LOCK_NAME_BYTES];
    char below[LIMIT_PATH_BYTES];

    if (inode & TREE_ORDINARY) {
        if (!lock_table_get_inode(requests->table, tree_ordinary_id(inode), &ordinary))
            return;
        lock_table_add_lock_path(requests->table, ordinary.lock, path);
        text_add(path, lock_table_shown_name(requests->table,
                                             inode_lock_name(ordinary.lock_number, name), below));
    } else if (tree_is_control(inode)) {
        text_add(path, names_of_control(tree_control(inode)));
    } else if (tree_inode(&requests->tree, inode)) {
        lock_table_add_lock_path(requests->table, tree_inode(&requests->tree, inode)->lock, path);
    }
}

/*
 * Determines which file a request refers to.
 *
 * A request names an inode that the kernel looked up earlier. Since then the claim that created the
 * file may have ended, and another file may have taken its name. A process that has the old file
 * open must not reach the new one, or take it for the claim that it has lost (rule B3).
 *
 * A claim can also end between the kernel's LOOKUP of a path and the request that follows. ESTALE
 * would make the kernel resolve the path again, but only once, and the name may have changed hands
 * again by then. ESTALE is therefore reserved for claims that the caller has lost. A caller that
 * uses a path sees what a local disk shows of a removed file: it can be opened, is empty, and has
 * no links.
 */
#include <errno.h>

#include "local.h"

uint32_t local__make_file_inode(struct requests *requests, struct requester requester,
                                uint32_t name)
{
    struct file_view file;
    local__find_file(requests, name, &file);
    const uint32_t slot = tree_make_file(&requests->tree, requester, name, file.create_token);
    if (slot && !tree_at(&requests->tree, slot)->stamp_ms)
        tree_at(&requests->tree, slot)->stamp_ms = requests->step->own_wall_ms;
    return slot;
}

const struct kernel_inode *local__name_inode(const struct requests *requests, uint64_t number)
{
    const struct kernel_inode *inode = tree_inode(&requests->tree, number);
    return inode && inode->is_file ? tree_at(&requests->tree, inode->parent) : inode;
}

/* Returns the token of the O_EXCL claim that currently has the name, or 0 if there is none. */
static uint64_t claim_of_name(const struct requests *requests, uint32_t name)
{
    struct file_view file;
    local__find_file(requests, name, &file);
    return file.create_token;
}

/* Whether a file was created by an O_EXCL claim, and its name now belongs to another such claim. */
static bool is_replaced(const struct requests *requests, const struct kernel_inode *inode)
{
    const uint64_t claim = inode->claim ? claim_of_name(requests, inode->parent) : 0;
    return claim && claim != inode->claim;
}

bool local__handle_is_replaced(const struct requests *requests, const struct handle *handle)
{
    return handle->file && !local__handle_holds(handle) &&
           is_replaced(requests, tree_at(&requests->tree, handle->file));
}

/* If `*inode` is the inode number of a file, replaces it with the inode number of the file's name
 * (tree.h explains the difference). Returns false if the name now belongs to another file. A file
 * that nobody has claimed is treated as whichever file currently has its name, except in a SETATTR,
 * which must not change the attributes of a later claim. */
static bool find_name(const struct requests *requests, enum node_op op, uint64_t *inode)
{
    const struct kernel_inode *file = tree_inode(&requests->tree, *inode);
    if (!file || !file->is_file)
        return true;
    *inode = tree_number(file->parent, CONTROL_NONE);
    if (op == NODE_OP_SETATTR && !file->claim)
        return !claim_of_name(requests, file->parent);
    return !is_replaced(requests, file);
}

/* Whether a request is made through an open file. For SETATTR this is true only of ftruncate(2). */
static bool is_by_handle(const struct node_request *request, const struct handle *handle)
{
    return handle && handle->type == HANDLE_FILE &&
           (request->op != NODE_OP_SETATTR || request->setattr.valid & NODE_SET_SIZE);
}

/* Stores the name of a lock with its inode, which may outlive the lock. Returns false if there is
 * no room. */
static bool keep_name(struct requests *requests, struct requester requester,
                      struct kernel_inode *inode)
{
    struct lock_view lock;
    if (!tree_has_room(&requests->tree, requester.account) ||
        !lock_table_get_lock(requests->table, inode->lock, &lock))
        return false;
    const uint32_t above = tree_find_lock(&requests->tree, lock.parent);
    if (above)
        inode->trusted_name = tree_make_name(&requests->tree, requester, above,
                                             (struct span){lock.name, lock.name_len});
    if (inode->trusted_name)
        tree_pin(&requests->tree, inode->trusted_name);
    return inode->trusted_name != 0;
}

/* The kernel may cache the name of a lock only after this node has known the lock for a while. A
 * lock that is constantly removed and recreated is thus looked up each time, which allows
 * local__error_of_removed() to return ENOENT for it instead of ESTALE. */
uint32_t local__cache_lock_name(struct requests *requests, struct requester requester,
                                uint32_t slot)
{
    struct kernel_inode *lock = tree_at(&requests->tree, slot);
    if (!lock->known_ms)
        lock->known_ms = requests->step->now_ms;
    if (requests->step->now_ms < lock->known_ms + NODE_LOCK_ENTRY_VALID_MS)
        return 0;
    return slot == TREE_ROOT || lock->trusted_name || keep_name(requests, requester, lock)
               ? NODE_LOCK_ENTRY_VALID_MS
               : 0;
}

/* Returns ESTALE if the kernel may have cached the name of the removed lock, because a new lock may
 * have that name now, and ESTALE makes the kernel look the name up again. The new lock is too young
 * to be cached, so the caller does not get a second ESTALE. */
int local__error_of_removed(const struct requests *requests, const struct kernel_inode *inode)
{
    const struct kernel_inode *lock =
        inode && inode->parent ? tree_at(&requests->tree, inode->parent) : inode;
    return !lock || lock->trusted_name ? -ESTALE : -ENOENT;
}

/* Whether the path DIR/`name` may exist now, where DIR is the path of the lock directory `inode`.
 * That directory may have been removed and recreated in the meantime. Sets `ret_lock` to the id of
 * the lock at DIR/`name`, or to 0 if there is no lock at that path. */
static bool may_lead_anywhere(const struct requests *requests, const struct kernel_inode *inode,
                              struct span name, uint64_t *ret_lock)
{
    uint64_t lock = inode->lock;
    struct lock_view view;
    struct file_view file;
    *ret_lock = 0;
    if (!lock_table_get_lock(requests->table, lock, &view)) {
        if (!inode->trusted_name)
            return false;
        const struct kernel_inode *own_name = tree_at(&requests->tree, inode->trusted_name);
        if (!may_lead_anywhere(requests, tree_at(&requests->tree, own_name->parent),
                               TREE_NAME(&requests->tree, own_name), &lock))
            return false;
        if (!lock)
            return true;
    }
    *ret_lock = lock_table_find(requests->table, lock, name);
    return *ret_lock || names_control(NAMES_LOCK, name) ||
           local__visible_file(requests, lock, name, &file) ||
           lock_table_look_up(requests->table, lock, name);
}

/* A LOOKUP in a removed lock gets ENOENT, not ESTALE, whenever the name really does not exist. This
 * matters for mkdir, link and symlink, which begin with a LOOKUP of the new name. After ESTALE the
 * kernel would fail the call. After ENOENT it sends the MKDIR, LINK or SYMLINK, and an ESTALE for
 * that request makes it walk the path again. */
int local__error_of_lookup_in_removed(const struct requests *requests,
                                      const struct kernel_inode *lock, struct span name)
{
    uint64_t found;
    if (name.len > LIMIT_NAME_BYTES)
        return -ENAMETOOLONG;
    return may_lead_anywhere(requests, lock, name, &found) ? -ESTALE : -ENOENT;
}

/* Returns the negative errno for a request on a file whose name now belongs to another file.
 * SETATTR gets ESTALE, because it may come through the descriptor of a lost claim, whose holder
 * must learn of the loss. */
static int error_of_replaced(enum node_op op)
{
    switch (op) {
    case NODE_OP_SETATTR:
        return -ESTALE;
    case NODE_OP_GETXATTR:
    case NODE_OP_LISTXATTR:
        return -ENODATA;
    default:
        return -ENOENT;
    }
}

static bool has_fcntl_owner(enum node_op op)
{
    return op == NODE_OP_SETLK || op == NODE_OP_GETLK || op == NODE_OP_FLUSH;
}

uint64_t local__fcntl_owner(const struct node_request *request, const struct handle *handle)
{
    return request->fcntl.owner ^ inode_owner_mask(handle->recreated);
}

/* When a link or rename gives a file the name of an unlinked file, it can inherit the unlinked
 * file's lock. This function points the request's handle at the inherited lock. If that is not
 * possible, the lock table later fails the request with ESTALE. */
void local__follow_lock(struct requests *requests, const struct node_request *request)
{
    char buffer[INODE_LOCK_NAME_BYTES];
    struct inode_view file;
    if (!(request->inode & TREE_ORDINARY) ||
        (request->op != NODE_OP_FLOCK && !has_fcntl_owner(request->op)) ||
        !lock_table_get_inode(requests->table, tree_ordinary_id(request->inode), &file) ||
        file.lock_number == file.id)
        return;
    struct handle *handle = local__handle(requests, request->handle);
    if (!handle || handle->type != HANDLE_FILE || !handle_is_open(handle) ||
        handle_is_stale(handle) || local__handle_holds(handle) ||
        local__handle_in_use(requests, handle))
        return;
    const uint32_t before = handle->inode;
    /* The handle only exchanges one inode for another, which no quota may refuse. */
    const uint32_t name =
        tree_make_name(&requests->tree, REQUESTER_NODE, tree_at(&requests->tree, before)->parent,
                       inode_lock_name(file.lock_number, buffer));
    if (!name || name == before)
        return;
    tree_pin(&requests->tree, name);
    handle->inode = name;
    handle->recreated = file.id;
    tree_unpin(&requests->tree, before);
}

int local__find_names(const struct requests *requests, const struct node_request *request,
                      struct node_request *ret_request)
{
    const struct handle *handle = request->handle ? local__handle(requests, request->handle) : NULL;
    bool found = true;
    *ret_request = *request;
    switch (request->op) {
    case NODE_OP_GETATTR:
    case NODE_OP_OPEN:
    case NODE_OP_OPENDIR:
    case NODE_OP_RELEASE:
    case NODE_OP_RELEASEDIR:
        return 0; /* these operations concern the file or its handle, not its name */
    default:
        break;
    }
    if (is_by_handle(request, handle)) {
        /* Use the name under which the file was opened. An open file may lock that name even if
         * another file has the name now. */
        ret_request->inode = tree_number(handle->inode, CONTROL_NONE);
        if (has_fcntl_owner(request->op))
            ret_request->fcntl.owner = local__fcntl_owner(request, handle);
    } else if (!find_name(requests, request->op, &ret_request->inode)) {
        found = false;
    }
    if (request->op == NODE_OP_SETATTR)
        /* Keep the file's inode, whose attributes go into the reply. */
        ret_request->inode = request->inode;
    return found ? 0 : error_of_replaced(request->op);
}

bool local__handle_attach_file(struct requests *requests, struct handle *handle)
{
    const uint32_t file = local__make_file_inode(requests, local__opener_of(handle), handle->inode);
    if (file)
        local__handle_set_file(requests, handle, file);
    return file != 0;
}

uint64_t local__ordinary_inode(const struct requests *requests, uint64_t number)
{
    const struct kernel_inode *known = tree_inode(&requests->tree, number);
    struct inode_view top;
    if (number & TREE_ORDINARY)
        return tree_ordinary_id(number);
    if (!known || known->parent || tree_control(number))
        return 0;
    return lock_table_get_inode(requests->table, known->lock, &top) ? top.id : 0;
}

enum names_place local__place(uint64_t number)
{
    if (tree_control(number) == CONTROL_LOCKFS)
        return NAMES_LOCKFS;
    return tree_slot(number) == TREE_ROOT ? NAMES_ROOT : NAMES_LOCK;
}

bool local__is_control_name(const struct requests *requests, uint64_t directory, struct span name)
{
    const struct kernel_inode *known = tree_inode(&requests->tree, directory);
    return known && !known->parent && names_control(local__place(directory), name);
}

enum control local__control_of(const struct requests *requests, const struct node_request *request)
{
    const struct kernel_inode *known = tree_inode(&requests->tree, request->inode);
    if (!known || known->parent)
        return CONTROL_NONE;
    return request->op == NODE_OP_LOOKUP || request->op == NODE_OP_CREATE
               ? names_control(local__place(request->inode), request->name)
               : tree_control(request->inode);
}

int local__check_name(const struct requests *requests, const struct node_request *request,
                      bool refuse_hidden)
{
    const enum names_place place = local__place(request->inode);
    if (place != NAMES_LOCKFS && local__is_control_name(requests, request->inode, request->name))
        return -EEXIST;
    return names_check(place, refuse_hidden, request->name);
}

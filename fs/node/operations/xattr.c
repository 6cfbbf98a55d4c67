/*
 * Serves extended attributes. A claimed file shows its token, node and mode to users who may read
 * the lock. An ordinary file also shows the node that created it, and its role, such as "lockfile".
 */
#include <assert.h>
#include <errno.h>
#include <string.h>

#include "operations.h"

static const char *const names[] = {
    NAMES_XATTR_PREFIX "token",
    NAMES_XATTR_PREFIX "node",
    NAMES_XATTR_PREFIX "mode",
};

enum { NAMES_COUNT = sizeof names / sizeof *names };

static bool find_ordinary(const struct requests *requests, const struct node_request *request,
                          struct inode_view *ret_file)
{
    return request->inode & TREE_ORDINARY &&
           lock_table_get_readable(requests->table, tree_ordinary_id(request->inode), ret_file);
}

static int newest_claim(const struct requests *requests, uint64_t lock, struct span name,
                        struct claim_view *ret_claim)
{
    struct claim_view claim = {0};
    while (lock_table_prev_claim_on(requests->table, lock, name, claim.token, &claim)) {
        if (local__visible_claim(requests, &claim)) {
            *ret_claim = claim;
            return 0;
        }
    }
    return -ENODATA;
}

/* Finds the claim that a file's extended attributes describe. That is the newest claim, whose token
 * the control file `token` also shows to non-holders. Returns 0 or a negative errno, which is
 * -ENODATA if the file has no claim. */
static int described_claim(const struct requests *requests, const struct node_request *request,
                           struct claim_view *ret_claim)
{
    const struct kernel_inode *inode = tree_inode(&requests->tree, request->inode);
    struct lock_view lock;
    struct inode_view file;
    char buffer[INODE_LOCK_NAME_BYTES];
    if (find_ordinary(requests, request, &file))
        return newest_claim(requests, file.lock, inode_lock_name(file.lock_number, buffer),
                            ret_claim);
    if (!inode)
        return -ESTALE;
    if (!inode->parent)
        return -ENODATA; /* lock directories and control files have no claim */
    if (!lock_table_get_lock(requests->table, inode->lock, &lock))
        return -ESTALE;
    /* Require read permission on the lock directory, whose mode decides who may see its holders.
     * The kernel has checked only the file's mode. */
    if (!local__has_right(&lock, request, NODE_RIGHT_TO_READ))
        return -EACCES;

    return newest_claim(requests, lock.id, TREE_NAME(&requests->tree, inode), ret_claim);
}

/* Returns the node that created the file, or 0 if the request is for another attribute or the node
 * is unknown. The kernel does not pass on such requests for a symbolic link, so a directory also
 * has an attribute "creator.NAME" for each name in it. */
static uint64_t asked_creator(const struct requests *requests, const struct node_request *request)
{
    static const char prefix[] = NAMES_XATTR_PREFIX "creator.";
    const size_t len = sizeof prefix - 1;
    const struct span name = request->name;
    uint64_t id = local__ordinary_inode(requests, request->inode);
    struct inode_view file;
    if (name.len > len && memcmp(name.data, prefix, len) == 0)
        id =
            lock_table_look_up(requests->table, id, (struct span){name.data + len, name.len - len});
    else if (!text_equals(name, NAMES_XATTR_PREFIX "creator") || !(request->inode & TREE_ORDINARY))
        return 0;
    return lock_table_get_inode(requests->table, id, &file) ? file.creator : 0;
}

static uint32_t role_of(const struct requests *requests, uint64_t id)
{
    if (lock_table_is_unnamed(requests->table, id))
        return LOCKFS_ROLE_UNNAMED;
    return lock_table_is_lockfile(requests->table, id) ? LOCKFS_ROLE_LOCKFILE : LOCKFS_ROLE_OTHER;
}

int operations__get_role(struct requests *requests, const struct node_request *request)
{
    struct handle *handle;
    struct inode_view file;
    uint32_t role;
    const int error = operations__take_structure(requests, request, &role, sizeof role, &handle);
    if (error)
        return error;
    role = local__file_of_handle(requests, handle, &file) ? role_of(requests, file.id)
                                                          : LOCKFS_ROLE_OTHER;
    memcpy(requests->data, &role, sizeof role);
    return local__reply_data(requests, request->slot, (struct span){requests->data, sizeof role});
}

/* Returns the value of the attribute "role", or NULL if the request is for another attribute or the
 * file has no role. */
static const char *asked_role(const struct requests *requests, const struct node_request *request)
{
    struct inode_view file;
    struct claim_view claim;
    if (!text_equals(request->name, NAMES_XATTR_PREFIX "role") ||
        !find_ordinary(requests, request, &file))
        return NULL;
    const uint32_t role = role_of(requests, file.id);
    if (role == LOCKFS_ROLE_UNNAMED)
        return "unnamed";
    if (role != LOCKFS_ROLE_LOCKFILE && lock_table_is_only_for_locking(requests->table, file.id))
        return described_claim(requests, request, &claim) == -ENODATA ? "idle" : NULL;
    return role == LOCKFS_ROLE_LOCKFILE ? "lockfile" : NULL;
}

static bool asks_for(const struct node_request *request, const char *prefix)
{
    const size_t len = strlen(prefix);
    return request->op == NODE_OP_GETXATTR && request->name.len > len &&
           memcmp(request->name.data, prefix, len) == 0;
}

static bool asks_for_job(const struct node_request *request)
{
    return asks_for(request, NAMES_XATTR_JOB) || asks_for(request, NAMES_XATTR_OWN_JOB);
}

bool operations__asks_for_records(const struct node_request *request)
{
    return asks_for_job(request) || asks_for(request, NAMES_XATTR_FENCES);
}

static int reply_fences(struct requests *requests, const struct node_request *request)
{
    const size_t len = sizeof NAMES_XATTR_FENCES - 1;
    const struct span page = {request->name.data + len, request->name.len - len};
    const struct kernel_inode *lock =
        request->inode & TREE_ORDINARY ? NULL : tree_inode(&requests->tree, request->inode);
    struct text value = {.data = requests->data, .size = NODE_DATA_BYTES};
    if (!lock || lock->parent ||
        !control__add_fence_page(requests, request, lock->lock, page, &value))
        return -ENODATA;
    return local__reply_data(requests, request->slot, (struct span){value.data, value.len});
}

static int reply_job(struct requests *requests, const struct node_request *request)
{
    static_assert(sizeof NAMES_XATTR_JOB == sizeof NAMES_XATTR_OWN_JOB, "NAME begins at `len`");
    const size_t len = sizeof NAMES_XATTR_JOB - 1;
    const bool any_owner = asks_for(request, NAMES_XATTR_JOB);
    const struct kernel_inode *lock = tree_inode(&requests->tree, request->inode);
    struct text value = {.data = requests->data, .size = NODE_DATA_BYTES};
    uint64_t directory = local__ordinary_inode(requests, request->inode);
    if (!directory && lock && !lock->parent && !tree_is_control(request->inode))
        directory = lock->lock;
    struct span name = {request->name.data + len, request->name.len - len};
    if (text_equals(name, "."))
        name.len = 0;
    const struct job *job =
        lock_table_find_job(requests->table, directory, name, request->uid, any_owner);
    if (!job || !control__may_see(requests, request, job->uid, job->lock))
        return -ENODATA;
    control__add_job_progress(requests, request, job, &value);
    return local__reply_data(requests, request->slot, (struct span){value.data, value.len});
}

int operations__getxattr(struct requests *requests, const struct node_request *request)
{
    struct claim_view claim;
    struct text value = {.data = requests->data, .size = NODE_DATA_BYTES};
    const uint64_t creator = asked_creator(requests, request);
    const char *role = asked_role(requests, request);
    if (asks_for(request, NAMES_XATTR_FENCES))
        return reply_fences(requests, request);
    if (asks_for_job(request))
        return reply_job(requests, request);
    if (creator || role) {
        if (creator)
            control__add_node(requests, &value, creator);
        else
            text_string(&value, role);
        return local__reply_data(requests, request->slot, (struct span){value.data, value.len});
    }
    size_t which = 0;
    while (which < NAMES_COUNT && !text_equals(request->name, names[which]))
        which++;
    int error = which < NAMES_COUNT ? described_claim(requests, request, &claim) : -ENODATA;
    if (error)
        return error;
    if (which == 0)
        text_number(&value, claim.token);
    else if (which == 1)
        control__add_claim_node(requests, &value, &claim);
    else
        text_string(&value, control__claim_mode(&claim));
    return local__reply_data(requests, request->slot, (struct span){value.data, value.len});
}

int operations__listxattr(struct requests *requests, const struct node_request *request)
{
    struct claim_view claim;
    struct text list = {.data = requests->data, .size = NODE_DATA_BYTES};
    int error = described_claim(requests, request, &claim);
    if (error == -ESTALE)
        return error;
    /* Attributes that the caller cannot read are not listed, so that `ls` and `cp`, which ask about
     * every file, show no errors. */
    for (size_t i = 0; i < NAMES_COUNT && !error; i++)
        text_add(&list, (struct span){names[i], strlen(names[i]) + 1});
    return local__reply_data(requests, request->slot, (struct span){list.data, list.len});
}

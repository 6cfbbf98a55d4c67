/*
 * Recognizes reads that the unapplied log entries cannot affect (rule C12).
 *
 * Even with the leader lease or a read lease, a read must normally wait until this node has applied
 * the entries in its log. A busy cluster always has unapplied entries, so each request would wait
 * for most of a round trip. But nearly all of these entries acquire or release some other lock, and
 * the answer is the same before and after them. Such an answer is called *settled* here, and is
 * given at once.
 */
#include "requests_internal.h"

static bool is_top_settled(const struct requests *requests, uint64_t id)
{
    return local__may_show_present(requests, id) ? !local__inode_itself_may_change(requests, id)
                                                 : !local__inode_may_change(requests, id);
}

/* Whether no unapplied entry can change the attributes that a lock directory shows. Unapplied
 * claims usually do not matter: they affect only the mtime, for which local__attr() then shows the
 * current time. They do matter if mkdir or utimens has set the mtime, because a program that locks
 * with mkdir concludes from any other mtime that it has lost the lock. Nor may claims in other
 * locks move the mtime, or tar(1) would fail on a lock that merely has a waiter. */
static bool are_attributes_settled(const struct requests *requests, const struct lock_view *lock)
{
    if (lock->release == RELEASE_NEVER)
        return lock->id == LOCK_TABLE_ROOT || is_top_settled(requests, lock->id);
    return (lock->mtime_ns == LOCK_MTIME_IS_STAMP && local__lock_is_addressed(requests, lock)) ||
           !local__lock_may_change(requests, lock);
}

static bool is_lock_settled(const struct requests *requests, const struct lock_view *lock)
{
    return (lock->release != RELEASE_NEVER || !local__files_may_change(requests)) &&
           !local__lock_may_change(requests, lock);
}

static bool is_name_settled(const struct requests *requests, const struct lock_view *lock,
                            struct span name)
{
    return are_attributes_settled(requests, lock) &&
           !local__name_may_change(requests, lock->id, name);
}

static bool is_lookup_settled(const struct requests *requests, const struct lock_view *lock,
                              struct span name)
{
    struct lock_view child;
    if (name.len > LIMIT_NAME_BYTES)
        return false;
    const uint64_t id = lock_table_find(requests->table, lock->id, name);
    return id && lock_table_get_lock(requests->table, id, &child)
               ? are_attributes_settled(requests, &child)
               : is_name_settled(requests, lock, name);
}

/* Whether no unapplied entry can change the answer to a read of an ordinary file or directory.
 * Always false for an unlinked file, which may disappear when its last lock is released. */
static bool is_ordinary_settled(const struct requests *requests, const struct node_request *request)
{
    const uint64_t id = local__ordinary_inode(requests, request->inode);
    struct inode_view inode;
    if (!lock_table_get_inode(requests->table, id, &inode) || !inode.links)
        return false;
    switch (request->op) {
    case NODE_OP_LOOKUP:
        return request->name.len <= LIMIT_NAME_BYTES &&
               !local__inode_itself_may_change(requests, id) &&
               !local__name_may_change(requests, id, request->name) &&
               !local__inode_may_change(requests,
                                        lock_table_look_up(requests->table, id, request->name));
    case NODE_OP_GETATTR:
    case NODE_OP_READ:
    case NODE_OP_READDIR:
        return !local__inode_may_change(requests, id);
    default:
        return false;
    }
}

/* Whether no unapplied entry can change the answer to a read in a lock directory. The lock's
 * settings need no check, because a command that changes them already makes all reads wait. */
static bool is_named_settled(const struct requests *requests, const struct node_request *request)
{
    const struct kernel_inode *inode = local__name_inode(requests, request->inode);
    struct lock_view lock;
    if (!inode || !lock_table_get_lock(requests->table, inode->lock, &lock))
        return false;
    switch (request->op) {
    case NODE_OP_LOOKUP:
        if (local__control_of(requests, request) == CONTROL_TOKEN)
            return is_lock_settled(requests, &lock);
        return is_lookup_settled(requests, &lock, request->name);
    case NODE_OP_GETATTR:
    case NODE_OP_GETXATTR:
    case NODE_OP_LISTXATTR:
    case NODE_OP_READ:
        if (inode->parent)
            return is_name_settled(requests, &lock, TREE_NAME(&requests->tree, inode));
        return names_shows_claims(tree_control(request->inode))
                   ? is_lock_settled(requests, &lock)
                   : are_attributes_settled(requests, &lock);
    case NODE_OP_READDIR:
    case NODE_OP_GETLK:
        return is_lock_settled(requests, &lock);
    default:
        return false;
    }
}

/* Finds a log index after which no committed entry affects the read. Returns false if no lease
 * allows the node to know that. */
static bool find_read_index(const struct requests *requests, const struct target *target,
                            uint64_t *ret_index)
{
    struct read_keys keys;
    return session_knows_read_index(requests->session, ret_index) ||
           (requests__keys_of(requests, target, &keys) &&
            session_has_keys(requests->session, &keys, ret_index) &&
            !session_may_be_changing(requests->session, &keys));
}

bool requests__is_unaffected(struct requests *requests, const struct target *target)
{
    uint64_t index;
    if (local__reads_records(target->request) || !local__may_show_table(requests) ||
        !find_read_index(requests, target, &index) || !local__mark_up_to(requests, index))
        return false;
    if (target->type == TARGET_ORDINARY)
        return is_ordinary_settled(requests, target->request);
    return target->type == TARGET_IN_LOCK && is_named_settled(requests, &target->named);
}

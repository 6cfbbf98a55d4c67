/*
 * Determines the keys on which the answer to a read depends, and the keys for which this node
 * requests a read lease (rule C12). A *key* is a hash that stands for a name, a file or a
 * directory's entries (fs/state/write_set.h). A distant node gets read leases only for particular
 * keys, so that changes to anything else need not wait for it.
 *
 * The node requests the keys of its most recent reads. Keys age with each round trip to the leader
 * rather than with time, so after an idle period a single round trip restores the lease for what
 * programs used last.
 */
#include <assert.h>

#include "fs/state/write_set.h"
#include "requests_internal.h"

/* The following functions collect the keys of a read. Each returns false if the data that is read
 * cannot be covered by keys. */

static bool add(struct read_keys *keys, uint32_t key)
{
    assert(keys->count < sizeof keys->items / sizeof *keys->items);
    keys->items[keys->count++] = key;
    return true;
}

static bool add_all_claims(struct read_keys *keys, const struct lock_view *lock)
{
    keys->has_claims = true;
    return lock->release != RELEASE_NEVER && !lock->waiters_count &&
           add(keys, key_of_entries(lock->id));
}

static bool add_entries(struct read_keys *keys, const struct lock_view *lock)
{
    return lock->release == RELEASE_NEVER ? add(keys, key_of_entries(lock->id))
                                          : add_all_claims(keys, lock);
}

static bool add_lock_attributes(const struct requests *requests, struct read_keys *keys,
                                const struct lock_view *lock)
{
    add(keys, lock_table_key_of(requests->table, lock->id));
    return local__counts_as_busy(requests, lock) || add_entries(keys, lock);
}

static bool add_claimed_name(const struct requests *requests, struct read_keys *keys, uint64_t lock,
                             struct span name)
{
    keys->has_claims = true;
    return add(keys, key_of_name(lock, name)) &&
           !lock_table_is_waited_for(requests->table, lock, name);
}

static bool add_named_inode(const struct requests *requests, struct read_keys *keys, uint64_t id,
                            struct inode_view *ret_inode)
{
    return lock_table_get_inode(requests->table, id, ret_inode) && ret_inode->links &&
           add(keys, lock_table_key_of(requests->table, id));
}

static bool add_ordinary_file(const struct requests *requests, struct read_keys *keys, uint64_t id)
{
    struct inode_view inode;
    return add_named_inode(requests, keys, id, &inode) &&
           (inode.type != FILE_DIRECTORY || add(keys, key_of_entries(id)));
}

static bool add_ordinary(const struct requests *requests, struct read_keys *keys,
                         const struct node_request *request)
{
    const uint64_t id = local__ordinary_inode(requests, request->inode);
    struct inode_view directory;
    /* Whether a deferred removal hides an inode depends on its locks, which have no key. */
    if (request->op == NODE_OP_GETATTR && lockfiles_has_removals(requests))
        return false;
    if (request->op != NODE_OP_LOOKUP)
        return add_ordinary_file(requests, keys, id);
    const uint64_t found = lock_table_look_up(requests->table, id, request->name);
    return add_named_inode(requests, keys, id, &directory) &&
           add(keys, key_of_name(id, request->name)) &&
           (!found || add_ordinary_file(requests, keys, found));
}

static bool add_in_lock(const struct requests *requests, struct read_keys *keys,
                        const struct node_request *request)
{
    const struct kernel_inode *inode = local__name_inode(requests, request->inode);
    const enum control control = local__control_of(requests, request);
    struct lock_view lock;
    if (!inode || !lock_table_get_lock(requests->table, inode->lock, &lock))
        return false;
    if (request->op == NODE_OP_GETATTR && !inode->parent && !control)
        return add_lock_attributes(requests, keys, &lock);
    add(keys, lock_table_key_of(requests->table, lock.id));
    if (inode->parent) {
        /* Return false for the claims on an ordinary file, because no key stands for them. */
        return lock.release != RELEASE_NEVER &&
               add_claimed_name(requests, keys, lock.id, TREE_NAME(&requests->tree, inode));
    }
    if (request->op == NODE_OP_READDIR)
        return add_entries(keys, &lock);
    /* Return false for the control files `holders` and `waiters`, because they show details of
     * claims that no key tracks. */
    if (request->op != NODE_OP_LOOKUP || control)
        return control == CONTROL_TOKEN ? add_all_claims(keys, &lock)
                                        : !names_shows_claims(control);
    const uint64_t child = lock_table_find(requests->table, lock.id, request->name);
    return child ? lock_table_get_lock(requests->table, child, &lock) &&
                       add_lock_attributes(requests, keys, &lock)
                 : add_claimed_name(requests, keys, lock.id, request->name);
}

bool requests__keys_of(const struct requests *requests, const struct target *target,
                       struct read_keys *ret_keys)
{
    const enum node_op op = target->request->op;
    *ret_keys = (struct read_keys){.count = 0};
    if ((op != NODE_OP_LOOKUP && op != NODE_OP_GETATTR && op != NODE_OP_READDIR &&
         op != NODE_OP_READ) ||
        target->request->name.len > LIMIT_NAME_BYTES)
        return false;
    if (target->type == TARGET_ORDINARY)
        return add_ordinary(requests, ret_keys, target->request);
    return target->type == TARGET_IN_LOCK && add_in_lock(requests, ret_keys, &target->named);
}

/* The keys to request from the leader */

static void want(struct wanted_keys *wanted, uint32_t key)
{
    uint32_t at = 0;
    while (at < wanted->keys.count && wanted->keys.items[at] != key)
        at++;
    if (at == RAFT_KEYS_MAX)
        at--; /* evict the least recently used key */
    else if (at == wanted->keys.count)
        wanted->keys.count++;
    for (; at; at--) {
        wanted->keys.items[at] = wanted->keys.items[at - 1];
        wanted->ages[at] = wanted->ages[at - 1];
    }
    wanted->keys.items[0] = key;
    wanted->ages[0] = 0;
}

void requests__want_keys(struct requests *requests, const struct read_keys *keys)
{
    for (uint32_t i = 0; i < keys->count; i++)
        want(&requests->reads->wanted, keys->items[i]);
}

static void want_listed_locks(struct requests *requests, uint64_t parent, uint64_t after)
{
    struct lock_view lock = {.id = after};
    for (uint32_t left = LIMIT_KEYS_AHEAD;
         left && lock_table_next_lock(requests->table, parent, lock.id, &lock); left--) {
        struct read_keys keys = {.count = 0};
        if (add_lock_attributes(requests, &keys, &lock))
            requests__want_keys(requests, &keys);
    }
}

static void want_listed_files(struct requests *requests, uint64_t directory, uint64_t after)
{
    struct dentry_view dentry = {.id = after};
    for (uint32_t left = LIMIT_KEYS_AHEAD;
         left && lock_table_next_dentry(requests->table, directory, dentry.id, &dentry); left--) {
        struct read_keys keys = {.count = 0};
        if (add_ordinary_file(requests, &keys, dentry.inode))
            requests__want_keys(requests, &keys);
    }
}

/* If the request concerns an entry of the directory `listed`, requests the keys of the following
 * entries and returns true. The request need not be a LOOKUP, which the kernel skips for a lock
 * whose name it has cached. */
static bool follow_listing(struct requests *requests, const struct node_request *request,
                           uint64_t directory, uint64_t listed)
{
    struct lock_view lock = {.id = directory};
    if (request->op == NODE_OP_LOOKUP && directory == listed) {
        const uint64_t file = lock_table_name_id(requests->table, listed, request->name);
        if (file) {
            want_listed_files(requests, listed, file);
            return true;
        }
        lock.id = lock_table_find(requests->table, listed, request->name);
    }
    if (!lock_table_get_lock(requests->table, lock.id, &lock) || lock.parent != listed)
        return false;
    want_listed_locks(requests, listed, lock.id);
    return true;
}

/* After a directory was listed, requests the keys of its next entries before they are read. This
 * works because ls -l, find and similar programs visit the names in the order of the listing. */
void requests__want_keys_ahead(struct requests *requests, const struct node_request *request)
{
    struct wanted_keys *wanted = &requests->reads->wanted;
    const struct kernel_inode *known = tree_inode(&requests->tree, request->inode);
    const uint64_t id = known ? known->lock : local__ordinary_inode(requests, request->inode);
    const bool follows = requests->step->now_ms < wanted->listed_until_ms &&
                         !tree_is_control(request->inode) &&
                         request->name.len <= LIMIT_NAME_BYTES &&
                         follow_listing(requests, request, id, wanted->listed);
    if (!follows && request->op != NODE_OP_READDIR)
        return;
    if (!follows)
        wanted->listed = id;
    wanted->listed_until_ms = requests->step->now_ms + step_election_ms(requests->step);
}

struct raft_keys requests__ask_for_keys(struct requests *requests)
{
    struct wanted_keys *wanted = &requests->reads->wanted;
    while (wanted->keys.count && wanted->ages[wanted->keys.count - 1] == LIMIT_KEY_QUESTIONS)
        wanted->keys.count--;
    for (uint32_t at = 0; at < wanted->keys.count; at++)
        wanted->ages[at]++;
    return wanted->keys;
}

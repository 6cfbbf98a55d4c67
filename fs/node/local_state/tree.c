/*
 * The reference-counted table of the inodes that the kernel knows: lock directories, the names in
 * them, and their files.
 */
#include "tree.h"

#include <assert.h>

enum {
    /* Room for names of three chunks (84 bytes) on average. */
    CHUNKS_OF_INODE = 3,
};

void tree_layout(struct tree *tree, struct arena *arena, uint32_t inodes)
{
    slab_layout(&tree->inodes, arena, sizeof(struct kernel_inode), inodes);
    chunks_layout(&tree->chunks, arena, CHUNK_DATA_BYTES, (uint64_t)inodes * CHUNKS_OF_INODE);
    index_layout(&tree->by_key, arena, &tree->inodes, offsetof(struct kernel_inode, by_key));
    index_layout(&tree->by_ino, arena, &tree->inodes, offsetof(struct kernel_inode, by_ino));
    quota_layout(&tree->quota, arena, inodes);
}

void tree_init(struct tree *tree, uint64_t root_lock)
{
    uint32_t slot = tree_make_lock(tree, REQUESTER_NODE, root_lock);
    assert(slot == TREE_ROOT);
    tree_pin(tree, slot);
}

static uint64_t key_hash(const struct tree *tree, uint64_t lock, struct span name)
{
    if (name.len)
        return hash_keyed(tree->secret, lock, name.data, name.len);
    return hash_bytes(hash_number(lock), name.data, name.len);
}

static uint64_t file_hash(uint32_t name, uint64_t claim)
{
    return hash_number(hash_number(claim) ^ name);
}

static uint32_t find(const struct tree *tree, uint64_t lock, struct span name)
{
    uint32_t slot = index_first(&tree->by_key, key_hash(tree, lock, name));
    for (; slot; slot = index_next(&tree->by_key, slot)) {
        const struct kernel_inode *inode = tree_at(tree, slot);
        if (inode->lock == lock && !inode->is_file &&
            chunks_equal(&tree->chunks, inode->name, inode->name_len, name))
            return slot;
    }
    return 0;
}

static uint64_t ino_hash(const struct tree *tree, uint64_t ino)
{
    return hash_number(ino ^ tree->secret);
}

static bool is_taken(const struct tree *tree, uint64_t ino)
{
    uint32_t slot = index_first(&tree->by_ino, ino_hash(tree, ino));
    while (slot && tree_at(tree, slot)->ino != ino)
        slot = index_next(&tree->by_ino, slot);
    return slot != 0;
}

/* Chooses an unused st_ino for a name by hashing it. After a collision the hash includes a secret,
 * so no user can force a long search. */
static uint32_t choose_ino(const struct tree *tree, uint64_t lock, struct span name)
{
    uint64_t hash = hash_number(hash_bytes(hash_number(lock), name.data, name.len));
    for (uint64_t attempt = 1; is_taken(tree, ino_within(INO_NAMES, INO_CONTROLS, hash)); attempt++)
        hash = hash_number(key_hash(tree, lock, name) + attempt);
    return (uint32_t)ino_within(INO_NAMES, INO_CONTROLS, hash);
}

uint32_t tree_ino_of_name(const struct tree *tree, uint64_t lock, struct span name)
{
    const uint32_t slot = find(tree, lock, name);
    return slot ? tree_at(tree, slot)->ino : choose_ino(tree, lock, name);
}

/* Returns how much an inode is charged to its user's quota. One with a long name counts as
 * several. */
static uint32_t cost(size_t name_len)
{
    return 1 + (uint32_t)(name_len / (CHUNKS_OF_INODE * CHUNK_DATA_BYTES));
}

static bool is_within_quota(const struct tree *tree, uint32_t account, size_t name_len)
{
    return !account || quota_allows(&tree->quota, account, cost(name_len));
}

/* Checks the requester's quota, and records a refusal. */
static bool admit(struct tree *tree, struct requester requester, size_t name_len)
{
    if (is_within_quota(tree, requester.account, name_len))
        return true;
    tree->refused = (struct tree_refusal){requester.account, *requester.process};
    return false;
}

static uint32_t make(struct tree *tree, struct requester requester, uint64_t lock, uint32_t parent,
                     struct span name)
{
    uint32_t chunks = 0;
    if (!admit(tree, requester, name.len) || !chunks_resize(&tree->chunks, &chunks, 0, name.len))
        return 0;
    uint32_t slot = slab_take(&tree->inodes);
    if (!slot) {
        chunks_resize(&tree->chunks, &chunks, name.len, 0);
        return 0;
    }
    chunks_write(&tree->chunks, chunks, 0, name);
    *tree_at(tree, slot) = (struct kernel_inode){.account = requester.account,
                                                 .lock = lock,
                                                 .parent = parent,
                                                 .name = chunks,
                                                 .name_len = (uint32_t)name.len};
    quota_take(&tree->quota, requester.account, cost(name.len));
    index_add(&tree->by_key, key_hash(tree, lock, name), slot);
    if (parent) {
        tree_at(tree, slot)->ino = choose_ino(tree, lock, name);
        index_add(&tree->by_ino, ino_hash(tree, tree_at(tree, slot)->ino), slot);
    }
    return slot;
}

static bool is_live(const struct kernel_inode *inode)
{
    return inode->lookups || inode->pins;
}

void tree_take_over(struct tree *tree)
{
    EACH_SLOT (slot, &tree->inodes) {
        const struct kernel_inode *inode = tree_at(tree, slot);
        if (is_live(inode) && inode->ino)
            index_add(&tree->by_ino, ino_hash(tree, inode->ino), slot);
    }
}

struct kernel_inode *tree_inode(const struct tree *tree, uint64_t number)
{
    uint32_t slot = tree_slot(number);
    if (!slab_has(&tree->inodes, slot) || tree_control(number) >= CONTROL_COUNT)
        return NULL;
    struct kernel_inode *inode = tree_at(tree, slot);
    return is_live(inode) ? inode : NULL;
}

uint32_t tree_find_lock(const struct tree *tree, uint64_t lock)
{
    return find(tree, lock, (struct span){NULL, 0});
}

uint32_t tree_make_lock(struct tree *tree, struct requester requester, uint64_t lock)
{
    uint32_t slot = tree_find_lock(tree, lock);
    return slot ? slot : make(tree, requester, lock, 0, (struct span){NULL, 0});
}

uint32_t tree_find_name(const struct tree *tree, uint64_t lock, struct span name)
{
    return find(tree, lock, name);
}

uint32_t tree_make_name(struct tree *tree, struct requester requester, uint32_t parent,
                        struct span name)
{
    uint32_t slot = find(tree, tree_at(tree, parent)->lock, name);
    if (slot)
        return slot;
    slot = make(tree, requester, tree_at(tree, parent)->lock, parent, name);
    if (slot)
        tree_pin(tree, parent);
    return slot;
}

uint32_t tree_find_file(const struct tree *tree, uint32_t name, uint64_t claim)
{
    uint32_t slot = index_first(&tree->by_key, file_hash(name, claim));
    for (; slot; slot = index_next(&tree->by_key, slot)) {
        const struct kernel_inode *inode = tree_at(tree, slot);
        if (inode->is_file && inode->parent == name && inode->claim == claim)
            return slot;
    }
    return 0;
}

uint32_t tree_make_file(struct tree *tree, struct requester requester, uint32_t name,
                        uint64_t claim)
{
    uint32_t slot = tree_find_file(tree, name, claim);
    if (slot)
        return slot;
    if (!admit(tree, requester, 0) || !(slot = slab_take(&tree->inodes)))
        return 0;
    *tree_at(tree, slot) = (struct kernel_inode){
        .account = requester.account, .parent = name, .claim = claim, .is_file = true};
    quota_take(&tree->quota, requester.account, cost(0));
    index_add(&tree->by_key, file_hash(name, claim), slot);
    tree_pin(tree, name);
    return slot;
}

bool tree_has_room(const struct tree *tree, uint32_t account)
{
    return tree->inodes.used < tree->inodes.capacity && is_within_quota(tree, account, 0);
}

void tree_pin(struct tree *tree, uint32_t slot)
{
    tree_at(tree, slot)->pins++;
}

void tree_unpin(struct tree *tree, uint32_t slot)
{
    assert(tree_at(tree, slot)->pins);
    tree_at(tree, slot)->pins--;
    tree_drop_unused(tree, slot);
}

void tree_forget(struct tree *tree, uint64_t number, uint64_t count)
{
    struct kernel_inode *inode = tree_inode(tree, number);
    if (!inode)
        return;
    inode->lookups -= count < inode->lookups ? count : inode->lookups;
    tree_drop_unused(tree, tree_slot(number));
}

void tree_drop_unused(struct tree *tree, uint32_t slot)
{
    struct kernel_inode *inode = tree_at(tree, slot);
    if (is_live(inode))
        return;
    assert(slot != TREE_ROOT);
    assert(!inode->waits_proposed && !inode->opens);
    index_remove(&tree->by_key,
                 inode->is_file ? file_hash(inode->parent, inode->claim)
                                : key_hash(tree, inode->lock, TREE_NAME(tree, inode)),
                 slot);
    if (inode->ino)
        index_remove(&tree->by_ino, ino_hash(tree, inode->ino), slot);
    chunks_resize(&tree->chunks, &inode->name, inode->name_len, 0);
    quota_give(&tree->quota, inode->account, cost(inode->name_len));
    const uint32_t pinned = inode->parent ? inode->parent : inode->trusted_name;
    slab_give(&tree->inodes, slot);
    if (pinned)
        tree_unpin(tree, pinned);
}

struct span tree_copy_name(const struct tree *tree, const struct kernel_inode *inode,
                           struct copied_name *ret_copy)
{
    ret_copy->len = inode->name_len;
    chunks_read(&tree->chunks, inode->name, 0, ret_copy->bytes, ret_copy->len);
    return span_of_name(ret_copy);
}

/*
 * The inodes that the kernel of this node knows, with their lookup counts. Pure.
 *
 * An inode stands for one of three things: a lock, a name in a lock, or a file that has or had such
 * a name. A control file has no inode of its own: its number is that of its lock, with the kind of
 * control file in the high bits. An inode lives as long as the kernel refers to it, or this node
 * does (a pin).
 *
 * The kernel is only told of files and locks, never of names. Each claim by creating is a file of
 * its own. So a process that has had a file open cannot
 * reach another file that has the name by now. What is locked is the name.
 */
#ifndef FS_REQUESTS_TREE_H
#define FS_REQUESTS_TREE_H

#include "fs/base/memory.h"
#include "fs/base/quota.h"
#include "reserved_names.h"

/* An inode number for the FUSE protocol, made of the slot and the kind of control file. */
static inline uint64_t tree_number(uint32_t slot, enum control control)
{
    return (uint64_t)control << 56 | slot;
}

static inline uint32_t tree_slot(uint64_t number)
{
    return (uint32_t)number;
}

static inline enum control tree_control(uint64_t number)
{
    return (enum control)(number >> 56);
}

enum { TREE_ROOT = 1 };

/* With this bit, the rest of a number is the id of an ordinary file, which has no inode here. */
#define TREE_ORDINARY (UINT64_C(1) << 63)
/* Such a file has a second number, with this bit: see rename_lookups.c. */
#define TREE_ALIAS (UINT64_C(1) << 62)

static inline uint64_t tree_ordinary_id(uint64_t number)
{
    return number & ~(TREE_ORDINARY | TREE_ALIAS);
}

static inline bool tree_is_control(uint64_t number)
{
    return !(number & TREE_ORDINARY) && tree_control(number) != CONTROL_NONE;
}

struct inode {
    uint32_t account; /* the user in whose share it counts */
    uint64_t lock;    /* the lock itself, or the one in which a name is */
    uint64_t lookups;
    uint32_t pins;
    /* The slot of another inode, which is pinned. For a name it is the lock's inode, for a file
     * that of its name. 0: this inode is a lock. */
    uint32_t parent;
    uint32_t name; /* of a name: chunks */
    uint32_t name_len;
    struct chain by_key;
    /* For a name: fcntl requests that are under way. */
    uint32_t fcntl_requests;
    /* For a name: requests that will wait for a claim, and whose commands are not applied yet. For
     * a lock: the sum of all its names. */
    uint32_t waits_proposed;
    /* For a file: the token of its claim by creating; 0: nobody has claimed it. */
    uint64_t claim;
    bool is_file;
    int64_t stamp_ms; /* for a file: when it was first looked up or opened on this node */
    bool is_cached;   /* the kernel may have cached the name, which is free */
    uint32_t opens;   /* for a file: handles that the kernel has not closed */
    /* For a lock: when it was first looked up on this node. */
    uint64_t known_ms;
    /* For a lock: the inode of its name in the lock above it, pinned, if the kernel was ever
     * allowed to trust that name for a while; else 0. */
    uint32_t trusted_name;
    /* For a lock: handles that have lost a claim in it. */
    uint32_t lost;
};

struct tree {
    struct slab inodes;
    struct slab chunks;
    struct index by_key;
    struct quota quota;
    uint32_t account; /* the user in whose share new inodes count; 0: no share is limited */
    bool refused;     /* an inode was not made because its user's share was used up */
};

void tree_layout(struct tree *tree, struct arena *arena, uint32_t inodes);
/* Makes the root, which stays pinned. */
void tree_init(struct tree *tree, uint64_t root_lock);

static inline struct inode *tree_at(const struct tree *tree, uint32_t slot)
{
    return slab_at(&tree->inodes, slot);
}

/* The inode with a number that the kernel uses, or NULL if there is none. */
struct inode *tree_inode(const struct tree *tree, uint64_t number);

/* These functions return a slot. 0 means that there is no such inode, or no room for a new one. A
 * new inode has neither lookups nor pins, and tree_drop_unused() frees it unless it gets one. */
uint32_t tree_find_lock(const struct tree *tree, uint64_t lock);
uint32_t tree_make_lock(struct tree *tree, uint64_t lock);
uint32_t tree_find_name(const struct tree *tree, uint64_t lock, struct span name);
uint32_t tree_make_name(struct tree *tree, uint32_t parent, struct span name);
/* The file that has the name by this claim; 0: the file that nobody has claimed. */
uint32_t tree_find_file(const struct tree *tree, uint32_t name, uint64_t claim);
uint32_t tree_make_file(struct tree *tree, uint32_t name, uint64_t claim);
/* Whether there is room for one more inode, also in the share of the user for whom it counts. */
bool tree_has_room(const struct tree *tree);

void tree_pin(struct tree *tree, uint32_t slot);
void tree_unpin(struct tree *tree, uint32_t slot);
void tree_forget(struct tree *tree, uint64_t number, uint64_t count);
void tree_drop_unused(struct tree *tree, uint32_t slot);

/* Copies a name; `buffer` has LIMIT_NAME_BYTES. */
struct span tree_name(const struct tree *tree, const struct inode *inode, char *buffer);

#endif

/*
 * The inodes that the kernel of this node knows, with their lookup counts. Pure.
 *
 * An inode stands for one of three things: a lock, a name in a lock, or a file that has or had such
 * a name. A control file has no inode of its own: its number is that of its lock, with the kind of
 * control file in the high bits. An inode lives as long as the kernel refers to it (a lookup), or
 * this node does (a pin).
 *
 * The kernel gets the numbers of files and locks, never those of names. Each claim by creating is a
 * new file, so a process that has an old file open cannot reach the file that has the name now. But
 * flock and fcntl lock the name, whichever file the caller has open.
 */
#ifndef FS_VIEW_TREE_H
#define FS_VIEW_TREE_H

#include "fs/base/inode_numbers.h"
#include "fs/base/memory.h"
#include "fs/base/quota.h"
#include "fs/base/reserved_names.h"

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

/* If this bit is set, the rest of an inode number is the id of an ordinary file, which has no
 * record here. */
#define TREE_ORDINARY (UINT64_C(1) << 63)
/* An ordinary file has a second inode number, in which this bit is set too: see
 * rename_lookups.c. */
#define TREE_ALIAS (UINT64_C(1) << 62)

/* With this bit, the number of a lock is that of a symbolic link to its stand-in: see
 * operations/directory_flock.c. */
#define TREE_LINK (UINT64_C(1) << 55)

static inline uint64_t tree_ordinary_id(uint64_t number)
{
    return number & ~(TREE_ORDINARY | TREE_ALIAS);
}

static inline bool tree_is_control(uint64_t number)
{
    return !(number & TREE_ORDINARY) && tree_control(number) != CONTROL_NONE;
}

struct kernel_inode {
    uint32_t account; /* the user in whose share it counts */
    /* The id of the lock, or of the lock that has the name; 0 for a file. */
    uint64_t lock;
    uint64_t lookups;
    uint32_t pins;
    /* The slot of another inode, which is pinned. For a name it is the lock's inode, for a file
     * that of its name. 0: this inode is a lock. */
    uint32_t parent;
    uint32_t name; /* for a name: its text, in `chunks` */
    uint32_t name_len;
    struct chain by_key;
    /* For a name: the st_ino of its files, which no other name has. */
    uint32_t ino;
    struct chain by_ino;
    /* For a name: how many fcntl records are reserved for requests on it. */
    uint32_t fcntl_requests;
    /* For a name: how many blocking ACQUIRE commands on it are under way. For a lock: the sum over
     * its names. */
    uint32_t waits_proposed;
    /* For a file: the token of its claim by creating; 0: nobody has claimed it. */
    uint64_t claim;
    bool is_file;
    int64_t stamp_ms; /* for a file: when it was first looked up or opened on this node */
    bool is_cached;   /* the kernel may have cached the name, which is free */
    uint32_t opens;   /* for a file or a directory: handles that the kernel has not closed */
    /* For a lock: when it was first looked up on this node. */
    uint64_t known_ms;
    /* For a lock whose name the kernel was ever allowed to cache: the inode of that name in the
     * parent lock, which is pinned; else 0. */
    uint32_t trusted_name;
};

struct tree {
    struct slab inodes;
    struct slab chunks;
    struct index by_key;
    uint64_t secret; /* for the hashes of names */
    struct index by_ino;
    struct quota quota;
    uint32_t account; /* the user in whose share new inodes count; 0: no share is limited */
    bool refused;     /* an inode was not made because its user's share was used up */
};

void tree_layout(struct tree *tree, struct arena *arena, uint32_t inodes);
/* Makes the root, which stays pinned. */
void tree_init(struct tree *tree, uint64_t root_lock);
/* Restores `by_ino` from the inodes. The mirror has no room for it. */
void tree_take_over(struct tree *tree);

static inline struct kernel_inode *tree_at(const struct tree *tree, uint32_t slot)
{
    return slab_at(&tree->inodes, slot);
}

/* The inode with a number that the kernel uses, or NULL if there is none. */
struct kernel_inode *tree_inode(const struct tree *tree, uint64_t number);

/* These functions return a slot. 0 means that there is no such inode, or no room for a new one. A
 * new inode has neither lookups nor pins, and tree_drop_unused() frees it unless it gets one. */
uint32_t tree_find_lock(const struct tree *tree, uint64_t lock);
uint32_t tree_make_lock(struct tree *tree, uint64_t lock);
uint32_t tree_find_name(const struct tree *tree, uint64_t lock, struct span name);
uint32_t tree_make_name(struct tree *tree, uint32_t parent, struct span name);
/* The file that the claim by creating `claim` has made with this name. With `claim` 0, the file
 * that stands for the name while nobody has created it. */
uint32_t tree_find_file(const struct tree *tree, uint32_t name, uint64_t claim);
uint32_t tree_make_file(struct tree *tree, uint32_t name, uint64_t claim);
/* The `ino` that a name has, or would get. It is the same on all nodes and at all times, unless
 * another name that this node knows had it first. */
uint32_t tree_ino_of_name(const struct tree *tree, uint64_t lock, struct span name);
/* Whether there is room for one more inode, also in the share of the user for whom it counts. */
bool tree_has_room(const struct tree *tree);

void tree_pin(struct tree *tree, uint32_t slot);
void tree_unpin(struct tree *tree, uint32_t slot);
void tree_forget(struct tree *tree, uint64_t number, uint64_t count);
void tree_drop_unused(struct tree *tree, uint32_t slot);

/* A name is stored in chunks, so it must be copied to be used as a span. */
struct copied_name {
    size_t len;
    char bytes[LIMIT_NAME_BYTES];
};

/* Copies the name of an inode into `ret_copy`, and returns a span that points into that copy. */
struct span tree_copy_name(const struct tree *tree, const struct kernel_inode *inode,
                           struct copied_name *ret_copy);
/* The name of an inode, in a temporary copy that lasts until the end of the enclosing block. */
#define TREE_NAME(tree, inode) tree_copy_name(tree, inode, &(struct copied_name){.len = 0})

/* The span is valid as long as the copy. */
static inline struct span span_of_name(const struct copied_name *name)
{
    return (struct span){name->bytes, name->len};
}

#endif

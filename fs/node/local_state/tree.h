/*
 * The table of inodes that this node's kernel knows, with their FUSE lookup counts.
 *
 * An inode represents a lock directory, a name in a lock directory, or a file that has or had such
 * a name. A control file has no record: its number is that of its lock, with the kind of control
 * file in the high bits. An inode exists as long as the kernel holds a reference to it (a *lookup*)
 * or this node does (a *pin*).
 *
 * The kernel gets the numbers of files and locks, never those of names. Each claim that is acquired
 * with O_EXCL is a new file, so a process that has an old file open cannot reach the file that has
 * the name now. In contrast, flock and fcntl lock the name, whichever file the caller has open.
 */
#ifndef FS_NODE_LOCAL_STATE_TREE_H
#define FS_NODE_LOCAL_STATE_TREE_H

#include "fs/base/inode_numbers.h"
#include "fs/base/memory.h"
#include "fs/base/quota.h"
#include "fs/base/reserved_names.h"
#include "requester.h"

/* Returns the FUSE inode number for a slot of this table and a kind of control file. */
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
/* An ordinary file has a second inode number, in which this bit is also set. rename_lookups.c uses
 * it to keep the kernel from completing a rename without asking the daemon. */
#define TREE_ALIAS (UINT64_C(1) << 62)

/* With this bit, a lock directory's number denotes a symbolic link to the file `flock` in it.
 * fs/node/operations/directory_flock.c uses the link to redirect flock(1) to that file. */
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
    uint32_t account; /* the user whose quota is charged for the inode */
    /* For a lock, its id. For a name, the id of the lock that contains it. For a file, 0. */
    uint64_t lock;
    uint64_t lookups;
    uint32_t pins;
    /* The slot of the parent inode, which stays pinned while this inode exists. A name's parent is
     * its lock, and a file's parent is its name. A lock has 0 here. */
    uint32_t parent;
    uint32_t name; /* for a name: its text, in `chunks` */
    uint32_t name_len;
    struct chain by_key;
    /* For a name: the st_ino of its files, which no other name has. */
    uint32_t ino;
    struct chain by_ino;
    /* For a name: how many fcntl records are reserved for requests on it. */
    uint32_t fcntl_requests;
    /* For a name: how many blocking ACQUIRE commands for it are in flight. For a lock: the sum over
     * its names. */
    uint32_t waits_proposed;
    /* For a file: the token of the O_EXCL claim that created it, or 0 if there was none. */
    uint64_t claim;
    bool is_file;
    /* For a file: when it was first looked up or opened on this node. If it has an O_EXCL claim,
     * this is the mtime that it showed when it was last opened. */
    int64_t stamp_ms;
    bool is_cached;   /* the kernel may have cached the name although nobody holds it */
    uint32_t opens;   /* for a file or a directory: handles that the kernel has not closed */
    uint32_t writers; /* for a file: how many of `opens` are open for writing */
    /* For a lock: when it was first looked up on this node. */
    uint64_t known_ms;
    /* For a lock: the slot of the inode that stores the lock's own name, which this inode pins. It
     * is 0 unless the kernel was ever allowed to cache that name. */
    uint32_t trusted_name;
};

struct tree {
    struct slab inodes;
    struct slab chunks;
    struct index by_key;
    uint64_t secret; /* the key for hashing names */
    struct index by_ino;
    struct quota quota;

    /* The latest refusal for a used-up quota that local__trim_inodes() has not handled yet. */
    struct tree_refusal {
        uint32_t account; /* 0 if there is none */
        struct process process;
    } refused;
};

void tree_layout(struct tree *tree, struct arena *arena, uint32_t inodes);
/* Creates the root inode, which stays pinned. */
void tree_init(struct tree *tree, uint64_t root_lock);
/* Rebuilds the index `by_ino` after a live restart, because the checkpoint has no room for it. */
void tree_take_over(struct tree *tree);

static inline struct kernel_inode *tree_at(const struct tree *tree, uint32_t slot)
{
    return slab_at(&tree->inodes, slot);
}

/* Returns the inode for a FUSE inode number, or NULL if there is none. */
struct kernel_inode *tree_inode(const struct tree *tree, uint64_t number);

/* The "find" functions look an inode up, and the "make" functions also create it if necessary. They
 * return its slot, or 0 if it does not exist or there is no room. A new inode has no references, so
 * add a lookup or a pin, or free it with tree_drop_unused(). */
uint32_t tree_find_lock(const struct tree *tree, uint64_t lock);
uint32_t tree_make_lock(struct tree *tree, struct requester requester, uint64_t lock);
uint32_t tree_find_name(const struct tree *tree, uint64_t lock, struct span name);
uint32_t tree_make_name(struct tree *tree, struct requester requester, uint32_t parent,
                        struct span name);
/* These find or create the file that the O_EXCL claim with the token `claim` has created under
 * `name`. A `claim` of 0 selects the file that represents the name while it has no such claim. */
uint32_t tree_find_file(const struct tree *tree, uint32_t name, uint64_t claim);
uint32_t tree_make_file(struct tree *tree, struct requester requester, uint32_t name,
                        uint64_t claim);
/* Returns the st_ino that a name has or would get. The number is the same on all nodes and at all
 * times, unless this node has already given it to another name. */
uint32_t tree_ino_of_name(const struct tree *tree, uint64_t lock, struct span name);
/* Whether one more inode fits into both the table and the quota of `account`. */
bool tree_has_room(const struct tree *tree, uint32_t account);

/* Reference counting. tree_forget() drops `count` of the kernel's lookups. All but tree_pin() free
 * the inode if it has no reference left. */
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

/* Returns a span that points into `name`, and is valid only as long as that copy exists. */
static inline struct span span_of_name(const struct copied_name *name)
{
    return (struct span){name->bytes, name->len};
}

#endif

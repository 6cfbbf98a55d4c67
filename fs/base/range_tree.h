/*
 * Ranges of bytes in search trees. These are treaps (Aragon and Seidel 1989) whose priorities are
 * hashes of slot numbers and the slab's `secret`, and whose nodes store the last byte of their
 * subtrees. Finding an overlapping range takes a logarithmic number of steps. Which ranges are
 * found does not depend on their slots, but the order of those that begin at the same byte does.
 */
#ifndef FS_BASE_RANGE_TREE_H
#define FS_BASE_RANGE_TREE_H

#include "memory.h"

/* The trees that one range can be in at the same time. */
enum range_tree {
    RANGE_OF_QUEUE, /* everything held of a resource */
    RANGE_OF_OWNER, /* what one owner holds of a file */
    RANGE_TREES,
};

struct range_node {
    uint64_t end_max; /* in the subtree */
    uint64_t exclusive_end_max;
    uint32_t left;
    uint32_t right;
    bool any_exclusive; /* in the subtree */
};

/* The first part of an item of a slab. It must not change while it is in a tree. */
struct range {
    uint64_t start;
    uint64_t end; /* inclusive */
    bool exclusive;
    struct range_node nodes[RANGE_TREES];
};

void ranges_insert(const struct slab *slab, enum range_tree tree, uint32_t *root, uint32_t slot);
void ranges_remove(const struct slab *slab, enum range_tree tree, uint32_t *root, uint32_t slot);

/* The next range after `slot` (0: the first), in order of start, that overlaps `start` to `end`;
 * with `exclusive_only`, only exclusive ones. 0 at the end. */
uint32_t ranges_next(const struct slab *slab, enum range_tree tree, uint32_t root, uint32_t slot,
                     uint64_t start, uint64_t end, bool exclusive_only);

static inline bool ranges_overlap(uint64_t a_start, uint64_t a_end, uint64_t b_start,
                                  uint64_t b_end)
{
    return a_start <= b_end && b_start <= a_end;
}

#endif

/*
 * Interval trees of byte ranges, which find an overlapping range in logarithmic time.
 *
 * The trees are treaps (Aragon and Seidel 1989). A node's priority is a hash of its slot number and
 * the slab's `secret`, and each node stores the highest end of any range in its subtree. Slot
 * numbers do not affect which ranges a search finds, but do determine the order of ranges with the
 * same start.
 */
#ifndef FS_BASE_RANGE_TREE_H
#define FS_BASE_RANGE_TREE_H

#include "memory.h"

/* The trees that one range can be in at the same time. */
enum range_tree {
    RANGE_OF_QUEUE, /* all ranges that are held on one resource */
    RANGE_OF_OWNER, /* the ranges that one owner holds on a file */
    RANGE_TREES,
};

struct range_node {
    uint64_t end_max; /* the highest `end` in this subtree */
    uint64_t exclusive_end_max;
    uint32_t left;
    uint32_t right;
    bool any_exclusive; /* whether this subtree contains an exclusive range */
};

/* A byte range that can be linked into range trees. It must be the first member of its slab item,
 * and must not be changed while it is in a tree. */
struct range {
    uint64_t start;
    uint64_t end; /* the last byte of the range (inclusive) */
    bool exclusive;
    struct range_node nodes[RANGE_TREES];
};

void ranges_insert(const struct slab *slab, enum range_tree tree, uint32_t *root, uint32_t slot);
void ranges_remove(const struct slab *slab, enum range_tree tree, uint32_t *root, uint32_t slot);

/* Returns the next range after `slot` that overlaps [start, end], in order of start, or 0 if there
 * is none. Pass slot 0 to get the first. With `exclusive_only`, shared ranges are skipped. */
uint32_t ranges_next(const struct slab *slab, enum range_tree tree, uint32_t root, uint32_t slot,
                     uint64_t start, uint64_t end, bool exclusive_only);

static inline bool ranges_overlap(uint64_t a_start, uint64_t a_end, uint64_t b_start,
                                  uint64_t b_end)
{
    return a_start <= b_end && b_start <= a_end;
}

#endif

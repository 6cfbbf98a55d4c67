/* Interval trees of byte ranges, implemented as treaps of slab items. */
#include "range_tree.h"

#include <assert.h>

static struct range *range_at(const struct slab *slab, uint32_t slot)
{
    return slab_at(slab, slot);
}

static struct range_node *node_at(const struct slab *slab, enum range_tree tree, uint32_t slot)
{
    return &range_at(slab, slot)->nodes[tree];
}

static bool is_before(const struct slab *slab, uint32_t a, uint32_t b)
{
    uint64_t a_start = range_at(slab, a)->start;
    uint64_t b_start = range_at(slab, b)->start;
    return a_start < b_start || (a_start == b_start && a < b);
}

static bool is_above(const struct slab *slab, uint32_t a, uint32_t b)
{
    return hash_number(a ^ slab->secret) > hash_number(b ^ slab->secret);
}

static void reach_of(struct range_node *node, const struct range_node *child)
{
    if (child->end_max > node->end_max)
        node->end_max = child->end_max;
    if (child->any_exclusive &&
        (!node->any_exclusive || child->exclusive_end_max > node->exclusive_end_max))
        node->exclusive_end_max = child->exclusive_end_max;
    node->any_exclusive = node->any_exclusive || child->any_exclusive;
}

/* Recomputes a tree node's `end_max`, `exclusive_end_max` and `any_exclusive` from its own range
 * and its children. */
static void sum_up(const struct slab *slab, enum range_tree tree, uint32_t slot)
{
    const struct range *range = range_at(slab, slot);
    struct range_node *node = node_at(slab, tree, slot);
    node->end_max = node->exclusive_end_max = range->end;
    node->any_exclusive = range->exclusive;
    if (node->left)
        reach_of(node, node_at(slab, tree, node->left));
    if (node->right)
        reach_of(node, node_at(slab, tree, node->right));
}

/* Joins two trees and returns the new root. All ranges in `left` must sort before those in
 * `right`. */
static uint32_t merge(const struct slab *slab, enum range_tree tree, uint32_t left, uint32_t right)
{
    if (!left || !right)
        return left ? left : right;
    if (is_above(slab, left, right)) {
        struct range_node *node = node_at(slab, tree, left);
        node->right = merge(slab, tree, node->right, right);
        sum_up(slab, tree, left);
        return left;
    }
    struct range_node *node = node_at(slab, tree, right);
    node->left = merge(slab, tree, left, node->left);
    sum_up(slab, tree, right);
    return right;
}

/* Splits a tree into the ranges before `slot` and those after it. */
static void split(const struct slab *slab, enum range_tree tree, uint32_t root, uint32_t slot,
                  uint32_t *ret_left, uint32_t *ret_right)
{
    if (!root) {
        *ret_left = *ret_right = 0;
        return;
    }
    struct range_node *node = node_at(slab, tree, root);
    if (is_before(slab, root, slot)) {
        split(slab, tree, node->right, slot, &node->right, ret_right);
        *ret_left = root;
    } else {
        split(slab, tree, node->left, slot, ret_left, &node->left);
        *ret_right = root;
    }
    sum_up(slab, tree, root);
}

static uint32_t insert(const struct slab *slab, enum range_tree tree, uint32_t root, uint32_t slot)
{
    if (!root || is_above(slab, slot, root)) {
        struct range_node *added = node_at(slab, tree, slot);
        split(slab, tree, root, slot, &added->left, &added->right);
        sum_up(slab, tree, slot);
        return slot;
    }
    struct range_node *node = node_at(slab, tree, root);
    if (is_before(slab, slot, root))
        node->left = insert(slab, tree, node->left, slot);
    else
        node->right = insert(slab, tree, node->right, slot);
    sum_up(slab, tree, root);
    return root;
}

void ranges_insert(const struct slab *slab, enum range_tree tree, uint32_t *root, uint32_t slot)
{
    *root = insert(slab, tree, *root, slot);
}

static uint32_t without(const struct slab *slab, enum range_tree tree, uint32_t root, uint32_t slot)
{
    assert(root);
    struct range_node *node = node_at(slab, tree, root);
    if (root == slot)
        return merge(slab, tree, node->left, node->right);
    if (is_before(slab, slot, root))
        node->left = without(slab, tree, node->left, slot);
    else
        node->right = without(slab, tree, node->right, slot);
    sum_up(slab, tree, root);
    return root;
}

void ranges_remove(const struct slab *slab, enum range_tree tree, uint32_t *root, uint32_t slot)
{
    *root = without(slab, tree, *root, slot);
}

uint32_t ranges_next(const struct slab *slab, enum range_tree tree, uint32_t root, uint32_t slot,
                     uint64_t start, uint64_t end, bool exclusive_only)
{
    while (root) {
        const struct range *range = range_at(slab, root);
        const struct range_node *node = &range->nodes[tree];
        if (exclusive_only ? !node->any_exclusive || node->exclusive_end_max < start
                           : node->end_max < start)
            return 0;
        bool is_after = !slot || is_before(slab, slot, root);
        uint32_t found = 0;
        if (is_after)
            found = ranges_next(slab, tree, node->left, slot, start, end, exclusive_only);
        if (found || range->start > end)
            return found;
        if (is_after && range->end >= start && (range->exclusive || !exclusive_only))
            return root;
        root = node->right;
    }
    return 0;
}

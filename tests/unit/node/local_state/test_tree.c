/*
 * Tests the table of inodes that the kernel knows: their identity, lookup counts, pins and limits.
 */
#include <stdlib.h>
#include <string.h>

#include "fs/node/local_state/tree.h"
#include "tests/lib/span_of.h"
#include "tests/lib/tap.h"

enum { INODES = 8, LOCK = 77 };

static void *open_tree(struct tree *tree)
{
    struct arena arena = {NULL, 0};
    tree_layout(tree, &arena, INODES);
    char *memory = calloc(1, arena.used);
    arena = (struct arena){memory, 0};
    tree_layout(tree, &arena, INODES);
    tree_init(tree, 1);
    return memory;
}

static void test_identity(struct tree *tree)
{
    uint32_t lock = tree_make_lock(tree, REQUESTER_NODE, LOCK);
    tap_ok(lock && lock != TREE_ROOT, "a lock has an inode");
    tap_ok(!tree_inode(tree, lock), "an inode is not valid before it has a reference");
    tap_equal(tree_make_lock(tree, REQUESTER_NODE, LOCK), lock,
              "a lock gets the same inode the next time");
    uint32_t file = tree_make_name(tree, REQUESTER_NODE, lock, span_of("f"));
    tap_equal(tree_make_name(tree, REQUESTER_NODE, lock, span_of("f")), file,
              "a name gets the same inode the next time");
    tap_ok(tree_make_name(tree, REQUESTER_NODE, lock, span_of("g")) != file,
           "another name is another inode");
    tap_equal(tree_find_name(tree, LOCK, span_of("f")), file, "an inode is found by lock and name");
    tap_equal(tree_find_name(tree, 1, span_of("f")), 0, "a name is not found in another lock");
    const struct span name = TREE_NAME(tree, tree_at(tree, file));
    tap_ok(name.len == 1 && name.data[0] == 'f', "an inode knows its name");
    tap_equal(tree_control(tree_number(lock, CONTROL_TOKEN)), CONTROL_TOKEN,
              "a control file is its lock's inode, marked");
    tap_equal(tree_slot(tree_number(lock, CONTROL_TOKEN)), lock,
              "a control file has the slot of its lock");
    tree_drop_unused(tree, tree_find_name(tree, LOCK, span_of("g")));
    tree_drop_unused(tree, file);
    tap_equal(tree->inodes.used, 1, "an unused inode is dropped, and its lock too");
    tap_equal(tree->chunks.used, 0, "the name of a dropped inode is freed");
}

static void test_references(struct tree *tree)
{
    uint32_t lock = tree_make_lock(tree, REQUESTER_NODE, LOCK);
    uint32_t file = tree_make_name(tree, REQUESTER_NODE, lock, span_of("f"));
    tree_at(tree, file)->lookups += 3;
    tree_pin(tree, file);
    tree_forget(tree, file, 2);
    tap_ok(tree_inode(tree, file) != NULL, "an inode stays while one lookup is left");
    tree_forget(tree, file, 5);
    tap_ok(tree_inode(tree, file) != NULL, "a pinned inode stays, whatever the kernel forgets");
    tap_ok(tree_inode(tree, lock) != NULL, "a file keeps the inode of its lock");
    tree_unpin(tree, file);
    tap_ok(!tree_inode(tree, file) && !tree_inode(tree, lock),
           "the last reference drops the file and its lock");
    tap_ok(!tree_inode(tree, 0) && !tree_inode(tree, 1000), "unknown inode numbers are invalid");
    tap_ok(!tree_inode(tree, UINT64_C(200) << 56 | TREE_ROOT),
           "an unknown control file is invalid");
    tree_forget(tree, TREE_ROOT, 1000);
    tap_ok(tree_inode(tree, TREE_ROOT) != NULL, "the root stays");
    tree_forget(tree, 1000, 1);
    tap_ok(true, "a forget of nothing does nothing");
}

/* What the kernel knows is a file, which has a name by a claim. */
static void test_files(struct tree *tree)
{
    uint32_t old = tree_make_name(tree, REQUESTER_NODE, TREE_ROOT, span_of("old"));
    uint32_t file = tree_make_file(tree, REQUESTER_NODE, old, 7);
    tree_pin(tree, file);
    tap_ok(file != old && tree_make_file(tree, REQUESTER_NODE, old, 7) == file,
           "a claim has a file inode of its own");
    uint32_t next = tree_make_file(tree, REQUESTER_NODE, old, 8);
    tap_ok(next != file, "the next claim on the name gets another inode");
    tree_pin(tree, next);
    tap_equal(tree_find_file(tree, old, 7), file, "the first file is found by its claim");
    tap_equal(tree_find_file(tree, old, 8), next, "the second file is found by its claim");
    tree_unpin(tree, file);
    tree_unpin(tree, next);
    tap_equal(tree->inodes.used, 1, "only the root is left");
}

static void test_full(struct tree *tree)
{
    char name[2] = "a";
    uint32_t made = 0;
    uint32_t slots[INODES] = {0};
    for (; made < INODES; made++, name[0]++) {
        slots[made] = tree_make_name(tree, REQUESTER_NODE, TREE_ROOT, span_of(name));
        if (!slots[made])
            break;
        tree_pin(tree, slots[made]);
    }
    tap_equal(made + 1, INODES, "the tree takes as many inodes as it has room for");
    tap_equal(tree_make_lock(tree, REQUESTER_NODE, LOCK), 0, "one inode too many is refused");
    tree_unpin(tree, slots[0]);
    tap_ok(tree_make_lock(tree, REQUESTER_NODE, LOCK) != 0,
           "an unpinned inode makes room for another");
    tree_drop_unused(tree, tree_find_lock(tree, LOCK));
    for (uint32_t i = 1; i < made; i++)
        tree_unpin(tree, slots[i]);
    tap_equal(tree->inodes.used, 1, "all but the root is given back");
    tap_equal(tree_at(tree, TREE_ROOT)->pins, 1, "only the root's own pin is left");
}

int main(void)
{
    struct tree tree = {.refused.account = 0};
    void *memory = open_tree(&tree);
    test_identity(&tree);
    test_references(&tree);
    test_files(&tree);
    test_full(&tree);
    free(memory);
    return tap_done();
}

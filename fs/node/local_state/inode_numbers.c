/*
 * Computes the st_ino of control files, and of files whose name now belongs to another claim.
 * fs/base/inode_numbers.h assigns a range of numbers to each.
 */
#include "local.h"

uint64_t local__replaced_ino(const struct requests *requests, const struct kernel_inode *file)
{
    return ino_fake(tree_at(&requests->tree, file->parent)->ino,
                    tree_find_file(&requests->tree, file->parent, file->claim));
}

/* Derives the st_ino of a control file from the id of its lock. The numbers repeat after some
 * millions of locks, which does no harm because control files cannot be locked. */
uint64_t local__control_ino(uint64_t lock, enum control control)
{
    return ino_within(INO_CONTROLS, INO_FAKE, lock * CONTROL_COUNT + control);
}

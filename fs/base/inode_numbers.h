/*
 * The inode numbers that stat(2) reports in st_ino. They are limited to 32 bits, because larger
 * numbers make stat(2) and readdir(3) fail in 32-bit programs without large-file support.
 */
#ifndef FS_BASE_INODE_NUMBERS_H
#define FS_BASE_INODE_NUMBERS_H

#include <stdbool.h>
#include <stdint.h>

/* Each kind of inode has its own range of numbers. These are the first numbers of the ranges; each
 * range ends where the next begins. */
#define INO_FOLDED   UINT64_C(0x40000000) /* locks and ordinary files with large IDs */
#define INO_NAMES    UINT64_C(0x80000000) /* files in lock directories */
#define INO_CONTROLS UINT64_C(0xc0000000) /* control files */
/* Files in lock directories that have been replaced: the file's name now refers to another
 * claim. */
#define INO_REPLACED UINT64_C(0xe0000000)
/* Fake inode numbers that are reported for lockfiles while there is no quorum. They keep a program
 * from concluding that a lockfile is still the one that it created. */
#define INO_MASKED UINT64_C(0xf0000000)
#define INO_END    UINT64_C(0xffffffff)

/* Maps `value` into the range from `first` to just below `end`. */
static inline uint64_t ino_within(uint64_t first, uint64_t end, uint64_t value)
{
    return first + value % (end - first);
}

/* Returns the inode number of a lock or ordinary file. Large IDs wrap around, but cannot collide:
 * lock_table__new_inode_id() skips IDs whose inode number is in use. */
static inline uint64_t ino_of_id(uint64_t id)
{
    return id < INO_FOLDED ? id : ino_within(INO_FOLDED, INO_NAMES, id);
}

#endif

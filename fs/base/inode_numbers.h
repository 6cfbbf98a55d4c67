/*
 * The inode numbers that stat(2) reports in st_ino. They are limited to 32 bits, because larger
 * numbers make stat(2) and readdir(3) fail in 32-bit programs without large-file support. Only the
 * fake numbers of ino_fake() are larger.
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
#define INO_FAKE     UINT64_C(0xe0000000) /* the lower half of a fake number */
#define INO_END      UINT64_C(0xffffffff)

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

/*
 * Returns a fake number for the file whose true number is `ino`. It keeps a program that compares
 * inode numbers from concluding that it still has its lock. Each `variant` gives a different one.
 *
 * The kernel remembers the last number that it was given, and shows that in /proc, where the fencer
 * looks for the holders of a file. The upper half therefore contains the true number.
 */
static inline uint64_t ino_fake(uint64_t ino, uint64_t variant)
{
    return ino << 32 | ino_within(INO_FAKE, INO_END, variant);
}

/* Returns the true number of a lockfs file for which the kernel shows the number `shown`. */
static inline uint64_t ino_true(uint64_t shown)
{
    return shown >> 32 ? shown >> 32 : shown;
}

#endif

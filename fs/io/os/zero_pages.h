/*
 * Returns pages that contain only zeros to the kernel.
 *
 * Such a page still reads as zeros afterwards, and the kernel provides a new one when it is written
 * again. So the owner of the memory notices nothing, and it does no harm if the process is killed
 * in between.
 */
#ifndef FS_IO_OS_ZERO_PAGES_H
#define FS_IO_OS_ZERO_PAGES_H

#include <stddef.h>

/* So much memory can be released within about a millisecond. */
enum { ZERO_PAGES_STEP_BYTES = 2 << 20 };

enum zero_pages_kind {
    ZERO_PAGES_PRIVATE, /* private anonymous memory */
    ZERO_PAGES_SHARED,  /* a shared mapping of an in-memory file */
};

/*
 * Examines the whole pages within the first ZERO_PAGES_STEP_BYTES of the `bytes` at `start`, which
 * must be at a page boundary.
 *
 * No other thread or process may write to them during the call, or its write could be lost. Pages
 * that are not in memory are not accessed, so parts of the range may be inaccessible.
 */
void zero_pages_release(char *start, size_t bytes, enum zero_pages_kind kind);

#endif

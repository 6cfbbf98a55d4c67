/* A pointer and a length, for passing byte strings without copying them. */
#ifndef FS_BASE_SPAN_H
#define FS_BASE_SPAN_H

#include <stddef.h>

/* A reference to `len` bytes. The span does not own the bytes, and they need not be
 * NUL-terminated. */
struct span {
    const char *data;
    size_t len;
};

#endif

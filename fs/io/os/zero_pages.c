/* Finds the pages of a mapping that are in memory and contain only zeros, and releases them. */
#include "zero_pages.h"

#include <stdbool.h>
#include <stdint.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <unistd.h>

enum { PAGE_BYTES_MIN = 4096 };

/* The page may contain free slots, which are poisoned, so ASan must not check these reads. */
__attribute__((no_sanitize("address"))) static bool is_zero(const char *page, size_t bytes)
{
    typedef uint64_t __attribute__((may_alias)) word;
    const word *at = (const void *)page;

    for (const word *end = at + bytes / sizeof *at; at < end; at += 4)
        if (at[0] | at[1] | at[2] | at[3])
            return false;
    return true;
}

void zero_pages_release(char *start, size_t bytes, enum zero_pages_kind kind)
{
    const size_t page = (size_t)sysconf(_SC_PAGESIZE);
    const size_t count = MIN(bytes, ZERO_PAGES_STEP_BYTES) / page;
    unsigned char is_resident[ZERO_PAGES_STEP_BYTES / PAGE_BYTES_MIN];

    /* Ask which pages are in memory, because reading any other would allocate it. */
    if (mincore(start, count * page, is_resident) != 0)
        return;
    for (size_t begin = 0, end = 0; begin < count; begin = ++end) {
        while (end < count && is_resident[end] & 1 && is_zero(start + end * page, page))
            end++;
        /* MADV_DONTNEED would only unmap a shared page, and leave it in the file. If the call
         * fails, the pages stay as they are. */
        if (end > begin)
            madvise(start + begin * page, (end - begin) * page,
                    kind == ZERO_PAGES_SHARED ? MADV_REMOVE : MADV_DONTNEED);
    }
}

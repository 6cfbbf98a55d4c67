/*
 * Removes the poison from memory that is unmapped. The ASan of clang 14 and gcc 12 keeps it, and
 * would report valid accesses to whatever is mapped there next. In builds with ASan, the Makefile
 * therefore redirects munmap() to this file.
 */
#include "shadow.h"

#include <stdint.h>
#include <sys/mman.h>
#include <unistd.h>

#include "fs/base/memory.h"

#if HAS_ASAN
int __real_munmap(void *memory, size_t bytes);
int __wrap_munmap(void *memory, size_t bytes);

char *shadow_of(const void *address)
{
    size_t scale, offset;
    __asan_get_shadow_mapping(&scale, &offset);
    return (char *)(((uintptr_t)address >> scale) + offset);
}

/* UNPOISON() would allocate the shadow of the whole range, most of which was never used. So whole
 * pages of the shadow are discarded instead, after which they read as zeros. */
int __wrap_munmap(void *memory, size_t bytes)
{
    const size_t covered = 8 * (size_t)sysconf(_SC_PAGESIZE); /* by one page of the shadow */
    const size_t to_next = -(uintptr_t)memory % covered;
    const size_t head = to_next < bytes ? to_next : bytes;
    const size_t tail = (bytes - head) % covered;

    if (memory && memory != MAP_FAILED) {
        UNPOISON(memory, head);
        madvise(shadow_of((char *)memory + head), (bytes - head - tail) / 8, MADV_DONTNEED);
        UNPOISON((char *)memory + bytes - tail, tail);
    }
    return __real_munmap(memory, bytes);
}
#endif

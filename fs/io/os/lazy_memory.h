/*
 * Allocates memory for large tables that are mostly unused.
 *
 * The kernel accounts for all writable memory of a process, whether it is used or not, and with
 * strict overcommit (vm.overcommit_memory=2) it refuses an allocation that it could not back. Lazy
 * memory is therefore mapped inaccessible, and a SIGSEGV handler makes one chunk at a time
 * accessible when it is first touched.
 */
#ifndef FS_IO_OS_LAZY_MEMORY_H
#define FS_IO_OS_LAZY_MEMORY_H

#include <stdbool.h>
#include <stddef.h>

enum { LAZY_MEMORY_AREAS = 8 };

/*
 * Allocates a zeroed area of lazy memory, or returns NULL and sets errno. At most LAZY_MEMORY_AREAS
 * areas can exist at a time. A forked child gets a private copy as usual, which is lazy too.
 *
 * The first access to a chunk must come from a thread that does not block SIGSEGV. It must not come
 * from a system call, which would fail with EFAULT. Faults outside lazy memory still terminate the
 * process. CONTRIBUTING.md says how to use gdb with these faults.
 */
void *lazy_memory_alloc(size_t bytes);
/* Frees the area that contains `address`. NULL is allowed. */
void lazy_memory_free(const void *address);
/* Sets the function that is called when the kernel has no memory for a chunk. It runs inside the
 * faulting access, and must terminate the process. The default is abort(3). */
void lazy_memory_on_refusal(void (*refused)(void));
/* Returns to the kernel all chunks that lie entirely within the range. Afterwards they read as
 * zeros and are lazy again. Does nothing if the range is not lazy memory. Any thread may call
 * this. */
void lazy_memory_forget(void *start, size_t bytes);
/* Returns pages of zeros to the kernel (zero_pages.h), from the next part of all areas that has
 * been accessed. `*position` must start at 0, and is advanced. Returns false if no part was left.
 * No other thread may write to lazy memory during the call. */
bool lazy_memory_release_zeros(size_t *position);

#endif

/*
 * Memory that can be restored to a saved state, at a cost proportional to the number of pages ever
 * changed. The memory is made read-only, and a SIGSEGV handler saves each page before its first
 * change. For that reason, system calls cannot write to it, and only one thread may.
 */
#ifndef TESTS_REWINDABLE_H
#define TESTS_REWINDABLE_H

#include <stddef.h>

struct rewindable;

/* Allocates whole zeroed pages. They come from the heap, so that LeakSanitizer finds the pointers
 * in them. */
void *rewindable_alloc(size_t bytes);
/* Saves the current contents of `memory`. It must come from rewindable_alloc() or mmap(), and must
 * never be freed afterwards. */
struct rewindable *rewindable_begin(void *memory, size_t bytes);
void rewindable_rewind(const struct rewindable *rewindable);

#endif

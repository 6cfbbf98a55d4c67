/* Copies memory without ASan's checks. */
#include "unchecked.h"

#include <string.h>

#include "raft/poison.h"

#if HAS_ASAN
typedef char block __attribute__((vector_size(16), aligned(1), may_alias));

/* ASan checks memcpy() even in this function. `volatile` keeps the compiler from calling it. */
__attribute__((no_sanitize("address", "undefined"))) void *
unchecked_copy(void *to, const void *from, size_t bytes)
{
    size_t at = 0;
    for (; at + sizeof(block) <= bytes; at += sizeof(block))
        *(volatile block *)((char *)to + at) = *(const block *)((const char *)from + at);
    for (; at < bytes; at++)
        ((volatile char *)to)[at] = ((const char *)from)[at];
    return to;
}
#else
void *unchecked_copy(void *to, const void *from, size_t bytes)
{
    return memcpy(to, from, bytes);
}
#endif

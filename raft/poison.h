/*
 * Tells AddressSanitizer (ASan) which parts of a block of memory are not in use, so that it reports
 * any access to them. In other builds, these macros do nothing. See tests/README.md.
 *
 * The containers of fs/base/ use this header too. It is here because raft/ includes nothing else.
 */
#ifndef RAFT_POISON_H
#define RAFT_POISON_H

#include <stddef.h>

#if defined(__SANITIZE_ADDRESS__)
#define HAS_ASAN 1
#elif defined(__has_feature)
#if __has_feature(address_sanitizer)
#define HAS_ASAN 1
#endif
#endif
#ifndef HAS_ASAN
#define HAS_ASAN 0
#endif

#if HAS_ASAN
#include <sanitizer/asan_interface.h>
/* ASan works on aligned groups of 8 bytes. Where a range covers a part of such a group, more bytes
 * may stay accessible than were asked for, but never fewer. */
#define POISON(at, bytes)     __asan_poison_memory_region(at, bytes)
#define UNPOISON(at, bytes)   __asan_unpoison_memory_region(at, bytes)
#define HAS_POISON(at, bytes) (__asan_region_is_poisoned(at, bytes) != NULL)
#else
#define POISON(at, bytes)   ((void)(at), (void)(bytes))
#define UNPOISON(at, bytes) ((void)(at), (void)(bytes))
#endif

#endif

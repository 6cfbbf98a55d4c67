/*
 * Memory that can be restored to a saved state. It is write-protected, and a SIGSEGV handler saves
 * each page before its first change.
 */
#include "rewindable.h"

#include <assert.h>
#include <signal.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "fs/io/os/shadow.h"
#include "raft/poison.h"
#include "unchecked.h"

struct rewindable {
    char *memory;
    char *saved; /* original content of each changed page, at the same offset */
    size_t bytes;
    struct rewindable *next;
    /* Under ASan, the poison is rewound too. The first and the last page of the shadow also
     * describe other memory, so our parts of them are copied instead of protected. */
    struct rewindable *shadow;
    struct edge {
        char *at, *saved;
        size_t bytes;
    } edges[2];
    size_t changed_count;
    size_t changed[]; /* offsets of the changed pages */
};

static struct rewindable *first;
static struct sigaction former_action;
static size_t page_bytes;

void *rewindable_alloc(size_t bytes)
{
    const size_t page = (size_t)sysconf(_SC_PAGESIZE);
    void *memory = aligned_alloc(page, (bytes + page - 1) / page * page);
    assert(memory);
    return memset(memory, 0, bytes);
}

static void save_page(int number, siginfo_t *info, void *context)
{
    (void)context;
    for (struct rewindable *it = first; it; it = it->next) {
        const size_t offset = ((uintptr_t)info->si_addr - (uintptr_t)it->memory) & -page_bytes;
        if (offset >= it->bytes)
            continue;
        unchecked_copy(it->saved + offset, it->memory + offset, page_bytes);
        it->changed[it->changed_count++] = offset;
        if (mprotect(it->memory + offset, page_bytes, PROT_READ | PROT_WRITE) != 0)
            abort();
        return;
    }
    /* Any other fault is a real bug. Restore the previous handler, so that the sanitizer reports
     * the fault when it recurs on return. */
    sigaction(number, &former_action, NULL);
}

static struct rewindable *protect(void *memory, size_t bytes)
{
    if (!first) {
        const struct sigaction action = {.sa_sigaction = save_page,
                                         .sa_flags = SA_SIGINFO | SA_ONSTACK};
        page_bytes = (size_t)sysconf(_SC_PAGESIZE);
        sigaction(SIGSEGV, &action, &former_action);
    }
    struct rewindable *it = malloc(sizeof *it + (bytes / page_bytes + 1) * sizeof *it->changed);
    char *saved = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    assert(it && saved != MAP_FAILED);
    *it = (struct rewindable){.memory = memory, .saved = saved, .bytes = bytes, .next = first};
    first = it;
    if (mprotect(memory, bytes, PROT_READ) != 0)
        abort();
    return it;
}

struct rewindable *rewindable_begin(void *memory, size_t bytes)
{
    struct rewindable *it = protect(memory, bytes);
#if HAS_ASAN
    char *start = shadow_of(memory), *end = shadow_of((char *)memory + bytes);
    const size_t all = (size_t)(end - start), to_next = -(uintptr_t)start % page_bytes;
    const size_t head = to_next < all ? to_next : all, tail = (all - head) % page_bytes;
    it->edges[0] = (struct edge){start, unchecked_copy(malloc(head), start, head), head};
    it->edges[1] = (struct edge){end - tail, unchecked_copy(malloc(tail), end - tail, tail), tail};
    if (head + tail < all)
        it->shadow = protect(start + head, all - head - tail);
#endif
    return it;
}

void rewindable_rewind(const struct rewindable *rewindable)
{
    if (rewindable->shadow)
        rewindable_rewind(rewindable->shadow);
    for (const struct edge *edge = rewindable->edges; edge < rewindable->edges + 2; edge++)
        if (edge->bytes)
            unchecked_copy(edge->at, edge->saved, edge->bytes);
    for (size_t i = 0; i < rewindable->changed_count; i++) {
        const size_t offset = rewindable->changed[i];
        unchecked_copy(rewindable->memory + offset, rewindable->saved + offset, page_bytes);
    }
}

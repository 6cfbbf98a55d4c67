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

struct rewindable {
    char *memory;
    char *saved; /* original content of each changed page, at the same offset */
    size_t bytes;
    struct rewindable *next;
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
        memcpy(it->saved + offset, it->memory + offset, page_bytes);
        it->changed[it->changed_count++] = offset;
        if (mprotect(it->memory + offset, page_bytes, PROT_READ | PROT_WRITE) != 0)
            abort();
        return;
    }
    /* Any other fault is a real bug. Restore the previous handler, so that the sanitizer reports
     * the fault when it recurs on return. */
    sigaction(number, &former_action, NULL);
}

struct rewindable *rewindable_begin(void *memory, size_t bytes)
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

void rewindable_rewind(const struct rewindable *rewindable)
{
    for (size_t i = 0; i < rewindable->changed_count; i++) {
        const size_t offset = rewindable->changed[i];
        memcpy(rewindable->memory + offset, rewindable->saved + offset, page_bytes);
    }
}

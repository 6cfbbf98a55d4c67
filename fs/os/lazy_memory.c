/* See lazy_memory.h. MAP_NORESERVE does not help, since strict overcommit ignores it, and a shared
 * mapping would be shared with the child that writes a snapshot. */
#include "lazy_memory.h"

#include <signal.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>

/* The kernel keeps a record for each accessible piece between others, up to vm.max_map_count of
 * them, 65,530 by default. */
enum { PIECE_BYTES = 256 << 10 };

/* While the kernel frees pages, no other thread can make a piece accessible. */
enum { FREED_AT_A_TIME_BYTES = 4 << 20 };

static char *memory;
static size_t memory_bytes;
static void (*on_refused)(void);

static void on_fault(int number, siginfo_t *info, void *context)
{
    const size_t offset = (size_t)((uintptr_t)info->si_addr - (uintptr_t)memory);
    (void)context;

    if (info->si_code != SEGV_ACCERR || offset >= memory_bytes) {
        signal(number, SIG_DFL); /* the access happens again, and ends the process */
        return;
    }
    if (mprotect(memory + offset / PIECE_BYTES * PIECE_BYTES, PIECE_BYTES,
                 PROT_READ | PROT_WRITE) != 0) {
        on_refused();
        abort();
    }
}

void *lazy_memory_take(size_t bytes, void (*refused)(void))
{
    const struct sigaction action = {.sa_sigaction = on_fault, .sa_flags = SA_SIGINFO};
    const size_t whole = (bytes + PIECE_BYTES - 1) / PIECE_BYTES * PIECE_BYTES;
    void *taken = mmap(NULL, whole, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

    if (taken == MAP_FAILED)
        return NULL;
    memory = taken;
    memory_bytes = whole;
    on_refused = refused;
    sigaction(SIGSEGV, &action, NULL);
    return memory;
}

void lazy_memory_forget(void *start, size_t bytes)
{
    const uintptr_t offset = (uintptr_t)start - (uintptr_t)memory;
    if (offset >= memory_bytes)
        return;
    size_t at = (offset + PIECE_BYTES - 1) / PIECE_BYTES * PIECE_BYTES;
    const size_t end = (offset + bytes) / PIECE_BYTES * PIECE_BYTES;
    for (size_t next; at < end; at = next) {
        next = end - at > FREED_AT_A_TIME_BYTES ? at + FREED_AT_A_TIME_BYTES : end;
        /* The mapping is replaced, since the kernel keeps charging for one that was once
         * accessible. */
        if (mmap(memory + at, next - at, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED, -1,
                 0) == MAP_FAILED) {
            on_refused();
            abort();
        }
    }
}

void lazy_memory_give_back(void)
{
    signal(SIGSEGV, SIG_DFL);
    munmap(memory, memory_bytes);
    memory_bytes = 0;
}

/*
 * Lazy memory is mapped with PROT_NONE, and a SIGSEGV handler makes each chunk accessible on first
 * use, so that the kernel accounts only for the chunks in use.
 *
 * Simpler methods do not work. Strict overcommit ignores MAP_NORESERVE, and a shared mapping would
 * also be shared with the forked child that writes a snapshot.
 */
#include "lazy_memory.h"

#include <assert.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>

/* The first SMALL_CHUNKS chunks are small, which saves memory on an idle node that touches a few
 * bytes in each of many tables. Later chunks are larger, because each isolated chunk is a separate
 * mapping, and the kernel allows only vm.max_map_count mappings (65,530 by default). */
enum { CHUNK_BYTES = 256 << 10, SMALL_CHUNK_BYTES = 64 << 10, SMALL_CHUNKS = 512 };

/* Memory is freed in steps, because no other thread can make a chunk accessible while the kernel is
 * freeing pages. */
enum { FREED_AT_A_TIME_BYTES = 4 << 20 };

static struct area {
    char *memory;
    size_t bytes;
} areas[LAZY_MEMORY_AREAS];
static atomic_size_t chunks;
static void (*on_refused)(void) = abort;

static struct area *area_of(const void *address)
{
    for (size_t i = 0; i < LAZY_MEMORY_AREAS; i++)
        if ((uintptr_t)address - (uintptr_t)areas[i].memory < areas[i].bytes)
            return &areas[i];
    return NULL;
}

static void on_fault(int number, siginfo_t *info, void *context)
{
    const struct area *area = area_of(info->si_addr);
    (void)context;

    if (info->si_code != SEGV_ACCERR || !area) {
        signal(number, SIG_DFL); /* a real fault: the retried access will terminate the process */
        return;
    }
    const size_t offset = (size_t)((char *)info->si_addr - area->memory);
    const size_t bytes = chunks++ < SMALL_CHUNKS ? SMALL_CHUNK_BYTES : CHUNK_BYTES;
    if (mprotect(area->memory + offset / bytes * bytes, bytes, PROT_READ | PROT_WRITE) != 0) {
        on_refused();
        abort();
    }
}

void lazy_memory_on_refusal(void (*refused)(void))
{
    on_refused = refused;
}

void *lazy_memory_alloc(size_t bytes)
{
    const struct sigaction action = {.sa_sigaction = on_fault, .sa_flags = SA_SIGINFO};
    const size_t whole = (bytes + CHUNK_BYTES - 1) / CHUNK_BYTES * CHUNK_BYTES;
    void *memory = mmap(NULL, whole, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    size_t i = 0;

    if (memory == MAP_FAILED)
        return NULL;
    for (; areas[i].memory; i++)
        assert(i + 1 < LAZY_MEMORY_AREAS);
    areas[i] = (struct area){memory, whole};
    sigaction(SIGSEGV, &action, NULL);
    return memory;
}

void lazy_memory_forget(void *start, size_t bytes)
{
    const struct area *area = area_of(start);
    if (!area)
        return;
    const size_t offset = (size_t)((char *)start - area->memory);
    size_t at = (offset + CHUNK_BYTES - 1) / CHUNK_BYTES * CHUNK_BYTES;
    const size_t end = (offset + bytes) / CHUNK_BYTES * CHUNK_BYTES;
    for (size_t next; at < end; at = next) {
        next = end - at > FREED_AT_A_TIME_BYTES ? at + FREED_AT_A_TIME_BYTES : end;
        /* Replace the mapping instead of only protecting it, because the kernel keeps accounting
         * for a mapping that was once accessible. */
        if (mmap(area->memory + at, next - at, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED,
                 -1, 0) == MAP_FAILED) {
            on_refused();
            abort();
        }
    }
}

void lazy_memory_free(const void *address)
{
    struct area *area = area_of(address);
    if (!area)
        return;
    munmap(area->memory, area->bytes);
    *area = (struct area){NULL, 0};
}

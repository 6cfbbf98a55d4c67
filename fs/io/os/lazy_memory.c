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
#include <sys/param.h>
#include <unistd.h>

#include "zero_pages.h"

/* The first SMALL_CHUNKS chunks are small, which saves memory on an idle node that touches a few
 * bytes in each of many tables. Later chunks are larger, because each isolated chunk is a separate
 * mapping, and the kernel allows only vm.max_map_count mappings (65,530 by default). */
enum { CHUNK_BYTES = 256 << 10, SMALL_CHUNK_BYTES = 32 << 10, SMALL_CHUNKS = 1024 };

/* Memory is freed in steps, because no other thread can make a chunk accessible while the kernel is
 * freeing pages. */
enum { FREED_AT_A_TIME_BYTES = 4 << 20 };

/* The most steps of ZERO_PAGES_STEP_BYTES that an area can have. */
enum { AREA_STEPS = 1 << 14 };

static struct area {
    char *memory;
    size_t bytes;
    /* A bit for each step that was ever accessed. Asking the kernel about all others, which are
     * nearly all, would take many times longer than the rest of the search for zeros. */
    _Atomic uint64_t accessed[AREA_STEPS / 64];
} areas[LAZY_MEMORY_AREAS];
static atomic_size_t chunks;
static size_t small_chunk_bytes; /* SMALL_CHUNK_BYTES, or a page if that is larger */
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
    struct area *area = area_of(info->si_addr);
    (void)context;

    if (info->si_code != SEGV_ACCERR || !area) {
        signal(number, SIG_DFL); /* a real fault: the retried access will terminate the process */
        return;
    }
    const size_t offset = (size_t)((char *)info->si_addr - area->memory);
    const size_t step = offset / ZERO_PAGES_STEP_BYTES;
    area->accessed[step / 64] |= UINT64_C(1) << step % 64;
    const size_t bytes = chunks++ < SMALL_CHUNKS ? small_chunk_bytes : CHUNK_BYTES;
    if (mprotect(area->memory + offset / bytes * bytes, bytes, PROT_READ | PROT_WRITE) != 0) {
        on_refused();
        abort();
    }
}

void lazy_memory_on_refusal(void (*refused)(void))
{
    on_refused = refused;
}

/* Maps inaccessible zeros, at `address` unless that is NULL. Returns MAP_FAILED on failure. */
static void *map(void *address, size_t bytes)
{
    void *memory = mmap(address, bytes, PROT_NONE,
                        MAP_PRIVATE | MAP_ANONYMOUS | (address ? MAP_FIXED : 0), -1, 0);

    /* With transparent huge pages, the kernel would fill up the gaps around the few pages that stay
     * in use after a peak, until each of them took 2 MiB. */
    if (memory != MAP_FAILED)
        madvise(memory, bytes, MADV_NOHUGEPAGE);
    return memory;
}

void *lazy_memory_alloc(size_t bytes)
{
    const struct sigaction action = {.sa_sigaction = on_fault, .sa_flags = SA_SIGINFO};
    const size_t whole = (bytes + CHUNK_BYTES - 1) / CHUNK_BYTES * CHUNK_BYTES;
    void *memory = map(NULL, whole);
    size_t i = 0;

    if (memory == MAP_FAILED)
        return NULL;
    assert(whole / ZERO_PAGES_STEP_BYTES < AREA_STEPS);
    for (; areas[i].memory; i++)
        assert(i + 1 < LAZY_MEMORY_AREAS);
    areas[i] = (struct area){.memory = memory, .bytes = whole};
    small_chunk_bytes = MAX(SMALL_CHUNK_BYTES, (size_t)getpagesize());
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
        if (map(area->memory + at, next - at) == MAP_FAILED) {
            on_refused();
            abort();
        }
    }
}

bool lazy_memory_release_zeros(size_t *position)
{
    for (; *position < (size_t)LAZY_MEMORY_AREAS * AREA_STEPS; ++*position) {
        const struct area *area = &areas[*position / AREA_STEPS];
        const size_t step = *position % AREA_STEPS;
        const size_t offset = step * ZERO_PAGES_STEP_BYTES;
        if (area->accessed[step / 64] >> step % 64 & 1) {
            zero_pages_release(area->memory + offset, area->bytes - offset, ZERO_PAGES_PRIVATE);
            ++*position;
            return true;
        }
    }
    return false;
}

void lazy_memory_free(const void *address)
{
    struct area *area = area_of(address);
    if (!area)
        return;
    munmap(area->memory, area->bytes);
    *area = (struct area){.memory = NULL};
}

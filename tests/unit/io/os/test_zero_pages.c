/* Tests that exactly the pages of zeros are returned to the kernel, by counting pages. */
#include <assert.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "fs/io/os/lazy_memory.h"
#include "fs/io/os/zero_pages.h"
#include "tests/lib/tap.h"

enum { BYTES = 8 << 20, USED_BYTES = 5 << 20 };

static size_t page;

static size_t count_resident(char *memory)
{
    static unsigned char is_resident[BYTES / 4096];
    size_t count = 0;
    const int error = mincore(memory, BYTES, is_resident);

    assert(!error);
    for (size_t i = 0; i < BYTES / page; i++)
        count += is_resident[i] & 1;
    return count;
}

static void release_lazy(char *memory)
{
    size_t steps = 0;

    (void)memory;
    for (size_t position = 0; lazy_memory_release_zeros(&position);)
        steps++;
    tap_equal(steps, USED_BYTES / ZERO_PAGES_STEP_BYTES + 1, "only accessed memory needs steps");
}

static void release_shared(char *memory)
{
    for (size_t at = 0; at < BYTES; at += ZERO_PAGES_STEP_BYTES)
        zero_pages_release(memory + at, BYTES - at, ZERO_PAGES_SHARED);
}

static void test_release(char *memory, const char *kind, void (*release)(char *memory))
{
    /* The last two lie on both sides of the boundary between two steps. */
    const size_t kept[] = {0, 3 * page + 9, 5 * page + 18, 8 * page - 1, (2 << 20) - 1, 2 << 20};
    const size_t count = sizeof kept / sizeof *kept;
    size_t intact = 0;

    memset(memory, 1, USED_BYTES);
    memset(memory, 0, USED_BYTES);
    for (size_t i = 0; i < count; i++)
        memory[kept[i]] = 1;
    tap_ok(count_resident(memory) >= USED_BYTES / page, "zeroed %s pages take memory", kind);
    release(memory);
    tap_equal(count_resident(memory), count, "only the %s pages with a byte in them stay", kind);
    for (size_t i = 0; i < count; i++)
        intact += memory[kept[i]];
    tap_equal(intact, count, "these bytes are intact");
    memory[page] = 2;
    tap_ok(memory[page] == 2 && !memory[page + 1], "a released page can be reused");
}

static bool refuses_huge_pages(const void *address)
{
    FILE *file = fopen("/proc/self/smaps", "re");
    char line[512], start[32];
    bool is_found = false;

    assert(file);
    snprintf(start, sizeof start, "%lx-", (unsigned long)address);
    while (fgets(line, sizeof line, file) && !(is_found && strncmp(line, "VmFlags:", 8) == 0))
        is_found |= strncmp(line, start, strlen(start)) == 0;
    fclose(file);
    return is_found && strstr(line, " nh");
}

int main(void)
{
    const int file = memfd_create("test", MFD_CLOEXEC);

    page = (size_t)sysconf(_SC_PAGESIZE);
    char *lazy = lazy_memory_alloc(BYTES);
    if (!lazy || ftruncate(file, BYTES) != 0)
        return 1;
    char *shared = mmap(NULL, BYTES, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    madvise(shared, BYTES, MADV_NOHUGEPAGE);
    test_release(lazy, "private", release_lazy);
    test_release(shared, "shared", release_shared);
    lazy_memory_forget(lazy, BYTES);
    tap_ok(access("/sys/kernel/mm/transparent_hugepage", F_OK) != 0 || refuses_huge_pages(lazy),
           "the kernel may not fill lazy memory up to huge pages");
    return tap_done();
}

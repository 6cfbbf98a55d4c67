/*
 * Tests memory that the kernel charges to the process only as it is used. It must start as zeros,
 * be private after fork(), and call a handler when the kernel refuses a page. Other faults must
 * kill the process as usual.
 */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "fs/io/os/lazy_memory.h"
#include "fs/node/node.h"
#include "tests/lib/tap.h"

enum { STEP = 100000, EXIT_REFUSED = 7 };
#define BYTES ((size_t)2 << 30)

static void end_refused(void)
{
    _exit(EXIT_REFUSED);
}

static bool holds(const char *memory, char value)
{
    for (size_t at = 0; at < BYTES; at += STEP)
        if (memory[at] != value)
            return false;
    return true;
}

static void fill(char *memory, char value)
{
    for (size_t at = 0; at < BYTES; at += STEP)
        memory[at] = value;
}

static int status_of(void (*body)(char *memory), char *memory)
{
    int status;
    pid_t pid = fork();

    if (pid == 0) {
        body(memory);
        _exit(0);
    }
    return waitpid(pid, &status, 0) == pid ? status : -1;
}

static void change(char *memory)
{
    if (!holds(memory, 'a'))
        _exit(1);
    fill(memory, 'b');
}

static void fill_with_little(char *memory)
{
    setrlimit(RLIMIT_DATA, &(struct rlimit){64 << 20, 64 << 20});
    fill(memory, 'c');
}

/* Forgetting a range discards all of it except the partial chunks at its ends. */
static void test_forget(char *memory)
{
    const size_t third = BYTES / 3;

    fill(memory, 'd');
    lazy_memory_forget(memory + third, third);
    tap_equal(WEXITSTATUS(status_of(fill_with_little, memory)), EXIT_REFUSED,
              "what is forgotten is charged for anew");
    size_t kept = 0;
    size_t zeroed = 0;
    for (size_t at = 0; at < BYTES; at += STEP) {
        kept += memory[at] == 'd';
        zeroed += !memory[at];
    }
    tap_ok(kept + zeroed == BYTES / STEP + 1 && zeroed >= third / STEP - 6 &&
               zeroed <= third / STEP + 1,
           "what is forgotten is zeroed, and nothing else: %zu, %zu", zeroed, kept);
    char other[2] = "x";
    lazy_memory_forget(other, sizeof other);
    tap_ok(other[0] == 'x', "other memory stays as it is");
}

static size_t count_mappings(void)
{
    size_t count = 0;
    FILE *file = fopen("/proc/self/maps", "r");
    if (!file)
        abort();
    for (int c; (c = getc(file)) != EOF;)
        count += c == '\n';
    fclose(file);
    return count;
}

/* Uses a sixteenth of a node's memory with gaps of each size, in a second area. */
static void test_mappings(void)
{
    enum { PARTS = 16, DEFAULT_MAX_MAP_COUNT = 65530 };
    const size_t bytes = node_size(&node_limits_default) / PARTS;
    size_t most = 0;

    for (size_t step = 128 << 10; step <= 1 << 20; step *= 2) {
        char *memory = lazy_memory_alloc(bytes);
        const size_t before = count_mappings();
        for (size_t at = 0; at < bytes; at += step)
            memory[at] = 1;
        const size_t added = count_mappings() - before;
        most = added > most ? added : most;
        lazy_memory_free(memory);
    }
    tap_ok(most > 0 && most * PARTS < DEFAULT_MAX_MAP_COUNT * 3 / 4,
           "scattered use of a node's memory stays below vm.max_map_count: %zu", most * PARTS);
}

static void fault(char *memory)
{
    (void)memory;
    char *other = mmap(NULL, 4096, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    *(volatile char *)other = 1;
}

int main(void)
{
    char *memory = lazy_memory_alloc(BYTES);

    if (!memory)
        return 1;
    lazy_memory_on_refusal(end_refused);
    test_mappings();
    tap_equal(WEXITSTATUS(status_of(fill_with_little, memory)), EXIT_REFUSED,
              "a refused page calls the handler");
    tap_ok(holds(memory, 0), "lazy memory begins with zeros");
    fill(memory, 'a');
    tap_equal(status_of(change, memory), 0, "a child gets a copy of the memory");
    tap_ok(holds(memory, 'a'), "the child's writes do not reach the parent");
    test_forget(memory);
    int status = status_of(fault, memory);
    tap_ok(WIFSIGNALED(status) && WTERMSIG(status) == SIGSEGV, "another fault ends the process");
    lazy_memory_free(memory);
    return tap_done();
}

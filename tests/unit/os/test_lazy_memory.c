/* Memory that is charged as it is used. It begins as zeros, is private after fork(), and calls one
 * handler when a page is refused. Other faults end the process as usual. */
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "fs/os/lazy_memory.h"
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

/* All of a range but the pieces at its ends. */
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

static void fault(char *memory)
{
    (void)memory;
    char *other = mmap(NULL, 4096, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    *(volatile char *)other = 1;
}

int main(void)
{
    char *memory = lazy_memory_take(BYTES, end_refused);

    if (!memory)
        return 1;
    tap_equal(WEXITSTATUS(status_of(fill_with_little, memory)), EXIT_REFUSED,
              "a refused page calls the handler");
    tap_ok(holds(memory, 0), "lazy memory begins with zeros");
    fill(memory, 'a');
    tap_equal(status_of(change, memory), 0, "a child gets a copy of the memory");
    tap_ok(holds(memory, 'a'), "the child's writes do not reach the parent");
    test_forget(memory);
    int status = status_of(fault, memory);
    tap_ok(WIFSIGNALED(status) && WTERMSIG(status) == SIGSEGV, "another fault ends the process");
    lazy_memory_give_back();
    return tap_done();
}

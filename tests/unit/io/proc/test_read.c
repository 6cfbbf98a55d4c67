/* Tests the limits of the search in /proc/PID/fd, and how an interactive shell is recognized. */
#include <signal.h>

#include "fs/io/proc/read_internal.h"
#include "tests/lib/tap.h"

static struct reader reader;

static struct seen_process *begin(void)
{
    facts_clear(&reader.facts);
    reader.facts.pass = 1;
    struct seen_process *process = facts_add_process(&reader.facts, (uint32_t)getpid());
    read_status_now(&reader, process);
    return process;
}

static void test_many_locks(void)
{
    enum { FILES = LIMIT_FINDER_DESCRIPTORS + 100 };
    struct seen_process *process = begin();
    uint32_t kept = 0;

    for (uint32_t fd = 0; fd < FILES; fd++)
        facts_add_descriptor(read_watch_file(&reader, 1 + fd),
                             (struct seen_descriptor){.process = process, .fd = fd});
    read__drop_old_descriptors(&reader);
    for (uint32_t i = 0; i < FILES; i++)
        kept += reader.facts.files[i]->count;
    tap_equal(kept, FILES, "a holder is found for each lock, even beyond its quota of descriptors");
}

/* The first call examines only some of this process's descriptors. */
static void test_unfinished_scan(void)
{
    struct seen_process *process = begin();

    for (int i = 0; i < 100 && dup(STDOUT_FILENO) >= 0; i++)
        ;
    process->is_opaque = true;
    read__descriptors(&reader, process);
    tap_ok(process->is_opaque, "a process may have unknown descriptors until its scan is complete");
    while (!read__descriptors(&reader, process))
        ;
    tap_ok(!process->is_opaque, "a complete scan leaves no descriptor unknown");
}

static void test_interactive(void)
{
    const int signals[] = {SIGTSTP, SIGTTOU, SIGTERM};
    struct proc_stat shell = {.process.pid = 7, .group = 7, .terminal = 1};

    for (size_t i = 0; i < sizeof signals / sizeof *signals; i++)
        shell.ignored_signals |= UINT64_C(1) << (signals[i] - 1);
    tap_ok(proc_is_interactive(&shell),
           "a group leader that ignores a prompt's signals is interactive");
    for (size_t i = 0; i < sizeof signals / sizeof *signals; i++) {
        struct proc_stat script = shell;
        script.ignored_signals ^= UINT64_C(1) << (signals[i] - 1);
        tap_ok(!proc_is_interactive(&script),
               "a script that leaves signal %d alone is not interactive", signals[i]);
    }
}

int main(void)
{
    test_many_locks();
    test_unfinished_scan();
    test_interactive();
    return tap_done();
}

/*
 * Tests that the I/O layer reports the exit of every watched process, but only a few in each
 * iteration of the event loop.
 */
#include "fs/io/mount/exit_watch.h"
#include "tests/lib/tap.h"

/* No process has a number above LIMIT_PID. */
enum { CHILD = LIMIT_PID + 1, SCRIPT, MANY = 8 * LIMIT_HOLDER_STEPS };

static struct watches *watches;
static unsigned reported;

static void watch(uint32_t pid)
{
    watches_add(watches, &(struct process){.pid = pid, .start = 1});
}

static void on_ended(void *context, const struct process *process)
{
    (void)context;
    reported++;
    if (process->pid == SCRIPT)
        watch(CHILD);
}

int main(void)
{
    uv_loop_t loop;
    uv_loop_init(&loop);
    watches_open(&loop, on_ended, NULL, &watches);
    watch(SCRIPT);
    uv_run(&loop, UV_RUN_DEFAULT);
    tap_equal(reported, 2, "a dead process that is added by the report of another is reported too");

    reported = 0;
    for (uint32_t i = 1; i <= MANY; i++)
        watch(SCRIPT + i);
    uv_run(&loop, UV_RUN_NOWAIT);
    tap_ok(reported <= LIMIT_HOLDER_STEPS, "one turn checks a limited number of processes");
    uv_run(&loop, UV_RUN_DEFAULT);
    tap_equal(reported, MANY, "later turns check the others");

    watches_close(watches);
    uv_run(&loop, UV_RUN_DEFAULT);
    uv_loop_close(&loop);
    return tap_done();
}

/* Tests which reads of /proc fs/io/mount/proc_reader.c hands to a helper thread. */
#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "fs/io/mount/proc_reader.h"
#include "fs/io/proc/proc.h"
#include "tests/lib/tap.h"

static void *sleep_on(void *unused)
{
    pause();
    return unused;
}

static uint32_t start_child(bool has_second_thread)
{
    pthread_t thread;
    const pid_t pid = fork();

    if (pid == 0) {
        if (!has_second_thread || pthread_create(&thread, NULL, sleep_on, NULL) == 0)
            raise(SIGSTOP);
        _exit(1);
    }
    if (pid < 0 || waitpid(pid, NULL, WUNTRACED) != pid)
        abort();
    return (uint32_t)pid;
}

static void note_thread(void *data)
{
    *(pthread_t *)data = pthread_self();
}

static bool uses_helper(uint32_t waiting, uint32_t pid)
{
    pthread_t reader = pthread_self();

    proc_reader_set_waiting(waiting);
    if (!proc_run_read(pid, note_thread, &reader, sizeof reader))
        abort();
    return !pthread_equal(reader, pthread_self());
}

int main(void)
{
    const uint32_t single = start_child(false);
    const uint32_t threaded = start_child(true);

    proc_reader_enable();
    tap_ok(!uses_helper(single, single), "a process whose only thread waits is read directly");
    tap_ok(uses_helper(0, single), "a helper thread reads a process that no longer waits");
    tap_ok(uses_helper(threaded, single),
           "a helper thread reads a process while another one waits");
    tap_ok(uses_helper(threaded, threaded), "a helper thread reads a caller that has two threads");
    kill((pid_t)single, SIGKILL);
    kill((pid_t)threaded, SIGKILL);
    while (wait(NULL) > 0)
        continue;
    return tap_done();
}

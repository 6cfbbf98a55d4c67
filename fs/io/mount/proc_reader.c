/*
 * Runs reads of /proc on helper threads, so that the caller can abandon a read that blocks because
 * the target process is in execve(2).
 */
#include "proc_reader.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "fs/io/os/background.h"
#include "fs/io/proc/proc.h"

/* A helper thread. Once started, it runs until the process exits. */
struct reader {
    uv_sem_t wanted;
    uv_mutex_t mutex; /* protects `is_busy` */
    uv_cond_t ended;
    bool is_busy; /* the thread owns `function` and `data` */
    _Atomic uint32_t tid;
    uint32_t pid; /* the process that is being read */
    void (*function)(void *data);
    _Alignas(max_align_t) char data[PROC_READ_BYTES];
};

static struct reader *readers[LIMIT_PROC_READERS];
static size_t readers_count;
static uint32_t own_pid;
static uint32_t waiting_thread;

static void serve(void *argument)
{
    struct reader *reader = argument;

    reader->tid = (uint32_t)syscall(SYS_gettid);
    for (;;) {
        uv_sem_wait(&reader->wanted);
        reader->function(reader->data);
        uv_mutex_lock(&reader->mutex);
        reader->is_busy = false;
        uv_mutex_unlock(&reader->mutex);
        uv_cond_signal(&reader->ended);
    }
}

/* Starts another helper thread. Returns NULL if the limit is reached or the thread cannot be
 * created. */
static struct reader *add_reader(void)
{
    struct reader *reader = readers_count < LIMIT_PROC_READERS ? calloc(1, sizeof *reader) : NULL;
    uv_thread_t thread;

    if (reader && uv_sem_init(&reader->wanted, 0) == 0 && uv_mutex_init(&reader->mutex) == 0 &&
        uv_cond_init(&reader->ended) == 0 && thread_start(&thread, serve, reader) == 0)
        return readers[readers_count++] = reader;
    free(reader);
    return NULL;
}

static bool stays_busy(struct reader *reader, uint64_t wait_ms)
{
    uv_mutex_lock(&reader->mutex);
    if (reader->is_busy && wait_ms)
        (void)uv_cond_timedwait(&reader->ended, &reader->mutex, wait_ms * 1000000);
    const bool is_busy = reader->is_busy;
    uv_mutex_unlock(&reader->mutex);
    return is_busy;
}

static bool sleeps(uint32_t tid, struct proc_status *ret_status)
{
    return proc_read_status(tid, ret_status) == 0 &&
           (ret_status->state == 'D' || ret_status->state == 'S');
}

static bool sleeps_in_exec(uint32_t pid)
{
    struct proc_status status;

    return sleeps(pid, &status) && status.is_in_exec;
}

/* Waits for the helper thread, and returns false if it is stuck. Time in which it is merely waiting
 * for a CPU does not count toward the timeout. Otherwise the worker would fail to identify its
 * callers on a busy machine. */
static bool finishes(struct reader *reader)
{
    struct proc_status status;

    for (uint32_t slept_ms = 0; stays_busy(reader, LIMIT_PROC_CHECK_MS);) {
        if (!sleeps(reader->tid, &status))
            continue;
        slept_ms += LIMIT_PROC_CHECK_MS;
        if (slept_ms >= LIMIT_PROC_WAIT_MS || sleeps_in_exec(reader->pid))
            return !stays_busy(reader, 0);
    }
    return true;
}

/* Whether nothing can hold the kernel's lock for which reads of this process wait. Only its own
 * threads take that lock, so it is free if the only thread is waiting for the worker. A second
 * thread could hold it until the first one returns, as landlock_restrict_self(2) does. */
static bool cannot_block(uint32_t pid)
{
    char path[PROC_PATH_BYTES];
    struct stat threads;

    if (pid == 0 || pid != waiting_thread)
        return false;
    proc_path(pid, "task", path);
    /* That directory has two links, and one more for each thread. */
    return stat(path, &threads) == 0 && threads.st_nlink == 3;
}

static bool run(uint32_t pid, void (*function)(void *data), void *data, size_t size)
{
    struct reader *reader = NULL;
    bool is_any_stuck = false;

    assert(size <= PROC_READ_BYTES);
    if (cannot_block(pid)) {
        function(data);
        return true;
    }
    for (size_t i = readers_count; i-- > 0;) {
        if (!stays_busy(readers[i], 0))
            reader = readers[i];
        else if (readers[i]->pid == pid)
            return false;
        else
            is_any_stuck = true;
    }
    /* Give up at once if the process is asleep in execve(2) and another helper thread is already
     * stuck. That thread shows that such reads block on this kernel, so trying would only tie up
     * one more thread. */
    if (is_any_stuck && sleeps_in_exec(pid))
        return false;
    /* Read on the calling thread if the target is our own process, or if no helper thread is
     * available. The latter may hang, but the supervisor replaces a hung worker, which is safer
     * than a worker that cannot identify any caller. */
    if (pid == own_pid || (!reader && !(reader = add_reader()))) {
        function(data);
        return true;
    }
    reader->pid = pid;
    reader->function = function;
    reader->is_busy = true;
    memcpy(reader->data, data, size);
    uv_sem_post(&reader->wanted);
    if (!finishes(reader))
        return false;
    memcpy(data, reader->data, size);
    return true;
}

void proc_reader_enable(void)
{
    /* After a fork, forget the helper threads, which exist only in the parent. */
    while (own_pid != (uint32_t)getpid() && readers_count > 0)
        free(readers[--readers_count]);
    own_pid = (uint32_t)getpid();
    proc_set_runner(run);
}

void proc_reader_disable(void)
{
    proc_set_runner(NULL);
}

void proc_reader_set_waiting(uint32_t tid)
{
    waiting_thread = tid;
}

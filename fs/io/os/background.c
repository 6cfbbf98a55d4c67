/*
 * Runs blocking tasks on a dedicated thread or on libuv's thread pool, and reports their completion
 * on the event loop.
 */
#include "background.h"

#include <assert.h>
#include <errno.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

struct runner {
    uv_thread_t thread;
    uv_sem_t wanted; /* posted once for each task, and once to stop the thread */
    /* An eventfd through which the thread reports that a task is complete. A uv_async_t is not used
     * because in libuv 1.44 an event loop that has preempted the sending thread spins until that
     * thread runs again. */
    int event;
    uv_poll_t ended;
    atomic_bool closing;
    void (*work)(void *context);
    void (*done)(void *context);
    void *context;
};

static void run(void *argument)
{
    struct runner *runner = argument;

    for (;;) {
        uv_sem_wait(&runner->wanted);
        if (atomic_load(&runner->closing))
            return;
        runner->work(runner->context);
        const ssize_t len = write(runner->event, &(uint64_t){1}, sizeof(uint64_t));
        assert(len > 0);
    }
}

static void on_ended(uv_poll_t *poll, int status, int events)
{
    struct runner *runner = poll->data;
    (void)status;
    (void)events;
    if (read(runner->event, &(uint64_t){0}, sizeof(uint64_t)) < 0)
        return;
    uv_unref((uv_handle_t *)poll);
    runner->done(runner->context);
}

static void free_runner(uv_handle_t *poll)
{
    struct runner *runner = poll->data;
    uv_sem_destroy(&runner->wanted);
    if (runner->event >= 0)
        close(runner->event);
    free(runner);
}

int thread_start(uv_thread_t *ret_thread, void (*run_thread)(void *argument), void *argument)
{
    const uv_thread_options_t options = {.flags = UV_THREAD_HAS_STACK_SIZE,
                                         .stack_size = THREAD_STACK_BYTES};
    sigset_t all, before;

    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    int error = uv_thread_create_ex(ret_thread, &options, run_thread, argument);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    return error;
}

int runner_open(uv_loop_t *loop, void (*work)(void *context), void (*done)(void *context),
                void *context, struct runner **ret_runner)
{
    struct runner *runner = calloc(1, sizeof *runner);
    if (!runner)
        return -ENOMEM;
    runner->work = work;
    runner->done = done;
    runner->context = context;
    int error = uv_sem_init(&runner->wanted, 0);
    if (error) {
        free(runner);
        return error;
    }
    runner->event = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    error = runner->event < 0 ? -errno : uv_poll_init(loop, &runner->ended, runner->event);
    runner->ended.data = runner;
    if (error) {
        free_runner((uv_handle_t *)&runner->ended);
        return error;
    }
    uv_poll_start(&runner->ended, UV_READABLE, on_ended);
    uv_unref((uv_handle_t *)&runner->ended);
    error = thread_start(&runner->thread, run, runner);
    if (error) {
        uv_close((uv_handle_t *)&runner->ended, free_runner);
        return error;
    }
    *ret_runner = runner;
    return 0;
}

void runner_begin(struct runner *runner)
{
    uv_ref((uv_handle_t *)&runner->ended); /* keep the event loop alive until the task is done */
    uv_sem_post(&runner->wanted);
}

void runner_close(struct runner *runner)
{
    if (!runner)
        return;
    atomic_store(&runner->closing, true);
    uv_sem_post(&runner->wanted);
    uv_thread_join(&runner->thread);
    uv_close((uv_handle_t *)&runner->ended, free_runner);
}

/* Tasks on libuv's thread pool */

struct pool_task {
    uv_work_t request;
    uv_loop_t *loop;
    uv_sem_t ended; /* posted when `work` has returned */
    enum { TASK_IDLE, TASK_QUEUED, TASK_CLOSED /* but libuv still owns `request` */ } state;
    void (*work)(void *context);
    void (*done)(void *context);
    void *context;
};

struct pool_task *pool_task_open(uv_loop_t *loop, void (*work)(void *context),
                                 void (*done)(void *context), void *context)
{
    struct pool_task *task = malloc(sizeof *task);

    if (!task)
        return NULL;
    *task = (struct pool_task){
        .request.data = task, .loop = loop, .work = work, .done = done, .context = context};
    if (uv_sem_init(&task->ended, 0) == 0)
        return task;
    free(task);
    return NULL;
}

static void free_task(struct pool_task *task)
{
    uv_sem_destroy(&task->ended);
    free(task);
}

static void run_on_pool(uv_work_t *request)
{
    struct pool_task *task = request->data;

    task->work(task->context);
    uv_sem_post(&task->ended);
}

static void on_task_ended(uv_work_t *request, int status)
{
    struct pool_task *task = request->data;

    if (task->state == TASK_CLOSED) {
        free_task(task);
        return;
    }
    /* Only pool_task_close() cancels requests, and that case is handled above. */
    assert(status == 0);
    uv_sem_wait(&task->ended);
    task->state = TASK_IDLE;
    task->done(task->context);
}

void pool_task_begin(struct pool_task *task)
{
    assert(task->state == TASK_IDLE);
    task->state = TASK_QUEUED;
    const int error = uv_queue_work(task->loop, &task->request, run_on_pool, on_task_ended);
    assert(!error);
}

bool pool_task_close(struct pool_task *task)
{
    if (!task)
        return false;
    if (task->state == TASK_IDLE) {
        free_task(task);
        return false;
    }
    task->state = TASK_CLOSED;
    if (uv_cancel((uv_req_t *)&task->request) == 0)
        return false;
    uv_sem_wait(&task->ended);
    return true;
}

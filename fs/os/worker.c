/*
 * Runs blocking tasks on a dedicated thread or on libuv's thread pool, and reports their completion
 * on the event loop.
 */
#include "worker.h"

#include <assert.h>
#include <errno.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

struct worker {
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
    struct worker *worker = argument;

    for (;;) {
        uv_sem_wait(&worker->wanted);
        if (atomic_load(&worker->closing))
            return;
        worker->work(worker->context);
        const ssize_t len = write(worker->event, &(uint64_t){1}, sizeof(uint64_t));
        assert(len > 0);
    }
}

static void on_ended(uv_poll_t *poll, int status, int events)
{
    struct worker *worker = poll->data;
    (void)status;
    (void)events;
    if (read(worker->event, &(uint64_t){0}, sizeof(uint64_t)) < 0)
        return;
    uv_unref((uv_handle_t *)poll);
    worker->done(worker->context);
}

static void free_worker(uv_handle_t *poll)
{
    struct worker *worker = poll->data;
    uv_sem_destroy(&worker->wanted);
    if (worker->event >= 0)
        close(worker->event);
    free(worker);
}

int worker_thread(uv_thread_t *ret_thread, void (*run_thread)(void *argument), void *argument)
{
    const uv_thread_options_t options = {.flags = UV_THREAD_HAS_STACK_SIZE,
                                         .stack_size = WORKER_STACK_BYTES};
    sigset_t all, before;

    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    int error = uv_thread_create_ex(ret_thread, &options, run_thread, argument);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    return error;
}

int worker_open(uv_loop_t *loop, void (*work)(void *context), void (*done)(void *context),
                void *context, struct worker **ret_worker)
{
    struct worker *worker = calloc(1, sizeof *worker);
    if (!worker)
        return -ENOMEM;
    worker->work = work;
    worker->done = done;
    worker->context = context;
    int error = uv_sem_init(&worker->wanted, 0);
    if (error) {
        free(worker);
        return error;
    }
    worker->event = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    error = worker->event < 0 ? -errno : uv_poll_init(loop, &worker->ended, worker->event);
    worker->ended.data = worker;
    if (error) {
        free_worker((uv_handle_t *)&worker->ended);
        return error;
    }
    uv_poll_start(&worker->ended, UV_READABLE, on_ended);
    uv_unref((uv_handle_t *)&worker->ended);
    error = worker_thread(&worker->thread, run, worker);
    if (error) {
        uv_close((uv_handle_t *)&worker->ended, free_worker);
        return error;
    }
    *ret_worker = worker;
    return 0;
}

void worker_begin(struct worker *worker)
{
    uv_ref((uv_handle_t *)&worker->ended); /* keep the event loop alive until the task is done */
    uv_sem_post(&worker->wanted);
}

void worker_close(struct worker *worker)
{
    if (!worker)
        return;
    atomic_store(&worker->closing, true);
    uv_sem_post(&worker->wanted);
    uv_thread_join(&worker->thread);
    uv_close((uv_handle_t *)&worker->ended, free_worker);
}

/* Tasks on libuv's thread pool */

struct pool_job {
    uv_work_t request;
    uv_loop_t *loop;
    uv_sem_t ended; /* posted when `work` has returned */
    enum { JOB_IDLE, JOB_QUEUED, JOB_CLOSED /* but libuv still owns `request` */ } state;
    void (*work)(void *context);
    void (*done)(void *context);
    void *context;
};

struct pool_job *pool_job_open(uv_loop_t *loop, void (*work)(void *context),
                               void (*done)(void *context), void *context)
{
    struct pool_job *job = malloc(sizeof *job);

    if (!job)
        return NULL;
    *job = (struct pool_job){
        .request.data = job, .loop = loop, .work = work, .done = done, .context = context};
    if (uv_sem_init(&job->ended, 0) == 0)
        return job;
    free(job);
    return NULL;
}

static void free_job(struct pool_job *job)
{
    uv_sem_destroy(&job->ended);
    free(job);
}

static void run_on_pool(uv_work_t *request)
{
    struct pool_job *job = request->data;

    job->work(job->context);
    uv_sem_post(&job->ended);
}

static void on_job_ended(uv_work_t *request, int status)
{
    struct pool_job *job = request->data;

    if (job->state == JOB_CLOSED) {
        free_job(job);
        return;
    }
    /* Only pool_job_close() cancels requests, and that case is handled above. */
    assert(status == 0);
    uv_sem_wait(&job->ended);
    job->state = JOB_IDLE;
    job->done(job->context);
}

void pool_job_begin(struct pool_job *job)
{
    assert(job->state == JOB_IDLE);
    job->state = JOB_QUEUED;
    const int error = uv_queue_work(job->loop, &job->request, run_on_pool, on_job_ended);
    assert(!error);
}

bool pool_job_close(struct pool_job *job)
{
    if (!job)
        return false;
    if (job->state == JOB_IDLE) {
        free_job(job);
        return false;
    }
    job->state = JOB_CLOSED;
    if (uv_cancel((uv_req_t *)&job->request) == 0)
        return false;
    uv_sem_wait(&job->ended);
    return true;
}

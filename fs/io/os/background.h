/*
 * Runs blocking work in the background, so that the event loop does not wait for it. Each object
 * runs one task at a time, either on a dedicated thread or on libuv's thread pool. The pool wakes
 * its thread twice per task. That is too slow for log writes, which every lock acquisition waits
 * for, so they use a dedicated thread.
 */
#ifndef FS_IO_OS_BACKGROUND_H
#define FS_IO_OS_BACKGROUND_H

#include <stdbool.h>
#include <uv.h>

/* The stack size of a thread. With strict overcommit, the default of 8 MiB would be accounted for
 * in full. */
enum { THREAD_STACK_BYTES = 1 << 20 };

/* A runner is a dedicated thread that runs one task each time it is asked to. */
struct runner;

/* Starts a dedicated thread. After each runner_begin(), the thread calls `work(context)`, and then
 * the event loop calls `done(context)`. Returns 0, or a negative errno if no thread or memory is
 * available. */
int runner_open(uv_loop_t *loop, void (*work)(void *context), void (*done)(void *context),
                void *context, struct runner **ret_runner);

/* Runs the task once. The previous run must have finished with its call to `done`. All memory
 * writes that the caller has made so far are visible to `work`. */
void runner_begin(struct runner *runner);

/* Waits for a running task, then stops and frees the thread. `done` is not called again. May be
 * called from `done`. NULL is allowed. */
void runner_close(struct runner *runner);

/* A task that runs on libuv's thread pool, with the same interface as the dedicated thread above.
 * pool_task_open() returns NULL if memory runs out. */
struct pool_task;
struct pool_task *pool_task_open(uv_loop_t *loop, void (*work)(void *context),
                                 void (*done)(void *context), void *context);
void pool_task_begin(struct pool_task *task);

/* Like runner_close(), but work that has not started is cancelled. Returns true if `work` has run
 * and `done` has not been called for it. */
bool pool_task_close(struct pool_task *task);

/* Starts a thread with all signals blocked, because the event loop handles them. Returns 0 or a
 * negative errno. */
int thread_start(uv_thread_t *ret_thread, void (*run_thread)(void *argument), void *argument);

#endif

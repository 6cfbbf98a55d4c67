/*
 * Detects the exit of processes, with pidfds where descriptors can be spared, and otherwise by
 * checking them from a timer.
 */
#include "exit_watch.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#include "fs/io/os/compat.h"
#include "process.h"

enum { LOOK_EVERY_MS = 1000, BUCKETS = 4096 };

struct watch {
    struct watches *owner;
    struct watch *next; /* next watch in the same hash bucket */
    struct process process;
    int file; /* a pidfd, or -1 if the timer checks the process */
    uv_poll_t poll;
};

struct watches {
    uv_timer_t timer;
    watch_handler *handler;
    void *context;
    struct watch *buckets[BUCKETS]; /* hashed by PID */
    /* A timer scans the buckets to check the processes that have no pidfd. `next_bucket` is where
     * the current pass continues, and `next_pass` says when another pass is needed. */
    size_t next_bucket;
    enum next_pass { PASS_NEVER, PASS_LATER, PASS_AT_ONCE } next_pass;
};

int watches_open(uv_loop_t *loop, watch_handler *handler, void *context,
                 struct watches **ret_watches)
{
    struct watches *watches = calloc(1, sizeof *watches);
    if (watches == NULL)
        return -ENOMEM;
    watches->handler = handler;
    watches->context = context;
    uv_timer_init(loop, &watches->timer);
    watches->timer.data = watches;
    *ret_watches = watches;
    return 0;
}

static void free_watch(uv_handle_t *handle)
{
    struct watch *watch = handle->data;
    close(watch->file);
    free(watch);
}

static void drop(struct watch *watch)
{
    if (watch->file >= 0)
        uv_close((uv_handle_t *)&watch->poll, free_watch);
    else
        free(watch);
}

static struct watch **bucket_of(struct watches *watches, const struct process *process)
{
    return &watches->buckets[process->pid % BUCKETS];
}

static void unlink_watch(struct watch *watch)
{
    struct watch **place = bucket_of(watch->owner, &watch->process);
    while (*place != watch)
        place = &(*place)->next;
    *place = watch->next;
}

static void ended(struct watch *watch)
{
    struct watches *watches = watch->owner;
    struct process process = watch->process;
    unlink_watch(watch);
    drop(watch);
    watches->handler(watches->context, &process);
}

static void on_pidfd(uv_poll_t *poll, int status, int events)
{
    (void)status;
    (void)events;
    ended(poll->data);
}

static void want_pass(struct watches *watches, enum next_pass pass)
{
    if (watches->next_pass < pass)
        watches->next_pass = pass;
}

/* Checks the processes in one bucket that have no pidfd, and returns their number. The handler may
 * add watches to any bucket in the meantime. */
static size_t check_bucket(struct watches *watches, struct watch *watch)
{
    size_t checked = 0;
    for (struct watch *next; watch != NULL; watch = next) {
        next = watch->next;
        if (watch->file >= 0)
            continue;
        checked++;
        if (process_alive(watch->process.pid, watch->process.start))
            want_pass(watches, PASS_LATER);
        else
            ended(watch);
    }
    return checked;
}

/* Checks whether the processes that have no pidfd have exited. A long pass over the buckets is
 * split over several timer calls, so that the event loop can serve peers and callers in between
 * (rule C28). */
static void on_timer(uv_timer_t *timer)
{
    struct watches *watches = timer->data;
    if (watches->next_bucket == 0)
        watches->next_pass = PASS_NEVER;
    for (size_t checked = 0; checked < LIMIT_HOLDER_STEPS && watches->next_bucket < BUCKETS;)
        checked += check_bucket(watches, watches->buckets[watches->next_bucket++]);
    watches->next_bucket %= BUCKETS;
    if (watches->next_bucket != 0 || watches->next_pass == PASS_AT_ONCE)
        uv_timer_start(timer, on_timer, 1, 0);
    else if (watches->next_pass == PASS_LATER)
        uv_timer_start(timer, on_timer, LOOK_EVERY_MS, 0);
}

static bool is_watched(struct watches *watches, const struct process *process)
{
    for (const struct watch *watch = *bucket_of(watches, process); watch; watch = watch->next)
        if (watch->process.pid == process->pid && watch->process.start == process->start)
            return true;
    return false;
}

int watches_add(struct watches *watches, const struct process *process)
{
    if (is_watched(watches, process))
        return 0;
    struct watch *watch = calloc(1, sizeof *watch);
    if (watch == NULL)
        return -ENOMEM;
    watch->owner = watches;
    watch->process = *process;
    watch->file = sys_pidfd_open((pid_t)process->pid, 0);
    /* Check the start time after opening the pidfd, in case the process has exited and its PID was
     * reused. */
    const bool lives = process_alive(process->pid, process->start);
    if (watch->file >= 0 && !(lives && process_may_keep_open(watch->file))) {
        close(watch->file);
        watch->file = -1;
    }
    watch->next = *bucket_of(watches, process);
    *bucket_of(watches, process) = watch;
    if (watch->file < 0) {
        /* Without a pidfd the timer checks the process: periodically, or at once if it has ended.
         */
        want_pass(watches, lives ? PASS_LATER : PASS_AT_ONCE);
        if (!lives || !uv_is_active((uv_handle_t *)&watches->timer))
            uv_timer_start(&watches->timer, on_timer, 0, 0);
        return 0;
    }
    uv_poll_init(watches->timer.loop, &watch->poll, watch->file);
    watch->poll.data = watch;
    int error = uv_poll_start(&watch->poll, UV_READABLE, on_pidfd);
    assert(error == 0);
    return 0;
}

static void free_watches(uv_handle_t *handle)
{
    free(handle->data);
}

void watches_close(struct watches *watches)
{
    if (watches == NULL)
        return;
    for (size_t i = 0; i < BUCKETS; i++) {
        while (watches->buckets[i] != NULL) {
            struct watch *watch = watches->buckets[i];
            watches->buckets[i] = watch->next;
            drop(watch);
        }
    }
    uv_close((uv_handle_t *)&watches->timer, free_watches);
}

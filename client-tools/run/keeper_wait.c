/*
 * A thread that runs while the keeper (the child of `lockfs run` that takes the locks) is blocked
 * in flock(2). It releases the locks already held if the wait takes too long, and detects that the
 * awaited lock is held by an ancestor of `run`.
 */
#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <sys/eventfd.h>
#include <sys/file.h>
#include <sys/ioctl.h>
#include <sys/param.h>

#include "client-tools/control/nesting.h"
#include "keeper_internal.h"

/* Tell the user that an ancestor holds the lock only after this many checks. This avoids a needless
 * message when a script starts its successor in the background and then exits. */
#define REPORT_AFTER_CHECKS 10
#define NESTING_WAITS       "waiting for a process that started this command to release the lock"

struct wait {
    const struct watch *watch;
    const char *path;
    struct held_locks *held_locks;
    struct nesting nesting;
    uint64_t checks; /* how many checks have found an ancestor holding the lock */
    int over;        /* an eventfd, which is written when the wait is over */
    pthread_t thread;
};

static struct wait present;

void keeper__give_up(const struct watch *watch, struct held_locks *held_locks)
{
    uint64_t token;

    while (held_locks->count > 0) {
        const int lock = held_locks->locks[--held_locks->count];
        /* A descriptor whose claim was lost cannot be locked again, so `run` has to start over. */
        if (ioctl(lock, LOCKFS_IOC_TOKEN, &token) != 0 && errno == ESTALE)
            keeper__begin_again(watch);
        flock(lock, LOCK_UN);
    }
}

static struct nesting nesting_of(const struct watch *watch, const struct keeper_request *request)
{
    const bool is_shared = (request->flock_operation & LOCK_SH) != 0;

    return (struct nesting){
        .fd = watch->lock, .flags = is_shared ? LOCKFS_NESTING_SHARED : 0, .process = watch->run};
}

void keeper__declare(const struct watch *watch, const struct keeper_request *request)
{
    const struct nesting nesting = nesting_of(watch, request);

    nesting_declare(&nesting);
}

/* Checks whether an ancestor process holds the requested lock, and exits if waiting for it would
 * deadlock. Returns the time of the next check, or INT64_MAX if no more are needed. */
static int64_t check_nesting(struct wait *wait)
{
    struct keeper_message message = {.type = KEEPER_WAITS, .lock = wait->watch->number};
    const enum nesting_verdict verdict = nesting_check(&wait->nesting);

    if (verdict == NESTING_ENDLESS) {
        message.type = KEEPER_ENDLESS;
        fail(&message.failure, EXIT_USAGE, "%s: " NESTING_HELD, wait->path);
        exit_with(wait->watch, &message);
    }
    if (verdict == NESTING_BLOCKED && ++wait->checks == REPORT_AFTER_CHECKS) {
        fail(&message.failure, EXIT_NOT_ACQUIRED, "%s: " NESTING_WAITS, wait->path);
        notify_run(wait->watch->socket, &message);
    }
    return verdict == NESTING_NONE ? INT64_MAX : now_ms() + NESTING_CHECK_MS;
}

static void *monitor(void *context)
{
    struct wait *wait = context;
    struct pollfd over = {.fd = wait->over, .events = POLLIN};
    int64_t check_ms = now_ms() + NESTING_CHECK_MS;
    int64_t end_ms = wait->held_locks->end_ms;

    while (poll(&over, 1, timeout_until(MIN(check_ms, end_ms))) <= 0) {
        if (now_ms() >= end_ms) {
            keeper__give_up(wait->watch, wait->held_locks);
            end_ms = INT64_MAX;
        }
        if (now_ms() >= check_ms)
            check_ms = check_nesting(wait);
    }
    return NULL;
}

bool keeper__start_monitor(const struct watch *watch, const struct keeper_request *request,
                           struct held_locks *held_locks)
{
    present = (struct wait){.watch = watch,
                            .path = request->path,
                            .held_locks = held_locks,
                            .nesting = nesting_of(watch, request),
                            .over = eventfd(0, EFD_CLOEXEC)};
    return present.over >= 0 && pthread_create(&present.thread, NULL, monitor, &present) == 0;
}

void keeper__stop_monitor(void)
{
    eventfd_write(present.over, 1);
    pthread_join(present.thread, NULL);
    close(present.over);
}

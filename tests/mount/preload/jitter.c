/*
 * LD_PRELOAD: imitates a busy machine, to expose races in tests. A thread that wakes up, or wakes
 * another one, is often delayed by up to $JITTER milliseconds. After each delay the thread runs
 * undisturbed for a while, so that it still makes progress.
 */
#include <dlfcn.h>
#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum { NS_PER_MS = 1000000, NS_PER_S = 1000000000 };
enum { LATE_ONE_IN = 3, HALVINGS = 8, REST_PER_DELAY = 2 };

static uint64_t late_max_ns;

__attribute__((constructor)) static void begin(void)
{
    const char *const ms = getenv("JITTER");
    late_max_ns = ms ? strtoull(ms, NULL, 10) * NS_PER_MS : 0;
}

static uint64_t now_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * NS_PER_S + (uint64_t)now.tv_nsec;
}

/* Sometimes sleeps, using the clock's low bits as a random number. The length is the maximum halved
 * a random number of times, because short delays cost less test time. */
static void maybe_late(void)
{
    static _Thread_local uint64_t rests_until_ns;
    const uint64_t woke_ns = now_ns();
    const uint64_t choice = (woke_ns * UINT64_C(0x9e3779b97f4a7c15)) >> 32;
    if (woke_ns < rests_until_ns || choice % LATE_ONE_IN)
        return;
    const uint64_t ns = late_max_ns >> (choice >> 16) % HALVINGS;
    rests_until_ns = woke_ns + ns + ns * REST_PER_DELAY;
    const int error = errno;
    nanosleep(&(struct timespec){(time_t)(ns / NS_PER_S), (long)(ns % NS_PER_S)}, NULL);
    errno = error;
}

#define LATE_AFTER(type, name, parameters, arguments)                                              \
    type name parameters                                                                           \
    {                                                                                              \
        static __typeof__(name) *real;                                                             \
        if (!real)                                                                                 \
            *(void **)&real = dlsym(RTLD_NEXT, #name);                                             \
        const type result = real arguments;                                                        \
        maybe_late();                                                                              \
        return result;                                                                             \
    }

LATE_AFTER(int, epoll_wait, (int fd, struct epoll_event *events, int count, int ms),
           (fd, events, count, ms))
LATE_AFTER(int, epoll_pwait,
           (int fd, struct epoll_event *events, int count, int ms, const sigset_t *mask),
           (fd, events, count, ms, mask))
LATE_AFTER(int, poll, (struct pollfd * fds, nfds_t count, int ms), (fds, count, ms))
/* With _FORTIFY_SOURCE, programs call this for poll(2). */
int __poll_chk(struct pollfd *fds, nfds_t count, int ms, size_t size); /* NOLINT */
LATE_AFTER(int, __poll_chk, (struct pollfd * fds, nfds_t count, int ms, size_t size),
           (fds, count, ms, size))
LATE_AFTER(int, ppoll,
           (struct pollfd * fds, nfds_t count, const struct timespec *time, const sigset_t *mask),
           (fds, count, time, mask))
LATE_AFTER(ssize_t, read, (int fd, void *bytes, size_t size), (fd, bytes, size))
LATE_AFTER(ssize_t, recv, (int fd, void *bytes, size_t size, int flags), (fd, bytes, size, flags))
LATE_AFTER(pid_t, waitpid, (pid_t pid, int *status, int options), (pid, status, options))
LATE_AFTER(int, sem_wait, (sem_t * semaphore), (semaphore))
LATE_AFTER(int, pthread_cond_wait, (pthread_cond_t * condition, pthread_mutex_t *mutex),
           (condition, mutex))
LATE_AFTER(ssize_t, write, (int fd, const void *bytes, size_t size), (fd, bytes, size))
LATE_AFTER(ssize_t, writev, (int fd, const struct iovec *parts, int count), (fd, parts, count))
LATE_AFTER(pid_t, fork, (void), ())

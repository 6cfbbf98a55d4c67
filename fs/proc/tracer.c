/*
 * Stops and releases the threads of a process by ptrace(2). Unlike SIGSTOP, that is not shown to
 * the parent, is not undone by SIGCONT, and does not outlast the tracer.
 *
 * The kernel keeps all state of the threads: PTRACE_INTERRUPT succeeds only for our own tracees,
 * and PTRACE_GETSIGINFO only for those that have stopped.
 */
#include <errno.h>
#include <setjmp.h>
#include <signal.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <unistd.h>

#include "finder_internal.h"
#include "fs/os/compat.h"

static bool trace(long request, uint32_t tid, uintptr_t data)
{
    return syscall(SYS_ptrace, request, (long)tid, 0L, data) == 0;
}

static sigjmp_buf before_seize;

static void abandon_seize(int signal_number)
{
    siglongjmp(before_seize, signal_number);
}

/* PTRACE_SEIZE waits while the process is in execve(2), which may wait for a filesystem. The kernel
 * restarts the call after any signal handler, so only a jump ends it. False if the time ran out. */
static bool try_to_seize(uint32_t tid)
{
    static const struct itimerval soon = {.it_value.tv_usec = LIMIT_FINDER_RETRY_MS * 1000L};
    static const struct itimerval never;
    sigset_t alarm;

    if (sigsetjmp(before_seize, 1))
        return false;
    sigaction(SIGALRM, &(struct sigaction){.sa_handler = abandon_seize}, NULL);
    sigemptyset(&alarm);
    sigaddset(&alarm, SIGALRM);
    sigprocmask(SIG_UNBLOCK, &alarm, NULL);
    setitimer(ITIMER_REAL, &soon, NULL);
    trace(PTRACE_SEIZE, tid, PTRACE_O_EXITKILL);
    setitimer(ITIMER_REAL, &never, NULL);
    return true;
}

static enum hold stop_thread(uint32_t pid, uint32_t tid)
{
    struct proc_status status;
    siginfo_t info;

    if (trace(PTRACE_GETSIGINFO, tid, (uintptr_t)&info))
        return HOLD_STOPPED;
    if (trace(PTRACE_INTERRUPT, tid, 0)) {
        if (proc_read_status(tid, &status) != 0 || status.state == 'Z')
            return HOLD_STOPPED;
        return status.state == 'R' ? HOLD_STOPPING : HOLD_ASLEEP;
    }
    /* A tracer may let go between a refusal and the look at its cause. */
    for (int attempt = 0; attempt < 2; attempt++) {
        if (sys_tgkill((pid_t)pid, (pid_t)tid, 0) != 0 && errno == ESRCH)
            return HOLD_STOPPING; /* it may have started another thread before it ended */
        const bool is_answered = try_to_seize(tid);
        signal(SIGALRM, SIG_IGN);
        if (trace(PTRACE_INTERRUPT, tid, 0) || proc_read_status(tid, &status) != 0)
            return HOLD_STOPPING;
        if (!is_answered)
            return HOLD_BLOCKED;
        if (status.state == 'Z' || status.state == 'X')
            return HOLD_STOPPED;
        if (status.tracer && proc_read_status(status.tracer, &status) == 0 &&
            proc_is_lockfsd(status.name))
            return HOLD_BORROWED;
    }
    return HOLD_REFUSED;
}

void finder__stop(const struct finder *finder, struct entry *entry)
{
    if (!finder->has_ptrace) {
        entry->hold = HOLD_REFUSED;
        return;
    }
    DIR *threads = proc_list(entry->pid, "task");

    entry->hold = threads || errno == ENOENT || errno == ESRCH ? HOLD_STOPPED : HOLD_BLOCKED;
    /* One execve(2) blocks the attempts for all threads. */
    for (uint32_t tid; proc_next(threads, &tid);) {
        const enum hold hold =
            entry->hold == HOLD_BLOCKED ? HOLD_BLOCKED : stop_thread(entry->pid, tid);
        entry->hold = MAX(entry->hold, hold);
    }
}

void finder__release(const struct finder *finder, struct entry *entry)
{
    siginfo_t info;
    DIR *threads = finder->has_ptrace ? proc_list(entry->pid, "task") : NULL;
    bool is_free = !finder->has_ptrace || threads || errno == ENOENT || errno == ESRCH;

    for (uint32_t tid; proc_next(threads, &tid);) {
        const bool is_stopped = trace(PTRACE_GETSIGINFO, tid, (uintptr_t)&info);
        /* A thread that has stopped on the way to a signal gets that signal from its tracer. */
        if (is_stopped)
            trace(PTRACE_DETACH, tid, info.si_code >> 8 == PTRACE_EVENT_STOP ? 0 : info.si_signo);
        /* A listing can skip threads while others end, so only one without a tracee is the last. */
        if (is_stopped || trace(PTRACE_INTERRUPT, tid, 0))
            is_free = false;
    }
    entry->hold = is_free ? HOLD_NONE : HOLD_STOPPING;
}

bool finder__signal(const struct finder *finder, const struct fence *fence, struct entry *entry,
                    int signal_number)
{
    /* The process is read after pidfd_open(2), so a reused number never gets the signal. */
    const int pidfd = sys_pidfd_open(entry->pid, 0);
    const bool is_sent = finder__read(finder, entry) && finder__users_may_signal(fence, entry) &&
                         (pidfd >= 0 ? sys_pidfd_send_signal(pidfd, signal_number)
                                     : kill((pid_t)entry->pid, signal_number)) == 0;

    if (pidfd >= 0)
        close(pidfd);
    return is_sent;
}

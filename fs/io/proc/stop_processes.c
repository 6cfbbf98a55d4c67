/*
 * Pauses and resumes the threads of a process with ptrace(2). Unlike SIGSTOP, a ptrace stop is
 * invisible to the parent, cannot be undone by SIGCONT, and does not outlive the tracer.
 *
 * No per-thread state is kept here, because the kernel can be asked: PTRACE_INTERRUPT succeeds only
 * for our own tracees, and PTRACE_GETSIGINFO only for those that have stopped.
 */
#include <errno.h>
#include <setjmp.h>
#include <signal.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <unistd.h>

#include "finder_internal.h"
#include "fs/io/os/compat.h"

static bool trace(long request, uint32_t tid, uintptr_t data)
{
    return syscall(SYS_ptrace, request, (long)tid, 0L, data) == 0;
}

static sigjmp_buf before_seize;

static void abandon_seize(int signal_number)
{
    siglongjmp(before_seize, signal_number);
}

/* Tries to attach to a thread, and returns false on timeout. PTRACE_SEIZE blocks while the process
 * is in execve(2), which may itself be waiting for a filesystem. The kernel restarts the call after
 * a signal handler returns, so the handler has to leave it by siglongjmp(3). */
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
    /* Try twice, because another tracer may detach between our failed attempt and our check of why
     * it failed. */
    for (int attempt = 0; attempt < 2; attempt++) {
        if (sys_tgkill((pid_t)pid, (pid_t)tid, 0) != 0 && errno == ESRCH)
            /* The thread has exited, but may have started another one first. */
            return HOLD_STOPPING;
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
            return HOLD_BY_OTHER;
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
    /* If execve(2) blocks attaching to one thread, it blocks all of them, so skip the rest. */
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
        /* If the thread stopped while a signal was being delivered, pass that signal on when
         * detaching. */
        if (is_stopped)
            trace(PTRACE_DETACH, tid, info.si_code >> 8 == PTRACE_EVENT_STOP ? 0 : info.si_signo);
        /* A listing of the threads can miss some of them if others exit meanwhile. The process
         * therefore counts as resumed only after a pass that finds no traced thread. */
        if (is_stopped || trace(PTRACE_INTERRUPT, tid, 0))
            is_free = false;
    }
    entry->hold = is_free ? HOLD_NONE : HOLD_STOPPING;
}

bool finder__signal(const struct finder *finder, const struct fence *fence, struct entry *entry,
                    int signal_number)
{
    /* Verify the process after pidfd_open(2), so that a process that has reused the PID never gets
     * the signal. */
    const int pidfd = sys_pidfd_open(entry->pid, 0);
    const bool is_sent = finder__read(finder, entry) && finder__users_may_signal(fence, entry) &&
                         (pidfd >= 0 ? sys_pidfd_send_signal(pidfd, signal_number)
                                     : kill((pid_t)entry->pid, signal_number)) == 0;

    if (pidfd >= 0)
        close(pidfd);
    return is_sent;
}

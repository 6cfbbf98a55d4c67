/*
 * Pauses, resumes and kills processes. It pauses with ptrace(2). Unlike SIGSTOP, a ptrace stop is
 * invisible to the parent, cannot be undone by SIGCONT, and does not outlive the tracer.
 *
 * No per-thread state is kept here, because the kernel can be asked: PTRACE_INTERRUPT succeeds only
 * for our own tracees, and PTRACE_GETSIGINFO only for those that have stopped.
 */
#include "stop.h"

#include <errno.h>
#include <setjmp.h>
#include <signal.h>
#include <sys/param.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <unistd.h>

#include "fair_queue.h"
#include "fs/base/hash.h"
#include "fs/io/os/clock.h"
#include "fs/io/os/compat.h"
#include "proc.h"

/* Threads */

static bool trace(long request, uint32_t tid, uintptr_t data)
{
    return syscall(SYS_ptrace, request, (long)tid, 0L, data) == 0;
}

/* Collects the news that a traced thread has stopped or exited. Waiting for any child would do the
 * same, but the kernel then walks the list of all traced threads for each piece of news. */
static void collect(uint32_t tid)
{
    waitpid((pid_t)tid, NULL, WNOHANG | __WALL);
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

    if (trace(PTRACE_GETSIGINFO, tid, (uintptr_t)&info)) {
        collect(tid);
        return HOLD_STOPPED;
    }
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
            proc_is_fencer(&status))
            return HOLD_BY_OTHER;
    }
    return HOLD_REFUSED;
}

static enum hold stop_threads(uint32_t pid)
{
    DIR *threads = proc_list(pid, "task");
    enum hold all = HOLD_STOPPED;

    /* Without a descriptor for the list, at least the first thread can be stopped. */
    if (!threads && errno != ENOENT && errno != ESRCH)
        return stop_thread(pid, pid) == HOLD_REFUSED ? HOLD_REFUSED : HOLD_BLOCKED;
    /* If execve(2) blocks attaching to one thread, it blocks all of them, so skip the rest. */
    for (uint32_t tid; proc_next(threads, &tid);) {
        const enum hold one = all == HOLD_BLOCKED ? HOLD_BLOCKED : stop_thread(pid, tid);
        all = MAX(all, one);
    }
    return all;
}

/* Returns whether no thread was traced. A listing of the threads can miss some if others exit
 * meanwhile, so a process counts as resumed only after a call that has found nothing to do. */
static bool release_threads(uint32_t pid)
{
    DIR *threads = proc_list(pid, "task");
    bool is_free = threads || errno == ENOENT || errno == ESRCH;
    siginfo_t info;

    for (uint32_t tid; proc_next(threads, &tid);) {
        if (trace(PTRACE_GETSIGINFO, tid, (uintptr_t)&info))
            /* If the thread stopped while a signal was being delivered, pass that signal on. */
            trace(PTRACE_DETACH, tid, info.si_code >> 8 == PTRACE_EVENT_STOP ? 0 : info.si_signo);
        else if (trace(PTRACE_INTERRUPT, tid, 0))
            collect(tid);
        else
            continue;
        is_free = false;
    }
    return is_free;
}

/* Processes */

static const struct fence of_root;

static bool send_signal(struct stopper *stopper, struct seen_process *process,
                        const struct fence *fence, int number)
{
    /* Verify the process after pidfd_open(2), so that a process that has reused the PID never gets
     * the signal. */
    const pid_t pid = (pid_t)process->process.pid;
    const int pidfd = sys_pidfd_open(pid, 0);
    const bool is_sent =
        read_status_now(stopper->reader, process) && facts_may_stop(fence, process) &&
        (pidfd >= 0 ? sys_pidfd_send_signal(pidfd, number) : kill(pid, number)) == 0;

    if (pidfd >= 0)
        close(pidfd);
    return is_sent;
}

static void set_hold(struct stopper *stopper, struct seen_process *process, enum hold hold)
{
    if (hold == process->stopping.hold)
        return;
    process->stopping.hold = hold;
    process->stopping.next_pass = stopper->reader->facts.pass + 1;
    stopper->changes++;
}

static bool must_be_stopped(const struct seen_process *process)
{
    return process->life == LIFE_ALIVE && !process->stopping.is_killed &&
           (process->stopping.trees[FENCE_PAUSE] || process->stopping.trees[FENCE_KILL]);
}

/* Stops a process that cannot be traced. SIGSTOP would leave it stopped if the fencer died, so this
 * is done only to prepare for SIGKILL. */
static enum hold stop_by_signal(struct stopper *stopper, struct seen_process *process)
{
    const bool had_sigstop = process->stopping.has_sigstop;

    process->stopping.has_sigstop |= send_signal(stopper, process, &of_root, SIGSTOP);
    return had_sigstop && !process->is_on_cpu ? HOLD_ASLEEP : HOLD_STOPPING;
}

static bool stop_process(void *context, struct seen_process *process)
{
    struct stopper *stopper = context;

    /* If the process has changed since it was read, leave it to the next decision. */
    if (!read_is_unchanged(stopper->reader, process))
        return true;
    enum hold hold = stopper->has_ptrace ? stop_threads(process->process.pid) : HOLD_REFUSED;
    if (hold == HOLD_REFUSED && process->stopping.trees[FENCE_KILL])
        hold = stop_by_signal(stopper, process);
    /* Only a process that had already exited is HOLD_STOPPED at the first attempt. */
    if (hold > HOLD_STOPPED && hold <= HOLD_STOPPING && !process->stopped_ms)
        process->stopped_ms = clock_ms();
    set_hold(stopper, process, hold);
    return true;
}

bool stop_processes(struct stopper *stopper, uint64_t limit_ms)
{
    const struct facts *facts = &stopper->reader->facts;
    struct fair_queue running = {.facts = facts};
    struct fair_queue stopping = {.facts = facts};
    struct fair_queue waiting = {.facts = facts};
    bool has_new = false;

    /* Begin at a different process each time, in case the time is never enough for all. */
    const uint64_t first = hash_number(clock_ns()) / 2;
    for (uint32_t i = 0; i < facts->process_count; i++) {
        struct seen_process *process = facts->processes[(first + i) % facts->process_count];
        const enum hold hold = process->stopping.hold;
        if (hold == HOLD_STOPPED || !must_be_stopped(process))
            continue;
        if (hold == HOLD_NONE || (hold == HOLD_REFUSED && process->stopping.trees[FENCE_KILL]))
            fair_queue_add(&running, process);
        else
            fair_queue_add(hold == HOLD_STOPPING ? &stopping : &waiting, process);
        has_new |= hold == HOLD_NONE;
    }
    fair_queue_run(&running, LIMIT_FINDER_STOP_MS, stop_process, stopper);
    fair_queue_run(&stopping, limit_ms, stop_process, stopper);
    fair_queue_run(&waiting, LIMIT_FINDER_RETRY_MS, stop_process, stopper);
    return has_new;
}

bool kill_process(struct stopper *stopper, struct seen_process *process, const struct fence *fence)
{
    if (!process->stopping.is_killed)
        process->stopping.is_killed = send_signal(stopper, process, fence, SIGKILL);
    return process->stopping.is_killed || process->life != LIFE_ALIVE;
}

static bool resume_process(void *context, struct seen_process *process)
{
    struct stopper *stopper = context;
    const uint32_t pid = process->process.pid;
    /* Resuming works by PID, so it must not touch a stopped process that has reused the PID. */
    const struct seen_process *owner = facts_pid(&stopper->reader->facts, pid);
    const bool is_reused = owner && owner != process && owner->stopping.hold;

    if (process->stopping.has_sigstop && !process->stopping.is_killed)
        send_signal(stopper, process, &of_root, SIGCONT);
    process->stopping.has_sigstop = false;
    if (process->life == LIFE_ALIVE && !process->stopping.is_killed)
        process->stopped_ms = 0;
    const bool is_free = is_reused || !stopper->has_ptrace || release_threads(pid);
    set_hold(stopper, process, is_free ? HOLD_NONE : HOLD_STOPPING);
    return true;
}

int resume_processes(struct stopper *stopper, uint64_t limit_ms)
{
    const struct facts *facts = &stopper->reader->facts;
    struct fair_queue queue = {.facts = facts};
    enum hold highest = HOLD_NONE;

    for (uint32_t i = 0; i < facts->process_count; i++) {
        struct seen_process *process = facts->processes[i];
        highest = MAX(highest, process->stopping.hold);
        if (process->stopping.hold && !must_be_stopped(process)) {
            fair_queue_add(&queue, process);
            highest = HOLD_STOPPING; /* resuming takes a second call */
        }
    }
    if (highest == HOLD_NONE)
        return -1;
    fair_queue_run(&queue, limit_ms, resume_process, stopper);
    /* Reap the paused processes that somebody else has killed. Their real parent is notified only
     * after the tracer has done so. */
    for (const uint64_t end_ms = clock_ms() + LIMIT_FINDER_SLICE_MS;
         waitpid(-1, NULL, WNOHANG | __WALL) > 0;)
        if (clock_ms() >= end_ms)
            return 0;
    return highest >= HOLD_BY_OTHER ? LIMIT_FINDER_RETRY_MS : LIMIT_FINDER_WATCH_MS;
}

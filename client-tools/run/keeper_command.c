/*
 * Signals and reaps the processes of the user's command (CMD). This code runs in the keeper, the
 * child of `lockfs run` that holds the lock, is the parent of CMD, and adopts its orphans.
 */
#include <signal.h>
#include <stdlib.h>
#include <sys/wait.h>

#include "descendants.h"
#include "fs/io/proc/proc.h"
#include "keeper_internal.h"

/* The latest signal that asked CMD to end, and the processes to which the keeper has sent it. */
static struct keeper_signal latest;
static struct descendants signalled;

/*
 * Whether the keeper should send `signal` to `pid`.
 *
 * If the signal was sent to the process group of `run`, the processes in that group already have
 * it. While CMD runs, such a signal (other than SIGTERM) is forwarded only to CMD's own group, in
 * case CMD has created one, as timeout(1) does. It must not reach a daemon that CMD has started,
 * since Ctrl-C may only be meant to interrupt a query.
 */
static bool is_addressed(const struct watch *watch, struct keeper_signal signal, pid_t pid)
{
    const bool runs = watch->progress == COMMAND_RUNS;
    struct proc_status status;

    if (signal.was_for_group && getpgid(pid) == watch->caller_group)
        return false;
    /* The main process is CMD while that runs. Once a service has forked into the background and
     * CMD has exited, signal the children that the keeper has adopted instead. */
    if (signal.is_for_main_process)
        return runs ? pid == watch->child
                    : proc_read_status((uint32_t)pid, &status) != 0 ||
                          (pid_t)status.parent == getpid();
    return !signal.was_for_group || !runs || signal.number == SIGTERM ||
           getpgid(pid) == getpgid(watch->child);
}

/* Sends `signal` to the descendants that is_addressed() selects, and returns the list of those
 * processes. `skips` excludes processes as in descendants_find(). */
static struct descendants send_signal(const struct watch *watch, struct keeper_signal signal,
                                      bool (*skips)(pid_t pid))
{
    struct descendants all = descendants_find(skips);
    size_t count = 0;

    for (size_t i = 0; i < all.count; i++) {
        if (is_addressed(watch, signal, all.pids[i]))
            all.pids[count++] = all.pids[i];
    }
    all.count = count;
    for (size_t i = 0; i < count; i++) {
        kill(all.pids[i], signal.number);
        if (signal.continues)
            kill(all.pids[i], SIGCONT);
    }
    return all;
}

void keeper__signal(struct watch *watch, struct keeper_signal signal)
{
    if (signal.number == SIGKILL) {
        watch->is_killing = true;
        return;
    }
    const struct descendants sent = send_signal(watch, signal, descendant_is_helper);
    if (!signal_terminates(signal.number) || signal.is_for_main_process) {
        free(sent.pids);
        return;
    }
    free(signalled.pids);
    signalled = sent;
    latest = signal;
}

static bool needs_no_signal(pid_t pid)
{
    return descendants_include(&signalled, pid) || descendant_is_helper(pid);
}

/* Reports the exit of CMD. If it died of the signal that we forwarded, any remaining processes that
 * have not had that signal get it now. They may be in another process group, or may have been
 * forked just as it was sent. */
static void note_end(struct watch *watch, const siginfo_t *end)
{
    const bool has_exited = end->si_code == CLD_EXITED;

    watch->progress = COMMAND_ENDED;
    notify_run(watch->socket,
               &(struct keeper_message){.type = KEEPER_COMMAND_ENDED,
                                        .status = end->si_status << (has_exited ? 8 : 0)});
    if (!has_exited && end->si_status == latest.number)
        free(send_signal(watch, latest, needs_no_signal).pids);
}

/* Reaps exited children, and returns whether any process is left. If /proc lists children, CMD is
 * kept as a zombie, because a nested `lockfs run` identifies it as the keeper's first child. */
static bool reap(struct watch *watch)
{
    siginfo_t end = {.si_pid = 0};

    for (; waitid(P_ALL, 0, &end, WEXITED | WNOHANG | WNOWAIT | __WALL) == 0; end.si_pid = 0) {
        if (end.si_pid == 0)
            return true;
        if (end.si_pid == watch->child && watch->progress == COMMAND_RUNS)
            note_end(watch, &end);
        if (end.si_pid == watch->child && descendants_are_visible())
            return descendants_reap(watch->child);
        waitpid(end.si_pid, NULL, __WALL);
    }
    return false;
}

void keeper__reap_command(struct watch *watch)
{
    if (watch->progress == COMMAND_GONE)
        return;
    if (watch->is_killing)
        descendants_kill(getpid(), 0);
    if (reap(watch))
        return;
    watch->progress = COMMAND_GONE;
    notify_run(watch->socket, &(struct keeper_message){.type = KEEPER_COMMAND_GONE});
}

void keeper__kill_command(struct watch *watch, int64_t end_ms)
{
    watch->is_killing = true;
    for (keeper__reap_command(watch); watch->progress != COMMAND_GONE && now_ms() < end_ms;
         keeper__reap_command(watch))
        await_child(now_ms() + DESCENDANTS_KILL_MS);
}

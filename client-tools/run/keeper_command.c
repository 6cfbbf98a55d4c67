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

/* The latest signal that asked CMD to end, and the processes that have received it. */
static struct keeper_signal latest;
static struct descendants signalled;
/* The processes that were outside the process group of `run` when it last received a signal. */
static struct descendants outsiders;
/* The main processes of a forking service that has been told to stop. */
static struct descendants daemons;

static void replace(struct descendants *list, struct descendants new_list)
{
    free(list->pids);
    *list = new_list;
}

/* Returns the parent of a descendant. Without /proc, the keeper finds only its own children. */
static pid_t parent_of(pid_t pid)
{
    struct proc_status status;

    return proc_read_status((uint32_t)pid, &status) == 0 ? (pid_t)status.parent : getpid();
}

static bool is_not_child(pid_t pid)
{
    return parent_of(pid) != getpid();
}

void keeper__expect_signal(const struct watch *watch)
{
    size_t count = 0;

    if (!descendants_are_visible())
        return;
    replace(&outsiders, descendants_find(descendant_is_helper));
    for (size_t i = 0; i < outsiders.count; i++) {
        if (getpgid(outsiders.pids[i]) != watch->caller_group)
            outsiders.pids[count++] = outsiders.pids[i];
    }
    outsiders.count = count;
}

/* Whether the sender of `signal` has already dealt with `pid`. That includes what the recipients
 * have started since, such as a `timeout 5 cleanup` in a trap, which has a group of its own. */
static bool is_reached(const struct watch *watch, struct keeper_signal signal, pid_t pid)
{
    if (signal.reach != REACHED_GROUP)
        return signal.reach == REACHED_ALL;
    for (; pid > 1 && pid != getpid() && !descendants_include(&outsiders, pid);
         pid = parent_of(pid)) {
        if (getpgid(pid) == watch->caller_group)
            return true;
    }
    return false;
}

/*
 * Whether `signal` is meant for `pid`.
 *
 * While CMD runs, a signal (other than SIGTERM) to the process group of `run` is forwarded only to
 * CMD's own group, in case CMD has created one, as timeout(1) does. It must not reach a daemon that
 * CMD has started, since Ctrl-C may only be meant to interrupt a query.
 */
static bool is_addressed(const struct watch *watch, struct keeper_signal signal, pid_t pid)
{
    const bool runs = watch->progress == COMMAND_RUNS;

    /* The main process is CMD while that runs. Once a service has forked into the background and
     * CMD has exited, signal the children that the keeper has adopted instead. */
    if (signal.target == TARGET_MAIN)
        return runs ? pid == watch->child : parent_of(pid) == getpid();
    return signal.reach != REACHED_GROUP || !runs || signal.number == SIGTERM ||
           getpgid(pid) == getpgid(watch->child);
}

/* Sends `signal` to the descendants that should get it and lack it, and returns them. For
 * TARGET_MAIN, the list includes those that had it already, so that TARGET_REST can spare them.
 * `skips` excludes processes as in descendants_find(). */
static struct descendants send_signal(const struct watch *watch, struct keeper_signal signal,
                                      bool (*skips)(pid_t pid))
{
    struct descendants all = descendants_find(skips);
    size_t lacking = 0;
    size_t count = 0;

    /* Choose first, because a process that dies leaves its children to the keeper. Those that lack
     * the signal move to the front. */
    for (size_t i = 0; i < all.count; i++) {
        const pid_t pid = all.pids[i];
        if (is_reached(watch, signal, pid)) {
            if (signal.target == TARGET_MAIN)
                all.pids[count++] = pid;
        } else if (is_addressed(watch, signal, pid)) {
            all.pids[count++] = all.pids[lacking];
            all.pids[lacking++] = pid;
        }
    }
    all.count = count;
    for (size_t i = 0; i < lacking; i++) {
        kill(all.pids[i], signal.number);
        if (signal.continues)
            kill(all.pids[i], SIGCONT);
    }
    return all;
}

static bool needs_no_signal(pid_t pid)
{
    return descendants_include(&signalled, pid) || descendant_is_helper(pid);
}

void keeper__signal(struct watch *watch, struct keeper_signal signal)
{
    /* `run` may not know yet that the keeper has the signal, since a relay can be late. */
    const pid_t sender = signal.reach != REACHED_NOBODY ? signal_take_relayed(signal.number) : -1;

    if (signal.number == SIGKILL) {
        watch->is_killing = true;
        return;
    }
    if (signal.reach == REACHED_KEEPER && sender < 0)
        return; /* the previous order has covered this signal */
    /* Unless one sender has reached the sentinel too, it may have picked out the processes of
     * lockfs. */
    if (signal.reach == REACHED_GROUP && sender >= 0)
        signal.reach =
            signal.reached_sentinel && sender == signal.sender ? REACHED_ALL : REACHED_RUN;
    if (signal.target == TARGET_MAIN && signal_stops_service(signal.number) &&
        watch->progress == COMMAND_ENDED)
        replace(&daemons, descendants_find(is_not_child));

    const struct descendants sent = send_signal(
        watch, signal, signal.target == TARGET_REST ? needs_no_signal : descendant_is_helper);
    if (signal.target == TARGET_ALL && signal_terminates(signal.number)) {
        replace(&signalled, sent);
        latest = signal;
    } else if (signal.target == TARGET_MAIN && signal.number == SIGTERM) {
        replace(&signalled, sent);
    } else {
        free(sent.pids);
    }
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

/* Tells `run` when the last of `daemons` has exited, so that it ends the rest of the service. */
static void report_daemons(const struct watch *watch)
{
    if (daemons.count == 0)
        return;
    for (size_t i = 0; i < daemons.count; i++) {
        siginfo_t end = {.si_pid = 0};
        if (waitid(P_PID, (id_t)daemons.pids[i], &end, WEXITED | WNOHANG | WNOWAIT | __WALL) == 0 &&
            end.si_pid == 0)
            return;
    }
    daemons.count = 0;
    notify_run(watch->socket, &(struct keeper_message){.type = KEEPER_DAEMON_ENDED});
}

void keeper__reap_command(struct watch *watch)
{
    if (watch->progress == COMMAND_GONE)
        return;
    if (watch->is_killing)
        descendants_kill(getpid(), 0);
    if (reap(watch)) {
        report_daemons(watch);
        return;
    }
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

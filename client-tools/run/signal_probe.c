/*
 * The signal probe: an idle child in the process group of `lockfs run`, which reports on
 * request whether it has received a signal. If so, that signal was sent to the whole group.
 */
#include "signal_probe.h"

#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include "client-tools/base/processes.h"
#include "fs/io/os/compat.h"
#include "fs/io/proc/proc.h"
#include "signals.h"

/* The sentinel starts after this time, so that a short run does not pay for it. */
#define SENTINEL_AFTER_MS 20

/* Starts a new sentinel, and returns the signals that the previous one has received. The sentinel
 * is a cat(1) with all signals blocked, so /proc shows them as pending for as long as it lives. It
 * exits when the probe's end of its socket is closed. */
static uint64_t replace_sentinel(void)
{
    static pid_t sentinel;
    static int socket = -1;
    struct proc_status status;
    sigset_t all;
    sigset_t before;
    int sockets[2];

    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, sockets) != 0)
        return 0;
    sigfillset(&all);
    sigprocmask(SIG_SETMASK, &all, &before);
    const pid_t pid = child_fork_tied(SIGKILL);
    if (pid == 0) {
        dup2(sockets[0], 0);
        dup2(0, 1);
        execle("/bin/cat", "cat", (char *)NULL, (char *[]){NULL});
        _exit(0);
    }
    sigprocmask(SIG_SETMASK, &before, NULL);
    const bool is_known = sentinel > 0 && proc_read_status((uint32_t)sentinel, &status) == 0;
    close(sockets[0]);
    close(socket);
    socket = sockets[1];
    sentinel = pid;
    return is_known ? status.pending : 0;
}

static _Noreturn void answer_questions(int socket)
{
    sigset_t all;
    int number;

    sigfillset(&all);
    /* Relaying makes `run` ask, so that a stray signal is not mistaken for part of a later one. */
    signals_relay_to(getppid(), all);
    /* A signal that is sent to the job by name must not look like one for the whole group. */
    process_rename(PROBE_NAME);
    dup2(socket, 0);
    close_from(1);
    signal(SIGCHLD, SIG_IGN); /* the kernel reaps the sentinels */
    poll(&(struct pollfd){.fd = 0, .events = POLLIN}, 1, SENTINEL_AFTER_MS);
    uint64_t pending = replace_sentinel();
    while (read(0, &number, sizeof number) == (ssize_t)sizeof number) {
        const uint64_t bit = UINT64_C(1) << (number - 1);
        pending |= replace_sentinel();
        const struct probe_answer answer = {.reached_probe = signal_take_relayed(number) >= 0,
                                            .reached_sentinel = (pending & bit) != 0};
        pending &= ~bit;
        send(0, &answer, sizeof answer, MSG_NOSIGNAL);
    }
    _exit(0);
}

struct signal_probe signal_probe_start(void)
{
    int sockets[2];

    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, sockets) != 0)
        return (struct signal_probe){.pid = 0};
    const pid_t pid = child_fork_tied(SIGKILL);
    if (pid == 0)
        answer_questions(sockets[1]);
    close(sockets[1]);
    if (pid < 0)
        close(sockets[0]);
    return (struct signal_probe){.pid = pid > 0 ? pid : 0, .socket = sockets[0]};
}

/* Asks the probe whether it has received signal `number`. There is no race: Linux signals the
 * newest member of a process group first, so the probe receives a signal before we do. */
static struct probe_answer ask(const struct signal_probe *signal_probe, int number)
{
    struct probe_answer answer;

    /* Wake the probe, in case the whole process group was stopped and only `run` was continued. */
    kill(signal_probe->pid, SIGCONT);
    if (send(signal_probe->socket, &number, sizeof number, MSG_NOSIGNAL) > 0 &&
        read(signal_probe->socket, &answer, sizeof answer) > 0)
        return answer;
    return (struct probe_answer){.reached_probe = false};
}

struct probe_answer signal_probe_saw(const struct signal_probe *signal_probe, int number)
{
    if (signal_probe->pid == 0)
        return (struct probe_answer){.reached_probe = false};
    const struct probe_answer answer = ask(signal_probe, number);
    /* Discard repeats of the signal that have arrived meanwhile, both here and in the probe. The
     * probe may have seen two as one, and the second would then seem to be meant for `run`
     * alone. */
    while (answer.reached_probe && signal_take_pending(number))
        ask(signal_probe, number);
    return answer;
}

void signal_probe_end(struct signal_probe *signal_probe)
{
    if (signal_probe->pid != 0)
        close(signal_probe->socket);
    child_discard(&signal_probe->pid);
}

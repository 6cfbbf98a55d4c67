/*
 * The signal probe: an idle child in the process group of `lockfs run`, which reports on
 * request whether it has received a signal. If so, that signal was sent to the whole group.
 */
#include "signal_probe.h"

#include <sys/socket.h>
#include <unistd.h>

#include "client-tools/base/processes.h"
#include "fs/io/os/compat.h"
#include "signals.h"

static _Noreturn void answer_questions(int socket)
{
    sigset_t all;
    int number;

    sigfillset(&all);
    /* Relaying makes `run` ask, so that a stray signal is not mistaken for part of a later one. */
    signals_relay_to(getppid(), all);
    /* A signal that is sent by name, to the job or to "lockfs", must not look like one for the
     * whole group. */
    process_rename(PROBE_NAME);
    dup2(socket, 0);
    close_from(1);
    while (read(0, &number, sizeof number) == (ssize_t)sizeof number) {
        const bool has_got = signal_take_relayed(number) >= 0;
        send(0, &has_got, sizeof has_got, MSG_NOSIGNAL);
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
static bool ask(const struct signal_probe *signal_probe, int number)
{
    bool has_got = false;

    /* Wake the probe, in case the whole process group was stopped and only `run` was continued. */
    kill(signal_probe->pid, SIGCONT);
    return send(signal_probe->socket, &number, sizeof number, MSG_NOSIGNAL) > 0 &&
           read(signal_probe->socket, &has_got, sizeof has_got) > 0 && has_got;
}

bool signal_probe_saw(const struct signal_probe *signal_probe, int number)
{
    if (signal_probe->pid == 0 || !ask(signal_probe, number))
        return false;
    /* Discard repeats of the signal that have arrived meanwhile, both here and in the probe. The
     * probe may have seen two as one, and the second would then seem to be meant for `run`
     * alone. */
    while (signal_take_pending(number))
        ask(signal_probe, number);
    return true;
}

void signal_probe_end(struct signal_probe *signal_probe)
{
    if (signal_probe->pid != 0)
        close(signal_probe->socket);
    child_discard(&signal_probe->pid);
}

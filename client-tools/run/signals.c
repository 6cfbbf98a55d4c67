/*
 * Receives signals through a signalfd(2) and classifies them, for `lockfs run` and `lockfs lock`.
 */
#include "signals.h"

#include <errno.h>
#include <poll.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "client-tools/base/tool.h"

/* The signals that are forwarded to the command. If the command has not started yet, the first
 * ENDING_COUNT signals in this list terminate this process instead. */
static const int passed_on[] = {SIGTERM, SIGINT,  SIGHUP,  SIGQUIT, SIGUSR1,
                                SIGUSR2, SIGABRT, SIGALRM, SIGWINCH};
enum { PASSED_ON_COUNT = sizeof passed_on / sizeof *passed_on, ENDING_COUNT = 8 };

/* In a helper process: the PID of `run`, and for each signal that has been relayed to it, the PID
 * of its sender plus 1. */
static volatile pid_t relay_target;
static atomic_uint relayed[NSIG];

void signals_catch(struct signals *ret_signals)
{
    sigset_t caught;
    struct sigaction action;

    sigemptyset(&caught);
    for (size_t i = 0; i < PASSED_ON_COUNT; i++) {
        /* Signals that were ignored at startup, as under nohup(1), stay ignored for us and for the
         * command. */
        sigaction(passed_on[i], NULL, &action);
        if (action.sa_handler != SIG_IGN)
            sigaddset(&caught, passed_on[i]);
    }
    sigaddset(&caught, SIGCHLD);
    sigaddset(&caught, SIGRTMIN); /* carries the signals that helpers relay */
    action = (struct sigaction){.sa_handler = SIG_DFL};
    sigaction(SIGCHLD, &action, &ret_signals->sigchld_before);
    ret_signals->fd = signalfd(-1, &caught, SFD_CLOEXEC | SFD_NONBLOCK);
    sigaddset(&caught, SIGPIPE); /* writing a message to a closed pipe must not kill us */
    sigprocmask(SIG_BLOCK, &caught, &ret_signals->mask_before);
    if (ret_signals->fd < 0)
        exit(print_fatal(EXIT_SYSTEM, "signalfd: %s", strerror(errno)));
}

sigset_t signal_set_of(int number)
{
    sigset_t set;

    sigemptyset(&set);
    sigaddset(&set, number);
    return set;
}

bool signal_ends(int number)
{
    for (size_t i = 0; i < ENDING_COUNT; i++) {
        if (number == passed_on[i])
            return true;
    }
    return false;
}

bool signal_reloads(int number)
{
    return number == SIGHUP || number == SIGUSR1 || number == SIGUSR2;
}

bool signal_ends_wait(int number, bool is_standby)
{
    return signal_ends(number) && !(is_standby && signal_reloads(number));
}

bool signal_stops_service(int number)
{
    return number == SIGTERM || number == SIGINT;
}

bool signal_terminates(int number)
{
    return number == SIGTERM || number == SIGINT || number == SIGHUP || number == SIGQUIT ||
           number == SIGALRM;
}

int timeout_until(int64_t end_ms)
{
    int64_t left_ms = end_ms - now_ms();

    if (end_ms == INT64_MAX)
        return -1;
    return left_ms < 0 ? 0 : left_ms < INT_MAX ? (int)left_ms : INT_MAX;
}

int signals_take(const struct signals *signals, struct signal_origin *ret_origin)
{
    struct signalfd_siginfo info;

    if (read(signals->fd, &info, sizeof info) != (ssize_t)sizeof info)
        return 0;
    const bool is_relayed =
        (int)info.ssi_signo == SIGRTMIN && info.ssi_int > 0 && info.ssi_int < SIGRTMIN;
    if (ret_origin != NULL)
        *ret_origin =
            (struct signal_origin){.sender = (pid_t)info.ssi_pid, .is_relayed = is_relayed};
    return is_relayed ? info.ssi_int : (int)info.ssi_signo;
}

/* The signal travels as a real-time signal, so it is not merged with one that is pending. */
static void relay(int number, siginfo_t *info, void *context)
{
    (void)context;
    relayed[number] = (unsigned)info->si_pid + 1;
    if (getppid() == relay_target)
        sigqueue(relay_target, SIGRTMIN, (union sigval){.sival_int = number});
}

void signals_relay_to(pid_t parent, sigset_t blocked)
{
    const struct sigaction relaying = {.sa_sigaction = relay, .sa_flags = SA_SIGINFO | SA_RESTART};
    struct sigaction before;

    relay_target = parent;
    for (size_t i = 0; i < PASSED_ON_COUNT; i++) {
        if (sigaction(passed_on[i], NULL, &before) == 0 && before.sa_handler != SIG_IGN)
            sigaction(passed_on[i], &relaying, NULL);
        sigdelset(&blocked, passed_on[i]);
    }
    sigprocmask(SIG_SETMASK, &blocked, NULL);
}

pid_t signal_take_relayed(int number)
{
    return (pid_t)(atomic_exchange(&relayed[number], 0) - 1);
}

bool signal_take_pending(int number)
{
    const sigset_t set = signal_set_of(number);

    return sigtimedwait(&set, NULL, &(struct timespec){.tv_sec = 0}) == number;
}

void signals_await(const struct signals *signals, int64_t end_ms)
{
    struct pollfd wait = {.fd = signals->fd, .events = POLLIN};

    poll(&wait, 1, timeout_until(end_ms));
}

void await_child(int64_t end_ms)
{
    const int left_ms = timeout_until(end_ms);
    const struct timespec left = {.tv_sec = left_ms / 1000, .tv_nsec = left_ms % 1000 * 1000000L};
    const sigset_t child = signal_set_of(SIGCHLD);

    sigtimedwait(&child, NULL, &left);
}

bool await_exit(pid_t child, int64_t end_ms)
{
    while (waitpid(child, NULL, WNOHANG) == 0) {
        if (now_ms() >= end_ms)
            return false;
        await_child(end_ms);
    }
    return true;
}

_Noreturn void end_by_signal(int number)
{
    const struct rlimit none = {0, 0};
    const sigset_t set = signal_set_of(number);

    setrlimit(RLIMIT_CORE, &none);
    signal(number, SIG_DFL);
    raise(number);
    sigprocmask(SIG_UNBLOCK, &set, NULL);
    /* Reached only as PID 1 of a container, which survives the signal. */
    exit(EXIT_SIGNAL_BASE + number);
}

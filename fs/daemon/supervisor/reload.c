/*
 * The signal protocol of `lockfsd --reload`. The requesting process, called the reloader, sends
 * SIGUSR2 with its PID, and the daemon answers with a signal that carries the outcome.
 */
#include "reload.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fs/base/limits.h"
#include "fs/io/mount/process.h"
#include "fs/io/os/logging.h"

/* The signal with which the daemon answers the reloader. Processes ignore SIGURG by default, so it
 * is harmless if the reloader's PID has been reused. */
#define SIGNAL_ANSWER SIGURG

#define RELOADER "LOCKFSD_RELOADER"

static const _Atomic int32_t *receiver;

/* Allows an unprivileged daemon to send its answer to this process, which may run as root. kill(2)
 * permits that if the daemon's user is our saved UID. */
static int accept_signals_of(pid_t daemon)
{
    char path[32];
    struct stat status;

    snprintf(path, sizeof path, "/proc/%d", (int)daemon);
    return stat(path, &status) < 0 ? -1 : setresuid((uid_t)-1, (uid_t)-1, status.st_uid);
}

enum exit_code reload_ask(pid_t daemon)
{
    const struct timespec timeout = {.tv_sec = 2 * LIMIT_LIVE_RESTART_MS / 1000};
    struct process process;
    sigset_t signals;
    siginfo_t answer;

    /* Check that the target is a lockfsd. The PID may be stale, and SIGUSR2 terminates most
     * programs. */
    if (process_identify((uint32_t)daemon, &process) != 0 || !strstr(process.comm, "lockfsd"))
        return report_fatal(EXIT_UNAVAILABLE, "--reload: process %d is not a lockfsd", (int)daemon);
    sigemptyset(&signals);
    sigaddset(&signals, SIGNAL_ANSWER);
    sigprocmask(SIG_BLOCK, &signals, NULL);
    if (accept_signals_of(daemon) < 0 ||
        sigqueue(daemon, SIGUSR2, (union sigval){.sival_int = getpid()}) < 0 ||
        sigtimedwait(&signals, &answer, &timeout) < 0) {
        const int error = errno;
        report_answer("--reload: process %d: %s", (int)daemon,
                      error == EAGAIN ? "no answer, see its log" : strerror(error));
        return error == EPERM ? EXIT_NO_PERMISSION : EXIT_UNAVAILABLE;
    }
    const enum exit_code outcome = (enum exit_code)answer.si_value.sival_int;
    if (outcome == EXIT_UNAVAILABLE)
        report_answer("the reload was refused, and the daemon keeps running unchanged. Its log "
                      "says why, unless it runs with --alone");
    else if (outcome != EXIT_DONE)
        report_answer("the reload has failed, and the locks of this node are lost; see the log");
    return outcome;
}

void reload_answer(pid_t reloader, enum exit_code outcome)
{
    if (reloader > 0)
        sigqueue(reloader, SIGNAL_ANSWER, (union sigval){.sival_int = (int)outcome});
}

enum exit_code reload_execute(const char *program, char *argv[], char *variable, pid_t reloader)
{
    char number[16];

    snprintf(number, sizeof number, "%d", (int)reloader);
    report_finish();
    /* Ignore SIGUSR2 across the exec, so that another reload request cannot kill the new program
     * before it has installed a handler. */
    signal(SIGUSR2, SIG_IGN);
    if (setenv(RELOADER, number, 1) == 0 && (!variable || putenv(variable) == 0))
        execv(program, argv);
    report_answer("cannot execute %s: %s", program, strerror(errno));
    reload_answer(reloader, EXIT_FAILED);
    return EXIT_UNAVAILABLE;
}

pid_t reload_take_reloader(void)
{
    const char *number = getenv(RELOADER);
    const pid_t reloader = number ? (pid_t)strtol(number, NULL, 10) : 0;

    unsetenv(RELOADER);
    return reloader;
}

static void on_signal(int number, siginfo_t *info, void *context)
{
    const int saved = errno;
    const union sigval reloader = {.sival_int = info->si_code == SI_QUEUE ? info->si_int : 0};
    const pid_t supervisor = receiver ? *receiver : 0;

    (void)context;
    if (!supervisor || sigqueue(supervisor, number, reloader) < 0)
        reload_answer(reloader.sival_int, EXIT_UNAVAILABLE);
    errno = saved;
}

void reload_pass_on(const _Atomic int32_t *supervisor_pid)
{
    const struct sigaction action = {.sa_sigaction = on_signal,
                                     .sa_flags = SA_SIGINFO | SA_RESTART};

    receiver = supervisor_pid;
    sigaction(SIGUSR2, &action, NULL);
}

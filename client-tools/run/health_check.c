/*
 * Implements `lockfs run --check`. A child process, the checker, runs the check periodically, and
 * exits with a non-zero status when the command is unhealthy.
 */
#include "health_check.h"

#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "client-tools/base/processes.h"
#include "client-tools/base/tool.h"
#include "descendants.h"
#include "fs/io/os/compat.h"
#include "signals.h"

/* How long to wait for the processes of a check to exit after SIGKILL. */
#define KILLED_MS 1000

static _Noreturn void keep_checking(const struct health_request *request);

bool health_check_finds_unhealthy(struct health_check *check, bool is_paused)
{
    int status;

    if (check->checker != 0 && waitpid(check->checker, &status, WNOHANG) > 0) {
        check->checker = 0;
        if (check->state == HEALTH_CHECKED && !is_paused && WIFEXITED(status) &&
            WEXITSTATUS(status) != 0) {
            check->state = HEALTH_UNHEALTHY;
            check->status = WEXITSTATUS(status);
        }
    }
    if (check->checker != 0 && is_paused)
        kill(check->checker, SIGTERM);
    if (check->request->command != NULL && check->state == HEALTH_CHECKED && check->checker == 0 &&
        !is_paused) {
        const pid_t pid = child_fork_tied(SIGTERM);
        if (pid == 0)
            keep_checking(check->request);
        check->checker = MAX(pid, 0);
    }
    return check->state == HEALTH_UNHEALTHY;
}

void health_check_stop(struct health_check *check)
{
    if (check->state != HEALTH_CHECKED)
        return;
    check->state = HEALTH_STOPPED;
    if (check->checker != 0)
        kill(check->checker, SIGTERM);
}

void health_check_end(struct health_check *check)
{
    health_check_stop(check);
    if (check->checker != 0 && !await_exit(check->checker, now_ms() + KILLED_MS))
        kill(check->checker, SIGKILL);
    check->checker = 0;
}

/* ---- The rest runs in the checker process */

static sigset_t awaited_signals(void)
{
    sigset_t set = signal_set_of(SIGTERM);

    sigaddset(&set, SIGCHLD);
    return set;
}

/* Kills the health check and every process that it has started. */
static void end_check(void)
{
    const int64_t end_ms = now_ms() + KILLED_MS;
    siginfo_t info;

    while (waitid(P_ALL, 0, &info, WEXITED | WNOHANG | WNOWAIT) == 0 && descendants_reap(0) &&
           now_ms() < end_ms) {
        descendants_kill(getpid(), 0);
        await_child(now_ms() + DESCENDANTS_KILL_MS);
    }
}

/* Sleeps until a child ends, or until `end_ms`. Exits at SIGTERM. */
static void sleep_until(int64_t end_ms)
{
    const sigset_t awaited = awaited_signals();
    const int left_ms = timeout_until(end_ms);
    const struct timespec left = {.tv_sec = left_ms / 1000, .tv_nsec = left_ms % 1000 * 1000000L};

    if (sigtimedwait(&awaited, NULL, &left) == SIGTERM) {
        end_check();
        _exit(0);
    }
}

static _Noreturn void execute(const char *command)
{
    sigset_t none;

    setpgid(0, 0);
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, NULL);
    execl("/bin/sh", "sh", "-c", command, (char *)NULL);
    _exit(EXIT_NO_COMMAND);
}

/* Runs one check. Returns its exit status, EXIT_OVERTIME if it timed out, or -1 if it could not be
 * started. */
static int check_once(const struct health_request *request)
{
    const int64_t end_ms = now_ms() + request->every_ms;
    const pid_t pid = fork();
    int status = EXIT_OVERTIME << 8;

    if (pid == 0)
        execute(request->command);
    if (pid < 0)
        return -1;
    while (waitpid(pid, &status, WNOHANG) == 0 && now_ms() < end_ms)
        sleep_until(end_ms);
    end_check();
    return WIFEXITED(status) ? WEXITSTATUS(status) : EXIT_SIGNAL_BASE + WTERMSIG(status);
}

/* Isolates the checker. Checks share only stderr with the command, and cannot send notifications to
 * systemd on its behalf. */
static void detach(void)
{
    const sigset_t awaited = awaited_signals();
    const int nowhere = open("/dev/null", O_RDWR | O_CLOEXEC);

    sigprocmask(SIG_BLOCK, &awaited, NULL);
    setsid();
    process_rename(CHECKER_NAME); /* to survive a kill of the job by name, and end the check */
    prctl(PR_SET_CHILD_SUBREAPER, 1);
    dup2(nowhere, STDIN_FILENO);
    dup2(nowhere, STDOUT_FILENO);
    close_from(3);
    unsetenv("NOTIFY_SOCKET");
}

/* The checker's main loop. If the command is unhealthy, exits with the status of the last check. */
static _Noreturn void keep_checking(const struct health_request *request)
{
    const int64_t started_ms = now_ms() + request->start_up_ms;
    bool has_passed = false;
    int failures = 0;

    detach();
    for (;;) {
        for (const int64_t next_ms = now_ms() + request->every_ms; now_ms() < next_ms;)
            sleep_until(next_ms);
        const bool counts = has_passed || now_ms() >= started_ms;
        const int status = check_once(request);
        if (status == 0) {
            has_passed = true;
            failures = 0;
        } else if (status > 0 && counts && ++failures == HEALTH_FAILURES) {
            _exit(status);
        }
    }
}

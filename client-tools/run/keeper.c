/*
 * Starts the keeper, the child process of `lockfs run` that holds the lock. The first half of this
 * file is how `run` talks to it, and the second half is the keeper's main function. The launcher is
 * the keeper's child that will execute the command.
 */
#include "keeper.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>

#include "client-tools/base/processes.h"
#include "fs/io/os/compat.h"
#include "fs/io/os/datagram.h"
#include "fs/io/proc/proc.h"
#include "keeper_internal.h"

static _Noreturn void keep(int socket, int launcher, pid_t parent,
                           const struct keeper_request *request);

int keeper_start(struct keeper *ret_keeper, const struct keeper_request *request)
{
    int sockets[2] = {-1, -1};
    int launcher[2] = {-1, -1};
    const pid_t parent = getpid();
    const pid_t pid = socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, sockets) == 0 &&
                              socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, launcher) == 0
                          ? child_fork_tied(SIGKILL)
                          : -1;
    int error = pid < 0 ? -errno : 0;

    if (pid == 0) {
        close(sockets[0]);
        close(launcher[0]);
        keep(sockets[1], launcher[1], parent, request);
    }
    close(sockets[1]);
    close(launcher[1]);
    *ret_keeper = (struct keeper){.pid = pid, .socket = sockets[0], .launcher = launcher[0]};
    if (error == 0 && request->launch != NULL &&
        read(launcher[0], &ret_keeper->command, sizeof(pid_t)) <= 0)
        error = -EAGAIN;
    if (error != 0)
        keeper_stop(ret_keeper);
    return error;
}

static void unpin(struct keeper *keeper)
{
    while (keeper->pin_count > 0)
        munmap(keeper->pins[--keeper->pin_count], 1);
}

/* Kills and reaps the keeper. Its death also kills the launcher (the process that was to execute
 * the command), which becomes a child of `run` and is reaped here too. The wait has a timeout,
 * because either process may hang in the mount. */
void keeper_stop(struct keeper *keeper)
{
    const int64_t end_ms = now_ms() + 1000;

    if (keeper->pid == 0)
        return;
    unpin(keeper);
    close(keeper->launcher);
    if (keeper->pid > 0 && waitpid(keeper->pid, NULL, WNOHANG) == 0) {
        kill(keeper->pid, SIGKILL);
        await_exit(keeper->pid, end_ms);
    }
    if (keeper->command != 0)
        await_exit(keeper->command, end_ms);
    close(keeper->socket);
    keeper->pid = 0;
}

bool keeper_is_exiting(const struct keeper *keeper)
{
    struct proc_stat status;

    return proc_read_stat((uint32_t)keeper->pid, &status) == 0 &&
           (status.flags & PROC_FLAG_EXITING) != 0;
}

int keeper_receive(const struct keeper *keeper, struct keeper_message *ret_message)
{
    ssize_t got = recv(keeper->socket, ret_message, sizeof *ret_message, MSG_DONTWAIT);

    if (got < 0 && (errno == EAGAIN || errno == EINTR))
        return 0;
    return got == (ssize_t)sizeof *ret_message ? 1 : -EPIPE;
}

static bool order(const struct keeper *keeper, struct order data)
{
    return send(keeper->socket, &data, sizeof data, MSG_NOSIGNAL) == (ssize_t)sizeof data;
}

bool keeper_lock(struct keeper *keeper, int fd)
{
    void *pin = mmap(NULL, 1, PROT_NONE, MAP_PRIVATE, fd, 0);

    if (pin != MAP_FAILED) {
        madvise(pin, 1, MADV_DONTFORK);
        keeper->pins[keeper->pin_count++] = pin;
    }
    return datagram_send(keeper->socket, "lock", &fd, 1) == 0;
}

bool keeper_begin(const struct keeper *keeper)
{
    return order(keeper, (struct order){.type = ORDER_BEGIN});
}

void keeper_start_command(const struct keeper *keeper, const char *override)
{
    /* Wake the launcher, in case the whole process group was stopped and only `run` was
     * continued. */
    kill(keeper->command, SIGCONT);
    if (order(keeper, (struct order){.type = ORDER_START}))
        launcher_start(keeper->launcher, override);
}

void keeper_expect_signal(const struct keeper *keeper)
{
    order(keeper, (struct order){.type = ORDER_EXPECT_SIGNAL});
}

void keeper_signal(const struct keeper *keeper, struct keeper_signal signal)
{
    order(keeper, (struct order){.type = ORDER_SIGNAL, .signal = signal});
}

void keeper_release(struct keeper *keeper, uint32_t end)
{
    unpin(keeper);
    order(keeper, (struct order){.type = ORDER_RELEASE, .end = end});
}

/* ---- The rest runs in the keeper process */

static void detach(int socket, pid_t parent);

static pid_t fork_launcher(const struct launch *launch, int socket, int launcher)
{
    prctl(PR_SET_CHILD_SUBREAPER, 1);
    const pid_t pid = child_fork_tied(SIGKILL);
    if (pid < 0)
        _exit(EXIT_SYSTEM);
    if (pid == 0) {
        close(socket);
        launcher_main(launch, launcher);
    }
    send(launcher, &pid, sizeof pid, MSG_NOSIGNAL);
    return pid;
}

/* Forgets the signals that `run` has ignored while it waited for the lock. */
static void forget_ignored_signals(const struct options *options)
{
    for (int number = 1; number < SIGRTMIN; number++) {
        if (!signal_ends_wait(number, options->standby))
            signal_take_relayed(number);
    }
}

static _Noreturn void keep(int socket, int launcher, pid_t parent,
                           const struct keeper_request *request)
{
    struct watch watch = {.socket = 0,
                          .run = parent,
                          .options = request->options,
                          .kill_ms = INT64_MAX,
                          .caller_group = getpgrp()};
    struct keeper_message grant = {.type = KEEPER_GRANTED};

    if (request->launch != NULL)
        watch.child = fork_launcher(request->launch, socket, launcher);
    /* `pkill -9 -f backup.sh` kills `run` and the script. The keeper must survive that, to kill the
     * script's children. Its process name changes only at the grant, because nested runs recognize
     * a keeper that holds its lock by that name. */
    process_set_title(KEEPER_NAME);
    detach(socket, parent);
    keeper__find_all(&watch, request);
    if (chdir("/") != 0)
        _exit(EXIT_SYSTEM);
    if (request->options->manual != NULL)
        keeper__acquire_manual(&watch, request);
    keeper__lock_all(&grant);
    keeper__pass_if_suspended(&watch);
    grant.slot = keeper__slot_of_claim(&watch, request);
    keeper__begin_run(&watch);
    keeper__name_all();
    forget_ignored_signals(request->options);
    keeper__grant(&watch, request, grant);
    keeper__hold(&watch);
    _exit(0);
}

/* Detaches the keeper from the terminal and the descriptors of `run`, so that a reader of the
 * command's output sees end of file even if the keeper hangs. */
static void detach(int socket, pid_t parent)
{
    setsid();
    signal(SIGPIPE, SIG_IGN);
    /* The `holders` file shows the keeper's PID, so users send the keeper signals that are meant
     * for the command. `run` decides how to deliver them. */
    signals_relay_to(parent, signal_set_of(SIGCHLD));

    /* The socket becomes descriptor 0, and 1 and 2 are redirected to /dev/null. */
    int nowhere = open("/dev/null", O_RDWR | O_CLOEXEC);
    if (nowhere < 0 || dup2(socket, 0) < 0 || dup2(nowhere, 1) < 0 || dup2(nowhere, 2) < 0 ||
        close_from(3) != 0)
        _exit(EXIT_SYSTEM);
}

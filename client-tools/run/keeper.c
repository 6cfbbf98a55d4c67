/* The keeper of `lockfs run`. See keeper.h. */
#include "keeper.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "fs/os/compat.h"
#include "keeper_internal.h"
#include "signals.h"

static bool order(const struct keeper *keeper, struct order data, int fd);
static _Noreturn void keep(int socket, pid_t parent, const struct keeper_request *request);

int keeper_start(struct keeper *ret_keeper, const struct keeper_request *request)
{
    int sockets[2];
    pid_t parent = getpid();

    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, sockets) != 0)
        return -errno;
    pid_t pid = fork();
    if (pid < 0) {
        int error = -errno;
        close(sockets[0]);
        close(sockets[1]);
        return error;
    }
    if (pid == 0)
        keep(sockets[1], parent, request);
    close(sockets[1]);
    *ret_keeper = (struct keeper){.pid = pid, .socket = sockets[0]};
    return 0;
}

int keeper_receive(const struct keeper *keeper, struct keeper_message *ret_message)
{
    ssize_t got = recv(keeper->socket, ret_message, sizeof *ret_message, MSG_DONTWAIT);

    if (got < 0 && (errno == EAGAIN || errno == EINTR))
        return 0;
    return got == (ssize_t)sizeof *ret_message ? 1 : -EPIPE;
}

bool keeper_lock(struct keeper *keeper, int fd)
{
    void *pin = mmap(NULL, 1, PROT_NONE, MAP_PRIVATE, fd, 0);

    if (pin != MAP_FAILED) {
        madvise(pin, 1, MADV_DONTFORK);
        keeper->pins[keeper->pin_count++] = pin;
    }
    return order(keeper, (struct order){.type = ORDER_LOCK}, fd);
}

void keeper_unpin(struct keeper *keeper)
{
    while (keeper->pin_count > 0)
        munmap(keeper->pins[--keeper->pin_count], 1);
}

bool keeper_begin(const struct keeper *keeper)
{
    return order(keeper, (struct order){.type = ORDER_BEGIN}, -1);
}

bool keeper_watch(const struct keeper *keeper, pid_t group)
{
    return order(keeper, (struct order){.type = ORDER_WATCH, .group = group}, -1);
}

void keeper_release(struct keeper *keeper, uint32_t end)
{
    keeper_unpin(keeper);
    order(keeper, (struct order){.type = ORDER_RELEASE, .end = end}, -1);
}

bool keeper_ended(const struct keeper *keeper, int64_t end_ms)
{
    while (waitpid(keeper->pid, NULL, WNOHANG) == 0) {
        if (now_ms() >= end_ms)
            return false;
        await_child(end_ms);
    }
    return true;
}

static bool order(const struct keeper *keeper, struct order data, int fd)
{
    struct iovec part = {.iov_base = &data, .iov_len = sizeof data};
    union {
        char bytes[CMSG_SPACE(sizeof(int))];
        struct cmsghdr header;
    } control;
    struct msghdr message = {.msg_iov = &part, .msg_iovlen = 1};

    if (fd >= 0) {
        memset(&control, 0, sizeof control);
        control.header.cmsg_level = SOL_SOCKET;
        control.header.cmsg_type = SCM_RIGHTS;
        control.header.cmsg_len = CMSG_LEN(sizeof fd);
        memcpy(CMSG_DATA(&control.header), &fd, sizeof fd);
        message.msg_control = control.bytes;
        message.msg_controllen = sizeof control.bytes;
    }
    return sendmsg(keeper->socket, &message, MSG_NOSIGNAL) == (ssize_t)sizeof data;
}

/* ---- in the keeper */

static void take_over(int socket, pid_t parent);

static _Noreturn void keep(int socket, pid_t parent, const struct keeper_request *request)
{
    struct watch watch = {.socket = 0,
                          .run = parent,
                          .grace_ms = request->grace_ms,
                          .on_loss = request->on_loss,
                          .kill_ms = INT64_MAX,
                          .note_ms = request->waits_for_all ? 0 : INT64_MAX};
    struct keeper_message grant = {.news = KEEPER_GRANTED};

    take_over(socket, parent);
    keeper__find_all(&watch, request);
    if (chdir("/") != 0)
        _exit(EXIT_SYSTEM);
    if (request->manual != NULL)
        keeper__acquire_manual(&watch, request);
    keeper__lock_all(&grant);
    grant.slot = keeper__slot_of_claim(&watch, request);
    keeper__begin_run(&watch);
    keeper__name_all();
    keeper__grant(&watch, request, grant);
    keeper__hold(&watch);
    _exit(0);
}

/* `holders` shows the keeper's pid, so users send it signals that are meant for the command. The
 * keeper forwards them to `run`, which passes them on. */
static volatile pid_t run_pid;

static void pass_on(int number)
{
    if (getppid() == run_pid)
        kill(run_pid, number);
}

/*
 * Detaches from the job's terminal and descriptors, so that a reader of the job's output gets end
 * of file even if the keeper hangs.
 */
static void take_over(int socket, pid_t parent)
{
    static const int ignored[] = {SIGPIPE, SIGUSR1, SIGUSR2};
    static const int passed_on[] = {SIGTERM, SIGINT, SIGHUP, SIGQUIT};
    const struct sigaction passing = {.sa_handler = pass_on, .sa_flags = SA_RESTART};
    struct sigaction before;
    sigset_t none;

    setsid();
    /* Until it has the lock, the keeper dies with its parent. */
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (getppid() != parent)
        _exit(EXIT_SYSTEM);
    for (size_t i = 0; i < sizeof ignored / sizeof *ignored; i++)
        signal(ignored[i], SIG_IGN);
    run_pid = parent;
    for (size_t i = 0; i < sizeof passed_on / sizeof *passed_on; i++) {
        sigaction(passed_on[i], NULL, &before);
        if (before.sa_handler != SIG_IGN)
            sigaction(passed_on[i], &passing, NULL);
    }
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, NULL);

    /* The socket becomes descriptor 0; 1 and 2 lead nowhere. */
    int nowhere = open("/dev/null", O_RDWR | O_CLOEXEC);
    if (nowhere < 0 || dup2(socket, 0) < 0 || dup2(nowhere, 1) < 0 || dup2(nowhere, 2) < 0 ||
        close_from(3) != 0)
        _exit(EXIT_SYSTEM);
}

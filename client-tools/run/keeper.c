/* The keeper of `lockfs run`. See keeper.h. */
#include "keeper.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/ioctl.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/timerfd.h>
#include <sys/wait.h>
#include <sys/xattr.h>
#include <time.h>
#include <unistd.h>

#include "client-tools/base/processes.h"
#include "client-tools/control/manual.h"
#include "client-tools/control/settings.h"
#include "fs/base/text.h"
#include "fs/lockfs.h"
#include "offspring.h"
#include "signals.h"
#include "trust.h"

/*
 * Fractions of the lease. The keeper queries it every 1/ASK_PARTS, within the limits below. CMD
 * gets SIGTERM when 1/TERM_PARTS is left, and SIGKILL at 1/KILL_PARTS, so it is dead when the lease
 * ends.
 *
 * A network failure, or a stall of daemon or keeper, ends no command if it lasts less than half the
 * TTL. The lease is 95 % of the TTL, and at most 89 % are needed: 10 since the last renewal, 50 for
 * the failure, 10 to reconnect (fs/net/peer_dial.c), 5 until the keeper asks, and 14 to end CMD.
 */
#define ASK_PARTS  20
#define ASK_MS_MIN 50
#define ASK_MS_MAX 1000
#define TERM_PARTS 7
#define KILL_PARTS 20
/*
 * A CMD that the fencer is to pause at 1/TERM_PARTS gets no SIGTERM then. From 1/LOOK_PARTS on, the
 * keeper looks at its processes every 1/TICK_PARTS. CMD gets SIGTERM at once if it cannot be
 * paused, and at 1/UNPAUSED_PARTS if the fencer has not begun. A CMD that ends after
 * 1/FENCED_PARTS, which allows for the keeper's low estimate of the lease, may have been killed by
 * the fencer.
 */
#define LOOK_PARTS     5
#define FENCED_PARTS   6
#define UNPAUSED_PARTS 12
#define TICK_PARTS     50
/* How long the keeper waits for a new lease when it finds that its own is out of date. */
#define CATCH_UP_MS 500
/* How long CMD gets to exit cleanly after a loss. --grace can prolong that only while lockfsd
 * withholds the lock from others. */
#define GRACE_MS 1000
/* An ENOLCK after a wait this long is retried, because lockfsd ends waits before the kernel's
 * request timeout. If it had another cause, the retry fails at once. */
#define ASK_AGAIN_MS 5000
/* An unlock that lasts this long may have timed out. */
#define SLOW_UNLOCK_MS 1000
/* A waiting `lockfs lock` checks whether its holder has got the lock by another request. Each check
 * costs a round trip, so the pause doubles. */
#define POLL_MS_MIN 20
#define POLL_MS_MAX 1000

enum order_type {
    ORDER_LOCK = 1, /* with the descriptor */
    ORDER_BEGIN,
    ORDER_WATCH,
    ORDER_RELEASE,
};

struct order {
    enum order_type type;
    pid_t group;  /* ORDER_WATCH */
    uint32_t end; /* ORDER_RELEASE */
};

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

bool keeper_lock(const struct keeper *keeper, int fd)
{
    return order(keeper, (struct order){.type = ORDER_LOCK}, fd);
}

bool keeper_begin(const struct keeper *keeper)
{
    return order(keeper, (struct order){.type = ORDER_BEGIN}, -1);
}

bool keeper_watch(const struct keeper *keeper, pid_t group)
{
    return order(keeper, (struct order){.type = ORDER_WATCH, .group = group}, -1);
}

void keeper_release(const struct keeper *keeper, uint32_t end)
{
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

/* The result of a query of the lease, and when the query began. */
struct answer {
    int64_t asked_ms;
    int64_t lease_ms;
    int error;
    bool is_withheld; /* the claim is lost, but the lease that was promised still holds */
};

enum phase {
    PHASE_HELD,
    PHASE_TERMINATED, /* SIGTERM is sent */
    PHASE_KILLED,
};

/* What the keeper knows about a pause of CMD (rule C30). Each new lease resets it. */
struct pause {
    int64_t began_ms;    /* when a thread was first seen paused; 0: never */
    int64_t safe_ms;     /* until then CMD is paused, or has been resumed under a new lease */
    int64_t reprieve_ms; /* until then the keeper waits for a lease after a stall of its own */
};

struct watch {
    int socket;
    int lock;
    int answers[2]; /* a pipe from the asking thread */
    int timer;
    pid_t group; /* 0: CMD does not run yet */
    enum phase phase;
    int64_t ttl_ms; /* the longest lease seen so far */
    int64_t lease_end_ms;
    bool may_pause; /* lockfsd has accepted LOCKFS_ON_LOSS_PAUSE */
    struct pause pause;
    int64_t acted_ms;    /* when the keeper last compared the time with its deadlines */
    int64_t grace_ms;    /* that of the request */
    int64_t kill_ms;     /* deadline for SIGKILL apart from the lease, or INT64_MAX */
    char path[PATH_MAX]; /* that of the request, made absolute */
    struct place place;
    struct schedule schedule;
    struct order release; /* has no type if `run` has died */
    struct lockfs_manual manual;
    struct place manual_place; /* `place` with the file of the manual claim */
    struct lock_summary new_lock;
    bool makes_lock; /* a missing directory is made */
};

static void take_over(int socket, pid_t parent);
static int take_file(int socket);
static int find_lock(struct watch *watch, const struct keeper_request *request,
                     struct failure *ret_failure);
static int check_grace(const struct keeper_request *request, const struct place *place,
                       struct failure *ret_failure);
static int name_manual(struct watch *watch, const struct keeper_request *request,
                       struct failure *ret_failure);
static _Noreturn void acquire_manual(struct watch *watch, const struct keeper_request *request);
static void acquire(struct watch *watch, const struct keeper_request *request);
static void watch_until_release(struct watch *watch);
static void judge_end(struct watch *watch);
static void release_lock(struct watch *watch);
static void send_news(int socket, const struct keeper_message *message);

/* Exits unless the job is due. */
static void obey(const struct watch *watch, enum schedule_verdict verdict,
                 struct keeper_message *message)
{
    if (verdict == SCHEDULE_DUE)
        return;
    message->news = verdict == SCHEDULE_NOT_NEEDED ? KEEPER_DONE
                    : verdict == SCHEDULE_BUSY     ? KEEPER_BUSY
                                                   : KEEPER_FAILED;
    send_news(watch->socket, message);
    _exit(0);
}

/* Outside the root a new ordinary file has its name at once, and removing it again could give two
 * holders. So a request that is bound to fail is refused before it makes one. */
static int refuse_early(const struct keeper_request *request, const struct place *place,
                        struct failure *ret_failure)
{
    char text[PATH_MAX];
    char state[16] = "";

    if (!place->unlimited || place->is_in_root)
        return 0;
    if (request->manual != NULL) {
        const bool has_files = setting_keeps_files(place);
        const bool is_root =
            place_join(place, ".lockfs/status", text, sizeof text) && access(text, F_OK) == 0;
        return has_files && !is_root ? fail(ret_failure, EXIT_UNAVAILABLE, "%s: %s", request->path,
                                            manual_explain(EOPNOTSUPP))
                                     : 0;
    }
    if (place_read_status(place, text, sizeof text) >= 0)
        status_value(text, "state", state, sizeof state);
    if (strcmp(state, "draining") == 0 ||
        (strcmp(state, "quarantined") == 0 && (request->flock_operation & LOCK_NB) != 0))
        return fail(ret_failure, EXIT_UNAVAILABLE, "%s: %s", request->path, explain_state(state));
    return 0;
}

static _Noreturn void keep(int socket, pid_t parent, const struct keeper_request *request)
{
    struct keeper_message message = {.news = KEEPER_FOUND};
    struct watch watch = {.socket = 0, .grace_ms = request->grace_ms, .kill_ms = INT64_MAX};

    take_over(socket, parent);
    watch.makes_lock = request->slots != 0;
    watch.schedule = (struct schedule){.request = request->schedule,
                                       .path = request->path,
                                       .command = request->command,
                                       .place = &watch.place,
                                       .any_owner = request->any_owner};
    if (find_lock(&watch, request, &message.failure) != 0 ||
        place_refuse_many(request->path, &watch.place, &message.failure) != 0 ||
        check_grace(request, &watch.place, &message.failure) != 0 ||
        refuse_early(request, &watch.place, &message.failure) != 0 ||
        (request->manual != NULL && name_manual(&watch, request, &message.failure) != 0))
        message.news = KEEPER_FAILED;
    message.new_lock = watch.new_lock;
    if (message.news != KEEPER_FAILED)
        obey(&watch, schedule_plan(&watch.schedule, &message.failure), &message);
    const bool is_named = request->manual != NULL && message.news != KEEPER_FAILED;
    message.place = is_named ? watch.manual_place : watch.place;
    message.period = (struct interval){(time_t)watch.schedule.run.period_begin,
                                       (time_t)watch.schedule.run.period_end};
    send_news(watch.socket, &message);
    if (message.news == KEEPER_FAILED || chdir("/") != 0)
        _exit(EXIT_SYSTEM);
    watch.lock = take_file(watch.socket);
    if (request->manual != NULL)
        acquire_manual(&watch, request);
    acquire(&watch, request);
    watch_until_release(&watch);
    judge_end(&watch);
    release_lock(&watch);
    _exit(0);
}

/* How long to wait for another process that has just created the lock to set its limit. */
#define SET_LIMIT_MS 2000

static int check_slots(const struct keeper_request *request, const struct place *place,
                       struct failure *ret_failure)
{
    const struct timespec pause = {.tv_nsec = 20 * 1000000};
    int64_t end_ms = now_ms() + SET_LIMIT_MS;
    uint64_t number;
    char limit[32];

    for (;;) {
        int error = setting_read(place, "limit", limit, sizeof limit);
        if (error != 0)
            return fail(ret_failure, exit_code_of(-error), "%s: %s", request->path,
                        explain(-error));
        if (parse_number(limit, &number) && number == request->slots)
            return 0;
        if (now_ms() >= end_ms || strcmp(limit, "1") != 0)
            return fail(ret_failure, EXIT_USAGE,
                        "%s: it has %s slots, and not %llu ('lockfs set' changes the limit)",
                        request->path, limit, (unsigned long long)request->slots);
        nanosleep(&pause, NULL);
    }
}

/* The keeper leaves its working directory, and checks the path again after that. */
static int make_absolute(const char *path, char *ret_path, size_t size, struct failure *ret_failure)
{
    char directory[PATH_MAX] = "";

    if (path[0] != '/' && getcwd(directory, sizeof directory) == NULL)
        return fail(ret_failure, exit_code_of(errno), "%s: %s", path, explain(errno));
    if (snprintf(ret_path, size, "%s%s%s", directory, path[0] != '/' ? "/" : "", path) >= (int)size)
        return fail(ret_failure, EXIT_NO_LOCK, "%s: %s", path, explain(ENAMETOOLONG));
    return 0;
}

/* This early check keeps `run` from waiting for another user's lock, and from making one in it. */
static int find_trusted(struct watch *watch, const struct keeper_request *request,
                        struct failure *ret_failure)
{
    int code = place_find(request->path, &watch->place, ret_failure);

    if (code == 0)
        code = make_absolute(request->path, watch->path, sizeof watch->path, ret_failure);
    if (code != 0 || request->any_owner)
        return code;
    /* With --slots a file is not what will be locked, so only the way to it matters. */
    struct place checked = watch->place;
    checked.unlimited = checked.unlimited && request->slots == 0;
    return trust_check(watch->path, &checked, -1, ret_failure);
}

static int find_lock(struct watch *watch, const struct keeper_request *request,
                     struct failure *ret_failure)
{
    const struct place *place = &watch->place;
    char limit[24];
    int code = find_trusted(watch, request, ret_failure);

    if (code != 0 || request->slots == 0)
        return code;
    if (place->file[0] != '\0') {
        snprintf(limit, sizeof limit, "%llu", (unsigned long long)request->slots);
        /* A new lock has one slot. Setting that again would cost a commit. */
        const struct new_lock lock = {.lock = request->path,
                                      .settings = {request->slots > 1 ? limit : NULL}};
        code = lock_create(&lock, ret_failure);
        if (code != 0 && code != EXIT_NOT_ACQUIRED)
            return code;
        if (code == 0)
            watch->new_lock = lock_summarize(request->path);
        code = find_trusted(watch, request, ret_failure);
    }
    if (code == 0 && (place->file[0] != '\0' || place->unlimited))
        code = fail(ret_failure, EXIT_NO_LOCK,
                    "%s: --slots needs a lock that is a directory of its own%s", request->path,
                    place->file[0] != '\0' ? ", but a file has this name" : "");
    return code != 0 ? code : check_slots(request, place, ret_failure);
}

/* Returns 0 if the setting cannot be read. */
static uint64_t ttl_of_lock(const struct place *place)
{
    uint64_t ttl_ms;
    char text[32];

    return setting_read(place, "ttl", text, sizeof text) == 0 &&
                   text_parse_duration((struct span){text, strlen(text)}, &ttl_ms)
               ? ttl_ms
               : 0;
}

/* Refuses a --grace that does not fit into the lease. If the TTL cannot be read, or is shortened
 * later, term_time_ms() shortens the grace. */
static int check_grace(const struct keeper_request *request, const struct place *place,
                       struct failure *ret_failure)
{
    const int64_t needed_ms = request->grace_ms * KEEPER_GRACE_PARTS;

    if (needed_ms <= 0)
        return 0;
    const uint64_t ttl_ms = request->ttl_ms != 0 ? request->ttl_ms : ttl_of_lock(place);
    if (ttl_ms == 0 || needed_ms <= (int64_t)ttl_ms)
        return 0;
    return fail(ret_failure, EXIT_USAGE,
                "%s: --grace may be a third of the TTL, which is %gs, so that the command ends "
                "before a lost lock is granted again: use --ttl %llds",
                request->path, (double)ttl_ms / 1000, (long long)(needed_ms + 999) / 1000);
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
        close_range(3, ~0U, 0) != 0)
        _exit(EXIT_SYSTEM);
}

static int take_file(int socket)
{
    struct order data = {.group = 0};
    struct iovec part = {.iov_base = &data, .iov_len = sizeof data};
    union {
        char bytes[CMSG_SPACE(sizeof(int))];
        struct cmsghdr header;
    } control;
    struct msghdr message = {.msg_iov = &part,
                             .msg_iovlen = 1,
                             .msg_control = control.bytes,
                             .msg_controllen = sizeof control.bytes};
    int fd;

    ssize_t got = recvmsg(socket, &message, MSG_CMSG_CLOEXEC);
    const struct cmsghdr *header = CMSG_FIRSTHDR(&message);
    if (got != (ssize_t)sizeof data || data.type != ORDER_LOCK || header == NULL ||
        header->cmsg_type != SCM_RIGHTS)
        _exit(0); /* `run` has given up */
    memcpy(&fd, CMSG_DATA(header), sizeof fd);
    return fd;
}

static void send_news(int socket, const struct keeper_message *message)
{
    /* A parent that is gone is noticed when its orders are read. */
    send(socket, message, sizeof *message, MSG_NOSIGNAL);
}

static _Noreturn void fail_to_acquire(const struct watch *watch, const char *path, int error)
{
    struct keeper_message message = {.news = KEEPER_FAILED};

    if (error == EWOULDBLOCK)
        fail(&message.failure, EXIT_NOT_ACQUIRED, "%s: held by somebody else", path);
    else
        fail(&message.failure, exit_code_of(error), "%s: %s", path, explain(error));
    send_news(watch->socket, &message);
    _exit(EXIT_SYSTEM);
}

static struct answer ask(int lock);
static void *keep_asking(void *context);
static void on_loss(int number);

static _Noreturn void begin_again(const struct watch *watch)
{
    send_news(watch->socket, &(struct keeper_message){.news = KEEPER_REPLACED});
    _exit(0);
}

/* Whether the file was made by LOCKFS_O_UNNAMED, and still stands for its name without having it.
 */
static bool is_unnamed(const struct watch *watch)
{
    return (fcntl(watch->lock, F_GETFL) & O_DSYNC) != 0 &&
           file_has_role(NULL, watch->lock, "unnamed");
}

/* A run leaves its file behind, as flock(1) does. The name is locked even if this fails. */
static void give_name(const struct watch *watch)
{
    char path[PATH_MAX];

    if (!is_unnamed(watch) || !place_join(&watch->place, watch->place.file, path, sizeof path))
        return;
    const int fd = open(path, O_RDONLY | O_CREAT | O_CLOEXEC | O_NOCTTY | O_NOFOLLOW, 0666);
    if (fd >= 0)
        close(fd);
}

/* Whether the file at `path` has inherited the lock of the open one (rule C22), and is no lockfile.
 * A run that began again would lose its turn. */
static bool has_same_lock(const struct watch *watch, const char *path)
{
    static const char attribute[] = "user.lockfs.token";
    char named[32] = "";
    char opened[32] = "";

    return lgetxattr(path, attribute, named, sizeof named - 1) > 0 &&
           fgetxattr(watch->lock, attribute, opened, sizeof opened - 1) > 0 &&
           strcmp(named, opened) == 0 && !file_has_role(path, -1, "lockfile");
}

/* Exits if the file was removed or replaced since it was opened, as by a script that ends with rm.
 * The name is then not locked, and `run` begins again. */
static void check_name(const struct watch *watch)
{
    char path[PATH_MAX];
    struct stat named;
    struct stat opened;

    if (!watch->place.unlimited || is_unnamed(watch) ||
        !place_join(&watch->place, watch->place.file, path, sizeof path))
        return;
    /* Elsewhere the kernel may have cached the name, so that a lookup would prove nothing. */
    const bool are_found = watch->place.is_in_root
                               ? stat_by_lookup(AT_FDCWD, path, &named) == 0 &&
                                     stat_by_lookup(watch->lock, "", &opened) == 0
                               : lstat(path, &named) == 0 && fstat(watch->lock, &opened) == 0;
    const int error = are_found ? 0 : errno;
    if (error == 0 && (named.st_ino == opened.st_ino || has_same_lock(watch, path)))
        return;
    if (error != 0 && error != ENOENT && error != ESTALE)
        fail_to_acquire(watch, path, error);
    begin_again(watch);
}

/* An ordinary file also answers ESTALE if its name was given to another one. */
static _Noreturn void fail_to_lock(const struct watch *watch, const char *path, int error)
{
    /* Another caller has made the directory, has failed, and has removed it again. */
    if ((error == ESTALE || error == ENOENT) && watch->makes_lock && lock_is_gone(&watch->place))
        begin_again(watch);
    if (error == ESTALE &&
        (watch->place.route == ROUTE_IN_PART || setting_keeps_files(&watch->place)))
        check_name(watch);
    fail_to_acquire(watch, path, error);
}

/* Exits if the file is a lockfile. Its maker holds the name without flock, so flock would succeed.
 */
static void check_role(const struct watch *watch, const char *path)
{
    struct keeper_message message = {.news = KEEPER_FAILED};

    if (!watch->place.unlimited || !file_has_role(NULL, watch->lock, "lockfile"))
        return;
    fail(&message.failure, EXIT_NOT_ACQUIRED, "%s: " KEEPER_HELD_BY_LOCKFILE, path);
    send_news(watch->socket, &message);
    _exit(EXIT_SYSTEM);
}

/* Exits if the claim cannot have the TTL of the request. */
static void choose_ttl(const struct watch *watch, const struct keeper_request *request)
{
    struct keeper_message message = {.news = KEEPER_FAILED};

    if (request->ttl_ms == 0 || ioctl(watch->lock, LOCKFS_IOC_TTL, &request->ttl_ms) == 0)
        return;
    if (errno == EINVAL)
        fail(&message.failure, EXIT_USAGE,
             "--ttl: that is shorter than ten election timeouts of this cluster, which are 5s by "
             "default");
    else if (errno == EACCES)
        fail(&message.failure, EXIT_NO_PERMISSION, "%s: --ttl needs write permission on the file",
             request->path);
    else if (errno == EPERM)
        fail(&message.failure, EXIT_NO_PERMISSION,
             "%s: --ttl cannot replace the TTL that is set for %s ('lockfs set' changes it)",
             request->path, watch->place.directory);
    else
        fail_to_lock(watch, request->path, errno == ENOTTY ? EOPNOTSUPP : errno);
    send_news(watch->socket, &message);
    _exit(EXIT_SYSTEM);
}

/* Exits if the lock that was granted is not one that `run` trusts. */
static void check_trust(const struct watch *watch, const struct keeper_request *request)
{
    struct keeper_message message = {.news = KEEPER_FAILED};

    if (request->any_owner ||
        trust_check(watch->path, &watch->place, watch->lock, &message.failure) == 0)
        return;
    send_news(watch->socket, &message);
    _exit(EXIT_SYSTEM);
}

/* What outlasts the keeper begins only by an order. So a caller whose --timeout ends at this moment
 * wastes no attempt, and leaves no manual claim. */
static void await_begin(const struct watch *watch)
{
    struct order data;

    send_news(watch->socket, &(struct keeper_message){.news = KEEPER_HOLDS});
    if (recv(watch->socket, &data, sizeof data, 0) != (ssize_t)sizeof data)
        _exit(0);
    assert(data.type == ORDER_BEGIN);
}

/* Exits unless the run may begin. */
static void begin_run(struct watch *watch)
{
    struct keeper_message message = {.news = KEEPER_HOLDS};

    if (!watch->schedule.request->records)
        return;
    await_begin(watch);
    obey(watch, schedule_begin(&watch->schedule, watch->lock, &message.failure), &message);
}

/* Exits unless flock(2) on the file would lock its name in the whole cluster. */
static void check_file(const struct watch *watch, const char *path)
{
    uint64_t token;

    /* Only an unlocked file on a lockfs answers ENODATA. On another filesystem flock would be
     * local. */
    if (ioctl(watch->lock, LOCKFS_IOC_TOKEN, &token) == 0 || errno != ENODATA)
        fail_to_lock(watch, path, errno == ENOSYS || errno == EINVAL ? ENOTTY : errno);
    check_role(watch, path);
}

/* Returns false if the lock is held and the request does not wait. Exits after other failures. */
static bool lock_file(const struct watch *watch, const struct keeper_request *request)
{
    int64_t asked_ms = now_ms();

    while (flock(watch->lock, request->flock_operation) != 0) {
        if (errno == EWOULDBLOCK)
            return false;
        if (errno == ENOLCK && now_ms() >= asked_ms + ASK_AGAIN_MS)
            asked_ms = now_ms();
        else if (errno != EINTR)
            fail_to_lock(watch, request->path, errno);
    }
    return true;
}

static int name_manual(struct watch *watch, const struct keeper_request *request,
                       struct failure *ret_failure)
{
    watch->manual = *request->manual;
    watch->manual_place = watch->place;
    if (manual_name_holder(&watch->manual, &watch->place, ret_failure) != 0)
        return ret_failure->code;
    manual_name_file(&watch->manual, &watch->manual_place);
    return 0;
}

/* Reports the outcome of LOCKFS_IOC_KEEP, which is `news` if there is no error. */
static _Noreturn void end_after_keep(const struct watch *watch, enum keeper_news news, int error,
                                     uint64_t token)
{
    const bool is_refused = error == EOPNOTSUPP || error == EACCES || error == EPERM ||
                            error == ENOSPC || error == EDQUOT || error == EINVAL;
    struct keeper_message message = {.news = news, .token = token};

    if (error == ESTALE || error == ENODATA)
        message.news = KEEPER_REPLACED;
    else if (error != 0)
        message.news = is_refused ? KEEPER_FAILED : KEEPER_UNSURE;
    if (error != 0)
        fail(&message.failure, exit_code_of(error), "%s: %s", watch->path, manual_explain(error));
    send_news(watch->socket, &message);
    _exit(0);
}

static void pause_for(int64_t ms)
{
    nanosleep(&(struct timespec){.tv_sec = ms / 1000, .tv_nsec = ms % 1000 * 1000000}, NULL);
}

/* Held by the one thread that may end the keeper, so that it does not exit with an order unread. */
static pthread_mutex_t deciding = PTHREAD_MUTEX_INITIALIZER;

/* The queue does not know holders. So this thread ends the wait if another `lockfs lock` of the
 * same holder is granted first. */
static void *await_same_holder(void *context)
{
    const struct watch *watch = context;
    struct lockfs_manual claim = watch->manual;

    for (int64_t ms = POLL_MS_MIN;; ms = 2 * ms < POLL_MS_MAX ? 2 * ms : POLL_MS_MAX) {
        pause_for(ms);
        pthread_mutex_lock(&deciding);
        const int error = manual_renew(&watch->manual_place, &claim);
        if (error == 0 || error == EPERM)
            end_after_keep(watch, KEEPER_RENEWED, error, claim.token);
        pthread_mutex_unlock(&deciding);
    }
    return NULL;
}

/* Exits if the holder has a manual claim already. */
static void renew_manual(const struct watch *watch)
{
    struct lockfs_manual claim = watch->manual;
    const int error = manual_keep(watch->lock, &claim);

    if (error == ESTALE)
        fail_to_lock(watch, watch->path, error);
    if (error != ENODATA)
        end_after_keep(watch, KEEPER_RENEWED, error, claim.token);
}

static _Noreturn void acquire_manual(struct watch *watch, const struct keeper_request *request)
{
    const int64_t end_ms = now_ms() + ANSWER_MS;
    struct lockfs_manual claim = watch->manual;
    pthread_t thread;

    check_file(watch, request->path);
    renew_manual(watch);
    if ((request->flock_operation & LOCK_NB) == 0 &&
        pthread_create(&thread, NULL, await_same_holder, watch) != 0)
        fail_to_acquire(watch, request->path, ENOMEM);
    send_news(watch->socket, &(struct keeper_message){.news = KEEPER_WAITS});
    while (!lock_file(watch, request)) {
        /* Another `lockfs lock` of the same holder may be turning its flock into a manual claim.
         * Checking for the flock first, and then for the manual claim, cannot miss both. */
        const bool is_under_way = manual_is_under_way(&watch->place);
        renew_manual(watch);
        if (!is_under_way || now_ms() >= end_ms)
            fail_to_acquire(watch, request->path, EWOULDBLOCK);
        pause_for(POLL_MS_MIN);
    }
    pthread_mutex_lock(&deciding);
    check_name(watch);
    check_trust(watch, request);
    await_begin(watch);
    const int error = manual_keep(watch->lock, &claim);
    end_after_keep(watch, KEEPER_GRANTED, error, claim.token);
}

/* Returns 0 or an errno. Without the signal, poll(2) still reports a loss. */
static int ask_for_signal(int lock, int32_t flags)
{
    const int32_t number = SIGUSR1 | flags;

    return ioctl(lock, LOCKFS_IOC_ON_LOSS, &number) == 0 ? 0 : errno;
}

static void acquire(struct watch *watch, const struct keeper_request *request)
{
    const char *path = request->path;
    struct keeper_message message = {.news = KEEPER_WAITS};
    pthread_attr_t attributes;
    pthread_t thread;
    pid_t parent = getppid();

    check_file(watch, path);
    choose_ttl(watch, request);
    ask_for_signal(watch->lock, 0); /* before the grant, so that the keeper is never fenced */
    send_news(watch->socket, &message);
    if (!lock_file(watch, request))
        fail_to_acquire(watch, path, EWOULDBLOCK);
    if (ioctl(watch->lock, LOCKFS_IOC_TOKEN, &message.token) != 0)
        fail_to_acquire(watch, path, errno);
    check_name(watch);
    check_trust(watch, request);
    begin_run(watch);
    give_name(watch);
    struct answer answer = ask(watch->lock);
    if (answer.error != 0)
        fail_to_acquire(watch, path, answer.error);
    watch->acted_ms = answer.asked_ms;
    watch->ttl_ms = answer.lease_ms;
    watch->lease_end_ms = answer.asked_ms + answer.lease_ms;
    watch->timer = timerfd_create(CLOCK_BOOTTIME, TFD_CLOEXEC | TFD_NONBLOCK);
    if (watch->timer < 0 || pipe2(watch->answers, O_CLOEXEC | O_NONBLOCK) != 0)
        fail_to_acquire(watch, path, errno);

    /* The signal interrupts the asking thread's sleep, and it asks at once. The main thread keeps
     * it blocked. */
    struct sigaction action = {.sa_handler = on_loss};
    sigset_t loss;
    sigaction(SIGUSR1, &action, NULL);
    watch->may_pause = watch->grace_ms < 0 && offspring_is_visible() &&
                       ask_for_signal(watch->lock, LOCKFS_ON_LOSS_PAUSE) == 0;
    pthread_attr_init(&attributes);
    pthread_attr_setdetachstate(&attributes, PTHREAD_CREATE_DETACHED);
    int error = pthread_create(&thread, &attributes, keep_asking, watch);
    pthread_attr_destroy(&attributes);
    if (error != 0)
        fail_to_acquire(watch, path, ENOMEM);
    sigemptyset(&loss);
    sigaddset(&loss, SIGUSR1);
    pthread_sigmask(SIG_BLOCK, &loss, NULL);

    /* From here on the parent's end is seen on the socket, and CMD's group is ended first. */
    prctl(PR_SET_PDEATHSIG, 0);
    if (getppid() != parent)
        _exit(0);
    prctl(PR_SET_NAME, "lockfs-keeper"); /* so that killall lockfs spares it */
    message.news = KEEPER_GRANTED;
    message.lease_ms = answer.lease_ms;
    send_news(watch->socket, &message);
}

static void on_loss(int number)
{
    (void)number;
}

static struct answer ask(int lock)
{
    struct answer answer = {.asked_ms = now_ms()};

    if (ioctl(lock, LOCKFS_IOC_LEASE, &answer.lease_ms) != 0)
        answer.error = errno;
    answer.is_withheld =
        answer.error == ESTALE && ask_for_signal(lock, LOCKFS_ON_LOSS_PAUSE) == EBUSY;
    return answer;
}

/* Whether this error means that the claim is lost for good. That includes a dead daemon, because
 * its successor does not renew the claim. */
static bool is_loss(int error)
{
    return error == ESTALE || error == ENODATA || error == ENOTCONN || error == ECONNABORTED ||
           error == EBADF || error == ENODEV;
}

static int64_t part_ms(int64_t ttl_ms, int parts)
{
    return MAX(ASK_MS_MIN, MIN(ttl_ms / parts, ASK_MS_MAX));
}

/* The asking thread: any of its calls may hang, for ever. */
static void *keep_asking(void *context)
{
    const struct watch *watch = context;
    int lock = watch->lock;
    int answers = watch->answers[1];
    const int64_t ttl_ms = watch->ttl_ms;
    int64_t next_ms = 0;

    for (;;) {
        struct pollfd poll_lock = {.fd = lock, .events = 0};
        int64_t left_ms = next_ms - now_ms();
        int ready = poll(&poll_lock, 1, left_ms > 0 ? (int)left_ms : 0);
        struct answer answer = ask(lock);
        const int64_t interval_ms =
            part_ms(ttl_ms, answer.lease_ms > ttl_ms / LOOK_PARTS ? ASK_PARTS : TICK_PARTS);
        /* The interval counts from the question, like the lease, so a slow answer is followed up at
         * once. */
        next_ms = answer.asked_ms + interval_ms;
        if (answer.error == EINTR)
            continue;
        if (write(answers, &answer, sizeof answer) != (ssize_t)sizeof answer && errno != EAGAIN)
            return NULL;
        if (is_loss(answer.error) && !answer.is_withheld)
            return NULL;
        /* The pause avoids a busy loop while poll reports an error. */
        if (ready > 0)
            pause_for(interval_ms);
    }
}

static void set_timer(const struct watch *watch);
static bool take_order(struct watch *watch);
static void take_answers(struct watch *watch);
static void act_on_time(struct watch *watch);
static void end_without_parent(const struct watch *watch);

/* Returns when `run` orders the release, when `run` has died and CMD's group is gone, or when all
 * of CMD has been killed, since `run` may be stopped. */
static void watch_until_release(struct watch *watch)
{
    for (;;) {
        struct pollfd waits[] = {
            {.fd = watch->socket, .events = POLLIN},
            {.fd = watch->answers[0], .events = POLLIN},
            {.fd = watch->timer, .events = POLLIN},
        };
        set_timer(watch);
        if (poll(waits, 3, -1) < 0 && errno != EINTR)
            abort(); /* `run` kills CMD */
        if (waits[0].revents != 0 && !take_order(watch))
            return;
        take_answers(watch);
        act_on_time(watch);
        if (watch->phase == PHASE_KILLED && offspring_has_ended(run_pid))
            return;
    }
}

/* Handles an order from `run`. Returns false if the lock is to be released now. */
static bool take_order(struct watch *watch)
{
    struct order data;
    ssize_t got = recv(watch->socket, &data, sizeof data, MSG_DONTWAIT);

    if (got < 0 && (errno == EAGAIN || errno == EINTR))
        return true;
    if (got != (ssize_t)sizeof data) {
        end_without_parent(watch);
        return false;
    }
    if (data.type == ORDER_RELEASE) {
        watch->release = data;
        return false;
    }
    assert(data.type == ORDER_WATCH && data.group > 1);
    watch->group = data.group;
    if (watch->phase != PHASE_HELD)
        watch->kill_ms = 0; /* lost before CMD began */
    return true;
}

static void end_group(struct watch *watch, const char *why);

/* Moves the deadline for SIGKILL earlier, but never later. */
static void kill_within(struct watch *watch, int64_t delay_ms)
{
    const int64_t deadline_ms = now_ms() + delay_ms;

    watch->kill_ms = MIN(watch->kill_ms, deadline_ms);
}

static void take_answers(struct watch *watch)
{
    struct answer answer;

    while (read(watch->answers[0], &answer, sizeof answer) == (ssize_t)sizeof answer) {
        if (answer.error == 0) {
            /* A slow answer can give an earlier end than the one already known. */
            if (answer.asked_ms + answer.lease_ms > watch->lease_end_ms)
                watch->lease_end_ms = answer.asked_ms + answer.lease_ms;
            if (watch->lease_end_ms - now_ms() > watch->ttl_ms / LOOK_PARTS)
                watch->pause = (struct pause){.began_ms = 0};
            if (answer.lease_ms > watch->ttl_ms)
                watch->ttl_ms = answer.lease_ms;
        } else if (is_loss(answer.error)) {
            if (!answer.is_withheld || watch->grace_ms < 0)
                kill_within(watch, GRACE_MS);
            end_group(watch, answer.error == ENOTCONN || answer.error == ECONNABORTED
                                 ? "lockfsd has ended, and the claim with it"
                                 : "the claim was lost");
        }
    }
}

static int64_t kill_time_ms(const struct watch *watch)
{
    return MIN(watch->lease_end_ms - watch->ttl_ms / KILL_PARTS, watch->kill_ms);
}

static int64_t safe_until_ms(const struct watch *watch)
{
    return MAX(watch->lease_end_ms, watch->pause.safe_ms);
}

static int64_t look_time_ms(const struct watch *watch)
{
    return watch->may_pause ? watch->lease_end_ms - watch->ttl_ms / LOOK_PARTS : INT64_MAX;
}

static int64_t term_time_ms(const struct watch *watch)
{
    if (watch->may_pause) {
        const int parts = watch->pause.began_ms != 0 ? KILL_PARTS : UNPAUSED_PARTS;
        return MAX(safe_until_ms(watch) - watch->ttl_ms / parts, watch->pause.reprieve_ms);
    }
    /* The longest lease is a little less than the TTL, so this allows what check_grace() does. */
    const int64_t grace_ms = MIN(watch->grace_ms, watch->ttl_ms * 2 / 5);

    return MIN(watch->lease_end_ms - watch->ttl_ms / TERM_PARTS, kill_time_ms(watch) - grace_ms);
}

/* When act_on_time() has something to do. */
static int64_t due_ms(const struct watch *watch)
{
    const int64_t tick_ms = watch->acted_ms + part_ms(watch->ttl_ms, TICK_PARTS);
    const int64_t look_ms = look_time_ms(watch);

    if (watch->phase != PHASE_HELD)
        return watch->phase == PHASE_TERMINATED ? kill_time_ms(watch) : tick_ms;
    return MIN(term_time_ms(watch), watch->acted_ms < look_ms ? look_ms : tick_ms);
}

/* While the system clock is slewed, CLOCK_BOOTTIME, which the timer follows, is up to a tenth
 * slower than now_ms(). So the timer expires when nine tenths of the time are over, and is set
 * anew. */
static void set_timer(const struct watch *watch)
{
    struct itimerspec when = {.it_value = {0}};
    int64_t left_ms = due_ms(watch) - now_ms();

    /* If the lock was lost before CMD started, there is nothing to kill until `run` has sent CMD's
     * process group.
     */
    if (watch->phase == PHASE_HELD || watch->group != 0) {
        int64_t wait_us = left_ms > 0 ? left_ms * 900 : 1;
        when.it_value.tv_sec = wait_us / 1000000;
        when.it_value.tv_nsec = wait_us % 1000000 * 1000;
    }
    timerfd_settime(watch->timer, 0, &when, NULL);
}

static const char not_renewed[] =
    "the lease was not renewed in time: " NO_ANSWER_CAUSES " (lockfs doctor tells)";

/* The fencer resumes CMD only while its margin of the lease is left, so seeing CMD paused is as
 * good as a lease of that length. The keeper ends the grace too, in case the fencer is frozen. */
static void look_at_command(struct watch *watch)
{
    const int64_t from_ms = now_ms();
    const int64_t margin_ms = watch->ttl_ms / LIMIT_FENCE_MARGIN_PARTS;
    const struct offspring *offspring = offspring_find(run_pid);
    struct pause *seen = &watch->pause;

    if (seen->began_ms == 0 && offspring->paused > 0)
        seen->began_ms = from_ms;
    if (offspring_is_paused(offspring) &&
        from_ms < seen->began_ms + margin_ms + LIMIT_FENCE_GRACE_MS)
        seen->safe_ms = from_ms + margin_ms;
    /* After a stall of the keeper, the lease may only seem to be short. */
    if (!offspring->is_pausable && seen->safe_ms == 0 && from_ms >= seen->reprieve_ms)
        end_group(watch, not_renewed);
}

/* A keeper that wakes late may have been paused with CMD, in the job of another lock. It gets time
 * to ask for the lease: never beyond an end that it can still meet, and only once after that. */
static void note_time(struct watch *watch)
{
    const int64_t tick_ms = part_ms(watch->ttl_ms, TICK_PARTS);
    const int64_t late_ms = MAX(due_ms(watch), watch->acted_ms) + tick_ms / 2;
    const int64_t end_ms = safe_until_ms(watch);

    watch->acted_ms = now_ms();
    if (watch->acted_ms < late_ms || watch->pause.reprieve_ms >= end_ms)
        return;
    watch->pause.reprieve_ms = MIN(watch->acted_ms + CATCH_UP_MS,
                                   watch->acted_ms < end_ms ? end_ms - tick_ms / 2 : INT64_MAX);
}

/* `run` kills those outside the group too, but it may be stopped. */
static const struct offspring *kill_offspring(void)
{
    const struct offspring *offspring = offspring_find(run_pid);

    for (size_t i = 0; i < offspring->count; i++)
        kill(offspring->pids[i], SIGKILL);
    return offspring;
}

static void act_on_time(struct watch *watch)
{
    note_time(watch);
    if (watch->phase == PHASE_HELD && watch->acted_ms >= look_time_ms(watch))
        look_at_command(watch);
    if (watch->phase == PHASE_HELD && watch->acted_ms >= term_time_ms(watch))
        end_group(watch, not_renewed);
    if (watch->phase == PHASE_TERMINATED && watch->group != 0 && now_ms() >= kill_time_ms(watch)) {
        watch->phase = PHASE_KILLED;
        kill(-watch->group, SIGKILL);
        send_news(watch->socket, &(struct keeper_message){.news = KEEPER_KILLED});
    }
    if (watch->phase == PHASE_KILLED)
        kill_offspring();
}

static void end_group(struct watch *watch, const char *why)
{
    struct keeper_message message = {.news = KEEPER_LOST};

    if (watch->phase != PHASE_HELD)
        return;
    watch->phase = PHASE_TERMINATED;
    if (watch->grace_ms >= 0)
        kill_within(watch, watch->grace_ms);
    /* The message is sent before the signal, so that `run` knows of the loss when CMD ends, and
     * then ends CMD's remaining processes. */
    fail(&message.failure, EXIT_LOST, "%s; the command is ended", why);
    send_news(watch->socket, &message);
    if (watch->group != 0) {
        kill(-watch->group, SIGTERM);
        kill(-watch->group, SIGCONT); /* a stopped process must run to handle SIGTERM */
    }
}

static bool group_lives(pid_t group);

/* Kills CMD's group and waits until it is gone, so that none of it runs without the lock. */
static void end_without_parent(const struct watch *watch)
{
    struct timespec pause = {.tv_nsec = 5 * 1000000};

    if (watch->group == 0)
        return; /* CMD has not started, and never will without its parent */
    kill(-watch->group, SIGKILL);
    while (group_lives(watch->group))
        nanosleep(&pause, NULL);
}

/* Whether the group has a running process. Zombies do not count, since they may never be reaped. */
static bool group_lives(pid_t group)
{
    struct local_process process;
    DIR *proc;
    bool lives = false;

    if (kill(-group, 0) != 0 && errno == ESRCH)
        return false;
    proc = opendir("/proc");
    if (proc == NULL)
        return true;
    while (!lives && process_read_next(proc, &process))
        lives = process.group == group && !process.ended;
    closedir(proc);
    return lives;
}

/* Returns whether the end is a success on which other machines rely. */
static bool end_run(const struct watch *watch)
{
    const uint32_t end = watch->release.end | (watch->phase != PHASE_HELD ? LOCKFS_END_LOST : 0);

    if (!watch->schedule.request->records ||
        (watch->release.type != ORDER_RELEASE && watch->phase != PHASE_KILLED))
        return false;
    /* The ioctl fails only if the claim is lost, which the caller finds out. */
    ioctl(watch->lock, LOCKFS_IOC_END_RUN, &end);
    return end == 0 && watch->schedule.request->has_period;
}

/* If CMD has ended while the lease was short, the fencer may have killed some of it, and lockfsd
 * may not know that yet. But CMD may also have ended just after it was resumed. */
static void judge_end(struct watch *watch)
{
    const int64_t ended_ms = now_ms();
    const bool is_killed = watch->release.end == (LOCKFS_END_SIGNAL | SIGKILL);
    const int64_t until_ms =
        ended_ms + (is_killed ? 0 : part_ms(watch->ttl_ms, TICK_PARTS) + CATCH_UP_MS);
    struct pollfd answers = {.fd = watch->answers[0], .events = POLLIN};

    watch->group = 0;
    if (!watch->may_pause || watch->release.type != ORDER_RELEASE ||
        (watch->release.end & LOCKFS_END_OVERTIME) != 0)
        return;
    while (watch->phase == PHASE_HELD &&
           watch->lease_end_ms - ended_ms < watch->ttl_ms / FENCED_PARTS) {
        if (poll(&answers, 1, timeout_until(until_ms)) == 0)
            end_group(watch, not_renewed);
        take_answers(watch);
    }
}

/* After a loss `run` gives up on processes that it cannot kill, as under sudo. An unlock would take
 * the rest of the lease from them. */
static void await_survivors(const struct watch *watch)
{
    struct local_process process;

    const struct offspring *offspring = kill_offspring();
    for (size_t i = 0; i < offspring->count; i++) {
        while (now_ms() < watch->lease_end_ms && process_read(offspring->pids[i], &process) &&
               !process.ended)
            pause_for(POLL_MS_MIN);
    }
}

static void release_lock(struct watch *watch)
{
    struct keeper_message message = {.news = KEEPER_LOST};
    const bool is_success = end_run(watch);

    /* An unlock succeeds even after a loss, so the token is checked first. */
    const bool lost = watch->phase == PHASE_HELD &&
                      ioctl(watch->lock, LOCKFS_IOC_TOKEN, &message.token) != 0 && is_loss(errno);

    if (lost) {
        fail(&message.failure, EXIT_LOST, "the claim was lost before the command ended");
        send_news(watch->socket, &message);
    }
    if (lost || watch->phase != PHASE_HELD)
        await_survivors(watch);
    /* close(2) would not release while the asking thread is in a call on the file. An unlock does,
     * and returns only when the release is committed, when it has timed out, or when the lease
     * ends. */
    const int64_t slow_ms = now_ms() + SLOW_UNLOCK_MS;
    const int64_t sure_until_ms = MIN(slow_ms, kill_time_ms(watch));
    const bool is_sure = flock(watch->lock, LOCK_UN) == 0 && now_ms() < sure_until_ms;
    if (!lost && is_success && !is_sure && !schedule_is_done(&watch->schedule)) {
        send_news(watch->socket, &(struct keeper_message){.news = KEEPER_UNRECORDED});
    }
}

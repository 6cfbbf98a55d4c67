/*
 * The worker's client for the flock blocker process (flock_blocker.h).
 *
 * The kernel grants flock(2) on a directory locally, without excluding other nodes. To prevent
 * that, the reply to OPENDIR is delayed until the blocker holds its own flock on the directory,
 * called a blocking flock.
 *
 * The list of open directories and the blocker's socket address survive a live restart in the
 * checkpoint. The worker resends the whole list whenever it connects, so either side may die at any
 * time.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <linux/capability.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/random.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#include "fs/io/os/child.h"
#include "fs/io/os/compat.h"
#include "fs/io/os/logging.h"
#include "fs/io/os/privilege.h"
#include "fuse_internal.h"

enum { TICK_MS = 100 };

static void on_tick(uv_timer_t *timer);

/* Opening directories when no blocking flock can be taken */

/* Returns the likely reason for an EPERM from the flock blocker. It looks for a privilege that this
 * process lacks, since the blocker has the same privileges. If the daemon is not root, the blocker
 * needs no privileges, and the plain error text is returned. */
static const char *explain_denial(void)
{
    if (!privilege_is_root())
        return strerror(EPERM);
    if (privilege_is_in_user_namespace())
        return "lockfsd runs in a user namespace, as in an unprivileged container";
    if (!privilege_has(CAP_SYS_ADMIN))
        return "lockfsd lacks CAP_SYS_ADMIN";
    if (!privilege_has(CAP_DAC_READ_SEARCH))
        return "lockfsd lacks CAP_DAC_READ_SEARCH";
    if (!privilege_has(CAP_SETGID))
        return "lockfsd lacks CAP_SETGID";
    return "a system call filter or security policy forbids open_by_handle_at or open_tree "
           "(systemd-nspawn needs --system-call-filter=open_by_handle_at)";
}

static const char *explain(int error)
{
    switch (error) {
    case EPERM:
        return explain_denial();
    case EWOULDBLOCK:
        return "a process locked the directory while the flock blocker was not protecting it";
    case ENODEV:
        return "the mount is no longer on its mount point";
    case EPIPE:
        return "the flock blocker keeps dying";
    default:
        return strerror(error);
    }
}

static void report_unblocked(struct fuse_blocker *blocker, int error)
{
    static struct report_limit limit;

    if (error != blocker->last_error)
        report_limited(&limit, REPORT_WARNING,
                       "flock of a directory may be granted on several nodes at once, because the "
                       "flock blocker cannot block it: %s",
                       explain(error));
    blocker->last_error = error;
}

int fuse_io__refuse_unblocked(struct fuse_io *io, int why, uint32_t flags, uint32_t tid)
{
    static struct report_limit limit;
    struct process caller;

    report_unblocked(&io->blocker, why);
    /* Allow the open if it appears to be for listing the directory. Programs that list pass one of
     * these flags; tar passes only O_NOFOLLOW. */
    if (flags & (O_DIRECTORY | O_NOFOLLOW))
        return 0;
    /* Log the refusal, except for opens with O_NONBLOCK: df makes those to trigger an automount,
     * and ignores the error. */
    if (!(flags & O_NONBLOCK) && process_identify(tid, &caller) == 0)
        report_limited(&limit, REPORT_WARNING,
                       "process %" PRIu32
                       " (%s) may open a directory only with O_DIRECTORY, because "
                       "it might flock it, and the flock blocker cannot block that: %s",
                       caller.pid, caller.comm, explain(why));
    /* Programs are prepared for EACCES when they open a directory. After any other error, `mkdir -p
     * a/b c/d` fails to return to its working directory, and creates a/c/d. */
    return EACCES;
}

/* Answering OPENDIR */

static void answer(struct fuse_io *io, struct fuse_slot *slot, int refusal)
{
    const uint32_t index = (uint32_t)(slot - io->slots);

    checkpoint_mark(io->slots_checkpointed, index);
    fuse_io__set_state(slot, FUSE_SLOT_ANSWERED);
    io->blocker.awaited--;
    slot->gives = true;
    if (refusal) {
        fuse_io__send(io, slot,
                      &(struct node_reply){
                          .slot = FUSE_NO_SLOT, .type = NODE_REPLY_ERROR, .error = -refusal});
        /* Treat the open as undelivered, so that the node releases the handle that it allocated. */
        fuse_io__answered(io, slot, false);
    } else {
        fuse_io__send(
            io, slot,
            &(struct node_reply){.slot = index, .type = NODE_REPLY_OPENED, .handle = slot->handle});
    }
    fuse_io_commit(io);
}

/* Whether an error is a resource shortage. A shortage is temporary, and a user could cause one on
 * purpose, so opens fail while it lasts instead of proceeding unprotected. */
static bool is_shortage(int error)
{
    return error == EMFILE || error == ENFILE || error == ENOMEM || error == EPIPE;
}

static int refusal_in_shortage(int error)
{
    static struct report_limit limit;

    report_limited(
        &limit, REPORT_ERROR,
        "directories cannot be opened, because the flock blocker cannot block flock on them: %s",
        explain(error));
    return ENOLCK;
}

/* Whether an error from the flock blocker is specific to this open of a directory. If so, the open
 * fails with that error. After other errors it may be allowed to proceed without a blocking
 * flock. */
static bool concerns_only_this_open(const struct fuse_blocker *blocker, int error)
{
    if (blocker->needs_paths)
        return error != ENODEV && error != EWOULDBLOCK;
    return error == ESTALE || error == ENOENT || error == ETIMEDOUT;
}

/* Answers a waiting OPENDIR. `error` is 0 if the blocking flock was taken, and otherwise a positive
 * errno. */
static void conclude(struct fuse_io *io, struct fuse_slot *slot, int error)
{
    if (!error)
        io->blocker.last_error = 0;
    else
        fuse_io__unblock_flock(io, slot->handle);
    if (is_shortage(error))
        error = refusal_in_shortage(error);
    else if (error && !concerns_only_this_open(&io->blocker, error))
        error = fuse_io__refuse_unblocked(io, error, slot->open_flags, slot->tid);
    answer(io, slot, error);
}

static void conclude_all(struct fuse_io *io, int error)
{
    for (uint32_t i = 0; i < io->slots_touched; i++)
        if (io->slots[i].state == FUSE_SLOT_BLOCKER)
            conclude(io, &io->slots[i], error);
}

static void report_waiter(uint32_t pid)
{
    static struct report_limit limit;
    struct process waiter;

    if (process_identify(pid, &waiter) == 0)
        report_limited(
            &limit, REPORT_WARNING,
            "process %" PRIu32
            " (%s) waits for flock of a directory, and will never get it, because that "
            "would not exclude other nodes: lock a file in it, or use flock(1) on a lock",
            pid, waiter.comm);
}

static void on_message(struct fuse_io *io, const struct blocker_message *message)
{
    struct fuse_slot *slot =
        message->request < io->slots_touched ? &io->slots[message->request] : NULL;

    io->blocker.stalled_ms = 0;
    io->blocker.breaks = 0;
    if (message->type == BLOCKER_WAITER)
        report_waiter(message->pid);
    else if (slot && slot->state == FUSE_SLOT_BLOCKER && slot->handle == message->handle)
        conclude(io, slot, message->error);
    else if (message->error && message->error != ESTALE && message->error != ENOENT)
        report_unblocked(&io->blocker, message->error);
}

/* The connection to the flock blocker */

static void free_handle(uv_handle_t *handle)
{
    free(handle);
}

static void disconnect(struct fuse_blocker *blocker)
{
    if (blocker->connection)
        uv_close((uv_handle_t *)blocker->connection, free_handle);
    blocker->connection = NULL;
}

static void connect_again(struct fuse_blocker *blocker)
{
    disconnect(blocker);
    blocker->breaks++;
    uv_timer_start(&blocker->timer, on_tick, 0, TICK_MS);
}

static void give_buffer(uv_handle_t *connection, size_t wanted, uv_buf_t *ret_buffer)
{
    struct fuse_io *io = connection->data;

    (void)wanted;
    *ret_buffer = uv_buf_init((char *)&io->blocker.received, sizeof io->blocker.received);
}

static void on_read(uv_stream_t *connection, ssize_t got, const uv_buf_t *buffer)
{
    struct fuse_io *io = connection->data;

    if (got < 0)
        connect_again(&io->blocker);
    else if ((size_t)got == buffer->len)
        on_message(io, &io->blocker.received);
}

struct sending {
    uv_write_t request;
    char packet[];
};

static void on_sent(uv_write_t *request, int status)
{
    (void)status; /* on_read() learns of a broken connection */
    free(request);
}

/* Queues a message for the flock blocker. This must not block, because the blocker may be waiting
 * for a FUSE reply from this worker. */
static void send_with_path(struct fuse_blocker *blocker, struct blocker_message message,
                           struct span path)
{
    if (!blocker->connection)
        return;
    struct sending *sending = malloc(sizeof *sending + sizeof message + path.len);
    if (sending) {
        const uv_buf_t bytes = uv_buf_init(sending->packet, (unsigned)(sizeof message + path.len));
        memcpy(sending->packet, &message, sizeof message);
        memcpy(sending->packet + sizeof message, path.data, path.len);
        if (uv_write(&sending->request, (uv_stream_t *)blocker->connection, &bytes, 1, on_sent) ==
            0)
            return;
    }
    free(sending);
    connect_again(blocker);
}

static void send_message(struct fuse_blocker *blocker, struct blocker_message message)
{
    send_with_path(blocker, message, (struct span){"", 0});
}

static void ask(struct fuse_io *io, uint64_t handle, uint32_t request)
{
    const uint64_t inode = io->blocker.directories[(uint32_t)handle];
    char buffer[PATH_MAX - 1];
    struct text path = {.data = buffer, .size = sizeof buffer};

    if (io->blocker.needs_paths) {
        text_string(&path, "./");
        io->handler->add_path(io->context, inode, &path);
    }
    send_with_path(&io->blocker,
                   (struct blocker_message){
                       .type = BLOCKER_LOCK, .handle = handle, .inode = inode, .request = request},
                   (struct span){path.data, path.len});
}

/* Starts the flock blocker process. Returns 0 or a positive errno. */
static int spawn_blocker(struct fuse_io *io, int listener)
{
    char name[] = FLOCK_BLOCKER_NAME;
    char variable[PATH_MAX + 64];

    snprintf(variable, sizeof variable, FLOCK_BLOCKER_VARIABLE "=%" PRIu64 " %s", io->device,
             io->mount_point);
    return child_spawn_helper(name, variable, listener, false, &io->blocker.child);
}

/* Connects the socket `own` to the flock blocker, starting one if none is listening. Returns 0 or a
 * positive errno. */
static int reach_blocker(struct fuse_io *io, int own)
{
    struct sockaddr_un name = {.sun_family = AF_UNIX};
    const struct sockaddr *address = (const struct sockaddr *)&name;
    const int name_len = snprintf(name.sun_path + 1, sizeof name.sun_path - 1,
                                  FLOCK_BLOCKER_NAME "-%016" PRIx64, io->blocker.address);
    const socklen_t len =
        (socklen_t)offsetof(struct sockaddr_un, sun_path) + 1 + (socklen_t)name_len;
    struct ucred peer;
    socklen_t peer_len = sizeof peer;

    if (connect(own, address, len) == 0)
        return getsockopt(own, SOL_SOCKET, SO_PEERCRED, &peer, &peer_len) ? errno
               : peer.uid == geteuid()                                    ? 0
                                                                          : EADDRINUSE;
    if (errno != ECONNREFUSED)
        return errno;
    if (io->blocker.open > io->blocker.awaited)
        report_error("the flock blocker exited while directories were open: any process that was "
                     "waiting for flock of one now has it, and does not exclude other nodes");
    const int listener = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (listener < 0)
        return errno;
    const int error =
        bind(listener, address, len) || listen(listener, SOMAXCONN) || connect(own, address, len)
            ? errno
            : spawn_blocker(io, listener);
    close(listener);
    return error;
}

/* Opens the connection to the flock blocker. Returns 0 or a positive errno. */
static int open_connection(struct fuse_io *io)
{
    struct fuse_blocker *blocker = &io->blocker;

    if (!blocker->address && getrandom(&blocker->address, sizeof blocker->address, 0) < 0)
        return errno;
    fuse_io_commit(io); /* checkpoint the address, so that the next worker finds this blocker */
    const int own = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (own < 0)
        return errno;
    const int error = reach_blocker(io, own);
    blocker->connection = error ? NULL : malloc(sizeof *blocker->connection);
    if (!blocker->connection) {
        close(own);
        return error ? error : ENOMEM;
    }
    uv_pipe_init(blocker->timer.loop, blocker->connection, 0);
    blocker->connection->data = io;
    uv_pipe_open(blocker->connection, own);
    uv_read_start((uv_stream_t *)blocker->connection, give_buffer, on_read);
    return 0;
}

static void connect_and_list(struct fuse_io *io)
{
    struct fuse_blocker *blocker = &io->blocker;
    const int error = blocker->breaks > LIMIT_BLOCKER_RETRIES ? EPIPE : open_connection(io);

    /* Pick a new address if necessary. Any user can bind an abstract socket address that has become
     * free, or fill its backlog. */
    if (error == EADDRINUSE || (error == EAGAIN && blocker->open == blocker->awaited))
        blocker->address = 0;
    if (error == EADDRINUSE || error == EAGAIN)
        return;
    if (error) {
        report_unblocked(blocker, error);
        conclude_all(io, error);
        blocker->breaks = 0;
        uv_timer_stop(&blocker->timer);
        return;
    }
    for (uint32_t row = 1; row < blocker->directories_end; row++)
        if (blocker->directories[row])
            ask(io, row, FUSE_NO_SLOT);
    send_message(blocker, (struct blocker_message){.type = BLOCKER_LISTED});
    for (uint32_t i = 0; i < io->slots_touched; i++)
        if (io->slots[i].state == FUSE_SLOT_BLOCKER)
            ask(io, io->slots[i].handle, i);
}

/* Reconnects if necessary, and fails opens that have waited too long for the flock blocker. The
 * wait is counted in timer ticks rather than by the clock, because the whole machine may have been
 * suspended. */
static void on_tick(uv_timer_t *timer)
{
    static struct report_limit limit;
    struct fuse_io *io = timer->data;
    struct fuse_blocker *blocker = &io->blocker;

    if (blocker->child && waitpid(blocker->child, NULL, WNOHANG) != 0)
        blocker->child = 0;
    blocker->stalled_ms = blocker->awaited ? blocker->stalled_ms + TICK_MS : 0;
    if (blocker->stalled_ms > blocker->timeout_ms) {
        report_limited(&limit, REPORT_ERROR,
                       "directories cannot be opened: the process " FLOCK_BLOCKER_NAME
                       " does not answer");
        conclude_all(io, ETIMEDOUT);
    }
    if (!blocker->connection && blocker->open)
        connect_and_list(io);
    else if (!blocker->awaited)
        uv_timer_stop(timer);
}

/* Functions called by the rest of the FUSE I/O layer */

void fuse_io__begin_blocker(struct fuse_io *io, uv_loop_t *loop)
{
    uv_timer_init(loop, &io->blocker.timer);
    io->blocker.timer.data = io;
}

void fuse_io__resume_blocker(struct fuse_io *io)
{
    struct fuse_blocker *blocker = &io->blocker;

    blocker->open = blocker->awaited = 0;
    for (uint32_t row = 1; row < blocker->directories_end; row++)
        blocker->open += blocker->directories[row] != 0;
    for (uint32_t i = 0; i < io->slots_touched; i++)
        blocker->awaited += io->slots[i].state == FUSE_SLOT_BLOCKER;
    uv_timer_start(&blocker->timer, on_tick, TICK_MS, TICK_MS);
    if (blocker->open)
        connect_and_list(io);
}

void fuse_io__end_blocker(struct fuse_io *io, uv_close_cb on_closed)
{
    disconnect(&io->blocker);
    uv_close((uv_handle_t *)&io->blocker.timer, on_closed);
}

void fuse_io__block_flock(struct fuse_io *io, struct fuse_slot *slot, uint64_t handle)
{
    struct fuse_blocker *blocker = &io->blocker;

    fuse_io__set_state(slot, FUSE_SLOT_BLOCKER);
    slot->handle = handle;
    blocker->awaited++;
    blocker->open += !blocker->directories[(uint32_t)handle];
    blocker->directories_end = MAX(blocker->directories_end, (uint32_t)handle + 1);
    checkpoint_mark(blocker->checkpointed, (uint32_t)handle);
    blocker->directories[(uint32_t)handle] = slot->inode;
    ask(io, handle, (uint32_t)(slot - io->slots));
    if (!blocker->connection || !uv_is_active((uv_handle_t *)&blocker->timer))
        uv_timer_start(&blocker->timer, on_tick, blocker->connection ? TICK_MS : 0, TICK_MS);
}

void fuse_io__unblock_flock(struct fuse_io *io, uint64_t handle)
{
    if (!fuse_io__is_handle(io, handle) || !io->blocker.directories[(uint32_t)handle])
        return;
    checkpoint_mark(io->blocker.checkpointed, (uint32_t)handle);
    io->blocker.directories[(uint32_t)handle] = 0;
    io->blocker.open--;
    send_message(&io->blocker, (struct blocker_message){.type = BLOCKER_RELEASE, .handle = handle});
}

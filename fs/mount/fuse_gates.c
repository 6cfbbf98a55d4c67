/*
 * The worker's client for the flock blocker process (gatekeeper.h).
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
#include <sys/sysmacros.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#include "fs/os/child.h"
#include "fs/os/compat.h"
#include "fs/os/privilege.h"
#include "fs/os/report.h"
#include "fuse_internal.h"

enum { TICK_MS = 100 };

static void on_tick(uv_timer_t *timer);

/* Opening directories when no blocking flock can be taken */

/* Explains an EPERM from the flock blocker by examining this process, which has the same
 * privileges. An ordinary user's blocker needs no privileges. */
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
        return "a process locked the directory while the gatekeeper was not protecting it";
    case ENODEV:
        return "the mount is no longer on its mount point";
    case EPIPE:
        return "the gatekeeper keeps dying";
    default:
        return strerror(error);
    }
}

static void report_missing_gate(struct fuse_gates *gates, int error)
{
    static struct report_limit limit;

    if (error != gates->last_error)
        report_limited(&limit, REPORT_WARNING,
                       "flock of a directory may be granted on several nodes at once, because the "
                       "gatekeeper cannot block it: %s",
                       explain(error));
    gates->last_error = error;
}

int fuse_edge__refusal_without_gate(struct fuse_edge *edge, int why, uint32_t flags, uint32_t tid)
{
    static struct report_limit limit;
    struct process caller;

    report_missing_gate(&edge->gates, why);
    /* Programs that list a directory pass one of these flags. tar passes only O_NOFOLLOW. */
    if (flags & (O_DIRECTORY | O_NOFOLLOW))
        return 0;
    /* df opens a directory with O_NONBLOCK to trigger an automount, and ignores the error. */
    if (!(flags & O_NONBLOCK) && process_identify(tid, &caller) == 0)
        report_limited(&limit, REPORT_WARNING,
                       "process %" PRIu32
                       " (%s) may open a directory only with O_DIRECTORY, because "
                       "it might flock it, and the gatekeeper cannot block that: %s",
                       caller.pid, caller.comm, explain(why));
    /* Programs are prepared for EACCES when they open a directory. After any other error, `mkdir -p
     * a/b c/d` fails to return to its working directory, and creates a/c/d. */
    return EACCES;
}

/* Answering OPENDIR */

static void answer(struct fuse_edge *edge, struct fuse_slot *slot, int refusal)
{
    const uint32_t index = (uint32_t)(slot - edge->slots);

    mirror_mark(edge->slots_mirrored, index);
    fuse_edge__set_state(slot, FUSE_SLOT_ANSWERED);
    edge->gates.awaited--;
    slot->gives = true;
    if (refusal) {
        fuse_edge__send(edge, slot,
                        &(struct node_reply){
                            .slot = FUSE_NO_SLOT, .type = NODE_REPLY_ERROR, .error = -refusal});
        /* Makes the node release the handle that it opened. */
        fuse_edge__answered(edge, slot, false);
    } else {
        fuse_edge__send(
            edge, slot,
            &(struct node_reply){.slot = index, .type = NODE_REPLY_OPENED, .handle = slot->handle});
    }
    fuse_edge_commit(edge);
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
        "directories cannot be opened, because the gatekeeper cannot block flock on them: %s",
        explain(error));
    return ENOLCK;
}

/* Whether the open should fail with the flock blocker's error, instead of possibly proceeding
 * without a blocking flock. */
static bool concerns_only_this_open(const struct fuse_gates *gates, int error)
{
    if (gates->need_paths)
        return error != ENODEV && error != EWOULDBLOCK;
    return error == ESTALE || error == ENOENT || error == ETIMEDOUT;
}

/* Answers a waiting OPENDIR. `error` is 0 if the blocking flock was taken, and otherwise a positive
 * errno. */
static void conclude(struct fuse_edge *edge, struct fuse_slot *slot, int error)
{
    if (!error)
        edge->gates.last_error = 0;
    else
        fuse_edge__release_gate(edge, slot->handle);
    if (is_shortage(error))
        error = refusal_in_shortage(error);
    else if (error && !concerns_only_this_open(&edge->gates, error))
        error = fuse_edge__refusal_without_gate(edge, error, slot->open_flags, slot->tid);
    answer(edge, slot, error);
}

static void conclude_all(struct fuse_edge *edge, int error)
{
    for (uint32_t i = 0; i < edge->slots_touched; i++)
        if (edge->slots[i].state == FUSE_SLOT_GATED)
            conclude(edge, &edge->slots[i], error);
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

static void on_message(struct fuse_edge *edge, const struct gate_message *message)
{
    struct fuse_slot *slot =
        message->request < edge->slots_touched ? &edge->slots[message->request] : NULL;

    edge->gates.silent_ms = 0;
    edge->gates.breaks = 0;
    if (message->type == GATE_WAITER)
        report_waiter(message->pid);
    else if (slot && slot->state == FUSE_SLOT_GATED && slot->handle == message->handle)
        conclude(edge, slot, message->error);
    else if (message->error && message->error != ESTALE && message->error != ENOENT)
        report_missing_gate(&edge->gates, message->error);
}

/* The connection to the flock blocker */

static void free_handle(uv_handle_t *handle)
{
    free(handle);
}

static void disconnect(struct fuse_gates *gates)
{
    if (gates->connection)
        uv_close((uv_handle_t *)gates->connection, free_handle);
    gates->connection = NULL;
}

static void connect_again(struct fuse_gates *gates)
{
    disconnect(gates);
    gates->breaks++;
    uv_timer_start(&gates->timer, on_tick, 0, TICK_MS);
}

static void give_buffer(uv_handle_t *connection, size_t wanted, uv_buf_t *ret_buffer)
{
    struct fuse_edge *edge = connection->data;

    (void)wanted;
    *ret_buffer = uv_buf_init((char *)&edge->gates.received, sizeof edge->gates.received);
}

static void on_read(uv_stream_t *connection, ssize_t got, const uv_buf_t *buffer)
{
    struct fuse_edge *edge = connection->data;

    if (got < 0)
        connect_again(&edge->gates);
    else if ((size_t)got == buffer->len)
        on_message(edge, &edge->gates.received);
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
static void tell_with_path(struct fuse_gates *gates, struct gate_message message, struct span path)
{
    if (!gates->connection)
        return;
    struct sending *sending = malloc(sizeof *sending + sizeof message + path.len);
    if (sending) {
        const uv_buf_t bytes = uv_buf_init(sending->packet, (unsigned)(sizeof message + path.len));
        memcpy(sending->packet, &message, sizeof message);
        memcpy(sending->packet + sizeof message, path.data, path.len);
        if (uv_write(&sending->request, (uv_stream_t *)gates->connection, &bytes, 1, on_sent) == 0)
            return;
    }
    free(sending);
    connect_again(gates);
}

static void tell(struct fuse_gates *gates, struct gate_message message)
{
    tell_with_path(gates, message, (struct span){"", 0});
}

static void ask(struct fuse_edge *edge, uint64_t handle, uint32_t request)
{
    const uint64_t inode = edge->gates.directories[(uint32_t)handle];
    char buffer[PATH_MAX - 1];
    struct text path = {.data = buffer, .size = sizeof buffer};

    if (edge->gates.need_paths) {
        text_string(&path, "./");
        edge->handler->add_path(edge->context, inode, &path);
    }
    tell_with_path(&edge->gates,
                   (struct gate_message){
                       .type = GATE_SHUT, .handle = handle, .inode = inode, .request = request},
                   (struct span){path.data, path.len});
}

/* Starts the flock blocker process. Returns 0 or a positive errno. */
static int spawn_keeper(struct fuse_edge *edge, int listener)
{
    char name[] = GATEKEEPER_NAME;
    char variable[PATH_MAX + 64];

    snprintf(variable, sizeof variable, GATEKEEPER_VARIABLE "=%" PRIu64 " %s", edge->gates.device,
             edge->mount_point);
    return child_spawn_helper(name, variable, listener, false, &edge->gates.child);
}

/* Connects the socket `own` to the flock blocker, starting one if none is listening. Returns 0 or a
 * positive errno. */
static int reach_keeper(struct fuse_edge *edge, int own)
{
    struct sockaddr_un name = {.sun_family = AF_UNIX};
    const struct sockaddr *address = (const struct sockaddr *)&name;
    const int name_len = snprintf(name.sun_path + 1, sizeof name.sun_path - 1,
                                  GATEKEEPER_NAME "-%016" PRIx64, edge->gates.address);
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
    if (edge->gates.open > edge->gates.awaited)
        report_error("the gatekeeper exited while directories were open: any process that was "
                     "waiting for flock of one now has it, and does not exclude other nodes");
    const int listener = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (listener < 0)
        return errno;
    const int error =
        bind(listener, address, len) || listen(listener, SOMAXCONN) || connect(own, address, len)
            ? errno
            : spawn_keeper(edge, listener);
    close(listener);
    return error;
}

/* Opens the connection to the flock blocker. Returns 0 or a positive errno. */
static int open_connection(struct fuse_edge *edge)
{
    struct fuse_gates *gates = &edge->gates;

    if (!gates->address && getrandom(&gates->address, sizeof gates->address, 0) < 0)
        return errno;
    fuse_edge_commit(edge); /* checkpoint the address, so that the next worker finds this blocker */
    const int own = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (own < 0)
        return errno;
    const int error = reach_keeper(edge, own);
    gates->connection = error ? NULL : malloc(sizeof *gates->connection);
    if (!gates->connection) {
        close(own);
        return error ? error : ENOMEM;
    }
    uv_pipe_init(gates->timer.loop, gates->connection, 0);
    gates->connection->data = edge;
    uv_pipe_open(gates->connection, own);
    uv_read_start((uv_stream_t *)gates->connection, give_buffer, on_read);
    return 0;
}

static void connect_and_list(struct fuse_edge *edge)
{
    struct fuse_gates *gates = &edge->gates;
    const int error = gates->breaks > LIMIT_GATE_BREAKS ? EPIPE : open_connection(edge);

    /* Pick a new address if necessary. Any user can bind an abstract socket address that has become
     * free, or fill its backlog. */
    if (error == EADDRINUSE || (error == EAGAIN && gates->open == gates->awaited))
        gates->address = 0;
    if (error == EADDRINUSE || error == EAGAIN)
        return;
    if (error) {
        report_missing_gate(gates, error);
        conclude_all(edge, error);
        gates->breaks = 0;
        uv_timer_stop(&gates->timer);
        return;
    }
    for (uint32_t row = 1; row < gates->directories_end; row++)
        if (gates->directories[row])
            ask(edge, row, FUSE_NO_SLOT);
    tell(gates, (struct gate_message){.type = GATE_LISTED});
    for (uint32_t i = 0; i < edge->slots_touched; i++)
        if (edge->slots[i].state == FUSE_SLOT_GATED)
            ask(edge, edge->slots[i].handle, i);
}

/* Reconnects if necessary, and fails opens that have waited too long for the flock blocker. The
 * wait is counted in timer ticks rather than by the clock, because the whole machine may have been
 * suspended. */
static void on_tick(uv_timer_t *timer)
{
    static struct report_limit limit;
    struct fuse_edge *edge = timer->data;
    struct fuse_gates *gates = &edge->gates;

    if (gates->child && waitpid(gates->child, NULL, WNOHANG) != 0)
        gates->child = 0;
    gates->silent_ms = gates->awaited ? gates->silent_ms + TICK_MS : 0;
    if (gates->silent_ms > gates->timeout_ms) {
        report_limited(&limit, REPORT_ERROR,
                       "directories cannot be opened: the process " GATEKEEPER_NAME
                       " does not answer");
        conclude_all(edge, ETIMEDOUT);
    }
    if (!gates->connection && gates->open)
        connect_and_list(edge);
    else if (!gates->awaited)
        uv_timer_stop(timer);
}

/* Functions called by the rest of the FUSE I/O layer */

void fuse_edge__begin_gates(struct fuse_edge *edge, uv_loop_t *loop)
{
    struct sys_statx status;

    uv_timer_init(loop, &edge->gates.timer);
    edge->gates.timer.data = edge;
    /* AT_STATX_DONT_SYNC keeps the kernel from sending a FUSE request, which would make this
     * process wait for itself. */
    if (edge->gates.are_possible &&
        sys_statx(AT_FDCWD, edge->mount_point, AT_STATX_DONT_SYNC, STATX_MNT_ID, &status) == 0 &&
        status.stx_mnt_id == (uint64_t)edge->mount_id)
        edge->gates.device = makedev(status.stx_dev_major, status.stx_dev_minor);
}

void fuse_edge__resume_gates(struct fuse_edge *edge)
{
    struct fuse_gates *gates = &edge->gates;

    gates->open = gates->awaited = 0;
    for (uint32_t row = 1; row < gates->directories_end; row++)
        gates->open += gates->directories[row] != 0;
    for (uint32_t i = 0; i < edge->slots_touched; i++)
        gates->awaited += edge->slots[i].state == FUSE_SLOT_GATED;
    uv_timer_start(&gates->timer, on_tick, TICK_MS, TICK_MS);
    if (gates->open)
        connect_and_list(edge);
}

void fuse_edge__end_gates(struct fuse_edge *edge, uv_close_cb on_closed)
{
    disconnect(&edge->gates);
    uv_close((uv_handle_t *)&edge->gates.timer, on_closed);
}

void fuse_edge__shut_gate(struct fuse_edge *edge, struct fuse_slot *slot, uint64_t handle)
{
    struct fuse_gates *gates = &edge->gates;

    fuse_edge__set_state(slot, FUSE_SLOT_GATED);
    slot->handle = handle;
    gates->awaited++;
    gates->open += !gates->directories[(uint32_t)handle];
    gates->directories_end = MAX(gates->directories_end, (uint32_t)handle + 1);
    mirror_mark(gates->mirrored, (uint32_t)handle);
    gates->directories[(uint32_t)handle] = slot->inode;
    ask(edge, handle, (uint32_t)(slot - edge->slots));
    if (!gates->connection || !uv_is_active((uv_handle_t *)&gates->timer))
        uv_timer_start(&gates->timer, on_tick, gates->connection ? TICK_MS : 0, TICK_MS);
}

void fuse_edge__release_gate(struct fuse_edge *edge, uint64_t handle)
{
    if (!fuse_edge__is_handle(edge, handle) || !edge->gates.directories[(uint32_t)handle])
        return;
    mirror_mark(edge->gates.mirrored, (uint32_t)handle);
    edge->gates.directories[(uint32_t)handle] = 0;
    edge->gates.open--;
    tell(&edge->gates, (struct gate_message){.type = GATE_RELEASED, .handle = handle});
}

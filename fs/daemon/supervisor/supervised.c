/*
 * The worker's side of supervision. It publishes its descriptors, its lease and the holders'
 * requests for loss signals to the supervisor, and starts a new supervisor if that process dies.
 */
#include "supervised.h"

#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <sys/param.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "fs/io/os/clock.h"
#include "fs/io/os/compat.h"
#include "fs/io/os/datagram.h"
#include "fs/io/os/mounts.h"
#include "fs/node/node.h"
#include "reload.h"

/* The state inherited from the supervisor. With --alone there is no supervisor, and
 * `supervision.record` is NULL. */
static struct supervision supervision;
static int to_supervisor;
static bool is_ready;
static uv_poll_t watch;
/* The descriptor that `watch` polls. Normally it is the supervisor's pidfd. While we wait for
 * systemd to start a new supervisor, it is a pipe that hangs up if systemd discards our stored
 * descriptors. */
static int watched;
static pid_t replacement; /* the supervisor that this worker started most recently, or 0 */

/* Changes that the supervisor must not see until supervised_publish() is called. */
static struct {
    bool has_lease;
    uint64_t lease_end_ms;
    /* The range [first_slot, end_slot) of `loss_signals` contains all requests that have been
     * withdrawn but not cleared yet. */
    uint32_t first_slot;
    uint32_t end_slot;
} deferred;

void supervised_begin(const struct supervision *inherited, int channel, int parent)
{
    supervision = *inherited;
    to_supervisor = channel;
    watched = parent;
    reload_pass_on(&supervision.record->supervisor_pid);
}

void supervised_end(void)
{
    if (supervision.record && supervision.record->end == END_CRASHED)
        supervision.record->end = END_FINAL;
}

bool supervised_inherited(int *ret_fuse, int *ret_shared, int *ret_data_lock)
{
    if (!supervision.record || supervision.files[KEPT_FUSE] < 0)
        return false;
    *ret_fuse = supervision.files[KEPT_FUSE];
    *ret_shared = supervision.files[KEPT_SHARED];
    *ret_data_lock = supervision.files[KEPT_DATA_LOCK];
    return true;
}

static void note_mount(struct supervision_record *record)
{
    if (record->mount_source[0] || !record->mount_point[0])
        return;
    const struct mount_entry top = mounts_find_top(record->mount_point);
    record->mount_id = top.id;
    strcpy(record->mount_source, top.source);
}

/* Sends the listening socket to the supervisor, but not before the mount's descriptors have been
 * sent. They take priority, because systemd's descriptor store may not have room for everything. If
 * the supervisor is dead, its replacement inherits the socket from this worker. */
static void send_listener(void)
{
    if (supervision.files[KEPT_FUSE] >= 0 && supervision.files[KEPT_LISTENER] >= 0)
        datagram_send(to_supervisor, WORKER_LISTENS, &supervision.files[KEPT_LISTENER], 1);
}

void supervised_keep(int fuse, int shared, int data_lock)
{
    if (!supervision.record)
        return;
    note_mount(supervision.record);
    supervision.files[KEPT_FUSE] = fuse;
    supervision.files[KEPT_SHARED] = shared;
    supervision.files[KEPT_DATA_LOCK] = data_lock;
    const int error =
        datagram_send(to_supervisor, WORKER_KEEP, (int[]){fuse, shared, data_lock}, 3);
    if (error)
        report_warning(
            "a restart will end the locks of this node: the supervisor cannot be reached: %s",
            strerror(-error));
    send_listener();
}

int supervised_listener(void)
{
    return supervision.record ? supervision.files[KEPT_LISTENER] : -1;
}

void supervised_keep_listener(int listener)
{
    if (!supervision.record)
        return;
    close(supervision.files[KEPT_LISTENER]);
    supervision.files[KEPT_LISTENER] = fcntl(listener, F_DUPFD_CLOEXEC, 0);
    send_listener();
}

static void on_supervisor_ended(uv_poll_t *handle, int status, int events);

static void start_watch(uv_loop_t *loop, uv_poll_cb on_event)
{
    if (watched < 0 || uv_poll_init(loop, &watch, watched) != 0) {
        report_warning("there is no supervisor: a crash will end the locks of this node");
        return;
    }
    uv_poll_start(&watch, UV_READABLE, on_event);
    uv_unref((uv_handle_t *)&watch);
}

/* Starts a new supervisor, and returns its PID or a negative errno. A worker that is already
 * serving will keep running under the new supervisor, so it also creates a socket pair over which
 * it can later send its listening socket. */
static pid_t start_supervisor(void)
{
    struct supervision next = supervision;
    int ends[2] = {-1, -1};
    const int program = open("/proc/self/exe", O_PATH | O_CLOEXEC);

    close(to_supervisor);
    if (is_ready)
        socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends);
    to_supervisor = ends[0];
    next.channel = ends[1];
    const pid_t pid = supervision_hand_over(&next, program, ORIGIN_WORKER);
    close(next.channel);
    close(program);
    return pid;
}

/* Replaces a dead supervisor with one that runs the same executable as this worker. If the previous
 * replacement failed to start, there is no further attempt unless SIGKILL was the cause. */
static void replace_supervisor(uv_handle_t *handle)
{
    int status = 0;

    close(watched);
    watched = -1;
    if (replacement)
        waitpid(replacement, &status, WNOHANG);
    if (!replacement || supervision.record->supervisor_pid == replacement ||
        (WIFSIGNALED(status) && WTERMSIG(status) == SIGKILL)) {
        replacement = start_supervisor();
        watched = sys_pidfd_open(replacement, 0);
    }
    if (watched >= 0)
        report_warning("the supervisor has died: process %d takes its place", (int)replacement);
    start_watch(handle->loop, on_supervisor_ended);
}

static void on_store_dropped(uv_poll_t *handle, int status, int events)
{
    (void)status;
    (void)events;
    uv_poll_stop(handle);
    report_warning("the supervisor has exited, and systemd is not starting a new one");
    kill(getpid(), SIGINT);
}

/* Under systemd the worker cannot start the next supervisor, because that must be the unit's main
 * process. Wait for systemd to start it. If the unit is stopping instead, systemd empties its
 * descriptor store, and the pipe hangs up. */
static void await_supervisor(uv_handle_t *handle)
{
    close(watched);
    watched = supervision.files[KEPT_LIFELINE];
    start_watch(handle->loop, on_store_dropped);
}

static void on_supervisor_ended(uv_poll_t *handle, int status, int events)
{
    (void)status;
    (void)events;
    uv_close((uv_handle_t *)handle,
             supervision.files[KEPT_LIFELINE] >= 0 ? await_supervisor : replace_supervisor);
}

void supervised_watch(uv_loop_t *loop)
{
    if (!watch.loop)
        start_watch(loop, on_supervisor_ended);
}

void supervised_ready(uv_loop_t *loop)
{
    if (!supervision.record)
        return;
    note_mount(supervision.record);
    /* Errors are ignored, because supervised_watch() detects a dead supervisor. */
    datagram_send(to_supervisor, WORKER_READY, NULL, 0);
    is_ready = true;
    supervised_watch(loop);
}

void supervised_lease(const struct node_lease *lease)
{
    struct supervision_record *record = supervision.record;
    const uint64_t end_ms = lease->first_loss_ms;

    if (!record)
        return;
    atomic_store_explicit(&record->lease_from_ms, lease->from_ms, memory_order_release);
    atomic_store_explicit(&record->shortest_lease_ms, lease->shortest_ms, memory_order_relaxed);
    if (end_ms && (!record->lease_end_ms || end_ms < record->lease_end_ms))
        record->lease_end_ms = end_ms;
    if (end_ms)
        atomic_store_explicit(&record->live_restart_due_ms, lease->live_restart_due_ms,
                              memory_order_release);
    deferred.has_lease = true;
    deferred.lease_end_ms = end_ms;
}

void supervised_next_step(uint64_t due_ms)
{
    if (supervision.record)
        atomic_store_explicit(&supervision.record->step_due_ms, due_ms, memory_order_relaxed);
}

volatile uint64_t *supervised_applying_index(void)
{
    return supervision.record ? &supervision.record->applying_index : NULL;
}

bool supervised_fences(struct fence_table **ret_table, int *ret_file)
{
    *ret_table = supervision.fencer.table;
    *ret_file = supervision.fencer.file;
    return supervision.fencer.table;
}

struct rtc_watch *supervised_rtc(void)
{
    static struct rtc_watch without_supervisor;

    return supervision.record ? &supervision.record->rtc : &without_supervisor;
}

void supervised_answered(void)
{
    if (supervision.record)
        atomic_store_explicit(&supervision.record->has_answered, 1, memory_order_relaxed);
}

static void withdraw(uint32_t slot)
{
    supervision.record->loss_signals[slot].is_withdrawn = true;
    deferred.first_slot = deferred.end_slot ? MIN(deferred.first_slot, slot) : slot;
    deferred.end_slot = MAX(deferred.end_slot, slot + 1);
}

void supervised_signal_on_loss(const struct node_action *action)
{
    struct supervision_record *record = supervision.record;
    const struct process *holder = &action->signal.process;
    const uint32_t slot = action->signal.handle_slot;

    assert(slot <= node_handle_slots(&node_limits_default));
    if (!record)
        return;
    if (!action->signal.number) {
        withdraw(slot);
        return;
    }
    if (slot >= record->loss_signals_used)
        record->loss_signals_used = slot + 1;
    struct loss_signal *wanted = &record->loss_signals[slot];
    /* Clear the signal number before changing the target process. Otherwise, if the worker died
     * between these writes, the new target could get a signal that the old target had requested. */
    if (wanted->pid != holder->pid || wanted->start != holder->start ||
        wanted->sender != action->signal.sender) {
        wanted->number = 0;
        wanted->pid = holder->pid;
        wanted->start = holder->start;
        wanted->sender = action->signal.sender;
    }
    wanted->lease_ms = action->signal.lease_ms;
    /* Arm the signal, unless a new worker is registering an old request again and the supervisor
     * has sent its signal in the meantime. */
    if (!wanted->is_withdrawn || wanted->number != LOSS_SIGNAL_SENT)
        wanted->number = action->signal.number;
    wanted->is_withdrawn = false;
}

void supervised_withdraw_signals(void)
{
    for (uint32_t i = 0; supervision.record && i < supervision.record->loss_signals_used; i++)
        withdraw(i);
}

bool supervised_has_signalled(uint32_t handle_slot)
{
    return supervision.record &&
           supervision.record->loss_signals[handle_slot].number == LOSS_SIGNAL_SENT;
}

void supervised_publish(void)
{
    struct supervision_record *record = supervision.record;

    for (uint32_t i = deferred.first_slot; i < deferred.end_slot; i++)
        if (record->loss_signals[i].is_withdrawn)
            record->loss_signals[i].number = 0;
    deferred.end_slot = 0;
    if (deferred.has_lease)
        atomic_store_explicit(&record->lease_end_ms, deferred.lease_end_ms, memory_order_release);
}

void supervised_leaves(struct handover handover)
{
    if (!supervision.record)
        return;
    supervision.record->handover = handover;
    supervision.record->end = END_LEFT;
}

void supervised_waits_for_disk(void)
{
    if (supervision.record)
        supervision.record->waits_for_disk = 1;
}

void supervised_waits_for_leader(void)
{
    if (supervision.record)
        supervision.record->waits_for_leader_ms = clock_ms();
}

struct handover supervised_take_handover(void)
{
    const struct handover none = {.is_durable = false};

    if (!supervision.record)
        return none;
    const struct handover handover = supervision.record->handover;
    supervision.record->handover = none;
    return handover;
}

void supervised_starts_over(void)
{
    if (supervision.record)
        supervision.record->end = END_STARTS_OVER;
}

bool supervised_count_signal(int number)
{
    static unsigned counts[2];
    const bool is_passed_on = number == SIGINT;

    return supervision.record && ++counts[is_passed_on] <= counts[!is_passed_on];
}

/*
 * The supervisor process. It keeps the mount open, starts workers, and replaces one that crashes or
 * hangs. If no worker takes over in time, it abandons the mount.
 *
 * A worker is a fork of the supervisor, so after a crash the same program runs with the same
 * options, whatever has been installed or edited since. For an upgrade, the new executable is first
 * run as a "checker" to test that it can take over. It then replaces the supervisor while the old
 * worker is still serving, and asks that worker to exit. In this way one of the two processes is
 * always watching the lease.
 */
#include "supervisor.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "fs/base/lease_timeline.h"
#include "fs/io/mount/process.h"
#include "fs/io/os/clock.h"
#include "fs/io/os/compat.h"
#include "fs/io/os/datagram.h"
#include "fs/io/os/service.h"
#include "reload.h"
#include "supervised.h"

/* How often to check a pending deadline. A single long timeout would not do, because poll(2) uses a
 * different clock than leases (rule C2). */
enum { TICK_MS = 10 };
/* How often to wake up while no deadline is pending. The supervisor has to poll, because the worker
 * does not notify it when a lease begins. */
enum { IDLE_TICK_MS = 200 };

struct supervisor {
    struct supervision *supervision;
    struct supervision_record *record;
    const struct config *config;
    const struct supervisor_handler *handler;
    int signals;
    int worker;  /* pidfd of the worker; -1 if none is running */
    int channel; /* socket for messages from the worker, or -1 */
    int program; /* the new executable that `checker` is testing */
    pid_t checker;
    /* The following times are values of clock_ms(), or 0 if not set. */
    uint64_t ready_ms;
    /* When to kill the checker or, if there is no checker, the worker that was asked to exit. */
    uint64_t kill_at_ms;
    uint64_t abandon_at_ms;
    uint64_t watched_ms;     /* when the worker's progress was last checked */
    uint64_t step_due_ms;    /* the worker's watchdog deadline at `watched_ms` */
    uint64_t applying_index; /* the log entry that the worker was applying at `watched_ms` */
    uint64_t awaited_index;  /* index of the log entry last warned about as slow to apply */
    uint64_t overdue_ms;     /* how long the worker has been past its watchdog deadline */
    unsigned deaths;         /* consecutive workers that died early without answering a request */
    unsigned faults; /* crashes, other than by SIGKILL, since a worker last ran for a long time */
    bool has_store;
    bool starts_over; /* create a new mount once the current worker has exited */
    bool stops;
    bool is_done;
    enum exit_code exit_code;
};

static bool keeps_mount(const struct supervisor *self)
{
    return self->supervision->files[KEPT_FUSE] >= 0;
}

static void signal_worker(const struct supervisor *self, int number)
{
    sys_pidfd_send_signal(self->worker, number);
}

/* Sets an alarm for killing a worker that hangs while stopping. systemd would not kill it, because
 * the unit has KillMode=process. */
static void limit_drain(const struct supervisor *self)
{
    alarm((self->config->drain_timeout_ms + LIMIT_STOP_MS) / 1000);
}

static void answer_reloader(struct supervisor *self, enum exit_code outcome)
{
    reload_answer(self->record->reloader_pid, outcome);
    self->record->reloader_pid = 0;
}

static void abandon_mount(struct supervisor *self)
{
    supervision_give_up_mount(self->supervision);
    answer_reloader(self, EXIT_FAILED);
    self->abandon_at_ms = 0;
}

static void finish(struct supervisor *self, enum exit_code exit_code)
{
    abandon_mount(self);
    self->is_done = true;
    self->exit_code = exit_code;
}

/* Starting and watching workers */

/* Records the worker's PID and start time. Both parent and child call this after the fork, because
 * either may die before it gets here. */
static void note_worker(struct supervision_record *record, pid_t pid)
{
    struct process worker;

    if (process_identify((uint32_t)pid, &worker) == 0)
        record->worker_start = worker.start;
    record->worker_pid = (uint32_t)pid;
}

_Noreturn static void become_worker(const struct supervisor *self, int channel, int parent)
{
    sigset_t none;

    note_worker(self->record, getpid());
    service_name_survivor("lockfsd");
    close(self->signals);
    close(self->channel);
    setsid(); /* signals from the terminal reach the supervisor only */
    supervised_begin(self->supervision, channel, parent);
    signal(SIGINT, SIG_DFL);
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, NULL);
    const enum exit_code code = self->handler->serve();
    supervised_end();
    exit(code);
}

static void start_worker(struct supervisor *self)
{
    struct supervision_record *record = self->record;
    int ends[2] = {-1, -1};
    pid_t pid = -1;

    strcpy(record->mount_point, self->config->mount_point);
    strcpy(record->data, self->config->data);
    record->end = END_CRASHED;
    record->has_answered = 0;
    record->waits_for_disk = 0;
    record->step_due_ms = 0;
    record->applying_index = 0;
    self->ready_ms = 0;
    self->starts_over = false;
    if (!self->stops)
        alarm(0);
    const int parent = sys_pidfd_open(getpid(), 0);
    if (parent >= 0 && socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) == 0)
        pid = fork();
    self->channel = ends[0];
    if (pid == 0)
        become_worker(self, ends[1], parent);
    self->worker = pid < 0 ? -1 : sys_pidfd_open(pid, 0);
    if (self->worker < 0) {
        report_error("cannot start a worker: %s", strerror(errno));
        if (pid > 0)
            kill(pid, SIGKILL);
        finish(self, EXIT_UNAVAILABLE);
        return;
    }
    close(parent);
    close(ends[1]);
    note_worker(record, pid);
}

static void close_channel(struct supervisor *self)
{
    close(self->channel);
    self->channel = -1;
}

static void on_message(struct supervisor *self)
{
    char text[16];
    int files[DATAGRAM_FILES_MAX];
    const int count = datagram_receive(self->channel, text, sizeof text, files);

    if (count == 3 && strcmp(text, WORKER_KEEP) == 0) {
        supervision_keep(self->supervision, KEPT_DATA_LOCK, files[2]);
        supervision_keep(self->supervision, KEPT_SHARED, files[1]);
        supervision_keep(self->supervision, KEPT_FUSE, files[0]);
        return;
    }
    if (count == 1 && strcmp(text, WORKER_LISTENS) == 0) {
        supervision_keep(self->supervision, KEPT_LISTENER, files[0]);
        return;
    }
    if (count < 0 || strcmp(text, WORKER_READY) != 0) {
        close_channel(self);
        return;
    }
    self->ready_ms = clock_ms();
    self->handler->ready();
    if (!self->checker)
        answer_reloader(self, EXIT_DONE);
    if (self->stops && self->abandon_at_ms)
        signal_worker(self, SIGINT);
    self->abandon_at_ms = 0;
}

static bool has_fenced_holders(const struct supervisor *self)
{
    const struct fence_table *fences = self->supervision->fencer.table;

    return fences && fence_table_has_live_claims(fences);
}

/* Sets the deadline by which a new worker must be serving, or else the mount is abandoned. Until
 * then, calls on the mount block, and check_deadlines() signals holders whose claims expire. The
 * end of the lease normally brings the deadline forward. It does not if some holders are fenced,
 * meaning that the fencer process pauses them before the lease ends. */
static void start_deadline(struct supervisor *self)
{
    const uint64_t lease_end_ms = self->record->lease_end_ms;

    if (!self->abandon_at_ms)
        self->abandon_at_ms = clock_ms() + LIMIT_LIVE_RESTART_MS;
    if (lease_end_ms && !has_fenced_holders(self))
        self->abandon_at_ms =
            MIN(self->abandon_at_ms, MAX(lease_end_ms, self->record->live_restart_due_ms));
}

/* Counts and logs a worker's crash. Returns whether another worker should be started. */
static bool count_death(struct supervisor *self, int signal_number)
{
    const bool lived_long = self->ready_ms && clock_ms() - self->ready_ms >= LIMIT_USEFUL_LIFE_MS;
    const bool was_of_use = self->record->has_answered || lived_long;

    self->deaths = was_of_use ? 1 : self->deaths + 1;
    self->faults = (lived_long ? 0 : self->faults) + (signal_number != SIGKILL);
    const bool survives = self->deaths < LIMIT_WORKER_DEATHS &&
                          self->faults < LIMIT_WORKER_FAULTS &&
                          (self->ready_ms || keeps_mount(self));
    report_error("the worker, process %u, has died (%s): %s", self->record->worker_pid,
                 signal_number ? strsignal(signal_number) : "cause unknown",
                 !survives ? "giving up, because the workers keep dying"
                 : keeps_mount(self) || self->config->no_mount
                     ? "a new one takes over"
                     : "the locks of this node are lost; starting over");
    return survives;
}

static void on_worker_ended(struct supervisor *self)
{
    siginfo_t status = {0};

    waitid(SYS_WAIT_BY_PIDFD, (id_t)self->worker, &status,
           WEXITED); /* fails if the worker was not our child */
    close(self->worker);
    self->worker = -1;
    close_channel(self);
    if (!self->checker)
        self->kill_at_ms = 0;
    const bool has_exited = status.si_code == CLD_EXITED;
    enum worker_end end = self->starts_over ? END_STARTS_OVER : self->record->end;
    if (end == END_CRASHED && has_exited)
        end = END_FINAL;
    if (keeps_mount(self) && end != END_STARTS_OVER)
        start_deadline(self);
    else if (!self->config->no_mount || end == END_STARTS_OVER)
        abandon_mount(self);

    /* Note whether the worker stopped cleanly without being asked by this supervisor. If it was not
     * our child, its exit status is unknown and reads as 0, which counts as clean. */
    self->supervision->worker_has_quit =
        end == END_FINAL && self->ready_ms && !self->stops && status.si_status == EXIT_DONE;
    if (end == END_FINAL && has_exited && !(self->stops && status.si_status == EXIT_RETIRED))
        finish(self, (enum exit_code)status.si_status);
    else if (end == END_FINAL || (self->stops && !keeps_mount(self)))
        finish(self, self->stops ? EXIT_DONE : EXIT_FAILED);
    else if (end == END_CRASHED && !count_death(self, status.si_status))
        finish(self, EXIT_FAILED);
    else
        start_worker(self);
}

static bool lease_ends_by(const struct supervisor *self, uint64_t at_ms)
{
    const uint64_t lease_end_ms = self->record->lease_end_ms;

    return lease_end_ms && lease_end_ms <= at_ms;
}

/* Whether the worker is so far past its watchdog deadline that it should be considered hung. A
 * worker that is running, or waiting for a CPU or a disk, may just be busy, so it is allowed a
 * delay of LEASE_HANG of the shortest lease (at most LIMIT_HANG_MS). A stopped or sleeping worker
 * is allowed half of that delay. This leaves the rest of the lease for a new worker to take
 * over. */
static bool worker_hangs(const struct supervisor *self)
{
    const int64_t lease_ms = (int64_t)self->record->shortest_lease_ms;
    const uint64_t busy_ms = (uint64_t)MIN(lease_part_ms(lease_ms, LEASE_HANG), LIMIT_HANG_MS);

    return self->overdue_ms > busy_ms ||
           (self->overdue_ms > busy_ms / 2 && !process_is_busy(self->record->worker_pid));
}

/* Whether to keep waiting for a worker that is slow to apply a log entry. Committed entries are
 * never skipped, so every new worker would hit the same entry. The first such worker is replaced
 * anyway, in case the cause was in its memory. Later workers get as much time as the entry needs,
 * provided that they are busy rather than asleep or stopped (rule C28). */
static bool waits_for_entry(struct supervisor *self)
{
    const uint64_t index = self->applying_index;

    if (!index || !self->record->hung_index || !process_is_busy(self->record->worker_pid))
        return false;
    if (self->awaited_index != index)
        report_warning("entry %" PRIu64
                       " of the log is slow to apply: the worker gets more time, and requests wait",
                       index);
    self->awaited_index = index;
    return true;
}

/* Kills the worker if it has missed its watchdog deadline for too long. Only time during which the
 * supervisor was running counts. If the machine was suspended or both processes were stopped, the
 * worker had no chance to run. */
static void watch_steps(struct supervisor *self, uint64_t now_ms)
{
    const uint64_t due_ms = self->record->step_due_ms;
    const uint64_t index = self->record->applying_index;
    const bool serves =
        self->ready_ms && !self->abandon_at_ms && !self->starts_over && keeps_mount(self);

    if (serves && due_ms && due_ms == self->step_due_ms && index == self->applying_index &&
        now_ms > due_ms)
        self->overdue_ms += MIN(now_ms - MAX(self->watched_ms, due_ms), 2 * (uint64_t)IDLE_TICK_MS);
    else
        self->overdue_ms = 0;
    self->step_due_ms = due_ms;
    self->watched_ms = now_ms;
    self->applying_index = index;
    if (!worker_hangs(self) || waits_for_entry(self))
        return;
    if (index)
        self->record->hung_index = index;
    report_error("the worker, process %u, has hung for %.1f s, and is killed",
                 self->record->worker_pid, (double)self->overdue_ms / 1000);
    signal_worker(self, SIGKILL);
    start_deadline(self);
}

static void check_deadlines(struct supervisor *self)
{
    const uint64_t now_ms = clock_ms();

    watch_steps(self, now_ms);
    fencer_watch_check(&self->supervision->fencer);
    /* Signal holders whose leases have expired even if the worker is alive, since it may be hung,
     * stopped or dumping core. */
    if (lease_ends_by(self, now_ms - TICK_MS))
        supervision_signal_losses(self->supervision, now_ms - TICK_MS);
    /* Do not kill a departing worker that is waiting for its disk. It keeps renewing the lease,
     * which a new worker could not do. If it really hangs, watch_steps() kills it. */
    const bool is_spared = self->record->waits_for_disk && !self->checker && !self->stops;
    if (self->kill_at_ms && now_ms >= self->kill_at_ms && !is_spared) {
        self->kill_at_ms = 0;
        if (self->checker) {
            kill(self->checker, SIGKILL);
        } else {
            signal_worker(self, SIGKILL);
            start_deadline(self);
        }
    }
    /* Abandon the mount at the deadline, unless there are fenced holders and the new worker is only
     * waiting for a leader. Abandoning it would kill the paused holders, who can otherwise sit out
     * an outage of any length. */
    if (self->abandon_at_ms && now_ms >= self->abandon_at_ms &&
        !(now_ms < self->record->waits_for_leader_ms + LIMIT_LIVE_RESTART_MS && !self->stops &&
          has_fenced_holders(self))) {
        /* Do not wait for the worker to exit, because it may be stuck in disk I/O. */
        signal_worker(self, SIGKILL);
        close_channel(self);
        self->starts_over = true;
        abandon_mount(self);
        report_error("no worker has taken over in time: the locks of this node are lost");
    }
}

/* Adopts the worker of a previous supervisor. That worker may already have exited. */
static void adopt(struct supervisor *self)
{
    const struct supervision_record *record = self->record;
    const enum supervision_origin origin = self->supervision->origin;
    const char *obstacle =
        supervisor_obstacle(self->supervision, self->config, self->handler->can_take_over);

    self->worker = sys_pidfd_open((pid_t)record->worker_pid, 0);
    self->ready_ms = clock_ms();
    if (origin != ORIGIN_WORKER && obstacle && record->mount_source[0])
        report_warning("this restart ends the locks of this node: %s", obstacle);
    self->starts_over = origin != ORIGIN_WORKER && (obstacle || record->end == END_FINAL);
    if (self->worker < 0 || !process_alive(record->worker_pid, record->worker_start)) {
        close(self->worker);
        self->worker = -1;
        on_worker_ended(self);
    } else if (self->starts_over) {
        signal_worker(self, SIGINT);
        limit_drain(self);
    } else if (origin != ORIGIN_WORKER || !record->has_answered) {
        /* Ask the worker to exit, either for a reload or because it is still in the middle of a
         * live restart. In the latter case it has no socket on which to tell this supervisor that
         * it is ready. Its replacement gets such a socket, and a deadline. */
        signal_worker(self, SIGUSR1);
        self->kill_at_ms = clock_ms() + LIMIT_LEAVE_MS;
    }
}

/* Signals */

static void refuse_reload(struct supervisor *self, const char *why)
{
    report_error("not reloading %s: %s", self->record->program, why);
    close(self->program);
    self->checker = 0;
    answer_reloader(self, EXIT_UNAVAILABLE);
}

static bool is_in_transition(const struct supervisor *self)
{
    return !self->ready_ms || self->kill_at_ms || self->abandon_at_ms || self->starts_over ||
           self->stops;
}

static void begin_reload(struct supervisor *self, pid_t reloader)
{
    if (self->checker || is_in_transition(self)) {
        report_warning("not reloading: a worker is starting or stopping");
        reload_answer(reloader, EXIT_UNAVAILABLE);
        return;
    }
    self->record->reloader_pid = reloader;
    self->program = open(self->record->program, O_PATH | O_CLOEXEC);
    self->checker = self->program < 0
                        ? -errno
                        : supervision_hand_over(self->supervision, self->program, ORIGIN_CHECK);
    if (self->checker < 0)
        refuse_reload(self, strerror(-self->checker));
    else
        self->kill_at_ms = clock_ms() + LIMIT_LIVE_RESTART_MS;
}

static void on_checked(struct supervisor *self, const siginfo_t *status)
{
    self->kill_at_ms = 0;
    if (status->si_code != CLD_EXITED || status->si_status != SUPERVISOR_CAN_TAKE_OVER) {
        refuse_reload(self, "it cannot do a live restart");
    } else if (is_in_transition(self)) {
        refuse_reload(self, "a worker is starting or stopping");
    } else {
        const int error = supervision_hand_over(self->supervision, self->program, ORIGIN_RELOAD);
        refuse_reload(self, strerror(-error));
    }
}

/* Reaps all children except the worker. If this is PID 1 of a container, they include orphans. */
static void reap(struct supervisor *self)
{
    siginfo_t status = {0};

    while (waitid(P_ALL, 0, &status, WEXITED | WNOHANG | WNOWAIT) == 0 && status.si_pid &&
           (uint32_t)status.si_pid != self->record->worker_pid) {
        waitpid(status.si_pid, NULL, 0);
        if (status.si_pid == self->checker)
            on_checked(self, &status);
    }
}

static void stop(struct supervisor *self)
{
    /* During a live restart, let the new worker take over first, so that it can wait for claims to
     * be released. A second stop request abandons the mount at once. */
    if (self->stops && self->abandon_at_ms)
        self->abandon_at_ms = clock_ms();
    else if (!self->abandon_at_ms)
        signal_worker(self, SIGINT);
    if (!self->stops)
        limit_drain(self);
    self->stops = true;
}

static void on_signal(struct supervisor *self)
{
    struct signalfd_siginfo info;

    if (read(self->signals, &info, sizeof info) != sizeof info)
        return;
    const int number = (int)info.ssi_signo;
    if (number == SIGUSR2) {
        begin_reload(self, info.ssi_code == SI_QUEUE ? info.ssi_int : 0);
    } else if (number == SIGALRM) {
        signal_worker(self, SIGKILL);
        self->starts_over = true;
        abandon_mount(self);
        report_error("the worker does not stop, and is killed");
    } else if (number == SIGUSR1 && self->has_store) {
        report_info("restarting: the worker stays until the next supervisor replaces it");
        self->is_done = true;
    } else if (number == SIGUSR1) {
        report_warning("SIGUSR1 stops the daemon, because systemd does not store its descriptors. "
                       "For a live restart, which keeps all locks, use SIGUSR2");
        /* Stop the worker with SIGTERM, not SIGINT. If systemd later sends us SIGTERM, we forward
         * that as SIGINT. The worker counts one SIGTERM plus one SIGINT as a single stop request,
         * whereas two SIGINTs would count as two. */
        signal_worker(self, SIGTERM);
    } else if (number != SIGCHLD && (number != SIGHUP || !self->record->in_background)) {
        stop(self);
    }
}

static int open_signals(void)
{
    static const int numbers[] = {SIGTERM, SIGINT, SIGHUP, SIGUSR1, SIGUSR2, SIGCHLD, SIGALRM};
    sigset_t signals;

    signal(SIGCHLD, SIG_DFL); /* an inherited SIG_IGN would discard the worker's exit status */
    sigemptyset(&signals);
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++)
        sigaddset(&signals, numbers[i]);
    sigprocmask(SIG_BLOCK, &signals, NULL);
    return signalfd(-1, &signals, SFD_CLOEXEC);
}

/* Records this supervisor's identity in the table shared with the fencer, the process that pauses
 * holders before their lease ends. If the fencer finds neither a supervisor nor a worker alive, it
 * concludes that the mount is gone. */
static void introduce_to_fencer(const struct supervisor *self)
{
    struct fence_table *fences = self->supervision->fencer.table;
    struct process own;

    if (!fences || process_identify((uint32_t)getpid(), &own) != 0)
        return;
    fences->supervisor = (struct process_id){own.pid, own.start};
    fences->is_stored = self->has_store;
}

/* Waits for one event and handles it. A worker's last messages are handled before its exit. */
static void turn(struct supervisor *self)
{
    enum { CHANNEL, WORKER, LIFELINE, SIGNALS, COUNT };
    struct pollfd sources[COUNT] = {
        [CHANNEL] = {.fd = self->channel, .events = POLLIN},
        [WORKER] = {.fd = self->worker, .events = POLLIN},
        [LIFELINE] = {.fd = self->has_store ? self->supervision->files[KEPT_LIFELINE] : -1},
        [SIGNALS] = {.fd = self->signals, .events = POLLIN},
    };
    const bool has_deadline = self->kill_at_ms || self->abandon_at_ms ||
                              lease_ends_by(self, clock_ms() + 2 * (uint64_t)IDLE_TICK_MS);

    poll(sources, COUNT, has_deadline ? TICK_MS : IDLE_TICK_MS);
    if (sources[CHANNEL].revents) {
        on_message(self);
    } else if (sources[WORKER].revents) {
        on_worker_ended(self);
    } else if (sources[LIFELINE].revents) {
        self->has_store = false;
        introduce_to_fencer(self);
        report_warning("'systemctl restart' will end the locks of this node: the unit lacks "
                       "FileDescriptorStoreMax=%d",
                       KEPT_COUNT);
    } else if (sources[SIGNALS].revents) {
        on_signal(self);
    }
}

enum exit_code supervisor_run(struct supervision *supervision, const struct config *config,
                              const struct supervisor_handler *handler)
{
    struct supervisor self = {.supervision = supervision,
                              .config = config,
                              .handler = handler,
                              .signals = open_signals(),
                              .worker = -1,
                              .channel = supervision->channel};
    int error = self.signals < 0 ? -errno : supervision_begin(supervision, config);

    if (!error && chdir("/") < 0)
        error = -errno;
    if (error)
        return report_fatal(EXIT_UNAVAILABLE, "cannot start: %s",
                            error == -EFBIG ? "the file size limit is too low for the "
                                              "supervisor: raise it (ulimit -f), or use --alone"
                                            : strerror(-error));
    supervision->channel = -1; /* do not pass this socket on to the next supervisor */
    self.record = supervision->record;
    self.has_store = supervision->files[KEPT_LIFELINE] >= 0;
    process_correct_start_times(); /* if this fails, the worker reports it */
    introduce_to_fencer(&self);
    if (supervision->origin == ORIGIN_FIRST)
        start_worker(&self);
    else
        adopt(&self);
    while (!self.is_done) {
        check_deadlines(&self);
        reap(&self);
        turn(&self);
    }
    return self.exit_code;
}

const char *supervisor_obstacle(const struct supervision *supervision, const struct config *config,
                                bool (*can_take_over)(int shared_fd))
{
    const struct supervision_record *record = supervision->record;

    if (supervision->files[KEPT_FUSE] < 0 && record->mount_point[0])
        return "the worker has not handed its mount over";
    if (strcmp(record->mount_point, config->mount_point) != 0 ||
        strcmp(record->data, config->data) != 0)
        return "the options name another mount point or data directory";
    if (!config->no_mount && !can_take_over(supervision->files[KEPT_SHARED]))
        return "this version cannot read the state of the worker";
    return NULL;
}

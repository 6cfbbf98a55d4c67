/*
 * Serves backups from frozen copies of the lock table, so that each backup is consistent (rule
 * C14). A frozen copy is a child process, forked between two steps of the node. It receives the
 * reads of one open backup file through a socket, and answers each with one packet. The worker
 * never blocks on it.
 */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "fs/io/os/child.h"
#include "fs/io/os/clock.h"
#include "fs/state/saving/backup.h"
#include "loop_internal.h"

struct frozen_copy {
    struct daemon *daemon;
    struct frozen_copy *next;
    uv_poll_t poll;
    int socket;
    pid_t pid;
    bool is_killed;
    struct node_backup_task task; /* the most recent request sent to this child */
};

static struct packet {
    struct node_backup_ticket ticket;
    char text[LIMIT_BACKUP_READ_BYTES];
} packet;

static const size_t head_bytes = offsetof(struct packet, text);

/* Code that runs in the child */

/* Makes this child the OOM killer's first choice. Its memory use grows as the worker modifies the
 * pages that they share. */
static bool offer_to_oom_killer(void)
{
    const int file = open("/proc/self/oom_score_adj", O_WRONLY | O_CLOEXEC);
    return file >= 0 && write(file, "1000", strlen("1000")) > 0;
}

static _Noreturn void serve_reads(const struct lock_table *table, int64_t wall_ms)
{
    static struct backup_reader reader;
    struct node_backup_task task;
    offer_to_oom_killer(); /* a failure does no harm */
    while (recv(STDIN_FILENO, &task, sizeof task, 0) == (ssize_t)sizeof task) {
        struct text text = {.data = packet.text, .size = MIN(task.size, sizeof packet.text)};
        packet.ticket = task.ticket;
        backup_read(table, &reader, wall_ms, task.offset, &text);
        if (send(STDIN_FILENO, &packet, head_bytes + text.len, 0) < 0)
            break;
    }
    _exit(0);
}

/* Code that runs in the worker */

static void answer(struct daemon *daemon, struct node_backup_ticket ticket, int error, size_t len)
{
    loop__step(daemon, &(struct node_event){.type = NODE_EVENT_BACKUP_ANSWER,
                                            .backup_answer = {ticket, error, {packet.text, len}}});
    daemon->turn_end_wanted = true;
}

/* Kills the child without waiting, because freeing its memory takes time. It is reaped when its
 * socket closes. */
static void kill_copy(struct frozen_copy *copy)
{
    kill(copy->pid, SIGKILL);
    copy->is_killed = true;
}

static void free_copy(uv_handle_t *handle)
{
    struct frozen_copy *copy = handle->data;
    close(copy->socket);
    free(copy);
}

static void reap(struct frozen_copy *copy)
{
    struct frozen_copy **place = &copy->daemon->frozen_copies;
    while (*place != copy)
        place = &(*place)->next;
    *place = copy->next;
    kill_copy(copy);
    waitpid(copy->pid, NULL, 0);
    uv_close((uv_handle_t *)&copy->poll, free_copy);
}

static void on_readable(uv_poll_t *poll, int status, int events)
{
    struct frozen_copy *copy = poll->data;
    const ssize_t got = status ? 0 : recv(copy->socket, &packet, sizeof packet, MSG_DONTWAIT);
    (void)events;
    if (got >= (ssize_t)head_bytes) {
        answer(copy->daemon, packet.ticket, 0, (size_t)got - head_bytes);
    } else if (got >= 0 || errno != EAGAIN) {
        answer(copy->daemon, copy->task.ticket, -ESTALE, 0);
        reap(copy);
    }
}

/* If LIMIT_BACKUPS backups are in progress, kills the child process of the backup that was least
 * recently read, so that stalled readers cannot block new backups. */
static void make_room(const struct daemon *daemon)
{
    struct frozen_copy *oldest = NULL;
    size_t count = 0;
    for (struct frozen_copy *copy = daemon->frozen_copies; copy; copy = copy->next) {
        if (copy->is_killed)
            continue;
        count++;
        if (!oldest || copy->task.ticket.number < oldest->task.ticket.number)
            oldest = copy;
    }
    if (count == LIMIT_BACKUPS)
        kill_copy(oldest);
}

/* Forks a child process, whose memory is a frozen copy of the state to back up, and puts it at the
 * head of the list. Returns 0 or a negative errno. */
static int freeze(struct daemon *daemon)
{
    const int64_t wall_ms = node_cluster_time_ms(daemon->node, clock_ms());
    int ends[2];
    make_room(daemon);
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) < 0)
        return -errno;
    struct frozen_copy *copy = calloc(1, sizeof *copy);
    const int error = copy ? uv_poll_init(&daemon->loop, &copy->poll, ends[0]) : -ENOMEM;
    if (error) {
        free(copy);
        close(ends[0]);
        close(ends[1]);
        return error;
    }
    copy->poll.data = copy;
    copy->socket = ends[0];
    copy->pid = child_fork(fork, ends[1]);
    if (!copy->pid)
        serve_reads(node_table(daemon->node), wall_ms);
    close(ends[1]);
    if (copy->pid < 0) {
        uv_close((uv_handle_t *)&copy->poll, free_copy);
        return copy->pid;
    }
    copy->daemon = daemon;
    copy->next = daemon->frozen_copies;
    daemon->frozen_copies = copy;
    return uv_poll_start(&copy->poll, UV_READABLE, on_readable);
}

/* Starts, continues or ends a backup. Returns 0, or the negative errno with which the read should
 * fail. */
static int carry_out(struct daemon *daemon, const struct node_backup_task *task)
{
    struct frozen_copy *copy = daemon->frozen_copies;
    while (copy && (copy->is_killed || copy->task.handle != task->handle))
        copy = copy->next;
    if (copy && task->type != BACKUP_TASK_READ)
        kill_copy(copy);
    if (task->type == BACKUP_TASK_END)
        return 0;
    if (task->type == BACKUP_TASK_BEGIN) {
        const int error = freeze(daemon);
        if (error) {
            report_warning("cannot start a process for a backup: %s", strerror(-error));
            return -EIO;
        }
        copy = daemon->frozen_copies;
    }
    if (!copy)
        return -ESTALE;
    copy->task = *task;
    return send(copy->socket, task, sizeof *task, MSG_DONTWAIT) < 0 ? -ESTALE : 0;
}

void loop__do_backup_task(struct daemon *daemon)
{
    const struct node_backup_task task = daemon->backup_task;
    daemon->backup_task.type = 0;
    const int error = task.type ? carry_out(daemon, &task) : 0;
    if (error)
        answer(daemon, task.ticket, error, 0);
}

void loop__end_backups(struct daemon *daemon)
{
    while (daemon->frozen_copies)
        reap(daemon->frozen_copies);
}

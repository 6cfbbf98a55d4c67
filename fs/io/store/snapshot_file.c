/*
 * Decides when to take a snapshot, and forks and watches the child process that writes it. The
 * child writes into the reserve, a file whose disk space was allocated in advance.
 */
#include "snapshot_file.h"

#include <assert.h>
#include <errno.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "fs/io/os/child.h"
#include "fs/io/os/compat.h"
#include "snapshot_file_internal.h"

enum {
    /* While a snapshot is being sent to another node, the thresholds for taking the next one are
     * multiplied by this factor. */
    SENDING_FACTOR = 4,
    /* A snapshot is taken when the work of replaying the log exceeds a limit. Each byte of the last
     * snapshot raises that limit by this many units of node_applied_work(). */
    WORK_PER_BYTE = 2,
    /* The child that writes a snapshot runs at a lower priority than the event loop. */
    CHILD_NICE = 5,
};

__attribute__((format(printf, 2, 3))) static void give_up(struct snapshot_writer *writer,
                                                          const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(writer->why, sizeof writer->why, format, arguments);
    va_end(arguments);
    snapshot_file__finish(writer, SNAPSHOT__GIVE_UP);
}

/* Writes the snapshot into the reserve file, if there is one. */
static int write_current(struct snapshot_writer *writer, const struct node *node, const char *path)
{
    const struct disk *disk = writer->disk;
    struct snapshot_file__path reserve = snapshot_file__reserve_path(writer->directory);

    int error = disk->rename(disk->context, reserve.text, path);
    if (error && error != -ENOENT)
        return error;
    return snapshot_file__write(&writer->output, disk, path, node, writer->current.index,
                                writer->current.term);
}

static void free_child(uv_handle_t *handle)
{
    struct snapshot_file__child *child = handle->data;
    close(child->pidfd);
    free(child);
}

static void on_child_end(uv_poll_t *poll, int status, int events)
{
    struct snapshot_file__child *child = poll->data;
    struct snapshot_writer *writer = child->writer;
    int code = 0;
    (void)status;
    (void)events;

    pid_t pid = waitpid(child->pid, &code, WNOHANG);
    if (pid == 0)
        return;
    bool known = pid == child->pid;
    writer->child = NULL;
    uv_close((uv_handle_t *)poll, free_child);
    struct snapshot_file__path path =
        snapshot_file__path(writer->directory, writer->current.index, ".new");
    if (!known)
        give_up(writer, "it is unknown how the process that wrote it ended");
    else if (WIFSIGNALED(code))
        give_up(writer, "the process that wrote it was ended by signal %d", WTERMSIG(code));
    else if (WEXITSTATUS(code))
        give_up(writer, "%s: %s", path.text, strerror(WEXITSTATUS(code)));
    else
        snapshot_file__finish_written(writer);
}

static int watch(struct snapshot_writer *writer, pid_t pid)
{
    struct snapshot_file__child *child = calloc(1, sizeof *child);
    int error = child ? 0 : -ENOMEM;
    int pidfd = -1;

    if (!error && (pidfd = sys_pidfd_open(pid, 0)) < 0)
        error = -errno;
    if (!error)
        error = uv_poll_init(writer->loop, &child->poll, pidfd);
    if (error) {
        if (pidfd >= 0)
            close(pidfd);
        free(child);
        kill(pid, SIGKILL);
        waitpid(pid, NULL, 0);
        return error;
    }
    child->poll.data = child;
    child->pidfd = pidfd;
    child->pid = pid;
    child->writer = writer;
    writer->child = child;
    error = uv_poll_start(&child->poll, UV_READABLE, on_child_end);
    assert(!error);
    return 0;
}

static void begin(struct snapshot_writer *writer, const struct node *node)
{
    struct snapshot_file__path path =
        snapshot_file__path(writer->directory, writer->current.index, ".new");

    writer->stage = SNAPSHOT__WRITING;
    if (writer->options.in_process) {
        int error = write_current(writer, node, path.text);
        if (error)
            give_up(writer, "%s: %s", path.text, strerror(-error));
        else
            snapshot_file__finish_written(writer);
        return;
    }
    const pid_t pid = child_fork(writer->options.fork ? writer->options.fork : fork, -1);
    if (pid == 0) {
        setpriority(PRIO_PROCESS, 0, CHILD_NICE); /* a failure does no harm */
        _exit(-write_current(writer, node, path.text));
    }
    const int error = pid < 0 ? pid : watch(writer, pid);
    if (error)
        give_up(writer, "cannot start a process for it: %s", strerror(-error));
}

int snapshot_writer_open(uv_loop_t *loop, const struct disk *disk, const char *directory,
                         const struct snapshot_options *options, const struct snapshot_info *last,
                         struct node *node, const struct snapshot_handler *handler, void *context,
                         struct snapshot_writer **ret_writer)
{
    if (strlen(directory) + SNAPSHOT__NAME_BYTES > sizeof((struct snapshot_file__path *)0)->text)
        return -ENAMETOOLONG;
    struct snapshot_writer *writer = calloc(1, sizeof *writer);
    if (!writer)
        return -ENOMEM;
    writer->loop = loop;
    writer->disk = disk;
    writer->directory = strdup(directory);
    writer->options = *options;
    writer->node = node;
    writer->handler = handler;
    writer->context = context;
    writer->last = *last;
    writer->retry_ms = SNAPSHOT__RETRY_MS_MIN;
    writer->finishing.task =
        pool_task_open(loop, snapshot_file__finish_on_pool, snapshot_file__finished, writer);
    writer->storing.task =
        pool_task_open(loop, snapshot_file__store_on_pool, snapshot_file__stored, writer);
    if (!writer->directory || !writer->finishing.task || !writer->storing.task) {
        snapshot_writer_close(writer);
        return -ENOMEM;
    }
    if (!writer->options.log_bytes)
        writer->options.log_bytes = LIMIT_SNAPSHOT_LOG_BYTES;
    if (!writer->options.ahead_bytes)
        writer->options.ahead_bytes = LIMIT_SNAPSHOT_AHEAD_BYTES;
    writer->needed_bytes = node_snapshot_bytes(node);
    writer->reserve_bytes =
        snapshot_file__reserve(disk, directory, 0, snapshot_file__wanted_reserve(writer));
    *ret_writer = writer;
    return 0;
}

/* Whether a snapshot is due because replaying the log would take too long. The log's size does not
 * show this, since a small entry can be expensive to apply (rule C28). Each byte of the last
 * snapshot raises the threshold by WORK_PER_BYTE, a rate that matches ordinary log entries, so that
 * a large state is not rewritten too often. */
static bool is_expensive_to_replay(const struct snapshot_writer *writer, const struct node *node)
{
    const uint64_t work = node_applied_work(node) - writer->last_work;
    const uint64_t enough = LIMIT_REPLAY_WORK + WORK_PER_BYTE * writer->last.bytes;
    return work > enough && (work > SENDING_FACTOR * enough || !node_is_sending_snapshot(node));
}

/* Whether the log has grown enough for a snapshot. On a full disk one segment is enough. */
static bool is_due(const struct snapshot_writer *writer, const struct node *node,
                   uint64_t written_bytes, bool short_of_room)
{
    uint64_t since = written_bytes - writer->last_written_bytes;
    uint64_t enough = writer->options.log_bytes;

    if (writer->options.old_ms && since > LIMIT_SNAPSHOT_OLD_LOG_BYTES &&
        (!writer->last_ms || snapshot_file__now_ms() >= writer->last_ms + writer->options.old_ms))
        enough = LIMIT_SNAPSHOT_OLD_LOG_BYTES;
    /* Let the log grow to at least twice the size of the state in the last snapshot. The stored
     * history is left out of that size, because it is bounded and should not lengthen the log that
     * a live restart has to replay. */
    const uint64_t history = node_history_bytes(node);
    const uint64_t state = writer->last.bytes > history ? writer->last.bytes - history : 0;
    if (enough < 2 * state)
        enough = 2 * state;
    if (short_of_room && enough > LIMIT_SEGMENT_BYTES)
        enough = LIMIT_SEGMENT_BYTES;
    else if (since > enough && node_is_sending_snapshot(node))
        enough *= SENDING_FACTOR;
    return since > enough || is_expensive_to_replay(writer, node) || node_wants_snapshot(node);
}

void snapshot_writer_consider(struct snapshot_writer *writer, const struct node *node,
                              uint64_t written_bytes, bool short_of_room)
{
    writer->needed_bytes = node_snapshot_bytes(node);
    writer->written_bytes = written_bytes;
    if (writer->rename_waits)
        snapshot_file__finish_written(writer);
    if (writer->stage != SNAPSHOT__IDLE)
        return;
    /* A node that is receiving this snapshot also needs time to fetch the log entries after it, so
     * count the snapshot's age from the end of the transfer. */
    if (node_is_sending_snapshot(node))
        writer->last_ms = snapshot_file__now_ms();
    if (is_due(writer, node, written_bytes, short_of_room) &&
        snapshot_file__now_ms() >= writer->retry_at_ms) {
        node_get_applied(node, &writer->current.index, &writer->current.term);
        if (writer->current.index > writer->last.index) {
            writer->current_written_bytes = written_bytes;
            writer->current_work = node_applied_work(node);
            begin(writer, node);
            return;
        }
    }
    if (snapshot_file__is_reserve_excessive(writer)) {
        writer->reserve_bytes = snapshot_file__wanted_reserve(writer);
        snapshot_file__finish(writer, SNAPSHOT__RESERVE_ONLY);
    } else if (snapshot_file__is_reserve_short(writer)) {
        snapshot_file__finish(writer, SNAPSHOT__RESERVE_ONLY);
    }
}

bool snapshot_writer_is_idle(const struct snapshot_writer *writer)
{
    return writer->stage == SNAPSHOT__IDLE;
}

bool snapshot_writer_is_restoring(const struct snapshot_writer *writer)
{
    return writer->storing.step != SNAPSHOT__NOTHING;
}

uint64_t snapshot_writer_room(const struct snapshot_writer *writer)
{
    return writer->reserve_bytes;
}

bool snapshot_writer_room_grows(const struct snapshot_writer *writer)
{
    return writer->reserve_bytes && !writer->reserve_retry_at_ms;
}

void snapshot_writer_close(struct snapshot_writer *writer)
{
    if (!writer)
        return;
    if (writer->child) {
        kill(writer->child->pid, SIGKILL);
        waitpid(writer->child->pid, NULL, 0);
        uv_close((uv_handle_t *)&writer->child->poll, free_child);
        struct snapshot_file__path path =
            snapshot_file__path(writer->directory, writer->current.index, ".new");
        struct snapshot_file__path reserve = snapshot_file__reserve_path(writer->directory);
        writer->disk->rename(writer->disk->context, path.text, reserve.text);
    }
    pool_task_close(writer->finishing.task);
    snapshot_file__close_receiving(writer);
    free(writer->directory);
    free(writer);
}

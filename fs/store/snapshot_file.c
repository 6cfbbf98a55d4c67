/* Snapshots on disk: when one is made, the child that writes it, and how it gets its name. */
#include "snapshot_file.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/pidfd.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "snapshot_file_internal.h"

enum {
    RETRY_MS_MIN = 1000, /* after a failure; doubled by each further one */
    RETRY_MS_MAX = 300 * 1000,
    /* By how much the log may grow more while a snapshot is sent. */
    SENDING_FACTOR = 4,
    /* The child has a lower priority than the event loop. */
    CHILD_NICE = 5,
};

/* Writing */

static void begin(struct snapshot_writer *writer, const struct node *node);
static void finish(struct snapshot_writer *writer, enum snapshot__work work);
static uint64_t wanted_reserve(const struct snapshot_writer *writer);
static uint64_t now_ms(void);

int snapshot_writer_open(uv_loop_t *loop, const struct disk *disk, const char *directory,
                         const struct snapshot_options *options, const struct snapshot_info *last,
                         struct node *node, const struct snapshot_handler *handler, void *context,
                         struct snapshot_writer **ret_writer)
{
    if (strlen(directory) + SNAPSHOT__NAME_BYTES > sizeof((struct snapshot__path *)0)->text)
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
    writer->retry_ms = RETRY_MS_MIN;
    writer->sending_file = writer->receiving.file = -1;
    writer->storing = snapshot__new_storing(writer);
    if (!writer->directory || !writer->storing) {
        snapshot_writer_close(writer);
        return -ENOMEM;
    }
    if (!writer->options.log_bytes)
        writer->options.log_bytes = LIMIT_SNAPSHOT_LOG_BYTES;
    if (!writer->options.ahead_bytes)
        writer->options.ahead_bytes = LIMIT_SNAPSHOT_AHEAD_BYTES;
    writer->needed_bytes = node_snapshot_bytes(node);
    writer->reserve_bytes = snapshot__reserve(disk, directory, 0, wanted_reserve(writer));
    *ret_writer = writer;
    return 0;
}

static uint64_t now_ms(void)
{
    return uv_hrtime() / 1000000;
}

/* Whether the log has grown enough for a snapshot. On a full disk one segment is enough. */
static bool is_due(const struct snapshot_writer *writer, const struct node *node,
                   uint64_t written_bytes, bool short_of_room)
{
    uint64_t since = written_bytes - writer->last_written_bytes;
    uint64_t enough = writer->options.log_bytes;

    if (writer->options.old_ms && since > LIMIT_SNAPSHOT_OLD_LOG_BYTES &&
        (!writer->last_ms || now_ms() >= writer->last_ms + writer->options.old_ms))
        enough = LIMIT_SNAPSHOT_OLD_LOG_BYTES;
    if (enough < 2 * writer->last.bytes)
        enough = 2 * writer->last.bytes;
    if (short_of_room && enough > LIMIT_SEGMENT_BYTES)
        enough = LIMIT_SEGMENT_BYTES;
    else if (since > enough && node_is_sending_snapshot(node))
        enough *= SENDING_FACTOR;
    return since > enough || node_wants_snapshot(node);
}

static uint64_t ahead_of(const struct snapshot_writer *writer)
{
    return writer->needed_bytes / 8 + writer->options.ahead_bytes;
}

static uint64_t wanted_reserve(const struct snapshot_writer *writer)
{
    return writer->needed_bytes + ahead_of(writer);
}

/* The reserve is refilled when a quarter of its margin is used. That is rare enough, and leaves
 * room for the state to grow while a snapshot is written. */
static bool is_reserve_short(const struct snapshot_writer *writer)
{
    return writer->reserve_bytes < writer->needed_bytes + ahead_of(writer) / 4 * 3 &&
           now_ms() >= writer->reserve_retry_at_ms;
}

/* A node that catches up counts the most that each unapplied entry could add, which can be many
 * times its state. That room must return to the disk, which other files need too. */
static bool is_reserve_excessive(const struct snapshot_writer *writer)
{
    return writer->reserve_bytes > wanted_reserve(writer) + 4 * ahead_of(writer);
}

void snapshot_writer_consider(struct snapshot_writer *writer, const struct node *node,
                              uint64_t written_bytes, bool short_of_room)
{
    writer->needed_bytes = node_snapshot_bytes(node);
    writer->written_bytes = written_bytes;
    if (writer->stage != SNAPSHOT__IDLE)
        return;
    /* The receiver then needs time for the log that follows, so the age counts from the end. */
    if (node_is_sending_snapshot(node))
        writer->last_ms = now_ms();
    if (is_due(writer, node, written_bytes, short_of_room) && now_ms() >= writer->retry_at_ms) {
        node_get_applied(node, &writer->current.index, &writer->current.term);
        if (writer->current.index > writer->last.index) {
            writer->current_written_bytes = written_bytes;
            begin(writer, node);
            return;
        }
    }
    if (is_reserve_excessive(writer)) {
        writer->reserve_bytes = wanted_reserve(writer);
        finish(writer, SNAPSHOT__RESERVE_ONLY);
    } else if (is_reserve_short(writer)) {
        finish(writer, SNAPSHOT__RESERVE_ONLY);
    }
}

uint64_t snapshot_writer_room(const struct snapshot_writer *writer)
{
    return writer->reserve_bytes;
}

bool snapshot_writer_room_grows(const struct snapshot_writer *writer)
{
    return writer->reserve_bytes && !writer->reserve_retry_at_ms;
}

void snapshot__set_last(struct snapshot_writer *writer, const struct snapshot_info *info,
                        uint64_t written_bytes)
{
    snapshot__close_sending(writer);
    writer->last = *info;
    writer->last_ms = now_ms();
    writer->last_written_bytes = written_bytes;
}

__attribute__((format(printf, 2, 3))) static void give_up(struct snapshot_writer *writer,
                                                          const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(writer->why, sizeof writer->why, format, arguments);
    va_end(arguments);
    finish(writer, SNAPSHOT__GIVE_UP);
}

static void write_in_child(struct snapshot_writer *writer, const struct node *node, pid_t parent,
                           const char *path);
static int watch(struct snapshot_writer *writer, pid_t pid);

/* Writes the snapshot into the reserve file, if there is one. */
static int write_current(struct snapshot_writer *writer, const struct node *node, const char *path)
{
    const struct disk *disk = writer->disk;
    struct snapshot__path reserve = snapshot__reserve_path(writer->directory);

    int error = disk->rename(disk->context, reserve.text, path);
    if (error && error != -ENOENT)
        return error;
    return snapshot__write(&writer->output, disk, path, node, writer->current.index,
                           writer->current.term);
}

static void begin(struct snapshot_writer *writer, const struct node *node)
{
    struct snapshot__path path = snapshot__path(writer->directory, writer->current.index, ".new");
    pid_t parent = getpid();
    sigset_t all, before;

    writer->stage = SNAPSHOT__WRITING;
    if (writer->options.in_process) {
        int error = write_current(writer, node, path.text);
        if (error)
            give_up(writer, "%s: %s", path.text, strerror(-error));
        else
            snapshot__finish_written(writer);
        return;
    }
    /* Signals are blocked, because libuv's handlers would write to the parent's descriptors from
     * the child. SIGSEGV stays unblocked for os/lazy_memory.h. */
    sigfillset(&all);
    sigdelset(&all, SIGSEGV);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    pid_t pid = writer->options.fork ? writer->options.fork() : fork();
    int error = pid < 0 ? -errno : 0;
    if (pid == 0)
        write_in_child(writer, node, parent, path.text);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    if (!error)
        error = watch(writer, pid);
    if (error)
        give_up(writer, "cannot make a process for it: %s", strerror(-error));
}

/* The parent has threads, so only async-signal-safe functions may be called here. All descriptors
 * are closed first, so that the child cannot keep the mount, the log or the lock of the data
 * directory open after the daemon has died. */
static void write_in_child(struct snapshot_writer *writer, const struct node *node, pid_t parent,
                           const char *path)
{
    if (close_range(0, ~0U, 0) < 0 || prctl(PR_SET_PDEATHSIG, SIGKILL) < 0)
        _exit(errno);
    if (getppid() != parent)
        _exit(ECANCELED);
    setpriority(PRIO_PROCESS, 0, CHILD_NICE); /* a failure does no harm */
    _exit(-write_current(writer, node, path));
}

static void on_child_end(uv_poll_t *poll, int status, int events);

static int watch(struct snapshot_writer *writer, pid_t pid)
{
    struct snapshot__child *child = calloc(1, sizeof *child);
    int error = child ? 0 : -ENOMEM;
    int pidfd = -1;

    if (!error && (pidfd = pidfd_open(pid, 0)) < 0)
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

static void free_child(uv_handle_t *handle)
{
    struct snapshot__child *child = handle->data;
    close(child->pidfd);
    free(child);
}

static void on_child_end(uv_poll_t *poll, int status, int events)
{
    struct snapshot__child *child = poll->data;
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
    struct snapshot__path path = snapshot__path(writer->directory, writer->current.index, ".new");
    if (!known)
        give_up(writer, "it is unknown how the process that wrote it ended");
    else if (WIFSIGNALED(code))
        give_up(writer, "the process that wrote it was ended by signal %d", WTERMSIG(code));
    else if (WEXITSTATUS(code))
        give_up(writer, "%s: %s", path.text, strerror(WEXITSTATUS(code)));
    else
        snapshot__finish_written(writer);
}

/* Renaming or discarding the file, and refilling the reserve */

static void finish_on_pool(uv_work_t *request);
static void finished(uv_work_t *request, int status);

/* The file is discarded if a snapshot that was received meanwhile covers as much. */
void snapshot__finish_written(struct snapshot_writer *writer)
{
    writer->name_waits = snapshot__is_naming_received(writer);
    if (writer->name_waits)
        return;
    finish(writer,
           writer->current.index > writer->last.index ? SNAPSHOT__GIVE_NAME : SNAPSHOT__OVERTAKEN);
}

static void finish(struct snapshot_writer *writer, enum snapshot__work work)
{
    struct snapshot__finishing *finishing = calloc(1, sizeof *finishing);

    if (!finishing || uv_sem_init(&finishing->ended, 0)) {
        free(finishing);
        writer->reserve_retry_at_ms = now_ms() + RETRY_MS_MIN;
        if (work == SNAPSHOT__RESERVE_ONLY)
            return;
        /* The file stays until the next start, with the room of the reserve. */
        writer->stage = SNAPSHOT__IDLE;
        writer->retry_at_ms = now_ms() + RETRY_MS_MAX;
        writer->reserve_bytes = 0;
        return;
    }
    finishing->request.data = finishing;
    finishing->writer = writer;
    finishing->work = work;
    finishing->reserve_there = work == SNAPSHOT__RESERVE_ONLY ? writer->reserve_bytes : 0;
    finishing->reserve_wanted = wanted_reserve(writer);
    writer->finishing = finishing;
    writer->stage = SNAPSHOT__ON_POOL;
    int error = uv_queue_work(writer->loop, &finishing->request, finish_on_pool, finished);
    assert(!error);
}

static int size_of(const struct disk *disk, const char *path, uint64_t *ret_bytes)
{
    int file = disk->open(disk->context, path, O_RDONLY);
    if (file < 0)
        return file;
    int error = disk->size(disk->context, file, ret_bytes);
    disk->close(disk->context, file);
    return error;
}

int snapshot__give_name(const struct snapshot_writer *writer, const char *unfinished,
                        const char *path)
{
    const struct disk *disk = writer->disk;
    struct snapshot__path older = snapshot__info_path(writer->directory, &writer->last);

    int error = disk->rename(disk->context, unfinished, path);
    if (!error)
        error = disk->sync_directory(disk->context, writer->directory);
    /* If this fails, the next start removes the older file. */
    if (!error && writer->last.index)
        disk->unlink(disk->context, older.text);
    /* After a failure the new file can be removed, because the log has not been compacted yet. */
    if (error)
        disk->unlink(disk->context, path);
    return error;
}

static void finish_current(struct snapshot__finishing *finishing)
{
    const struct snapshot_writer *writer = finishing->writer;
    const struct disk *disk = writer->disk;
    struct snapshot__path reserve = snapshot__reserve_path(writer->directory);
    struct snapshot__path unfinished =
        snapshot__path(writer->directory, writer->current.index, ".new");
    struct snapshot__path path = snapshot__path(writer->directory, writer->current.index, "");
    int error = 0;

    if (finishing->work == SNAPSHOT__GIVE_NAME) {
        error = size_of(disk, unfinished.text, &finishing->bytes);
        if (!error)
            error = snapshot__give_name(writer, unfinished.text, path.text);
    }
    if (error || finishing->work != SNAPSHOT__GIVE_NAME)
        disk->rename(disk->context, unfinished.text, reserve.text);
    finishing->error = error;
}

static void finish_on_pool(uv_work_t *request)
{
    struct snapshot__finishing *finishing = request->data;
    const struct snapshot_writer *writer = finishing->writer;

    if (finishing->work != SNAPSHOT__RESERVE_ONLY)
        finish_current(finishing);
    finishing->reserve_there = snapshot__reserve(
        writer->disk, writer->directory, finishing->reserve_there, finishing->reserve_wanted);
    uv_sem_post(&finishing->ended);
}

static void free_finishing(struct snapshot__finishing *finishing)
{
    uv_sem_destroy(&finishing->ended);
    free(finishing);
}

static void finished(uv_work_t *request, int status)
{
    struct snapshot__finishing *finishing = request->data;
    struct snapshot_writer *writer = finishing->writer;

    if (!writer) {
        free_finishing(finishing);
        return;
    }
    assert(status == 0); /* only snapshot_writer_close() cancels */
    (void)status;
    uv_sem_wait(&finishing->ended);
    writer->finishing = NULL;
    writer->stage = SNAPSHOT__IDLE;
    writer->reserve_bytes = finishing->reserve_there;
    writer->reserve_retry_at_ms =
        finishing->reserve_there < finishing->reserve_wanted ? now_ms() + RETRY_MS_MIN : 0;
    if (finishing->work == SNAPSHOT__RESERVE_ONLY || finishing->work == SNAPSHOT__OVERTAKEN) {
        free_finishing(finishing);
        return;
    }
    if (finishing->error)
        snprintf(writer->why, sizeof writer->why, "%s: it cannot get its name: %s",
                 writer->directory, strerror(-finishing->error));
    bool failed = finishing->error || finishing->work == SNAPSHOT__GIVE_UP;
    if (failed) {
        writer->retry_at_ms = now_ms() + writer->retry_ms;
        writer->retry_ms =
            writer->retry_ms * 2 < RETRY_MS_MAX ? writer->retry_ms * 2 : RETRY_MS_MAX;
    } else {
        writer->retry_ms = RETRY_MS_MIN;
        writer->current.bytes = finishing->bytes;
        snapshot__set_last(writer, &writer->current, writer->current_written_bytes);
    }
    free_finishing(finishing);
    snapshot__go_on_receiving(writer);
    if (failed)
        writer->handler->failed(writer->context, writer->why);
    else
        writer->handler->done(writer->context, writer->last.index);
}

void snapshot_writer_close(struct snapshot_writer *writer)
{
    if (!writer)
        return;
    if (writer->child) {
        kill(writer->child->pid, SIGKILL);
        waitpid(writer->child->pid, NULL, 0);
        uv_close((uv_handle_t *)&writer->child->poll, free_child);
        struct snapshot__path path =
            snapshot__path(writer->directory, writer->current.index, ".new");
        struct snapshot__path reserve = snapshot__reserve_path(writer->directory);
        writer->disk->rename(writer->disk->context, path.text, reserve.text);
    }
    if (writer->finishing) {
        if (uv_cancel((uv_req_t *)&writer->finishing->request) != 0)
            uv_sem_wait(&writer->finishing->ended);
        writer->finishing->writer = NULL; /* its callback frees it */
    }
    snapshot__close_receiving(writer);
    snapshot__close_sending(writer);
    free(writer->directory);
    free(writer);
}

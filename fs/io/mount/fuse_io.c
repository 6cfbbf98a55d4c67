/*
 * Mounts the filesystem, and reads the kernel's requests on the libuv event loop.
 *
 * libfuse is used to mount, to parse requests, and to match interrupts to requests, but its own
 * loop and threads are not. While the daemon is serving, libfuse writes only replies that do not
 * depend on the node: ENOSYS and the like, and EAGAIN for an interrupt of an unknown request.
 */
#include "fuse_io.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/fuse.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "closed_directory.h"
#include "fs/io/os/compat.h"
#include "fs/io/os/lazy_memory.h"
#include "fs/io/os/logging.h"
#include "fs/io/os/mounts.h"
#include "fuse_internal.h"
#include "guard.h"

enum {
    /* After this many requests the log is flushed, and the loop serves its other descriptors. */
    TURN_REQUESTS = 256,
};

/* Mounting */

static void on_readable(uv_poll_t *readable, int status, int events);

/* Places the tables in `memory`, and returns their total size. This memory is allocated on first
 * access by a SIGSEGV handler, so pointers into it must not be passed to system calls. */
static size_t lay_out_tables(struct fuse_io *io, void *memory)
{
    const size_t handles = (size_t)io->handle_slots + 1;
    struct arena arena = {memory, 0};
    io->slots = arena_take(&arena, io->slots_max * sizeof *io->slots);
    io->free_slots = arena_take(&arena, io->slots_max * sizeof *io->free_slots);
    io->pollers = arena_take(&arena, handles * sizeof *io->pollers);
    io->blocker.directories = arena_take(&arena, handles * sizeof *io->blocker.directories);
    quota_layout(&io->requests, &arena, io->slots_max);
    return arena.used;
}

static int allocate(struct fuse_io *io, const struct fuse_io_options *options)
{
    io->slots_max = options->requests_max;
    io->due_head = FUSE_NO_SLOT;
    io->due_tail = FUSE_NO_SLOT;
    io->handle_slots = options->handle_slots;
    io->blocker.is_enabled = options->has_blocker;
    io->blocker.needs_paths = options->blocker_needs_paths;
    io->blocker.timeout_ms = options->blocker_wait_ms;
    io->buffer.mem = io->own_buffer = malloc(SHARED_REQUEST_BYTES);
    io->mount_point = malloc(PATH_MAX);
    io->mount_id = FUSE_NO_MOUNT;
    accounts_open(&io->accounts, "/etc/subuid", "/etc/passwd");
    const size_t bytes = lay_out_tables(io, NULL);
    lay_out_tables(io, lazy_memory_alloc(bytes));
    return io->slots && io->mount_point && io->own_buffer ? 0 : -ENOMEM;
}

/* The last error message from libfuse. It is global because libfuse's log callback has no context
 * argument. */
static char complaint[256];

static void note_complaint(enum fuse_log_level level, const char *format, va_list arguments)
{
    (void)level;
    vsnprintf(complaint, sizeof complaint, format, arguments);
    complaint[strcspn(complaint, "\n")] = '\0';
}

/* Replaces libfuse's log function, which writes to stderr and could block there. */
static void report_complaint(enum fuse_log_level level, const char *format, va_list arguments)
{
    static struct report_limit limit;

    note_complaint(level, format, arguments);
    report_limited(&limit, REPORT_WARNING, "libfuse: %s", complaint);
}

bool fuse_io_can_take_over(const struct fuse_io_options *options)
{
    struct fuse_io io = {.slots_max = options->requests_max, .handle_slots = options->handle_slots};

    fuse_io__checkpoint(&io, options->inherited->checkpoint);
    return shared_file_can_load(options->inherited);
}

/* Adopts the previous worker's FUSE connection in a live restart. This must not access any path in
 * the mount, because the process would wait for its own reply. */
static int inherit_session(struct fuse_io *io, const struct fuse_io_options *options, char *message,
                           size_t message_size)
{
    char name[] = "lockfs";
    char *argv[] = {name, NULL};
    struct fuse_args args = FUSE_ARGS_INIT(1, argv);
    char descriptor[32];

    fuse_io__checkpoint(io, options->inherited->checkpoint);
    int error = shared_file_begin(options->inherited);
    if (error == 0) {
        io->session = fuse_session_new(&args, &fuse_io__ops, sizeof fuse_io__ops, io);
        fuse_opt_free_args(&args);
        /* libfuse interprets the mount point /dev/fd/N as a connection that is already mounted. */
        snprintf(descriptor, sizeof descriptor, "/dev/fd/%d", options->inherited_fd);
        error = io->session == NULL                                ? -ENOMEM
                : fuse_session_mount(io->session, descriptor) != 0 ? -EBADF
                                                                   : 0;
    }
    if (error == 0) {
        /* Restore O_NONBLOCK, which a service manager may have cleared while it stored the
         * descriptor. */
        fcntl(options->inherited_fd, F_SETFL, O_RDWR | O_NONBLOCK);
        io->catches_up = true;
        fuse_io__use_shared(io, options->inherited);
        error = fuse_io__repeat_init(io);
    }
    if (error != 0) {
        snprintf(message, message_size, "%s", strerror(-error));
        fuse_io__close_session(io);
    }
    return error;
}

/* Returns the ID of this daemon's mount, or FUSE_NO_MOUNT. Sets `ret_alone` to false if another
 * lockfs mount lies underneath, which happens when two daemons mount at the same time. The caller
 * then gives up before it has served any request. */
static int own_mount(struct fuse_io *io, bool *ret_alone)
{
    struct mount_stack stack;

    *ret_alone = true;
    if (mounts_on(io->mount_point, &stack) != 0)
        return FUSE_NO_MOUNT;
    for (size_t i = 0; i < stack.count; i++) {
        const struct mount_entry *entry = &stack.entries[i];
        if (strcmp(entry->source, io->source) == 0)
            return entry->id;
        if (strcmp(entry->type, GUARD_LOCKFS_TYPE) == 0)
            *ret_alone = false;
    }
    *ret_alone = true;
    return FUSE_NO_MOUNT;
}

static int open_session(struct fuse_io *io, const struct fuse_io_options *options, char *message,
                        size_t message_size)
{
    char name[] = "lockfs";
    char option[] = "-o";
    char settings[128];
    char *argv[] = {name, option, settings, NULL};
    struct fuse_args args = FUSE_ARGS_INIT(3, argv);
    int error = mounts_resolve(options->mount_point, io->mount_point);

    if (error != 0 || strcmp(io->mount_point, "/") == 0) {
        error = error != 0 ? error : -EINVAL;
        return describe_error(message, message_size, error, "cannot mount on %s: %s",
                              options->mount_point, strerror(-error));
    }
    snprintf(io->source, sizeof io->source, "lockfs:%d%s", (int)getpid(),
             directory_is_closed(io->mount_point) ? CLOSED_SOURCE_SUFFIX : "");
    snprintf(settings, sizeof settings,
             "fsname=%s,subtype=lockfs,nosuid,nodev,noatime,default_permissions%s", io->source,
             options->allow_other ? ",allow_other" : "");
    complaint[0] = '\0';
    fuse_set_log_func(note_complaint);
    io->session = fuse_session_new(&args, &fuse_io__ops, sizeof fuse_io__ops, io);
    io->mounted = io->session != NULL && closed_directory_mount(io->session, io->mount_point,
                                                                complaint, sizeof complaint) == 0;
    fuse_set_log_func(report_complaint);
    fuse_opt_free_args(&args);
    if (!io->mounted) {
        error = describe_error(message, message_size, -EIO, "cannot mount on %s: %s",
                               io->mount_point, complaint[0] != '\0' ? complaint : "see above");
        goto fail;
    }
    bool alone;
    io->mount_id = own_mount(io, &alone);
    if (!alone) {
        error = describe_error(message, message_size, -EBUSY,
                               "%s: another lockfsd has mounted there just now", io->mount_point);
        goto fail;
    }

    int fd = fuse_session_fd(io->session);
    if (fcntl(fd, F_SETFL, O_RDWR | O_NONBLOCK) == -1) {
        error = describe_error(message, message_size, -errno, "/dev/fuse: %s", strerror(errno));
        goto fail;
    }
    return 0;

fail:
    fuse_io__close_session(io);
    return error;
}

/* Reads one request. Returns its size, -EAGAIN if none is waiting, or -ENODEV if the connection has
 * ended. */
static int receive(struct fuse_io *io)
{
    const int fd = fuse_session_fd(io->session);
    ssize_t got;

    /* ENOENT means that the request was interrupted while it was being read. */
    do
        got = io->shared ? fuse_io__read_shared(io, fd)
                         : read(fd, io->buffer.mem, SHARED_REQUEST_BYTES);
    while (got == -1 && (errno == EINTR || errno == ENOENT));
    if (got < (ssize_t)sizeof(struct fuse_in_header))
        return got == -1 ? -errno : -EIO;
    io->buffer.size = (size_t)got;
    return (int)got;
}

/* Waits for FUSE_INIT, and answers it. The kernel holds all other
 * requests back until then. */
static int agree(struct fuse_io *io, uint32_t timeout_ms, char *message, size_t message_size)
{
    struct pollfd pollfd = {.fd = fuse_session_fd(io->session), .events = POLLIN};

    fuse_set_log_func(note_complaint);
    while (!io->init_seen) {
        int ready = poll(&pollfd, 1, (int)timeout_ms);
        if (ready == -1 && errno == EINTR)
            continue;
        int size = ready == 1 ? receive(io) : -ETIMEDOUT;
        if (size == -EAGAIN)
            continue;
        const int error = size < 0 ? size : fuse_io__answer_init(io);
        if (error != 0) {
            fuse_set_log_func(report_complaint);
            return describe_error(message, message_size, error,
                                  "the kernel does not open the connection: %s", strerror(-error));
        }
    }
    fuse_set_log_func(report_complaint);
    if (io->init_refused)
        return describe_error(
            message, message_size, -ENOSYS,
            "this kernel would grant flock or fcntl locks locally, without asking lockfs: "
            "refusing to serve");
    if (fuse_session_exited(io->session))
        return describe_error(message, message_size, -EPROTO,
                              "the FUSE handshake with the kernel failed: %s", complaint);
    return 0;
}

/* Returns the device number of the mount, or 0 if another mount hides it. AT_STATX_DONT_SYNC keeps
 * the kernel from sending a FUSE request, which would make this process wait for itself. */
static uint64_t find_device(const struct fuse_io *io)
{
    struct sys_statx status;

    if (sys_statx(AT_FDCWD, io->mount_point, AT_STATX_DONT_SYNC, STATX_MNT_ID, &status) != 0 ||
        status.stx_mnt_id != (uint64_t)io->mount_id)
        return 0;
    return makedev(status.stx_dev_major, status.stx_dev_minor);
}

int fuse_io_mount(struct fuse_io **ret_io, uv_loop_t *loop, const struct fuse_io_options *options,
                  const struct fuse_io_handler *handler, void *context, char *message,
                  size_t message_size)
{
    struct fuse_io *io = calloc(1, sizeof *io);
    int error;

    if (io == NULL)
        return describe_error(message, message_size, -ENOMEM, "%s", strerror(ENOMEM));
    io->handler = handler;
    io->context = context;
    io->acquire_times = options->acquire_times;
    error = allocate(io, options);
    if (error != 0) {
        snprintf(message, message_size, "%s", strerror(-error));
        goto fail;
    }
    error = options->inherited ? inherit_session(io, options, message, message_size)
                               : open_session(io, options, message, message_size);
    if (error != 0)
        goto fail;
    error = agree(io, options->init_timeout_ms, message, message_size);
    if (error != 0)
        goto fail_session;

    error = uv_poll_init(loop, &io->readable, fuse_session_fd(io->session));
    if (error != 0) {
        snprintf(message, message_size, "cannot watch /dev/fuse: %s", uv_strerror(error));
        goto fail_session;
    }
    io->readable.data = io;
    uv_idle_init(loop, &io->giving_back);
    io->giving_back.data = io;
    io->on_giving_back = fuse_io__on_giving_back;
    uv_timer_init(loop, &io->rechecking);
    io->rechecking.data = io;
    uv_idle_init(loop, &io->continuing);
    io->continuing.data = io;
    io->device = find_device(io);
    fuse_io__begin_blocker(io, loop);
    io->handles_open = 5;
    error = io->catches_up ? 0 : uv_poll_start(&io->readable, UV_READABLE, on_readable);
    assert(error == 0);
    *ret_io = io;
    return 0;

fail_session:
    fuse_io__close_session(io);
fail:
    fuse_io__deallocate(io);
    return error;
}

/* Handling requests on the event loop */

static void handle_request(struct fuse_io *io)
{
    io->in_group = true;
    io->requests_handled++;
    if (((const struct fuse_in_header *)io->buffer.mem)->opcode == FUSE_INTERRUPT)
        io->late_interrupts++;
    else if (io->late_interrupts > 0)
        io->late_interrupts--;
    fuse_session_process_buf(io->session, &io->buffer);
    fuse_io__serve_due_slots(io);
}

static void end_group(struct fuse_io *io)
{
    io->in_group = false;
    fuse_io_commit(io);
    fuse_io__serve_due_slots(io); /* undo the grants of replies that could not be delivered */
}

void fuse_io_resume(struct fuse_io *io)
{
    const int error = uv_poll_start(&io->readable, UV_READABLE, on_readable);

    assert(error == 0);
    fuse_io__recheck_in(io, LIMIT_RECHECK_MS);
    fuse_io__resume_blocker(io);
    while (fuse_io__find_unhandled(io)) {
        handle_request(io);
        end_group(io);
    }
    fuse_io_commit(io);
    io->handler->turn_end(io->context);
}

/* Reads as many waiting requests as fit into one group. Returns the result of the last
 * receive(). */
static int read_group(struct fuse_io *io, struct fuse_group *ret_group)
{
    int size;

    ret_group->count = ret_group->handled = 0;
    fuse_io__begin_group(io);
    while ((size = receive(io)) >= 0) {
        ret_group->callers[ret_group->count] = ((struct fuse_in_header *)io->buffer.mem)->pid;
        ret_group->requests[ret_group->count++] = io->buffer;
        if (ret_group->count == LIMIT_GROUP_REQUESTS || !fuse_io__group_has_room(io))
            break;
    }
    return size;
}

static void on_continuing(uv_idle_t *continuing)
{
    struct fuse_io *io = continuing->data;

    on_readable(&io->readable, 0, UV_READABLE);
}

/* Handles the group's requests until none is left or uv_hrtime() reaches `end_ns`. The time is
 * checked only after each request. Returns false if the time is up. The limit keeps a run of
 * expensive requests from delaying heartbeats (rule C28). The remaining requests stay in shared
 * memory, where the next worker finds them if this worker dies. */
static bool handle_group(struct fuse_io *io, struct fuse_group *group, uint64_t end_ns)
{
    bool has_time = true;

    process_cache_check(&io->processes, group->callers + group->handled,
                        group->count - group->handled);
    while (has_time && group->handled < group->count) {
        io->buffer = group->requests[group->handled++];
        handle_request(io);
        has_time = uv_hrtime() < end_ns;
    }
    if (group->handled < group->count)
        uv_idle_start(&io->continuing, on_continuing);
    else
        uv_idle_stop(&io->continuing);
    return has_time;
}

static void on_readable(uv_poll_t *readable, int status, int events)
{
    struct fuse_io *io = readable->data;
    struct fuse_group *group = &io->group;
    const uint64_t end_ns = uv_hrtime() + LIMIT_TURN_MS * UINT64_C(1000000);
    unsigned requests = 0;
    int size = 0;

    (void)events;
    io->working = true;
    fuse_io__serve_due_slots(io);
    for (bool goes_on = true; goes_on && requests < TURN_REQUESTS && !io->unmount_wanted;) {
        if (group->handled == group->count)
            size = read_group(io, group);
        if (group->count == 0)
            break;
        const unsigned first = group->handled;
        const bool has_time = handle_group(io, group, end_ns);
        /* Read again if replies are about to be sent, because those callers may send new requests
         * immediately. */
        goes_on = has_time && (size >= 0 || (size == -EAGAIN && io->holds_output));
        end_group(io);
        requests += group->handled - first;
        io->requests_read += group->handled - first;
    }
    if (requests > 0 && !io->unmount_wanted)
        io->handler->turn_end(io->context);
    io->working = false;

    if (io->unmount_wanted) {
        fuse_io__unmount_now(io);
    } else if ((size < 0 && size != -EAGAIN) || status < 0) {
        uv_poll_stop(readable);
        uv_idle_stop(&io->continuing);
        io->handler->gone(io->context, size < 0 && size != -EAGAIN ? size : -ENODEV);
    }
}

void fuse_io_read_next_requests(struct fuse_io *io)
{
    if (!io)
        return;
    const bool is_busy = io->late_replies > 1;
    io->late_replies = 0;
    if (is_busy && uv_is_active((uv_handle_t *)&io->readable))
        on_readable(&io->readable, 0, UV_READABLE);
}

uint64_t fuse_io_requests(const struct fuse_io *io)
{
    return io->requests_read;
}

struct fuse_request_timeout fuse_io_request_timeout(const struct fuse_io *io)
{
    return io->request_timeout;
}

/* Triggering inotify events */

void fuse_io_announce(struct fuse_io *io, const struct announcement *announcement)
{
    if (io != NULL && io->mounted)
        announcer_send(&io->announcer, io->mount_point, announcement);
}

/*
 * Sends FUSE_NOTIFY_PRUNE (protocol 7.45), which is defined here because old headers lack it. Old
 * kernels reject it, and announcer_run() has a fallback for them.
 *
 * Sending cannot block the worker. The kernel locks no directory for this notification. Nor will it
 * evict the inode and wait for the inode's pages, because the announcer process is still using one
 * of the inode's names.
 */
void fuse_io_prune(struct fuse_io *io, uint64_t inode)
{
    enum { NOTIFY_PRUNE = 9 };
    struct {
        uint32_t count;
        uint32_t padding[3];
        uint64_t inode;
    } notice = {.count = 1, .inode = inode};

    fuse_io__notify(io, NOTIFY_PRUNE, &notice, sizeof notice);
}

/* Making the kernel drop unused inodes */

struct trim {
    uv_work_t request;
    char mount_point[PATH_MAX];
    int mount_id;
};

static void trim_on_pool(uv_work_t *request)
{
    const struct trim *trim = request->data;
    /* Reading the mount table takes long on a machine with many mounts, so it is done here too. */
    if (mounts_find_top(trim->mount_point).id == trim->mount_id)
        mounts_drop_unused_names(trim->mount_point);
}

static void trimmed(uv_work_t *request, int status)
{
    (void)status;
    free(request->data);
}

void fuse_io_trim(struct fuse_io *io, uv_loop_t *loop)
{
    struct trim *trim = NULL;

    if (io != NULL && io->mounted && io->mount_id != FUSE_NO_MOUNT)
        trim = malloc(sizeof *trim);
    if (trim == NULL)
        return;
    trim->request.data = trim;
    trim->mount_id = io->mount_id;
    snprintf(trim->mount_point, sizeof trim->mount_point, "%s", io->mount_point);
    if (uv_queue_work(loop, &trim->request, trim_on_pool, trimmed) != 0)
        free(trim);
}

/*
 * Fuzzes the path from the kernel through libfuse and fs/io/mount to a node. A socket replaces
 * /dev/fuse. Each `struct record` of the input becomes a request that a real kernel could send: for
 * a known inode of the right type, and through an open handle.
 *
 * Starting a node costs as much as hundreds of requests, so one node serves many inputs. Their
 * records are collected in the file $HISTORY, which can be used as an input to reproduce a failure.
 */
#include <assert.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fs/io/mount/fuse_io.h"
#include "fs/lockfs.h"
#include "fuzz.h"
#include "node_fixture.h"

enum { RECORDS = 1024, INODES = 32, FILES = 16, PENDING = 16, READ_BYTES = 8192 };

struct record {
    uint8_t opcode; /* selects the request; 0 does nothing */
    uint8_t target; /* selects the inode, open file or pending request */
    uint8_t other;  /* a second inode, or the owner of a lock */
    uint8_t name;
    uint8_t flags;
    uint8_t first; /* `first` and `second` are numeric arguments, for number_of() */
    uint8_t second;
    uint8_t user;
};

struct file {
    uint64_t inode; /* 0 if this entry is unused */
    uint64_t handle;
    uint32_t type;
};

struct pending {
    uint64_t unique; /* the request's id; 0 if this entry is unused */
    uint32_t opcode;
    struct file file;
    uint64_t other;
};

struct request {
    struct fuse_in_header header;
    char body[2 * READ_BYTES];
};

static struct kernel {
    struct fixture *fixture;
    struct fuse_io *io;
    uv_loop_t loop;
    int ends[2]; /* the socket pair: the kernel's end, then the daemon's */
    uint64_t unique;
    size_t records;
    struct file inodes[INODES]; /* one for each lookup that is not forgotten */
    struct file files[FILES];
    struct pending pending[PENDING];
} kernel;

/* The daemon's side */

struct fuse_session;
int __real_fuse_session_mount(struct fuse_session *session, const char *path);
int __wrap_fuse_session_mount(struct fuse_session *session, const char *path);

/* Replaces the real mount. libfuse treats the path /dev/fd/N as a connection that is already
 * mounted. */
int __wrap_fuse_session_mount(struct fuse_session *session, const char *path)
{
    char descriptor[32];
    (void)path;
    snprintf(descriptor, sizeof descriptor, "/dev/fd/%d", kernel.ends[1]);
    return __real_fuse_session_mount(session, descriptor);
}

static void on_reply(const struct node_reply *reply)
{
    fuse_io_reply(kernel.io, reply);
}

static void on_event(void *fixture, struct node_event *event)
{
    fixture_step(fixture, event);
}

static void on_turn_end(void *fixture)
{
    assert(!((struct fixture *)fixture)->failed);
}

static struct node_needs on_needs(void *fixture, const struct node_request *request)
{
    const struct node_needs needs = node_needs_of(((struct fixture *)fixture)->node, request);
    return (struct node_needs){.pid_namespace = needs.pid_namespace, .creators = needs.creators};
}

/* The kernel's side */

static void add(struct request *request, const void *data, size_t len)
{
    memcpy((char *)request + request->header.len, data, len);
    request->header.len += (uint32_t)len;
}

#define ADD(request, type, ...) add(request, &(struct type){__VA_ARGS__}, sizeof(struct type))

static void add_name(struct request *request, uint8_t which)
{
    const char *name = fuzz_file_name(which);
    add(request, name, strlen(name) + 1);
}

static void begin(struct request *request, uint32_t opcode, uint64_t inode)
{
    request->header = (struct fuse_in_header){.len = sizeof request->header,
                                              .opcode = opcode,
                                              .unique = ++kernel.unique,
                                              .nodeid = inode};
}

static void send_request(const struct request *request)
{
    const ssize_t sent = write(kernel.ends[0], request, request->header.len);
    assert(sent == request->header.len);
}

/* Maps a byte to a small number, or to one at or just below a power of two that fits into off_t. */
static uint64_t number_of(uint8_t byte)
{
    return byte < 128 ? byte : (UINT64_C(1) << byte % 64) - (byte >= 191);
}

/* Remembers an inode or handle. If there is no room, it is never released, as if a program kept
 * using it. */
static void keep(struct file *files, size_t count, struct file file)
{
    for (size_t i = 0; i < count; i++)
        if (!files[i].inode) {
            files[i] = file;
            return;
        }
}

static void take_reply(const struct pending *asked, const char *body)
{
    const uint32_t opcode = asked->opcode;
    struct file file = asked->file;
    if (opcode == FUSE_LOOKUP || opcode == FUSE_MKDIR || opcode == FUSE_MKNOD ||
        opcode == FUSE_LINK || opcode == FUSE_SYMLINK || opcode == FUSE_CREATE) {
        struct fuse_entry_out entry;
        memcpy(&entry, body, sizeof entry);
        body += sizeof entry;
        file = (struct file){.inode = entry.nodeid, .type = entry.attr.mode & S_IFMT};
        keep(kernel.inodes, INODES, file);
    }
    if (opcode == FUSE_CREATE || opcode == FUSE_OPEN || opcode == FUSE_OPENDIR) {
        memcpy(&file.handle, body + offsetof(struct fuse_open_out, fh), sizeof file.handle);
        keep(kernel.files, FILES, file);
    }
}

static void take_replies(void)
{
    static char reply[2 * READ_BYTES];
    struct fuse_out_header header;
    for (ssize_t got; (got = read(kernel.ends[0], reply, sizeof reply)) > 0;) {
        memcpy(&header, reply, sizeof header);
        assert(header.len == got);
        if (header.unique <= 1)
            continue; /* a notification, or the answer to INIT */
        struct pending *asked = kernel.pending;
        while (asked < kernel.pending + PENDING && asked->unique != header.unique)
            asked++;
        assert(asked < kernel.pending + PENDING); /* no request is answered twice */
        if (!header.error)
            take_reply(asked, reply + sizeof header);
        *asked = (struct pending){.unique = 0};
    }
}

/* Returns the first file of `type` (0: any) from index `first` on, wrapping around, or NULL. */
static struct file *choose(struct file *files, size_t count, size_t first, uint32_t type)
{
    for (size_t i = 0; i < count; i++) {
        struct file *file = &files[(first + i) % count];
        if (file->inode && (!type || file->type == type))
            return file;
    }
    return NULL;
}

static bool is_in_use(const struct file *file)
{
    bool used = !file->handle && file->inode == FUSE_ROOT_ID;
    for (const struct pending *asked = kernel.pending; asked < kernel.pending + PENDING; asked++)
        used |= file->handle ? asked->file.handle == file->handle
                             : asked->file.inode == file->inode || asked->other == file->inode;
    for (size_t i = 0; i < FILES; i++)
        used |= !file->handle && kernel.files[i].inode == file->inode;
    return used;
}

/* Returns an inode or open file that suits the opcode, or NULL. */
static struct file *target_of(uint32_t opcode, uint8_t which)
{
    switch (opcode) {
    case FUSE_FORGET:
    case FUSE_GETATTR:
    case FUSE_SETATTR:
    case FUSE_STATFS:
    case FUSE_GETXATTR:
    case FUSE_LISTXATTR:
    case FUSE_REMOVEXATTR:
        return choose(kernel.inodes, INODES, which, 0);
    case FUSE_LOOKUP:
    case FUSE_MKDIR:
    case FUSE_MKNOD:
    case FUSE_CREATE:
    case FUSE_SYMLINK:
    case FUSE_LINK:
    case FUSE_UNLINK:
    case FUSE_RMDIR:
    case FUSE_RENAME2:
    case FUSE_OPENDIR:
        return choose(kernel.inodes, INODES, which, S_IFDIR);
    case FUSE_OPEN:
        return choose(kernel.inodes, INODES, which, S_IFREG);
    case FUSE_READLINK:
        return choose(kernel.inodes, INODES, which, S_IFLNK);
    case FUSE_READDIR:
    case FUSE_RELEASEDIR:
        return choose(kernel.files, FILES, which, S_IFDIR);
    case FUSE_READ:
    case FUSE_WRITE:
    case FUSE_FLUSH:
    case FUSE_FSYNC:
    case FUSE_RELEASE:
    case FUSE_GETLK:
    case FUSE_SETLK:
    case FUSE_SETLKW:
    case FUSE_IOCTL:
    case FUSE_POLL:
        return choose(kernel.files, FILES, which, S_IFREG);
    default:
        return NULL;
    }
}

static void add_lock(struct request *request, const struct record *record, uint64_t handle)
{
    static const uint32_t types[] = {F_RDLCK, F_WRLCK, F_UNLCK};
    const bool tests = request->header.opcode == FUSE_GETLK;
    const uint64_t start = number_of(record->first);
    const uint64_t end = number_of(record->second);
    ADD(request, fuse_lk_in, .fh = handle, .owner = 1 + record->other % 3,
        .lk = {.start = start,
               .end = end < start ? INT64_MAX : end,
               .type = types[record->flags % 3]},
        .lk_flags = !tests && record->flags & 128 ? FUSE_LK_FLOCK : 0);
}

static void add_ioctl(struct request *request, const struct record *record, uint64_t handle)
{
    static const uint32_t commands[] = {
        LOCKFS_IOC_TOKEN,  LOCKFS_IOC_LEASE, LOCKFS_IOC_ON_LOSS, LOCKFS_IOC_FORCE, 0,
        LOCKFS_IOC_REVOKE, LOCKFS_IOC_DEAD,  LOCKFS_IOC_SLOT};
    const uint32_t command = commands[record->flags % (sizeof commands / sizeof *commands)];
    const uint64_t argument = number_of(record->first);
    ADD(request, fuse_ioctl_in, .fh = handle, .cmd = command,
        .in_size = _IOC_DIR(command) & _IOC_WRITE ? _IOC_SIZE(command) : 0,
        .out_size = _IOC_DIR(command) & _IOC_READ ? _IOC_SIZE(command) : 0);
    add(request, &argument, sizeof argument);
}

static void add_write(struct request *request, const struct record *record, uint64_t handle)
{
    static const char texts[][READ_BYTES] = {"1",  "3", "unlimited", "never",
                                             "1h", "0", "close",     "10s"};
    const char *text = texts[record->name % 8];
    const size_t len =
        record->flags & 2 ? 1 + number_of(record->second) % READ_BYTES : strlen(text);
    ADD(request, fuse_write_in, .fh = handle, .offset = number_of(record->first) / 2,
        .size = (uint32_t)len, .flags = record->flags & 1 ? O_APPEND : 0);
    add(request, text, len);
}

static void add_body(struct request *request, const struct record *record,
                     const struct pending *asked)
{
    const uint64_t handle = asked->file.handle;
    const uint32_t mode = 0777 ^ record->second;
    const uint32_t size = (uint32_t)(number_of(record->second) % READ_BYTES);
    const uint32_t flags = record->flags % 3 | (record->flags & 64 ? O_TRUNC : 0);
    const uint32_t settable = FATTR_MODE | FATTR_UID | FATTR_GID | FATTR_ATIME | FATTR_MTIME |
                              (asked->file.type == S_IFREG ? FATTR_SIZE : 0);
    switch (asked->opcode) {
    case FUSE_FORGET:
        ADD(request, fuse_forget_in, .nlookup = 1);
        return;
    case FUSE_GETATTR:
        ADD(request, fuse_getattr_in, .fh = 0);
        return;
    case FUSE_SETATTR:
        ADD(request, fuse_setattr_in, .valid = record->flags & settable,
            .size = number_of(record->first), .mtime = number_of(record->name), .mode = mode,
            .uid = record->other % 3);
        return;
    case FUSE_OPEN:
        ADD(request, fuse_open_in, .flags = flags);
        return;
    case FUSE_OPENDIR:
        ADD(request, fuse_open_in, .flags = record->flags & 1 ? 0 : O_DIRECTORY);
        return;
    case FUSE_READ:
    case FUSE_READDIR:
        ADD(request, fuse_read_in, .fh = handle, .offset = number_of(record->first),
            .size = asked->opcode == FUSE_READ ? 1 + size : 4096);
        return;
    case FUSE_WRITE:
        add_write(request, record, handle);
        return;
    case FUSE_FLUSH:
        ADD(request, fuse_flush_in, .fh = handle, .lock_owner = 1 + record->other % 3);
        return;
    case FUSE_FSYNC:
        ADD(request, fuse_fsync_in, .fh = handle);
        return;
    case FUSE_RELEASE:
    case FUSE_RELEASEDIR:
        ADD(request, fuse_release_in, .fh = handle);
        return;
    case FUSE_GETLK:
    case FUSE_SETLK:
    case FUSE_SETLKW:
        add_lock(request, record, handle);
        return;
    case FUSE_IOCTL:
        add_ioctl(request, record, handle);
        return;
    case FUSE_POLL:
        ADD(request, fuse_poll_in, .fh = handle, .kh = 1, .flags = record->flags & 1);
        return;
    case FUSE_GETXATTR:
    case FUSE_LISTXATTR:
        ADD(request, fuse_getxattr_in, .size = size);
        break;
    case FUSE_MKDIR:
        ADD(request, fuse_mkdir_in, .mode = mode);
        break;
    case FUSE_MKNOD:
        ADD(request, fuse_mknod_in, .mode = S_IFREG | mode);
        break;
    case FUSE_CREATE:
        ADD(request, fuse_create_in, .flags = O_CREAT | flags | (record->flags & 128 ? O_EXCL : 0),
            .mode = S_IFREG | mode);
        break;
    case FUSE_LINK:
        ADD(request, fuse_link_in, .oldnodeid = asked->other);
        break;
    case FUSE_RENAME2:
        ADD(request, fuse_rename2_in, .newdir = asked->other, .flags = record->flags % 3);
        break;
    default:
        break;
    }
    add_name(request, record->name);
    if (asked->opcode == FUSE_RENAME2 || asked->opcode == FUSE_SYMLINK)
        add_name(request, record->first);
}

/* Builds a request from a record. Returns false if a real kernel could not send it now. */
static bool ask(const struct record *record, uint32_t opcode, struct request *request)
{
    const bool ends = opcode == FUSE_FORGET || opcode == FUSE_RELEASE || opcode == FUSE_RELEASEDIR;
    struct file *file = target_of(opcode, record->target);
    const struct file *other = opcode == FUSE_LINK      ? target_of(FUSE_OPEN, record->other)
                               : opcode == FUSE_RENAME2 ? target_of(opcode, record->other)
                                                        : file;
    struct pending *asked = kernel.pending;
    while (asked < kernel.pending + PENDING && asked->unique)
        asked++;
    if (!file || !other || asked == kernel.pending + PENDING || (ends && is_in_use(file)))
        return false;
    begin(request, opcode, file->inode);
    request->header.uid = request->header.gid = record->user % 3;
    *asked = (struct pending){kernel.unique, opcode, *file, other->inode};
    add_body(request, record, asked);
    if (ends)
        file->inode = 0;
    if (opcode == FUSE_FORGET)
        *asked = (struct pending){.unique = 0};
    return true;
}

static void play(const struct record *record)
{
    /* These opcodes are reused to control the test. */
    enum { PASS_TIME = FUSE_INIT, HOLD_DISK = FUSE_DESTROY };
    static struct request request;
    const uint32_t opcode = record->opcode % (FUSE_RENAME2 + 1);
    const uint64_t interrupted = kernel.pending[record->target % PENDING].unique;
    if (opcode == PASS_TIME) {
        kernel.fixture->now_ms += (uint64_t)record->first * record->second;
        fixture_step(kernel.fixture, &(struct node_event){.type = NODE_EVENT_TIMER});
    } else if (opcode == HOLD_DISK) {
        kernel.fixture->auto_persist = record->flags % 4 != 1;
        fixture_persist(kernel.fixture);
    } else if (opcode == FUSE_INTERRUPT && interrupted) {
        begin(&request, opcode, 0);
        ADD(&request, fuse_interrupt_in, .unique = interrupted);
        send_request(&request);
    } else if (ask(record, opcode, &request)) {
        send_request(&request);
    } else {
        return;
    }
    uv_run(&kernel.loop, UV_RUN_NOWAIT);
    take_replies();
}

static void start(void)
{
    static const struct fuse_io_handler handler = {
        .event = on_event, .turn_end = on_turn_end, .needs = on_needs};
    const struct fuse_io_options options = {.mount_point = "/usr", /* nothing is mounted there */
                                            .requests_max = fixture_limits.requests,
                                            .handle_slots = node_handle_slots(&fixture_limits)};
    struct request request;
    char message[256];
    kernel = (struct kernel){.fixture = fixture_open(&fixture_limits),
                             .inodes = {{.inode = FUSE_ROOT_ID, .type = S_IFDIR}}};
    kernel.fixture->creates_default_directory = true;
    fixture_restart(kernel.fixture, &fixture_limits);
    kernel.fixture->on_reply = on_reply;
    int error = uv_loop_init(&kernel.loop) ||
                socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_NONBLOCK, 0, kernel.ends);
    assert(!error);
    begin(&request, FUSE_INIT, 0);
    ADD(&request, fuse_init_in, .major = 7, .minor = 36,
        .flags = FUSE_POSIX_LOCKS | FUSE_FLOCK_LOCKS | FUSE_ATOMIC_O_TRUNC);
    send_request(&request);
    error = fuse_io_mount(&kernel.io, &kernel.loop, &options, &handler, kernel.fixture, message,
                          sizeof message);
    assert(!error);
}

static void stop(void)
{
    fuse_io_unmount(kernel.io);
    uv_run(&kernel.loop, UV_RUN_DEFAULT);
    uv_loop_close(&kernel.loop);
    close(kernel.ends[0]);
    fixture_close(kernel.fixture);
    kernel.fixture = NULL;
}

static struct record *open_history(void)
{
    static struct record unsaved[RECORDS];
    const char *path = getenv("HISTORY");
    if (!path)
        return unsaved;
    const int file = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0644);
    const int error = ftruncate(file, sizeof unsaved);
    void *history = mmap(NULL, sizeof unsaved, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    assert(!error && history != MAP_FAILED);
    close(file);
    return history;
}

void fuzz_fuse(const uint8_t *data, size_t size)
{
    static struct record *history;
    if (!history)
        history = open_history();
    while (size) {
        const size_t len = size < sizeof *history ? size : sizeof *history;
        if (!kernel.fixture) {
            memset(history, 0, RECORDS * sizeof *history);
            start();
        }
        memcpy(&history[kernel.records], data, len);
        play(&history[kernel.records]);
        if (++kernel.records == RECORDS)
            stop();
        data += len;
        size -= len;
    }
}

/*
 * A FUSE server that replies like lockfsd but does no work, as a baseline for the cost of a
 * request.
 *
 *   noop_fuse MOUNT [LOG]
 *
 * It reads requests as lockfsd does: with libfuse's low-level interface, on one thread, until
 * EAGAIN at each wake-up. Its replies have the same flags and cache timeouts, so the kernel sends
 * the same requests. A file exists from its exclusive create or its flock until its close. Locks
 * never block or exclude anybody, so each client needs its own files. The server runs until it is
 * unmounted or gets SIGTERM.
 *
 * With LOG, it answers flock, unlock and exclusive create only after a synced write to that file,
 * one for each batch of requests. This is the baseline for a durable lock without replication.
 */
#define FUSE_USE_VERSION 314

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <fuse_lowlevel.h>
#include <linux/fuse.h>
#include <poll.h>
#include <signal.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

#include "fs/base/limits.h"
#include "fs/node/requests/requests_internal.h"

enum {
    ITEMS = 1 << 14,
    NAME_BYTES = 64,
    LOG_BYTES = 4 << 20,
    RECORD_BYTES = 128,
    HELD_MAX = 1024,
};

/* A directory or file. Its index in `items` is its inode number, which is never reused. */
struct item {
    fuse_ino_t parent;
    char name[NAME_BYTES];
    bool used;
    bool is_directory;
    bool held;
    mode_t mode;
};

/* The reply to a create, or to a flock if `entry.ino` is 0. */
struct reply {
    fuse_req_t request;
    struct fuse_entry_param entry;
    struct fuse_file_info file;
};

struct server {
    struct item items[ITEMS];
    int log; /* descriptor of LOG, or -1 */
    size_t log_at;
    size_t held_count;
    struct reply held[HELD_MAX];
};

static const char zeros[HELD_MAX * RECORD_BYTES];

static volatile sig_atomic_t stopped;

static void on_signal(int number)
{
    (void)number;
    stopped = 1;
}

/* Names */

static struct item *item_at(struct server *server, fuse_ino_t inode)
{
    assert(inode < ITEMS);
    return &server->items[inode];
}

/* Returns the inode of a name, or 0 if there is none. With `add`, creates a missing one. */
static fuse_ino_t find(struct server *server, fuse_ino_t parent, const char *name, bool add)
{
    uint64_t hash = parent;

    for (const char *c = name; *c; c++)
        hash = (hash ^ (unsigned char)*c) * 0x100000001b3u;
    hash ^= hash >> 29;
    for (size_t i = 0; i < ITEMS; i++) {
        fuse_ino_t place = (hash + i) % ITEMS;
        struct item *item = item_at(server, place);
        if (place <= FUSE_ROOT_ID)
            continue;
        if (item->used && item->parent == parent && strcmp(item->name, name) == 0)
            return place;
        if (item->used)
            continue;
        if (!add || strlen(name) >= NAME_BYTES)
            return 0;
        *item = (struct item){.parent = parent, .used = true};
        strcpy(item->name, name);
        return place;
    }
    return 0;
}

static struct stat stat_of(struct server *server, fuse_ino_t inode)
{
    const struct item *item = item_at(server, inode);

    return (struct stat){
        .st_ino = inode,
        .st_mode = item->is_directory ? S_IFDIR | 01777 : S_IFREG | (item->mode & 07777),
        .st_nlink = item->is_directory ? 2 : 1,
        .st_blksize = 4096,
    };
}

static struct fuse_entry_param entry_of(struct server *server, fuse_ino_t inode)
{
    bool is_directory = item_at(server, inode)->is_directory;

    return (struct fuse_entry_param){
        .ino = inode,
        .attr = stat_of(server, inode),
        .entry_timeout = is_directory ? NODE_LOCK_ENTRY_VALID_MS / 1000.0 : 0,
        .attr_timeout = is_directory ? NODE_LOCK_ATTR_VALID_MS / 1000.0 : 0,
    };
}

/* Requests */

static void op_init(void *userdata, struct fuse_conn_info *conn)
{
    (void)userdata;
    conn->want = FUSE_CAP_FLOCK_LOCKS | FUSE_CAP_POSIX_LOCKS | FUSE_CAP_ATOMIC_O_TRUNC;
    conn->max_background = LIMIT_MAX_BACKGROUND;
    conn->congestion_threshold = LIMIT_MAX_BACKGROUND;
}

static void op_lookup(fuse_req_t request, fuse_ino_t parent, const char *name)
{
    struct server *server = fuse_req_userdata(request);
    fuse_ino_t inode = find(server, parent, name, false);

    if (!inode || !(item_at(server, inode)->is_directory || item_at(server, inode)->held)) {
        fuse_reply_err(request, ENOENT);
        return;
    }
    struct fuse_entry_param entry = entry_of(server, inode);
    fuse_reply_entry(request, &entry);
}

static void op_getattr(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info *file)
{
    struct server *server = fuse_req_userdata(request);
    struct fuse_entry_param entry = entry_of(server, inode);

    (void)file;
    fuse_reply_attr(request, &entry.attr, entry.attr_timeout);
}

static void op_mkdir(fuse_req_t request, fuse_ino_t parent, const char *name, mode_t mode)
{
    struct server *server = fuse_req_userdata(request);
    fuse_ino_t inode = find(server, parent, name, true);

    (void)mode;
    if (!inode) {
        fuse_reply_err(request, ENOSPC);
        return;
    }
    item_at(server, inode)->is_directory = true;
    struct fuse_entry_param entry = entry_of(server, inode);
    fuse_reply_entry(request, &entry);
}

static void send_reply(const struct reply *reply)
{
    if (reply->entry.ino != 0)
        fuse_reply_create(reply->request, &reply->entry, &reply->file);
    else
        fuse_reply_err(reply->request, 0);
}

static void send_or_hold(struct server *server, const struct reply *reply, bool needs_log)
{
    if (needs_log && server->log >= 0)
        server->held[server->held_count++] = *reply;
    else
        send_reply(reply);
}

static void op_create(fuse_req_t request, fuse_ino_t parent, const char *name, mode_t mode,
                      struct fuse_file_info *file)
{
    struct server *server = fuse_req_userdata(request);
    bool exclusive = (file->flags & O_EXCL) != 0;
    fuse_ino_t inode = find(server, parent, name, true);

    if (!inode) {
        fuse_reply_err(request, ENOSPC);
        return;
    }
    struct item *item = item_at(server, inode);
    item->mode = mode;
    item->held = item->held || exclusive;
    file->fh = 1;
    file->direct_io = 1;
    file->noflush = exclusive;
    struct fuse_entry_param entry = entry_of(server, inode);
    entry.attr_timeout = (exclusive ? NODE_CREATE_ATTR_VALID_MS : NODE_NAME_CACHED_MS) / 1000.0;
    entry.entry_timeout = exclusive ? 0 : entry.attr_timeout;
    send_or_hold(server, &(struct reply){request, entry, *file}, exclusive);
}

static void op_open(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info *file)
{
    (void)inode;
    file->fh = 1;
    file->direct_io = 1;
    fuse_reply_open(request, file);
}

static void op_flush(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info *file)
{
    (void)inode;
    (void)file;
    fuse_reply_err(request, 0);
}

static void op_release(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info *file)
{
    (void)file;
    item_at(fuse_req_userdata(request), inode)->held = false;
    fuse_reply_err(request, 0);
}

static void op_flock(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info *file, int how)
{
    struct server *server = fuse_req_userdata(request);

    (void)file;
    item_at(server, inode)->held = (how & ~LOCK_NB) != LOCK_UN;
    send_or_hold(server, &(struct reply){.request = request}, true);
}

static void op_setlk(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info *file,
                     struct flock *range, int wait)
{
    (void)inode;
    (void)file;
    (void)range;
    (void)wait;
    fuse_reply_err(request, EOPNOTSUPP);
}

static const struct fuse_lowlevel_ops ops = {
    .init = op_init,
    .lookup = op_lookup,
    .getattr = op_getattr,
    .mkdir = op_mkdir,
    .create = op_create,
    .open = op_open,
    .flush = op_flush,
    .release = op_release,
    .flock = op_flock,
    .setlk = op_setlk,
};

/* The session */

/* libfuse 3.14 leaves FUSE_PARALLEL_DIROPS out of its reply to INIT. So this reply is sent first,
 * and the kernel ignores libfuse's. */
static void answer_init(int fd, const struct fuse_in_header *request)
{
    const struct {
        struct fuse_out_header head;
        struct fuse_init_out answer;
    } reply = {
        {.len = sizeof reply, .unique = request->unique},
        {.major = FUSE_KERNEL_VERSION,
         .minor = FUSE_KERNEL_MINOR_VERSION,
         .flags = FUSE_POSIX_LOCKS | FUSE_FLOCK_LOCKS | FUSE_ATOMIC_O_TRUNC | FUSE_PARALLEL_DIROPS,
         .max_background = LIMIT_MAX_BACKGROUND,
         .congestion_threshold = LIMIT_MAX_BACKGROUND}};

    if (request->opcode == FUSE_INIT && write(fd, &reply, sizeof reply) < 0)
        stopped = 1;
}

static void write_log(struct server *server, size_t len)
{
    if (server->log_at + len > LOG_BYTES)
        server->log_at = 0;
    if (pwrite(server->log, zeros, len, (off_t)server->log_at) != (ssize_t)len ||
        fdatasync(server->log) != 0) {
        perror("noop_fuse: the log");
        stopped = 1;
    }
    server->log_at += len;
}

static void send_held(struct server *server)
{
    if (server->held_count)
        write_log(server, server->held_count * RECORD_BYTES);
    for (size_t i = 0; i < server->held_count; i++)
        send_reply(&server->held[i]);
    server->held_count = 0;
}

static void serve(struct server *server, struct fuse_session *session)
{
    struct fuse_buf buffer = {0};
    int fd = fuse_session_fd(session);
    struct epoll_event event = {.events = EPOLLIN};
    int poller = epoll_create1(EPOLL_CLOEXEC);

    if (poller < 0 || epoll_ctl(poller, EPOLL_CTL_ADD, fd, &event) != 0)
        return;
    while (!stopped && !fuse_session_exited(session)) {
        if (epoll_wait(poller, &event, 1, -1) < 0)
            continue;
        int size = -EAGAIN;
        while (server->held_count < HELD_MAX &&
               (size = fuse_session_receive_buf(session, &buffer)) > 0) {
            answer_init(fd, buffer.mem);
            fuse_session_process_buf(session, &buffer);
        }
        send_held(server);
        if (size <= 0 && size != -EAGAIN && size != -EINTR)
            break;
    }
    close(poller);
    free(buffer.mem);
}

/* Mounts and serves. Returns an exit status. */
static int run(struct server *server, struct fuse_session *session, const char *mount)
{
    if (fuse_session_mount(session, mount) != 0)
        return 1;
    int fd = fuse_session_fd(session);
    int status = 1;
    if (fcntl(fd, F_SETFL, O_RDWR | O_NONBLOCK) == 0) {
        serve(server, session);
        status = 0;
    }
    fuse_session_unmount(session);
    return status;
}

int main(int argc, char **argv)
{
    static struct server server;
    char name[] = "noop_fuse";
    char option[] = "-o";
    char options[] = "fsname=noop,subtype=noop,nosuid,nodev,noatime,default_permissions,"
                     "allow_other";
    char *args_list[] = {name, option, options, NULL};
    struct fuse_args args = FUSE_ARGS_INIT(3, args_list);
    struct sigaction action = {.sa_handler = on_signal};

    if (argc != 2 && argc != 3) {
        fprintf(stderr, "Usage: noop_fuse MOUNT [LOG]\n");
        return 2;
    }
    server.log = argc == 3 ? open(argv[2], O_WRONLY | O_CREAT | O_CLOEXEC, 0600) : -1;
    /* Write the whole log once, so that later writes need not allocate blocks. */
    for (size_t len = 0; argc == 3 && len < LOG_BYTES && !stopped; len += sizeof zeros)
        write_log(&server, sizeof zeros);
    if (stopped)
        return 1;
    server.items[FUSE_ROOT_ID] = (struct item){.used = true, .is_directory = true};
    sigaction(SIGTERM, &action, NULL);
    sigaction(SIGINT, &action, NULL);
    struct fuse_session *session = fuse_session_new(&args, &ops, sizeof ops, &server);
    int status = 1;
    if (session) {
        status = run(&server, session, argv[1]);
        fuse_session_destroy(session);
    }
    fuse_opt_free_args(&args);
    return status;
}

/*
 * Tests the FUSE I/O layer on a real mount. The handler leaves some requests unanswered, so that
 * they keep their request slots. The tests check which requests fail when no slot is left, and
 * which still get through.
 */
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>
#include <uv.h>

#include "fs/io/mount/fuse_internal.h"
#include "fs/io/mount/process.h"
#include "tests/lib/privileges.h"
#include "tests/lib/tap.h"

enum {
    SLOTS = 32,
    WAITS = SLOTS - SLOTS / 16, /* what waits leaves some room */
    FILE_INODE = 2,
    TIMEOUT_S = 60,
    USER = 1000,
    OF_USER = WAITS / 2, /* one greedy user gets as many as are left over */
};

/* What the child and the handler tell each other. */
struct shared {
    int waiting; /* blocked flock calls that the handler has */
    int flushes;
    int releases;
    int error_of_wait;
    int error_of_unlock;
    int error_of_stat;
    int error_of_close;
    int flushed_by_close;
    int error_afterwards;
    int error_of_mkdir;
};

struct world {
    struct fuse_io *io;
    uv_loop_t loop;
    uv_signal_t child_ended;
    uint64_t handles;
    uint64_t forgotten; /* inode of the last FORGET */
    int refused;        /* number of requests refused because of a user's quota */
    bool gone_wanted;
    struct shared *shared;
    char mount[64];
    char file[80];
    char directory[80];
};

static void answer(struct world *world, uint32_t slot, struct node_reply reply)
{
    reply.slot = slot;
    if (slot != NODE_NO_SLOT)
        fuse_io_reply(world->io, &reply);
}

static void on_request(struct world *world, const struct node_request *request)
{
    struct node_reply reply = {.type = NODE_REPLY_DONE};
    bool root = request->inode == NODE_ROOT_INODE && request->op != NODE_OP_LOOKUP;
    reply.attr = (struct node_attr){.ino = root ? 1 : FILE_INODE,
                                    .type = root ? NODE_DIRECTORY : NODE_FILE,
                                    .mode = root ? 0755 : 0666,
                                    .nlink = 1,
                                    .size = (uint64_t)world->shared->waiting};
    switch (request->op) {
    case NODE_OP_LOOKUP:
        reply.type = NODE_REPLY_ENTRY;
        reply.inode = FILE_INODE;
        if (request->name.data[0] == 'd')
            reply = (struct node_reply){.type = NODE_REPLY_ERROR, .error = -ENOENT};
        break;
    case NODE_OP_GETATTR:
        reply.type = NODE_REPLY_ATTR;
        break;
    case NODE_OP_OPEN:
        reply.type = NODE_REPLY_OPENED;
        reply.handle = ++world->handles;
        break;
    case NODE_OP_FLOCK:
        if (request->flock.wait) {
            world->shared->waiting++;
            return;
        }
        break;
    case NODE_OP_READ:
        return; /* it waits, too */
    case NODE_OP_FLUSH:
        world->shared->flushes++;
        break;
    case NODE_OP_RELEASE:
        world->shared->releases++;
        break;
    case NODE_OP_MKDIR:
        /* Ends the connection, so that the caller gets an error and the reply is lost. */
        world->gone_wanted = true;
        umount2(world->mount, MNT_FORCE);
        reply.type = NODE_REPLY_ENTRY;
        reply.inode = FILE_INODE + 1;
        break;
    default:
        reply = (struct node_reply){.type = NODE_REPLY_ERROR, .error = -EIO};
    }
    answer(world, request->slot, reply);
}

static void on_event(void *context, struct node_event *event)
{
    if (event->type == NODE_EVENT_REQUEST)
        on_request(context, &event->request);
    else if (event->type == NODE_EVENT_FORGET)
        ((struct world *)context)->forgotten = event->forget.inode;
    else if (event->type == NODE_EVENT_REFUSED && event->refused.what == NODE_REQUESTS &&
             event->refused.account == USER && event->refused.used == OF_USER)
        ((struct world *)context)->refused++;
    else if (event->type == NODE_EVENT_INTERRUPT)
        answer(context, event->interrupt.slot,
               (struct node_reply){.type = NODE_REPLY_ERROR, .error = -EINTR});
}

static void on_turn_end(void *context)
{
    (void)context;
}

static struct node_needs on_needs(void *context, const struct node_request *request)
{
    (void)context;
    return (struct node_needs){.slot_for_flush = request->op == NODE_OP_FLUSH};
}

static void on_gone(void *context, int error)
{
    const struct world *world = context;
    if (!world->gone_wanted)
        tap_ok(false, "the mount is there: %d", error);
}

static void on_child_ended(uv_signal_t *handle, int number)
{
    (void)number;
    uv_stop(handle->loop);
}

/* In the child */

static void *wait_for_lock(void *argument)
{
    flock(*(int *)argument, LOCK_EX);
    return NULL;
}

static void *wait_for_data(void *argument)
{
    char byte;
    if (pread(*(int *)argument, &byte, 1, 0) < 0)
        return NULL;
    return argument;
}

static int error_of(int result)
{
    return result < 0 ? errno : 0;
}

static long stat_size(int fd)
{
    struct stat stat;
    return fstat(fd, &stat) ? -errno : stat.st_size;
}

static void fill_slots(const struct world *world)
{
    struct shared *shared = world->shared;
    int fd = open(world->file, O_RDWR);
    int other = open(world->file, O_RDWR);
    pthread_t thread;
    alarm(TIMEOUT_S);
    for (int i = 0; i < WAITS; i++)
        pthread_create(&thread, NULL, wait_for_lock, &fd);
    while (stat_size(fd) != WAITS)
        sched_yield();
    shared->error_of_wait = error_of(flock(fd, LOCK_EX));
    shared->error_of_unlock = error_of(flock(fd, LOCK_UN));
    for (int i = 0; i < SLOTS - WAITS; i++)
        pthread_create(&thread, NULL, wait_for_data, &fd);
    long looked;
    while ((looked = stat_size(fd)) == WAITS)
        sched_yield();
    shared->error_of_stat = (int)-looked;
    shared->error_of_close = error_of(close(other));
    shared->flushed_by_close = shared->flushes;
    while (*(volatile int *)&shared->releases == 0)
        sched_yield();
    _exit(0); /* which interrupts the threads */
}

static void unlock_afterwards(const struct world *world)
{
    int fd = open(world->file, O_RDWR);
    alarm(TIMEOUT_S);
    world->shared->error_afterwards = fd < 0 ? errno : error_of(flock(fd, LOCK_UN));
    _exit(0);
}

static bool in_child(struct world *world, void (*act)(const struct world *world))
{
    int status;
    uv_signal_start(&world->child_ended, on_child_ended, SIGCHLD);
    pid_t child = fork();
    if (child == 0)
        act(world);
    while (waitpid(child, &status, WNOHANG) == 0)
        uv_run(&world->loop, UV_RUN_DEFAULT);
    return WIFEXITED(status) && WEXITSTATUS(status) == 0;
}

static void test_slots(struct world *world)
{
    struct shared *shared = world->shared;
    tap_ok(in_child(world, fill_slots), "a process makes %d requests at once", SLOTS);
    tap_equal(shared->waiting, WAITS, "%d of %d slots are for waiting", WAITS, SLOTS);
    tap_equal(shared->error_of_wait, ENOLCK, "one waiting request too many: ENOLCK");
    tap_equal(shared->error_of_unlock, 0, "an unlock finds room");
    tap_equal(shared->error_of_stat, ENOLCK, "a read request gets ENOLCK when all slots are taken");
    tap_equal(shared->error_of_close, 0, "close() succeeds when all slots are taken");
    tap_equal(shared->flushed_by_close, 1, "FLUSH arrives when all slots are taken");
    tap_ok(shared->releases >= 1, "RELEASE arrives when all slots are taken");
    tap_ok(in_child(world, unlock_afterwards), "a later process makes a request");
    tap_equal(shared->error_afterwards, 0, "the later request finds a slot");
}

static void fill_quota(const struct world *world)
{
    struct shared *shared = world->shared;
    int fd = open(world->file, O_RDWR);
    int of_root = open(world->file, O_RDWR);
    pthread_t thread;
    alarm(TIMEOUT_S);
    shared->waiting = 0;
    /* Of this thread alone: to the kernel it is another user from now on. */
    if (syscall(SYS_setresuid, USER, USER, 0) != 0)
        _exit(1);
    for (int i = 0; i < OF_USER; i++)
        pthread_create(&thread, NULL, wait_for_lock, &fd);
    while (*(volatile int *)&shared->waiting < OF_USER)
        sched_yield();
    shared->error_of_wait = error_of(flock(fd, LOCK_EX));
    shared->error_of_stat = (int)-stat_size(fd);
    shared->error_of_unlock = error_of(flock(fd, LOCK_UN));
    if (syscall(SYS_setresuid, 0, 0, 0) != 0)
        _exit(1);
    shared->error_afterwards = (int)-stat_size(of_root);
    _exit(0);
}

/* One user cannot take all slots from the others. */
static void test_user_quota(struct world *world)
{
    struct shared *shared = world->shared;
    tap_ok(in_child(world, fill_quota), "a user fills the quota of slots");
    tap_equal(shared->waiting, OF_USER, "one user gets %d of %d slots", OF_USER, SLOTS);
    tap_equal(shared->error_of_wait, ENOLCK, "a wait beyond the user's quota: ENOLCK");
    tap_equal(shared->error_of_stat, ENOLCK, "a read request beyond the user's quota: ENOLCK");
    tap_equal(world->refused, 2, "the node is notified of both refusals");
    tap_equal(shared->error_of_unlock, 0, "a user at the quota can unlock");
    tap_ok(shared->error_afterwards <= 0, "root has room beside a user at the quota");
}

static void make_directory(const struct world *world)
{
    alarm(TIMEOUT_S);
    world->shared->error_of_mkdir = error_of(mkdir(world->directory, 0700));
    _exit(0);
}

/* The inode of a mkdir whose caller will never know is given back. The mount is gone then. */
static void test_answer_to_nobody(struct world *world)
{
    tap_ok(in_child(world, make_directory), "a process calls mkdir, whose reply is lost");
    tap_ok(world->shared->error_of_mkdir != 0, "the mkdir fails: errno %d",
           world->shared->error_of_mkdir);
    for (int i = 0; i < 100 && world->forgotten != FILE_INODE + 1; i++)
        uv_run(&world->loop, UV_RUN_NOWAIT);
    tap_equal((long long)world->forgotten, FILE_INODE + 1, "the inode is forgotten");
}

/* Returns the error that a new worker would get if it tried to take over now. */
static int error_of_successor(const struct shared_file *file)
{
    int status = 0;
    const pid_t child = fork();
    if (child == 0) {
        struct shared_file next;
        const int error = shared_file_open(&next, file->fd);
        _exit(error ? -error : -shared_file_begin(&next));
    }
    waitpid(child, &status, 0);
    return WEXITSTATUS(status);
}

static volatile sig_atomic_t signals;

static void count_signal(int number)
{
    (void)number;
    signals++;
}

/* A step makes a signal, a reply for which the kernel has no use, and another signal. */
static void test_held_replies(struct fuse_io *io, const struct shared_file *file)
{
    static char reply[LIMIT_HELD_REPLIES_BYTES];
    const struct sigaction action = {.sa_handler = count_signal};
    struct process self;
    assert(file->header);
    sigaction(SIGUSR1, &action, NULL);
    process_identify((uint32_t)getpid(), &self);
    for (int beyond = 0; beyond < 2; beyond++) {
        signals = 0;
        fuse_io_signal(io, &self, SIGUSR1, 0);
        const size_t len = sizeof reply - 3 * file->header->output_len + (size_t)beyond;
        fuse_io__write(io, &(struct iovec){reply, len}, 1, FUSE_NO_SLOT);
        fuse_io_signal(io, &self, SIGUSR1, 0);
        tap_equal(signals, beyond, "%s",
                  beyond ? "held replies are sent early if they exceed the limit"
                         : "replies up to the limit wait for the commit");
        tap_equal(error_of_successor(file) == EBADMSG, beyond, "the shared file is %s",
                  beyond ? "invalid meanwhile" : "valid");
        fuse_io_commit(io);
        tap_equal(signals, 2, "each held signal is sent once after the commit");
        tap_equal(error_of_successor(file), EBUSY,
                  "only the lock keeps a second worker out after the commit");
    }
}

int main(void)
{
    static const struct fuse_io_handler handler = {
        .event = on_event,
        .turn_end = on_turn_end,
        .needs = on_needs,
        .gone = on_gone,
    };
    struct world world = {.mount = "/tmp/lockfs-edge.XXXXXX"};
    char message[256];
    if (skips_without_fuse("the FUSE I/O layer"))
        return tap_done();
    world.shared =
        mmap(NULL, sizeof *world.shared, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (world.shared == MAP_FAILED || mkdtemp(world.mount) == NULL)
        return 1;
    snprintf(world.file, sizeof world.file, "%s/f", world.mount);
    snprintf(world.directory, sizeof world.directory, "%s/d", world.mount);
    uv_loop_init(&world.loop);
    uv_signal_init(&world.loop, &world.child_ended);
    world.child_ended.data = &world;
    struct fuse_io_options options = {.mount_point = world.mount,
                                      .allow_other = true,
                                      .requests_max = SLOTS,
                                      .handle_slots = 1000,
                                      .init_timeout_ms = 10000};
    int error =
        fuse_io_mount(&world.io, &world.loop, &options, &handler, &world, message, sizeof message);
    if (tap_ok(!error, "the filesystem is mounted%s%s", error ? ": " : "", error ? message : "")) {
        test_slots(&world);
        test_user_quota(&world);
        test_answer_to_nobody(&world);
        fuse_io_unmount(world.io);
    }
    struct shared_file file = {.header = NULL};
    if (tap_ok(fuse_io_mount(&world.io, &world.loop, &options, &handler, &world, message,
                             sizeof message) == 0 &&
                   shared_file_create(&file) == 0 && fuse_io_share(world.io, &file) == 0,
               "the filesystem is mounted with a shared file")) {
        test_held_replies(world.io, &file);
        fuse_io_unmount(world.io);
    }
    shared_file_close(&file);
    uv_close((uv_handle_t *)&world.child_ended, NULL);
    uv_run(&world.loop, UV_RUN_DEFAULT);
    tap_equal(uv_loop_close(&world.loop), 0, "nothing is left in the loop");
    tap_equal(rmdir(world.mount), 0, "nothing is left on the mount point");
    munmap(world.shared, sizeof *world.shared);
    return tap_done();
}

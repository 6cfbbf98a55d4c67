/*
 * The flock blocker process. The kernel would grant flock(2) on a directory locally, without
 * excluding other nodes. This process prevents that by holding its own flock, a blocking flock, on
 * every directory that the worker reports as open. A twin process shares its descriptor table, so
 * the locks survive if one of the two is killed.
 *
 * Opening a directory sends FUSE requests to the worker. To avoid deadlock, the blocker has no
 * descriptor of /dev/fuse, and the worker never blocks on the blocker.
 */
#include "flock_blocker.h"

#include <assert.h>
#include <errno.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/fsuid.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/wait.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "fs/base/limits.h"
#include "fs/io/os/clock.h"
#include "fs/io/os/compat.h"
#include "fs/io/os/service.h"
#include "fs/io/proc/ability.h"
#include "fs/io/proc/proc.h"

enum {
    /* The descriptors below FIRST_FLOCK are always kept open, so that a worker can connect even
     * when the descriptor table is full. While unused, they are duplicates of the listener. */
    LISTENER = STDIN_FILENO,
    WORKER = STDERR_FILENO + 1,
    CALLER,
    FIRST_FLOCK,
    /* The number of descriptors that a search of /proc needs at once. */
    PROC_DESCRIPTORS = 2,
    DESCRIPTORS = 2 * LIMIT_HANDLES,
    /* The number of handles that can be tracked. It exceeds the size of any worker's table of open
     * files. */
    HANDLE_SLOTS = 1 << 20,
    /* The file handle type that the kernel uses for a FUSE node ID and its generation. */
    FILEID_INO64_GEN = 0x81,
};

static_assert(LIMIT_HANDLES + LIMIT_PENDING_ENTRIES < HANDLE_SLOTS, "each handle has a row");

/* The table of blocking flocks, indexed by descriptor. It is in memory shared with the twin. */
struct flocks {
    int end;                      /* one more than the highest descriptor ever used for a lock */
    uint64_t inodes[DESCRIPTORS]; /* the locked directory; 0 if the descriptor holds no lock */
};

/* Where this process's working directory is: outside lockfs, in a detached clone of the mount, or
 * in the mount itself. */
enum place { PLACE_OUTSIDE, PLACE_COPY, PLACE_MOUNT };

struct blocker {
    dev_t device;
    const char *mount_point;
    struct flocks *flocks;
    int flocks_max; /* descriptors from this number up are reserved for reading /proc */
    unsigned count; /* number of blocking flocks */
    uint32_t users[DESCRIPTORS];       /* for each blocking flock, how many handles need it */
    int flock_of_handle[HANDLE_SLOTS]; /* descriptor of each handle's blocking flock, or 0 */
    uint32_t handles_end;
    bool has_worker;
    pid_t twin; /* PID of the twin process; -1 if there is none */
    bool opens_by_path;
    enum place place;
    uint64_t due_ms;                         /* when tick() should next run */
    uint32_t waiters[LIMIT_BLOCKER_WAITERS]; /* waiting PIDs already reported to the worker */
    size_t waiters_count;
    /* The /proc/PID/fd path at which an open directory of the mount was last found, or empty.
     * is_needed() checks it before searching all of /proc again. */
    char last_found[PROC_PATH_BYTES];
    uint32_t opaque; /* PID of a process whose descriptors /proc hides from us, or 0 */
};

/* Taking and releasing blocking flocks */

static bool is_directory_of_mount(const struct blocker *self, int at, const char *path)
{
    struct sys_statx status;

    return sys_statx(at, path, AT_STATX_DONT_SYNC | AT_EMPTY_PATH, STATX_TYPE, &status) == 0 &&
           S_ISDIR(status.stx_mode) &&
           makedev(status.stx_dev_major, status.stx_dev_minor) == self->device;
}

/* Returns a descriptor of a detached clone of the mount, or -1. An unprivileged user can clone a
 * mount only inside a new user namespace. A child process makes the clone, because this process
 * must stay outside that namespace in order to read /proc. */
static int copy_without_privilege(const struct blocker *self)
{
    char path[PROC_PATH_BYTES];
    int status = 0;
    const pid_t parent = getpid();
    const pid_t child = fork();

    if (child == 0) {
        if (prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 && getppid() == parent &&
            unshare(CLONE_NEWUSER | CLONE_NEWNS) == 0 &&
            fchdir(sys_open_tree(AT_FDCWD, self->mount_point, OPEN_TREE_CLONE)) == 0)
            raise(SIGSTOP);
        _exit(0);
    }
    if (child < 0 || waitpid(child, &status, WUNTRACED) != child || !WIFSTOPPED(status))
        return -1;
    snprintf(path, sizeof path, "/proc/%d/cwd", (int)child);
    const int copy = open(path, O_PATH);
    kill(child, SIGKILL);
    waitpid(child, NULL, 0);
    return copy;
}

/* Changes into a detached clone of the mount, so that the directories opened here never make
 * umount(8) fail. An ordinary user without user namespaces has to use the mount itself. Returns 0
 * or a positive errno. */
static int enter_mount(struct blocker *self)
{
    if (self->place != PLACE_OUTSIDE)
        return 0;
    if (!self->opens_by_path) {
        /* Switch to the GID by which the worker recognizes the flock blocker's requests. Otherwise
         * the worker would delay our open(2) until we had locked the directory, which would
         * deadlock. */
        setfsgid(FLOCK_BLOCKER_GID);
        if ((uint32_t)setfsgid(FLOCK_BLOCKER_GID) != FLOCK_BLOCKER_GID)
            return EPERM;
    }
    int root = sys_open_tree(AT_FDCWD, self->mount_point, OPEN_TREE_CLONE);
    if (root < 0 && self->opens_by_path)
        root = copy_without_privilege(self);
    const enum place place = root < 0 ? PLACE_MOUNT : PLACE_COPY;
    if (root < 0 && self->opens_by_path)
        root = open(self->mount_point, O_PATH);
    if (root < 0)
        return errno == ENOENT || errno == EINVAL ? ENODEV : errno;
    const int error = !is_directory_of_mount(self, root, "") ? ENODEV : fchdir(root) ? errno : 0;
    close(root);
    self->place = error ? PLACE_OUTSIDE : place;
    self->due_ms = MIN(self->due_ms, clock_ms() + LIMIT_BLOCKER_LINGER_MS);
    return error;
}

/* Moves the working directory out of the mount. A working directory in the mount's clone would keep
 * the FUSE connection alive, and the daemon would not notice an unmount. */
static void leave_mount(struct blocker *self)
{
    if (chdir("/") == 0)
        self->place = PLACE_OUTSIDE;
}

enum { HANDLE_BYTES = 3 * sizeof(uint32_t) };

union inode_name {
    struct file_handle handle;
    char room[sizeof(struct file_handle) + HANDLE_BYTES];
};

static void name_inode(uint64_t inode, union inode_name *ret_name)
{
    const uint32_t words[] = {(uint32_t)(inode >> 32), (uint32_t)inode, 0};

    ret_name->handle.handle_bytes = HANDLE_BYTES;
    ret_name->handle.handle_type = FILEID_INO64_GEN;
    memcpy(ret_name->room + sizeof ret_name->handle, words, HANDLE_BYTES);
}

/* Opens the directory `inode`, by file handle or, if unprivileged, by `path`. Returns a descriptor
 * or a negative errno. */
static int open_inode(const struct blocker *self, uint64_t inode, const char *path)
{
    union inode_name wanted;
    union inode_name found = {.handle.handle_bytes = HANDLE_BYTES};
    int mount_id;

    name_inode(inode, &wanted);
    const int fd = self->opens_by_path
                       ? open(path, O_RDONLY | FLOCK_BLOCKER_FLAGS)
                       : open_by_handle_at(AT_FDCWD, &wanted.handle, O_RDONLY | O_DIRECTORY);
    if (fd < 0)
        return errno == ENOTDIR || errno == ELOOP ? -ESTALE : -errno;
    if (!self->opens_by_path ||
        (is_directory_of_mount(self, fd, "") &&
         name_to_handle_at(fd, "", &found.handle, &mount_id, AT_EMPTY_PATH) == 0 &&
         memcmp(found.room, wanted.room, sizeof found.room) == 0))
        return fd;
    close(fd);
    /* The path now leads elsewhere, so the directory was renamed. ESTALE makes the kernel resolve
     * the original caller's path again. */
    return -ESTALE;
}

/* Returns the descriptor of the directory's blocking flock, taking the lock if necessary, or a
 * negative errno. */
static int take_flock(struct blocker *self, uint64_t inode, const char *path)
{
    struct flocks *flocks = self->flocks;

    for (int fd = FIRST_FLOCK; fd < flocks->end; fd++)
        if (flocks->inodes[fd] == inode)
            return fd;
    int error = enter_mount(self);
    if (error)
        return -error;
    const int fd = open_inode(self, inode, path);
    if (self->place == PLACE_MOUNT)
        leave_mount(self);
    if (fd < 0)
        return fd;
    error = fd >= self->flocks_max ? EMFILE : flock(fd, LOCK_EX | LOCK_NB) ? errno : 0;
    if (error) {
        close(fd);
        return -error;
    }
    flocks->end = MAX(flocks->end, fd + 1);
    flocks->inodes[fd] = inode;
    if (self->count++ == 0)
        self->due_ms = clock_ms() + LIMIT_BLOCKER_FIRST_POLL_MS;
    return fd;
}

static void drop_if_unused(struct blocker *self, int fd)
{
    if (!self->flocks->inodes[fd] || self->users[fd])
        return;
    self->flocks->inodes[fd] = 0;
    /* Unlock explicitly, since a reader of /proc can delay the effect of close(2). */
    flock(fd, LOCK_UN);
    close(fd);
    if (--self->count == 0)
        self->due_ms = clock_ms() + LIMIT_BLOCKER_LINGER_MS;
}

/* Records that the handle with index `row` now needs the blocking flock `fd` (0 if the handle was
 * closed). The handle's previous blocking flock is released, unless it is still needed. */
static void set_flock_of_handle(struct blocker *self, uint32_t row, int fd)
{
    const int before = self->flock_of_handle[row];

    self->flock_of_handle[row] = fd;
    self->handles_end = MAX(self->handles_end, row + 1);
    if (fd)
        self->users[fd]++;
    if (before) {
        self->users[before]--;
        drop_if_unused(self, before);
    }
}

/* The connection to the worker */

static void hang_up(struct blocker *self)
{
    dup2(LISTENER, WORKER);
    self->has_worker = false;
    self->due_ms = 0;
}

/* Accepts a connection from a new worker. All blocking flocks are kept until that worker has listed
 * its open directories. */
static void accept_worker(struct blocker *self)
{
    struct ucred peer;
    socklen_t len = sizeof peer;

    close(CALLER);
    if (accept(LISTENER, NULL, NULL) == CALLER &&
        getsockopt(CALLER, SOL_SOCKET, SO_PEERCRED, &peer, &len) == 0 && peer.uid == geteuid()) {
        dup2(CALLER, WORKER);
        self->has_worker = true;
        memset(self->users, 0, (size_t)self->flocks->end * sizeof *self->users);
        memset(self->flock_of_handle, 0, self->handles_end * sizeof *self->flock_of_handle);
    }
    dup2(LISTENER, CALLER);
}

static void serve(struct blocker *self)
{
    struct blocker_packet packet = {.path = ""};
    const ssize_t len = recv(WORKER, &packet, sizeof packet - 1, 0);
    struct blocker_message message = packet.message;

    if (len < (ssize_t)sizeof message || (uint32_t)message.handle >= HANDLE_SLOTS) {
        hang_up(self);
    } else if (message.type == BLOCKER_LOCK) {
        self->opens_by_path = packet.path[0] != '\0';
        const int fd = take_flock(self, message.inode, packet.path);
        set_flock_of_handle(self, (uint32_t)message.handle, MAX(fd, 0));
        message.error = MAX(-fd, 0);
        send(WORKER, &message, sizeof message, MSG_NOSIGNAL);
    } else if (message.type == BLOCKER_RELEASE) {
        set_flock_of_handle(self, (uint32_t)message.handle, 0);
    } else if (message.type == BLOCKER_LISTED) {
        for (int fd = FIRST_FLOCK; fd < self->flocks->end; fd++)
            drop_if_unused(self, fd);
    }
}

static void report_new_waiters(struct blocker *self)
{
    uint32_t waiters[LIMIT_BLOCKER_WAITERS];
    const size_t count =
        proc_flock_waiters(self->device, LIMIT_BLOCKER_LOCK_LINES, waiters, LIMIT_BLOCKER_WAITERS);

    for (size_t i = 0; i < count; i++) {
        const struct blocker_message message = {.type = BLOCKER_WAITER, .pid = waiters[i]};
        size_t known = 0;
        while (known < self->waiters_count && self->waiters[known] != waiters[i])
            known++;
        if (known == self->waiters_count)
            send(WORKER, &message, sizeof message, MSG_NOSIGNAL);
    }
    memcpy(self->waiters, waiters, count * sizeof *waiters);
    self->waiters_count = count;
}

/* Deciding whether to keep running when there is no worker */

/* Whether a process belongs to our user but cannot be inspected. If a process is not dumpable,
 * /proc hides its descriptors even from its own user. */
static bool is_own_but_opaque(uint32_t pid)
{
    char target[PATH_MAX];

    return geteuid() != 0 && kill((pid_t)pid, 0) == 0 && !proc_read_link(pid, "cwd", target) &&
           errno == EACCES && proc_runs(pid);
}

/* Whether a descriptor refers to a directory of the mount. If so, its /proc path is remembered for
 * the next check. */
static bool is_open_directory(void *context, uint32_t pid, const char *name)
{
    struct blocker *self = context;

    proc_path(pid, name, self->last_found);
    if (!is_directory_of_mount(self, AT_FDCWD, self->last_found))
        self->last_found[0] = '\0';
    return self->last_found[0] != '\0';
}

/* Whether any process may have a directory of the mount open. An ordinary user's mount is
 * accessible only to that user, so it does not matter that other users' processes cannot be
 * inspected. */
static bool may_have_open_directory(struct blocker *self)
{
    const bool can_tell = geteuid() == 0 ? ability_sees_all() : !ability_is_under_hidepid();
    DIR *processes = can_tell ? opendir("/proc") : NULL;
    uint32_t pid;

    if (!processes)
        return true;
    while (proc_next(processes, &pid)) {
        if ((pid_t)pid == getpid() || (pid_t)pid == self->twin)
            continue;
        if (is_own_but_opaque(pid))
            self->opaque = pid;
        if (self->opaque || proc_has_descriptor(pid, SIZE_MAX, is_open_directory, self)) {
            closedir(processes);
            return true;
        }
    }
    return false;
}

static bool is_needed(struct blocker *self)
{
    uint32_t waiter;
    int fd = FIRST_FLOCK;

    if (self->count == 0)
        return false;
    while (!self->flocks->inodes[fd])
        fd++;
    /* Wait until a new worker is serving or the mount is gone, by sending a dummy FUSE request. The
     * previous worker may have left an OPENDIR reply for the next worker to send, and the search
     * below cannot see that open directory until then. */
    fgetxattr(fd, "security.blocker", NULL, 0);
    if (self->last_found[0] && is_directory_of_mount(self, AT_FDCWD, self->last_found))
        return true;
    if (self->opaque && is_own_but_opaque(self->opaque))
        return true;
    self->opaque = 0;
    /* Search twice, because one search can miss a descriptor that is moving between processes. */
    for (int search = 0; search < 2; search++)
        if (may_have_open_directory(self))
            return true;
    return proc_flock_waiters(self->device, SIZE_MAX, &waiter, 1);
}

/* The twin process */

static pid_t fork_with_same_descriptors(void)
{
#ifdef __s390__
    return (pid_t)syscall(SYS_clone, 0, CLONE_FILES | SIGCHLD, 0, 0, 0);
#else
    return (pid_t)syscall(SYS_clone, CLONE_FILES | SIGCHLD, 0, 0, 0, 0);
#endif
}

/* Makes this process the active blocker, rather than the waiting twin. The previous blocker may
 * have died at any point, so this closes all descriptors that are not recorded as blocking flocks,
 * and disconnects from the worker. The worker then reconnects and lists its open directories
 * again. */
static void take_charge(struct blocker *self)
{
    close_from(self->flocks->end);
    self->count = 0;
    for (int fd = FIRST_FLOCK; fd < self->flocks->end; fd++) {
        if (self->flocks->inodes[fd])
            self->count++;
        else
            close(fd);
    }
    dup2(LISTENER, CALLER);
    hang_up(self);
}

/* Starts a twin if there is none. In the parent this returns immediately. In the twin it returns
 * only after the parent has died and the twin has started a twin of its own. */
static void keep_twin(struct blocker *self)
{
    sigset_t death;

    if (self->twin > 0 && waitpid(self->twin, NULL, WNOHANG) == 0)
        return;
    sigemptyset(&death);
    sigaddset(&death, SIGUSR1);
    for (pid_t parent = getpid(); (self->twin = fork_with_same_descriptors()) == 0;
         parent = getpid()) {
        leave_mount(self);
        prctl(PR_SET_PDEATHSIG, SIGUSR1);
        while (getppid() == parent)
            sigwaitinfo(&death, NULL);
        take_charge(self);
    }
}

/* The main loop */

static bool worker_connects(void)
{
    return poll(&(struct pollfd){.fd = LISTENER, .events = POLLIN}, 1, 0) > 0;
}

static void tick(struct blocker *self)
{
    if (!self->has_worker && !is_needed(self) && !worker_connects()) {
        if (self->twin > 0 && kill(self->twin, SIGKILL) == 0)
            waitpid(self->twin, NULL, 0);
        _exit(0);
    }
    if (self->count == 0)
        leave_mount(self);
    else if (self->has_worker)
        report_new_waiters(self);
    self->due_ms =
        clock_ms() + (self->has_worker ? LIMIT_BLOCKER_POLL_MS : LIMIT_BLOCKER_ORPHAN_MS);
}

static void turn(struct blocker *self)
{
    struct pollfd sources[] = {{.fd = self->has_worker ? WORKER : -1, .events = POLLIN},
                               {.fd = LISTENER, .events = POLLIN}};
    const uint64_t now_ms = clock_ms();
    const uint64_t wait_ms = MAX(self->due_ms, now_ms) - now_ms;
    const struct timespec timeout = {(time_t)(wait_ms / 1000), (long)(wait_ms % 1000 * 1000000)};
    sigset_t all_but_child;

    sigfillset(&all_but_child);
    sigdelset(&all_but_child, SIGCHLD);
    ppoll(sources, 2, &timeout, &all_but_child);
    if (sources[0].revents)
        serve(self);
    if (sources[1].revents)
        accept_worker(self);
    if (clock_ms() >= self->due_ms)
        tick(self);
}

static void only_wake(int number)
{
    (void)number;
}

/* Raises the limit on open descriptors to DESCRIPTORS, or as far as permitted. Returns the new
 * limit, which is at most DESCRIPTORS. */
static int raise_descriptor_limit(void)
{
    struct rlimit limit = {DESCRIPTORS, DESCRIPTORS};

    if (setrlimit(RLIMIT_NOFILE, &limit) != 0 && getrlimit(RLIMIT_NOFILE, &limit) == 0) {
        limit.rlim_cur = limit.rlim_max;
        setrlimit(RLIMIT_NOFILE, &limit);
    }
    return (int)MIN(limit.rlim_cur, DESCRIPTORS);
}

void flock_blocker_run(const char *variable)
{
    struct blocker *self = calloc(1, sizeof *self);
    char *rest;

    if (!self)
        _exit(1);
    self->device = (dev_t)strtoull(variable, &rest, 10);
    self->mount_point = rest + (*rest == ' ');
    self->flocks =
        mmap(NULL, sizeof *self->flocks, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (self->flocks == MAP_FAILED)
        _exit(1);
    self->flocks->end = FIRST_FLOCK;
    service_name_survivor(FLOCK_BLOCKER_NAME);
    sigaction(SIGCHLD, &(struct sigaction){.sa_handler = only_wake}, NULL);
    self->flocks_max = raise_descriptor_limit() - PROC_DESCRIPTORS;
    leave_mount(self);
    take_charge(self);
    for (;;) {
        keep_twin(self);
        turn(self);
    }
}

/*
 * Installs and removes the guard, which makes locking in the mount point fail while lockfsd is not
 * running. For root, the guard is a dead mount underneath lockfs plus the immutable flag on the
 * directory. An ordinary user instead "closes" the directory by removing all its permissions.
 */
#include "guard.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "closed_directory.h"
#include "dead_mount.h"
#include "fs/io/os/compat.h"
#include "fs/io/os/logging.h"
#include "fs/io/os/mounts.h"
#include "fs/io/os/privilege.h"

/* If an existing lockfs mount does not answer in this time, its daemon is assumed to be alive but
 * stuck. */
#define PROBE_TIMEOUT_MS 3000
#define PROBE_KILL_MS    1000

/* How long to wait for another lockfsd that works on the same guard. */
#define LOCK_TIMEOUT_MS 1000

/* This mode bit on the underlying directory marks a guard that was installed before the machine had
 * a cluster. The bit survives a reboot, and Linux ignores it on directories. */
#define MODE_EARLY S_ISUID

static int read_stack(const char *path, struct mount_stack *ret_stack, char *message,
                      size_t message_size)
{
    int error = mounts_on(path, ret_stack);

    if (error != 0)
        return describe_error(message, message_size, error,
                              "%s: cannot tell what is mounted there: %s", path, strerror(-error));
    return 0;
}

/* Finds the real path of the mount point, and what is mounted there. */
static int resolve(const char *mount_point, char *ret_path, struct mount_stack *ret_stack,
                   char *message, size_t message_size)
{
    int error = mounts_resolve(mount_point, ret_path);

    if (error == -ENOENT)
        return describe_error(message, message_size, error,
                              "%s: no such directory: create it first", mount_point);
    if (error != 0)
        return describe_error(message, message_size, error, "%s: cannot be a mount point: %s",
                              mount_point, strerror(-error));
    if (strcmp(ret_path, "/") == 0)
        return describe_error(message, message_size, -EBUSY,
                              "%s: the root directory cannot be a mount point", mount_point);
    return read_stack(ret_path, ret_stack, message, message_size);
}

static bool is_guard(const struct mount_entry *entry)
{
    return (strcmp(entry->type, "fuse") == 0 || strcmp(entry->type, "tmpfs") == 0) &&
           strcmp(entry->source, GUARD_SOURCE) == 0;
}

static bool is_lockfs(const struct mount_entry *entry)
{
    return strcmp(entry->type, GUARD_LOCKFS_TYPE) == 0;
}

/* Stats the path, bypassing the kernel's attribute cache. Returns 0 or a positive errno. */
static int ask(const char *path)
{
    struct sys_statx status;

    if (sys_statx(AT_FDCWD, path, AT_STATX_FORCE_SYNC, STATX_BASIC_STATS, &status) == 0)
        return 0;
    return errno;
}

/* Tests whether the daemon of the lockfs mount at `path` is dead, and returns -ENOTCONN if so. Any
 * other result means that the daemon may be alive. The mount is accessed from a child process,
 * because a stopped daemon never answers and can leave the calling process unkillable. */
static int lockfs_probe(const char *path)
{
    pid_t child = fork();

    if (child < 0)
        return -errno;
    if (child == 0)
        _exit(ask(path));

    int error = -ETIMEDOUT;
    struct pollfd ended = {.fd = sys_pidfd_open(child, 0), .events = POLLIN};
    if (ended.fd < 0)
        error = -errno;
    int got;
    do {
        got = ended.fd < 0 ? 0 : poll(&ended, 1, PROBE_TIMEOUT_MS);
    } while (got < 0 && errno == EINTR);
    int status;
    if (got == 1 && waitpid(child, &status, 0) == child) {
        error = WIFEXITED(status) ? -WEXITSTATUS(status) : -EIO;
        if (error == -ECONNABORTED) /* the daemon died during the request */
            error = -ENOTCONN;
    } else {
        kill(child, SIGKILL);
        poll(&ended, 1, PROBE_KILL_MS);
        waitpid(child, NULL, WNOHANG);
    }
    if (ended.fd >= 0)
        close(ended.fd);
    return error;
}

static int refuse_mounted(const char *path, const struct mount_entry *entry, char *message,
                          size_t message_size)
{
    if (is_lockfs(entry))
        return describe_error(
            message, message_size, -EBUSY,
            "%s: another lockfsd serves it; stop that one first (its PID is in the file "
            "'lock' in its data directory). It exits once its locks are released, or after "
            "its --drain-timeout",
            path);
    return describe_error(message, message_size, -EBUSY,
                          "%s: something else is mounted there: %s, of type %s", path,
                          entry->source, entry->type);
}

static int check_empty(int directory, const char *path, bool covered, char *message,
                       size_t message_size)
{
    char name[NAME_MAX + 1] = "";
    const int error = directory_first_name(directory, name, sizeof name);

    /* A file server may refuse to list a directory whose permissions were removed after it was
     * opened. */
    if (error == -EACCES && directory_is_closed(path))
        return 0; /* closed_directory_mount() will check that the directory is empty */
    if (error != 0)
        return describe_error(message, message_size, error, "%s: cannot be read: %s", path,
                              strerror(-error));
    if (name[0] != '\0')
        return describe_error(
            message, message_size, -ENOTEMPTY,
            "%s: the directory is not empty (%s). Mounting would hide these files, and locks "
            "taken there were local ones. Empty it first%s%s%s",
            path, name, covered ? "; lockfsd --remove-guard " : "", covered ? path : "",
            covered ? " lets you look inside" : "");
    return 0;
}

/* Opens the underlying directory of the mount point `path`, bypassing anything mounted on it. To do
 * so, it clones the parent directory's mount without its submounts. `covered` says whether
 * something is mounted on `path`. Returns a descriptor or a negative errno. */
static int directory_below(const char *path, bool covered)
{
    const int flags = O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC;
    char parent[PATH_MAX];

    assert(path[0] == '/' && strlen(path) < sizeof parent);
    strcpy(parent, path);
    const char *name = strrchr(path, '/') + 1;

    int fd;
    int tree = sys_open_tree(AT_FDCWD, dirname(parent), OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC);
    if (tree >= 0)
        fd = openat(tree, name, flags);
    else if (!covered) /* cloning a mount needs privileges, but nothing is in the way here */
        fd = open(path, flags);
    else
        return -errno;
    int error = fd < 0 ? -errno : 0;
    if (tree >= 0)
        close(tree);
    return error != 0 ? error : fd;
}

/* Checks that the mount point, below all mounts, is an empty directory. `covered` means that
 * something is mounted on it. */
static int check_directory(const char *path, bool covered, char *message, size_t message_size)
{
    struct stat status;
    if (stat(path, &status) != 0)
        return describe_error(message, message_size, -errno, "%s: cannot be a mount point: %s",
                              path, strerror(errno));
    if (!S_ISDIR(status.st_mode))
        return describe_error(message, message_size, -ENOTDIR, "%s: is not a directory", path);

    int directory = directory_below(path, covered);
    if (directory < 0 && covered)
        return 0; /* the directory cannot be inspected, and the guard that covers it is empty */
    if (directory == -EACCES && directory_is_closed(path))
        return 0; /* closed_directory_mount() will check that the directory is empty */
    if (directory < 0)
        return describe_error(message, message_size, directory, "%s: cannot be read: %s", path,
                              strerror(-directory));
    const int error = check_empty(directory, path, covered, message, message_size);
    close(directory);
    return error;
}

int mount_point_prepare(const char *mount_point, char *message, size_t message_size)
{
    char path[PATH_MAX];
    struct mount_stack stack;
    size_t dead = 0;

    int error = resolve(mount_point, path, &stack, message, message_size);
    for (;; error = read_stack(path, &stack, message, message_size)) {
        if (error != 0)
            return error;
        const struct mount_entry *top = mounts_top(&stack);
        if (top == NULL || is_guard(top))
            break;
        if (!is_lockfs(top) || lockfs_probe(path) != -ENOTCONN)
            return refuse_mounted(path, top, message, message_size);
        error = mounts_detach(path);
        if (error != 0)
            return describe_error(
                message, message_size, error,
                "%s: cannot unmount what a dead lockfsd has left there: %s (as its user: "
                "fusermount3 -u %s)",
                path, strerror(-error), path);
        dead++;
    }
    message[0] = '\0';
    if (dead > 0)
        snprintf(message, message_size, "%s: unmounted what a dead lockfsd had left there", path);
    return check_directory(path, stack.count > 0, message, message_size);
}

/* Sets or clears the directory's immutable flag, like chattr(1). Returns a negative errno if the
 * filesystem has no such flag, or the change is not permitted. */
static int set_immutable(int directory, bool immutable, bool *ret_changed)
{
    unsigned int flags = 0; /* the kernel uses an int, although the ioctl is declared with a long */

    if (ioctl(directory, FS_IOC_GETFLAGS, &flags) != 0)
        return -errno;
    unsigned int wanted =
        immutable ? flags | FS_IMMUTABLE_FL : flags & ~(unsigned int)FS_IMMUTABLE_FL;
    bool change = wanted != flags;
    if (change && ioctl(directory, FS_IOC_SETFLAGS, &wanted) != 0)
        return -errno;
    *ret_changed = change;
    return 0;
}

static int mount_guard(const char *path, char *message, size_t message_size)
{
    const unsigned long flags = MS_RDONLY | MS_NODEV | MS_NOSUID | MS_NOEXEC;

    /* Without /dev/fuse or fsopen(2), fall back to a read-only tmpfs, which at least prevents local
     * locks. */
    if (dead_mount_make(GUARD_SOURCE, path) ||
        mount(GUARD_SOURCE, path, "tmpfs", flags, "size=4k,nr_inodes=2,mode=0755") == 0)
        return 0;
    int error = -errno;
    if (error == -EPERM)
        return describe_error(
            message, message_size, error,
            "%s: permission to mount is needed to guard the mount point against locks taken "
            "while lockfsd is not running; to run without the guard, pass --unguarded",
            path);
    return describe_error(message, message_size, error, "%s: cannot mount the guard: %s", path,
                          strerror(-error));
}

/* If `path` is a closed directory (its permissions have been removed) with nothing mounted on it,
 * returns the CLOSED_GUARD_MODE and MODE_EARLY bits of its mode. Otherwise returns -1. */
static int closed_mode(const char *path)
{
    struct mount_stack stack;
    struct stat status;

    if (mounts_on(path, &stack) != 0 || stack.count > 0 || !directory_is_closed(path) ||
        lstat(path, &status) != 0)
        return -1;
    return (int)(status.st_mode & (CLOSED_GUARD_MODE | MODE_EARLY));
}

/* Installs an ordinary user's guard by removing the directory's permissions. `directory` is
 * negative if it could not be opened. */
static int close_directory(int directory, const char *path, char *message, size_t message_size)
{
    struct stat status;
    const int mode = closed_mode(path);

    if (mode >= 0 && chmod(path, (mode_t)mode | CLOSED_GUARD_MODE) == 0)
        return 0;
    if (directory < 0 || fstat(directory, &status) != 0 ||
        fchmod(directory, CLOSED_GUARD_MODE | (status.st_mode & MODE_EARLY)) != 0)
        return describe_error(
            message, message_size, -EPERM,
            "%s: only root and its owner can guard the mount point against locks taken "
            "while lockfsd is not running; to run without the guard, pass --unguarded",
            path);
    /* Verify the result. A file may have been created since the first check, and some filesystems
     * ignore modes. */
    int error = check_empty(directory, path, false, message, message_size);
    struct stat now;
    if (error == 0 && (fstat(directory, &now) != 0 || (now.st_mode & 0777)))
        error = describe_error(
            message, message_size, -EPERM,
            "%s: its filesystem has no permissions, so only root can guard it; to run "
            "without the guard, pass --unguarded",
            path);
    if (error != 0)
        fchmod(directory, status.st_mode & 07777);
    fsync(directory);
    return error;
}

int guard_install(const char *mount_point, bool *ret_immutable, char *message, size_t message_size)
{
    char path[PATH_MAX];
    struct mount_stack stack;

    int error = resolve(mount_point, path, &stack, message, message_size);
    if (error != 0)
        return error;

    const int turn = directory_take_turn(path);
    /* The lock keeps two daemons that start at once from mounting two guards. */
    int directory = directory_below(path, stack.count > 0);
    if (directory >= 0)
        directory_lock(directory, LOCK_TIMEOUT_MS);
    bool immutable = false;
    bool changed = false;
    error = read_stack(path, &stack, message, message_size);
    if (error != 0)
        goto out;
    const struct mount_entry *top = mounts_top(&stack);
    if (top != NULL && !is_guard(top)) {
        error = refuse_mounted(path, top, message, message_size);
        goto out;
    }

    /* Set the immutable flag first, so that no file can be created before the mount covers the
     * directory. */
    if (directory >= 0)
        immutable = set_immutable(directory, true, &changed) == 0;
    if (top == NULL)
        error = mount_guard(path, message, message_size);
    /* A mount inside a user namespace does not protect against processes outside it, so remove the
     * directory's permissions as well. */
    if (top == NULL && error == 0 && !immutable && !privilege_is_root())
        close_directory(directory, path, message, message_size);
    else if (error == -EPERM && geteuid() != 0)
        error = close_directory(directory, path, message, message_size);
    if (error != 0) {
        if (changed)
            set_immutable(directory, false, &changed);
        goto out;
    }
    *ret_immutable = immutable;
    message[0] = '\0';
out:
    if (directory >= 0)
        close(directory);
    if (turn >= 0)
        close(turn);
    return error;
}

static bool is_closed_guard(const char *path)
{
    const int mode = closed_mode(path);

    return mode >= 0 && (mode & CLOSED_GUARD_MODE);
}

bool guard_is_there(const char *mount_point)
{
    char path[PATH_MAX];
    struct mount_stack stack;
    unsigned int flags = 0;

    if (mounts_resolve(mount_point, path) != 0 || mounts_on(path, &stack) != 0)
        return false;
    for (size_t i = 0; i < stack.count; i++)
        if (is_guard(&stack.entries[i]))
            return true;
    if (is_closed_guard(path))
        return true;
    int directory = directory_below(path, stack.count > 0);
    if (directory < 0)
        return false;
    const bool known = ioctl(directory, FS_IOC_GETFLAGS, &flags) == 0;
    close(directory);
    return known && (flags & FS_IMMUTABLE_FL);
}

/* Opens the underlying directory of the mount point, bypassing anything mounted on it, and reads
 * its mode. Returns the descriptor, or -1 on failure. */
static int open_below(const char *mount_point, mode_t *ret_mode)
{
    char path[PATH_MAX];
    struct mount_stack stack;
    struct stat status;

    if (mounts_resolve(mount_point, path) != 0 || mounts_on(path, &stack) != 0)
        return -1;
    const int directory = directory_below(path, stack.count > 0);
    if (directory < 0)
        return -1;
    if (fstat(directory, &status) != 0) {
        close(directory);
        return -1;
    }
    *ret_mode = status.st_mode & ALLPERMS;
    return directory;
}

static void set_early_mode(const char *mount_point, bool is_early)
{
    mode_t mode;
    bool was_immutable = false;
    const int directory = open_below(mount_point, &mode);
    const int closed = directory < 0 ? closed_mode(mount_point) : -1;

    if (closed >= 0)
        chmod(mount_point, ((mode_t)closed & CLOSED_GUARD_MODE) | (is_early ? MODE_EARLY : 0));
    if (directory < 0)
        return;
    if (is_early != ((mode & MODE_EARLY) != 0)) {
        set_immutable(directory, false, &was_immutable);
        fchmod(directory, mode ^ MODE_EARLY);
        if (was_immutable)
            set_immutable(directory, true, &was_immutable);
        fsync(directory);
    }
    close(directory);
}

static void mark_early(const char *mount_point, bool is_early)
{
    char path[PATH_MAX];
    const int turn = mounts_resolve(mount_point, path) == 0 ? directory_take_turn(path) : -1;

    set_early_mode(mount_point, is_early);
    if (turn >= 0)
        close(turn);
}

int guard_install_early(const char *mount_point, char *message, size_t message_size)
{
    bool immutable;

    if (!guard_is_there(mount_point))
        mark_early(mount_point, true);
    return guard_install(mount_point, &immutable, message, message_size);
}

void guard_note_serving(const char *mount_point)
{
    mark_early(mount_point, false);
}

void guard_note_unserved(const char *mount_point)
{
    if (is_closed_guard(mount_point) ||
        strcmp(mounts_find_top(mount_point).source, GUARD_SOURCE) == 0)
        mark_early(mount_point, true);
}

bool guard_has_served(const char *mount_point)
{
    mode_t mode = 0;
    const int directory = open_below(mount_point, &mode);

    if (directory >= 0)
        close(directory);
    else if (is_closed_guard(mount_point))
        mode = (mode_t)closed_mode(mount_point);
    return !(mode & MODE_EARLY) && guard_is_there(mount_point);
}

/* Checks whether the guard may be removed. Returns 0, or -EBUSY if anything other than a guard is
 * mounted on `path`. */
static int refuse_removal(const char *path, const struct mount_stack *stack, char *message,
                          size_t message_size)
{
    for (size_t i = stack->count; i > 0; i--) {
        const struct mount_entry *entry = &stack->entries[i - 1];
        if (is_guard(entry))
            continue;
        if (!is_lockfs(entry))
            return refuse_mounted(path, entry, message, message_size);
        bool dead = i == stack->count && lockfs_probe(path) == -ENOTCONN;
        return describe_error(message, message_size, -EBUSY,
                              dead
                                  ? "%s: the mount of a dead lockfsd covers the guard: first %s %s"
                                  : "%s: a lockfs is mounted on the guard: first stop its lockfsd, "
                                    "or %s %s",
                              path, geteuid() == 0 ? "umount" : "fusermount3 -u", path);
    }
    return 0;
}

int guard_remove(const char *mount_point, char *message, size_t message_size)
{
    char path[PATH_MAX];
    struct mount_stack stack;
    bool unmounted = false;
    bool changed = false;

    int error = resolve(mount_point, path, &stack, message, message_size);
    if (error != 0)
        return error;
    int directory = directory_below(path, stack.count > 0);
    if (directory >= 0)
        directory_lock(directory, LOCK_TIMEOUT_MS);
    for (;;) {
        error = read_stack(path, &stack, message, message_size);
        if (error == 0)
            error = refuse_removal(path, &stack, message, message_size);
        if (error != 0)
            goto out;
        if (stack.count == 0)
            break;
        /* Unmount lazily. A process whose working directory is in the guard stays there, and still
         * cannot create files. */
        if (umount2(path, MNT_DETACH | UMOUNT_NOFOLLOW) != 0) {
            error = describe_error(message, message_size, -errno,
                                   "%s: cannot unmount the guard: %s", path, strerror(errno));
            goto out;
        }
        unmounted = true;
    }
    const bool was_closed = closed_mode(path) >= 0 && chmod(path, S_IRWXU) == 0;
    if (directory < 0)
        directory = directory_below(path, false);
    if (directory < 0) {
        error = describe_error(message, message_size, directory, "%s: cannot be opened: %s", path,
                               strerror(-directory));
        goto out;
    }
    error = set_immutable(directory, false, &changed);
    if (error == -EPERM || error == -EACCES || error == -EROFS) {
        describe_error(message, message_size, error,
                       "%s: cannot make it mutable again (chattr -i): %s", path, strerror(-error));
        goto out;
    }
    error = 0; /* any other error means that the filesystem has no immutable flag */
    mark_early(mount_point, false);
    if (unmounted || changed || was_closed)
        snprintf(message, message_size,
                 "%s: the guard is removed: without lockfsd, locks taken there are local ones",
                 path);
    else
        snprintf(message, message_size, "%s: there was no guard", path);
out:
    if (directory >= 0)
        close(directory);
    return error;
}

/*
 * Mounts on a "closed" directory, which has no permission bits so that nobody can take local locks
 * in it. fusermount3 needs access to the directory, so a child process moves it aside to a
 * temporary name, grants access during the mount, closes it again, and moves it back.
 */
#include "closed_directory.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mount.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "fs/base/defaults.h"
#include "fs/io/os/compat.h"
#include "fs/io/os/logging.h"
#include "fs/io/os/machine.h"
#include "fs/io/os/mounts.h"
#include "fs/io/os/privilege.h"
#include "fuse_internal.h"

/* How long to wait for another lockfsd that is mounting in the same parent directory. The timeout
 * is longer on a shared filesystem, where daemons on many machines may start at once. */
enum { TURN_MS = 5000, SHARED_TURN_MS = 60000, TURN_PAUSE_MS = 10 };

#define TURN_SUFFIX ".lockfs-lock"

struct opening {
    const char *path;
    /* The directory's temporary name; empty if it cannot be renamed. */
    char aside[PATH_MAX + sizeof GUARD_SOURCE + 2];
    mode_t closed_mode;
    /* Holds the lock that keeps other daemons from changing the directory's mode; see
     * directory_take_turn(). */
    int turn;
    char self[32];  /* a /proc/self/fd path that reaches the directory underneath the mount */
    int descriptor; /* the descriptor that `self` refers to */
    pid_t child;
    int channel;
};

bool directory_is_closed(const char *path)
{
    struct stat status;

    return !privilege_is_root() && lstat(path, &status) == 0 && S_ISDIR(status.st_mode) &&
           status.st_uid == geteuid() &&
           ((status.st_mode & 0777) == 0 ||
            (status.st_mode & (CLOSED_GUARD_MODE | 0777)) == (CLOSED_GUARD_MODE | S_IRWXU));
}

int directory_first_name(int directory, char *ret_name, size_t size)
{
    const int copy = fcntl(directory, F_DUPFD_CLOEXEC, 0);
    if (copy < 0)
        return -errno;
    DIR *stream = fdopendir(copy);
    if (stream == NULL) {
        const int error = -errno;
        close(copy);
        return error;
    }
    rewinddir(stream);
    const struct dirent *entry;
    do {
        errno = 0;
        entry = readdir(stream);
    } while (entry != NULL &&
             (strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0));
    const int error = entry == NULL ? -errno : 0;
    if (entry != NULL)
        snprintf(ret_name, size, "%s", entry->d_name);
    closedir(stream);
    return error;
}

/* Code that runs in the child, and may call only async-signal-safe functions */

static bool exchange(const struct opening *opening)
{
    return syscall(SYS_renameat2, AT_FDCWD, opening->aside, AT_FDCWD, opening->path,
                   RENAME_EXCHANGE) == 0;
}

static bool step_aside(const struct opening *opening)
{
    if (!opening->aside[0] || mkdir(opening->aside, 0) != 0)
        return false;
    if (chmod(opening->aside, opening->closed_mode) == 0 &&
        unshare(CLONE_NEWUSER | CLONE_NEWNS) == 0 &&
        mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) == 0 && exchange(opening))
        return true;
    rmdir(opening->aside);
    return false;
}

/* The child's main function. Moves the directory to its temporary name if possible, makes it
 * accessible, and tells the daemon whether it was moved. When the daemon disconnects, removes the
 * directory's permissions again and moves it back. */
_Noreturn static void hold_open(const struct opening *opening, int channel)
{
    sigset_t all;
    char nothing;

    sigfillset(&all);
    sigprocmask(SIG_BLOCK, &all, NULL);
    setsid();
    const bool is_aside = step_aside(opening);
    if (chmod(opening->self, opening->closed_mode | S_IRWXU) == 0 &&
        send(channel, &is_aside, sizeof is_aside, MSG_NOSIGNAL) > 0)
        recv(channel, &nothing, sizeof nothing, 0);
    if (chmod(opening->self, opening->closed_mode) != 0 || (is_aside && !exchange(opening)))
        _exit(errno);
    if (is_aside)
        rmdir(opening->aside);
    _exit(0);
}

/* Code that runs in the daemon */

bool directory_lock(int directory, int timeout_ms)
{
    for (int waited_ms = 0; flock(directory, LOCK_EX | LOCK_NB) != 0; waited_ms += TURN_PAUSE_MS) {
        if (errno != EWOULDBLOCK || waited_ms >= timeout_ms)
            return false;
        poll(NULL, 0, TURN_PAUSE_MS);
    }
    return true;
}

static bool is_own_file(const char *path)
{
    struct stat status;

    return lstat(path, &status) == 0 && S_ISREG(status.st_mode) && status.st_uid == geteuid();
}

/* Normally this takes a flock on the parent directory. On a network filesystem that would not
 * exclude other machines, so a file next to the mount point is locked instead. The file is left in
 * place, which lets a daemon on the file server itself see that the directory is shared. */
int directory_take_turn(const char *path)
{
    struct mount_stack stack;
    char parent[PATH_MAX];
    char file[PATH_MAX + sizeof TURN_SUFFIX + 1];

    if (geteuid() == 0 || mounts_on(path, &stack) != 0 || stack.count > 0)
        return -1;
    const char *name = strrchr(path, '/') + 1;
    snprintf(parent, sizeof parent, "%.*s", (int)(name - path), path);
    snprintf(file, sizeof file, "%s.%s" TURN_SUFFIX, parent, name);
    const bool is_shared = machine_may_share(parent) || is_own_file(file);
    const int turn = is_shared ? open(file, O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600)
                               : open(parent, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (turn < 0 || directory_lock(turn, is_shared ? SHARED_TURN_MS : TURN_MS))
        return turn;
    close(turn);
    return -1;
}

/* Locks out other daemons, chooses the directory's temporary name, and removes any leftover that
 * has this name because of a machine crash. A directory shared between machines gets no temporary
 * name, because the other machines would lose their mounts if it were renamed. */
static void reserve_aside(struct opening *opening)
{
    const char *name = strrchr(opening->path, '/') + 1;
    struct stat locked;

    opening->turn = directory_take_turn(opening->path);
    if (opening->turn < 0 || fstat(opening->turn, &locked) != 0 || !S_ISDIR(locked.st_mode))
        return;
    snprintf(opening->aside, sizeof opening->aside, "%.*s.%s." GUARD_SOURCE,
             (int)(name - opening->path), opening->path, name);
    if (rmdir(opening->aside) != 0 && errno == EBUSY && mounts_detach(opening->aside) == 0)
        rmdir(opening->aside);
}

static int start_child(struct opening *opening)
{
    struct stat status;
    int ends[2];

    opening->descriptor = open(opening->path, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (opening->descriptor < 0 || fstat(opening->descriptor, &status) != 0 ||
        socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0)
        return -errno;
    snprintf(opening->self, sizeof opening->self, "/proc/self/fd/%d", opening->descriptor);
    opening->closed_mode = status.st_mode & (S_ISUID | S_ISVTX);
    opening->channel = ends[0];
    opening->child = fork();
    if (opening->child == 0) {
        close(ends[0]);
        hold_open(opening, ends[1]);
    }
    const int error = opening->child < 0 ? -errno : 0;
    close(ends[1]);
    return error;
}

/* Lets the child finish, and waits for it. Returns 0 if the directory is closed again and back
 * under its real name. */
static int finish_child(const struct opening *opening)
{
    int status = 0;

    shutdown(opening->channel, SHUT_RDWR);
    while (waitpid(opening->child, &status, 0) < 0 && errno == EINTR)
        continue;
    if (WIFEXITED(status))
        return -WEXITSTATUS(status);
    chmod(opening->self, opening->closed_mode);
    return -ECANCELED;
}

/* Whether the directory is empty and has the same mtime as in `before`. The mtime reveals a lock
 * file that was created and removed again. `is_closed` means that the directory's permissions have
 * been removed again. A file server may then refuse to list the directory, in which case only the
 * mtime is checked. */
static bool is_untouched(int directory, const struct stat *before, bool is_closed)
{
    char name[2] = "";
    struct stat now;
    const int error = directory_first_name(directory, name, sizeof name);

    return (!error || (error == -EACCES && is_closed)) && !name[0] && fstat(directory, &now) == 0 &&
           now.st_mtim.tv_sec == before->st_mtim.tv_sec &&
           now.st_mtim.tv_nsec == before->st_mtim.tv_nsec;
}

/* Whether somebody holds a flock on the directory itself, which is_untouched() would miss because
 * flock does not change the mtime. The temporary name does not prevent such a lock: a process can
 * still reach its own working directory. */
static bool is_locked(int directory)
{
    if (flock(directory, LOCK_EX | LOCK_NB) != 0)
        return errno == EWOULDBLOCK;
    flock(directory, LOCK_UN);
    return false;
}

static int mount_while_open(struct fuse_session *session, const struct opening *opening,
                            const struct stat *before)
{
    bool is_aside = false;
    ssize_t got;

    do
        got = recv(opening->channel, &is_aside, sizeof is_aside, 0);
    while (got < 0 && errno == EINTR);
    const int directory = open(opening->self, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int error = directory < 0 ? -errno : is_untouched(directory, before, false) ? 0 : -ENOTEMPTY;
    if (!error && fuse_session_mount(session, is_aside ? opening->aside : opening->path) != 0)
        error = -EIO;
    const bool is_mounted = !error;
    const int child_error = finish_child(opening);
    if (!error)
        error = child_error;
    if (!error && (!is_untouched(directory, before, true) || is_locked(directory)))
        error = -ENOTEMPTY;
    if (error && is_mounted)
        mounts_detach(is_aside && child_error ? opening->aside : opening->path);
    if (directory >= 0) {
        fsync(directory);
        close(directory);
    }
    if (!error && !is_aside)
        report_warning("%s was briefly unguarded while it was being mounted; no file was created "
                       "meanwhile. To avoid this gap, lockfsd needs user namespaces, and "
                       "a mount point on a local disk that it may rename",
                       opening->path);
    return error;
}

static int mount_closed(struct fuse_session *session, struct opening *opening)
{
    struct mount_stack stack;
    struct stat before;

    reserve_aside(opening);
    const int error = mounts_on(opening->path, &stack);
    if (error || stack.count > 0)
        return error ? error : -EBUSY;
    if (lstat(opening->path, &before) != 0)
        return -errno;
    const int child_error = start_child(opening);
    return child_error ? child_error : mount_while_open(session, opening, &before);
}

int closed_directory_mount(struct fuse_session *session, const char *path, char *message,
                           size_t message_size)
{
    struct opening opening = {.path = path, .turn = -1, .descriptor = -1, .channel = -1};

    if (geteuid() == 0 || !directory_is_closed(path))
        return fuse_session_mount(session, path) == 0 ? 0 : -EIO;
    const int error = mount_closed(session, &opening);
    const int descriptors[] = {opening.channel, opening.descriptor, opening.turn};
    for (size_t i = 0; i < sizeof descriptors / sizeof *descriptors; i++)
        if (descriptors[i] >= 0)
            close(descriptors[i]);
    if (error == -ENOTEMPTY)
        snprintf(message, message_size,
                 "the directory is not empty, or was used just now: locks taken there were local "
                 "ones; lockfsd --remove-guard %s lets you look",
                 path);
    else if (error == -EBUSY)
        snprintf(message, message_size, "another lockfsd has mounted there just now");
    else if (error && error != -EIO)
        snprintf(message, message_size, "%s", strerror(-error));
    return error;
}

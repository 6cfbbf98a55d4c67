/*
 * The announcer process, and the worker's connection to it. The kernel generates inotify events
 * only for local system calls. When another node removes, links or renames a file, the announcer
 * therefore makes the corresponding call in a special directory of the mount.
 */
#include "announcer.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/utsname.h>
#include <sys/wait.h>
#include <unistd.h>

#include "fs/base/limits.h"
#include "fs/io/os/child.h"
#include "fs/io/os/clock.h"
#include "fs/io/os/compat.h"
#include "fs/io/os/logging.h"
#include "fs/io/os/mounts.h"
#include "fs/io/os/service.h"

/* Code that runs in the worker */

/* Starts the announcer process. Returns 0 or a positive errno. */
static int start(struct announcer *announcer, const char *mount_point)
{
    char name[] = "lockfsd: announcer";
    char variable[sizeof ANNOUNCER_VARIABLE + PATH_MAX];
    int ends[2];
    pid_t pid;

    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) == -1)
        return errno;
    snprintf(variable, sizeof variable, ANNOUNCER_VARIABLE "=%s", mount_point);
    const int error = child_spawn_helper(name, variable, ends[1], false, &pid);
    close(ends[1]);
    if (error) {
        close(ends[0]);
        return error;
    }
    announcer->pid = pid;
    announcer->socket = ends[0];
    return 0;
}

static bool try_to_send(const struct announcer *announcer, const struct announcement *announcement)
{
    return announcer->pid && send(announcer->socket, announcement, sizeof *announcement,
                                  MSG_DONTWAIT | MSG_NOSIGNAL) != -1;
}

void announcer_send(struct announcer *announcer, const char *mount_point,
                    const struct announcement *announcement)
{
    static struct report_limit limit;

    if (try_to_send(announcer, announcement))
        return;
    if (announcer->pid && waitpid(announcer->pid, NULL, WNOHANG) != 0)
        announcer_close(announcer);
    if (announcer->pid ||
        (announcer->started_ms && clock_ms() < announcer->started_ms + LIMIT_ANNOUNCE_AGAIN_MS))
        return;
    announcer->started_ms = clock_ms();
    const int error = start(announcer, mount_point);
    if (error)
        report_limited(&limit, REPORT_WARNING,
                       "inotify will report removals late: cannot start a process: %s",
                       strerror(error));
    try_to_send(announcer, announcement);
}

void announcer_close(struct announcer *announcer)
{
    if (announcer->pid)
        close(announcer->socket);
    announcer->pid = 0;
}

/* Code that runs in the announcer */

enum { DROP_PAUSE_MS = 100 };

/* Whether the kernel can drop the cached names of a single inode (FUSE_NOTIFY_PRUNE, Linux
 * 6.18). */
static bool kernel_prunes(void)
{
    struct utsname system;

    return uname(&system) == 0 && strverscmp(system.release, "6.18") >= 0;
}

/* Changes into the announcer's directory, and verifies its inode number. A different filesystem may
 * be on the mount point by now, and nothing must be removed there. */
static bool enter_directory(const char *mount_point)
{
    char path[PATH_MAX + sizeof "/.lockfs/" ANNOUNCER_DIRECTORY];
    struct stat status;

    snprintf(path, sizeof path, "%s/.lockfs/" ANNOUNCER_DIRECTORY, mount_point);
    return chdir(path) == 0 && stat(".", &status) == 0 && status.st_ino == ANNOUNCER_DIRECTORY_INO;
}

/* Makes the kernel look up a name, and drop it from its cache if the worker says that it does not
 * exist. */
static void look_up(const char *name)
{
    const int found = open(name, O_PATH | O_NOFOLLOW | O_CLOEXEC);

    if (found != -1)
        close(found);
}

static void carry_out(const struct announcement *announcement)
{
    /* The destination name for link(2) and rename(2). It is not the name of any announcement, so a
     * lookup never finds it. */
    static const char target[] = "target";
    const char *name = announcement->name;
    struct announcement done = *announcement;

    done.name[0] = ANNOUNCE_DONE;
    switch (name[0]) {
    case ANNOUNCE_REMOVAL:
        if (unlink(name) == 0)
            return;
        break;
    case ANNOUNCE_LINKS:
        if (link(name, target) == 0)
            look_up(target);
        break;
    case ANNOUNCE_MOVE:
        if (rename(name, target) == 0)
            look_up(target);
        break;
    case ANNOUNCE_DIRECTORY:
        /* unlink(2) makes the kernel look up the removed directory without asking for its
         * attributes, which no longer exist. */
        if (unlink(name) == -1 && errno == EISDIR)
            look_up(done.name);
        break;
    default:
        break;
    }
    look_up(name);
}

static bool receive(struct announcement *ret_announcement, int flags)
{
    ssize_t got;

    do
        got = recv(STDIN_FILENO, ret_announcement, sizeof *ret_announcement, flags);
    while (got == -1 && errno == EINTR);
    return got == sizeof *ret_announcement;
}

void announcer_run(const char *mount_point)
{
    struct announcement announcement;

    close_from(STDIN_FILENO + 1);
    service_name_survivor("lockfs-announce");
    /* Leave the mount before waiting, so that the announcer does not prevent unmounting. */
    while (chdir("/") == 0 && receive(&announcement, 0)) {
        bool has_removed = false;
        unsigned count = 0;
        if (!enter_directory(mount_point))
            continue;
        do {
            carry_out(&announcement);
            has_removed = has_removed || announcement.name[0] == ANNOUNCE_REMOVAL;
        } while (++count < LIMIT_ANNOUNCE_STEPS && receive(&announcement, MSG_DONTWAIT));
        /* The kernel sends IN_DELETE_SELF only when it has dropped the file's old dentry. Without
         * FUSE_NOTIFY_PRUNE the only way to force that is to drop all unused dentries, so pause
         * afterwards to limit how often this happens. */
        if (has_removed && !kernel_prunes() && mounts_drop_unused_names("../..") && chdir("/") == 0)
            poll(NULL, 0, DROP_PAUSE_MS);
    }
}

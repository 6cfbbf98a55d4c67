/*
 * Usage: holders flock|fcntl|excl|lockfile|none DIRECTORY HOLDERS LOCKS
 *
 * Starts processes that hold locks, and are small enough to be started by the thousand. Holder H
 * takes DIRECTORY/H/0.lock, DIRECTORY/H/1.lock and so on, until it has LOCKS or one is refused.
 * Then it forks a child, and both sleep until they are killed. Each holder prints one line: H, its
 * PID, its child's PID, the number of its locks, and the errno of the refusal or 0.
 */
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

/* If thousands of holders asked at once, some calls would time out. */
enum { STARTING_MAX = 64 };

static bool enter_directory(const char *kind, int holder)
{
    char name[32];

    snprintf(name, sizeof name, "%d", holder);
    if (mkdir(name, 0777) != 0 || chdir(name) != 0)
        return false;
    if (strcmp(kind, "excl") != 0)
        return true;
    const int fd = open(".limit", O_WRONLY | O_CLOEXEC);
    return fd >= 0 && dprintf(fd, "unlimited\n") > 0 && close(fd) == 0;
}

static bool take(const char *kind, int number)
{
    const bool by_flock = strcmp(kind, "flock") == 0;
    const bool by_fcntl = strcmp(kind, "fcntl") == 0;
    char name[32];

    snprintf(name, sizeof name, "%d.lock", number);
    const int fd =
        open(name, O_CREAT | O_WRONLY | O_CLOEXEC | (by_flock || by_fcntl ? 0 : O_EXCL), 0666);
    if (fd < 0)
        return false;
    if (by_flock)
        return flock(fd, LOCK_EX) == 0;
    if (by_fcntl)
        return lockf(fd, F_LOCK, 0) == 0;
    return strcmp(kind, "excl") == 0 || (dprintf(fd, "%d\n", getpid()) > 0 && close(fd) == 0);
}

static _Noreturn void hold(const char *kind, int holder, int locks, int ready_fd)
{
    int held = 0;

    if (locks > 0 && enter_directory(kind, holder))
        while (held < locks && take(kind, held))
            held++;
    const int refusal = held < locks ? errno : 0;
    const pid_t child = fork();
    if (child < 0)
        err(1, "fork");
    if (child > 0) {
        dprintf(STDOUT_FILENO, "%d %d %d %d %d\n", holder, getpid(), child, held, refusal);
        dprintf(ready_fd, ".");
    }
    for (;;)
        pause();
}

int main(int argc, char **argv)
{
    struct rlimit files;
    int ready[2];

    if (argc != 5)
        errx(2, "usage: holders flock|fcntl|excl|lockfile|none DIRECTORY HOLDERS LOCKS");
    if (chdir(argv[2]) != 0 || pipe2(ready, O_CLOEXEC) != 0 ||
        getrlimit(RLIMIT_NOFILE, &files) != 0)
        err(1, "%s", argv[2]);
    files.rlim_cur = files.rlim_max;
    if (setrlimit(RLIMIT_NOFILE, &files) != 0)
        err(1, "setrlimit");
    for (int holder = 0; holder < atoi(argv[3]); holder++) {
        char byte;

        if (holder >= STARTING_MAX && read(ready[0], &byte, 1) != 1)
            err(1, "read");
        const pid_t pid = fork();
        if (pid < 0)
            err(1, "fork");
        if (pid == 0)
            hold(argv[1], holder, atoi(argv[4]), ready[1]);
    }
    while (wait(NULL) > 0)
        continue;
    return 0;
}

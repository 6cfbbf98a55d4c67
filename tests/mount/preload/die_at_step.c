/*
 * LD_PRELOAD: kills a command and its children before a chosen step. A step is a call that changes
 * a directory, syncs a file, sends a signal or starts a child. If the file $LOCKFS_TEST_POINTS has
 * n bytes, the n-th step is fatal. The command must have its own process group.
 */
#include <dlfcn.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

static void pass_step(void)
{
    const char *path = getenv("LOCKFS_TEST_POINTS");
    struct stat status;
    if (path && stat(path, &status) == 0 && status.st_size > 0 &&
        truncate(path, status.st_size - 1) == 0 && status.st_size == 1)
        killpg(0, SIGKILL);
}

// NOLINTBEGIN(bugprone-macro-parentheses)
#define STEP(name, parameters, arguments)                                                          \
    int name parameters                                                                            \
    {                                                                                              \
        int(*real) parameters = dlsym(RTLD_NEXT, #name);                                           \
        pass_step();                                                                               \
        return real arguments;                                                                     \
    }
// NOLINTEND(bugprone-macro-parentheses)

STEP(fork, (void), ())
STEP(kill, (pid_t pid, int number), (pid, number))
STEP(fsync, (int file), (file))
STEP(fdatasync, (int file), (file))
STEP(mkdirat, (int directory, const char *name, mode_t mode), (directory, name, mode))
STEP(unlinkat, (int directory, const char *name, int flags), (directory, name, flags))
STEP(rename, (const char *from, const char *to), (from, to))
STEP(renameat, (int old, const char *from, int next, const char *to), (old, from, next, to))

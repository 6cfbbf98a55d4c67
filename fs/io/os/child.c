/*
 * Forks child processes and spawns helpers, with their descriptors and signal masks set up safely.
 */
#include "child.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <spawn.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "compat.h"

static void set_up(pid_t parent, int input)
{
    if ((input >= 0 && dup2(input, STDIN_FILENO) < 0) ||
        close_from(input >= 0 ? STDIN_FILENO + 1 : 0) < 0 || prctl(PR_SET_PDEATHSIG, SIGKILL) < 0)
        _exit(errno);
    if (getppid() != parent)
        _exit(ECANCELED);
}

pid_t child_fork(pid_t (*do_fork)(void), int input)
{
    const pid_t parent = getpid();
    sigset_t all, before;

    /* Block signals in the child, where libuv's inherited handlers would write to the parent's
     * descriptors. SIGSEGV stays unblocked, because lazily allocated memory (lazy_memory.h) depends
     * on its handler. */
    sigfillset(&all);
    sigdelset(&all, SIGSEGV);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    const pid_t pid = do_fork();
    const int error = errno;
    if (pid == 0)
        set_up(parent, input);
    else
        pthread_sigmask(SIG_SETMASK, &before, NULL);
    return pid < 0 ? -error : pid;
}

char **child_environment(char *first, char *second)
{
    size_t count = 0;

    while (environ[count])
        count++;
    char **environment = calloc(count + 3, sizeof *environment);
    if (!environment)
        return NULL;
    memcpy(environment, environ, count * sizeof *environment);
    environment[count] = first;
    environment[count + 1] = second;
    return environment;
}

int child_spawn_helper(char *name, char *variable, int input, bool keeps_stderr, pid_t *ret_pid)
{
    char **environment = child_environment(variable, NULL);
    posix_spawn_file_actions_t files;
    posix_spawnattr_t attributes;
    sigset_t all;

    if (!environment)
        return ENOMEM;
    sigfillset(&all);
    posix_spawnattr_init(&attributes);
    posix_spawnattr_setsigmask(&attributes, &all);
    posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSID);
    posix_spawn_file_actions_init(&files);
    int error = posix_spawn_file_actions_adddup2(&files, input, STDIN_FILENO);
    posix_spawn_file_actions_addopen(&files, STDOUT_FILENO, "/dev/null", O_WRONLY, 0);
    if (!keeps_stderr)
        posix_spawn_file_actions_adddup2(&files, STDOUT_FILENO, STDERR_FILENO);
    if (!error)
        error = posix_spawn(ret_pid, "/proc/self/exe", &files, &attributes, (char *[]){name, NULL},
                            environment);
    posix_spawn_file_actions_destroy(&files);
    posix_spawnattr_destroy(&attributes);
    free(environment);
    return error;
}

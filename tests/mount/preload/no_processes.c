/* Makes fork(2) and posix_spawn(3) fail with EAGAIN while the file $NO_PROCESSES exists. */
#include <dlfcn.h>
#include <errno.h>
#include <spawn.h>
#include <stdbool.h>
#include <stdlib.h>
#include <unistd.h>

static bool is_full(void)
{
    const char *flag = getenv("NO_PROCESSES");

    return flag && access(flag, F_OK) == 0;
}

pid_t fork(void)
{
    pid_t (*next)(void);

    *(void **)&next = dlsym(RTLD_NEXT, "fork");
    if (!is_full())
        return next();
    errno = EAGAIN;
    return -1;
}

int posix_spawn(pid_t *pid, const char *path, const posix_spawn_file_actions_t *file_actions,
                const posix_spawnattr_t *attrp, char *const argv[], char *const envp[])
{
    __typeof__(posix_spawn) *next;

    *(void **)&next = dlsym(RTLD_NEXT, "posix_spawn");
    return is_full() ? EAGAIN : next(pid, path, file_actions, attrp, argv, envp);
}

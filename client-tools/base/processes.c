/* Starts and kills child processes, and searches /proc for processes that have a file open. */
#include "processes.h"

#include <signal.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "fs/io/proc/proc.h"
#include "tool.h"

pid_t child_fork_tied(int number)
{
    const pid_t parent = getpid();
    const pid_t pid = fork();

    if (pid == 0 && (prctl(PR_SET_PDEATHSIG, number) != 0 || getppid() != parent))
        _exit(EXIT_SYSTEM);
    return pid;
}

void child_discard(pid_t *child)
{
    if (*child > 0) {
        kill(*child, SIGKILL);
        waitpid(*child, NULL, WNOHANG);
    }
    *child = 0;
}

static bool leads_to(void *context, uint32_t pid, const char *name)
{
    const char *const *path = context;
    char target[PATH_MAX];

    return proc_read_link(pid, name, target) && strcmp(target, *path) == 0;
}

size_t openers_find(const char *path, char ret_names[OPENERS_MAX][40])
{
    struct proc_stat opener;
    size_t count = 0;
    uint32_t pid;

    for (DIR *processes = opendir("/proc"); proc_next(processes, &pid);) {
        if (count < OPENERS_MAX && proc_has_descriptor(pid, SIZE_MAX, leads_to, &path) &&
            proc_read_stat(pid, &opener) == 0)
            proc_describe(&opener.process, ret_names[count++], sizeof *ret_names);
    }
    return count;
}

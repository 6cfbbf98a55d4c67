/* Starts, names and kills child processes, and searches /proc for processes that have a file open.
 */
#include "processes.h"

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "fs/io/proc/proc.h"
#include "tool.h"

/* The memory from which the kernel reads this process's command line. */
static char *title_area;
static size_t title_size;

bool process_prepare_title(int argc, char *argv[])
{
    static char *copy; /* is used until the process exits */

    /* Linux stores the arguments one after the other. */
    title_area = argv[0];
    title_size = (size_t)(strchr(argv[argc - 1], '\0') + 1 - title_area);
    copy = malloc(title_size);
    if (copy == NULL)
        return false;
    memcpy(copy, title_area, title_size);
    for (int i = 0; i < argc; i++)
        argv[i] = copy + (argv[i] - title_area);
    return true;
}

void process_set_title(const char *title)
{
    if (title_area == NULL)
        return;
    memset(title_area, 0, title_size);
    snprintf(title_area, title_size, "%s", title);
}

void process_rename(const char *name)
{
    process_set_title(name);
    prctl(PR_SET_NAME, name);
}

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

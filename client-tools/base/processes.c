/* Reads the processes of this machine from /proc. See processes.h. */
#include "processes.h"

#include <errno.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "fs/proc/proc.h"
#include "tool.h"

bool process_read(pid_t pid, struct local_process *ret_process)
{
    struct proc_stat stat;

    if (proc_read_stat((uint32_t)pid, &stat) != 0)
        return false;
    *ret_process = (struct local_process){.pid = pid,
                                          .parent = (pid_t)stat.parent,
                                          .group = (pid_t)stat.group,
                                          .ended = proc_has_ended(&stat)};
    snprintf(ret_process->name, sizeof ret_process->name, "%s", stat.process.comm);
    /* A process chooses its own name, which must not control the terminal of root. */
    for (char *c = ret_process->name; *c != '\0'; c++) {
        if (*c < ' ' || *c > '~')
            *c = '?';
    }
    return true;
}

bool process_find(pid_t pid, struct local_process *ret_process)
{
    if (process_read(pid, ret_process))
        return true;
    const pid_t group = getpgid(pid);
    if (group < 0 && errno == ESRCH)
        return false;
    *ret_process = (struct local_process){
        .pid = pid, .group = group, .name = "?", .ended = !proc_runs((uint32_t)pid)};
    return true;
}

bool process_has_ended(pid_t pid)
{
    struct local_process process;

    return !process_find(pid, &process) || process.ended;
}

bool process_is_exiting(pid_t pid)
{
    struct proc_stat status;

    return proc_is_ours() && proc_read_stat((uint32_t)pid, &status) == 0 &&
           (status.flags & PROC_FLAG_EXITING) != 0;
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

pid_t process_number_limit(void)
{
    const pid_t of_any_kernel = 1 << 22;
    char text[16];

    return read_file("/proc/sys/kernel/pid_max", text, sizeof text) > 0
               ? (pid_t)strtol(text, NULL, 10)
               : of_any_kernel;
}

bool process_read_next(DIR *proc, struct local_process *ret_process)
{
    const struct dirent *entry;
    uint64_t pid;

    while ((entry = readdir(proc)) != NULL) {
        if (parse_number(entry->d_name, &pid) && process_read((pid_t)pid, ret_process))
            return true;
    }
    return false;
}

static bool has_open(pid_t pid, const char *path)
{
    char folder[64];
    char target[PATH_MAX];
    const struct dirent *entry;
    bool found = false;

    snprintf(folder, sizeof folder, "/proc/%d/fd", (int)pid);
    DIR *files = opendir(folder);
    while (files != NULL && !found && (entry = readdir(files)) != NULL) {
        ssize_t length = readlinkat(dirfd(files), entry->d_name, target, sizeof target - 1);
        if (length < 0)
            continue;
        target[length] = '\0';
        found = strcmp(target, path) == 0;
    }
    if (files != NULL)
        closedir(files);
    return found;
}

size_t openers_find(const char *path, char ret_names[OPENERS_MAX][40])
{
    DIR *proc = opendir("/proc");
    struct local_process process;
    size_t count = 0;

    while (proc != NULL && count < OPENERS_MAX && process_read_next(proc, &process)) {
        if (has_open(process.pid, path))
            snprintf(ret_names[count++], sizeof *ret_names, "%s (%d)", process.name,
                     (int)process.pid);
    }
    if (proc != NULL)
        closedir(proc);
    return count;
}

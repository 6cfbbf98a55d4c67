/* The processes that a command leaves. See leftover_processes.h. */
#include "leftover_processes.h"

#include <errno.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "client-tools/base/processes.h"

struct listed {
    struct local_process process;
    bool ours;
};

void leftovers_adopt(void)
{
    prctl(PR_SET_CHILD_SUBREAPER, 1);
}

static pid_t passed_over;

void leftovers_pass_over(pid_t child)
{
    passed_over = child;
}

void leftovers_reap(pid_t command, pid_t keeper)
{
    siginfo_t info = {.si_pid = 0};

    while (waitid(P_ALL, 0, &info, WEXITED | WNOHANG | WNOWAIT) == 0 && info.si_pid != 0 &&
           info.si_pid != command && info.si_pid != keeper && info.si_pid != passed_over) {
        waitpid(info.si_pid, NULL, WNOHANG);
        info.si_pid = 0;
    }
}

/* All processes of the machine. The caller frees them. */
static size_t list(struct listed **ret_processes)
{
    DIR *proc = opendir("/proc");
    struct listed *processes = NULL;
    struct local_process process;
    size_t count = 0;

    while (proc != NULL && process_read_next(proc, &process)) {
        if ((count & (count - 1)) == 0) { /* the room is the next power of two */
            struct listed *grown =
                realloc(processes, (count == 0 ? 1 : 2 * count) * sizeof *processes);
            if (grown == NULL)
                break;
            processes = grown;
        }
        processes[count++] = (struct listed){.process = process};
    }
    if (proc != NULL)
        closedir(proc);
    *ret_processes = processes;
    return count;
}

static bool is_ours(const struct listed *processes, size_t count, pid_t parent)
{
    for (size_t i = 0; i < count; i++) {
        if (processes[i].process.pid == parent)
            return processes[i].ours;
    }
    return false;
}

/* Marks the descendants of this process, but not those of the keeper. */
static void mark(struct listed *processes, size_t count, pid_t keeper)
{
    pid_t self = getpid();
    bool more = true;

    while (more) {
        more = false;
        for (size_t i = 0; i < count; i++) {
            const struct local_process *process = &processes[i].process;
            if (processes[i].ours || process->pid == keeper || process->pid == self ||
                process->pid == passed_over ||
                (process->parent != self && !is_ours(processes, count, process->parent)))
                continue;
            processes[i].ours = true;
            more = true;
        }
    }
}

/* Counts the processes left behind, and sends each the signal `number` unless that is 0, or the
 * process is in the group `spared`. */
static size_t visit(pid_t command, pid_t keeper, int number, pid_t spared, char *ret_name,
                    size_t size)
{
    struct listed *processes;
    siginfo_t info;
    size_t found = 0;

    /* A process without children has no descendants. If each of many jobs read all of /proc to
     * learn that, the work would grow with the square of their number. */
    if (waitid(P_ALL, 0, &info, WEXITED | WNOHANG | WNOWAIT | __WALL) != 0 && errno == ECHILD)
        return 0;
    const size_t count = list(&processes);
    mark(processes, count, keeper);
    for (size_t i = 0; i < count; i++) {
        const struct local_process *process = &processes[i].process;
        if (!processes[i].ours || process->pid == command)
            continue;
        if (process->ended) {
            if (process->parent == getpid())
                waitpid(process->pid, NULL, WNOHANG);
            continue;
        }
        if (number != 0 && process->group != spared)
            kill(process->pid, number);
        if (found++ == 0 && ret_name != NULL)
            snprintf(ret_name, size, "%s (%d)", process->name, (int)process->pid);
    }
    free(processes);
    return found;
}

size_t leftovers_count(pid_t command, pid_t keeper, char *ret_name, size_t size)
{
    return visit(command, keeper, 0, -1, ret_name, size);
}

void leftovers_signal(pid_t command, pid_t keeper, int number)
{
    visit(command, keeper, number, -1, NULL, 0);
}

void leftovers_signal_outside_group(pid_t command, pid_t keeper, int number)
{
    visit(command, keeper, number, command, NULL, 0);
}

void leftovers_signal_children(pid_t command, pid_t keeper, int number)
{
    struct listed *processes;
    const size_t count = list(&processes);

    mark(processes, count, keeper);
    for (size_t i = 0; i < count; i++) {
        const struct local_process *process = &processes[i].process;
        if (processes[i].ours && process->parent == getpid() && process->pid != command)
            kill(process->pid, number);
    }
    free(processes);
}

void leftovers_signal_with_group(pid_t command, pid_t keeper, int number)
{
    kill(-command, number);
    leftovers_signal_outside_group(command, keeper, number);
}

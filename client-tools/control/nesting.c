/*
 * Detects that a process is waiting for a lock held by an ancestor that is in turn waiting for the
 * process. lockfsd knows who holds the lock, and this file uses heuristics on /proc to tell which
 * ancestors are waiting.
 *
 * The keeper is the child of `lockfs run` that holds the lock and is the parent of the command.
 */
#include "nesting.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/param.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "client-tools/base/processes.h"
#include "fs/base/limits.h"
#include "fs/io/os/compat.h"
#include "fs/io/proc/proc.h"
#include "fs/lockfs.h"

/* The most children or descendants of one process that are examined. A process that has more is
 * assumed to be busy rather than waiting. */
enum { CHILDREN_MAX = 256 };

struct inquiry {
    /* True if a second check must confirm the result, as in nesting_check(). Only then may another
     * `lockfs run` process be counted as waiting. A single check is not enough, because such a
     * process also appears to wait just after it is forked, and just before it releases its
     * lock. */
    bool is_repeated;
    /* The sum of the PIDs of idle siblings and their descendants; if it differs between two checks,
     * the script is making progress. */
    uint64_t idle_sum;
};

struct children {
    uint32_t pids[CHILDREN_MAX + 1]; /* the oldest first */
    size_t count;
};

/* Appends the children of a process. Returns false if they are not all known. */
static bool add_children(struct children *children, uint32_t pid)
{
    const ssize_t count = proc_read_children(pid, children->pids + children->count,
                                             CHILDREN_MAX + 1 - children->count);

    children->count += count > 0 ? (size_t)count : 0;
    return count >= 0 && children->count <= CHILDREN_MAX;
}

static bool is_pipe(uint32_t pid, const char *name, char ret_target[PATH_MAX])
{
    return proc_read_link(pid, name, ret_target) &&
           strncmp(ret_target, "pipe:", strlen("pipe:")) == 0;
}

enum sleep { SLEEP_OTHER, SLEEP_FOR_CHILDREN, SLEEP_ON_PIPE, SLEEP_FOR_TIME };

/* Determines what a process sleeps on from /proc/PID/syscall. That needs ptrace permission, which
 * Yama may deny. */
static enum sleep sleep_by_system_call(uint32_t pid)
{
    char text[PATH_MAX];
    char name[PROC_PATH_BYTES];
    char *arguments;

    if (proc_read(pid, "syscall", text, sizeof text) != 0)
        return SLEEP_OTHER;
    const long number = strtol(text, &arguments, 10);
    if (number == SYS_wait4 || number == SYS_waitid || number == SYS_rt_sigsuspend)
        return SLEEP_FOR_CHILDREN;
    if (number == SYS_nanosleep || number == SYS_clock_nanosleep)
        return SLEEP_FOR_TIME;
    if (number != SYS_read || arguments == text)
        return SLEEP_OTHER;
    snprintf(name, sizeof name, "fd/%lu", strtoul(arguments, NULL, 16));
    return is_pipe(pid, name, text) ? SLEEP_ON_PIPE : SLEEP_OTHER;
}

/* Determines what a process sleeps on, preferably from /proc/PID/wchan. Some kernels, such as Linux
 * 5.10 of Debian 11, show "0" there for every process. */
static enum sleep sleep_of(uint32_t pid)
{
    char function[128];

    if (proc_read(pid, "wchan", function, sizeof function) != 0 || strcmp(function, "0") == 0)
        return sleep_by_system_call(pid);
    if (strstr(function, "do_wait") != NULL || strstr(function, "sigsuspend") != NULL)
        return SLEEP_FOR_CHILDREN;
    if (strstr(function, "nanosleep") != NULL)
        return SLEEP_FOR_TIME;
    return strstr(function, "pipe_read") != NULL ? SLEEP_ON_PIPE : SLEEP_OTHER;
}

static bool waits_for_children(uint32_t pid)
{
    return sleep_of(pid) == SLEEP_FOR_CHILDREN;
}

/* Whether `file`, such as "fd/0", is a pipe that the process has not inherited from its parent. */
static bool has_own_pipe(const struct proc_stat *process, const char *file)
{
    char own[PATH_MAX];
    char inherited[PATH_MAX];

    return is_pipe(process->process.pid, file, own) &&
           (!is_pipe(process->parent, file, inherited) || strcmp(own, inherited) != 0);
}

/* Whether SIGINT and SIGQUIT are ignored. That is how a shell without job control starts a command
 * with `&`, and the command's children inherit it. */
static bool ignores_keyboard(const struct proc_stat *process)
{
    const uint64_t keys = SIGNAL_BIT(SIGINT) | SIGNAL_BIT(SIGQUIT);

    return (process->ignored_signals & keys) == keys;
}

/* Whether all siblings of the process `child`, and their descendants, are idle. A process is idle
 * if it waits for its children, for input in a pipeline, or for a lock. */
static bool are_siblings_idle(const struct proc_stat *child, struct inquiry *inquiry)
{
    struct children found = {.count = 0};
    struct proc_stat other;

    if (!add_children(&found, child->parent))
        return false;
    for (size_t i = 0; i < found.count; i++) {
        const uint32_t pid = found.pids[i];
        if (proc_hides(pid))
            return false;
        if (pid == child->process.pid || proc_read_stat(pid, &other) != 0 || proc_has_ended(&other))
            continue;
        const bool is_idle = waits_for_children(pid) ||
                             (sleep_of(pid) == SLEEP_ON_PIPE && has_own_pipe(&other, "fd/0")) ||
                             (inquiry->is_repeated && ignores_keyboard(&other) &&
                              strcmp(other.process.comm, "lockfs") == 0);
        inquiry->idle_sum += pid;
        if (!is_idle || !add_children(&found, pid))
            return false;
    }
    return true;
}

static bool is_keeper(const struct proc_stat *process)
{
    return strcmp(process->process.comm, KEEPER_NAME) == 0;
}

/* Whether `pid` is a `lockfs run` that has started its command. */
static bool has_keeper(uint32_t pid)
{
    struct children children = {.count = 0};
    struct proc_stat child;

    add_children(&children, pid);
    for (size_t i = 0; i < children.count; i++) {
        if (proc_read_stat(children.pids[i], &child) == 0 && is_keeper(&child))
            return true;
    }
    return false;
}

/* Whether a process is evidently running, or sleeping on a timer, rather than waiting for a child.
 * This test is needed if a parent is not a shell, because nothing about its children then shows
 * whether they run in the background. */
static bool goes_on_by_itself(const struct proc_stat *process)
{
    return process->threads == 1 && (process->state == 'R' || process->state == 'D' ||
                                     sleep_of(process->process.pid) == SLEEP_FOR_TIME);
}

static bool is_awaited(const struct proc_stat *child, const struct proc_stat *parent,
                       struct inquiry *inquiry)
{
    const uint32_t pid = parent->process.pid;
    struct children children = {.count = 0};
    struct proc_stat command;

    if (is_keeper(child))
        return true;
    /* A keeper always waits for its first child, the command. Its other children are adopted
     * orphans, which count as awaited only if the keeper is still there after the command has
     * exited, as with --wait-all. */
    if (is_keeper(parent))
        add_children(&children, pid);
    if (children.count > 0 && proc_read_stat(children.pids[0], &command) == 0)
        return command.process.pid == child->process.pid ||
               (inquiry->is_repeated && proc_has_ended(&command));
    if (inquiry->is_repeated && goes_on_by_itself(parent))
        return false;
    if (!ignores_keyboard(child) && !proc_is_interactive(parent))
        return true;
    if (parent->state != 'S' || !are_siblings_idle(child, inquiry))
        return false;
    if (sleep_of(pid) == SLEEP_ON_PIPE)
        return has_own_pipe(child, "fd/1");
    return waits_for_children(pid) || (ignores_keyboard(parent) && !proc_is_interactive(parent));
}

/* Returns how many ancestors of the calling process are waiting for it. Ancestors that /proc hides
 * are assumed to wait. */
static uint32_t count_generations(pid_t process, struct inquiry *inquiry)
{
    uint32_t count = process != getpid();
    struct proc_stat child;
    struct proc_stat parent;

    if (proc_read_stat((uint32_t)process, &child) != 0)
        return LIMIT_ANCESTORS;
    for (;
         count < LIMIT_ANCESTORS && child.parent != 0 && proc_read_stat(child.parent, &parent) == 0;
         count++) {
        if (!is_awaited(&child, &parent, inquiry))
            return count;
        child = parent;
    }
    return LIMIT_ANCESTORS;
}

static bool is_kept_out(const struct nesting *nesting, uint32_t generations, uint32_t flags)
{
    const struct lockfs_nesting asked = {generations, nesting->flags | flags};

    return ioctl(nesting->fd, LOCKFS_IOC_NESTING, &asked) != 0 && errno == EDEADLK;
}

/* Tells the deadlock detector how many ancestors wait for this process. If one of them holds the
 * requested lock itself, a second ioctl resets that number to 0. That case is left to
 * nesting_check(), which detects whether the wait really is a deadlock. */
void nesting_declare(const struct nesting *nesting)
{
    const uint32_t generations =
        count_generations(nesting->process, &(struct inquiry){.is_repeated = false});

    if (is_kept_out(nesting, generations, LOCKFS_NESTING_DECLARE))
        is_kept_out(nesting, 0, LOCKFS_NESTING_DECLARE);
}

/* Gets a file's device number from the kernel's cache, because the filesystem may hang. */
static bool find_device(int directory, const char *name, uint64_t *ret_device)
{
    struct sys_statx status;

    if (sys_statx(directory, name, AT_EMPTY_PATH | AT_STATX_DONT_SYNC, 0, &status) != 0)
        return false;
    *ret_device = (uint64_t)status.stx_dev_major << 32 | status.stx_dev_minor;
    return true;
}

/* Whether the process has a descriptor on the filesystem of `fd`, or /proc hides its descriptors.
 */
static bool may_have_file_beside(uint32_t pid, int fd)
{
    DIR *files = proc_list(pid, "fd");
    const struct dirent *entry;
    uint64_t own = 0;
    uint64_t device;
    uint32_t number;
    bool may_have = files == NULL || !find_device(fd, "", &own);

    while ((entry = proc_next(files, &number)) != NULL)
        may_have =
            may_have ||
            (find_device(dirfd(files), entry->d_name, &device) ? device == own : errno != ENOENT);
    return may_have;
}

/* Whether a process only waits for a child or a pipe. If we may not read /proc/PID/exe, the kernel
 * also hides what the process sleeps on, and any sleep counts as waiting. */
static bool does_nothing_but_wait(const struct proc_stat *process)
{
    const uint32_t pid = process->process.pid;
    char program[PATH_MAX];

    return process->threads == 1 && process->state == 'S' &&
           (waits_for_children(pid) || sleep_of(pid) == SLEEP_ON_PIPE ||
            !proc_read_link(pid, "exe", program));
}

/* Whether the ancestor that holds the lock may release it while our process is still waiting.
 * `lockfs run` does not: it keeps its claim until its command has exited. Any other ancestor may
 * unlock, unless it is only waiting for a child or a pipe. It may also have closed the file and
 * left the claim to a child, which lockfsd cannot know. */
static bool may_claim_end(const struct nesting *nesting, uint32_t generations)
{
    struct proc_stat caller = {.parent = (uint32_t)nesting->process};

    for (uint32_t count = nesting->process != getpid();
         count <= generations && proc_read_stat(caller.parent, &caller) == 0; count++) {
        if (is_kept_out(nesting, count, 0))
            return !has_keeper(caller.process.pid) &&
                   (!does_nothing_but_wait(&caller) ||
                    !may_have_file_beside(caller.process.pid, nesting->fd));
    }
    return false;
}

enum nesting_verdict nesting_check(struct nesting *nesting)
{
    struct inquiry inquiry = {.is_repeated = true};

    if (!is_kept_out(nesting, LIMIT_ANCESTORS, 0))
        return NESTING_NONE;
    const uint32_t generations = count_generations(nesting->process, &inquiry);
    const uint32_t before = inquiry.idle_sum == nesting->idle_sum ? nesting->generations : 0;
    nesting->generations = generations;
    nesting->idle_sum = inquiry.idle_sum;
    return is_kept_out(nesting, MIN(before, generations), 0) && !may_claim_end(nesting, generations)
               ? NESTING_ENDLESS
               : NESTING_BLOCKED;
}

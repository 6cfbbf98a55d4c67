/* The processes that a command has started. See descendants.h. */
#include "descendants.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "client-tools/base/processes.h"
#include "client-tools/base/tool.h"
#include "fs/base/limits.h"
#include "fs/proc/proc.h"

/* PID namespaces nest up to 32 levels below the first one. */
enum { NAMESPACES_MAX = 33 };

struct search {
    struct descendants found;
    pid_t after;
    bool (*skips)(pid_t pid);
};

bool descendants_are_visible(void)
{
    return proc_is_ours() && access("/proc/thread-self/children", R_OK) == 0;
}

bool descendants_include(const struct descendants *descendants, pid_t pid)
{
    for (size_t i = 0; i < descendants->count; i++) {
        if (descendants->pids[i] == pid)
            return true;
    }
    return false;
}

/* Linux lists children in the order in which a process has got them. */
static void add(void *context, uint32_t pid)
{
    struct search *search = context;
    struct descendants *found = &search->found;

    if ((pid_t)pid == search->after) {
        found->count = 0;
        return;
    }
    if (search->skips != NULL && search->skips((pid_t)pid))
        return;
    if ((found->count & (found->count - 1)) == 0) { /* the room is the next power of two */
        found->pids =
            reallocarray(found->pids, found->count == 0 ? 1 : 2 * found->count, sizeof(pid_t));
        if (found->pids == NULL)
            abort(); /* of `run` and its keeper, the survivor kills the command */
    }
    found->pids[found->count++] = (pid_t)pid;
}

/* Returns how many PIDs a process has from the PID namespace of /proc on; 0: it is hidden. */
static size_t read_pids(const char *process, uint32_t ret_pids[NAMESPACES_MAX])
{
    char path[64];
    char *status = NULL;
    size_t count = 0;

    snprintf(path, sizeof path, "/proc/%s/status", process);
    const char *cursor = read_whole_file(path, &status) > 0 ? strstr(status, "\nNSpid:") : NULL;
    if (cursor != NULL)
        cursor += strlen("\nNSpid:");
    while (cursor != NULL && count < NAMESPACES_MAX && *cursor++ == '\t')
        ret_pids[count++] = (uint32_t)proc_number(&cursor);
    free(status);
    return count;
}

/* The /proc of an outer PID namespace lists our children by other PIDs than ours. Returns false if
 * they are not all known. */
static bool translate_children(struct search *search)
{
    uint32_t pids[NAMESPACES_MAX];
    char child[16];
    const size_t depth = read_pids("self", pids);
    FILE *children = depth != 0 ? fopen("/proc/thread-self/children", "re") : NULL;
    bool are_known = children != NULL;

    while (are_known && fscanf(children, "%15s", child) == 1) {
        are_known = read_pids(child, pids) >= depth;
        if (are_known)
            add(search, pids[depth - 1]);
    }
    if (children != NULL)
        fclose(children);
    return are_known;
}

/* Without a list in /proc, only waitid(2) knows our children. This can take seconds. */
static void probe_children(struct search *search)
{
    const pid_t limit = process_number_limit();
    siginfo_t info;

    search->found.count = 0;
    for (pid_t pid = 1; pid < limit; pid++) {
        if (waitid(P_PID, pid, &info, WEXITED | WNOHANG | WNOWAIT | __WALL) == 0)
            add(search, (uint32_t)pid);
    }
}

static void add_children(struct search *search, pid_t parent)
{
    search->found.is_complete = proc_visit_children((uint32_t)parent, add, search);
    if (!search->found.is_complete && parent == getpid() && !translate_children(search))
        probe_children(search);
    search->after = 0;
}

/* Finds the children of hidden processes. All keepers of a machine search at the same moment in an
 * outage, so they read the whole of /proc only if they must. */
static void add_by_parents(struct search *search)
{
    struct local_process process;
    DIR *proc = opendir("/proc");

    if (proc == NULL)
        return;
    for (size_t before = 0; before < search->found.count; rewinddir(proc)) {
        before = search->found.count;
        while (process_read_next(proc, &process)) {
            if (descendants_include(&search->found, process.parent) &&
                !descendants_include(&search->found, process.pid))
                add(search, (uint32_t)process.pid);
        }
    }
    closedir(proc);
}

static struct descendants find(pid_t ancestor, struct search search)
{
    add_children(&search, ancestor);
    for (size_t i = 0; i < search.found.count; i++) {
        const pid_t pid = search.found.pids[i];
        if (!proc_visit_children((uint32_t)pid, add, &search) && !process_has_ended(pid))
            search.found.is_complete = false;
    }
    if (!search.found.is_complete)
        add_by_parents(&search);
    return search.found;
}

struct descendants descendants_find(bool (*skips)(pid_t pid))
{
    return find(getpid(), (struct search){.skips = skips});
}

bool descendant_is_helper(pid_t pid)
{
    char name[32];
    size_t length;

    return proc_read((uint32_t)pid, "comm", name, sizeof name, &length) == 0 &&
           (strcmp(name, KEEPER_NAME "\n") == 0 || strcmp(name, WITNESS_NAME "\n") == 0);
}

void descendants_kill(pid_t ancestor, pid_t after)
{
    const struct descendants all = find(ancestor, (struct search){.after = after});

    for (size_t i = 0; i < all.count; i++) {
        if (!descendant_is_helper(all.pids[i]))
            kill(all.pids[i], SIGKILL);
    }
    free(all.pids);
}

bool descendants_reap(pid_t after)
{
    struct search search = {.after = after};
    size_t reaped = 0;

    add_children(&search, getpid());
    for (size_t i = 0; i < search.found.count; i++)
        reaped += waitpid(search.found.pids[i], NULL, WNOHANG | __WALL) > 0;
    free(search.found.pids);
    /* A child that has ended during the search may have left children of its own. */
    return reaped < search.found.count || (reaped > 0 && descendants_reap(after));
}

void descendants_describe(pid_t ancestor, pid_t after, char *ret_text, size_t size)
{
    const struct descendants all = find(ancestor, (struct search){.after = after});
    struct local_process process;
    struct local_process example;
    size_t count = 0;

    for (size_t i = 0; i < all.count; i++) {
        if (process_find(all.pids[i], &process) && !process.ended && count++ == 0)
            example = process;
    }
    free(all.pids);
    if (count == 0)
        snprintf(ret_text, size, "processes that /proc does not show");
    else
        snprintf(ret_text, size, "%zu %s %s (%d)", count,
                 count == 1 ? "process," : "processes, such as", example.name, (int)example.pid);
}

struct threads {
    bool are_pausable;
    size_t paused;
    size_t running;
};

/* A tracer that a container or hidepid hides is taken for the fencer while its thread is stopped. A
 * thread that the fencer has interrupted in the kernel stops before it returns from there. */
static void count_thread(struct threads *threads, uint32_t thread)
{
    struct proc_status status;
    struct proc_stat tracer;

    const int error = proc_read_status(thread, &status);
    if (error != 0 && error != -ESRCH)
        threads->are_pausable = false;
    if (error != 0 || status.state == 'Z' || status.state == 'X')
        return;
    const bool is_known = status.tracer != 0 && proc_read_stat(status.tracer, &tracer) == 0;
    const bool is_fencer = is_known && strcmp(tracer.process.comm, "lockfsd") == 0;
    if (is_known && !is_fencer)
        threads->are_pausable = false;
    if (is_known ? is_fencer && status.state != 'S' : status.state == 't')
        threads->paused++;
    else if (is_known || status.state != 'D')
        threads->running++;
}

enum pause_state descendants_pause_state(void)
{
    const struct descendants all = descendants_find(NULL);
    struct threads threads = {all.is_complete && all.count <= LIMIT_COMMAND_PROCESSES, 0, 0};
    uint32_t thread;

    for (size_t i = 0; i < all.count && threads.are_pausable; i++) {
        if (kill(all.pids[i], 0) != 0 && errno == EPERM && !process_has_ended(all.pids[i]))
            threads.are_pausable = false;
        for (DIR *list = proc_list((uint32_t)all.pids[i], "task"); proc_next(list, &thread);)
            count_thread(&threads, thread);
    }
    free(all.pids);
    if (!threads.are_pausable)
        return PAUSE_IMPOSSIBLE;
    return threads.paused == 0   ? PAUSE_NOT_BEGUN
           : threads.running > 0 ? PAUSE_BEGUN
                                 : PAUSE_COMPLETE;
}

/*
 * Finds, signals and reaps the processes that a command has started, mostly through /proc. It also
 * checks whether the fencer, the process of lockfsd that pauses holders with ptrace(2), has paused
 * them all.
 */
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
#include "fs/io/os/array.h"
#include "fs/io/proc/proc.h"

struct search {
    struct descendants found;
    pid_t after;
    bool (*skips)(pid_t pid);
    bool lacks_child; /* a child's PID could not be translated into our namespace */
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

/* Adds a process to the result. If the process is `search->after`, empties the result instead, to
 * exclude that child and all older ones. This works because Linux lists children in the order in
 * which they were forked or adopted. */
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
    found->pids = array_grow(found->pids, found->count, sizeof *found->pids);
    if (found->pids == NULL)
        abort(); /* safe: if `run` or its keeper child dies, the other kills the command */
    found->pids[found->count++] = (pid_t)pid;
}

/* Adds a child when /proc belongs to an outer PID namespace. `shown` is the child's PID in that
 * namespace, and is translated into ours. */
static void translate(void *context, uint32_t shown)
{
    struct search *search = context;
    struct proc_status self;
    struct proc_status child;

    if (proc_read_shown_status(PROC_SELF, &self) && proc_read_shown_status(shown, &child) &&
        self.depth != 0 && child.depth >= self.depth)
        add(search, child.pids[self.depth - 1]);
    else
        search->lacks_child = true;
}

/* Finds our children without /proc, by calling waitid(2) for every possible PID. This can take
 * seconds. */
static void probe_children(struct search *search)
{
    const pid_t of_any_kernel = 1 << 22;
    char text[16];
    const long limit = read_file("/proc/sys/kernel/pid_max", text, sizeof text) > 0
                           ? strtol(text, NULL, 10)
                           : of_any_kernel;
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
    if (!search->found.is_complete && parent == getpid() &&
        (!proc_visit_children(PROC_SELF, translate, search) || search->lacks_child))
        probe_children(search);
    search->after = 0;
}

/* Finds the children of hidden processes by scanning all of /proc. This is a last resort, because
 * in an outage every `lockfs run` on the machine searches at the same moment. */
static void add_by_parents(struct search *search)
{
    struct proc_status status;
    uint32_t pid;

    for (size_t before = 0; before < search->found.count;) {
        before = search->found.count;
        for (DIR *processes = opendir("/proc"); proc_next(processes, &pid);) {
            if (proc_read_status(pid, &status) == 0 &&
                descendants_include(&search->found, (pid_t)status.parent) &&
                !descendants_include(&search->found, (pid_t)pid))
                add(search, pid);
        }
    }
}

static struct descendants find(pid_t ancestor, struct search search)
{
    add_children(&search, ancestor);
    for (size_t i = 0; i < search.found.count; i++) {
        const uint32_t pid = (uint32_t)search.found.pids[i];
        if (!proc_visit_children(pid, add, &search) && process_alive(pid, PROC_ANY_START))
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
    struct proc_status status;

    return proc_read_status((uint32_t)pid, &status) == 0 &&
           (strcmp(status.name, KEEPER_NAME) == 0 || strcmp(status.name, PROBE_NAME) == 0);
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
    /* If all children were reaped, search again: a child that exited during the search may have
     * left orphans, which are now our children. */
    return reaped < search.found.count || (reaped > 0 && descendants_reap(after));
}

void descendants_describe(pid_t ancestor, pid_t after, char *ret_text, size_t size)
{
    const struct descendants all = find(ancestor, (struct search){.after = after});
    struct proc_stat example = {.process.comm = "?"};
    char name[40];
    size_t count = 0;

    for (size_t i = 0; i < all.count; i++) {
        if (process_alive((uint32_t)all.pids[i], PROC_ANY_START) && count++ == 0)
            example.process.pid = (uint32_t)all.pids[i];
    }
    free(all.pids);
    proc_read_stat(example.process.pid, &example);
    proc_describe(&example.process, name, sizeof name);
    if (count == 0)
        snprintf(ret_text, size, "processes that /proc does not show");
    else
        snprintf(ret_text, size, "%zu %s %s", count, count == 1 ? "process," : "processes, such as",
                 name);
}

struct threads {
    bool are_pausable;
    size_t paused;
    size_t running;
};

/* Counts a thread as paused or running. If a container or hidepid hides the tracer of a stopped
 * thread, it is assumed to be the fencer. A thread that the fencer has interrupted in the kernel
 * counts as paused, since it stops before returning to user space. */
static void count_thread(struct threads *threads, uint32_t thread)
{
    struct proc_status status;
    struct proc_status tracer;

    const int error = proc_read_status(thread, &status);
    if (error != 0 && error != -ESRCH)
        threads->are_pausable = false;
    if (error != 0 || status.state == 'Z' || status.state == 'X')
        return;
    const bool is_known = status.tracer != 0 && proc_read_status(status.tracer, &tracer) == 0;
    const bool is_fencer = is_known && proc_is_fencer(&tracer);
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
        if (kill(all.pids[i], 0) != 0 && errno == EPERM &&
            process_alive((uint32_t)all.pids[i], PROC_ANY_START))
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

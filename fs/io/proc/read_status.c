/* Reads the status of one process: its parent, its users, and whatever exempts it from fencing. */
#include <errno.h>
#include <fcntl.h>
#include <linux/nsfs.h>
#include <signal.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "read_internal.h"

/* Returns the owner of the outermost user namespace that contains the thread and is nested in ours,
 * or 0 if there is none. The loop ends at our own namespace, because the kernel refuses to return
 * its parent. */
static uint32_t read_namespace_owner(uint32_t tid)
{
    char path[PROC_PATH_BYTES];
    uid_t owner = 0;

    proc_path(tid, "ns/user", path);
    for (int inner = open(path, O_RDONLY | O_CLOEXEC); inner >= 0;) {
        const int outer = ioctl(inner, NS_GET_PARENT);
        if (outer >= 0 && ioctl(inner, NS_GET_OWNER_UID, &owner) != 0)
            owner = 0;
        close(inner);
        inner = outer;
    }
    return owner;
}

static bool is_pty_master(void *context, uint32_t pid, const char *name)
{
    char link[PATH_MAX];

    (void)context;
    return proc_read_link(pid, name, link) &&
           (!strcmp(link, "/dev/ptmx") || !strcmp(link, "/dev/pts/ptmx"));
}

static uint32_t living_thread_of(const struct proc_stat *stat)
{
    const uint32_t pid = stat->process.pid;
    DIR *threads = stat->state == 'Z' ? proc_list(pid, "task") : NULL;
    uint32_t living = pid;

    for (uint32_t tid; proc_next(threads, &tid);)
        if (living == pid)
            living = tid;
    return living;
}

/* Stores the facts that can be read at any time. */
static void take_status(enum read_rights rights, const struct proc_status *status,
                        struct seen_process *process)
{
    const pid_t pid = (pid_t)process->process.pid;

    process->parent = status->parent;
    process->real = status->real;
    process->saved = status->saved;
    process->is_in_exec = status->is_in_exec;
    process->is_on_cpu = status->state == 'R';
    process->is_self = pid == getpid();
    process->is_system |= pid == 1;
    if (rights == RIGHTS_OURS)
        process->denies_signals = kill(pid, 0) != 0 && errno == EPERM;
    else
        process->denies_signals = rights == RIGHTS_ROOT_ONLY && status->real && status->saved;
}

/* Stores the facts that cannot be read while the process is in execve(2). */
static void take_stat(const struct reader *reader, const struct proc_stat *stat,
                      struct seen_process *process)
{
    const uint32_t task = living_thread_of(stat);

    process->process = stat->process;
    process->group = stat->group;
    process->reading.task = task;
    process->is_system = stat->process.pid == 1 || proc_have_same_executable(task, reader->daemon);
    process->namespace_owner = process->real ? read_namespace_owner(task) : 0;
    process->is_interactive = proc_is_interactive(stat);
    /* Examine only the first descriptors, so that no process can delay a pass. */
    process->serves_terminals =
        stat->session == stat->process.pid && !stat->terminal &&
        proc_has_descriptor(task, LIMIT_FINDER_PTY_DESCRIPTORS, is_pty_master, NULL);
}

/* Returns false, and changes nothing, if the machine lacks the resources for the read. */
static bool update(struct reader *reader, struct seen_process *process)
{
    const struct process known = process->process;
    struct proc_stat stat = {.process = known};
    struct proc_status status;

    reader->reads++;
    int error = process->life == LIFE_GONE ? -ESRCH : proc_read_status(known.pid, &status);
    if (!error && !status.is_in_exec)
        error = proc_read_stat(known.pid, &stat);
    if (error == -EMFILE || error == -ENFILE || error == -ENOMEM)
        return false;
    if (error == -ESRCH || (known.start != START_UNKNOWN && known.start != stat.process.start)) {
        process->life = LIFE_GONE;
    } else if (error || proc_has_ended(&stat)) {
        process->life = LIFE_ENDED;
    } else {
        process->life = LIFE_ALIVE;
        take_status(reader->rights, &status, process);
        if (!status.is_in_exec)
            take_stat(reader, &stat, process);
    }
    return true;
}

bool read_status_now(struct reader *reader, struct seen_process *process)
{
    return update(reader, process) && process->life == LIFE_ALIVE;
}

/* The worker calls this for each PID that is written, so it avoids the two thread switches of
 * reading `stat` unless the process may be a shell. It leaves out the owner of the user namespace,
 * whose read can wait for the process, and leaves the executable to its caller. */
bool read_holder_status(struct seen_process *process)
{
    struct proc_status status;
    struct proc_stat stat = {.terminal = 0};

    if (proc_read_status(process->process.pid, &status) != 0 ||
        (status.ignored & SIGNAL_BIT(SIGTSTP) && proc_read_stat(process->process.pid, &stat) != 0))
        return false;
    take_status(RIGHTS_OURS, &status, process);
    process->is_interactive = proc_is_interactive(&stat);
    return true;
}

bool read__status(struct reader *reader, struct seen_process *process)
{
    if (process->read_pass[FACT_STATUS] < reader->facts.pass && !update(reader, process))
        return false;
    process->read_pass[FACT_STATUS] = reader->facts.pass;
    return process->life == LIFE_ALIVE && !process->is_in_exec;
}

bool read__is_frozen(const struct seen_process *process, enum fact fact)
{
    return process->stopping.hold == HOLD_STOPPED &&
           process->read_pass[fact] >= process->stopping.next_pass;
}

bool read_is_unchanged(struct reader *reader, struct seen_process *process)
{
    const uint32_t real = process->real;
    const uint32_t saved = process->saved;
    char path[PROC_PATH_BYTES];
    struct stat directory;

    proc_path(process->process.pid, "", path);
    if (stat(path, &directory) == 0 && directory.st_ino == process->reading.proc_inode &&
        directory.st_uid == real)
        return true;
    return read_status_now(reader, process) && process->real == real && process->saved == saved;
}
